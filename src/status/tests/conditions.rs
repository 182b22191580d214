//! Codes, severities and start times of conditions, and the health that follows from them.

use super::*;
use lvs_api::status::{Health, Rating};
use lvs_model::{Floor, NodeNetwork, Scope, Weight};
use lvs_reconcile::OutReason;

impl World {
    /// The warnings and critical conditions, as `severity code subject`.
    pub(super) fn alarms(&self) -> Vec<String> {
        let conditions = self
            .status()
            .conditions
            .into_iter()
            .filter(|condition| condition.severity > Severity::Info);
        conditions
            .map(|condition| {
                format!("{} {} {}", condition.severity, condition.code, condition.subject)
            })
            .collect()
    }

    fn is_emptied_by_draining(&self, server: &str) -> bool {
        let change = lvs_model::MaintenanceChange::Drain;
        let drain = Command::Maintenance { of: name(server), change, at_unix_s: 1 };
        Impact::predict(&self.state, &[drain]).emptied_services(&self.view).next().is_some()
    }

    /// Pretends that the current conditions were first seen `ms` ago.
    pub(super) fn lasts(&mut self, ms: u64) {
        let conditions = self.status().conditions;
        self.start_times = conditions.iter().map(|of| (of.key(), NOW_MS - ms)).collect();
        self.lasted = Some(conditions.iter().filter(|_| ms >= 5_000).map(|of| of.name()).collect());
    }
}

#[test]
fn healthy_cluster_is_ok() {
    let world = World::healthy();
    assert_eq!((world.status().health, world.alarms()), (Health::Ok, Vec::new()));
}

#[test]
fn down_server_is_a_warning_but_no_line_of_problems() {
    let mut world = World::healthy();
    world.set_verdict("r1", Verdict::Down);
    assert_eq!(world.alarms(), ["warning server_down http/r1"]);
    assert_eq!((world.status().health, world.status().problems), (Health::Warning, Vec::new()));
}

#[test]
fn dead_pool_is_critical_with_and_without_a_floor() {
    for floor in [0, 1] {
        let mut world = World::healthy();
        service(&mut world.state.rules).when_down.floor = Some(Floor::Servers(floor));
        ["r1", "r2"].into_iter().for_each(|server| world.set_verdict(server, Verdict::Down));
        assert_eq!(
            world.alarms(),
            [
                "critical service_down http",
                "warning server_down http/r1",
                "warning server_down http/r2"
            ]
        );
        let status = world.status();
        assert_eq!(
            (status.health, status.problems.len(), status.counts.servers_in),
            (Health::Critical, 1, floor as usize)
        );
    }
}

#[test]
fn dead_server_kept_beside_a_healthy_one_is_critical() {
    let mut world = World::healthy();
    service(&mut world.state.rules).when_down.floor = Some(Floor::Servers(2));
    world.set_verdict("r1", Verdict::Down);
    assert_eq!(world.alarms()[0], "critical dead_server_in_pool http");
}

#[test]
fn family_without_a_server_is_critical_at_every_level() {
    for level in [5, 6] {
        let mut world = World::healthy();
        world.state.level = lvs_model::Level(level);
        let group = world.state.rules.vips.get_mut(&name("front")).unwrap();
        group.addresses.insert(name("2001:db8::100"));
        server_of(&mut world.state.rules, "r2").address = name("2001:db8::22");
        server_of(&mut world.state.rules, "r2").node = Some(name("r2"));
        assert!(world.is_emptied_by_draining("r2"));
        world.set_verdict("r2", Verdict::Down);
        assert_eq!(world.alarms()[0], "critical service_down http");
        assert!(
            world.status().conditions[0].message.starts_with("service http is down over IPv6:")
        );
        world.set_verdict("r1", Verdict::Down);
        assert!(world.status().conditions[0].message.starts_with("service http is down:"));
    }
}

#[test]
fn server_that_is_out_without_an_order_is_a_warning() {
    let faults: [fn(&mut World); 3] = [
        |world| server_of(&mut world.state.rules, "r1").address = name("192.0.2.77"),
        |world| drop(world.state.verdicts.remove(&target("http", "r1"))),
        |world| world.reports("d1", HealthState::Down, 1),
    ];
    for fault in faults {
        let mut world = World::healthy();
        world.me = name("d2");
        fault(&mut world);
        world.lasts(5_000);
        assert_eq!(world.alarms(), ["warning server_unused http/r1"]);
        server_of(&mut world.state.rules, "r1").weight = Weight(0);
        assert_eq!(world.alarms(), [""; 0]);
    }
}

#[test]
fn reserve_waits_in_silence_and_keeps_the_service_alive() {
    let mut world = World::healthy();
    server_of(&mut world.state.rules, "r2").backup = true;
    world.lasts(5_000);
    assert_eq!(world.alarms(), [""; 0]);
    assert_eq!(Rating::of_server(&world.server("r2")), (Rating::Ok, "reserve"));
    assert!(!world.is_emptied_by_draining("r1") && !world.is_emptied_by_draining("r2"));
    world.set_verdict("r1", Verdict::Down);
    assert_eq!(world.alarms(), ["warning server_down http/r1"]);
    assert!(world.is_emptied_by_draining("r2"));
}

#[test]
fn director_without_a_leader_shows_its_own_verdicts() {
    let mut world = World::healthy();
    let down = (target("http", "r1"), (Verdict::Down, "refused".to_owned().into()));
    world.report.local_verdicts = std::sync::Arc::new([down].into());
    assert_eq!(Rating::of_server(&world.server("r1")), (Rating::Critical, "down"));
    assert_eq!(world.alarms(), ["warning server_down http/r1"]);
}

