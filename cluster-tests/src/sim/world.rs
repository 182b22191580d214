//! The simulated cluster and its event queue.

use super::{
    Nanos, Options, TTL, Violation, ViolationReport,
    log::{Entry, MembershipLog, Sets, membership_of},
    network::Network,
    node::{DriftingClock, LIAR, Node, guard_address},
    rng::SimRng,
    rules::Rules,
};
use lvs_model::{LeaseMembership, NodeId};
use lvs_vip::{
    guard::{LeaseEvent, protocol::GroupSpec},
    lease::LeaseMessage,
};
use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap},
    net::IpAddr,
};

/// Datagrams that a paused or blocked guard's socket buffers before it drops them.
const SOCKET_DEPTH: usize = 256;
/// A node without a worker becomes a last resort after this long. The agent waits ten seconds; this
/// is shorter so that worker deaths matter.
const WORKER_GRACE: Nanos = 2 * TTL;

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
        input: LeaseEvent,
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

    /// Records a violation, unless there already is one.
    pub(super) fn report_violation(&mut self, what: Violation, nodes: Vec<usize>, address: IpAddr) {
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

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive { to, from, message } => {
                self.check_overdue(to);
                self.input(
                    to,
                    LeaseEvent::Received {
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
        let (now, options) = (self.now, self.options);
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
            self.schedule_input(node, WORKER_GRACE, LeaseEvent::WorkerAlive(false));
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
            LeaseEvent::Members(members),
            LeaseEvent::Resume,
            LeaseEvent::Membership(membership),
            LeaseEvent::WorkerAlive(true),
        ] {
            self.input(node, input);
        }
        self.send_groups(node);
        self.input(node, LeaseEvent::Ready(true));
        self.catch_up_rules(node);
    }

    /// Schedules input for the current guard incarnation.
    pub fn schedule_input(&mut self, node: usize, delay: Nanos, input: LeaseEvent) {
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
        let left =
            self.nodes[node].guard.as_ref().map(|guard| guard.leases.places()).unwrap_or_default();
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
    pub fn input(&mut self, node: usize, input: LeaseEvent) {
        let Some(guard) = self.nodes[node].guard.as_mut() else { return };
        if guard.inbox.len() < SOCKET_DEPTH || !matches!(input, LeaseEvent::Received { .. }) {
            guard.inbox.push_back(input);
        }
        self.run_guard(node);
    }

    /// Sends a datagram from the guard of `from`.
    pub(super) fn send(&mut self, from: usize, to: NodeId, message: LeaseMessage) {
        if self.options.liar {
            self.overhear(from, to, &message);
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
                self.input(node, LeaseEvent::Membership(membership));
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
        self.schedule_input(node, delay, LeaseEvent::Membership(membership));
    }
}
