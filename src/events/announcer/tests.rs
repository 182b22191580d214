//! Runs three nodes and a receiver through faults, and compares the last messages and events with
//! the present state.

use super::*;
use crate::{Alarms, EventHistory, Notifier, ProgressByReceiver, SeenEvents, alarms::tests::down};
use lvs_base::test_effort::usual_or_full;
use lvs_model::{Condition, Severity, state::fixture::name};
use proptest::prelude::*;
use std::collections::VecDeque;

const NAMES: [&str; 3] = ["d1", "d2", "d3"];
const SERVICES: [&str; 2] = ["dns", "http"];
const RECEIVER: &str = "script page";

/// The state that a restart loses.
struct Worker {
    alarms: Alarms,
    seen: SeenAlarms,
    notifier: Notifier,
    announcer: Announcer,
    queue: VecDeque<Event>,
}

#[derive(Default)]
struct Node {
    worker: Option<Worker>,
    record: Vec<Event>,
    saved: String,
    down: BTreeSet<&'static str>,
    skew_ms: i64,
    /// Bit `n` is set if this node does not hear node `n`.
    deaf: u8,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The nodes in the bit set see a service down, and the others do not.
    See(usize, u8),
    Poll(usize),
    Deliver(usize),
    /// The event arrives, but the response does not.
    TimeOut(usize),
    DropOldest(usize),
    Stop(usize),
    /// Also loses the last event of the record.
    PowerOff(usize),
    Start(usize),
    Deafen(usize, u8),
    SetClock(usize, i64),
    /// Seconds in which every node polls and delivers.
    Run(u64),
}

#[derive(Default)]
struct World {
    nodes: [Node; 3],
    now: Duration,
    received: Vec<Event>,
    follower: SeenEvents,
    followed: Vec<Event>,
    /// The directors ignore the progress and the ledger of the third node.
    has_real_server: bool,
    /// `http` follows from `dns` on a node that sees both.
    has_cause: bool,
}

impl World {
    fn after(steps: &[Step]) -> Self {
        let mut world = Self::default();
        world.apply(&[Step::Start(0), Step::Start(1), Step::Start(2), Step::Run(12)]);
        world.apply(steps);
        world
    }

    fn unix_ms(&self, n: usize) -> u64 {
        let elapsed = u64::try_from(self.now.as_millis()).unwrap();
        (1_000_000_000 + elapsed).saturating_add_signed(self.nodes[n].skew_ms)
    }

    fn heard_by(&self, n: usize) -> impl Iterator<Item = (NodeName, &Node, &Worker)> {
        let heard = (0..3).filter(move |m| *m == n || self.nodes[n].deaf & (1 << m) == 0);
        heard.filter_map(|m| Some((name(NAMES[m]), &self.nodes[m], self.nodes[m].worker.as_ref()?)))
    }

    fn history(&self, n: usize) -> Vec<Event> {
        let records = self.heard_by(n).map(|(name, node, _)| (name, Ok(node.record.clone())));
        let mut history = EventHistory::merge_responses(records, u32::MAX, |_| true);
        history.hide_early_ends(self.heard_by(n).map(|(_, _, worker)| &worker.seen));
        history.events
    }

    fn start(&mut self, n: usize) {
        let me: NodeName = name(NAMES[n]);
        let unix_ms = self.unix_ms(n);
        let Node { worker, record, saved, .. } = &mut self.nodes[n];
        record.sort_by_key(|event| event.unix_ms);
        let saved = serde_json::from_str(saved).unwrap_or_default();
        let kinds = EventKind::ALL.iter().copied();
        let names = (me.clone(), RECEIVER.to_owned());
        *worker = Some(Worker {
            alarms: Alarms::new(me.clone(), record),
            seen: SeenAlarms::default(),
            notifier: Notifier::new(me, RECEIVER.to_owned(), 0),
            announcer: Announcer::new(names, kinds.collect(), saved, record, unix_ms),
            queue: VecDeque::new(),
        });
    }

