//! Random faults and Raft activity.

use super::{TTL, world::Event, world::World};
use lvs_model::{Fitness, NodeId};
use lvs_vip::{guard::LeaseEvent, lease::LeaseTiming};
use std::{collections::BTreeSet, time::Duration};

/// The range of voter counts. Two directors vote alone while they replace a real server as the
/// third voter.
const VOTERS: std::ops::RangeInclusive<usize> = 2..=5;
/// Outvoting a liar takes three voters. With two, it can block every lease.
const VOTERS_WITH_A_LIAR: usize = 3;

impl World {
    /// Injects or heals one fault.
    pub fn inject_fault(&mut self) {
        let count = self.nodes.len();
        let node = self.random_node();
        match self.rng.below(100) {
            0..=6 => self.toggle_raft_partition(node),
            7..=29 => self.network.change(count, &mut self.rng),
            30..=36 => {
                let power = self.rng.chance(500);
                self.crash(node, power);
                let down = self.random_duration();
                self.after(down, Event::Start(node));
            }
            37..=52 => {
                let time = self.random_duration();
                self.pause(node, time);
            }
            53..=58 => {
                let holders = self.holders();
                if let Some(holder) = self.rng.pick(&holders) {
                    self.fault_holder(holder);
                }
            }
            59..=63 => {
                let rate = self.rng.between(995_000, 1_005_000);
                let now = self.now;
                self.nodes[node].clock.change_rate(now, rate);
            }
            64..=68 => {
                self.input(node, LeaseEvent::Ready(false));
                let later = self.random_duration();
                self.schedule_input(node, later, LeaseEvent::Ready(true));
            }
            69..=71 => {
                self.input(node, LeaseEvent::RetireAll);
                let later = self.random_duration();
                self.end_retirement(node, later);
            }
            72..=77 => self.change_rules(),
            78..=79 => self.change_fitness(node),
            80..=83 => {
                let down = self.rng.pick(&[1, 4, 20]).unwrap_or(1) * self.random_duration();
                self.kill_worker(node, down);
            }
            84..=95 => self.change_lease_duration(node),
            _ => self.start_guard(node),
        }
    }

    /// Targets the holder, which random faults would often miss.
    fn fault_holder(&mut self, holder: usize) {
        let time = self.random_duration();
        match self.rng.below(3) {
            0 => self.pause(holder, time),
            1 => {
                let power = self.rng.chance(300);
                self.crash(holder, power);
                self.after(time, Event::Start(holder));
            }
            _ => self.network.isolate(holder, self.nodes.len()),
        }
    }

    fn toggle_raft_partition(&mut self, node: usize) {
        if self.rng.chance(400) {
            for node in std::mem::take(&mut self.raft_partitioned) {
                self.catch_up_rules(node);
            }
        } else {
            self.raft_partitioned.insert(node);
        }
    }

    fn random_node(&mut self) -> usize {
        self.rng.below(self.nodes.len() as u64) as usize
    }

    fn random_duration(&mut self) -> u64 {
        let longest = self.rng.pick(&[TTL / 4, TTL, 3 * TTL]).unwrap_or(TTL);
        self.rng.below(longest)
    }

    /// Ends a retirement: the node either returns, or its guard exits and restarts.
    fn end_retirement(&mut self, node: usize, later: u64) {
        let returns = self.rng.chance(400);
        let Some(guard) = self.nodes[node].guard.as_mut() else { return };
        if returns {
            self.schedule_input(node, later, LeaseEvent::Resume);
        } else {
            guard.stopping = true;
            let incarnation = guard.incarnation;
            self.after(later, Event::Stop(node, incarnation));
            let down = self.random_duration();
            self.after(later + down, Event::Start(node));
        }
    }

    fn change_fitness(&mut self, node: usize) {
        let names = self
            .rules
            .at(self.nodes[node].revision)
            .iter()
            .map(|order| order.group.name.clone())
            .collect::<Vec<_>>();
        let mut fitness =
            || Fitness(self.rng.pick(&[1, 300, 300, 700, 1000, 1000]).unwrap_or(1000));
        let fitnesses = names.into_iter().map(|name| (name, fitness())).collect();
        self.input(node, LeaseEvent::Fitness(fitnesses));
    }

    fn change_lease_duration(&mut self, node: usize) {
        let ttl = self.rng.pick(&[TTL, TTL, TTL / 2, TTL / 5]).unwrap_or(TTL);
        // The reserve of such a short lease cannot cover a slow kernel.
        if self.nodes[node].kernel.per_address_latency > 0 {
            return;
        }
        if let Some(guard) = self.nodes[node].guard.as_mut() {
            guard.leases.set_timing(LeaseTiming::from_ttl(Duration::from_nanos(ttl)));
        }
    }

