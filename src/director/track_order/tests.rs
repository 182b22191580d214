//! Plays faults on two directors, in every phase of their timers. Each holds one group.

use super::*;
use crate::tests::config;
use lvs_cluster::fixture::Cluster;
use lvs_health::{
    testing::{TrackPoll, TrackResult, TrackRounds},
    track_reports,
};
use lvs_model::{
    VrrpInstance,
    state::fixture::{name, vip},
};

/// One step, which is also the latency of gossip.
const STEP_MS: u64 = 50;
const INTERVAL_MS: u64 = 500;
const NODES: [&str; 2] = ["d1", "d2"];
const GROUPS: [&str; 2] = ["front", "back"];
const MASTER: Holding = Holding::Master { since_unix_ms: 0, priority: 100, rivals: 0 };
const LEASED: Holding = Holding::Held { epoch: 1, since_unix_ms: 0 };
const BACKUP: Holding = Holding::Backup { priority: 100, master: None };

struct Director {
    rounds: TrackRounds,
    order: TrackOrder,
    due_ms: u64,
    polls: u64,
    states: TrackStates,
    in_effect: GroupTracks,
}

struct Pair {
    cluster: Cluster,
    tracks: Vec<Track>,
    directors: [Director; 2],
    now_ms: u64,
}

fn failed() -> TrackResult {
    TrackResult::Failed("exit 1".to_owned())
}

impl Pair {
    fn new(keys: &str, phase_ms: u64, healthy: &TrackResult) -> Self {
        let table = format!("[[track]]\nname = 'a'\ntype = 'file'\npath = '/a'\n{keys}\n");
        let tracks = config(&table).tracks;
        let mut cluster = Cluster::healthy();
        for (group, holder) in GROUPS.into_iter().zip(NODES) {
            let rules = VipGroup { vrrp: Some(VrrpInstance::new(51)), ..vip(group, 1) };
            cluster.state.rules.vips.insert(name(group), rules);
            for node in NODES {
                let holding = if node == holder { MASTER } else { BACKUP };
                cluster.node(node).holding.insert(name(group), holding);
            }
        }
        let directors = [0, phase_ms].map(|due_ms| Director {
            rounds: TrackRounds::new(tracks[0].clone()),
            order: TrackOrder::default(),
            due_ms,
            polls: 0,
            states: TrackStates::new(),
            in_effect: GroupTracks::new(),
        });
        let mut pair = Self { cluster, tracks, directors, now_ms: 0 };
        pair.run(INTERVAL_MS, [Some(healthy); 2]);
        pair
    }

    /// A director without a result does not test.
    fn run(&mut self, duration_ms: u64, results: [Option<&TrackResult>; 2]) {
        for _ in 0..duration_ms / STEP_MS {
            for (index, result) in results.into_iter().enumerate() {
                self.step(index, result);
            }
            for (node, director) in NODES.into_iter().zip(&self.directors) {
                self.cluster.node(node).tracks = track_reports(&self.tracks, &director.states);
            }
            self.now_ms += STEP_MS;
        }
    }

    fn step(&mut self, index: usize, result: Option<&TrackResult>) {
        let now = BootInstant::from_boot(Duration::from_millis(self.now_ms));
        let me = &name(NODES[index]);
        let track = &self.tracks[0];
        let director = &mut self.directors[index];
        let Cluster { state, view } = &self.cluster;
        let round = Directors::new(state, view).latest_round(me, track);
        let is_extra = self.now_ms < director.due_ms;
        if let Some(result) = result.filter(|_| !is_extra || round > director.rounds.round()) {
            let is_holder = Directors::new(state, view).holds_tracked_group(me, track);
            let result = result.clone();
            let poll = TrackPoll { result, during: now..now, round, is_extra, is_holder };
            let is_shared = Directors::new(state, view).all_share_fault(me, track);
            if director.rounds.step(poll, is_shared) || !is_extra {
                director.due_ms = self.now_ms + INTERVAL_MS;
            }
            director.polls += 1;
            director.states.insert(name("a"), director.rounds.status().unwrap().clone());
        }
        let ownership = &view.nodes[me].holding;
        let states = &director.states;
        let situation = TrackSituation { me, tracks: &self.tracks, states, state, view, ownership };
        director.in_effect = director.order.step(situation, now);
    }

    fn is_standby_better(&self, holder: usize) -> bool {
        let rank = |index: usize| {
            let states = &self.directors[index].in_effect[&name::<VipName>(GROUPS[holder])];
            states[&self.tracks[0].name].state.rank()
        };
        rank(1 - holder) > rank(holder)
    }

    fn ms_until_d2_is_better(&mut self, results: [Option<&TrackResult>; 2]) -> u64 {
        for waited_ms in (0..200).map(|steps| steps * STEP_MS) {
            self.run(STEP_MS, results);
            if self.is_standby_better(0) {
                return waited_ms;
            }
        }
        panic!("the holder keeps the group");
    }
}

fn phases() -> impl Iterator<Item = u64> {
    (0..INTERVAL_MS / STEP_MS).map(|steps| steps * STEP_MS)
}

