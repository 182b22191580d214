//! Tests of candidate order, interfaces, readiness and withdrawal.

mod moves;

use super::{
    groups::*,
    interfaces::unused_interface,
    readiness::{has_informed_director, not_ready_reason},
};
use crate::withdrawal::*;
use lvs_cluster::gossip::{ClusterView, NodeInfo, NodeState, NodeView};
use lvs_config::AgentConfig;
use lvs_health::{TrackState, TrackStates};
use lvs_host::local_names;
use lvs_kernel::fence::Packets;
use lvs_model::{
    ForwardMethod, HoldBlockers, Holding, Level, Ownership, Role, Roles, TimingProfile, VipName,
    VrrpInstance,
    state::{
        ClusterState, Command,
        fixture::{cluster, joined, name, server_of, vip},
    },
};
use lvs_reconcile::ReconcileReport;
use lvs_vip::guard::protocol::GroupSpec;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A cluster with these directors, in join order, and these VIP groups.
fn directors_and_groups(directors: &[&str], groups: &[&str]) -> ClusterState {
    let mut state = ClusterState::default();
    for (number, director) in (1..).zip(directors) {
        state.apply(&joined(director, number, Role::Director)).unwrap();
    }
    state.apply(&joined("r1", 91, Role::RealServer)).unwrap();
    state.apply(&joined("w1", 92, Role::Witness)).unwrap();
    state.rules.vips =
        (101..).zip(groups).map(|(number, group)| (name(group), vip(group, number))).collect();
    state
}

/// One `group: candidates` line per group.
fn specs(state: &ClusterState) -> Vec<String> {
    let line = |spec: GroupSpec| format!("{}: {:?}", spec.group.name, spec.candidates);
    group_specs(state, &name("r1"), &BTreeMap::new(), &BTreeSet::new())
        .into_iter()
        .map(line)
        .collect()
}

#[test]
fn groups_start_at_different_directors() {
    let state = directors_and_groups(&["d1", "d2", "d3"], &["a", "b", "c", "d"]);
    assert_eq!(
        specs(&state),
        ["a: [n1, n2, n3]", "b: [n2, n3, n1]", "c: [n3, n1, n2]", "d: [n1, n2, n3]"]
    );
    assert_eq!(specs(&directors_and_groups(&["d1"], &["a", "b"])), ["a: [n1]", "b: [n1]"]);
}

#[test]
fn group_waits_where_a_move_would_break_connections() {
    let wait_ms = |change: &dyn Fn(&mut ClusterState)| {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        change(&mut state);
        group_specs(&state, &name("d1"), &[].into(), &[].into())[0].failover_wait.as_millis()
    };
    let floating = |state: &mut ClusterState| state.rules.services.clear();
    let masquerade = |state: &mut ClusterState| {
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
    };
    let sorry = |state: &mut ClusterState| {
        let mut server = server_of(&mut state.rules, "r2").clone();
        server.forward = ForwardMethod::SourceNat;
        state.rules.services.values_mut().next().unwrap().when_down.sorry_server = Some(server);
    };
    assert_eq!([wait_ms(&|_| ()), wait_ms(&sorry)], [0, 0]);
    assert_eq!([wait_ms(&floating), wait_ms(&masquerade)], [2600, 2600]);
    let beside_older_standby = |state: &mut ClusterState| {
        floating(state);
        state.level = Level(6);
    };
    assert_eq!(wait_ms(&beside_older_standby), 0);
    let floating_with = |timing, failover_wait, vrrp: Option<VrrpInstance>| {
        wait_ms(&|state| {
            floating(state);
            state.timing = timing;
            let group = state.rules.vips.get_mut(&name("front")).unwrap();
            group.failover_wait = failover_wait;
            group.vrrp.clone_from(&vrrp);
        })
    };
    assert_eq!(floating_with(TimingProfile::Fast, None, None), 0);
    assert_eq!(floating_with(TimingProfile::Fast, Some(Duration::from_secs(1)), None), 1000);
    assert_eq!(floating_with(TimingProfile::Lan, Some(Duration::ZERO), None), 0);
    assert_eq!(floating_with(TimingProfile::Lan, None, Some(VrrpInstance::new(51))), 0);
}

