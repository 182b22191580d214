//! Clusters of [`Liveness`] on a simulated network. Nodes 0 and 1 are the directors.

use super::*;
use lvs_base::test_effort::usual_or_full;
use lvs_model::NodeName;
use lvs_transport::node_key::NodeKey;
use proptest::prelude::*;
use rand::{SeedableRng, rngs::StdRng};
use std::time::Duration;

pub const INTERVAL: Duration = Duration::from_millis(100);
const COUNTERS: GossipCounters = GossipCounters { version: 1, runs_late: false };

pub fn at(ms: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_millis(ms))
}

pub fn address(node: usize) -> SocketAddr {
    ([10, 0, 0, 1], u16::try_from(node).unwrap()).into()
}

fn agent(node: usize) -> AgentId {
    (NodeId(node as u64), 1)
}

pub fn members(size: usize) -> GossipPeers {
    let mut peers = GossipPeers::default();
    let key = NodeKey::generate().public();
    for node in 0..size {
        let name: NodeName = format!("n{node}").parse().unwrap();
        peers.keys.members.insert(agent(node).0, (address(node), key));
        peers.keys.names.insert(name.clone(), agent(node).0);
        peers.directors.extend((node < 2).then_some(name));
    }
    peers
}

fn start(node: usize, peers: &GossipPeers) -> Liveness {
    let now = at(node as u64 * 73 % 200);
    let mut liveness = Liveness::new(agent(node), peers, Timing::new(INTERVAL, peers), now);
    let others = (0..peers.keys.members.len()).filter(|other| *other != node);
    liveness.set_counters(1, others.map(|other| (agent(other), COUNTERS)));
    liveness
}

struct Cluster {
    nodes: Vec<Liveness>,
    due: Vec<Option<BootInstant>>,
    in_flight: Vec<(usize, usize, Ping)>,
    ms: u64,
}

/// The events of one [`Cluster::run`].
#[derive(Default)]
struct Record {
    sent: BTreeMap<usize, usize>,
    /// The milliseconds until the first node took the second for dead.
    deaths: BTreeMap<(usize, usize), u64>,
    has_news: bool,
}

impl Cluster {
    fn settled(size: usize) -> Self {
        let peers = members(size);
        let nodes = (0..size).map(|node| start(node, &peers)).collect();
        let mut cluster = Self { nodes, due: vec![Some(at(0)); size], in_flight: vec![], ms: 200 };
        cluster.run(5000, |_, _| true);
        assert!(cluster.nodes.iter().all(|node| node.live.len() == size - 1));
        cluster
    }

    /// A ping takes a millisecond, if it `arrives`.
    fn run(&mut self, ms: u64, mut arrives: impl FnMut(usize, usize) -> bool) -> Record {
        let mut record = Record::default();
        for elapsed in 0..ms {
            self.ms += 1;
            let now = at(self.ms);
            for (from, to, ping) in take(&mut self.in_flight) {
                if arrives(from, to) {
                    self.nodes[to]
                        .on_ping(GossipSender { node: agent(from).0, session: 1, now }, ping);
                    self.due[to] = Some(now);
                }
            }
            for (me, node) in self.nodes.iter_mut().enumerate() {
                if self.due[me].is_none_or(|due| now < due) {
                    continue;
                }
                let before = node.live.clone();
                let step = node.step(now);
                assert!(step.deadline.is_none_or(|due| now < due), "a busy loop");
                self.due[me] = step.deadline;
                record.has_news |= step.has_news;
                *record.sent.entry(me).or_default() += step.pings.len();
                let pings = step.pings.into_iter();
                self.in_flight.extend(pings.map(|(to, ping)| (me, to.port().into(), ping)));
                for dead in before.keys().filter(|id| !node.live.contains_key(id)) {
                    record.deaths.insert((me, usize::try_from(dead.0).unwrap()), elapsed);
                }
            }
        }
        record
    }
}

#[test]
fn idle_traffic_does_not_grow_with_the_cluster() {
    for (size, by_hub, by_server) in [(16, 300, 40), (80, 316, 8)] {
        let record = Cluster::settled(size).run(4000, |_, _| true);
        assert_eq!((record.sent[&0], record.sent[&9]), (by_hub, by_server));
        assert!(record.deaths.is_empty() && !record.has_news);
    }
}

