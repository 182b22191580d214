//! Tests of each command and refusal, and invariants over arbitrary command sequences.

use super::*;
use crate::{
    PublicKey, Role, Roles, TimingProfile, Weight,
    state::{
        SecurityChange, Target, Verdict, VerdictChange,
        fixture::{
            check, cluster, founding, host, http, joined, joining, name, server, server_of,
            service, target, verdict_change, vip, web,
        },
        strategies::arb_rules,
    },
};
use proptest::prelude::*;

mod maintenance;
mod members;
mod memory;
mod node_maintenance;
mod overrides;
mod quorum;

fn init(cluster_id: &str, timing: TimingProfile) -> Command {
    Command::Init { cluster_id: cluster_id.to_owned(), timing, founding: founding() }
}

fn replace(base_revision: Option<u64>, rules: RuleSet) -> Command {
    Command::Apply { base_revision, rules: rules.into() }
}

fn left(node: &str) -> Command {
    Command::NodeLeft(name(node))
}

/// The same join, by a node that kept its Raft log.
fn keeping_id(change: Command) -> Command {
    match change {
        Command::NodeJoined(joining) => Command::NodeJoined(Joining { keeps_id: true, ..joining }),
        other => other,
    }
}

fn assert_refused(state: &mut ClusterState, change: &Command, why: &CommandRefusal) {
    let before = state.clone();
    assert_eq!(state.apply(change).as_ref(), Err(why));
    assert_eq!(*state, before, "a refused command changed the state");
}

#[test]
fn cluster_is_initialised_once() {
    let mut state = ClusterState::default();
    assert_eq!(state.apply(&init("one", TimingProfile::Wan)), Ok(None));
    assert_eq!(
        (state.cluster_id.as_str(), state.timing, state.revision),
        ("one", TimingProfile::Wan, 0)
    );
    assert_refused(&mut state, &init("two", TimingProfile::Fast), &CommandRefusal::Initialised);
    assert_refused(&mut state, &init("one", TimingProfile::Wan), &CommandRefusal::Initialised);
}

#[test]
fn only_changed_rules_bump_the_revision() {
    let mut state = cluster();
    assert_eq!((state.revision, &*state.rules), (1, &web()));
    assert_eq!(state.apply(&replace(None, web())), Ok(None));
    assert_eq!(state.revision, 1);
    assert_eq!(state.apply(&replace(Some(1), RuleSet::default())), Ok(None));
    assert_eq!((state.revision, &*state.rules), (2, &RuleSet::default()));
    // Reverting is a change too: a revision identifies a point in time, not content.
    assert_eq!(state.apply(&replace(None, web())), Ok(None));
    assert_eq!(state.revision, 3);
}

#[test]
fn stale_base_revision_is_refused() {
    let mut state = cluster();
    for base in [0, 2, u64::MAX] {
        assert_refused(
            &mut state,
            &replace(Some(base), RuleSet::default()),
            &CommandRefusal::Stale { base, current: 1 },
        );
    }
    // A stale base is refused even if the result would be the same.
    assert_refused(
        &mut state,
        &replace(Some(0), web()),
        &CommandRefusal::Stale { base: 0, current: 1 },
    );
    assert_eq!(state.apply(&replace(Some(1), RuleSet::default())), Ok(None));
}

#[test]
fn vip_cannot_be_a_node_address() {
    let mut state = cluster();
    let mut rules = web();
    rules.vips.insert(name("back"), vip("back", 101));
    rules.vips.get_mut(&name("back")).unwrap().addresses.insert(host(22));
    assert_refused(
        &mut state,
        &replace(None, rules.clone()),
        &CommandRefusal::VipIsNode { address: host(22), node: name("r2") },
    );
    state.apply(&left("r2")).unwrap();
    assert_eq!(state.apply(&replace(None, rules)), Ok(None));
    // The reverse is refused too, on any port.
    assert_refused(
        &mut state,
        &joined("r2", 22, Role::RealServer),
        &CommandRefusal::VipIsNode { address: host(22), node: name("r2") },
    );
    let new = joining("x", 1, Role::Witness);
    let name = new.name.clone();
    let moved = Command::NodeJoined(Joining { addr: (host(100), 9).into(), ..new });
    assert_refused(
        &mut state,
        &moved,
        &CommandRefusal::VipIsNode { address: host(100), node: name },
    );
}

#[test]
fn node_addresses_are_unique() {
    let mut state = cluster();
    let taken =
        CommandRefusal::AddressTaken { addr: "192.0.2.12:7420".to_owned(), owner: name("d2") };
    assert_refused(&mut state, &joined("d3", 12, Role::Director), &taken);
    assert_refused(&mut state, &keeping_id(joined("d1", 12, Role::Director)), &taken);
    state.apply(&left("d2")).unwrap();
    assert_eq!(state.apply(&joined("d3", 12, Role::Director)), Ok(Some(NodeId(5))));
    // A rejoining node does not conflict with itself.
    assert_eq!(state.apply(&joined("d3", 12, Role::Director)), Ok(Some(NodeId(6))));
}