#[test]
fn sync_group_starts_at_one_director() {
    let mut state = directors_and_groups(&["d1", "d2"], &["a", "b", "c"]);
    for (group, vrid) in [("b", 1), ("c", 2)] {
        let instance = VrrpInstance { sync: Some(name("pair")), ..VrrpInstance::new(vrid) };
        state.rules.vips.get_mut(&name(group)).unwrap().vrrp = Some(instance);
    }
    assert_eq!(specs(&state), ["a: [n1, n2]", "b: [n2, n1]", "c: [n2, n1]"]);
    let priorities = |me| {
        group_specs(&state, &name(me), &BTreeMap::new(), &BTreeSet::new())
            .into_iter()
            .map(|spec| spec.priority.well)
    };
    assert_eq!(
        (priorities("d1").collect::<Vec<_>>(), priorities("d2").collect::<Vec<_>>()),
        (vec![0, 140, 140], vec![0, 150, 150])
    );
}

#[test]
fn track_affects_whole_vrrp_sync_group() {
    let mut state = directors_and_groups(&["d1", "d2"], &["a", "b", "c", "d"]);
    for (group, vrid, sync) in
        [("a", 1, Some(name("pair"))), ("b", 2, Some(name("pair"))), ("c", 3, None)]
    {
        state.rules.vips.get_mut(&name(group)).unwrap().vrrp =
            Some(VrrpInstance { sync, ..VrrpInstance::new(vrid) });
    }
    let lines = "[[track]]\nname = \"uplink\"\ntype = \"interface\"\ninterface = \"eth1\"\nweight = \
        -30\nvips = [\"a\", \"d\"]\n";
    let mut specs = group_specs(&state, &name("d1"), &BTreeMap::new(), &BTreeSet::new());
    let priorities =
        |specs: &[GroupSpec]| specs.iter().map(|spec| spec.priority.well).collect::<Vec<_>>();
    assert_eq!(priorities(&specs), [150, 150, 150, 0]);
    let tracks = config(lines).tracks;
    let rules = specs.clone();
    let for_all = |states: TrackStates| -> crate::GroupTracks {
        state.rules.vips.keys().map(|vip| (vip.clone(), states.clone())).collect()
    };
    apply_tracks(&mut specs, &tracks, &for_all(TrackStates::new()), &Ownership::new());
    assert_eq!(priorities(&specs), [120, 120, 150, 0]);
    // The previous worker knew that the track passes.
    let master = |group: &str| {
        (name::<VipName>(group), Holding::Master { since_unix_ms: 0, priority: 150, rivals: 0 })
    };
    let ownership: Ownership = ["a", "b"].map(master).into();
    specs = rules.clone();
    apply_tracks(&mut specs, &tracks, &for_all(TrackStates::new()), &ownership);
    assert_eq!(priorities(&specs), [150, 150, 150, 0]);
    let fails = TrackState::Fails { cost: Some(30), priority_delta: -30, why: String::new() };
    specs = rules;
    apply_tracks(
        &mut specs,
        &tracks,
        &for_all([(name("uplink"), fails.into())].into()),
        &ownership,
    );
    assert_eq!(priorities(&specs), [120, 120, 150, 0]);
}

#[test]
fn node_in_maintenance_is_no_candidate() {
    let mut state = directors_and_groups(&["d1", "d2", "d3"], &["a", "b"]);
    state
        .apply(&Command::NodeMaintenance { name: name("d2"), on: true, force: false, at_unix_s: 1 })
        .unwrap();
    assert_eq!(specs(&state), ["a: [n1, n3]", "b: [n3, n1]"]);
    assert!(
        in_maintenance(&state, &name("d2")).is_some()
            && in_maintenance(&state, &name("d1")).is_none()
    );
}

