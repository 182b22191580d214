//! The simulated cluster: its event queue, and each guard's event loop and kernel executor.

use super::{
    Nanos, Options, TTL, Violation, ViolationReport, invariant,
    kernel::InstalledAddress,
    liar,
    log::{Entry, MembershipLog, Sets, membership_of},
    network::Network,
    node::{DriftingClock, KernelRequest, LIAR, Node, guard_address, node_at},
    rng::SimRng,
    rules::Rules,
};
use lvs_kernel::io::address::lifetime;
use lvs_model::{LeaseMembership, NodeId, VipName};
use lvs_vip::{
    guard::{GroupEvent, GuardEffect, Placement, protocol::GroupSpec},
    lease::LeaseMessage,
};
use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap, VecDeque},
    net::IpAddr,
    time::Duration,
};

/// Datagrams that a paused or blocked guard's socket buffers before it drops them.
const SOCKET_DEPTH: usize = 256;
/// A node without a worker becomes a last resort after this long. The agent waits ten seconds; this
/// is shorter so that worker deaths matter.
const WORKER_GRACE: Nanos = 2 * TTL;

/// The usual maximum duration of a kernel request.
const QUICK: Nanos = TTL / 300;
/// An occasional slow request, which exceeds the holder's reserve.
const SLOW: Nanos = TTL / 10;
/// A request blocked on a kernel lock, which outlasts a lease.
const HUNG: Nanos = 4 * TTL;
/// The kernel may expire an address this much before its lifetime ends.
const EARLY: Nanos = 20_000_000;
/// More turns than this without blocking indicate a busy loop.
const MAX_TURNS: usize = 100_000;

/// A scheduled event.
#[derive(Clone, Debug)]
pub enum Event {
    Arrive {
        to: usize,
        from: NodeId,
        message: LeaseMessage,
    },
    /// Input for one guard incarnation, dropped if that has exited.
    For {
        node: usize,
        incarnation: u64,
        input: GroupEvent,
    },
    /// A guard's deadline, ignored if it has moved.
    Alarm(usize, u64),
    /// The guard's kernel request completes.
    KernelDone(usize, u64),
    /// The guard's fence update with this sequence number completes.
    FenceUpdated(usize, u64, u64),
    /// This worker start completes and initialises the guard.
    WorkerUp(usize, u64),
    /// A configuration revision reaches the worker.
    Rules(usize, usize),
    /// Starts the guard, unless it is running.
    Start(usize),
    /// A guard that is shutting down exits.
    Stop(usize, u64),
    /// A paused guard resumes.
    Resume(usize),
}

#[derive(Debug)]
struct Due {
    at: Nanos,
    order: u64,
    event: Event,
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.order) == (other.at, other.order)
    }
}
impl Eq for Due {}
impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Due {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.order).cmp(&(other.at, other.order))
    }
}

#[derive(Debug)]
pub struct World {
    pub now: Nanos,
    pub rng: SimRng,
    pub network: Network,
    pub log: MembershipLog,
    pub rules: Rules,
    /// Indexed by node ID.
    pub nodes: Vec<Node>,
    /// Events handled so far.
    pub steps: u64,
    pub options: Options,
    /// The first violation.
    pub violation: Option<ViolationReport>,
    /// The time and node of every address install.
    pub takeovers: Vec<(Nanos, usize)>,
    /// The lying voter, if any.
    pub liar: Option<usize>,
    /// Replaces its random lies, for scripted tests. Gets a request, and returns the response.
    pub scripted_lie: Option<fn(&LeaseMessage) -> Option<LeaseMessage>>,
    /// Nodes cut off from Raft while their guards still communicate.
    pub raft_partitioned: BTreeSet<usize>,
    /// Percentage of Raft actions that are elections.
    pub elections: u64,
    /// Selects datagrams to hold back, for scripted tests.
    pub intercept: Option<fn(usize, usize, &LeaseMessage) -> bool>,
    /// The held-back datagrams, which the test delivers later.
    pub intercepted: Vec<Event>,
    queue: BinaryHeap<Reverse<Due>>,
    order: u64,
}

