//! Tests of what each kind of failure does to a server's connections and to its pool.

use super::*;
use lvs_kernel::sysctls::settings::expire_templates;
use lvs_model::{
    Floor, MaintenanceChange, Persistence, Ports, Protocol, Scheduler, SchedulerFlags,
    primary::{RoleOf, RoleRecords},
    state::{
        FailureKind::{self, Hung, Silent, Slow, Standby, Stopped, Unhealthy, Unready},
        Target, VerdictReason,
    },
    verdict::{Cause, DynamicWeights, Observation},
};
use std::{collections::BTreeMap, time::Duration};

const SORRY: u8 = 99;
/// The destinations and weights while all servers are up.
const FULL: [(u8, u32); 3] = [(21, 21), (22, 22), (23, 23)];

/// A director whose service has the default failure settings.
struct Pool {
    state: ClusterState,
    reported: DynamicWeights,
    own: BTreeMap<Target, Observation>,
    primaries: RoleRecords,
    cache: ServiceCache,
    second: u64,
}

impl Pool {
    fn new(change: impl Fn(&mut Service)) -> Self {
        let mut state = cluster();
        state.rules.services.values_mut().for_each(|service| {
            service.when_down.drain_failed = Some(lvs_model::DEFAULT_DRAIN_FAILED);
            service.when_down.fail_open = true;
            change(service);
        });
        let mut pool = Self {
            state,
            reported: DynamicWeights::new(),
            own: BTreeMap::new(),
            primaries: RoleRecords::new(),
            cache: ServiceCache::default(),
            second: 1000,
        };
        let has_role = pool.state.rules.targets().any(|(_, of, server)| of.selects_role(server));
        assert_eq!(pool.weights(), FULL[..if has_role { 1 } else { 3 }]);
        pool
    }

    fn with_r3_on_ipv6(mut self) -> Self {
        let group = self.state.rules.vips.get_mut(&vip_name()).unwrap();
        group.addresses.insert(name("2001:db8::100"));
        server(&mut self.state, "r3").address = name("2001:db8::23");
        server(&mut self.state, "r3").node = Some(name("r3"));
        self
    }

    fn fail(&mut self, failures: &[(&str, FailureKind)]) -> &mut Self {
        for (server, kind) in failures {
            let failure = Some(*kind);
            let since_unix_ms = self.second * 1000;
            let why = VerdictReason { failure, since_unix_ms, ..VerdictReason::default() };
            self.state.verdicts.insert(target(server), (Verdict::Down, why.into()));
        }
        self
    }

    fn pass(&mut self, server: &str) -> &mut Self {
        let why = VerdictReason { since_unix_ms: self.second * 1000, ..VerdictReason::default() };
        self.state.verdicts.insert(target(server), (Verdict::Up, why.into()));
        self
    }

    /// Applies the current state, and then lets time pass.
    fn after(&mut self, seconds: u64) -> &mut Self {
        self.desired();
        self.second += seconds;
        self
    }

    fn desired(&mut self) -> Desired {
        let state = Arc::new(self.state.clone());
        let weights = Arc::new(self.reported.clone());
        let own = Arc::new(self.own.clone());
        let primaries = Arc::new(self.primaries.clone());
        let inputs = ReconcileInputs { state, weights, own, primaries, ..director() };
        let now = BootInstant::from_boot(Duration::from_secs(self.second));
        self.cache.desired(&inputs, &KernelState::default(), &SlowStart::default(), now)
    }

    fn weights(&mut self) -> Vec<(u8, u32)> {
        let desired = self.desired();
        let weights = desired.services[&http()].dests.values().map(|dest| dest.weight);
        servers(&desired).into_iter().zip(weights).collect()
    }

    fn moves_sticky_clients(&mut self) -> bool {
        self.desired().settings.contains(&expire_templates())
    }

    /// The servers that get new connections.
    fn active(&mut self) -> Vec<u8> {
        self.weights().into_iter().filter(|(_, weight)| *weight > 0).map(|(n, _)| n).collect()
    }
}

fn with_sorry_server(service: &mut Service) {
    let like = server(&mut cluster(), "r1").clone();
    service.when_down.sorry_server =
        Some(RealServer { address: host(SORRY), agentless: true, ..like });
}

