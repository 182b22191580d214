//! The internal work queue of a step.

use crate::{
    guard::group_state::VrrpEvent,
    lease::{FallbackEvent, HolderEvent, LeaseMessage, Round, VoterEvent},
};
use lvs_model::{NodeId, VipName};

/// An event for one of this node's state machines.
#[derive(Clone, Debug)]
pub(super) enum Work {
    Voter(VoterEvent),
    Holder(VipName, HolderEvent),
    Fallback(VipName, FallbackEvent),
    Vrrp(VipName, VrrpEvent),
    /// A voter's response to a batched renewal.
    BatchResponse {
        by: NodeId,
        round: Round,
        is_renewed: bool,
    },
}

/// Routes a message to its state machine.
pub(super) fn route(from: NodeId, message: LeaseMessage) -> Work {
    match message {
        LeaseMessage::Request { .. }
        | LeaseMessage::Release { .. }
        | LeaseMessage::Renew { .. } => Work::Voter(VoterEvent::Received { from, message }),
        LeaseMessage::Renewed { round } => {
            Work::BatchResponse { by: from, round, is_renewed: true }
        }
        LeaseMessage::NotRenewed { round } => {
            Work::BatchResponse { by: from, round, is_renewed: false }
        }
        LeaseMessage::Grant { ref group, .. }
        | LeaseMessage::Refuse { ref group, .. }
        | LeaseMessage::HandOver { ref group, .. }
        | LeaseMessage::Seek { ref group, .. }
        | LeaseMessage::Offer { ref group, .. } => {
            Work::Holder(group.clone(), HolderEvent::Received { from, message })
        }
        LeaseMessage::Advert { group, state, fitness } => {
            Work::Fallback(group, FallbackEvent::Advert { from, state, fitness })
        }
    }
}