impl World {
    /// Starts `nodes` nodes at time 0 on a fault-free network, with the initial `voters` and
    /// `rules`.
    pub fn new(
        nodes: usize,
        voters: Sets,
        rules: Vec<GroupSpec>,
        options: Options,
        mut rng: SimRng,
    ) -> Self {
        let make = |id| {
            let clock =
                DriftingClock::new(0, rng.below(1_000 * TTL), rng.between(995_000, 1_005_000));
            Node::new(id, clock)
        };
        let nodes: Vec<Node> = (0..nodes).map(make).collect();
        let log = MembershipLog::new(nodes.len(), voters, 2 * TTL, options.log);
        let mut world = Self {
            now: 0,
            rng,
            network: Network::calm(),
            log,
            rules: Rules::new(rules),
            nodes,
            steps: 0,
            options,
            violation: None,
            takeovers: Vec::new(),
            liar: None,
            scripted_lie: None,
            raft_partitioned: BTreeSet::new(),
            elections: 5,
            intercept: None,
            intercepted: Vec::new(),
            queue: BinaryHeap::new(),
            order: 0,
        };
        for node in 0..world.nodes.len() {
            world.start_guard(node);
        }
        world
    }

    /// Schedules `event`.
    pub fn after(&mut self, delay: Nanos, event: Event) {
        self.order += 1;
        self.queue.push(Reverse(Due { at: self.now + delay, order: self.order, event }));
    }

