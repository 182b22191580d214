//! Tests of when fitness falls and rises.

use super::*;
use lvs_model::{
    ForwardMethod, VrrpInstance,
    state::fixture::{cluster, name, server_of},
};

const START: Duration = Duration::from_secs(100);

/// A director with the `lan` profile: 200 ms of gossip round trip plus 100 ms for the peer's probe.
struct Fixture {
    fitness: FitnessTracker,
    state: ClusterState,
    lost: BTreeMap<ServiceName, UnreachablePool>,
    down: BTreeSet<ServiceName>,
    penalties: Vec<(VipName, Fitness, String)>,
    has_peers: bool,
    lacks_route: bool,
    ownership: Ownership,
}

fn at_ms(ms: u64) -> BootInstant {
    BootInstant::from_boot(START + Duration::from_millis(ms))
}

impl Fixture {
    fn new() -> Self {
        let fitness = FitnessTracker::new(TimingProfile::Lan, at_ms(0));
        let (lost, down, penalties) = Default::default();
        Self {
            fitness,
            state: cluster(),
            lost,
            down,
            penalties,
            has_peers: true,
            lacks_route: false,
            ownership: Ownership::new(),
        }
    }

    fn holder() -> Self {
        let ownership = [(name("front"), Holding::Held { epoch: 1, since_unix_ms: 0 })].into();
        Self { ownership, ..Self::new() }
    }

    /// Sets how many of the three servers of `http` are reachable.
    fn reaches(&mut self, reached: usize) {
        self.lost = if reached < 2 {
            [(name("http"), UnreachablePool { reached, servers: 3, is_recovering: false })].into()
        } else {
            BTreeMap::new()
        };
    }

    /// Steps to the given time and returns the reported fitness.
    fn reported(&mut self, ms: u64) -> Option<(u16, String)> {
        let down = self.down.iter().chain(self.lost.keys()).cloned().collect();
        let state = &self.state;
        let lost = &self.lost;
        let has_peers = self.has_peers;
        let penalty = |(vip, fitness, why)| (vip, Penalty::Tracks { fitness, why });
        let mut penalties: Penalties = self.penalties.iter().cloned().map(penalty).collect();
        penalties.extend(self.lacks_route.then(|| (name("front"), Penalty::NoDefaultRoute)));
        let ownership = &self.ownership;
        let evidence = FitnessEvidence {
            state,
            lost,
            down: &down,
            penalties: &penalties,
            has_peers,
            ownership,
        };
        self.fitness.step(&evidence, at_ms(ms));
        let reported = self.fitness.degraded().unwrap_or_default();
        reported
            .get(&name::<VipName>("front"))
            .map(|degraded| (degraded.fitness.0, degraded.reason()))
    }

    fn kept_pools(&self) -> usize {
        self.fitness.lost().count()
    }

    fn deadline_ms(&self) -> Option<u64> {
        self.fitness.deadline().map(|at| u64::try_from((at - at_ms(0)).as_millis()).unwrap())
    }
}

fn degraded(fitness: u16, why: &str) -> Option<(u16, String)> {
    Some((fitness, why.to_owned()))
}

#[test]
fn lost_pool_lowers_fitness_after_settling() {
    let mut fixture = Fixture::new();
    assert_eq!(
        (fixture.reported(0), fixture.kept_pools(), fixture.deadline_ms()),
        (None, 0, Some(5000))
    );
    fixture.reaches(1);
    assert_eq!(
        (fixture.reported(1000), fixture.kept_pools(), fixture.deadline_ms()),
        (None, 1, Some(1300))
    );
    assert_eq!(fixture.reported(1299), None);
    assert_eq!(
        (fixture.reported(1300), fixture.kept_pools(), fixture.deadline_ms()),
        (degraded(333, "reaches 1 of 3 servers of http"), 1, None)
    );
    fixture.reaches(0);
    assert_eq!(
        fixture.reported(1301),
        degraded(1, "reaches 0 of 3 servers of http"),
        "once settled, it falls immediately"
    );
}