fn with_persistence(service: &mut Service) {
    let timeout = Duration::from_secs(300);
    service.persistence =
        Some(Persistence { timeout, ipv4_prefix: 32, ipv6_prefix: 128, engine: None });
}

fn with_role(service: &mut Service) {
    service.check.as_mut().unwrap().selects_role = true;
}

#[test]
fn healthy_server_with_reported_weight_0_is_preferred_to_a_failed_one() {
    let mut pool = Pool::new(|_| {});
    let zero = DynamicWeight { by_checks: Some(Weight(0)), ..DynamicWeight::default() };
    pool.reported = [(target("r2"), zero), (target("r3"), zero)].into();
    assert_eq!(pool.fail(&[("r1", Unhealthy)]).active(), [22]);
}

#[test]
fn living_server_keeps_its_connections_until_the_limit() {
    for kind in [Slow, Unhealthy, Unready, Hung, Stopped] {
        let mut pool = Pool::new(|_| ());
        assert_eq!(pool.fail(&[("r1", kind)]).after(299).weights()[0], (21, 0), "{kind:?}");
        assert_eq!(pool.after(1).weights(), FULL[1..]);
        assert_eq!(pool.after(1).weights(), FULL[1..], "the drain does not start again");
        assert_eq!(pool.pass("r1").weights(), FULL);
    }
}

#[test]
fn silent_server_keeps_them_for_seconds() {
    let mut pool = Pool::new(|_| ());
    assert_eq!(pool.fail(&[("r1", Silent)]).after(7).weights()[0], (21, 0));
    assert_eq!(pool.after(1).weights(), FULL[1..]);
}

#[test]
fn silent_pool_keeps_them_for_a_minute_after_a_server_is_back() {
    let mut pool = Pool::new(|_| ());
    pool.fail(&["r1", "r2", "r3"].map(|server| (server, Silent))).after(60);
    assert_eq!(pool.pass("r1").after(59).weights(), [(21, 21), (22, 0), (23, 0)]);
    assert_eq!(pool.pass("r2").after(1).weights(), FULL[..2]);
}

#[test]
fn server_that_floor_kept_gets_that_minute_too() {
    let mut pool = Pool::new(|_| ());
    assert_eq!(pool.fail(&["r1", "r2", "r3"].map(|server| (server, Silent))).active(), [21]);
    assert_eq!(pool.after(60).pass("r2").after(59).weights(), [(21, 0), (22, 22), (23, 0)]);
    assert_eq!(pool.after(1).weights(), [(22, 22)]);
}

#[test]
fn dead_last_server_loses_them_to_the_sorry_server() {
    let mut pool = Pool::new(with_sorry_server);
    pool.fail(&[("r1", Stopped), ("r2", Silent)]).after(9).after(1).fail(&[("r3", Silent)]);
    assert_eq!(servers(&pool.after(7).desired()), [21, 23, SORRY]);
    assert_eq!(servers(&pool.after(1).desired()), [21, SORRY]);
}

#[test]
fn pool_that_falls_silent_together_keeps_them_beside_the_sorry_server() {
    let mut pool = Pool::new(with_sorry_server);
    pool.fail(&[("r1", Stopped), ("r2", Silent), ("r3", Silent)]);
    assert_eq!(servers(&pool.after(60).desired()), [21, 22, 23, SORRY]);
}

#[test]
fn former_primary_that_restarts_as_one_gets_no_clients() {
    let mut pool = Pool::new(with_role);
    pool.fail(&[("r1", Stopped), ("r3", Standby)]).pass("r2").after(5);
    assert_eq!(pool.pass("r1").after(60).weights(), [(22, 22)]);
    assert_eq!(pool.fail(&[("r2", Standby)]).active(), [21]);
}

#[test]
fn silence_counts_from_its_own_start() {
    let mut pool = Pool::new(|_| ());
    pool.fail(&[("r1", Silent)]).after(5).fail(&[("r1", Stopped)]).after(60);
    assert_eq!(pool.fail(&[("r1", Silent)]).after(7).weights()[0], (21, 0));
    assert_eq!(pool.after(1).weights(), FULL[1..]);
}