#[test]
fn node_ids_are_never_reused() {
    let mut state = cluster();
    assert_eq!(state.apply(&left("r2")), Ok(Some(NodeId(4))));
    assert_eq!(state.apply(&joined("r3", 23, Role::RealServer)), Ok(Some(NodeId(5))));
    // Rejoins with an empty disk.
    assert_eq!(state.apply(&joined("r3", 23, Role::RealServer)), Ok(Some(NodeId(6))));
    assert_eq!(state.node_by_id(NodeId(5)), None);
    // After leaving, it cannot keep its old ID.
    state.apply(&left("r3")).unwrap();
    assert_eq!(state.apply(&keeping_id(joined("r3", 23, Role::RealServer))), Ok(Some(NodeId(7))));
}

#[test]
fn rejoin_with_log_keeps_the_node_id() {
    let mut state = cluster();
    assert_eq!(state.apply(&keeping_id(joined("r1", 31, Role::Witness))), Ok(Some(NodeId(3))));
    let expected = NodeRecord {
        id: NodeId(3),
        name: name("r1"),
        roles: Roles::new([Role::Witness]).unwrap(),
        addr: (host(31), 7420).into(),
        zone: None,
        key: PublicKey([31; 32]),
    };
    assert_eq!(state.nodes[&name("r1")], expected);
    assert_eq!((state.nodes.len(), state.next_node), (4, 4));
    assert_eq!(state.node_at(host(21)), None);
    assert_eq!(state.node_at(host(31)), Some(&expected));
}

#[test]
fn only_a_member_can_leave() {
    let mut state = cluster();
    assert_eq!(state.apply(&left("d1")), Ok(Some(NodeId(1))));
    assert!(!state.nodes.contains_key(&name("d1")));
    assert_refused(&mut state, &left("d1"), &CommandRefusal::NoSuchNode(name("d1")));
}

#[test]
fn last_verdict_wins_with_its_reason() {
    let mut state = cluster();
    let up = Verdict::Up;
    let down = Verdict::Down;
    let changes = vec![
        verdict_change("http", "r1", up, "one"),
        verdict_change("http", "r2", up, "two"),
        verdict_change("http", "r1", down, "three"),
    ];
    assert_eq!(state.apply(&Command::Verdicts(changes)), Ok(None));
    assert_eq!(state.verdicts[&target("http", "r1")], (down, "three".to_owned().into()));
    assert_eq!(state.verdicts[&target("http", "r2")], (up, "two".to_owned().into()));
    state.apply(&Command::Verdicts(vec![verdict_change("http", "r2", down, "four")])).unwrap();
    assert_eq!(state.verdicts[&target("http", "r2")], (down, "four".to_owned().into()));
    assert_eq!(state.revision, 1, "verdicts do not bump the revision");
}

#[test]
fn verdicts_on_unknown_servers_are_ignored() {
    let mut state = cluster();
    let up = Verdict::Up;
    let changes = vec![
        verdict_change("http", "r9", up, ""),
        verdict_change("smtp", "r1", up, ""),
        verdict_change("http", "r1", up, "known"),
    ];
    assert_eq!(state.apply(&Command::Verdicts(changes)), Ok(None));
    assert_eq!(state.verdicts.keys().collect::<Vec<_>>(), [&target("http", "r1")]);
}

/// The targets among r1 and r2 that keep their verdict after `edit`.
fn verdicts_after(edit: impl FnOnce(&mut RuleSet)) -> Vec<String> {
    let mut state = cluster();
    let changes = ["r1", "r2"].map(|server| verdict_change("http", server, Verdict::Down, "votes"));
    state.apply(&Command::Verdicts(changes.into())).unwrap();
    let mut rules = web();
    edit(&mut rules);
    state.apply(&replace(None, rules)).unwrap();
    assert!(
        state
            .verdicts
            .values()
            .all(|verdict| *verdict == (Verdict::Down, "votes".to_owned().into()))
    );
    state.verdicts.keys().map(ToString::to_string).collect()
}

