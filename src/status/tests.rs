//! Tests of the status of VIPs, servers and votes, and of the problems reported.

use super::{
    world::{NOW_MS, World, names},
    *,
};
use lvs_model::{
    Fingerprint, Holding, KeyId, Role, Secret, Severity,
    state::{
        Command, SecurityChange, Verdict,
        fixture::{self, host, joined, name, server_of, service, target},
    },
    verdict::{self, HealthState},
};
use lvs_reconcile::Presence;

mod bgp;
mod causes;
mod conditions;
mod degraded;
mod maintenance;
mod preferred;
mod readiness;
mod server_warnings;
mod services;
mod traffic;
mod unheld;
mod withdrawn;

/// The network of a node whose address is on some interface.
fn attached() -> lvs_model::NodeNetwork {
    lvs_model::NodeNetwork { mtu: Some(1500), ..Default::default() }
}

#[test]
fn healthy_cluster_has_no_problems() {
    let status = World::healthy().status();
    assert_eq!(status.problems, [""; 0]);
    let cluster = status.cluster.unwrap();
    assert_eq!(
        (cluster.id.as_str(), cluster.revision, cluster.term, cluster.quorum),
        ("test", 1, 7, true)
    );
    assert_eq!((cluster.leader, cluster.voters), (Some(name("d2")), names(&["d1", "d2", "r1"])));
    let voters: Vec<bool> = status.nodes.iter().map(|node| node.voter).collect();
    assert_eq!(voters, [true, true, true, false]);
    assert!(status.nodes.iter().all(|node| node.reachable
        && node.revision == 1
        && node.version.as_deref() == Some("1.2.3")));
}

#[test]
fn holder_is_shown_with_epoch_and_duration() {
    let vip = World::healthy().vip();
    assert_eq!((vip.holder, vip.holders), (Some(name("d1")), names(&["d1"])));
    assert_eq!((vip.epoch, vip.held_ms), (Some(1), Some(6_000)));
}

#[test]
fn later_lease_supersedes_a_claim() {
    // The epoch outranks the timestamp, since clocks may differ.
    for since in [5_000, 3_000] {
        let mut world = World::healthy();
        world.holds("d2", 2, since);
        let vip = world.vip();
        assert_eq!((vip.holder, vip.holders), (Some(name("d2")), names(&["d2"])));
        assert_eq!((vip.epoch, vip.held_ms), (Some(2), Some(NOW_MS - since)));
        assert_eq!(world.problems(), [""; 0]);
    }
}

#[test]
fn newest_claim_wins_and_two_are_a_problem() {
    for claim in [
        Holding::Held { epoch: 1, since_unix_ms: 4_000 },
        Holding::Fallback { since_unix_ms: 4_000 },
        Holding::Fallback { since_unix_ms: 5_000 },
    ] {
        let mut world = World::healthy();
        world.node("d1").holding.insert(name("front"), claim);
        world.holds("d2", 1, 4_001);
        let vip = world.vip();
        assert_eq!((vip.holder, vip.holders), (Some(name("d2")), names(&["d2", "d1"])));
        assert_eq!((vip.epoch, vip.held_ms), (Some(1), Some(NOW_MS - 4_001)));
        assert_eq!(
            world.problems(),
            ["VIP front may fail for some clients: it is active on more than one node (d2, d1): \
                check that these directors can reach each other; VRRP needs IP protocol 112, and \
                multicast or `peers`"]
        );
    }
}

#[test]
fn holder_clock_ahead_gives_zero_duration() {
    let mut world = World::healthy();
    world.holds("d1", 1, NOW_MS + 1);
    assert_eq!(world.vip().held_ms, Some(0));
}

#[test]
fn joining_node_does_not_judge_the_cluster() {
    let mut world = World::healthy();
    world.state = ClusterState::default();
    world.raft = RaftView::default();
    let problems = world.problems();
    assert!(matches!(&problems[..], [line] if line.contains("still joining")), "{problems:?}");
}

