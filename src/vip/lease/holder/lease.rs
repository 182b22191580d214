//! Counts the voters' grants for one group, and removes the VIP before the lease ends.
//!
//! This file alone keeps a VIP from having two holders, whenever and however often it is told to
//! request. Its rules are numbered in docs/internals/lease.md.

use super::{addresses::LeaseAddresses, events::HolderEffect};
use crate::lease::{
    message::{HolderIncarnation, LeaseMessage, RefusalReason, Round},
    rounds::{KnownMembership, Rounds},
    rule_toggles::RuleToggles,
    tally::{RoundParams, RoundResult, Tally, VoterRefusal},
    timing::LeaseTiming,
};
use lvs_base::clock::BootInstant;
use lvs_model::{LeaseMembership, MembershipId, NodeId, VipName};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

/// A membership adopted from refusals expires after this many ttls, in case it is never committed.
const ADOPTED_FOR_TTLS: u32 = 4;

/// The most that one response can raise the epoch, so that a lying voter cannot exhaust it.
pub(super) const MAX_EPOCH_STEP: u64 = 1 << 20;

/// ```text
///              request                a majority grants
///   Free ───────────────▶ Requesting ──────────────────▶ Holding ◀─╮ a majority
///    ▲ ▲                      │                           │  ╰─────╯ renews
///    │ ╰────── abandon ───────╯                           │ expiring, or given up
///    │                                                    ▼
///    ╰──────────── the driver confirms ─────────────── Removing ◀── New
/// ```
///
/// The VIP is installed only in `Holding`. `Release` is sent only on the way into `Free`, and closes
/// all rounds, so that no late grant counts. Two short cuts to `Free` release nothing: after a
/// pre-vote, and when VRRP or fallback mode keeps the VIP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LeasePhase {
    /// The guard has just started. A previous one may have left the VIP behind, and any message
    /// could release the promise that covers it. So it is removed before anything is sent.
    New,
    Free,
    /// Waiting for responses to the newest open round.
    Requesting,
    Holding {
        until: BootInstant,
        epoch: u64,
    },
    /// Waiting for the driver to complete [`HolderEffect::Remove`] or [`HolderEffect::HandOver`].
    Removing,
}

/// The result of a grant that completes a majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Won {
    /// The newest round, which only asked what the voters would say.
    PreVote,
    Lease,
    Renewal,
    /// A round that adds nothing to the lease, or has come after its end.
    Late,
}

/// The result of a refusal that ends a request or a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Refused {
    /// The request can no longer get a majority.
    Lost,
    /// The voters have named a newer membership or round, which the next request will use.
    Outdated,
    /// A majority has promised the held group to another node. So the lease has expired, although
    /// the local clock disagrees: the machine may have been frozen together with its clock.
    Superseded,
}

/// One node's lease of one group.
#[derive(Clone, Debug)]
pub(super) struct Lease {
    pub group: VipName,
    pub incarnation: HolderIncarnation,
    pub timing: LeaseTiming,
    pub membership: KnownMembership,
    /// See [`super::HolderEvent::Deleted`].
    pub is_deleted: bool,
    toggles: RuleToggles,
    phase: LeasePhase,
    rounds: Rounds,
    addresses: LeaseAddresses,
    /// Renew as early as allowed.
    renews_soon: bool,
    epoch: u64,
    /// Voters learn a new epoch only once a round after this one is won. Batched renewals carry no
    /// epoch, so the lease is renewed on its own until then.
    pub epoch_unknown_until: Option<Round>,
}

impl Lease {
    pub fn new(
        group: VipName,
        timing: LeaseTiming,
        first_round: Round,
        incarnation: HolderIncarnation,
        toggles: RuleToggles,
    ) -> Self {
        Self {
            group,
            incarnation,
            timing,
            membership: KnownMembership::default(),
            is_deleted: false,
            toggles,
            phase: if toggles.removal_at_start { LeasePhase::New } else { LeasePhase::Free },
            rounds: Rounds::new(first_round),
            addresses: LeaseAddresses::default(),
            renews_soon: false,
            epoch: 0,
            epoch_unknown_until: None,
        }
    }

    pub fn phase(&self) -> LeasePhase {
        self.phase
    }

    pub fn is_held(&self) -> bool {
        matches!(self.phase, LeasePhase::Holding { .. })
    }

    pub fn rounds(&self) -> &Rounds {
        &self.rounds
    }

    pub fn addresses(&self) -> &LeaseAddresses {
        &self.addresses
    }

