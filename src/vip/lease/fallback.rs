//! Fallback mode: holds a VIP group while no majority of voters responds. Directors that can reach
//! each other elect a holder as VRRP routers do (RFC 9568), and probe for the VIP before claiming
//! it (RFC 5227). Silence means that the VIP is free only to a director that receives other frames.

mod deference;
mod events;
mod timing;

pub use events::{ArpKind, FallbackContext, FallbackEffect, FallbackEvent, LeaseSide};

use self::{
    deference::Deference,
    timing::{FallbackTiming, PROBES},
};
use super::{LeaseTiming, message::AdvertState};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// A majority responds, or this node is not eligible.
    Off,
    /// No majority responds. Probing starts at `next` unless a holder advertises first.
    Standby {
        next: BootInstant,
    },
    /// Probing for another owner of the VIP.
    Probing {
        sent: u32,
        next: BootInstant,
    },
    Holding {
        until: BootInstant,
        renew_at: BootInstant,
    },
    /// Waiting for the kernel to remove the VIP.
    Removing {
        voluntary: bool,
    },
}

/// The fallback state machine of one group on one node.
///
/// ```text
///   Off ──no majority for 2 ttl──▶ Standby ──no advert from a holder──▶ Probing
///    ▲                                ▲                                  │   │
///    │ confirmed                      ╰── answer, conflict, or deaf ─────╯   │ three probes
///    │                                                                       ▼ unanswered
///   Removing ◀── another owner, ineligible, expiring, deaf, no lease ──── Holding
/// ```
///
/// `Standby` and `Probing` return to `Off` when a majority responds. Winning the lease leads to
/// `Off` from any state, without a removal. A lease that expires for lack of responses leads from
/// `Off` straight to `Holding`.
#[derive(Clone, Debug)]
pub struct Fallback {
    me: NodeId,
    timing: FallbackTiming,
    /// How long a silent holder is awaited.
    failover_wait: Duration,
    candidates: Vec<NodeId>,
    context: FallbackContext,
    phase: Phase,
    /// Earliest time of the next probe.
    not_before: BootInstant,
    /// Time of the last advert from another fallback holder.
    last_advert: Option<BootInstant>,
    /// Time at which a majority began to respond again while this node holds by fallback.
    answered_since: Option<BootInstant>,
    deference: Deference,
    /// Time of the last frame from another host on the VIP's network.
    heard_at: BootInstant,
    /// No such frame has arrived since the last solicitation for a claim.
    may_be_deaf: bool,
    /// The ARP budget had no room for the last solicitation.
    is_unsolicited: bool,
    /// A holder whose solicitation was held back does not count as deaf before this time.
    listens_until: BootInstant,
    /// Another host has answered for the VIP since the last probe for a claim.
    is_answered: bool,
    /// Time at which another host last answered for the VIP.
    last_claim: Option<BootInstant>,
    /// End of the standbys' wait, if nothing has been received since the lease expired.
    awaited_until: Option<BootInstant>,
}