#[test]
fn unreachable_nodes_claim_is_ignored() {
    let mut world = World::healthy();
    world.holds("d2", 9, 9_000);
    world.node("d2").live = false;
    assert_eq!((world.vip().holder, world.vip().holders), (Some(name("d1")), names(&["d1"])));
    assert_eq!(
        world.problems(),
        ["node d2 is unreachable, so no standby director is left for VIP front: check the \
          machine, its agent and the network"]
    );
    world.node("d1").live = false;
    let vip = world.vip();
    assert_eq!((vip.holder, vip.holders, vip.epoch, vip.held_ms), (None, names(&[]), None, None));
    let unheld = "VIP front is down: no active director (no quorum (d1, d2 unreachable); d1: \
        unreachable; d2: unreachable): see `lvs-agent explain front`";
    assert_eq!(
        world.problems(),
        [
            "VIP front is down: d1 and d2 are unreachable: start a director, or repair the network \
             to one",
            "node d1 is unreachable: check the machine, its agent and the network",
            "node d2 is unreachable: check the machine, its agent and the network",
            unheld
        ]
    );
}

#[test]
fn non_members_claim_is_ignored() {
    let mut world = World::healthy();
    world.holds("stranger", 9, 9_000);
    world.node("stranger").live = true;
    assert_eq!(world.vip().holders, names(&["d1"]));
    assert_eq!(world.problems(), [""; 0]);
}

#[test]
fn released_vip_has_no_holder() {
    let mut world = World::healthy();
    world.node("d1").holding.insert(name("front"), Holding::NotHeld);
    assert_eq!(world.vip().holder, None);
    let why = "d1: requesting the lease; d2: no report yet";
    assert_eq!(world.vip().why_unheld.as_deref(), Some(why));
    assert_eq!(
        world.problems(),
        [format!("VIP front is down: no active director ({why}): see `lvs-agent explain front`")]
    );
}

#[test]
fn oversized_gossip_is_a_problem() {
    let mut world = World::healthy();
    world.node("d2").is_oversized = true;
    let [problem] = &world.problems()[..] else { panic!("{:?}", world.problems()) };
    assert!(
        problem.starts_with("node d2 gossips more health results than other nodes can accept"),
        "{problem}"
    );
}

#[test]
fn member_never_seen_is_unreachable() {
    let mut world = World::healthy();
    world.state.apply(&joined("w1", 31, Role::Witness)).unwrap();
    let status = world.status();
    let node = status.nodes.iter().find(|node| node.name.as_str() == "w1").unwrap();
    assert_eq!((node.reachable, node.version.as_deref(), node.revision), (false, None, 0));
    assert_eq!(
        status.problems,
        ["node w1 is unreachable: check the machine, its agent and the network"]
    );
}

#[test]
fn missing_vip_on_real_server_shows_the_cause() {
    let mut world = World::healthy();
    world.set_vip_ready("r2", Err("arp_ignore is read-only".to_owned()));
    let missing = |why: &str| vec![MissingVip { node: name("r2"), why: why.to_owned() }];
    assert_eq!(
        (world.vip().in_place, world.vip().missing),
        (names(&["r1"]), missing("arp_ignore is read-only"))
    );
    assert_eq!(
        world.problems(),
        ["VIP group front is not configured on real server r2: arp_ignore is read-only: run \
            `lvs-agent verify --node r2`"]
    );
    world.node("r2").in_place.clear();
    assert_eq!(world.vip().missing, missing("not yet reported by its agent"));
}

#[test]
fn only_the_groups_agents_need_the_vip() {
    let mut world = World::healthy();
    world.node("r2").in_place.clear();
    server_of(&mut world.state.rules, "r2").agentless = true;
    assert_eq!((world.vip().in_place, world.vip().missing), (names(&["r1"]), Vec::new()));
    // No member is at this address.
    let r2 = server_of(&mut world.state.rules, "r2");
    r2.agentless = false;
    r2.address = host(99);
    assert_eq!((world.vip().in_place, world.vip().missing), (names(&["r1"]), Vec::new()));
    service(&mut world.state.rules).vip = name("back");
    assert_eq!((world.vip().in_place, world.vip().missing), (names(&[]), Vec::new()));
}

