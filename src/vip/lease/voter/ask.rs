//! A lease request as the voter receives it.

use lvs_model::{NodeId, MembershipId};
use crate::lease::message::{Life, Round};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// The content of a `LeaseMessage::Request`, with its sender.
pub(super) struct ReceivedAsk {
    pub from: NodeId,
    pub round: Round,
    pub life: Life,
    pub membership: MembershipId,
    pub ttl: Duration,
    pub addresses: Arc<BTreeSet<IpAddr>>,
    pub dry: bool,
    pub epoch: u64,
}