#[test]
fn hashing_and_persistence_send_no_new_clients_to_a_draining_server() {
    for scheduler in [Scheduler::Sh, Scheduler::Mh] {
        let mut pool = Pool::new(|service| service.scheduler = scheduler.clone());
        let flags = pool.desired().services[&http()].options.scheduler_flags();
        assert_eq!(flags, SchedulerFlags::HASH_FALLBACK);
    }
    let mut pool = Pool::new(|service| service.scheduler = Scheduler::Dh);
    assert_eq!(pool.fail(&[("r1", Stopped)]).weights(), FULL[1..]);

    let mut pool = Pool::new(with_persistence);
    assert!(pool.fail(&[("r1", Stopped)]).moves_sticky_clients());
    assert!(!pool.pass("r1").moves_sticky_clients());
}

#[test]
fn removed_server_keeps_its_connections_but_not_its_sticky_clients() {
    let mut pool = Pool::new(with_persistence);
    let mut rules = lvs_model::state::RuleSet::clone(&pool.state.rules);
    rules.services.values_mut().for_each(|service| drop(service.servers.remove(&name("r3"))));
    pool.state.level = lvs_model::state::FINISHES_FROM;
    pool.state = pool.state.with_rules(rules, 0);
    assert_eq!(pool.weights(), [(21, 21), (22, 22), (23, 0)]);
    assert!(pool.moves_sticky_clients());
    maintenance::set_maintenance(&mut pool.state, "r2", MaintenanceChange::Drain);
    assert_eq!(pool.weights(), [(21, 21), (22, 0)], "the sysctl would move r2's clients");
    assert!(!pool.moves_sticky_clients());
}

#[test]
fn sticky_clients_outlast_a_pause_but_not_a_death() {
    let mut pool = Pool::new(with_persistence);
    assert!(!pool.fail(&[("r1", Silent)]).after(3).moves_sticky_clients());
    assert_eq!(pool.active(), [22, 23]);
    assert!(!pool.fail(&[("r1", Silent.recovering())]).after(60).moves_sticky_clients());
    assert!(pool.fail(&[("r1", Hung)]).moves_sticky_clients());
    assert!(pool.pass("r1").after(1).fail(&[("r2", Silent)]).after(4).moves_sticky_clients());
}

#[test]
fn clients_of_source_hashing_outlast_a_pause_but_no_other_failure() {
    let mut pool = Pool::new(|service| service.scheduler = Scheduler::Mh);
    assert_eq!(pool.fail(&[("r1", Silent)]).after(3).weights(), FULL);
    assert_eq!(pool.after(1).active(), [22, 23]);
    assert_eq!(pool.pass("r1").fail(&[("r2", Slow)]).after(6).weights(), FULL);
    assert_eq!(pool.after(1).active(), [21, 23]);
    assert_eq!(pool.pass("r2").fail(&[("r1", Unhealthy), ("r3", Stopped)]).active(), [22]);
    assert_eq!(pool.after(1).fail(&[("r3", Silent)]).active(), [22], "its clients have moved");

    let mut pool = Pool::new(|service| {
        service.scheduler = Scheduler::Mh;
        service.scheduler_flags = SchedulerFlags::HASH_PORT;
    });
    assert_eq!(pool.fail(&[("r1", Slow)]).active(), [22, 23]);
}

#[test]
fn sticky_clients_outlast_a_short_failure_of_the_check_alone() {
    let mut pool = Pool::new(with_persistence);
    assert!(!pool.fail(&[("r1", Unhealthy)]).after(3).moves_sticky_clients());
    assert_eq!(pool.active(), [22, 23]);
    assert!(pool.after(1).moves_sticky_clients());
}

#[test]
fn crash_moves_no_sticky_client_of_a_drained_server() {
    let mut pool = Pool::new(with_persistence);
    maintenance::set_maintenance(&mut pool.state, "r1", MaintenanceChange::Drain);
    assert!(!pool.fail(&[("r2", Stopped)]).moves_sticky_clients());
    assert_eq!(pool.weights(), [(21, 0), (23, 23)]);
}

#[test]
fn silent_pool_keeps_its_sticky_clients() {
    let mut pool = Pool::new(with_persistence);
    pool.fail(&["r1", "r2", "r3"].map(|server| (server, Silent)));
    assert!(!pool.after(60).moves_sticky_clients());
}