    /// Returns true if the set has changed.
    pub fn set_addresses(&mut self, wanted: &BTreeSet<IpAddr>) -> bool {
        self.addresses.set_wanted(wanted, self.rounds.next())
    }

    pub fn set_name_only(&mut self) {
        self.addresses.set_name_only();
    }

    /// The time at which the removal of a lease that ends at `until` must begin.
    pub fn removal_at(&self, until: BootInstant) -> BootInstant {
        until.saturating_sub(self.timing.removal)
    }

    pub fn renewal_at(&self) -> BootInstant {
        let pause =
            if self.renews_soon { self.timing.min_request_interval() } else { self.timing.renewal };
        self.rounds.sent_at() + pause
    }

    /// Timeout of the newest round: when a majority can be free without the silent voters, and at
    /// most one renewal interval.
    pub fn round_ends(&self) -> BootInstant {
        let sent_at = self.rounds.sent_at();
        match self.rounds.newest().and_then(|tally| tally.free_at(sent_at, |_| None)) {
            Some(free_at) => free_at.max(sent_at + self.timing.step / 2).min(self.renewal_at()),
            None => self.renewal_at(),
        }
    }

    /// Renews early if addresses are missing: another candidate may just have released them.
    pub fn request_missing_addresses(&mut self) {
        self.renews_soon = !self.addresses.are_all_leased();
    }

    /// Renews early if the voters lack this epoch, which a successor is about to increment.
    pub fn publish_epoch(&mut self) {
        self.renews_soon |= self.epoch_unknown_until.is_some() && self.is_held();
    }

    /// Sends a request to every voter. `now` must be read before sending.
    pub fn request(&mut self, pre_vote: bool, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let is_removing = matches!(self.phase, LeasePhase::New | LeasePhase::Removing);
        let Some(membership) = self.membership.at(now).filter(|_| !is_removing) else { return };
        self.renews_soon = false;
        let params =
            RoundParams { ttl: self.timing.ttl, pre_vote, addresses: self.addresses.wanted() };
        let tally = self.rounds.start(params, membership, now);
        let message = LeaseMessage::Request {
            group: self.group.clone(),
            round: tally.round,
            incarnation: self.incarnation,
            membership: membership.id,
            ttl: tally.ttl,
            addresses: tally.addresses.clone(),
            pre_vote,
            epoch: self.epoch,
        };
        send_to_all(tally.voters().collect::<BTreeSet<_>>(), &message, effects);
        if !self.is_held() {
            self.phase = LeasePhase::Requesting;
        }
    }

    /// Returns false if the round is closed, or the sender was not asked. Such a response must change
    /// nothing, because a non-voter could forge it. Otherwise learns the voter's epoch.
    pub fn accept_response(
        &mut self,
        from: NodeId,
        (round, incarnation): (Round, HolderIncarnation),
        epoch: u64,
    ) -> bool {
        let was_asked = |tally: &Tally| tally.is_voter(from) || !self.toggles.only_round_voters;
        let is_valid = (incarnation == self.incarnation || !self.toggles.same_incarnation)
            && self.rounds.get(round).is_some_and(was_asked);
        if is_valid {
            self.epoch = epoch.clamp(self.epoch, self.epoch.saturating_add(MAX_EPOCH_STEP));
        }
        is_valid
    }

    /// Counts a grant of all but the `lacking` addresses, and installs the VIP with a majority.
    pub fn on_grant(
        &mut self,
        from: NodeId,
        (round, lacking): (Round, BTreeSet<IpAddr>),
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) -> Option<Won> {
        self.rounds.get_mut(round)?.grant(from, lacking);
        let tally =
            self.rounds.get(round).filter(|tally| self.result(tally) == RoundResult::Won)?;
        let counted_from = if self.toggles.count_from_t0 { tally.t0 } else { now };
        let until = counted_from + self.toggles.hold_duration(tally.ttl);
        let is_won_already =
            matches!(self.phase, LeasePhase::Holding { until: before, .. } if before == until);
        if is_won_already && self.addresses.are_all_leased() {
            return None;
        }
        let addresses =
            self.addresses.valid_in_round(tally.won_addresses(self.toggles.both_majorities), round);
        if !self.addresses.suffice(&addresses) {
            return None;
        }
        if tally.pre_vote {
            let is_newest = self.rounds.newest().is_some_and(|newest| newest.round == round);
            return (is_newest && self.phase == LeasePhase::Requesting).then_some(Won::PreVote);
        }
        if now >= self.removal_at(until) {
            return None;
        }
        self.epoch_unknown_until.take_if(|last| round > *last);
        self.rounds.forget_before(round);
        Some(self.install(until, addresses, effects))
    }

