//! A lease request as the voter receives it.

use crate::lease::message::{HolderIncarnation, Round};
use lvs_model::{MembershipId, NodeId};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// The content of a `LeaseMessage::Request`, with its sender.
pub(super) struct LeaseRequest {
    pub from: NodeId,
    pub round: Round,
    pub incarnation: HolderIncarnation,
    pub membership: MembershipId,
    pub ttl: Duration,
    pub addresses: Arc<BTreeSet<IpAddr>>,
    pub pre_vote: bool,
    pub epoch: u64,
}