#[test]
fn lost_pool_must_outlast_the_failover_wait() {
    let mut fixture = Fixture::holder();
    fixture.state.level = lvs_model::Level::MAX;
    server_of(&mut fixture.state.rules, "r2").forward = ForwardMethod::SourceNat;
    fixture.reaches(0);
    assert_eq!([fixture.reported(1000), fixture.reported(4899)], [None, None]);
    assert_eq!(fixture.reported(4900), degraded(1, "reaches 0 of 3 servers of http"));
}

#[test]
fn failure_confirmed_by_peers_does_not_lower_fitness() {
    let mut fixture = Fixture::new();
    fixture.reaches(0);
    assert_eq!(
        (fixture.reported(1000), fixture.kept_pools()),
        (None, 1),
        "either the servers or this director's path failed"
    );
    fixture.reaches(3);
    assert_eq!(
        (fixture.reported(1200), fixture.kept_pools(), fixture.deadline_ms()),
        (None, 0, Some(5000))
    );
    fixture.reaches(0);
    assert_eq!((fixture.reported(1400), fixture.deadline_ms()), (None, Some(1700)));
}

#[test]
fn noticing_a_recovery_last_is_not_a_path_fault() {
    let mut fixture = Fixture::new();
    fixture.down = [name("http")].into();
    assert_eq!(
        (fixture.reported(1000), fixture.kept_pools()),
        (None, 0),
        "all observers find them down"
    );
    fixture.reaches(0);
    assert_eq!(
        (fixture.reported(9000), fixture.kept_pools(), fixture.deadline_ms()),
        (None, 1, Some(10_300)),
        "others find them up"
    );
    assert_eq!(fixture.reported(10_299), None);
    assert_eq!(
        fixture.reported(10_300),
        degraded(1, "reaches 0 of 3 servers of http"),
        "one check interval later it should have noticed too"
    );
}

#[test]
fn waiting_for_rise_is_not_a_path_fault() {
    let set_recovering = |fixture: &mut Fixture, is_recovering| {
        fixture.lost.values_mut().for_each(|pool| pool.is_recovering = is_recovering);
    };
    let mut fixture = Fixture::holder();
    fixture.reaches(0);
    fixture.reported(6000);
    set_recovering(&mut fixture, true);
    assert_eq!(
        (fixture.reported(9000), fixture.kept_pools(), fixture.deadline_ms()),
        (None, 1, None)
    );
    let lost = degraded(1, "reaches 0 of 3 servers of http");
    set_recovering(&mut fixture, false);
    assert_eq!(fixture.reported(9001), lost, "a probe fails again");
    set_recovering(&mut fixture, true);
    assert_eq!(fixture.reported(20_000), lost, "a confirmed fault ends only with `rise`");
}

#[test]
fn probing_before_network_is_up_is_not_a_path_fault() {
    let mut fixture = Fixture::new();
    fixture.has_peers = false;
    fixture.down = [name("http")].into();
    fixture.reported(1000);
    fixture.has_peers = true;
    fixture.reaches(0);
    assert_eq!(
        (fixture.reported(1100), fixture.deadline_ms()),
        (None, Some(2400)),
        "it probes again within one check interval"
    );
    fixture.reaches(3);
    assert_eq!((fixture.reported(2000), fixture.kept_pools()), (None, 0));
}

#[test]
fn fitness_rises_to_worst_value_of_the_delay() {
    let mut fixture = Fixture::new();
    fixture.reaches(0);
    fixture.reported(0);
    assert_eq!(fixture.reported(300), degraded(1, "reaches 0 of 3 servers of http"));
    fixture.reaches(3);
    assert_eq!(
        (fixture.reported(1000), fixture.deadline_ms()),
        (degraded(1, "reaches 0 of 3 servers of http"), Some(6000))
    );
    fixture.reaches(1);
    fixture.reported(3000);
    fixture.reaches(3);
    fixture.reported(3100);
    assert_eq!(fixture.reported(6000), degraded(333, "reaches 1 of 3 servers of http"));
    assert_eq!(
        (fixture.reported(10_999), fixture.kept_pools(), fixture.deadline_ms()),
        (degraded(333, "reaches 1 of 3 servers of http"), 0, Some(11_000))
    );
    assert_eq!((fixture.reported(11_000), fixture.deadline_ms()), (None, None));
}

