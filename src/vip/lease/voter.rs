//! The voter state machine, which grants leases. It promises each group and each address to at most
//! one node, until the promise expires or is released.

use super::{lessons::LAST_ROUND, message::{LeaseMessage, RefusalReason}, promised, rule_toggles::RuleToggles};
use lvs_model::LeaseMembership;
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, VipName};
use ask::ReceivedAsk;
use promises::{BundleAsk, Promises};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

mod ask;
mod bundle;
mod promises;

/// Length of the transition after a configuration change, in promise durations. Leases from the old
/// configuration stay renewable during it, so that VIPs do not move needlessly.
const TRANSITION_TTLS: u32 = 8;

/// The transition time for a maximum lease of `ttl`.
pub fn transition(ttl: Duration) -> Duration {
    promised(ttl) * TRANSITION_TTLS
}

/// An input of the voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VoterEvent {
    /// The effective Raft membership, from the worker. It can go back when the log is truncated.
    Membership(LeaseMembership),
    /// The candidates of each group, from the worker.
    Candidates(BTreeMap<VipName, Vec<NodeId>>),
    /// A message from a guard.
    Heard {
        from: NodeId,
        message: LeaseMessage,
    },
}

/// An action for the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VoterEffect {
    /// Send a message. If `to` is this node, the driver passes it to the local holder.
    Send {
        to: NodeId,
        message: LeaseMessage,
    },
}

/// One node's voter for all groups. It needs no timer: expiry is evaluated when a request arrives.
///
/// The configuration bounds its state to one record per group and one round per candidate. A group
/// or candidate that is no longer configured is dropped once its promise expires.
#[derive(Clone, Debug)]
pub struct Voter {
    me: NodeId,
    ttl_max: Duration,
    started: BootInstant,
    membership: Option<LeaseMembership>,
    candidates: Option<BTreeMap<VipName, Vec<NodeId>>>,
    /// Time of the last change of candidates.
    rules_since: BootInstant,
    promises: Promises,
    clock_is_fast: bool,
    toggles: RuleToggles,
}

impl Voter {
    /// Creates a voter. It grants nothing until any promise made before `started` has expired.
    pub fn new(me: NodeId, ttl_max: Duration, started: BootInstant) -> Self {
        Self::with_toggles(me, ttl_max, started, RuleToggles::ON)
    }

    /// Creates a voter with some safety rules disabled, for the simulation.
    #[doc(hidden)]
    pub fn with_toggles(me: NodeId, ttl_max: Duration, started: BootInstant, toggles: RuleToggles) -> Self {
        Self {
            me,
            ttl_max,
            started,
            membership: None,
            candidates: None,
            rules_since: started,
            promises: Promises::default(),
            clock_is_fast: false,
            toggles,
        }
    }

    /// Handles one event and returns the response, if any. `now` must be monotonic.
    pub fn step(&mut self, event: VoterEvent, now: BootInstant) -> Option<VoterEffect> {
        match event {
            VoterEvent::Membership(membership) => self.membership = Some(membership),
            VoterEvent::Candidates(candidates) => self.candidates_are(candidates, now),
            VoterEvent::Heard { from, message } => return self.heard(from, message, now),
        }
        None
    }

    /// Set this while the local clock runs fast compared with other voters. The voter then grants
    /// nothing, because its promises would expire early.
    pub fn set_clock_is_fast(&mut self, clock_is_fast: bool) {
        self.clock_is_fast = clock_is_fast;
    }

    /// The holder and expiry of a group's last promise, which may have expired.
    pub fn promise(&self, group: &VipName) -> Option<(NodeId, BootInstant)> {
        self.promises.of(group)
    }

    /// The membership last reported by the worker.
    pub fn membership(&self) -> Option<&LeaseMembership> {
        self.membership.as_ref()
    }

    pub fn me(&self) -> NodeId {
        self.me
    }

