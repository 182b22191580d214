//! Byzantine members: a non-voter that eavesdrops and responds as if it voted, and a voter that
//! keeps its promises but lies about everything else. A voter that promised one lease twice would
//! create two holders, which no rule can prevent.

use super::{
    Nanos, TTL,
    log::MembershipLog,
    node::{LIAR, guard_address},
    rng::SimRng,
};
use lvs_model::{LeaseMembership, MembershipId, NodeId};
use lvs_vip::lease::{LeaseMessage, RefusalReason};
use std::collections::BTreeSet;

/// Faster than any honest response.
pub(super) const FORGERY_DELAY: Nanos = TTL / 30_000;
/// Per mille of overheard requests that it responds to.
const FORGERY_PER_MILLE: u64 = 20;

/// Per mille of the lying voter's responses that are lies.
const LIES_PER_MILLE: u64 = 300;

/// The lying voter's replacement for `answer`.
pub(super) fn lie(
    voter: usize,
    answer: LeaseMessage,
    log: &MembershipLog,
    nodes: usize,
    rng: &mut SimRng,
) -> LeaseMessage {
    if let LeaseMessage::Renewed { round } = answer {
        return if rng.chance(LIES_PER_MILLE) {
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
    if !rng.chance(LIES_PER_MILLE) {
        return answer;
    }
    let liar = NodeId(voter as u64);
    let known = log.effective(voter).id;
    let remaining = std::time::Duration::from_secs(1 << 40);
    let why = match rng.below(6) {
        // A membership far ahead of everyone, or one with the ID that others are about to use.
        0 | 1 => newer_membership(MembershipId { index: known.index + 1_000, ..known }, liar),
        2 => newer_membership(MembershipId { index: known.index + rng.below(2), ..known }, liar),
        3 => RefusalReason::OldRound {
            last: rng.pick(&[u64::MAX, (1 << 60) - 1, round + 1_000]).unwrap_or(round),
        },
        4 => RefusalReason::Quiet { remaining },
        _ => RefusalReason::Held { by: NodeId(rng.below(nodes as u64)), remaining },
    };
    LeaseMessage::Refuse { group, round, incarnation: life, why, epoch }
}

/// The non-voter's forged response to a datagram addressed to `to`, if it sends one.
pub(super) fn forge_response(
    to: NodeId,
    message: &LeaseMessage,
    rng: &mut SimRng,
) -> Option<LeaseMessage> {
    if let LeaseMessage::Renew { round, .. } = *message
        && (to == LIAR || rng.chance(FORGERY_PER_MILLE))
    {
        let message = if rng.chance(900) {
            LeaseMessage::Renewed { round }
        } else {
            LeaseMessage::NotRenewed { round }
        };
        return Some(message);
    }
    let LeaseMessage::Request { group, round, incarnation: life, membership, epoch, .. } =
        message.clone()
    else {
        return None;
    };
    let answer = if to == LIAR {
        LeaseMessage::Grant { group, round, incarnation: life, lacking: BTreeSet::new(), epoch }
    } else if rng.chance(FORGERY_PER_MILLE) {
        let why = if rng.chance(900) {
            newer_membership(MembershipId { index: membership.index + 1_000, ..membership }, LIAR)
        } else {
            RefusalReason::OldRound { last: u64::MAX }
        };
        LeaseMessage::Refuse { group, round, incarnation: life, why, epoch }
    } else {
        return None;
    };
    Some(answer)
}

/// A membership in which the liar is the only voter.
fn newer_membership(id: MembershipId, liar: NodeId) -> RefusalReason {
    RefusalReason::NewerMembership(LeaseMembership {
        id,
        voters: vec![[liar].into()],
        addresses: [(liar, guard_address(liar))].into(),
    })
}
