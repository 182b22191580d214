//! The simulated guard's event loop and kernel executor. Each turn handles one event: deadlines
//! first, then kernel results, then input. The loop keeps running while a kernel request is
//! pending.

use super::{
    Nanos, TTL,
    kernel::InstalledAddress,
    node::{KernelRequest, node_at},
    world::{Event, World},
};
use lvs_dataplane::kernel::io::address::lifetime;
use lvs_model::{NodeId, VipName};
use lvs_vip::{
    guard::{Effect, LeaseEvent, Placement},
    lease::LeaseMessage,
};
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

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

impl World {
    /// Runs the guard of `node` until it blocks.
    pub(super) fn run_guard(&mut self, node: usize) {
        for _ in 0..MAX_TURNS {
            self.start_kernel_request(node);
            let now = self.nodes[node].clock.now(self.now);
            let Some(guard) = self.nodes[node].guard.as_mut().filter(|guard| !guard.paused) else {
                return;
            };
            let is_due = guard.leases.deadline().is_some_and(|deadline| deadline <= now);
            let next = is_due
                .then_some(LeaseEvent::Tick)
                .or_else(|| guard.results.pop_front())
                .or_else(|| guard.inbox.pop_front());
            let Some(event) = next else { return self.set_alarm(node) };
            self.step(node, event);
        }
        panic!("the guard of node {node} is in a busy loop");
    }

    fn step(&mut self, node: usize, event: LeaseEvent) {
        let moment = self.nodes[node].moment(self.now);
        let Some(guard) = self.nodes[node].guard.as_mut() else { return };
        let mut effects = VecDeque::new();
        guard.leases.step(event, moment, &mut effects);
        self.record_leases(node);
        effects.into_iter().for_each(|effect| self.perform(node, effect));
    }

    fn perform(&mut self, node: usize, effect: Effect) {
        match &effect {
            Effect::Send { to, message } => self.send_or_lie(node, node_at(*to), message.clone()),
            // The fence is modelled only as a delay of installs and handovers, since it never gives
            // a node a VIP.
            Effect::Announce { .. }
            | Effect::Extend { .. }
            | Effect::Probe { .. }
            | Effect::Advertise { .. } => {}
            Effect::Install { group, places, kept, .. } => {
                let (group, after) = (
                    group.clone(),
                    if places.is_subset(kept) { 0 } else { self.change_fence(node) },
                );
                if let Some(guard) = self.nodes[node].guard.as_mut() {
                    guard.requests.install(group, after, effect);
                }
            }
            Effect::Close { group, .. } => {
                let fence_fails = self.options.kernel_failures && self.rng.chance(20);
                let change = self.change_fence(node);
                let Some(guard) = self.nodes[node].guard.as_mut() else { return };
                if fence_fails {
                    guard.results.push_back(LeaseEvent::Unfenced);
                } else {
                    guard.closing.push_back((change, group.clone()));
                }
            }
            Effect::Remove { group, .. } => {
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
        let (change, made_at) = (guard.fence.0 + 1, guard.fence.1.max(now) + latency);
        guard.fence = (change, made_at);
        if slowly {
            // Until then an address may be waiting for the group that gets it next.
            guard.steady_since = guard.steady_since.max(state.clock.now(made_at));
        }
        let incarnation = guard.incarnation;
        self.after(made_at - now, Event::FenceUpdated(node, incarnation, change));
        change
    }

    pub(super) fn fence_updated(&mut self, node: usize, incarnation: u64, change: u64) {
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
            guard.results.push_back(LeaseEvent::Closed(group));
        }
        self.run_guard(node);
    }

    /// A random request duration, and whether it exceeds what the guard allows for.
    fn kernel_latency(&mut self) -> (Nanos, bool) {
        let (hangs, slowly) =
            (self.options.kernel_failures && self.rng.chance(4), self.rng.chance(20));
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
                Effect::Install { group, until, .. } if now >= *until => {
                    guard.results.push_back(LeaseEvent::InstallExpired(group.clone()));
                    continue;
                }
                Effect::Install { places, .. } | Effect::Remove { places, .. } => {
                    places.len() as u64
                }
                Effect::Send { .. }
                | Effect::Announce { .. }
                | Effect::Close { .. }
                | Effect::Extend { .. }
                | Effect::Probe { .. }
                | Effect::Advertise { .. } => continue,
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
        let message = if self.liar == Some(node) { self.lie(node, message) } else { message };
        self.send(node, to, message);
    }

    /// Completes the pending kernel request, even if the guard is paused.
    pub(super) fn kernel_done(&mut self, node: usize, incarnation: u64) {
        let now = self.nodes[node].clock.now(self.now);
        let Some(guard) =
            self.nodes[node].guard.as_mut().filter(|guard| guard.incarnation == incarnation)
        else {
            return;
        };
        let Some(doing) = guard.in_progress.take() else { return };
        // An install that began before the lease expired still takes effect.
        let is_late = matches!(doing.effect, Effect::Install { until, .. } if now >= until);
        if doing.is_slow || is_late {
            guard.steady_since = guard.steady_since.max(now);
        }
        let answer = match doing.effect.clone() {
            Effect::Install { group, places, stale, .. } => {
                self.install(node, group, &places, &stale, &doing)
            }
            Effect::Remove { group, places, .. } => self.remove(node, group, &places),
            Effect::Send { .. }
            | Effect::Announce { .. }
            | Effect::Close { .. }
            | Effect::Extend { .. }
            | Effect::Probe { .. }
            | Effect::Advertise { .. } => return,
        };
        if let Some(guard) = self.nodes[node].guard.as_mut() {
            guard.results.push_back(answer);
        }
        self.run_guard(node);
    }

    /// A request that is pending when the guard dies may still take effect.
    pub(super) fn finish_orphaned_request(&mut self, node: usize) {
        let doing = self.nodes[node].guard.as_mut().and_then(|guard| guard.in_progress.take());
        if let Some(doing) = doing.filter(|_| self.rng.chance(500))
            && let Effect::Install { group, places, stale, .. } = doing.effect.clone()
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
    ) -> LeaseEvent {
        let Effect::Install { until, .. } = doing.effect else { return LeaseEvent::Tick };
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
            return LeaseEvent::InstallFailed { group, why: "no".to_owned() };
        }
        if done < places.len() {
            return LeaseEvent::InstallExpired(group);
        }
        let left = if self.remove_addresses(node, stale) { BTreeSet::new() } else { stale.clone() };
        LeaseEvent::Installed { group, valid_until: doing.begun + lasts_for, left }
    }

    fn remove(&mut self, node: usize, group: VipName, places: &BTreeSet<Placement>) -> LeaseEvent {
        if self.remove_addresses(node, places) {
            LeaseEvent::Removed(group)
        } else {
            LeaseEvent::RemovalFailed(group)
        }
    }

    /// Tries to remove every address. Returns true if all were removed.
    pub(super) fn remove_addresses(&mut self, node: usize, places: &BTreeSet<Placement>) -> bool {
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
        let (incarnation, is_set) = (guard.incarnation, at == guard.tick_at && at > Some(self.now));
        if let (Some(at), false) = (at, is_set) {
            self.after(at - self.now, Event::Alarm(node, incarnation));
        }
        if let Some(guard) = self.nodes[node].guard.as_mut() {
            guard.tick_at = at;
        }
    }
}