#[test]
fn prefer_orders_and_only_restricts_candidates() {
    let mut state = directors_and_groups(&["d1", "d2", "d3"], &["a", "b"]);
    let group = state.rules.vips.get_mut(&name("b")).unwrap();
    group.preference.prefer = vec![name("d1"), name("d9")];
    assert_eq!(specs(&state), ["a: [n1, n2, n3]", "b: [n1, n2, n3]"]);
    state.rules.vips.get_mut(&name("b")).unwrap().preference.prefer = vec![name("d3")];
    assert_eq!(specs(&state), ["a: [n1, n2, n3]", "b: [n3, n2, n1]"]);
    state.rules.vips.get_mut(&name("b")).unwrap().preference.only = [name("d1"), name("d3")].into();
    assert_eq!(specs(&state), ["a: [n1, n2, n3]", "b: [n3, n1]"]);
    let specs = group_specs(&state, &name("d2"), &BTreeMap::new(), &BTreeSet::new());
    let reported = hold_blockers(&specs, &name("d2"), &BTreeSet::new(), HoldBlockers::new(), None);
    assert_eq!(
        reported,
        [(name("b"), lvs_cluster::directors::Unable::NotAllowed.to_string())].into()
    );
}

#[test]
fn only_restricts_vrrp_priorities() {
    let mut state = directors_and_groups(&["d1", "d2", "d3"], &["a"]);
    let group = state.rules.vips.get_mut(&name("a")).unwrap();
    group.vrrp =
        Some(VrrpInstance { priorities: [(name("d3"), 100)].into(), ..VrrpInstance::new(1) });
    group.preference.only = [name("d2"), name("d3")].into();
    assert_eq!(specs(&state), ["a: [n2, n3]"]);
    let well =
        |me| group_specs(&state, &name(me), &BTreeMap::new(), &BTreeSet::new())[0].priority.well;
    assert_eq!(["d2", "d3"].map(well), [150, 100], "d1 does not count in the ranking");
}

#[test]
fn rejoin_with_new_id_keeps_candidate_order() {
    let mut state = directors_and_groups(&["d2", "d1"], &["a", "b"]);
    assert_eq!(specs(&state), ["a: [n2, n1]", "b: [n1, n2]"]);
    // d1 rejoins with an empty disk.
    state.apply(&joined("d1", 2, Role::Director)).unwrap();
    assert_eq!(specs(&state), ["a: [n5, n1]", "b: [n1, n5]"]);
}

#[test]
fn packet_policy_follows_node_roles() {
    let mut state = cluster();
    let packets = |state: &ClusterState| {
        ["d1", "r1"].map(|node| {
            group_specs(state, &name(node), &BTreeMap::new(), &BTreeSet::new())[0].packets
        })
    };
    assert_eq!(packets(&state), [Packets::Forward, Packets::Take]);
    server_of(&mut state.rules, "r2").address = state.nodes[&name("d1")].addr.ip();
    assert_eq!(packets(&state), [Packets::Stop, Packets::Take], "a pure director has no VIP on lo");
    server_of(&mut state.rules, "r2").agentless = true;
    assert_eq!(packets(&state), [Packets::Take; 2], "unless the operator has put it there");
    server_of(&mut state.rules, "r2").agentless = false;
    state.nodes.get_mut(&name("d1")).unwrap().roles =
        Roles::new([Role::Director, Role::RealServer]).unwrap();
    assert_eq!(packets(&state), [Packets::Take; 2]);
    let server = server_of(&mut state.rules, "r2");
    server.address = "10.0.1.11".parse().unwrap();
    server.node = Some(name("d1"));
    assert_eq!(packets(&state), [Packets::Take; 2], "at another address of that node");
    state.rules.services.clear();
    assert_eq!(packets(&state), [Packets::Stop; 2]);
}