    /// Performs one Raft action: an election, a replication or a membership proposal.
    pub fn raft_step(&mut self) {
        let leaders = self.log.leaders();
        let leader = self.rng.pick(&leaders);
        match (self.rng.below(100), leader) {
            (roll, _) if roll < self.elections => {
                let candidate = self.random_node();
                self.election(candidate);
            }
            (_, None) => {
                let candidate = self.random_node();
                self.election(candidate);
            }
            (0..=25, Some(leader)) => {
                let target = self.wanted_voters(leader);
                self.propose(leader, &target);
            }
            (_, Some(leader)) => {
                let follower = self.random_node();
                let all = self.log.len(leader);
                let sent = if self.rng.chance(700) {
                    all
                } else {
                    self.rng.between(1, all as u64) as usize
                };
                self.replicate(leader, follower, sent);
            }
        }
    }

    /// Runs an election among the nodes that `candidate` can reach.
    pub fn election(&mut self, candidate: usize) -> bool {
        if !self.nodes[candidate].has_worker() || self.raft_partitioned.contains(&candidate) {
            return false;
        }
        let mut reachable = self.reachable(candidate);
        if self.rng.chance(500) {
            let others = self.rng.between(1, reachable.len() as u64 + 1) as usize;
            self.rng.shuffle(&mut reachable);
            reachable.truncate(others);
        }
        self.election_among(candidate, &reachable)
    }

    /// Runs an election among `reachable`.
    pub fn election_among(&mut self, candidate: usize, reachable: &[usize]) -> bool {
        let local_now = self.nodes[candidate].clock.local(self.now);
        let won = self.log.elect(candidate, reachable, local_now);
        if won {
            let entries = self.log.with_blank(candidate);
            self.append(candidate, entries);
        }
        won
    }

    fn reachable(&self, node: usize) -> Vec<usize> {
        let connected = |other: &usize| {
            self.nodes[*other].has_worker()
                && !self.raft_partitioned.contains(other)
                && self.network.connected(node, *other)
        };
        (0..self.nodes.len()).filter(|other| *other != node).filter(connected).collect()
    }

    /// Proposes `target` as the voter set. Returns false if the leader may not propose yet.
    pub fn propose(&mut self, leader: usize, target: &BTreeSet<NodeId>) -> bool {
        let local_now = self.nodes[leader].clock.local(self.now);
        let Some(entries) = self.log.with_change(leader, target, local_now) else { return false };
        self.append(leader, entries)
    }

    /// Stores the leader's own new entry.
    fn append(&mut self, leader: usize, entries: Vec<super::log::Entry>) -> bool {
        let count = entries.len();
        let stored = self.store(leader, entries);
        if stored {
            let local_now = self.nodes[leader].clock.local(self.now);
            self.log.acknowledged(leader, leader, count, local_now);
        }
        stored
    }

    /// Sends `follower` the first `sent` entries of the leader's log. The response may be lost.
    pub fn replicate(&mut self, leader: usize, follower: usize, sent: usize) {
        let is_connected = self.nodes[follower].has_worker()
            && !self.raft_partitioned.contains(&follower)
            && !self.raft_partitioned.contains(&leader);
        let reachable = is_connected && self.network.connected(leader, follower);
        if leader == follower || !reachable {
            return;
        }
        let Some(entries) = self.log.offered(leader, follower, sent) else { return };
        if !self.store(follower, entries) {
            return;
        }
        if !self.rng.chance(self.network.loss) {
            let local_now = self.nodes[leader].clock.local(self.now);
            self.log.acknowledged(leader, follower, sent, local_now);
        }
        self.log.learn_commit(leader, follower);
    }

    /// A voter set that differs by one node, or by up to three if that rule is off.
    fn wanted_voters(&mut self, leader: usize) -> BTreeSet<NodeId> {
        let mut wanted = self.log.effective(leader).voters.last().cloned().unwrap_or_default();
        let flips = if self.options.log.one_at_a_time { 1 } else { self.rng.between(1, 3) };
        let fewest = if self.liar.is_some() { VOTERS_WITH_A_LIAR } else { *VOTERS.start() };
        for _ in 0..flips {
            let node = NodeId(self.random_node() as u64);
            if wanted.contains(&node) && wanted.len() > fewest {
                wanted.remove(&node);
            } else if wanted.len() < *VOTERS.end() {
                wanted.insert(node);
            }
        }
        wanted
    }
}