#[test]
fn quorum_loss_is_a_problem() {
    let mut world = World::healthy();
    world.raft.quorum = false;
    ["d2", "r1"].into_iter().for_each(|voter| world.node(voter).live = false);
    let status = world.status();
    let cluster = status.cluster.unwrap();
    assert_eq!((cluster.quorum, cluster.leader), (false, None));
    let problem = status.problems.iter().find(|line| line.starts_with("no quorum")).unwrap();
    assert!(
        problem.contains("VIPs stay active, but the configuration cannot be changed"),
        "{problem}"
    );
    assert!(problem.contains("run `lvs-agent recover` on a director"), "{problem}");
}

#[test]
fn missing_leader_is_explained_when_a_majority_is_reachable() {
    let mut world = World::healthy();
    world.raft.quorum = false;
    world.node("d2").live = false;
    let problem = |world: &World| world.problems().into_iter().find(|line| line.starts_with("no "));
    let line = problem(&world).unwrap();
    assert!(line.contains("only a director can lead and d1 lacks the latest changes"), "{line}");
    assert!(line.contains("bring back d2; if that is impossible, run `lvs-agent recover` on d1"));
    world.node("r1").live = false;
    assert!(problem(&world).unwrap().starts_with("no quorum"));
}

#[test]
fn exposed_ca_is_a_problem_and_names_the_nodes_it_waits_for() {
    let mut world = World::healthy();
    let authorities = &mut world.state.security.authorities;
    authorities.exposed = [(authorities.issuing.unwrap(), name("d3"))].into();
    world.node("r2").live = false;
    let line = world.problems().into_iter().find(|line| line.starts_with("former director d3"));
    assert!(line.unwrap().contains("this waits for r2 (unreachable)"));
}

#[test]
fn member_that_lags_without_the_ca_needs_a_token() {
    let mut world = World::healthy();
    let info = world.node("d2").info.as_mut().unwrap();
    info.replica.behind = true;
    info.key_inventory.authorities = [Fingerprint([7; 32])].into();
    let expected = "the state of node d2 is outdated, because it has missed a CA rotation: run \
                    `lvs-agent token create` here";
    assert!(
        world.problems().iter().any(|line| line.starts_with(expected)),
        "{:?}",
        world.problems()
    );
}

fn own_kernel_fault(world: &World) -> Option<lvs_model::Fault> {
    world.with_input(|input| kernel_fault(input.me, input.report, input.view))
}

#[test]
fn reconcile_error_is_a_problem() {
    let mut world = World::healthy();
    world.report.error = Some("ip_vs is not loaded".to_owned());
    let found =
        |world: &World| own_kernel_fault(world).map(|fault| (fault.message, fault.severity));
    assert_eq!(found(&world), Some(("ip_vs is not loaded".to_owned(), Severity::Warning)));
    world.report.error = None;
    assert_eq!(found(&world), None);
}

#[test]
fn hidden_fault_needs_the_operator() {
    let mut world = World::healthy();
    world.report.hidden_fault = Some("new connections may hang".to_owned());
    let problem = own_kernel_fault(&world).unwrap();
    assert_eq!(
        (problem.code.name(), problem.severity),
        ("kernel_not_programmed", Severity::Warning)
    );
    assert!(problem.fix.starts_with("run `lvs-agent disable`"), "{}", problem.fix);
}

#[test]
fn informational_guard_condition_is_a_note() {
    let mut world = World::healthy();
    let before = world.status().notes;
    let note = lvs_vip::guard::GuardProblem::VrrpOtherId {
        interface: "eth0".to_owned(),
        vrid: 53,
        router: [10, 0, 0, 10].into(),
    };
    world.posted = vec![Condition::local(note.into(), &name("d1"), 0)];
    let status = world.status();
    assert_eq!(
        (status.notes, status.problems),
        ([before, vec![format!("on d1: {}", world.posted[0])]].concat(), Vec::new())
    );
}

#[test]
fn missing_director_is_a_problem() {
    let mut world = World::healthy();
    // No current log entry can produce this state.
    world.state.nodes.retain(|_, node| !node.roles.has(Role::Director));
    assert_eq!(
        world.problems(),
        [
            "VIP front is down: no node has the director role: join a director, or see `lvs-agent \
             node set-roles --help`",
            "VIP front is down: no active director (no node has the director role): see \
             `lvs-agent explain front`"
        ]
    );
}

