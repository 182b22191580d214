//! Byzantine members: a non-voter that eavesdrops and responds as if it voted, and a voter that
//! keeps its promises but lies about everything else. A voter that promised one lease twice would
//! create two holders, which no rule can prevent.

use super::{
    Nanos, TTL,
    node::{LIAR, guard_address},
    world::{Event, World},
};
use lvs_model::{LeaseMembership, MembershipId, NodeId};
use lvs_vip::lease::{LeaseMessage, RefusalReason};
use std::collections::BTreeSet;

/// Faster than any honest response.
const DELAY: Nanos = TTL / 30_000;
/// Per mille of overheard requests that it responds to.
const FORGERY_PER_MILLE: u64 = 20;

/// Per mille of the lying voter's responses that are lies.
const LIES_PER_MILLE: u64 = 300;

impl World {
    /// The lying voter's replacement for `answer`.
    pub(super) fn lie(&mut self, voter: usize, answer: LeaseMessage) -> LeaseMessage {
        if let LeaseMessage::Renewed { round } = answer {
            return if self.rng.chance(LIES_PER_MILLE) {
                LeaseMessage::NotRenewed { round }
            } else {
                answer
            };
        }
        let (LeaseMessage::Grant { group, round, incarnation: life, epoch, .. }
        | LeaseMessage::Refuse { group, round, incarnation: life, epoch, .. }) = answer.clone()
        else {
            return answer;
        };
        if !self.rng.chance(LIES_PER_MILLE) {
            return answer;
        }
        let liar = NodeId(voter as u64);
        let known = self.log.effective(voter).id;
        let remaining = std::time::Duration::from_secs(1 << 40);
        let why = match self.rng.below(6) {
            // A membership far ahead of everyone, or one with the ID that others are about to use.
            0 | 1 => newer_membership(MembershipId { index: known.index + 1_000, ..known }, liar),
            2 => newer_membership(
                MembershipId { index: known.index + self.rng.below(2), ..known },
                liar,
            ),
            3 => RefusalReason::OldRound {
                last: self.rng.pick(&[u64::MAX, (1 << 60) - 1, round + 1_000]).unwrap_or(round),
            },
            4 => RefusalReason::Quiet { remaining },
            _ => RefusalReason::Held {
                by: NodeId(self.rng.below(self.nodes.len() as u64)),
                remaining,
            },
        };
        LeaseMessage::Refuse { group, round, incarnation: life, why, epoch }
    }

    /// Lets the non-voter react to a datagram from `from` to `to`.
    pub(super) fn overhear(&mut self, from: usize, to: NodeId, message: &LeaseMessage) {
        if let LeaseMessage::Renew { round, .. } = *message
            && (to == LIAR || self.rng.chance(FORGERY_PER_MILLE))
        {
            let message = if self.rng.chance(900) {
                LeaseMessage::Renewed { round }
            } else {
                LeaseMessage::NotRenewed { round }
            };
            return self.after(DELAY, Event::Arrive { to: from, from: LIAR, message });
        }
        let LeaseMessage::Request { group, round, incarnation: life, membership, epoch, .. } =
            message.clone()
        else {
            return;
        };
        let answer = if to == LIAR {
            LeaseMessage::Grant { group, round, incarnation: life, lacking: BTreeSet::new(), epoch }
        } else if self.rng.chance(FORGERY_PER_MILLE) {
            let why = if self.rng.chance(900) {
                newer_membership(
                    MembershipId { index: membership.index + 1_000, ..membership },
                    LIAR,
                )
            } else {
                RefusalReason::OldRound { last: u64::MAX }
            };
            LeaseMessage::Refuse { group, round, incarnation: life, why, epoch }
        } else {
            return;
        };
        self.after(DELAY, Event::Arrive { to: from, from: LIAR, message: answer });
    }
}

/// A membership in which the liar is the only voter.
fn newer_membership(id: MembershipId, liar: NodeId) -> RefusalReason {
    RefusalReason::NewerMembership(LeaseMembership {
        id,
        voters: vec![[liar].into()],
        addresses: [(liar, guard_address(liar))].into(),
    })
}