#[test]
fn silent_pool_loses_its_sticky_clients_to_the_sorry_server() {
    let mut pool = Pool::new(|service| {
        with_persistence(service);
        with_sorry_server(service);
    });
    pool.fail(&["r1", "r2", "r3"].map(|server| (server, Silent)));
    assert!(!pool.after(3).moves_sticky_clients());
    assert!(pool.after(1).moves_sticky_clients());
}

#[test]
fn paused_server_keeps_a_weight_while_another_loses_its_sticky_clients() {
    let mut pool = Pool::new(with_persistence);
    pool.fail(&[("r1", Stopped), ("r2", Slow)]);
    assert_eq!(pool.after(6).weights(), [(21, 0), (22, 1), (23, 23)]);
    assert_eq!(pool.after(1).active(), [23]);
}

#[test]
fn former_primary_loses_its_connections_and_no_standby_gets_any() {
    let mut pool = Pool::new(with_role);
    pool.fail(&[("r2", Standby), ("r3", Standby)]).after(0);
    assert_eq!(pool.weights(), [(21, 21)]);
    // It keeps them through any failure, until another server has the role.
    assert_eq!(pool.fail(&[("r1", Standby)]).after(0).weights(), [(21, 0)]);
    pool.pass("r1").after(1).fail(&[("r1", Silent)]).after(1);
    assert_eq!(pool.weights(), [(21, 0)]);
    assert_eq!(pool.pass("r2").weights(), [(22, 22)]);
}

#[test]
fn load_stays_spread_when_most_servers_are_slow() {
    let mut pool = Pool::new(|_| ());
    assert_eq!(pool.fail(&[("r1", Slow)]).active(), [22, 23]);
    assert_eq!(pool.after(1).fail(&[("r2", Slow)]).weights(), FULL);
    assert_eq!(pool.after(1).fail(&[("r3", Slow)]).weights(), FULL);
}

#[test]
fn slow_server_stays_beside_busy_ones() {
    let busy = DynamicWeight { is_busy: true, ..DynamicWeight::default() };
    let mut pool = Pool::new(|_| ());
    pool.reported = [(target("r2"), busy)].into();
    assert_eq!(pool.fail(&[("r1", Slow)]).weights(), FULL);
    assert_eq!(pool.fail(&[("r1", Unhealthy)]).active(), [22, 23]);
    server(&mut pool.state, "r3").backup = true;
    assert_eq!(pool.fail(&[("r1", Slow)]).active(), [21, 22]);
    pool.reported.clear();
    assert_eq!(pool.active(), [22]);
}

#[test]
fn reserve_waits_for_the_first_result_of_a_regular_server() {
    let mut pool = Pool::new(|_| ());
    server(&mut pool.state, "r3").backup = true;
    pool.fail(&[("r1", Stopped)]).state.verdicts.remove(&target("r2"));
    assert!(!pool.active().contains(&23));
    assert_eq!(pool.fail(&[("r2", Stopped)]).active(), [23]);
}

#[test]
fn wrong_response_is_believed_while_any_server_passes() {
    let mut pool = Pool::new(|_| ());
    assert_eq!(pool.fail(&[("r1", Unhealthy), ("r2", Unhealthy)]).active(), [23]);
    assert_eq!(pool.fail(&[("r3", Slow)]).active(), [23]);
    assert_eq!(pool.fail(&[("r3", Unhealthy)]).weights(), FULL);
}

#[test]
fn drained_server_is_no_alternative_to_a_silent_one() {
    let mut pool = Pool::new(|_| ());
    maintenance::set_maintenance(&mut pool.state, "r1", MaintenanceChange::Drain);
    pool.fail(&[("r2", Silent), ("r3", Silent)]).after(60);
    assert_eq!(pool.weights(), [(21, 0), (22, 22), (23, 0)]);
}

#[test]
fn slow_servers_get_no_writers_beside_a_primary() {
    assert_eq!(Pool::new(with_role).fail(&[("r2", Slow), ("r3", Slow)]).active(), [21]);
}

#[test]
fn reserve_helps_slow_servers_and_replaces_failed_ones() {
    let mut pool = Pool::new(|_| ());
    server(&mut pool.state, "r3").backup = true;
    assert_eq!(pool.fail(&[("r1", Slow)]).active(), [22]);
    assert_eq!(pool.fail(&[("r2", Slow)]).weights(), FULL);
    assert_eq!(pool.fail(&[("r1", Unhealthy), ("r2", Unhealthy)]).active(), [23]);
    assert_eq!(pool.fail(&[("r3", Unhealthy)]).active(), [21, 22]);
    assert_eq!(pool.pass("r1").pass("r3").after(3600).weights(), [(21, 21), (23, 0)]);
}