#[test]
fn untrusted_node_is_told_how_to_rejoin() {
    let mut world = World::healthy();
    world.raft.untrusted = Some("192.0.2.1:7400: no tls connection".to_owned());
    let [problem] = &world.problems()[..] else { panic!("{:?}", world.problems()) };
    assert!(
        problem.contains("`lvs-agent join SEED --token T` here, which keeps its data"),
        "{problem}"
    );
    assert!(problem.contains("`lvs-agent leave --force`"), "{problem}");
    world.raft.refused = Some("n1 was removed".to_owned());
    assert_eq!(
        world.problems(),
        ["n1 was removed: `lvs-agent node list` on a director shows the members"],
        "a known removal replaces the guess"
    );
}

#[test]
fn rejected_node_does_not_advise_recovery() {
    let advises_recovery = |untrusted: Option<&str>, refused: Option<&str>| {
        let mut world = World::healthy();
        world.raft.quorum = false;
        world.raft.untrusted = untrusted.map(str::to_owned);
        world.raft.refused = refused.map(str::to_owned);
        world.problems().iter().any(|problem| problem.contains("lvs-agent recover"))
    };
    assert!(advises_recovery(None, None));
    assert!(!advises_recovery(Some("another CA"), None));
    assert!(!advises_recovery(None, Some("n1 was removed")));
}

#[test]
fn rotation_names_the_nodes_it_waits_for() {
    let mut world = World::healthy();
    let rotating = |world: &World| world.status().cluster.unwrap().security.rotating;
    assert_eq!(rotating(&world), None);
    world
        .state
        .apply(&Command::Security(SecurityChange::KeyAdded {
            key: Secret::new([2; 32]),
            departures: None,
        }))
        .unwrap();
    let has_new_key = |world: &mut World, node: &str| {
        world.node(node).info.as_mut().unwrap().key_inventory.keys = [KeyId(1), KeyId(2)].into();
    };
    has_new_key(&mut world, "d1");
    has_new_key(&mut world, "r1");
    assert_eq!(rotating(&world).unwrap(), "gossip key k2 is being distributed, waiting for d2, r2");
    has_new_key(&mut world, "d2");
    world.node("r2").live = false;
    assert_eq!(
        rotating(&world).unwrap(),
        "gossip key k2 is being distributed",
        "unreachable nodes are not waited for"
    );
}

#[test]
fn ca_rotation_names_a_missing_majority() {
    let mut world = World::healthy();
    world.state.security.authorities.upcoming = world.state.security.authorities.issuing;
    let voters = world.raft.voters.clone();
    for id in voters.iter().skip(1) {
        let voter = world.state.node_by_id(*id).unwrap().name.to_string();
        world.node(&voter).live = false;
    }
    let rotating = world.status().cluster.unwrap().security.rotating.unwrap();
    assert!(rotating.ends_with("waiting for a majority of the voters"), "{rotating}");
}

#[test]
fn renewal_errors_and_lost_ca_keys_are_problems() {
    let mut world = World::healthy();
    world.posted = vec![Condition::local(
        lvs_model::Fault::warning(
            lvs_model::Code::CertificateRenewalFailed,
            lvs_model::Subject::ThisNode,
            "no new certificate",
            RETRIES,
        ),
        &name("d1"),
        0,
    )];
    let issuing = Fingerprint([1; 32]);
    let next = Fingerprint([2; 32]);
    world.state.security.authorities.issuing = Some(issuing);
    assert_eq!(
        world.problems(),
        ["on d1: no new certificate: the agent retries; see `journalctl -u lvs-agent`"],
        "no node has reported its keys yet"
    );
    let reports = |world: &mut World, signs: &[Fingerprint]| {
        let holds = &mut world.node("d1").info.as_mut().unwrap().key_inventory;
        holds.keys = [KeyId(1)].into();
        holds.signs = signs.iter().copied().collect();
    };
    reports(&mut world, &[issuing]);
    assert_eq!(world.problems().len(), 1);
    reports(&mut world, &[]);
    assert!(
        world.problems()[0]
            .contains("run `lvs-agent ca rotate` on a director while certificates are valid")
    );
    world.state.security.authorities.upcoming = Some(next);
    assert!(world.problems()[1].contains("the key of the upcoming CA"));
    reports(&mut world, &[next]);
    assert_eq!(world.problems().len(), 1, "the rotation fixes it");
}