    fn poll(&mut self, n: usize) {
        let now = self.now;
        let unix_ms = self.unix_ms(n);
        let live: BTreeSet<NodeName> = self.heard_by(n).map(|(name, ..)| name).collect();
        let members: BTreeSet<NodeName> = NAMES.map(name).into();
        let Node { worker: Some(worker), record, down: services, .. } = &mut self.nodes[n] else {
            return;
        };
        let cause = (self.has_cause && services.contains("dns")).then_some("service_down dns");
        let condition = |service: &&str| Condition {
            covered_by: cause.filter(|_| *service == "http").map(str::to_owned),
            ..down(service, Severity::Critical, "down")
        };
        let conditions: Vec<_> = services.iter().map(condition).collect();
        let reachable = members.iter().map(|node| (node.clone(), live.contains(node))).collect();
        record.extend(worker.alarms.update(&conditions, &reachable, now, unix_ms));
        worker.seen = worker.alarms.seen(now);
        let mut reports = BTreeMap::new();
        let mut progress = BTreeMap::new();
        for (name, _, Worker { seen, notifier, announcer, .. }) in self.heard_by(n) {
            let ledgers = [(RECEIVER.to_owned(), announcer.ledger().clone())].into();
            reports.insert(name.clone(), AlarmReport { seen: seen.clone(), ledgers });
            let own: ProgressByReceiver = [(RECEIVER.to_owned(), notifier.progress(0))].into();
            progress.insert(name, own);
        }
        let directors = NAMES.iter().take(if self.has_real_server { 2 } else { 3 });
        let directors: BTreeSet<NodeName> = directors.map(|node| name(node)).collect();
        if self.has_real_server && n != 2 {
            reports.entry(name(NAMES[2])).and_modify(|report| *report = AlarmReport::default());
            progress.remove(&name(NAMES[2]));
        }
        let events = self.history(n);
        if n == 0 {
            self.followed.extend(self.follower.filter_new(&events));
        }
        let round = PollRound {
            reports: &reports,
            events: &events,
            members: &members,
            directors: &directors,
            live: &live,
            now,
            unix_ms,
        };
        let worker = self.nodes[n].worker.as_mut().unwrap();
        worker.queue.extend(
            worker.notifier.due(&events, &progress, &live, |node| directors.contains(node)),
        );
        worker.queue.extend(worker.announcer.due(&round, worker.notifier.is_sender()));
    }

    fn finish(&mut self, n: usize, arrives: bool) -> Option<()> {
        let unix_ms = self.unix_ms(n);
        let worker = self.nodes[n].worker.as_mut()?;
        let event = worker.queue.pop_front()?;
        self.received.extend(arrives.then(|| event.clone()));
        let outcome =
            if arrives { SendReport::Answered(event) } else { SendReport::Dropped(event) };
        worker.announcer.record(outcome, unix_ms);
        Some(())
    }

    fn stop(&mut self, n: usize) {
        if let Some(worker) = self.nodes[n].worker.take() {
            self.nodes[n].saved = serde_json::to_string(worker.announcer.ledger()).unwrap();
        }
    }

    fn apply(&mut self, steps: &[Step]) {
        for step in steps {
            self.now += Duration::from_millis(100);
            match *step {
                Step::See(service, nodes) => {
                    for (n, node) in self.nodes.iter_mut().enumerate() {
                        node.down.remove(SERVICES[service]);
                        node.down.extend((nodes & (1 << n) != 0).then_some(SERVICES[service]));
                    }
                }
                Step::Poll(n) => self.poll(n),
                Step::Deliver(n) => drop(self.finish(n, true)),
                Step::DropOldest(n) => drop(self.finish(n, false)),
                Step::TimeOut(n) => {
                    let worker = self.nodes[n].worker.as_ref();
                    self.received.extend(worker.and_then(|of| of.queue.front()).cloned());
                }
                Step::Stop(n) => self.stop(n),
                Step::PowerOff(n) => {
                    self.stop(n);
                    self.nodes[n].record.pop();
                }
                Step::Start(n) if self.nodes[n].worker.is_none() => self.start(n),
                Step::Start(_) => {}
                Step::Deafen(n, nodes) => self.nodes[n].deaf = nodes,
                Step::SetClock(n, seconds) => self.nodes[n].skew_ms = seconds * 1000,
                Step::Run(seconds) => {
                    for n in (0..seconds).flat_map(|_| 0..3) {
                        self.now += Duration::from_millis(333);
                        self.poll(n);
                        while self.finish(n, true).is_some() {}
                    }
                }
            }
        }
    }

    /// The messages about `http`: `+` raises, `-` clears.
    fn http(&self) -> String {
        let about = self.received.iter().filter(|event| event.subject.ends_with("http"));
        about.map(|event| if is_raise(event) { '+' } else { '-' }).collect()
    }
}

/// The subjects whose last event raises an alarm.
fn open(events: &[Event]) -> BTreeSet<String> {
    let raised = last_events(events).into_values().filter(|event| is_raise(event));
    raised.map(|event| event.subject.clone()).collect()
}