#[test]
fn hashing_sends_no_client_to_a_waiting_reserve() {
    for change in [MaintenanceChange::Enable, MaintenanceChange::Drain] {
        for scheduler in [Scheduler::Sh, Scheduler::Mh, Scheduler::Dh] {
            let mut pool = Pool::new(|service| service.scheduler = scheduler.clone());
            let plain = pool.desired().services[&http()].options.clone();
            server(&mut pool.state, "r3").backup = true;
            maintenance::set_maintenance(&mut pool.state, "r3", change);
            if scheduler == Scheduler::Dh {
                assert_eq!(pool.weights(), FULL[..2]);
            } else {
                let with_fallback = plain.with_flags(SchedulerFlags::HASH_FALLBACK, false);
                assert_eq!(pool.desired().services[&http()].options, with_fallback);
            }
        }
    }
}

#[test]
fn each_family_has_its_own_rotation() {
    for (kind, expected) in [(Stopped, &[21][..]), (Slow, &[21, 22])] {
        let mut pool = Pool::new(|_| ()).with_r3_on_ipv6();
        assert_eq!(pool.fail(&[("r1", kind), ("r2", kind)]).active(), expected, "{kind:?}");
    }
}

#[test]
fn sorry_server_serves_only_its_own_family() {
    let mut pool = Pool::new(with_sorry_server).with_r3_on_ipv6();
    assert_eq!(pool.fail(&[("r1", Stopped), ("r2", Stopped)]).active(), [SORRY]);
    assert_eq!(pool.pass("r1").fail(&[("r3", Stopped)]).active(), [21]);
    assert_eq!(presence(&pool.desired(), "r3"), Presence::Floor { weight: Weight(23) });
}

#[test]
fn tunnelled_reserve_serves_only_the_family_that_needs_it() {
    let mut pool = Pool::new(|_| ()).with_r3_on_ipv6();
    server(&mut pool.state, "r2").forward = ForwardMethod::Tun(lvs_model::Tunnel::Ipip);
    server(&mut pool.state, "r2").backup = true;
    let desired = pool.fail(&[("r3", Stopped)]).desired();
    let by_family = desired.services.values().map(|service| service.dests[&dest(22)].weight);
    assert_eq!(by_family.collect::<Vec<_>>(), [0, 22]);
}

#[test]
fn dead_unready_and_long_broken_servers_stay_out_beside_living_ones() {
    for kind in [Unready, Hung, Stopped, Silent] {
        assert_eq!(Pool::new(|_| ()).fail(&[("r1", kind), ("r2", kind)]).active(), [23]);
        let failures = [("r1", kind), ("r2", Slow), ("r3", Slow)];
        assert_eq!(Pool::new(|_| ()).fail(&failures).active(), [22, 23]);
    }
    let mut pool = Pool::new(|_| ());
    pool.fail(&[("r1", Unhealthy)]).after(3600);
    assert_eq!(pool.fail(&[("r2", Unhealthy)]).active(), [23]);
    assert_eq!(pool.fail(&[("r3", Unhealthy)]).active(), [22, 23]);
}

#[test]
fn sorry_server_takes_over_unless_servers_are_only_slow() {
    for (kind, expected) in [(Slow, &[21, 22, 23][..]), (Unhealthy, &[SORRY]), (Stopped, &[SORRY])]
    {
        let all = ["r1", "r2", "r3"].map(|server| (server, kind));
        assert_eq!(Pool::new(with_sorry_server).fail(&all).active(), expected, "{kind:?}");
    }
}

#[test]
fn service_of_an_earlier_release_removes_failed_servers() {
    let mut pool = Pool::new(|service| service.when_down = WhenDown::default());
    assert_eq!(pool.fail(&[("r1", Slow), ("r2", Slow)]).weights(), FULL[2..]);
}

#[test]
fn udp_flows_sit_out_only_a_pause() {
    assert_udp_flows_sit_out_only_a_pause(|_| {});
    assert_udp_flows_sit_out_only_a_pause(with_persistence);
}