#[test]
fn flapping_fault_keeps_fitness_low() {
    let mut fixture = Fixture::new();
    fixture.reaches(0);
    fixture.reported(0);
    fixture.reported(300);
    for second in 1..60 {
        fixture.reaches(if second % 4 == 0 { 0 } else { 3 });
        assert_eq!(
            fixture.reported(second * 1000),
            degraded(1, "reaches 0 of 3 servers of http"),
            "{second} s"
        );
        assert_eq!(fixture.kept_pools(), 1);
    }
}

#[test]
fn worst_penalty_counts_and_all_are_listed() {
    let mut fixture = Fixture::new();
    fixture.penalties = vec![
        (name("front"), Fitness(500), "half".to_owned()),
        (name("front"), Fitness::LAST_RESORT, "disk".to_owned()),
        (name("front"), Fitness::FULL, "nothing".to_owned()),
        (name("front"), Fitness(700), "more".to_owned()),
    ];
    assert_eq!(fixture.reported(0), degraded(1, "disk; half; more"));
    fixture.penalties.remove(1);
    assert_eq!(fixture.reported(1000), degraded(1, "disk; half; more"));
    assert_eq!(fixture.reported(6000), degraded(500, "half; more"));
    // A group removed from the configuration is no longer reported.
    fixture.penalties.clear();
    fixture.state.rules.vips.clear();
    assert_eq!((fixture.reported(6001), fixture.deadline_ms()), (None, None));
}

#[test]
fn new_worker_delays_reporting_full_fitness() {
    let mut fixture = Fixture::new();
    let reported = |fixture: &mut Fixture, ms| {
        fixture.reported(ms);
        fixture.fitness.degraded().map(|reported| reported.len())
    };
    assert_eq!((reported(&mut fixture, 0), fixture.deadline_ms()), (None, Some(5000)));
    assert_eq!(
        (reported(&mut fixture, 4999), reported(&mut fixture, 5000), fixture.deadline_ms()),
        (None, Some(0), None)
    );
    let mut cut_off = Fixture::new();
    cut_off.reaches(0);
    assert_eq!((reported(&mut cut_off, 1000), reported(&mut cut_off, 1300)), (None, Some(1)));
}

#[test]
fn vrrp_fault_ends_with_its_cause() {
    let mut fixture = Fixture::new();
    let front: VipName = name("front");
    fixture.state.rules.vips.get_mut(&front).unwrap().vrrp = Some(VrrpInstance::new(51));
    fixture.penalties = vec![(front, Fitness::NONE, "track uplink fails".to_owned())];
    assert_eq!(fixture.reported(1000), degraded(0, "track uplink fails"));
    assert_eq!(fixture.reported(1500), degraded(0, "track uplink fails"));
    fixture.penalties.clear();
    assert_eq!(fixture.reported(2000), None);
    assert_eq!(fixture.fitness.degraded(), Some(DegradedGroups::new()), "the guard is told");
}

#[test]
fn holder_falls_last_and_rises_first() {
    let mut pair = [Fixture::holder(), Fixture::new()];
    for (ms, lacks_route, expected) in [
        (0, true, [false, true]),
        (300, true, [true, true]),
        (1000, false, [false, true]),
        (6000, false, [false, false]),
    ] {
        for (fixture, is_degraded) in pair.iter_mut().zip(expected) {
            fixture.lacks_route = lacks_route;
            assert_eq!(fixture.reported(ms).is_some(), is_degraded, "{ms} ms");
        }
    }
}

#[test]
fn holder_with_a_flapping_path_stays_degraded() {
    let mut fixture = Fixture::holder();
    for (ms, reached, is_degraded) in
        [(0, 0, false), (300, 0, true), (1000, 3, false), (2000, 0, true), (3000, 3, true)]
    {
        fixture.reaches(reached);
        assert_eq!(fixture.reported(ms).is_some(), is_degraded, "{ms} ms");
    }
    assert_eq!(fixture.reported(8000), None);
}