fn step() -> impl Strategy<Value = Step> {
    let node = || 0..3_usize;
    prop_oneof![
        4 => (0..2_usize, 0..8_u8).prop_map(|(service, nodes)| Step::See(service, nodes)),
        3 => (0..2_usize).prop_map(|service| Step::See(service, 0)),
        8 => node().prop_map(Step::Poll),
        5 => node().prop_map(Step::Deliver),
        1 => node().prop_map(Step::TimeOut),
        1 => node().prop_map(Step::DropOldest),
        1 => node().prop_map(Step::Stop),
        1 => node().prop_map(Step::PowerOff),
        2 => node().prop_map(Step::Start),
        3 => (node(), 0..8_u8).prop_map(|(n, nodes)| Step::Deafen(n, nodes)),
        1 => (node(), -3600..3600_i64).prop_map(|(n, seconds)| Step::SetClock(n, seconds)),
        1 => (1..7_u64).prop_map(Step::Run),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(usual_or_full(32, 256)))]

    #[test]
    fn last_message_and_event_match_the_present(
        steps in prop::collection::vec(step(), 0..80),
        has_cause: bool,
    ) {
        let mut world = World { has_cause, ..World::after(&[]) };
        world.apply(&steps);
        (0..3).for_each(|n| world.apply(&[Step::Deafen(n, 0), Step::Start(n)]));
        world.apply(&[Step::Run(13)]);
        let down = world.nodes.iter().flat_map(|node| &node.down);
        let present: BTreeSet<_> = down.map(|name| format!("service_down {name}")).collect();
        let mut told = open(&world.received);
        let has_own_fault = |node: &Node| node.down.contains("http") && !node.down.contains("dns");
        // A clock step makes an end look old.
        let is_untold = world.http().is_empty()
            || steps.iter().any(|step| matches!(step, Step::SetClock(..)));
        if has_cause && is_untold && !world.nodes.iter().any(has_own_fault) {
            told.extend(present.get("service_down http").cloned());
        }
        prop_assert_eq!(&told, &present, "messages");
        prop_assert_eq!(&open(&world.history(0)), &present, "events");
        prop_assert!(open(&world.followed).is_superset(&present), "followed events");
        let count = world.received.len();
        world.apply(&[Step::Run(6)]);
        prop_assert_eq!(world.received.len(), count, "the messages stop");
        prop_assert!(world.nodes.iter().all(|node| {
            !present.is_empty() || !node.worker.as_ref().unwrap().announcer.is_waiting()
        }), "the polls stop");
    }

    /// A partition is left out: nobody learns what a node sent during one, unless it returns.
    #[test]
    fn outage_stays_raised_when_a_director_never_returns(
        steps in prop::collection::vec(step(), 0..80),
        dead in 0..3_usize,
    ) {
        let mut world = World::after(&[]);
        for step in steps {
            match step {
                Step::Deafen(..) => {}
                // Each running node sees the change, and polls because of it.
                Step::See(service, nodes) => world.apply(&[
                    Step::See(service, if nodes == 0 { 0 } else { 7 }),
                    Step::Run(2),
                ]),
                other => world.apply(&[other]),
            }
        }
        world.apply(&[Step::PowerOff(dead), Step::See(1, 7)]);
        (0..3).filter(|n| *n != dead).for_each(|n| world.apply(&[Step::Start(n)]));
        world.apply(&[Step::Run(13)]);
        prop_assert!(world.http().ends_with('+'), "{}", world.http());
    }
}

#[test]
fn covered_alarm_is_sent_only_if_it_outlasts_its_cause() {
    let mut world = World { has_cause: true, ..World::after(&[]) };
    let outage = [Step::See(0, 7), Step::See(1, 7), Step::Run(9)];
    world.apply(&outage);
    assert_eq!((world.http(), open(&world.history(0)).len()), (String::new(), 2));
    (0..3).for_each(|n| world.apply(&[Step::Stop(n), Step::Start(n)]));
    world.apply(&[Step::Run(12), Step::See(0, 0), Step::Run(3), Step::See(1, 0), Step::Run(9)]);
    assert_eq!(world.http(), "");
    world.apply(&outage);
    world.apply(&[Step::See(0, 0), Step::Run(8)]);
    assert_eq!(world.http(), "+");
    world.apply(&outage);
    assert_eq!(world.http(), "+", "it has not ended");
}

