//! The holder's handling of voter responses and of messages from other candidates.

use super::{
    Holder, HolderEffect, HolderIncarnation, HolderPhase, LeaseMessage, RefusalReason, Round,
    Successor,
};
use crate::lease::{
    promise_duration,
    tally::{RoundResult, Tally, VoterRefusal},
};
use lvs_base::clock::BootInstant;
use lvs_model::NodeId;
use std::{collections::BTreeSet, net::IpAddr};

/// A membership adopted from refusals expires after this many ttls, in case it is never committed.
const ADOPTED_FOR_TTLS: u32 = 4;

impl Holder {
    pub(super) fn receive(
        &mut self,
        from: NodeId,
        message: LeaseMessage,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        if message.group() != Some(&self.group) {
            return;
        }
        if let LeaseMessage::Grant { round, incarnation, .. }
        | LeaseMessage::Refuse { round, incarnation, .. } = &message
        {
            self.on_response(from, (*round, *incarnation), now);
        }
        match message {
            LeaseMessage::Grant { round, incarnation, lacking, epoch, .. }
                if self.is_valid_response(from, round, incarnation) =>
            {
                self.epoch = self.epoch.max(epoch);
                self.on_grant(from, (round, lacking), now, effects);
            }
            LeaseMessage::Refuse { round, incarnation, why, epoch, .. }
                if self.is_valid_response(from, round, incarnation) =>
            {
                self.epoch = self.epoch.max(epoch);
                self.on_refusal(from, round, why, now, effects);
            }
            LeaseMessage::HandOver { first, .. } if self.rank.is_other(from) => {
                self.on_handover(from, first, now, effects)
            }
            LeaseMessage::Seek { fitness, .. } if self.rank.is_other(from) => {
                self.on_seek(from, fitness, now, effects)
            }
            LeaseMessage::Offer { fitness, .. } if self.rank.is_other(from) => {
                self.on_offer(from, fitness, now, effects)
            }
            // The round is closed, or the sender was not asked. Such a response must not change the
            // membership or the round, because a non-voter could forge it.
            LeaseMessage::Grant { .. } | LeaseMessage::Refuse { .. } => {}
            // The sender is not a candidate.
            LeaseMessage::HandOver { .. }
            | LeaseMessage::Seek { .. }
            | LeaseMessage::Offer { .. } => {}
            // Handled by `Fallback`.
            LeaseMessage::Advert { .. } => {}
            // Handled by the voter or by batched renewal.
            LeaseMessage::Request { .. }
            | LeaseMessage::Release { .. }
            | LeaseMessage::Renew { .. } => {}
            LeaseMessage::Renewed { .. } | LeaseMessage::NotRenewed { .. } => {}
        }
    }

    fn is_valid_response(
        &self,
        from: NodeId,
        round: Round,
        incarnation: HolderIncarnation,
    ) -> bool {
        let was_asked = |tally: &Tally| tally.is_voter(from) || !self.toggles.only_round_voters;
        (incarnation == self.incarnation || !self.toggles.same_incarnation)
            && self.rounds.get(round).is_some_and(was_asked)
    }

    fn on_grant(
        &mut self,
        from: NodeId,
        (round, lacking): (Round, BTreeSet<IpAddr>),
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let Some(tally) = self.rounds.get_mut(round) else { return };
        tally.grant(from, lacking);
        let Some(tally) = self.rounds.get(round) else { return };
        if self.outcome(tally) != RoundResult::Won {
            return;
        }
        let counted_from = if self.toggles.count_from_t0 { tally.t0 } else { now };
        let until = counted_from + self.toggles.hold_duration(tally.ttl);
        let is_won_already =
            matches!(self.phase, HolderPhase::Holding { until: before, .. } if before == until);
        if is_won_already && self.addresses.are_all_leased() {
            return;
        }
        let addresses =
            self.addresses.valid_in_round(tally.won_addresses(self.toggles.both_majorities), round);
        if !self.addresses.suffice(&addresses) {
            // A lease without any address is useless.
            return;
        }
        if tally.pre_vote {
            return self.on_pre_vote_won(round, now, effects);
        }
        if now < until.saturating_sub(self.timing.removal) {
            self.silence.on_majority();
            self.epoch_unknown_until.take_if(|last| round > *last);
            self.on_won(until, addresses, effects);
            self.rounds.forget_before(round);
        }
    }

    /// A renewal needs a majority for every address already held. Other addresses are optional.
    pub(super) fn outcome(&self, tally: &Tally) -> RoundResult {
        let nothing = BTreeSet::new();
        let needed = if matches!(self.phase, HolderPhase::Holding { .. }) {
            self.addresses.leased()
        } else {
            &nothing
        };
        tally.outcome(needed, self.toggles.both_majorities)
    }