#[test]
fn arp_is_suppressed_except_under_nat() {
    let mut state = cluster();
    let suppresses_arp = |state: &ClusterState| {
        ["d1", "r1"].map(|node| {
            group_specs(state, &name(node), &BTreeMap::new(), &BTreeSet::new())[0].is_silent
        })
    };
    assert_eq!(suppresses_arp(&state), [false, true]);
    server_of(&mut state.rules, "r1").forward = ForwardMethod::Nat;
    assert_eq!(suppresses_arp(&state), [false, false]);
}

#[test]
fn no_directors_means_no_candidates() {
    assert_eq!(specs(&directors_and_groups(&[], &["a", "b"])), ["a: []", "b: []"]);
    assert_eq!(specs(&directors_and_groups(&["d1"], &[])), [""; 0]);
}

/// agent.toml of d1 with these lines.
pub(crate) fn config(lines: &str) -> AgentConfig {
    let text = format!("node = \"d1\"\nroles = [\"director\"]\naddress = \"10.0.0.11\"\n{lines}");
    AgentConfig::parse("agent.toml", &text, "d1").unwrap()
}

/// Two directors and groups on interfaces of these names.
fn groups_on(interfaces: &[&str]) -> ClusterState {
    let mut state = directors_and_groups(&["d1", "d2"], &["a", "b", "c"][..interfaces.len()]);
    for (group, interface) in state.rules.vips.values_mut().zip(interfaces) {
        group.interface = (*interface).to_owned();
    }
    state
}

#[test]
fn interface_and_interfaces_map_to_local_names() {
    let placed = |named: &[&str], lines: &str| {
        let placed = local_names(&groups_on(named), &config(lines));
        placed.into_values().collect::<Vec<_>>()
    };
    assert_eq!(placed(&["eth0", "eth0"], ""), ["eth0"]);
    assert_eq!(
        placed(&["eth0", "eth0"], "interface = \"bond0\"\n"),
        ["bond0"],
        "`interface` renames the only one"
    );
    assert_eq!(
        placed(&["eth0", "eth1"], "interface = \"bond0\"\n"),
        ["eth0", "eth1"],
        "both must not map to one interface"
    );
    assert_eq!(placed(&["eth0", "eth1"], "[interfaces]\neth1 = \"ens4\"\n"), ["eth0", "ens4"]);
    let both = "interface = \"bond0\"\n[interfaces]\neth1 = \"ens4\"\n";
    assert_eq!(
        (placed(&["eth0"], both), placed(&["eth1"], both)),
        (vec!["bond0".to_owned()], vec!["ens4".to_owned()])
    );
}

#[test]
fn ambiguous_interface_is_reported() {
    let reported = |named: &[&str], lines: &str| {
        unused_interface(&groups_on(named), &config(lines))
            .map(|problem| lvs_model::Fault::from(problem).to_string())
    };
    let ambiguous = reported(&["eth0", "eth1"], "interface = \"bond0\"\n").unwrap();
    assert!(
        ambiguous.contains("map eth0 and eth1 to local names under [interfaces]"),
        "{ambiguous}"
    );
    assert_eq!(reported(&["eth0", "eth0"], "interface = \"bond0\"\n"), None);
    assert_eq!(reported(&["eth0", "eth1"], ""), None);
    assert_eq!(
        reported(
            &["eth0", "eth1"],
            "interface = \"bond0\"\n[interfaces]\neth0 = \"ens3\"\neth1 = \"ens4\"\n"
        ),
        None
    );
}

