//! Lease messages between guards.

use lvs_model::{Fitness, LeaseMembership, MembershipId, NodeId, VipName, address_set};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// Sequence number of a node's requests. Starts at the Unix time in microseconds, so that a
/// restarted guard does not reuse rounds.
pub type Round = u64;

/// Random id of one run of a holder. The wall clock may go back between runs, so a late message
/// from an earlier incarnation can carry a higher round than the current one.
pub type HolderIncarnation = u64;

/// Hash of a node's leases. Holder and voter agree on the leases if their ids match. Sending
/// another node's id gains nothing: a voter renews only its promises to the sender.
pub type BatchId = u64;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RefusalReason {
    /// The group, or one of its addresses, is promised to another node.
    Held { by: NodeId, remaining: Duration },
    /// The voter started recently and may have forgotten a promise, or does not know the membership
    /// yet.
    Quiet { remaining: Duration },
    /// The request uses an older membership than this one.
    NewerMembership(LeaseMembership),
    /// The voter does not list the sender as a candidate for the group.
    NotCandidate,
    /// The round is not higher than the last one seen from the sender.
    OldRound { last: Round },
    /// The requested ttl exceeds the voter's limit.
    TtlTooLong { max: Duration },
}

/// A message between guards. The serde names are those of released formats.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LeaseMessage {
    /// Requests the lease of `group` for `ttl`.
    Request {
        group: VipName,
        round: Round,
        incarnation: HolderIncarnation,
        /// The membership with which the sender counts its majority.
        membership: MembershipId,
        ttl: Duration,
        /// The group's addresses in the sender's configuration, plus any still on its interface.
        #[serde(with = "address_set")]
        addresses: Arc<BTreeSet<IpAddr>>,
        /// The voter responds as usual but promises nothing.
        pre_vote: bool,
        /// Number of ownership changes known to the sender. Informational only.
        epoch: u64,
    },
    /// Grants the requested ttl, counted from now.
    Grant {
        group: VipName,
        round: Round,
        incarnation: HolderIncarnation,
        /// Addresses not granted because they are promised to another node for another group.
        #[serde(with = "address_set")]
        lacking: BTreeSet<IpAddr>,
        /// The highest epoch that the voter has seen for the group.
        epoch: u64,
    },
    /// Renews all promises to the sender. Equivalent to a [`LeaseMessage::Request`] for each group
    /// in the batch, with the addresses last requested.
    Renew {
        /// Used as the round of every group.
        round: Round,
        /// The membership with which the sender counts its majority.
        membership: MembershipId,
        ttl: Duration,
        /// Hash of the sender's leases.
        batch: BatchId,
    },
    /// The batch is renewed, counted from now.
    Renewed { round: Round },
    /// Nothing was renewed: the batch differs from the voter's promises, or a rule forbids it. The
    /// sender must renew each group separately.
    NotRenewed { round: Round },
    /// Refuses a request.
    Refuse {
        group: VipName,
        round: Round,
        incarnation: HolderIncarnation,
        why: RefusalReason,
        /// The highest epoch that the voter has seen for the group.
        epoch: u64,
    },
    /// The sender no longer answers for the VIP. Voids the promises of this and all earlier rounds.
    Release { group: VipName, round: Round, incarnation: HolderIncarnation },
    /// Tells the other candidates that the holder has released the group.
    HandOver {
        group: VipName,
        /// The successor that offered to take over. It requests first.
        first: Option<NodeId>,
    },
    /// Sent by a degraded holder to find a fitter candidate.
    Seek { group: VipName, fitness: Fitness },
    /// A fitter candidate's response to `Seek`. In a VRRP group, a BACKUP sends it to the other
    /// BACKUPs after a `HandOver`, with its priority as `fitness`.
    Offer { group: VipName, fitness: Fitness },
    /// Tells the other candidates the sender's state, for the fallback election. In a VRRP group, a
    /// BACKUP asks with `Probing`, and the MASTER responds with `Leased` and its priority as `fitness`.
    Advert { group: VipName, state: AdvertState, fitness: Fitness },
}

/// The sender's state in a [`LeaseMessage::Advert`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AdvertState {
    /// Holds the lease, so any fallback holder must release. Broadcast when the lease is won, and
    /// sent in response to `Fallback` and `Probing`.
    Leased,
    /// Holds the group in fallback mode. Sent every ttl/4.
    Fallback,
    /// Probing before it claims the group in fallback mode.
    Probing,
    /// Released its fallback hold (priority 0 in RFC 9568 §5.2.4).
    Released,
}

impl LeaseMessage {
    /// The group concerned, or `None` for batch messages.
    pub fn group(&self) -> Option<&VipName> {
        match self {
            LeaseMessage::Request { group, .. }
            | LeaseMessage::Grant { group, .. }
            | LeaseMessage::Refuse { group, .. }
            | LeaseMessage::Release { group, .. }
            | LeaseMessage::HandOver { group, .. }
            | LeaseMessage::Seek { group, .. }
            | LeaseMessage::Offer { group, .. }
            | LeaseMessage::Advert { group, .. } => Some(group),
            LeaseMessage::Renew { .. }
            | LeaseMessage::Renewed { .. }
            | LeaseMessage::NotRenewed { .. } => None,
        }
    }
}