    fn on_won(
        &mut self,
        until: BootInstant,
        addresses: BTreeSet<IpAddr>,
        effects: &mut Vec<HolderEffect>,
    ) {
        match self.phase {
            // Later grants can add addresses to a round that is already won.
            HolderPhase::Holding { until: before, epoch }
                if until > before
                    || (until == before && !addresses.is_subset(self.addresses.leased())) =>
            {
                self.addresses.lease(addresses);
                self.phase = HolderPhase::Holding { until, epoch };
                effects.push(HolderEffect::Install { until, fresh: false, epoch });
            }
            // `Waiting` has no open round unless the simulation disables `dead_rounds`.
            HolderPhase::Requesting | HolderPhase::Waiting { .. } => {
                self.epoch = self.epoch.saturating_add(1);
                self.epoch_unknown_until = Some(self.rounds.last());
                self.addresses.lease(addresses);
                self.phase = HolderPhase::Holding { until, epoch: self.epoch };
                effects.push(HolderEffect::Install { until, fresh: true, epoch: self.epoch });
            }
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Holding { .. }
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    fn on_refusal(
        &mut self,
        from: NodeId,
        round: Round,
        why: RefusalReason,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let may_have_granted = matches!(why, RefusalReason::OldRound { .. });
        let held_by = if let RefusalReason::Held { by, .. } = &why { Some(*by) } else { None };
        let Some(tally) = self.rounds.get_mut(round) else { return };
        // Cap the reported time: no promise lasts longer.
        let longest = promise_duration(self.timing.ttl);
        let free_at = match why {
            RefusalReason::Held { by, remaining } if self.rank.has_handed_over(by, now) => {
                now + remaining.min(self.timing.min_request_interval())
            }
            RefusalReason::Held { remaining, .. } | RefusalReason::Quiet { remaining } => {
                now + remaining.min(longest)
            }
            RefusalReason::NotCandidate | RefusalReason::TtlTooLong { .. } => now + self.timing.ttl,
            RefusalReason::NewerMembership(membership) => {
                tally.hints.record_membership(from, membership);
                now
            }
            RefusalReason::OldRound { last } => {
                tally.hints.record_round(from, last);
                now
            }
        };
        tally.refuse(from, VoterRefusal { free_at, held_by, may_have_granted });
        let another_holds = tally.is_promised_to_another(self.rank.me());
        let lost =
            self.rounds.get(round).is_some_and(|tally| self.outcome(tally) == RoundResult::Lost);
        let learned = self.apply_hints(round, now);
        match self.phase {
            HolderPhase::Requesting if learned => {
                self.release(false, effects);
                self.phase = HolderPhase::Waiting { retry_at: now };
            }
            HolderPhase::Requesting if lost => self.on_round_lost(now, effects),
            // The lease must have expired although the local clock disagrees. The machine may have
            // been frozen together with its clock.
            HolderPhase::Holding { .. } if another_holds => {
                self.remove(
                    "a majority of voters granted the lease to another node",
                    Successor::Nobody,
                    effects,
                );
            }
            HolderPhase::Holding { .. } if learned => self.request(now, effects),
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Requesting
            | HolderPhase::Holding { .. }
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    /// A majority granted the pre-vote.
    fn on_pre_vote_won(&mut self, round: Round, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let is_newest = self.rounds.newest().is_some_and(|tally| tally.round == round);
        if self.phase == HolderPhase::Requesting && is_newest {
            self.silent_since = None;
            if self.silence.is_pre_vote(now) {
                return self.defer_to_fallback_holder(now);
            }
            self.request(now, effects);
        }
    }

    /// Adopts the membership or round that enough voters reported. Returns true if anything
    /// changed.
    fn apply_hints(&mut self, round: Round, now: BootInstant) -> bool {
        let Some(tally) = self.rounds.get(round) else { return false };
        let min_voters = if self.toggles.two_voter_hints { tally.hint_threshold() } else { 1 };
        let (newer, last) =
            (tally.hints.newer_membership(min_voters).cloned(), tally.hints.last_round(min_voters));
        let expires = now + self.timing.ttl * ADOPTED_FOR_TTLS;
        let adopted = newer.is_some_and(|newer| {
            self.membership.adopt(newer, now, expires, self.toggles.reported_and_adopted)
        });
        let caught_up = last.is_some_and(|last| self.rounds.catch_up(last));
        adopted || caught_up
    }

    /// Releases the lost round and schedules a retry for when a majority can be free.
    pub(super) fn on_round_lost(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let retry_at =
            self.rounds.newest().map_or(now, |tally| self.rank.retry_time(tally, now, self.timing));
        self.silent_since = self.rounds.newest().map(|tally| tally.t0);
        self.held_elsewhere =
            self.rounds.newest().is_some_and(|tally| tally.is_promised_to_another(self.rank.me()));
        if let Some(last) = self.rounds.newest().and_then(|tally| tally.hints.plausible_round()) {
            self.rounds.catch_up(last);
        }
        self.release(false, effects);
        self.phase = HolderPhase::Waiting { retry_at: self.turn(retry_at) };
    }

    fn on_handover(
        &mut self,
        from: NodeId,
        first: Option<NodeId>,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.rank.record_handover(from, first, now + self.timing.renewal_interval());
        if matches!(self.phase, HolderPhase::Holding { .. }) {
            return self.request_missing_addresses();
        }
        if self.phase == HolderPhase::Requesting {
            self.release(false, effects);
        }
        if matches!(self.phase, HolderPhase::Requesting | HolderPhase::Waiting { .. }) {
            self.phase = HolderPhase::Waiting {
                retry_at: self.turn(self.rank.turn_after_handover(now, self.timing)),
            };
        }
    }
}
