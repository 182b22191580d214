//! Byzantine members: a non-voter that eavesdrops and responds as if it voted, and a voter that
//! keeps its promises but lies about everything else. A voter that promised one lease twice would
//! create two holders, which no rule can prevent.

use super::{
    Nanos, TTL,
    node::listens_at,
    world::{Event, World},
};
use lvs_model::{NodeId, LeaseMembership, MembershipId};
use lvs_vip::lease::{LeaseMessage, message::RefusalReason};
use std::collections::BTreeSet;

/// The non-voter's ID, which no node has.
pub const LIAR: NodeId = NodeId(1_000);
/// Faster than any honest response.
const DELAY: Nanos = TTL / 30_000;
/// Per mille of overheard requests that it responds to.
const OFTEN: u64 = 20;

/// Per mille of the lying voter's responses that are lies.
const LIES: u64 = 300;

impl World {
    /// The lying voter's replacement for `answer`.
    pub(super) fn lie(&mut self, voter: usize, answer: LeaseMessage) -> LeaseMessage {
        if let LeaseMessage::Renewed { round } = answer {
            return if self.dice.chance(LIES) { LeaseMessage::NotRenewed { round } } else { answer };
        }
        let (LeaseMessage::Grant { group, round, life, epoch, .. } | LeaseMessage::Refuse { group, round, life, epoch, .. }) =
            answer.clone()
        else {
            return answer;
        };
        if !self.dice.chance(LIES) {
            return answer;
        }
        let liar = NodeId(voter as u64);
        let known = self.log.effective(voter).id;
        let remaining = std::time::Duration::from_secs(1 << 40);
        let why = match self.dice.below(6) {
            // A membership far ahead of everyone, or one with the ID that others are about to use.
            0 | 1 => newer_membership(MembershipId { index: known.index + 1_000, ..known }, liar),
            2 => newer_membership(MembershipId { index: known.index + self.dice.below(2), ..known }, liar),
            3 => RefusalReason::OldRound { last: self.dice.pick(&[u64::MAX, (1 << 60) - 1, round + 1_000]).unwrap_or(round) },
            4 => RefusalReason::Quiet { remaining },
            _ => RefusalReason::Held { by: NodeId(self.dice.below(self.nodes.len() as u64)), remaining },
        };
        LeaseMessage::Refuse { group, round, life, why, epoch }
    }

    /// Lets the non-voter react to a datagram from `from` to `to`.
    pub(super) fn overhear(&mut self, from: usize, to: NodeId, message: &LeaseMessage) {
        if let LeaseMessage::Renew { round, .. } = *message
            && (to == LIAR || self.dice.chance(OFTEN))
        {
            let message =
                if self.dice.chance(900) { LeaseMessage::Renewed { round } } else { LeaseMessage::NotRenewed { round } };
            return self.after(DELAY, Event::Arrive { to: from, from: LIAR, message });
        }
        let LeaseMessage::Ask { group, round, life, membership, epoch, .. } = message.clone() else { return };
        let answer = if to == LIAR {
            LeaseMessage::Grant { group, round, life, lacking: BTreeSet::new(), epoch }
        } else if self.dice.chance(OFTEN) {
            let why = if self.dice.chance(900) {
                newer_membership(MembershipId { index: membership.index + 1_000, ..membership }, LIAR)
            } else {
                RefusalReason::OldRound { last: u64::MAX }
            };
            LeaseMessage::Refuse { group, round, life, why, epoch }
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
        addresses: [(liar, listens_at(liar))].into(),
    })
}