#[test]
fn lone_survivor_raises_what_a_dead_sender_may_have_cleared() {
    let mut world = World::after(&[Step::See(1, 7), Step::Run(2), Step::Stop(1), Step::Stop(2)]);
    world.apply(&[Step::See(1, 0), Step::Run(2), Step::Stop(0), Step::See(1, 7)]);
    world.apply(&[Step::Start(1), Step::Run(12)]);
    assert_eq!(world.http(), "+-+");
}

#[test]
fn quick_return_is_raised_again() {
    let steps = [7, 0, 7].map(|nodes| [Step::See(1, nodes), Step::Run(2)]);
    let world = World::after(steps.as_flattened());
    assert_eq!((world.http(), open(&world.followed).len()), ("+-+".to_owned(), 1));
}

#[test]
fn alarm_ends_when_its_last_witness_says_so() {
    let mut world = World::after(&[Step::See(1, 7), Step::Run(2), Step::See(1, 4), Step::Run(9)]);
    assert_eq!((world.http(), open(&world.history(0)).len()), ("+".to_owned(), 1));
    world.apply(&[Step::Stop(2), Step::Run(1)]);
    assert_eq!(world.http(), "+-");
}

#[test]
fn failover_and_restart_repeat_nothing() {
    let mut world = World::after(&[Step::See(1, 7), Step::Run(2)]);
    world.apply(&[Step::Stop(0), Step::Run(7), Step::Start(0), Step::Run(12)]);
    let subjects: Vec<&str> = world.received.iter().map(|event| event.subject.as_str()).collect();
    assert_eq!(subjects, ["service_down http", "d1", "d1"]);
}

#[test]
fn successor_clears_what_the_dead_sender_may_have_raised() {
    let raise = [Step::See(1, 7), Step::Poll(1), Step::Poll(0), Step::Deliver(0)];
    let mut world = World::after(&raise);
    world.apply(&[Step::PowerOff(0), Step::See(1, 0), Step::Run(7)]);
    assert_eq!((world.http(), open(&world.received)), ("+-".to_owned(), ["d1".to_owned()].into()));
}

#[test]
fn upgrade_clears_what_the_earlier_release_raised() {
    let mut world = World::after(&[Step::See(1, 7), Step::Run(2), Step::See(1, 0)]);
    for n in 0..3 {
        world.stop(n);
        world.nodes[n].saved.clear();
    }
    world.apply(&[Step::Start(0), Step::Start(1), Step::Start(2), Step::Run(12)]);
    assert_eq!(world.http(), "+-");
}

#[test]
fn returning_node_does_not_raise_the_alarms_of_its_isolation() {
    let mut world = World::after(&[Step::Deafen(0, 4), Step::Run(1), Step::See(1, 4)]);
    world.apply(&[Step::Run(9), Step::Deafen(0, 0), Step::Run(2), Step::See(1, 0), Step::Run(9)]);
    assert_eq!(world.http(), "");
}

#[test]
fn real_server_stands_in_and_then_stays_quiet() {
    let mut world = World { has_real_server: true, ..World::after(&[]) };
    world.apply(&[Step::Stop(0), Step::Stop(1), Step::See(1, 7), Step::Run(3)]);
    assert_eq!(world.http(), "+");
    world.apply(&[Step::Start(0), Step::Start(1), Step::Run(20)]);
    assert_eq!(world.http(), "++", "the director repeats it once");
    for nodes in [0, 7, 0] {
        world.apply(&[Step::See(1, nodes), Step::Run(10)]);
    }
    assert_eq!((world.http(), open(&world.received).len()), ("++-+-".to_owned(), 0));
}

#[test]
fn restarted_real_server_clears_what_it_may_have_raised() {
    let mut world = World { has_real_server: true, ..World::after(&[]) };
    world.apply(&[Step::Run(2), Step::Deafen(2, 3), Step::Run(6), Step::See(1, 4)]);
    world.apply(&[Step::Poll(2); 30]);
    world.apply(&[Step::TimeOut(2), Step::Stop(2)]);
    assert_eq!(world.http(), "+");
    world.apply(&[
        Step::See(1, 0),
        Step::Deafen(2, 0),
        Step::Run(1),
        Step::Start(2),
        Step::Run(20),
    ]);
    assert_eq!(world.http(), "+-");
}

#[test]
fn earlier_releases_skip_the_report() {
    let json = serde_json::to_string(&AlarmReport::default()).unwrap();
    assert!(serde_json::from_str::<Event>(&json).is_err());
}
