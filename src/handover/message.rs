//! The RPCs that directors exchange about connections.

use lvs_cluster::rpc::{Method, Rpc};
use lvs_kernel::{Completeness, io::Ends};
use lvs_model::{NodeName, VipName};
use lvs_queries::PackedConnections;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Handover {
    /// Answered at once, with [`HandoverAnswer::Running`].
    Ping,
    /// These groups are about to move to the receiver: copy their connections.
    Prepare { from: NodeName, groups: BTreeSet<VipName> },
    /// Keeps the numbers of the later variants.
    Unused,
    /// Asks which groups the receiver holds or has just released.
    Tenures,
    /// These connections ended on the sender. Whoever holds their VIP should prompt the peers.
    Stranded(Vec<Ends>),
    /// Lists the connections of these groups, whether or not the receiver still holds them.
    List { groups: BTreeSet<VipName>, extent: Extent },
    /// Sync entries of the sender's kernel. Earlier ones of the groups in `lost` are missing.
    Relay {
        #[serde(with = "serde_bytes")]
        entries: Vec<u8>,
        lost: BTreeSet<VipName>,
    },
}

/// How much of a large table is listed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Extent {
    /// As much as the kernel lists within a fraction of a second.
    Quick,
    /// As much as fits one answer.
    Whole,
    /// The same, after the move. The former holder may stop once it has answered.
    Final,
    /// The same for a director that the relay has kept up to date, which needs less.
    FinalAfterRelay,
}

impl Extent {
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Final | Self::FinalAfterRelay)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum HandoverAnswer {
    Running {
        /// Always false. The previous release otherwise expects beacons beside multicast sync.
        sends_beacons: bool,
    },
    Prepared,
    /// Keeps the numbers of the later variants.
    Unused,
    Tenures {
        held: BTreeSet<VipName>,
        released: BTreeSet<VipName>,
    },
    List(PackedConnections, Completeness),
}

impl Rpc for Handover {
    const METHOD: Method = Method::Handover;
    type Response = Result<HandoverAnswer, String>;
}