#[test]
fn missing_interface_removes_own_candidacy() {
    let state = groups_on(&["eth0", "eth1"]);
    let here = config("[interfaces]\neth1 = \"ens4\"\n");
    let specs = |absent: &[&str]| {
        let absent = absent.iter().map(|name| (*name).to_owned()).collect();
        let specs = group_specs(&state, &here.node, &local_names(&state, &here), &absent);
        specs
            .iter()
            .map(|spec| format!("{}: {:?}", spec.group.interface, spec.candidates))
            .collect::<Vec<_>>()
    };
    assert_eq!(specs(&[]), ["eth0: [n1, n2]", "ens4: [n2, n1]"]);
    assert_eq!(specs(&["ens4"]), ["eth0: [n1, n2]", "ens4: [n2]"]);
    assert_eq!(specs(&["eth0", "ens4"]), ["eth0: [n2]", "ens4: [n2]"]);
}

#[test]
fn group_needs_the_interfaces_of_all_addresses() {
    let mut state = groups_on(&["eth0"]);
    let here = config("[interfaces]\neth1 = \"ens4\"\n");
    let group = state.rules.vips.values_mut().next().unwrap();
    let inner = "10.1.0.1".parse().unwrap();
    group.addresses.insert(inner);
    group.elsewhere.insert(inner, "eth1".to_owned());
    let interfaces = local_names(&state, &here);
    let spec = |absent: &[&str]| {
        group_specs(
            &state,
            &here.node,
            &interfaces,
            &absent.iter().map(|name| (*name).to_owned()).collect(),
        )
        .remove(0)
    };
    assert_eq!(spec(&[]).group.interface_of(inner), "ens4");
    assert_eq!((spec(&[]).candidates.len(), spec(&["ens4"]).candidates.len()), (2, 1));
    let reported = hold_blockers(
        &[spec(&[])],
        &name("d1"),
        &["ens4".to_owned()].into(),
        HoldBlockers::new(),
        None,
    );
    assert_eq!(reported.into_values().collect::<Vec<_>>(), ["interface ens4 is missing"]);
}

#[test]
fn most_specific_blocker_wins() {
    let state = directors_and_groups(&["d1"], &["a"]);
    let refused = || HoldBlockers::from([(name("a"), "no permission".to_owned())]);
    let reported = |absent: &[&str], refused, ready: Option<bool>, error: Option<&str>| {
        let report = ReconcileReport {
            ready: false,
            error: error.map(str::to_owned),
            ..ReconcileReport::default()
        };
        let absent = absent.iter().map(|name| (*name).to_owned()).collect();
        let groups = group_specs(&state, &name("d1"), &BTreeMap::new(), &absent);
        hold_blockers(&groups, &name("d1"), &absent, refused, not_ready_reason(ready, &report))
            .remove(&name("a"))
    };
    assert_eq!(reported(&[], HoldBlockers::new(), Some(true), None), None);
    assert_eq!(
        reported(&[], HoldBlockers::new(), None, None).as_deref(),
        Some("the kernel is not programmed yet")
    );
    let error = reported(&[], HoldBlockers::new(), Some(false), Some("no ip_vs"));
    assert_eq!(error.as_deref(), Some("cannot program the kernel: no ip_vs"));
    assert_eq!(reported(&[], refused(), Some(false), None).as_deref(), Some("no permission"));
    assert_eq!(
        reported(&["eth0"], refused(), Some(false), None).as_deref(),
        Some("interface eth0 is missing")
    );
    assert_eq!(
        reported(&["eth9"], HoldBlockers::new(), Some(true), None),
        None,
        "another group uses that interface"
    );
    let uninformed = ReconcileReport { ready: true, ..ReconcileReport::default() };
    assert_eq!(
        not_ready_reason(Some(false), &uninformed).as_deref(),
        Some("waiting for the first health check results")
    );
}

#[test]
fn only_reachable_directors_count_as_informed() {
    let state = directors_and_groups(&["d1", "d2"], &["a"]);
    let informed = |live, informed| NodeView { live, informed, ..NodeView::default() };
    let known = |node: &str, view: NodeView| {
        let view =
            ClusterView { nodes: [(name("d1"), informed(true, true)), (name(node), view)].into() };
        has_informed_director(&state, &view, &name("d1"))
    };
    assert!(known("d2", informed(true, true)));
    assert!(!known("d2", informed(true, false)) && !known("d2", informed(false, true)));
    // Only a director could hold it instead.
    assert!(!known("r1", informed(true, true)) && !known("x", informed(true, true)));
}