    /// Runs until `end` or the first violation.
    pub fn run_until(&mut self, end: Nanos) {
        while self.violation.is_none()
            && self.queue.peek().is_some_and(|Reverse(due)| due.at <= end)
        {
            let Some(Reverse(due)) = self.queue.pop() else { break };
            self.now = due.at;
            self.steps += 1;
            self.handle(due.event);
        }
        self.now = self.now.max(end);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive { to, from, message } => {
                self.check_overdue(to);
                if let Some(lie) = self.scripted_lie.filter(|_| self.liar == Some(to)) {
                    return lie(&message).into_iter().for_each(|lie| self.send(to, from, lie));
                }
                self.input(
                    to,
                    GroupEvent::Received {
                        from,
                        source: guard_address(from),
                        messages: vec![message],
                    },
                );
            }
            Event::For { node, incarnation, input } => {
                if self.runs(node, incarnation) {
                    self.input(node, input);
                }
            }
            Event::Alarm(node, incarnation) => {
                self.check_overdue(node);
                if self.runs(node, incarnation)
                    && self.nodes[node]
                        .guard
                        .as_ref()
                        .is_some_and(|guard| guard.tick_at == Some(self.now))
                {
                    self.run_guard(node);
                }
            }
            Event::KernelDone(node, incarnation) => self.kernel_done(node, incarnation),
            Event::FenceUpdated(node, incarnation, change) => {
                self.fence_updated(node, incarnation, change)
            }
            Event::WorkerUp(node, start) => self.worker_up(node, start),
            Event::Rules(node, revision) => self.receive_rules(node, revision),
            Event::Start(node) => self.start_guard(node),
            Event::Stop(node, incarnation) => self.end_guard(node, incarnation),
            Event::Resume(node) => self.resume(node),
        }
    }

    fn runs(&self, node: usize, incarnation: u64) -> bool {
        self.nodes[node].guard.as_ref().is_some_and(|guard| guard.incarnation == incarnation)
    }

    /// Starts a guard, which removes its predecessor's leftover addresses, and its worker.
    pub fn start_guard(&mut self, node: usize) {
        if self.nodes[node].guard.is_some() {
            return;
        }
        let lost = if self.rng.chance(100) { self.rng.below(20 * TTL) } else { 0 };
        let now = self.now;
        let options = self.options;
        self.nodes[node].start_guard(now, lost, &options);
        // Kernels before 5.18 cannot tag addresses, and a power loss may lose the list of them. The
        // guard then finds nothing.
        if options.product.removal_at_start && self.rng.chance(700) {
            self.nodes[node].kernel.clear();
        }
        let delay = self.rng.below(TTL / 2);
        self.start_worker(node, delay);
    }

    fn start_worker(&mut self, node: usize, delay: Nanos) {
        self.nodes[node].worker_starts += 1;
        let start = self.nodes[node].worker_starts;
        self.after(delay, Event::WorkerUp(node, start));
    }

    /// Kills only the worker, and restarts it after `down`.
    pub fn kill_worker(&mut self, node: usize, down: Nanos) {
        self.nodes[node].worker = false;
        self.log.crashed(node);
        if down > WORKER_GRACE {
            self.schedule_input(node, WORKER_GRACE, GroupEvent::WorkerAlive(false));
        }
        self.start_worker(node, down);
    }

    fn worker_up(&mut self, node: usize, start: u64) {
        if self.nodes[node].guard.is_none() || self.nodes[node].worker_starts != start {
            return;
        }
        self.nodes[node].worker = true;
        let membership = self.log.effective(node);
        let members =
            self.nodes.iter().map(|member| (member.id, guard_address(member.id))).collect();
        for input in [
            GroupEvent::Members(members),
            GroupEvent::Resume,
            GroupEvent::Membership(membership),
            GroupEvent::WorkerAlive(true),
        ] {
            self.input(node, input);
        }
        self.send_groups(node);
        self.input(node, GroupEvent::Ready(true));
        self.catch_up_rules(node);
    }

    /// Schedules input for the current guard incarnation.
    pub fn schedule_input(&mut self, node: usize, delay: Nanos, input: GroupEvent) {
        if let Some(incarnation) = self.nodes[node].guard.as_ref().map(|guard| guard.incarnation) {
            self.after(delay, Event::For { node, incarnation, input });
        }
    }

    /// Kills the guard and the worker. With `power`, the kernel state is lost too.
    pub fn crash(&mut self, node: usize, power: bool) {
        self.finish_orphaned_request(node);
        self.nodes[node].guard = None;
        self.nodes[node].worker = false;
        self.nodes[node].worker_starts += 1;
        self.log.crashed(node);
        if power {
            self.nodes[node].kernel.clear();
            let rate = self.rng.between(995_000, 1_005_000);
            self.nodes[node].clock = DriftingClock::new(self.now, self.rng.below(TTL), rate);
        }
    }

    /// Ends a graceful shutdown by removing any remaining addresses.
    fn end_guard(&mut self, node: usize, incarnation: u64) {
        if !self.runs(node, incarnation) {
            return;
        }
        if !self.nodes[node].is_idle() {
            return self.after(TTL / 30, Event::Stop(node, incarnation));
        }
        let left = self.nodes[node].guard.as_ref().map_or_default(|guard| guard.leases.places());
        self.remove_addresses(node, &left);
        self.crash(node, false);
    }

    /// Pauses the guard process for `time`.
    pub fn pause(&mut self, node: usize, time: Nanos) {
        if let Some(guard) = self.nodes[node].guard.as_mut() {
            guard.paused = true;
            self.after(time, Event::Resume(node));
        }
    }

    /// Resumes the guard, which then handles its queued input.
    pub fn resume(&mut self, node: usize) {
        let now = self.nodes[node].clock.now(self.now);
        let Some(guard) = self.nodes[node].guard.as_mut().filter(|guard| guard.paused) else {
            return;
        };
        guard.paused = false;
        guard.steady_since = now;
        self.run_guard(node);
    }

    /// Queues input for the guard, and runs it if it is not paused.
    pub fn input(&mut self, node: usize, input: GroupEvent) {
        let Some(guard) = self.nodes[node].guard.as_mut() else { return };
        if guard.inbox.len() < SOCKET_DEPTH || !matches!(input, GroupEvent::Received { .. }) {
            guard.inbox.push_back(input);
        }
        self.run_guard(node);
    }

    /// Sends a datagram from the guard of `from`.
    fn send(&mut self, from: usize, to: NodeId, message: LeaseMessage) {
        if self.options.liar
            && let Some(forged) = liar::forge_response(to, &message, &mut self.rng)
        {
            self.after(
                liar::FORGERY_DELAY,
                Event::Arrive { to: from, from: LIAR, message: forged },
            );
        }
        let receiver = to.0 as usize;
        if to == LIAR {
            return;
        }
        if self.intercept.is_some_and(|wanted| wanted(from, receiver, &message)) {
            return self.intercepted.push(Event::Arrive {
                to: receiver,
                from: NodeId(from as u64),
                message,
            });
        }
        for delay in self.network.delivery_delays(from, receiver, &mut self.rng) {
            self.after(
                delay,
                Event::Arrive { to: receiver, from: NodeId(from as u64), message: message.clone() },
            );
        }
    }

    /// Stores a log on `node`, after its guard has learned the membership. Returns false if it
    /// cannot.
    pub fn store(&mut self, node: usize, entries: Vec<Entry>) -> bool {
        let membership: LeaseMembership = membership_of(&entries);
        if !self.nodes[node].has_worker() {
            return false;
        }
        if membership != self.log.effective(node) {
            if self.options.log.guard_learns_first {
                if !self.nodes[node].is_responsive() {
                    return false;
                }
                self.input(node, GroupEvent::Membership(membership));
            } else {
                self.send_membership_late(node, membership);
            }
        }
        self.log.store(node, entries);
        true
    }

    /// Delays the membership update to the guard, as happens with `guard_learns_first` off.
    fn send_membership_late(&mut self, node: usize, membership: LeaseMembership) {
        let lag = self.rng.below(10 * TTL);
        let Some(guard) = self.nodes[node].guard.as_mut() else { return };
        guard.last_update_at = guard.last_update_at.max(self.now + lag);
        let delay = guard.last_update_at - self.now;
        self.schedule_input(node, delay, GroupEvent::Membership(membership));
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

    /// Proposes `target` as the voter set. Returns false if the leader may not propose yet.
    pub fn propose(&mut self, leader: usize, target: &BTreeSet<NodeId>) -> bool {
        let local_now = self.nodes[leader].clock.local(self.now);
        let Some(entries) = self.log.with_change(leader, target, local_now) else { return false };
        self.append(leader, entries)
    }

    /// Stores the leader's own new entry.
    fn append(&mut self, leader: usize, entries: Vec<Entry>) -> bool {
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

    /// Publishes a revision, which reaches each node after a random delay.
    pub fn apply_rules(&mut self, next: Vec<GroupSpec>) {
        self.rules.add(next);
        let revision = self.rules.newest();
        let slowest = self.rng.pick(&[TTL / 30, TTL / 3, 3 * TTL, 10 * TTL]).unwrap_or(TTL);
        for node in 0..self.nodes.len() {
            let delay = self.rng.below(slowest);
            self.after(delay, Event::Rules(node, revision));
        }
    }

    /// Lets a node that was cut off catch up.
    pub(super) fn catch_up_rules(&mut self, node: usize) {
        let delay = self.rng.below(TTL);
        let revision = self.rules.newest();
        self.after(delay, Event::Rules(node, revision));
    }

    /// Delivers a revision to the worker of `node`, which forwards it to the guard.
    fn receive_rules(&mut self, node: usize, revision: usize) {
        if self.nodes[node].has_worker()
            && !self.raft_partitioned.contains(&node)
            && revision > self.nodes[node].revision
        {
            self.nodes[node].revision = revision;
            if self.rng.chance(50) {
                self.send_groups_without_interface(node);
            } else {
                self.send_groups(node);
            }
        }
    }

    /// Sends the worker's current groups to its guard.
    pub fn send_groups(&mut self, node: usize) {
        let specs = self.rules.at(self.nodes[node].revision).to_vec();
        self.input(node, GroupEvent::Groups(specs));
    }

    /// Like [`Self::send_groups`], but one group's interface is missing, so this node is not its
    /// candidate.
    fn send_groups_without_interface(&mut self, node: usize) {
        let mut specs = self.rules.at(self.nodes[node].revision).to_vec();
        let me = self.nodes[node].id;
        let lacking = self.rng.below(specs.len() as u64) as usize;
        specs
            .iter_mut()
            .skip(lacking)
            .take(1)
            .for_each(|spec| spec.candidates.retain(|candidate| *candidate != me));
        self.input(node, GroupEvent::Groups(specs));
    }

    /// Runs the guard of `node` until it blocks. Each turn handles one event: deadlines first, then
    /// kernel results, then input. The loop keeps running while a kernel request is pending.
    fn run_guard(&mut self, node: usize) {
        for _ in 0..MAX_TURNS {
            self.start_kernel_request(node);
            let now = self.nodes[node].clock.now(self.now);
            let Some(guard) = self.nodes[node].guard.as_mut().filter(|guard| !guard.paused) else {
                return;
            };
            let is_due = guard.leases.deadline().is_some_and(|deadline| deadline <= now);
            let next = is_due
                .then_some(GroupEvent::Tick)
                .or_else(|| guard.results.pop_front())
                .or_else(|| guard.inbox.pop_front());
            let Some(event) = next else { return self.set_alarm(node) };
            self.step(node, event);
        }
        panic!("the guard of node {node} is in a busy loop");
    }

    fn step(&mut self, node: usize, event: GroupEvent) {
        let moment = self.nodes[node].moment(self.now);
        let Some(guard) = self.nodes[node].guard.as_mut() else { return };
        let mut effects = VecDeque::new();
        guard.leases.step(event, moment, &mut effects);
        for address in invariant::record_leases(&mut self.nodes[node]) {
            self.check_holders(address);
        }
        effects.into_iter().for_each(|effect| self.perform(node, effect));
    }

    fn perform(&mut self, node: usize, effect: GuardEffect) {
        match &effect {
            GuardEffect::Send { to, message } => {
                self.send_or_lie(node, node_at(*to), message.clone())
            }
            // The fence is modelled only as a delay of installs and handovers, since it never gives
            // a node a VIP.
            GuardEffect::Announce { .. }
            | GuardEffect::Extend { .. }
            | GuardEffect::Probe { .. }
            | GuardEffect::Advertise { .. } => {}
            // The VIP's network is not modelled here, but in the simulation of fallback mode.
            GuardEffect::Solicit { vips, .. } => {
                if let Some(guard) = self.nodes[node].guard.as_mut() {
                    guard.results.push_back(GroupEvent::Heard(vips.keys().cloned().collect()));
                }
            }
            GuardEffect::Install { group, places, kept, .. } => {
                let group = group.clone();
                let after = if places.is_subset(kept) { 0 } else { self.change_fence(node) };
                if let Some(guard) = self.nodes[node].guard.as_mut() {
                    guard.requests.install(group, after, effect);
                }
            }
            GuardEffect::Close { group, .. } => {
                let fence_fails = self.options.kernel_failures && self.rng.chance(20);
                let change = self.change_fence(node);
                let Some(guard) = self.nodes[node].guard.as_mut() else { return };
                if fence_fails {
                    guard.results.push_back(GroupEvent::Unfenced);
                } else {
                    guard.closing.push_back((change, group.clone()));
                }
            }
            GuardEffect::Remove { group, .. } => {
                let group = group.clone();
                if let Some(guard) = self.nodes[node].guard.as_mut() {
                    guard.requests.remove(Some(&group), effect);
                }
            }
        }
    }

    /// Starts a fence update and returns its sequence number.
    fn change_fence(&mut self, node: usize) -> u64 {
        let (latency, slowly) = self.kernel_latency();
        let now = self.now;
        let state = &mut self.nodes[node];
        let Some(guard) = state.guard.as_mut() else { return 0 };
        let change = guard.fence.0 + 1;
        let made_at = guard.fence.1.max(now) + latency;
        guard.fence = (change, made_at);
        if slowly {
            // Until then an address may be waiting for the group that gets it next.
            guard.steady_since = guard.steady_since.max(state.clock.now(made_at));
        }
        let incarnation = guard.incarnation;
        self.after(made_at - now, Event::FenceUpdated(node, incarnation, change));
        change
    }

    fn fence_updated(&mut self, node: usize, incarnation: u64, change: u64) {
        let state = &mut self.nodes[node];
        let now = state.clock.now(self.now);
        let Some(guard) = state.guard.as_mut().filter(|guard| guard.incarnation == incarnation)
        else {
            return;
        };
        guard.requests.fence_applied(change);
        let is_next = guard.closing.front().is_some_and(|(closing, _)| *closing == change);
        if is_next && let Some((_, group)) = guard.closing.pop_front() {
            state.kernel.close(&group, now);
            guard.results.push_back(GroupEvent::Closed(group));
        }
        self.run_guard(node);
    }

    /// A random request duration, and whether it exceeds what the guard allows for.
    fn kernel_latency(&mut self) -> (Nanos, bool) {
        let hangs = self.options.kernel_failures && self.rng.chance(4);
        let slowly = self.rng.chance(20);
        let longest = if hangs {
            HUNG
        } else if slowly {
            SLOW
        } else {
            QUICK
        };
        (self.rng.below(longest), hangs || slowly)
    }

    /// Starts the next kernel request, unless one is pending or the guard is paused.
    fn start_kernel_request(&mut self, node: usize) {
        let now = self.nodes[node].clock.now(self.now);
        let Some(guard) = self.nodes[node]
            .guard
            .as_mut()
            .filter(|guard| !guard.paused && guard.in_progress.is_none())
        else {
            return;
        };
        while let Some(effect) = guard.requests.take() {
            let addresses = match &effect {
                GuardEffect::Install { group, until, .. } if now >= *until => {
                    guard.results.push_back(GroupEvent::InstallExpired(group.clone()));
                    continue;
                }
                GuardEffect::Install { places, .. } | GuardEffect::Remove { places, .. } => {
                    places.len() as u64
                }
                GuardEffect::Send { .. }
                | GuardEffect::Announce { .. }
                | GuardEffect::Close { .. }
                | GuardEffect::Extend { .. }
                | GuardEffect::Probe { .. }
                | GuardEffect::Solicit { .. }
                | GuardEffect::Advertise { .. } => continue,
            };
            let incarnation = guard.incarnation;
            let (latency, slowly) = self.kernel_latency();
            let latency = latency + self.nodes[node].kernel.per_address_latency * addresses;
            if let Some(guard) = self.nodes[node].guard.as_mut() {
                guard.in_progress = Some(KernelRequest { effect, begun: now, is_slow: slowly });
            }
            return self.after(latency, Event::KernelDone(node, incarnation));
        }
    }

    fn send_or_lie(&mut self, node: usize, to: NodeId, message: LeaseMessage) {
        let message = if self.liar == Some(node) {
            liar::lie(node, message, &self.log, self.nodes.len(), &mut self.rng)
        } else {
            message
        };
        self.send(node, to, message);
    }

    /// Completes the pending kernel request, even if the guard is paused.
    fn kernel_done(&mut self, node: usize, incarnation: u64) {
        let now = self.nodes[node].clock.now(self.now);
        let Some(guard) =
            self.nodes[node].guard.as_mut().filter(|guard| guard.incarnation == incarnation)
        else {
            return;
        };
        let Some(doing) = guard.in_progress.take() else { return };
        // An install that began before the lease expired still takes effect.
        let is_late = matches!(doing.effect, GuardEffect::Install { until, .. } if now >= until);
        if doing.is_slow || is_late {
            guard.steady_since = guard.steady_since.max(now);
        }
        let answer = match doing.effect.clone() {
            GuardEffect::Install { group, places, stale, .. } => {
                self.install(node, group, &places, &stale, &doing)
            }
            GuardEffect::Remove { group, places, .. } => self.remove(node, group, &places),
            GuardEffect::Send { .. }
            | GuardEffect::Announce { .. }
            | GuardEffect::Close { .. }
            | GuardEffect::Extend { .. }
            | GuardEffect::Probe { .. }
            | GuardEffect::Solicit { .. }
            | GuardEffect::Advertise { .. } => return,
        };
        if let Some(guard) = self.nodes[node].guard.as_mut() {
            guard.results.push_back(answer);
        }
        self.run_guard(node);
    }

    /// A request that is pending when the guard dies may still take effect.
    fn finish_orphaned_request(&mut self, node: usize) {
        let doing = self.nodes[node].guard.as_mut().and_then(|guard| guard.in_progress.take());
        if let Some(doing) = doing.filter(|_| self.rng.chance(500))
            && let GuardEffect::Install { group, places, stale, .. } = doing.effect.clone()
        {
            self.install(node, group, &places, &stale, &doing);
        }
    }

    fn install(
        &mut self,
        node: usize,
        group: VipName,
        places: &BTreeSet<Placement>,
        stale: &BTreeSet<Placement>,
        doing: &KernelRequest,
    ) -> GroupEvent {
        let GuardEffect::Install { until, .. } = doing.effect else { return GroupEvent::Tick };
        let lasts_for = lifetime(until - doing.begun);
        let fails = self.options.kernel_failures && self.rng.chance(2);
        // Addresses are added one at a time, and none after the lease has expired.
        let lapses = self.nodes[node].clock.now(self.now) >= until;
        let done = if fails || lapses {
            self.rng.below(places.len() as u64 + 1) as usize
        } else {
            places.len()
        };
        for (_, address) in places.iter().take(done) {
            let early = Duration::from_nanos(self.rng.below(EARLY));
            let now = self.nodes[node].clock.now(self.now);
            let by = self.nodes[node].guard.as_ref().map_or(0, |guard| guard.incarnation);
            let lasts = (now + lasts_for).saturating_sub(early);
            let entry = InstalledAddress {
                by,
                group: group.clone(),
                lease_until: until,
                expires_at: lasts,
                refused_at: None,
                closed_at: None,
            };
            if self.nodes[node].kernel.add(*address, entry, now) {
                self.takeovers.push((self.now, node));
            }
            self.check_holders(*address);
        }
        if fails {
            return GroupEvent::InstallFailed { group, why: "no".to_owned() };
        }
        if done < places.len() {
            return GroupEvent::InstallExpired(group);
        }
        let left = if self.remove_addresses(node, stale) { BTreeSet::new() } else { stale.clone() };
        GroupEvent::Installed { group, valid_until: doing.begun + lasts_for, left }
    }

    fn remove(&mut self, node: usize, group: VipName, places: &BTreeSet<Placement>) -> GroupEvent {
        if self.remove_addresses(node, places) {
            GroupEvent::Removed(group)
        } else {
            GroupEvent::RemovalFailed(group)
        }
    }

    /// Tries to remove every address. Returns true if all were removed.
    fn remove_addresses(&mut self, node: usize, places: &BTreeSet<Placement>) -> bool {
        let now = self.nodes[node].clock.now(self.now);
        let mut all = true;
        for (_, address) in places {
            if self.options.kernel_failures && self.rng.chance(20) {
                self.nodes[node].kernel.refuse(address, now);
                all = false;
            } else {
                self.nodes[node].kernel.remove(address);
            }
        }
        all
    }

    fn set_alarm(&mut self, node: usize) {
        let Some(guard) = self.nodes[node].guard.as_ref() else { return };
        let at = guard
            .leases
            .deadline()
            .map(|deadline| self.nodes[node].clock.real_of(deadline).max(self.now));
        let incarnation = guard.incarnation;
        let is_set = at == guard.tick_at && at > Some(self.now);
        if let (Some(at), false) = (at, is_set) {
            self.after(at - self.now, Event::Alarm(node, incarnation));
        }
        if let Some(guard) = self.nodes[node].guard.as_mut() {
            guard.tick_at = at;
        }
    }

    /// Records a violation, unless there already is one.
    fn report_violation(&mut self, what: Violation, nodes: Vec<usize>, address: IpAddr) {
        if self.violation.is_none() {
            self.violation = Some(ViolationReport {
                kind: what,
                at: self.now,
                nodes,
                address,
                steps: self.steps,
            });
        }
    }

    /// Checks mutual exclusion.
    fn check_holders(&mut self, address: IpAddr) {
        let nodes = self.holders_of(address);
        if nodes.len() > 1 {
            self.report_violation(Violation::TwoHolders, nodes, address);
        }
    }

    /// Checks timely removal, before `node` handles anything else.
    fn check_overdue(&mut self, node: usize) {
        // A fallback hold is no lease.
        let guard = self.nodes[node].guard.as_ref();
        if guard.is_some_and(|guard| !guard.leases.fallbacks().is_empty()) {
            return;
        }
        if let Some(address) = invariant::overdue_address(&self.nodes[node], self.now) {
            self.report_violation(Violation::AddressOutlivedLease, vec![node], address);
        }
    }

    /// The nodes that have `address` under an unexpired lease.
    pub fn holders_of(&self, address: IpAddr) -> Vec<usize> {
        invariant::holders_of(&self.nodes, address, self.now)
    }

    /// The nodes that have any configured address under an unexpired lease.
    pub fn holders(&self) -> Vec<usize> {
        let mut nodes: Vec<usize> = self
            .rules
            .addresses()
            .into_iter()
            .flat_map(|address| self.holders_of(address))
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}