fn assert_udp_flows_sit_out_only_a_pause(change: fn(&mut Service)) {
    let failed = |kind: FailureKind| {
        let mut pool = Pool::new(change);
        let service = lvs_model::state::fixture::service(&mut pool.state.rules);
        service.listener = Listener::Ports(Protocol::Udp, Ports::one(80));
        service.when_down.drain_failed = None;
        pool.desired();
        pool.fail(&[("r1", kind)]);
        pool
    };
    let weights = |pool: &mut Pool| -> Vec<u32> {
        let desired = pool.desired();
        let dests = desired.services.values().flat_map(|udp| udp.dests.values());
        dests.map(|dest| dest.weight).collect()
    };
    for kind in [Slow, Silent] {
        assert_eq!(weights(failed(kind).after(3)), [0, 22, 23]);
        assert_eq!(weights(failed(kind).after(4)), [22, 23]);
    }
    assert_eq!(weights(&mut failed(Stopped)), [22, 23]);
    assert_eq!(weights(&mut failed(Unhealthy)), [22, 23]);

    let mut restarted = failed(Stopped);
    restarted.fail(&[("r2", Stopped), ("r3", Stopped)]).after(90).after(90).pass("r1");
    assert_eq!(weights(restarted.after(3)), [21, 0, 0], "the others are about to return");
    assert_eq!(weights(restarted.after(1)), [21]);
    let mut stalled = failed(Slow);
    stalled.fail(&[("r2", Slow), ("r3", Slow)]).after(10).fail(&[("r1", Hung)]).after(1);
    assert_eq!(weights(stalled.fail(&[("r2", Hung), ("r3", Hung)]).after(30)).len(), 3);
    let mut closed = failed(Stopped);
    lvs_model::state::fixture::service(&mut closed.state.rules).when_down.floor =
        Some(Floor::Servers(0));
    assert_eq!(weights(closed.fail(&[("r2", Stopped), ("r3", Stopped)])), [0; 0]);
    let mut excused = failed(Silent);
    with_sorry_server(lvs_model::state::fixture::service(&mut excused.state.rules));
    assert_eq!(weights(excused.fail(&[("r2", Silent), ("r3", Silent)]).after(4)).len(), 1);

    // After a shared restart, a server carries flows before it is up, and another may rise first.
    let mut paused = failed(Silent);
    paused.after(2).fail(&[("r1", Silent.recovering())]);
    for mut pool in [paused, failed(Stopped.recovering())] {
        let (target, mut rising) = own("r1", HealthState::Down);
        rising.reason = Cause::PassedIn("200".into(), 1).into();
        pool.own.insert(target, rising);
        assert_eq!(weights(pool.after(30)), [0, 22, 23], "it passes, and awaits `rise`");
        assert!(!pool.moves_sticky_clients(), "a client's new flows join its open ones");
        pool.own.clear();
        assert_eq!(weights(&mut pool), [22, 23]);
    }
}

#[test]
fn failing_open_recalls_no_server_that_answered_wrongly_beside_a_passing_one() {
    let recalled = |kind, seconds, never_up| {
        let mut pool = Pool::new(|_| {});
        pool.fail(&[("r2", kind), ("r3", kind)]);
        for server in ["r2", "r3"] {
            pool.state.verdicts.get_mut(&target(server)).unwrap().1.never_up = never_up;
        }
        pool.after(seconds).fail(&[("r1", Unhealthy)]).active()
    };
    assert_eq!(recalled(Unhealthy, 61, false), [21], "for a minute");
    assert_eq!(recalled(Unhealthy, 5, true), [21], "ever since they were added");
    assert_eq!(recalled(Unhealthy, 5, false), [21, 22, 23], "the check breaks on all");
    assert_eq!(recalled(Slow, 600, false), [22, 23], "slow servers");
}

#[test]
fn only_the_known_primary_keeps_its_clients_while_no_role_check_gets_an_answer() {
    let mut pool = Pool::new(with_role);
    pool.fail(&[("r1", Hung), ("r2", Hung), ("r3", Hung)]);
    assert_eq!(pool.active(), [0; 0]);
    let role = RoleOf::Service { name: name("http"), is_ipv4: true };
    pool.primaries.entry(role).or_default().hand_over("192.0.2.22", &[], true);
    assert_eq!(pool.active(), [22]);
}