#[test]
fn withdrawn_node_reports_all_vips_unavailable() {
    let mut state = directors_and_groups(&["d1", "d2"], &["a", "b"]);
    let here = config("");
    let info = |roles: &[Role]| NodeInfo {
        roles: Roles::new(roles.iter().copied()).unwrap(),
        addr: here.address,
        version: String::new(),
        kernel: Vec::new(),
        key_inventory: lvs_cluster::gossip::KeyInventory::default(),
        withdrawn: false,
        lacks_scripts: false,
        unstarted_units: Default::default(),
        timing: None,
        build: Default::default(),
        replica: Default::default(),
    };
    let node_state = |roles: &[Role]| NodeState {
        info: info(roles),
        observations: BTreeMap::new(),
        up_bitmap: Default::default(),
        in_place: [(name("gone"), Ok(()))].into(),
        holding: BTreeMap::new(),
        hold_blockers: HoldBlockers::new(),
        degraded: BTreeMap::new(),
        moved_off: Default::default(),
        claims: Default::default(),
        network: None,
        neighbours: Default::default(),
        vip_probes: Default::default(),
        announcements: Default::default(),
        conditions: Vec::new(),
        revision: 3,
        informed: true,
        tracks: Default::default(),
        primaries: Default::default(),
    };
    let reported = withdrawn(node_state(&[Role::Director]), &state, &here);
    assert!(reported.info.withdrawn && !reported.informed);
    let why = || lvs_cluster::directors::Unable::Withdrawn.to_string();
    assert_eq!(reported.hold_blockers, [(name("a"), why()), (name("b"), why())].into());
    assert_eq!(
        reported.in_place,
        [(name("gone"), Err(why()))].into(),
        "it is no longer ready for the VIP"
    );
    // A restarted real server has not reported any VIP as ready yet.
    state.rules = lvs_model::state::fixture::web().into();
    server_of(&mut state.rules, "r1").address = here.address.ip();
    let reported = withdrawn(
        NodeState { in_place: BTreeMap::new(), ..node_state(&[Role::RealServer]) },
        &state,
        &here,
    );
    assert_eq!(
        (reported.hold_blockers, reported.in_place),
        (HoldBlockers::new(), [(name("front"), Err(why()))].into())
    );
}

#[test]
fn withdrawing_last_director_warns() {
    let state = directors_and_groups(&["d1", "d2"], &["a"]);
    let reported = |live, withdrawn| {
        let info = NodeInfo {
            roles: Roles::new([Role::Director]).unwrap(),
            addr: "10.0.0.12:7400".parse().unwrap(),
            version: String::new(),
            kernel: Vec::new(),
            key_inventory: lvs_cluster::gossip::KeyInventory::default(),
            withdrawn,
            lacks_scripts: false,
            unstarted_units: Default::default(),
            timing: None,
            build: Default::default(),
            replica: Default::default(),
        };
        let view = ClusterView {
            nodes: [(name("d2"), NodeView { live, info: Some(info), ..NodeView::default() })]
                .into(),
        };
        last_director_warning(&state, &view, &name("d1"))
    };
    assert_eq!(reported(true, false), None);
    assert!(reported(false, false).is_some() && reported(true, true).is_some());
    assert_eq!(
        last_director_warning(&state, &ClusterView::default(), &name("r1")),
        None,
        "r1 is not a director"
    );
    let none = directors_and_groups(&["d1", "d2"], &[]);
    assert_eq!(
        last_director_warning(&none, &ClusterView::default(), &name("d1")),
        None,
        "there are no VIPs"
    );
}