    fn install(
        &mut self,
        until: BootInstant,
        addresses: BTreeSet<IpAddr>,
        effects: &mut Vec<HolderEffect>,
    ) -> Won {
        let (won, epoch) = match self.phase {
            // `Free` has no open round but pre-votes, unless the simulation disables `dead_rounds`.
            LeasePhase::Requesting | LeasePhase::Free => {
                self.epoch = self.epoch.saturating_add(1);
                self.epoch_unknown_until = Some(self.rounds.last());
                (Won::Lease, self.epoch)
            }
            // Later grants can add addresses to a round that is already won.
            LeasePhase::Holding { until: before, epoch }
                if until > before
                    || (until == before && !addresses.is_subset(self.addresses.leased())) =>
            {
                (Won::Renewal, epoch)
            }
            LeasePhase::New | LeasePhase::Holding { .. } | LeasePhase::Removing => {
                return Won::Late;
            }
        };
        self.addresses.lease(addresses);
        self.phase = LeasePhase::Holding { until, epoch };
        effects.push(HolderEffect::Install { until, fresh: won == Won::Lease, epoch });
        won
    }

    /// A renewal needs a majority for every address already held. Other addresses are optional.
    fn result(&self, tally: &Tally) -> RoundResult {
        let nothing = BTreeSet::new();
        let needed = if self.is_held() { self.addresses.leased() } else { &nothing };
        tally.outcome(needed, self.toggles.both_majorities)
    }

    /// Counts a refusal that applies until `free_at`.
    pub fn on_refusal(
        &mut self,
        (from, me): (NodeId, NodeId),
        round: Round,
        (why, free_at): (RefusalReason, BootInstant),
        now: BootInstant,
    ) -> Option<Refused> {
        let tally = self.rounds.get_mut(round)?;
        let mut refusal = VoterRefusal { free_at, held_by: None, may_have_granted: false };
        match why {
            RefusalReason::Held { by, .. } => refusal.held_by = Some(by),
            RefusalReason::NewerMembership(newer) => tally.hints.record_membership(from, newer),
            RefusalReason::OldRound { last } => {
                refusal.may_have_granted = true;
                tally.hints.record_round(from, last);
            }
            RefusalReason::Quiet { .. }
            | RefusalReason::NotCandidate
            | RefusalReason::TtlTooLong { .. } => {}
        }
        tally.refuse(from, refusal);
        let is_superseded = tally.is_promised_to_another(me);
        let is_lost = self.result(self.rounds.get(round)?) == RoundResult::Lost;
        let is_outdated = self.apply_hints(round, now);
        match self.phase {
            LeasePhase::Holding { .. } if is_superseded => Some(Refused::Superseded),
            LeasePhase::Holding { .. } | LeasePhase::Requesting if is_outdated => {
                Some(Refused::Outdated)
            }
            LeasePhase::Requesting if is_lost => Some(Refused::Lost),
            _ => None,
        }
    }

    /// Adopts the membership or round that enough voters reported. Returns true if anything
    /// changed.
    fn apply_hints(&mut self, round: Round, now: BootInstant) -> bool {
        let Some(tally) = self.rounds.get(round) else { return false };
        let min_voters = if self.toggles.two_voter_hints { tally.hint_threshold() } else { 1 };
        let newer = tally.hints.newer_membership(min_voters).cloned();
        let last = tally.hints.last_round(min_voters);
        let expires = now + self.timing.ttl * ADOPTED_FOR_TTLS;
        let adopted = newer.is_some_and(|newer| {
            self.membership.adopt(newer, now, expires, self.toggles.reported_and_adopted)
        });
        let caught_up = last.is_some_and(|last| self.rounds.catch_up(last));
        adopted || caught_up
    }

    /// Gives up a request, and releases what it has been granted.
    pub fn abandon(&mut self, effects: &mut Vec<HolderEffect>) {
        if self.phase == LeasePhase::Requesting {
            self.release(self.rounds.possible_promisers(), effects);
            self.phase = LeasePhase::Free;
        }
    }

    /// Like [`Self::abandon`] for a lost round. A single voter's report of a later round counts now.
    pub fn abandon_lost(&mut self, effects: &mut Vec<HolderEffect>) {
        if let Some(last) = self.rounds.newest().and_then(|tally| tally.hints.plausible_round()) {
            self.rounds.catch_up(last);
        }
        self.abandon(effects);
    }

