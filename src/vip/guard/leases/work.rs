//! The internal work queue of a step.

use crate::{guard::group_state::VrrpEvent, lease::{FallbackEvent, HolderEvent, LeaseMessage, Round, VoterEvent}};
use lvs_model::{NodeId, VipName};

/// An event for one of this node's state machines.
#[derive(Clone, Debug)]
pub(super) enum Work {
    Voter(VoterEvent),
    Holder(VipName, HolderEvent),
    Fallback(VipName, FallbackEvent),
    Vrrp(VipName, VrrpEvent),
    /// A voter's response to a batched renewal.
    Bundle {
        by: NodeId,
        round: Round,
        is_renewed: bool,
    },
}

/// Routes a message to its state machine.
pub(super) fn routed(from: NodeId, message: LeaseMessage) -> Work {
    match message {
        LeaseMessage::Ask { .. } | LeaseMessage::Release { .. } | LeaseMessage::Renew { .. } => {
            Work::Voter(VoterEvent::Heard { from, message })
        }
        LeaseMessage::Renewed { round } => Work::Bundle { by: from, round, is_renewed: true },
        LeaseMessage::NotRenewed { round } => Work::Bundle { by: from, round, is_renewed: false },
        LeaseMessage::Grant { ref group, .. }
        | LeaseMessage::Refuse { ref group, .. }
        | LeaseMessage::HandOver { ref group, .. }
        | LeaseMessage::Seek { ref group, .. }
        | LeaseMessage::Offer { ref group, .. } => Work::Holder(group.clone(), HolderEvent::Heard { from, message }),
        LeaseMessage::Advert { group, standing, fitness } => {
            Work::Fallback(group, FallbackEvent::Advert { from, standing, fitness })
        }
    }
}