    fn candidates_are(&mut self, candidates: BTreeMap<VipName, Vec<NodeId>>, now: BootInstant) {
        self.promises.forget_all_but(&candidates, now);
        if self.candidates.as_ref() != Some(&candidates) {
            (self.candidates, self.rules_since) = (Some(candidates), now);
        }
    }

    fn heard(&mut self, from: NodeId, message: LeaseMessage, now: BootInstant) -> Option<VoterEffect> {
        match message {
            LeaseMessage::Ask { group, round, life, membership, ttl, addresses, dry, epoch } => {
                let asked = ReceivedAsk { from, round, life, membership, ttl, addresses, dry, epoch };
                let answer = self.answer(group, asked, now);
                Some(VoterEffect::Send { to: from, message: answer })
            }
            LeaseMessage::Renew { round, membership, ttl, bundle } => {
                let answer = self.renew(BundleAsk { from, round, ttl, bundle }, membership, now);
                Some(VoterEffect::Send { to: from, message: answer })
            }
            LeaseMessage::Release { group, round, life } => {
                self.promises.release(&group, from, (round, life), self.toggles, now);
                None
            }
            // Handled by the holder.
            LeaseMessage::Grant { .. }
            | LeaseMessage::Renewed { .. }
            | LeaseMessage::NotRenewed { .. }
            | LeaseMessage::Refuse { .. }
            | LeaseMessage::HandOver { .. }
            | LeaseMessage::Seek { .. }
            | LeaseMessage::Offer { .. }
            | LeaseMessage::Advert { .. } => None,
        }
    }

    fn answer(&mut self, group: VipName, asked: ReceivedAsk, now: BootInstant) -> LeaseMessage {
        let (round, life) = (asked.round, asked.life);
        let verdict = self.decide(&group, &asked, now);
        let epoch = self.promises.epoch(&group).unwrap_or(asked.epoch);
        match verdict {
            Ok(lacking) => LeaseMessage::Grant { group, round, life, lacking, epoch },
            Err(why) => LeaseMessage::Refuse { group, round, life, why, epoch },
        }
    }

    /// Makes a promise and returns the withheld addresses, or returns the refusal. Keeps no record
    /// of non-candidates, so their requests cannot grow the state.
    fn decide(&mut self, group: &VipName, asked: &ReceivedAsk, now: BootInstant) -> Result<BTreeSet<IpAddr>, RefusalReason> {
        if let Some(remaining) = self.quiet(now) {
            return Err(RefusalReason::Quiet { remaining });
        }
        if self.clock_is_fast {
            return Err(RefusalReason::Quiet { remaining: self.ttl_max });
        }
        let (Some(own), Some(candidates)) = (&self.membership, &self.candidates) else {
            // It is unknown when the worker will report them. Candidates keep retrying.
            return Err(RefusalReason::Quiet { remaining: self.ttl_max });
        };
        let in_transition = now < self.rules_since + transition(self.ttl_max);
        let is_candidate = candidates.get(group).is_some_and(|allowed| allowed.contains(&asked.from));
        let goes_on = || in_transition && self.promises.are_with(asked.from, group, now);
        if !is_candidate && !goes_on() {
            return Err(RefusalReason::NotCandidate);
        }
        if asked.round >= LAST_ROUND {
            return Err(RefusalReason::OldRound { last: LAST_ROUND });
        }
        self.promises.see(group, asked, self.toggles.old_rounds)?;
        if asked.ttl > self.ttl_max {
            return Err(RefusalReason::TtlTooLong { max: self.ttl_max });
        }
        if asked.membership < own.id && self.toggles.refuse_older_membership {
            return Err(RefusalReason::NewerMembership(own.clone()));
        }
        self.promises.make(group, asked, in_transition, self.toggles, now)
    }

    /// Remaining quiet period after startup, during which a forgotten promise may still be in
    /// force.
    fn quiet(&self, now: BootInstant) -> Option<Duration> {
        let over = self.started + self.toggles.promised(self.ttl_max);
        (now < over && self.toggles.quiet_after_restart).then(|| over - now)
    }
}

#[cfg(test)]
mod tests;