    /// Leaves it at a won pre-vote, which has no promises to release.
    pub fn abandon_pre_vote(&mut self) {
        self.phase = LeasePhase::Free;
    }

    /// The removal that is due at the guard's start, or because the lease is about to expire.
    pub fn due_removal(&self, now: BootInstant) -> Option<HolderEffect> {
        match self.phase {
            LeasePhase::New => Some(HolderEffect::Remove { why: "guard started" }),
            LeasePhase::Holding { until, .. } if now >= self.removal_at(until) => {
                Some(HolderEffect::Expire { until })
            }
            _ => None,
        }
    }

    /// Has the driver carry out `removal`. Returns true if the lease is released already, which only
    /// the simulation allows.
    pub fn remove(&mut self, removal: HolderEffect, effects: &mut Vec<HolderEffect>) -> bool {
        let skips_fence =
            !self.toggles.fence_before_release && matches!(removal, HolderEffect::HandOver { .. });
        self.renews_soon = false;
        self.phase = LeasePhase::Removing;
        effects.push(removal);
        (!self.toggles.removal_before_release || skips_fence) && self.release_held(effects)
    }

    /// The VIP is removed or fenced. Returns true if the lease has been released now.
    pub fn on_removed(&mut self, effects: &mut Vec<HolderEffect>) -> bool {
        self.phase = LeasePhase::Free;
        self.toggles.removal_before_release && self.release_held(effects)
    }

    /// Skips the removal, because no promise covers the VIP: it belongs to VRRP or fallback mode.
    pub fn leave_vip(&mut self) {
        self.rounds.close_all();
        self.phase = LeasePhase::Free;
    }

    fn release_held(&mut self, effects: &mut Vec<HolderEffect>) -> bool {
        if self.is_deleted {
            self.rounds.close_all();
        } else {
            self.release(self.rounds.voters(), effects);
        }
        !self.is_deleted
    }

    /// Invalidates all rounds so far.
    fn release(&mut self, voters: BTreeSet<NodeId>, effects: &mut Vec<HolderEffect>) {
        let message = LeaseMessage::Release {
            group: self.group.clone(),
            round: self.rounds.last(),
            incarnation: self.incarnation,
        };
        send_to_all(voters, &message, effects);
        if self.toggles.dead_rounds {
            self.rounds.close_all();
        }
    }

    /// Deliberately breaks holder rule 5. Enabled only by the simulation.
    pub fn simulate_early_release(&mut self, effects: &mut Vec<HolderEffect>) {
        if !self.toggles.no_release_while_holding
            && self.rounds.newest().is_some_and(|tally| self.result(tally) != RoundResult::Won)
        {
            self.release(self.rounds.voters(), effects);
        }
    }

    /// Returns true if this lease can be renewed in a batch. It must cover all wanted addresses,
    /// use the worker's membership, and have won one of its last two rounds. After two lost rounds
    /// it needs the hints in individual refusals.
    pub fn can_batch(&self, reported: MembershipId, now: BootInstant) -> bool {
        let LeasePhase::Holding { until, .. } = self.phase else { return false };
        let last_would_end = self.rounds.sent_at() + self.toggles.hold_duration(self.timing.ttl);
        now < self.removal_at(until)
            && self.addresses.are_all_leased()
            && !self.renews_soon
            && self.epoch_unknown_until.is_none()
            && self.voters(now).is_some_and(|membership| membership.id == reported)
            && last_would_end <= until + self.timing.renewal * 3 / 2
    }

    pub fn on_batch_sent(&mut self, round: Round, now: BootInstant) {
        self.rounds.record_batch(round, now);
    }

    /// A majority has renewed the batch sent at `t0`. Returns true if that extends the lease.
    pub fn on_batch_renewed(
        &mut self,
        (t0, ttl): (BootInstant, Duration),
        effects: &mut Vec<HolderEffect>,
    ) -> bool {
        let LeasePhase::Holding { until: before, epoch } = self.phase else { return false };
        let until = t0 + self.toggles.hold_duration(ttl);
        if until > before {
            self.phase = LeasePhase::Holding { until, epoch };
            effects.push(HolderEffect::Extend { until, epoch });
        }
        until > before
    }

    pub fn voters(&self, now: BootInstant) -> Option<&LeaseMembership> {
        self.membership.at(now)
    }
}

pub(super) fn send_to_all(
    nodes: impl IntoIterator<Item = NodeId>,
    message: &LeaseMessage,
    effects: &mut Vec<HolderEffect>,
) {
    effects.extend(nodes.into_iter().map(|to| HolderEffect::Send { to, message: message.clone() }));
}
