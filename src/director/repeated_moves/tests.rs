//! Tests of which moves count, as d1 sees them.

use super::*;
use crate::tests::config;
use lvs_cluster::fixture::Cluster;
use lvs_health::TrackStates;
use lvs_model::{VrrpInstance, state::fixture::name};

struct Fixture {
    cluster: Cluster,
    moves: RepeatedMoves,
    states: TrackStates,
    planned_until: BootInstant,
    seconds: u64,
}

impl Fixture {
    fn new(vrrp: Option<VrrpInstance>) -> Self {
        let mut cluster = Cluster::healthy();
        cluster.state.rules.vips.get_mut(&name::<VipName>("front")).unwrap().vrrp = vrrp;
        Self {
            cluster,
            moves: RepeatedMoves::default(),
            states: TrackStates::new(),
            planned_until: BootInstant::default(),
            seconds: 0,
        }
    }

    /// Returns the fixes that are reported after this time.
    fn wait(&mut self, seconds: u64) -> String {
        self.seconds += seconds;
        let me = &name("d1");
        let tracks = &config("[[track]]\nname = 'a'\ntype = 'file'\npath = '/a'\n").tracks;
        let Cluster { state, view } = &self.cluster;
        let ownership = &view.nodes[me].holding;
        let situation = TrackSituation { me, tracks, states: &self.states, state, view, ownership };
        let now = BootInstant::from_boot(Duration::from_secs(self.seconds));
        let faults = self.moves.step(situation, self.planned_until, now);
        faults.into_iter().map(|fault| fault.fix).collect()
    }

    /// d1 takes the group, and loses it while d2 reports `successor`.
    fn lose(&mut self, successor: Holding) -> String {
        for (own, other) in [(master(100, 0), Holding::NotHeld), (Holding::NotHeld, successor)] {
            self.cluster.node("d1").holding.insert(name("front"), own);
            self.cluster.node("d2").holding.insert(name("front"), other);
            self.wait(5);
        }
        self.wait(1)
    }
}

const fn master(priority: u8, since_unix_ms: u64) -> Holding {
    Holding::Master { since_unix_ms, priority, rivals: 0 }
}

const fn lease(epoch: u64) -> Holding {
    Holding::Held { epoch, since_unix_ms: 0 }
}

#[test]
fn second_loss_warns_until_the_first_is_old() {
    let mut fixture = Fixture::new(Some(VrrpInstance::new(51)));
    assert_eq!(fixture.lose(master(100, 1)), "");
    assert!(fixture.lose(master(100, 2)).contains("events"));
    assert_eq!(fixture.moves.deadline(), Some(BootInstant::from_boot(Duration::from_secs(610))));
    assert_eq!(fixture.wait(588), "");
}

#[test]
fn changed_setting_ends_the_warning() {
    let mut fixture = Fixture::new(None);
    fixture.lose(lease(1));
    assert!(fixture.lose(lease(2)).contains("events"));
    fixture.cluster.state.timing = TimingProfile::Wan;
    assert_eq!(fixture.wait(0), "");
}

#[test]
fn moves_count_whatever_their_causes() {
    let mut fixture = Fixture::new(None);
    fixture.lose(lease(1));
    let fails = TrackState::Fails { cost: None, priority_delta: 0, why: String::new() };
    fixture.states.insert(name("a"), fails.into());
    assert!(fixture.lose(lease(2)).contains("events"));
}

#[test]
fn planned_moves_failbacks_and_releases_do_not_count() {
    let mut planned = Fixture::new(None);
    planned.planned_until = BootInstant::from_boot(WINDOW);
    let mut withdrawn = Fixture::new(None);
    withdrawn.cluster.node("d1").info.as_mut().unwrap().withdrawn = true;
    let mut preempted = Fixture::new(Some(VrrpInstance::new(51)));
    let mut unheld = Fixture::new(None);
    for tenure in 1..5 {
        assert_eq!(planned.lose(lease(tenure)), "");
        assert_eq!(withdrawn.lose(lease(tenure)), "");
        assert_eq!(preempted.lose(master(101, tenure)), "");
        assert_eq!(unheld.lose(Holding::NotHeld), "");
    }
}

#[test]
fn takeovers_beside_a_living_master_count() {
    let mut fixture = Fixture::new(Some(VrrpInstance::new(51)));
    fixture.lose(master(101, 1));
    assert_eq!(fixture.lose(master(101, 1)), "");
    assert!(fixture.lose(master(101, 1)).contains("events"));
}