#[test]
fn verdict_survives_unrelated_edits() {
    type Edit = fn(&mut RuleSet);
    let edits: [Edit; 8] = [
        |_| {},
        |rules| server_of(rules, "r1").weight = Weight(0),
        |rules| server_of(rules, "r1").agentless = true,
        |rules| service(rules).scheduler = crate::Scheduler::Rr,
        |rules| service(rules).check.as_mut().unwrap().fall = 9,
        // A different check keeps the verdict until the next votes arrive.
        |rules| service(rules).check = Some(check(http("/up"))),
        |rules| {
            service(rules).servers.insert(name("r3"), server(3));
        },
        |rules| {
            rules.vips.insert(name("back"), vip("back", 101));
        },
    ];
    for (at, edit) in edits.into_iter().enumerate() {
        assert_eq!(verdicts_after(edit), ["http/r1", "http/r2"], "edit {at}");
    }
}

#[test]
fn moved_or_renamed_server_loses_its_verdict() {
    assert_eq!(verdicts_after(|rules| server_of(rules, "r1").address = host(29)), ["http/r2"]);
    assert_eq!(verdicts_after(|rules| server_of(rules, "r1").port = Some(81)), ["http/r2"]);
    assert_eq!(
        verdicts_after(|rules| drop(service(rules).servers.remove(&name("r1")))),
        ["http/r2"]
    );
    let none = [""; 0];
    assert_eq!(verdicts_after(|rules| service(rules).check = None), none);
    assert_eq!(verdicts_after(|rules| rules.services.clear()), none);
    let renamed = |rules: &mut RuleSet| {
        let mut service = rules.services.remove(&name("http")).unwrap();
        service.name = name("web");
        rules.services.insert(name("web"), service);
    };
    assert_eq!(verdicts_after(renamed), none);
}

#[test]
fn restored_check_starts_without_verdicts() {
    let mut state = cluster();
    state
        .apply(&Command::Verdicts(vec![verdict_change("http", "r1", Verdict::Down, "votes")]))
        .unwrap();
    let mut unchecked = web();
    service(&mut unchecked).check = None;
    state.apply(&replace(None, unchecked)).unwrap();
    // Proposed before the check was removed, committed after.
    state
        .apply(&Command::Verdicts(vec![verdict_change("http", "r2", Verdict::Down, "late votes")]))
        .unwrap();
    state.apply(&replace(None, web())).unwrap();
    assert!(state.verdicts.is_empty(), "{:?}", state.verdicts);
}

#[test]
fn refused_apply_keeps_the_verdicts() {
    let mut state = cluster();
    state
        .apply(&Command::Verdicts(vec![verdict_change("http", "r1", Verdict::Up, "votes")]))
        .unwrap();
    assert_refused(
        &mut state,
        &replace(Some(7), RuleSet::default()),
        &CommandRefusal::Stale { base: 7, current: 1 },
    );
    let mut on_a_node = RuleSet::default();
    on_a_node.vips.insert(name("front"), vip("front", 11));
    assert_refused(
        &mut state,
        &replace(None, on_a_node),
        &CommandRefusal::VipIsNode { address: host(11), node: name("d1") },
    );
}

/// Members are at `host(1)` to `host(5)`, which overlaps the VIPs of `arb_rules`.
fn arb_command() -> impl Strategy<Value = Command> {
    let node = || (1_u8..5).prop_map(|n| format!("n{n}"));
    let verdict = || prop::bool::ANY.prop_map(|up| if up { Verdict::Up } else { Verdict::Down });
    let change = (1_u8..5, 1_u8..5, verdict(), "[ab]").prop_map(|(service, server, to, why)| {
        VerdictChange {
            target: target(&format!("s{service}"), &format!("r{server}")),
            to,
            why: why.into(),
        }
    });
    prop_oneof![
        1 => ("[ab]?", prop::bool::ANY).prop_map(|(id, own)| match init(&id, TimingProfile::Wan) {
            Command::Init { cluster_id, timing, mut founding } => {
                founding.authority = founding.authority.filter(|_| own);
                Command::Init { cluster_id, timing, founding }
            }
            other => other,
        }),
        4 => (prop::option::of(0_u64..4), arb_rules()).prop_map(|(base, rules)| replace(base, rules)),
        4 => prop::collection::vec(change, 0..6).prop_map(Command::Verdicts),
        4 => (node(), 1_u8..6, prop::sample::select(&Role::ALL[..]), prop::bool::ANY).prop_map(|(node, number, role, keeps)| {
            let change = joined(&node, number, role);
            if keeps { keeping_id(change) } else { change }
        }),
        2 => node().prop_map(|node| left(&node)),
        2 => (1_u8..4, maintenance::arb_change()).prop_map(|(n, change)| maintenance::maintain(&format!("r{n}"), change, u64::from(n))),
        2 => node().prop_map(|node| Command::NodeRemoved(name(&node))),
        1 => node().prop_map(|node| Command::Security(SecurityChange::NodeAllowed(name(&node)))),
        2 => (node(), prop::sample::select(&Role::ALL[..])).prop_map(|(node, role)| {
            Command::NodeRoles { name: name(&node), roles: Roles::new([role]).unwrap() }
        }),
    ]
}