#[test]
fn all_notice_a_death_within_five_intervals() {
    for dead in [&[0][..], &[5], &[0, 1], &[0, 1, 2, 7]] {
        let record = Cluster::settled(8).run(2000, |from, _| !dead.contains(&from));
        let mut deaths = record.deaths;
        deaths.retain(|(by, _), _| !dead.contains(by));
        assert_eq!(deaths.len(), dead.len() * (8 - dead.len()), "{deaths:?}");
        let is_right = |((_, of), ms)| dead.contains(&of) && (295..=505).contains(&ms);
        assert!(deaths.clone().into_iter().all(is_right), "{deaths:?}");
    }
}

#[test]
fn next_member_replaces_lost_hubs() {
    let mut cluster = Cluster::settled(48);
    let arrives = |from: usize, to: usize| from.min(to) > 1;
    assert!(cluster.run(6000, arrives).deaths.keys().all(|(by, of)| !arrives(*by, *of)));
    assert_eq!(cluster.run(6000, arrives).sent[&9], 30);
}

#[test]
fn packet_loss_makes_no_one_unreachable() {
    for size in [2, 5] {
        let mut random = StdRng::seed_from_u64(1);
        let record = Cluster::settled(size).run(120_000, |_, _| random.random_bool(0.8));
        assert_eq!(record.deaths, BTreeMap::new());
    }
}

#[test]
fn pause_makes_no_one_unreachable() {
    let mut cluster = Cluster::settled(5);
    cluster.ms += 10_000;
    assert_eq!(cluster.run(1000, |_, _| true).deaths, BTreeMap::new());
}

#[test]
fn directors_cut_one_way_are_live_but_not_direct() {
    let mut cluster = Cluster::settled(3);
    let direct = |of: &Cluster| [0, 1].map(|me| of.nodes[me].is_direct(agent(1 - me).0));
    assert_eq!(direct(&cluster), [true; 2]);
    assert!(cluster.run(2000, |from, to| (from, to) != (0, 1)).deaths.is_empty());
    assert_eq!(direct(&cluster), [false; 2]);
}

#[test]
fn director_that_only_sends_is_unreachable_until_it_receives_again() {
    for size in [2, 6] {
        let mut cluster = Cluster::settled(size);
        let deaths = cluster.run(3000, |_, to| to != 0).deaths;
        assert!((1..size).all(|by| deaths.contains_key(&(by, 0))), "{deaths:?}");
        assert!(cluster.run(5000, |_, to| to != 0).deaths.is_empty());
        cluster.run(500, |from, to| from != 0 && to != 0);
        let revived = cluster.run(3000, |_, to| to != 0).deaths;
        assert!(revived.is_empty(), "lost pings start no new count: {revived:?}");
        cluster.run(1000, |_, _| true);
        assert!(cluster.nodes.iter().all(|node| node.live.len() == size - 1));
    }
}

#[test]
fn restart_does_not_revive_the_old_state() {
    let mut node = start(0, &members(2));
    let ping = Ping { wants_reply: false, versions: 0, hears: BTreeSet::new() };
    let from = GossipSender { node: agent(1).0, session: 2, now: at(0) };
    assert_eq!(node.on_ping(from, ping), Some(address(1)));
    assert!([0, 100].into_iter().all(|ms| !node.step(at(ms)).has_changed));
}

#[test]
fn missed_change_is_news_until_it_is_fetched() {
    let mut cluster = Cluster::settled(3);
    cluster.nodes[2].set_counters(2, [0, 1].map(|of| (agent(of), COUNTERS)).into_iter());
    cluster.run(2000, |_, _| true);
    assert!(cluster.run(200, |_, _| true).has_news);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(usual_or_full(12, 48)))]

    #[test]
    fn linked_nodes_stay_live_and_rest_after_any_cut(links: [[bool; 6]; 6]) {
        let mut cluster = Cluster::settled(6);
        let linked = |a: usize, b: usize| a != b && links[a.min(b)][a.max(b)];
        let deaths = cluster.run(3000, linked).deaths;
        prop_assert!(deaths.keys().all(|(by, of)| !linked(*by, *of)), "{deaths:?}");
        let is_relayed = (2..6).any(|third| linked(0, third) && linked(1, third));
        prop_assert!(!is_relayed || !deaths.contains_key(&(0, 1)), "{deaths:?}");
        prop_assert_eq!(cluster.run(3000, linked).deaths, BTreeMap::new(), "flapping");
        prop_assert!(cluster.run(2000, |_, _| true).deaths.is_empty());
        let record = cluster.run(1000, |_, _| true);
        prop_assert!(!record.has_news && record.sent[&5] == 10);
    }
}