impl Fallback {
    pub fn new(me: NodeId, timing: LeaseTiming) -> Self {
        let context = FallbackContext {
            eligible: None,
            lease: LeaseSide::Busy,
            unanswered_since: None,
            was_answered: false,
            waits_until: None,
        };
        Self {
            me,
            timing: FallbackTiming::new(timing),
            failover_wait: Duration::ZERO,
            candidates: Vec::new(),
            context,
            phase: Phase::Off,
            not_before: BootInstant::default(),
            last_advert: None,
            answered_since: None,
            deference: Deference::default(),
            heard_at: BootInstant::default(),
            may_be_deaf: false,
            is_unsolicited: false,
            listens_until: BootInstant::default(),
            is_answered: false,
            last_claim: None,
            awaited_until: None,
        }
    }

    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.timing = FallbackTiming::new(timing);
    }

    pub fn set_failover_wait(&mut self, wait: Duration) {
        self.failover_wait = wait;
    }

    /// Sets the candidates, best first.
    pub fn set_candidates(&mut self, candidates: Vec<NodeId>) {
        self.candidates = candidates;
    }

    /// Handles one event and returns its effects in order. `now` must be monotonic.
    pub fn step(
        &mut self,
        event: FallbackEvent,
        context: FallbackContext,
        now: BootInstant,
    ) -> Vec<FallbackEffect> {
        let mut effects = Vec::new();
        let before = std::mem::replace(&mut self.context, context);
        if context.lease == LeaseSide::Holds {
            self.on_lease_held(before.lease, &mut effects);
        }
        self.remove_if_expiring(now, &mut effects);
        self.handle(event, now, &mut effects);
        self.advance(now, &mut effects);
        effects
    }

    /// Records that some other host's frame arrived on the VIP's network. Changes no deadline.
    pub fn heard(&mut self, now: BootInstant) {
        self.heard_at = now;
        self.may_be_deaf = false;
        self.awaited_until = None;
    }

    /// The probe of the last step was not sent, so the next step repeats it.
    pub fn probe_held_back(&mut self) {
        if let Phase::Probing { sent, .. } = &mut self.phase {
            *sent = sent.saturating_sub(1);
            self.may_be_deaf = false;
        }
    }

    /// The last solicitation was not sent, so the silence after it means nothing.
    pub fn solicitation_held_back(&mut self) {
        self.is_unsolicited = true;
    }

    /// Takes over the addresses of an expiring lease, if the voters are only late, if they fell
    /// silent but other hosts did not, or for as long as the standbys wait. Nobody else can have
    /// the addresses yet, so this needs no probe. Returns true if it did.
    pub fn continue_lease(
        &mut self,
        context: FallbackContext,
        voters_are_late: bool,
        now: BootInstant,
    ) -> bool {
        let Some(unanswered_since) = context.unanswered_since else { return false };
        // An only candidate does not test its reception, since nobody could do better.
        let receives = self.heard_at > unanswered_since || self.candidates == [self.me];
        let is_connected = receives || voters_are_late;
        let rest_of_wait = self.failover_wait.saturating_sub(self.timing.ttl);
        if context.eligible.is_none() || (!is_connected && rest_of_wait.is_zero()) {
            return false;
        }
        self.heard(now);
        self.awaited_until = (!is_connected).then_some(now + rest_of_wait);
        self.answered_since = None;
        self.phase = Phase::Holding { until: now + self.timing.ttl, renew_at: now };
        true
    }

    /// Starts no election before `until`, because this node may have missed adverts and answers.
    pub fn listen(&mut self, until: BootInstant) {
        self.not_before = self.not_before.max(until);
        if let Phase::Standby { .. } | Phase::Probing { .. } = self.phase {
            self.phase = Phase::Standby { next: self.not_before + self.skew() };
        }
    }

    /// Time of the next [`FallbackEvent::Tick`].
    pub fn deadline(&self) -> Option<BootInstant> {
        match self.phase {
            Phase::Off => self.begins_at(),
            Phase::Standby { next } => Some(next.max(self.turn_after_wait())),
            Phase::Probing { next, .. } => Some(next),
            Phase::Holding { until, renew_at } => {
                let next = renew_at.min(until.saturating_sub(self.timing.removal));
                Some(self.awaited_until.map_or(next, |awaited_until| awaited_until.min(next)))
            }
            Phase::Removing { .. } => None,
        }
    }

    /// True if this node has heard nothing since it gave up for that reason.
    pub const fn may_be_deaf(&self) -> bool {
        self.may_be_deaf
    }

    /// End of the current fallback hold, if any.
    pub fn until(&self) -> Option<BootInstant> {
        match self.phase {
            Phase::Holding { until, .. } => Some(until),
            Phase::Off | Phase::Standby { .. } | Phase::Probing { .. } | Phase::Removing { .. } => {
                None
            }
        }
    }

    /// Returns true if this node takes part in an election and therefore needs ARP frames.
    pub fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Standby { .. } | Phase::Probing { .. } | Phase::Holding { .. })
    }

    /// Returns true if fallback has no address on an interface.
    pub fn is_idle(&self) -> bool {
        !matches!(self.phase, Phase::Holding { .. } | Phase::Removing { .. })
    }

    /// The lease holder side sends only pre-votes until this time. The fallback holder then wins
    /// the lease and the VIP does not move.
    pub fn pre_vote_until(&self) -> BootInstant {
        match self.phase {
            Phase::Standby { .. } | Phase::Probing { .. } => BootInstant::from_boot(Duration::MAX),
            Phase::Off => self.deference.until(self.last_advert, &self.timing),
            Phase::Holding { .. } | Phase::Removing { .. } => BootInstant::default(),
        }
    }

    /// This node has the lease: the VIP stays, and any other fallback holder must release it.
    fn on_lease_held(&mut self, before: LeaseSide, effects: &mut Vec<FallbackEffect>) {
        match self.phase {
            Phase::Holding { .. } | Phase::Standby { .. } | Phase::Probing { .. } => {
                self.phase = Phase::Off
            }
            // The lease side adds the VIP again after the removal.
            Phase::Removing { .. } => self.phase = Phase::Off,
            Phase::Off => {}
        }
        self.last_advert = None;
        self.deference = Deference::default();
        if before != LeaseSide::Holds && self.context.eligible.is_some() {
            self.broadcast(AdvertState::Leased, effects);
        }
    }

    /// Runs before every event, as for a lease.
    fn remove_if_expiring(&mut self, now: BootInstant, effects: &mut Vec<FallbackEffect>) {
        if self.until().is_some_and(|until| now >= until.saturating_sub(self.timing.removal)) {
            self.remove("fallback hold expired", false, effects);
        }
    }

    fn handle(
        &mut self,
        event: FallbackEvent,
        now: BootInstant,
        effects: &mut Vec<FallbackEffect>,
    ) {
        match event {
            FallbackEvent::Advert { from, state, fitness }
                if from != self.me && self.candidates.contains(&from) =>
            {
                match state {
                    // The sender is about to yield (holder rule 13).
                    AdvertState::Leased if self.context.lease == LeaseSide::Holds => {
                        effects.extend((self.me < from).then_some(FallbackEffect::Announce))
                    }
                    AdvertState::Leased => self.yield_to(
                        "another director holds the lease",
                        self.timing.ttl * 2,
                        now,
                        effects,
                    ),
                    AdvertState::Fallback => self.on_holder_advert(from, fitness, now, effects),
                    AdvertState::Probing => self.on_probing_advert(from, fitness, now, effects),
                    AdvertState::Released => self.on_release_advert(now),
                }
            }
            FallbackEvent::Advert { .. } | FallbackEvent::Tick => {}
            FallbackEvent::Arp(ArpKind::Claim) => {
                self.is_answered = true;
                self.last_claim = Some(now);
                self.yield_to("another host answers for the VIP", self.timing.quiet, now, effects)
            }
            FallbackEvent::Arp(ArpKind::Probe) => self.on_conflicting_probe(now),
            // Never claim the VIP without a successful probe.
            FallbackEvent::ProbeFailed => {
                if let Phase::Probing { .. } = self.phase {
                    self.phase = Phase::Standby { next: now + self.timing.ttl };
                }
            }
            FallbackEvent::InstallFailed => {
                if self.until().is_some() {
                    self.not_before = now + self.timing.back_off;
                    self.remove("the kernel rejected the VIP", true, effects);
                }
            }
            FallbackEvent::Removed => {
                if let Phase::Removing { voluntary } = self.phase {
                    self.phase = Phase::Off;
                    if voluntary {
                        self.broadcast(AdvertState::Released, effects);
                    }
                }
            }
        }
    }

    fn on_holder_advert(
        &mut self,
        from: NodeId,
        fitness: Fitness,
        now: BootInstant,
        effects: &mut Vec<FallbackEffect>,
    ) {
        if self.context.lease == LeaseSide::Holds {
            return effects.extend([
                FallbackEffect::Send { to: from, state: AdvertState::Leased },
                FallbackEffect::Announce,
            ]);
        }
        self.last_advert = Some(now);
        self.deference.begin(now);
        match self.phase {
            Phase::Holding { .. } if self.is_better(from, fitness) => self.remove(
                "a higher-ranked director holds the VIP in fallback mode",
                false,
                effects,
            ),
            // Tell the worse holder about this one (RFC 9568 §6.4.3).
            Phase::Holding { .. } => {
                effects.extend([
                    FallbackEffect::Send { to: from, state: AdvertState::Fallback },
                    FallbackEffect::Announce,
                ]);
            }
            // No preemption: the current holder keeps the VIP.
            Phase::Standby { .. } | Phase::Probing { .. } => {
                self.phase = Phase::Standby { next: self.holder_down_at(now) }
            }
            Phase::Off | Phase::Removing { .. } => {}
        }
    }

    /// Another candidate is probing; the better one goes first. The advert can arrive before its
    /// ARP probe, or from another partition of the VIP's network.
    fn on_probing_advert(
        &mut self,
        from: NodeId,
        fitness: Fitness,
        now: BootInstant,
        effects: &mut Vec<FallbackEffect>,
    ) {
        if self.context.lease == LeaseSide::Holds {
            return effects.push(FallbackEffect::Send { to: from, state: AdvertState::Leased });
        }
        let back = now + self.timing.probe_backoff;
        match self.phase {
            Phase::Holding { .. } => {
                effects.push(FallbackEffect::Send { to: from, state: AdvertState::Fallback })
            }
            Phase::Standby { next } if self.is_better(from, fitness) => {
                self.phase = Phase::Standby { next: next.max(back) }
            }
            Phase::Probing { .. } if self.is_better(from, fitness) => {
                self.phase = Phase::Standby { next: back }
            }
            Phase::Standby { .. } | Phase::Probing { .. } | Phase::Off | Phase::Removing { .. } => {
            }
        }
    }

    fn is_better(&self, other: NodeId, fitness: Fitness) -> bool {
        (fitness, self.rank(self.me))
            > (self.context.eligible.unwrap_or(Fitness::NONE), self.rank(other))
    }

    fn on_release_advert(&mut self, now: BootInstant) {
        self.last_advert = None;
        let soon = now + self.skew();
        if let Phase::Standby { next } = &mut self.phase {
            *next = (*next).min(soon).max(self.not_before);
        }
    }

    /// Another host has the VIP: release it (RFC 5227 §2.4 (a)) or do not claim it, and probe again
    /// after `wait`.
    fn yield_to(
        &mut self,
        why: &'static str,
        wait: Duration,
        now: BootInstant,
        effects: &mut Vec<FallbackEffect>,
    ) {
        self.not_before = self.not_before.max(now + wait);
        match self.phase {
            Phase::Holding { .. } => self.remove(why, false, effects),
            Phase::Standby { .. } | Phase::Probing { .. } => {
                self.phase = Phase::Standby { next: self.not_before + self.skew() }
            }
            Phase::Off | Phase::Removing { .. } => {}
        }
    }

    /// Handles a simultaneous probe, which is a conflict (RFC 5227 §2.1.1). A probe carries no
    /// rank, so each director backs off for as long as all better ones need to finish probing. The
    /// best does not back off.
    fn on_conflicting_probe(&mut self, now: BootInstant) {
        let back = now + self.timing.probe_backoff * self.directors_before();
        match &mut self.phase {
            Phase::Standby { next } => *next = (*next).max(back),
            phase @ Phase::Probing { .. } if back > now => *phase = Phase::Standby { next: back },
            Phase::Probing { .. } | Phase::Off | Phase::Holding { .. } | Phase::Removing { .. } => {
            }
        }
    }

    fn advance(&mut self, now: BootInstant, effects: &mut Vec<FallbackEffect>) {
        let is_lost = self.begins_at().is_some_and(|at| now >= at);
        match self.phase {
            Phase::Holding { .. } if self.context.eligible.is_none() => {
                self.remove("this node is no longer eligible", true, effects);
            }
            Phase::Holding { renew_at, .. } => self.keep_holding(renew_at, now, effects),
            Phase::Off if is_lost => {
                let next = self
                    .last_advert
                    .map_or(now, |last_advert| (last_advert + self.timing.master_down).max(now))
                    + self.skew();
                self.phase = Phase::Standby { next: next.max(self.not_before) };
            }
            Phase::Standby { .. } | Phase::Probing { .. } if !is_lost => {
                self.phase = Phase::Off;
                self.deference = Deference::default();
                self.deference.begin(now);
            }
            Phase::Standby { .. } if now < self.turn_after_wait() => {}
            Phase::Probing { sent, next }
                if now >= next && self.may_be_deaf && self.is_unsolicited =>
            {
                self.solicit(effects);
                self.phase = Phase::Probing { sent, next: now + self.timing.probe };
            }
            // An answer to the probe would have been missed too. Further probes or adverts would
            // hold back the directors that can receive.
            Phase::Standby { next } | Phase::Probing { next, .. }
                if now >= next && self.may_be_deaf =>
            {
                self.solicit(effects);
                self.phase = Phase::Standby { next: now + self.timing.probe };
            }
            Phase::Standby { next } if now >= next => self.probe(0, now, effects),
            Phase::Probing { sent, next } if now >= next && sent < PROBES => {
                self.probe(sent, now, effects)
            }
            Phase::Probing { next, .. } if now >= next => {
                self.answered_since = None;
                self.awaited_until = None;
                self.extend(true, now, effects);
            }
            Phase::Off => self.deference.expire(self.last_advert, &self.timing, now),
            Phase::Standby { .. } | Phase::Probing { .. } | Phase::Removing { .. } => {}
        }
    }

    fn probe(&mut self, sent: u32, now: BootInstant, effects: &mut Vec<FallbackEffect>) {
        effects.push(FallbackEffect::Probe { all: true });
        let is_last = sent + 1 == PROBES;
        let expects_answer = std::mem::take(&mut self.is_answered);
        let has_just_heard = now < self.heard_at + self.timing.probe * 2;
        if is_last || !(expects_answer || has_just_heard) {
            self.solicit(effects);
            self.may_be_deaf = true;
        }
        // Advertise only with the last probe. A director whose probes keep being answered would
        // otherwise hold back worse directors in another partition indefinitely.
        if is_last {
            self.broadcast(AdvertState::Probing, effects);
        }
        self.phase = Phase::Probing { sent: sent + 1, next: now + self.timing.probe };
    }

    fn solicit(&mut self, effects: &mut Vec<FallbackEffect>) {
        self.is_unsolicited = false;
        effects.push(FallbackEffect::Solicit);
    }

    /// Every renewal probes again, because two partitions may have merged and announcements are
    /// rare.
    fn keep_holding(
        &mut self,
        renew_at: BootInstant,
        now: BootInstant,
        effects: &mut Vec<FallbackEffect>,
    ) {
        let is_answered = self.begins_at().is_none_or(|at| now < at);
        self.answered_since = self.answered_since.or(Some(now)).filter(|_| is_answered);
        if self.answered_since.is_some_and(|since| now >= since + self.timing.lease_timeout) {
            return self.remove("quorum is back, but the lease was not granted", true, effects);
        }
        // The next renewal tries again, and its response needs time too.
        if self.is_unsolicited {
            self.listens_until = renew_at + self.timing.advert;
        }
        let deaf_after = self.timing.deaf.max(self.timing.quiet + self.failover_wait);
        let deaf_at = (self.heard_at + deaf_after).max(self.listens_until);
        if now >= self.awaited_until.unwrap_or(deaf_at) {
            self.may_be_deaf = true;
            return self.remove("nothing is received on the VIP's network", true, effects);
        }
        if now >= renew_at {
            self.extend(false, now, effects);
            effects.push(FallbackEffect::Probe { all: false });
            if now >= self.heard_at + self.timing.quiet {
                self.solicit(effects);
            }
        }
    }

    fn extend(&mut self, fresh: bool, now: BootInstant, effects: &mut Vec<FallbackEffect>) {
        let until = now + self.timing.ttl;
        self.phase = Phase::Holding { until, renew_at: now + self.timing.advert };
        effects.push(FallbackEffect::Hold { until, fresh });
        self.broadcast(AdvertState::Fallback, effects);
    }

    fn remove(&mut self, why: &'static str, voluntary: bool, effects: &mut Vec<FallbackEffect>) {
        effects.push(FallbackEffect::Remove { why });
        self.phase = Phase::Removing { voluntary };
    }

    fn broadcast(&self, state: AdvertState, effects: &mut Vec<FallbackEffect>) {
        let others = self.candidates.iter().filter(|node| **node != self.me);
        effects.extend(others.map(|to| FallbackEffect::Send { to: *to, state }));
    }

    /// Start of fallback mode if no majority responds first. `None` if one responds or this node is
    /// not eligible.
    fn begins_at(&self) -> Option<BootInstant> {
        let FallbackContext { eligible, lease, unanswered_since, was_answered, .. } = self.context;
        let wait = if was_answered {
            self.timing.quorum_timeout
        } else {
            self.timing.startup_quorum_timeout
        };
        unanswered_since
            .filter(|_| eligible.is_some() && lease == LeaseSide::Free)
            .map(|since| since + wait)
    }

    /// Time to probe if the holder that just advertised goes silent (`Active_Down_Interval`, RFC
    /// 9568 §6.1).
    fn holder_down_at(&self, now: BootInstant) -> BootInstant {
        (now + self.timing.master_down + self.skew()).max(self.not_before)
    }

    /// The earliest time to probe while a silent holder is awaited, of a lease or in fallback mode.
    fn turn_after_wait(&self) -> BootInstant {
        let last_advert = self.last_advert.filter(|_| !self.failover_wait.is_zero());
        let after_advert = last_advert.map(|at| at + self.failover_wait);
        let Some(until) = after_advert.max(self.context.waits_until) else {
            return BootInstant::default();
        };
        // A late answer to a probe shows that the awaited holder is alive.
        until.max(self.last_claim.map_or_default(|at| at + self.failover_wait)) + self.skew()
    }

    fn rank(&self, node: NodeId) -> usize {
        self.candidates
            .iter()
            .position(|candidate| *candidate == node)
            .unwrap_or(self.candidates.len())
    }

    /// Number of directors that go first: the better-ranked ones, plus all candidates if this node
    /// is degraded.
    fn directors_before(&self) -> u32 {
        let is_healthy = self.context.eligible == Some(Fitness::FULL);
        let before = self.rank(self.me) + if is_healthy { 0 } else { self.candidates.len() };
        u32::try_from(before.min(64)).expect("at most 64")
    }

    fn skew(&self) -> Duration {
        self.timing.skew * self.directors_before()
    }
}

#[cfg(test)]
mod tests;