#[test]
fn pool_without_weight_is_critical() {
    let mut world = World::healthy();
    ["r1", "r2"]
        .into_iter()
        .for_each(|server| server_of(&mut world.state.rules, server).weight = Weight(0));
    assert_eq!(world.alarms(), ["critical service_down http"]);
}

#[test]
fn path_fault_is_critical_only_on_the_holder() {
    let mut world = World::healthy();
    ["r1", "r2"].into_iter().for_each(|server| {
        world.set_decision(server, Presence::Out(OutReason::PathFault(String::new())))
    });
    assert_eq!(world.alarms(), ["critical service_down http"]);
    world.node("d1").holding.clear();
    world.holds("d2", 2, 5_000);
    assert_eq!(world.alarms(), [""; 0]);
}

#[test]
fn failover_is_critical_only_once_it_lasts() {
    let mut world = World::healthy();
    world.node("d1").holding.clear();
    world.raft.quorum = false;
    world.lasts(2_000);
    assert_eq!((world.alarms(), world.status().problems.len()), (Vec::new(), 2));
    world.lasts(5_000);
    assert_eq!(world.alarms(), ["critical vip_unheld front", "critical no_quorum cluster"]);
    assert_eq!(world.status().conditions[0].since_unix_ms, NOW_MS - 5_000);
}

#[test]
fn condition_of_another_node_counts_while_it_is_reachable() {
    let mut world = World::healthy();
    world.node("d2").conditions = vec![Condition {
        code: "of_a_later_release".to_owned(),
        severity: Severity::Critical,
        scope: Scope::Node,
        subject: "d2".to_owned(),
        node: Some(name("d2")),
        since_unix_ms: 7,
        message: "sample problem".to_owned(),
        fix: "sample fix".to_owned(),
        advice: false,
        covered_by: None,
    }];
    assert_eq!(
        (world.status().health, world.status().problems),
        (Health::Critical, vec!["on d2: sample problem: sample fix".to_owned()])
    );
    world.node("d2").live = false;
    assert_eq!(world.alarms(), ["warning node_unreachable d2"]);
}

#[test]
fn same_advice_of_two_nodes_is_listed_once() {
    let mut world = World::healthy();
    let advice = |node: &str| Condition {
        code: "old_kernel".to_owned(),
        severity: Severity::Info,
        scope: Scope::Node,
        subject: node.to_owned(),
        node: Some(name(node)),
        since_unix_ms: 7,
        message: "sample advice".to_owned(),
        fix: "sample fix".to_owned(),
        advice: true,
        covered_by: None,
    };
    let listed = |world: &World| -> Vec<String> {
        let found = world.status().conditions.into_iter().filter(|one| one.code == "old_kernel");
        found.map(|one| format!("{} {}", one.subject, one.message)).collect()
    };
    world.node("d2").conditions = vec![advice("d2")];
    assert_eq!(listed(&world), ["d2 on d2: sample advice"]);
    world.posted = vec![advice("d1")];
    assert_eq!(listed(&world), ["cluster on d1, d2: sample advice"]);
    assert_eq!(world.status().health, Health::Ok);
}

#[test]
fn sysctl_of_a_newer_kernel_is_advice_and_a_typo_is_not() {
    let alarms = |sysctl: &str| {
        let mut world = World::healthy();
        world.node("d1").network = Some(NodeNetwork {
            interfaces: ["eth0".to_owned()].into(),
            ipvs_sysctls: ["conntrack".to_owned()].into(),
            ..attached()
        });
        world.state.rules.ipvs.all = [(sysctl.to_owned(), "0".to_owned())].into();
        assert!(world.status().conditions.iter().any(|one| one.code == "ipvs_sysctl_missing"));
        world.alarms()
    };
    assert_eq!(alarms("run_estimation"), [""; 0]);
    assert_eq!(alarms("contrack"), ["warning ipvs_sysctl_missing cluster"]);
}

#[test]
fn summary_has_the_conditions_of_the_full_status() {
    let mut world = World::healthy();
    ["r1", "r2"].into_iter().for_each(|server| world.set_verdict(server, Verdict::Down));
    let summary = world.with_input(summary);
    assert_eq!((summary.conditions, summary.services.len()), (world.status().conditions, 0));
}

#[test]
fn new_service_is_starting_unless_anything_else_is_wrong() {
    let starting = |change: fn(&mut World)| {
        let mut world = World::healthy();
        world.state.verdicts.clear();
        change(&mut world);
        lvs_api::describe::starting(&world.status())
    };
    let waiting = Some("waiting for the first health checks of http".to_owned());
    assert_eq!(starting(|_| {}), waiting);
    assert_eq!(starting(|world| world.node("d1").holding.clear()), waiting);
    assert_eq!(starting(|world| world.lasts(6_000)), None, "it takes too long");
    assert_eq!(starting(|world| world.set_verdict("r1", Verdict::Down)), None);
    assert_eq!(starting(|world| world.node("d2").live = false), None);
    assert_eq!(starting(|world| world.raft.quorum = false), None);
    let with_unheld_group = |world: &mut World| {
        world.state.rules.vips.insert(name("inner"), fixture::vip("inner", 9));
    };
    assert_eq!(starting(with_unheld_group), None);
}
