//! Tests of when fitness falls and rises.

use super::*;
use lvs_model::state::fixture::{cluster, name};

const START: Duration = Duration::from_secs(100);

/// A director with the `lan` profile: 200 ms of gossip round trip plus 100 ms for the peer's probe.
struct World {
    fitness: OwnFitness,
    state: ClusterState,
    lost: BTreeMap<ServiceName, LostPool>,
    down: BTreeSet<ServiceName>,
    against: Vec<(VipName, Fitness, String)>,
    hears_others: bool,
}

fn at_ms(ms: u64) -> BootInstant {
    BootInstant::from_boot(START + Duration::from_millis(ms))
}

impl World {
    fn new() -> Self {
        let fitness = OwnFitness::new(TimingProfile::Lan, at_ms(0));
        let (lost, down, against) = Default::default();
        Self { fitness, state: cluster(), lost, down, against, hears_others: true }
    }

    /// Sets how many of the three servers of `http` are reachable.
    fn reaches(&mut self, reached: usize) {
        self.lost = if reached < 2 { [(name("http"), LostPool { reached, servers: 3 })].into() } else { BTreeMap::new() };
    }

    /// Steps to the given time and returns the reported fitness.
    fn told(&mut self, ms: u64) -> Option<(u16, String)> {
        let down = self.down.iter().chain(self.lost.keys()).cloned().collect();
        let (state, lost, hears_others) = (&self.state, &self.lost, self.hears_others);
        let evidence = Evidence { state, lost, down: &down, against: &self.against, hears_others };
        self.fitness.step(&evidence, at_ms(ms));
        let told = self.fitness.less_fit().unwrap_or_default();
        told.get(&name::<VipName>("front")).map(|less| (less.fitness.0, less.why.clone()))
    }

    fn keeps(&self) -> usize {
        self.fitness.lost().count()
    }

    fn deadline_ms(&self) -> Option<u64> {
        self.fitness.deadline().map(|at| u64::try_from((at - at_ms(0)).as_millis()).unwrap())
    }
}

fn less(fitness: u16, why: &str) -> Option<(u16, String)> {
    Some((fitness, why.to_owned()))
}

#[test]
fn lost_pool_lowers_fitness_after_settling() {
    let mut world = World::new();
    assert_eq!((world.told(0), world.keeps(), world.deadline_ms()), (None, 0, Some(5000)));
    world.reaches(1);
    assert_eq!((world.told(1000), world.keeps(), world.deadline_ms()), (None, 1, Some(1300)));
    assert_eq!(world.told(1299), None);
    assert_eq!((world.told(1300), world.keeps(), world.deadline_ms()), (less(333, "reaches 1 of 3 servers of http"), 1, None));
    world.reaches(0);
    assert_eq!(world.told(1301), less(1, "reaches 0 of 3 servers of http"), "once settled, it falls immediately");
}

#[test]
fn failure_confirmed_by_peers_does_not_lower_fitness() {
    let mut world = World::new();
    world.reaches(0);
    assert_eq!((world.told(1000), world.keeps()), (None, 1), "either the servers or this director's path failed");
    world.reaches(3);
    assert_eq!((world.told(1200), world.keeps(), world.deadline_ms()), (None, 0, Some(5000)));
    world.reaches(0);
    assert_eq!((world.told(1400), world.deadline_ms()), (None, Some(1700)));
}

#[test]
fn noticing_a_recovery_last_is_not_a_path_fault() {
    let mut world = World::new();
    world.down = [name("http")].into();
    assert_eq!((world.told(1000), world.keeps()), (None, 0), "all observers find them down");
    world.reaches(0);
    assert_eq!((world.told(9000), world.keeps(), world.deadline_ms()), (None, 1, Some(10_300)), "others find them up");
    assert_eq!(world.told(10_299), None);
    assert_eq!(world.told(10_300), less(1, "reaches 0 of 3 servers of http"), "one check interval later it should have noticed too");
}

#[test]
fn probing_before_network_is_up_is_not_a_path_fault() {
    let mut world = World::new();
    (world.hears_others, world.down) = (false, [name("http")].into());
    world.told(1000);
    world.hears_others = true;
    world.reaches(0);
    assert_eq!((world.told(1100), world.deadline_ms()), (None, Some(2400)), "it probes again within one check interval");
    world.reaches(3);
    assert_eq!((world.told(2000), world.keeps()), (None, 0));
}

#[test]
fn fitness_rises_to_worst_value_of_the_delay() {
    let mut world = World::new();
    world.reaches(0);
    world.told(0);
    assert_eq!(world.told(300), less(1, "reaches 0 of 3 servers of http"));
    world.reaches(3);
    assert_eq!((world.told(1000), world.deadline_ms()), (less(1, "reaches 0 of 3 servers of http"), Some(6000)));
    world.reaches(1);
    world.told(3000);
    world.reaches(3);
    world.told(3100);
    assert_eq!(world.told(6000), less(333, "reaches 1 of 3 servers of http"));
    assert_eq!(
        (world.told(10_999), world.keeps(), world.deadline_ms()),
        (less(333, "reaches 1 of 3 servers of http"), 0, Some(11_000))
    );
    assert_eq!((world.told(11_000), world.deadline_ms()), (None, None));
}

#[test]
fn flapping_fault_keeps_fitness_low() {
    let mut world = World::new();
    world.reaches(0);
    world.told(0);
    world.told(300);
    for second in 1..60 {
        world.reaches(if second % 4 == 0 { 0 } else { 3 });
        assert_eq!(world.told(second * 1000), less(1, "reaches 0 of 3 servers of http"), "{second} s");
        assert_eq!(world.keeps(), 1);
    }
}

#[test]
fn worst_penalty_counts_and_all_are_listed() {
    let mut world = World::new();
    world.against = vec![
        (name("front"), Fitness(500), "half".to_owned()),
        (name("front"), Fitness::LAST_RESORT, "disk".to_owned()),
        (name("front"), Fitness::WELL, "nothing".to_owned()),
        (name("front"), Fitness(700), "more".to_owned()),
    ];
    assert_eq!(world.told(0), less(1, "disk; half; more"));
    world.against.remove(1);
    assert_eq!(world.told(1000), less(1, "disk; half; more"));
    assert_eq!(world.told(6000), less(500, "half; more"));
    // A group removed from the configuration is no longer reported.
    world.against.clear();
    world.state.rules.vips.clear();
    assert_eq!((world.told(6001), world.deadline_ms()), (None, None));
}

#[test]
fn new_worker_delays_reporting_full_fitness() {
    let mut world = World::new();
    let told = |world: &mut World, ms| {
        world.told(ms);
        world.fitness.less_fit().map(|told| told.len())
    };
    assert_eq!((told(&mut world, 0), world.deadline_ms()), (None, Some(5000)));
    assert_eq!((told(&mut world, 4999), told(&mut world, 5000), world.deadline_ms()), (None, Some(0), None));
    let mut blind = World::new();
    blind.reaches(0);
    assert_eq!((told(&mut blind, 1000), told(&mut blind, 1300)), (None, Some(1)));
}