fn arb_commands() -> impl Strategy<Value = Vec<Command>> {
    prop::collection::vec(arb_command(), 0..24)
}

/// Round-trips the state as a snapshot would.
fn restored(state: &ClusterState) -> ClusterState {
    // Field by field: JSON cannot have such map keys, and these states use fields above their level.
    fn round_trip<T: Serialize + serde::de::DeserializeOwned>(value: &T) -> T {
        let bytes = crate::codec::encode_at(value, Level::MAX, usize::MAX).unwrap();
        crate::codec::decode_at(&bytes, Level::MAX, usize::MAX).unwrap()
    }
    let rules = serde_json::from_value(serde_json::to_value(&state.rules).unwrap()).unwrap();
    let (verdicts, maintenance, nodes, security) = round_trip(&(
        state.verdicts.clone(),
        state.maintenance.clone(),
        state.nodes.clone(),
        state.security.clone(),
    ));
    ClusterState { rules, verdicts, maintenance, nodes, security, ..state.clone() }
}

proptest! {
    #[test]
    fn apply_is_deterministic_across_snapshots(changes in arb_commands(), cut in 0_usize..24) {
        let mut one = ClusterState::default();
        let mut other = ClusterState::default();
        for (at, change) in changes.iter().enumerate() {
            if at == cut {
                other = restored(&other);
            }
            prop_assert_eq!(one.apply(change), other.apply(change));
            prop_assert_eq!(&one, &other);
        }
    }

    #[test]
    fn refused_command_leaves_state_unchanged(changes in arb_commands()) {
        let mut state = ClusterState::default();
        for change in &changes {
            let before = state.clone();
            if state.apply(change).is_err() {
                prop_assert_eq!(&state, &before);
            }
        }
    }

    #[test]
    fn revision_counts_rule_changes(changes in arb_commands()) {
        let mut state = ClusterState::default();
        for change in &changes {
            let before = state.clone();
            let _ = state.apply(change);
            prop_assert_eq!(
                state.revision - before.revision,
                u64::from(state.rules != before.rules)
            );
        }
    }

    #[test]
    fn node_id_never_changes_owner(changes in arb_commands()) {
        let mut state = ClusterState::default();
        let mut given: BTreeMap<NodeId, NodeName> =
            BTreeMap::new();
        for change in &changes {
            let before = state.clone();
            let result = state.apply(change);
            if let (Command::NodeJoined(Joining { name, keeps_id, .. }), Ok(Some(id))) =
                (change, result)
            {
                let kept = *keeps_id && before.nodes.get(name).is_some_and(|node| node.id == id);
                prop_assert_eq!(given.insert(id, name.clone()), kept.then(|| name.clone()));
            }
        }
    }

    #[test]
    fn no_duplicate_addresses_or_orphan_verdicts(changes in arb_commands()) {
        let mut state = ClusterState::default();
        for change in &changes {
            let _ = state.apply(change);
            let addresses: BTreeSet<_> = state.nodes.values().map(|node| node.addr.ip()).collect();
            prop_assert_eq!(addresses.len(), state.nodes.len());
            let vips = state.rules.vips.values().flat_map(|group| &group.addresses);
            prop_assert_eq!(vips.copied().find(|vip| state.node_at(*vip).is_some()), None);
            let targets: BTreeSet<Target> =
                state.rules.targets().map(|(target, ..)| target).collect();
            prop_assert!(
                state
                    .verdicts
                    .keys()
                    .chain(state.maintenance.keys())
                    .all(|target| targets.contains(target))
            );
        }
    }

    #[test]
    fn members_keep_a_director_and_are_not_barred(changes in arb_commands()) {
        let has_director =
            |state: &ClusterState| state.nodes.values().any(|node| node.roles.has(Role::Director));
        let mut state = ClusterState::default();
        for change in &changes {
            let before = state.clone();
            let _ = state.apply(change);
            prop_assert!(
                !has_director(&before) || state.nodes.is_empty() || has_director(&state),
                "{}",
                change
            );
            prop_assert_eq!(
                state.security.barred.names().find(|name| state.nodes.contains_key(*name)),
                None
            );
        }
    }

    #[test]
    fn departure_marks_the_gossip_key_stale(changes in arb_commands()) {
        let keys = |state: &ClusterState| {
            state.nodes.values().map(|node| node.key).collect::<BTreeSet<_>>()
        };
        let mut state = ClusterState::default();
        for change in &changes {
            let before = state.clone();
            let _ = state.apply(change);
            prop_assert!(
                keys(&before).is_subset(&keys(&state)) || state.security.keyring.stale,
                "{}",
                change
            );
        }
    }
}