#[test]
fn shared_fault_never_favours_a_standby() {
    let bad_response = TrackResult::BadResponse("503".to_owned());
    let kinds = [
        ("", TrackResult::Passed, failed()),
        ("weight = -50", TrackResult::Passed, failed()),
        ("weight = -50", TrackResult::Passed, bad_response),
        ("weight = 2\nreverse = true", failed(), TrackResult::Passed),
        ("weight = 5", TrackResult::Number(9), TrackResult::Number(3)),
    ];
    for (weight, healthy, broken) in kinds {
        for (fall, rise) in [(1, 1), (2, 1), (2, 2), (3, 4)] {
            let keys = format!("{weight}\nfall = {fall}\nrise = {rise}");
            for phase_ms in phases() {
                for fault_ms in [300, 550, 600, 1050, 4200] {
                    let mut pair = Pair::new(&keys, phase_ms, &healthy);
                    for at_ms in (0..(fault_ms + 2500) / STEP_MS).map(|steps| steps * STEP_MS) {
                        let result = if at_ms < fault_ms { &broken } else { &healthy };
                        pair.run(STEP_MS, [Some(result); 2]);
                        assert!(
                            !pair.is_standby_better(0) && !pair.is_standby_better(1),
                            "{keys}: {broken:?} for {fault_ms} ms, phase {phase_ms}, at {at_ms}"
                        );
                    }
                }
            }
        }
    }
}

#[test]
fn fault_of_the_holder_alone_waits_one_round_trip() {
    for fall in 1..=3 {
        for phase_ms in phases() {
            let mut pair = Pair::new(&format!("fall = {fall}"), phase_ms, &TrackResult::Passed);
            let waited = pair.ms_until_d2_is_better([Some(&failed()), Some(&TrackResult::Passed)]);
            assert_eq!(waited, (fall - 1) * INTERVAL_MS + 2 * STEP_MS);
        }
    }
}

#[test]
fn standby_that_alone_recovers_takes_over() {
    let mut pair = Pair::new("", 0, &TrackResult::Passed);
    pair.run(2000, [Some(&failed()); 2]);
    let waited = pair.ms_until_d2_is_better([Some(&failed()), Some(&TrackResult::Passed)]);
    assert_eq!(waited, INTERVAL_MS + 2 * STEP_MS);
}

#[test]
fn wait_for_a_silent_standby_ends() {
    let mut pair = Pair::new("fall = 1", 0, &TrackResult::Passed);
    assert_eq!(pair.ms_until_d2_is_better([Some(&failed()), None]), 2000);
}

#[test]
fn lost_role_waits_for_nobody() {
    let mut pair = Pair::new("fall = 1\nselects_role = true", 0, &TrackResult::Passed);
    assert_eq!(pair.ms_until_d2_is_better([Some(&failed()), None]), 0);
}

#[test]
fn standby_stays_in_fault_until_the_former_master_is_back() {
    let mut pair = Pair::new("", 0, &TrackResult::Passed);
    pair.run(2000, [Some(&failed()); 2]);
    for (holding, has_risen) in [(Holding::NotHeld, false), (BACKUP, false), (MASTER, true)] {
        pair.cluster.node("d1").holding.insert(name("front"), holding);
        pair.run(1500, [Some(&TrackResult::Passed); 2]);
        let standby = &pair.directors[1];
        assert_eq!(standby.in_effect[&name::<VipName>("front")] == standby.states, has_risen);
    }
}

#[test]
fn alternating_results_cause_few_extra_tests() {
    let mut pair = Pair::new("", 250, &TrackResult::Passed);
    let results = [TrackResult::Passed, failed()];
    for _ in 0..20 * INTERVAL_MS / STEP_MS {
        let next = |director: &Director| Some(&results[usize::from(director.polls % 2 == 1)]);
        pair.run(STEP_MS, pair.directors.each_ref().map(next));
    }
    assert!(pair.directors.iter().all(|director| director.polls <= 3 * 20));
}

/// d1 holds `front` by lease, with a wait of 2 s.
fn waiting_pair(kind: TrackKind) -> Pair {
    let mut pair = Pair::new("fall = 1\nrise = 2", 0, &TrackResult::Passed);
    pair.tracks[0].kind = kind;
    pair.tracks[0].interval = Duration::from_millis(INTERVAL_MS);
    pair.cluster.state.level = lvs_model::Level::MAX;
    let group = pair.cluster.state.rules.vips.get_mut(&name("front")).unwrap();
    group.vrrp = None;
    group.failover_wait = Some(Duration::from_secs(2));
    pair.cluster.node("d1").holding.insert(name("front"), LEASED);
    pair
}

fn script() -> TrackKind {
    TrackKind::Script { script: name("ping-gateway"), args: Vec::new() }
}

fn ping() -> TrackKind {
    TrackKind::Ping(vec![[192, 0, 2, 1].into()])
}

#[test]
fn failed_ping_waits_but_a_crashed_program_does_not() {
    let results = [Some(&failed()), Some(&TrackResult::Passed)];
    assert!((2500..2700).contains(&waiting_pair(ping()).ms_until_d2_is_better(results)));
    assert!(waiting_pair(script()).ms_until_d2_is_better(results) < 300);
}

#[test]
fn track_that_fails_during_a_gap_moves_nothing() {
    for kind in [ping(), script()] {
        let mut pair = waiting_pair(kind);
        pair.cluster.node("d1").holding.insert(name("front"), Holding::NotHeld);
        pair.run(2000, [Some(&failed()), Some(&TrackResult::Passed)]);
        pair.cluster.node("d1").holding.insert(name("front"), LEASED);
        for _ in 0..60 {
            assert!(!pair.is_standby_better(0));
            pair.run(STEP_MS, [Some(&TrackResult::Passed); 2]);
        }
    }
}
