//! Bodies of requests and answers about which director holds a VIP group, and which node holds none.

use super::maintenance::ServerOfService;
use crate::model::{NodeName, VipName};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Asks to move VIP groups from their holder to another director.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SwitchoverRequest {
    /// Which group; `None`: all that the node holds that is asked.
    #[serde(default)]
    pub group: Option<VipName>,
    /// Where to; `None`: to the director that is fittest.
    #[serde(default)]
    pub to: Option<NodeName>,
    /// By VRRP, also where no other director would follow: then a router that is no member may.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// They have been moved.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SwitchoverAnswer {
    /// One after the other.
    pub moves: Vec<MovedGroup>,
}

/// A VIP group that went from one director to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MovedGroup {
    /// Which.
    pub group: VipName,
    /// Its former holder.
    pub from: NodeName,
    /// Its holder now; the same where the group was there already. `None`: `router`.
    pub to: Option<NodeName>,
    /// The address of the VRRP router that has taken it and is no member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub router: Option<IpAddr>,
    /// For how long nobody answered for it, in microseconds, as the former holder saw it on the VIP's network: from when it began to let go until it
    /// heard another machine announce one of its addresses, by ARP or neighbour discovery. `None`: it has heard none, as for a group with a MAC address of its own.
    pub outage_us: Option<u64>,
    /// Who confirms that it is there: the new holder, which says so itself, and the former one, where it has heard the announcement.
    pub confirmed_by: Vec<NodeName>,
    /// What became of its connections; `None`: a director could not count them soon.
    pub connections: Option<MovedConnections>,
}

/// The connections through a VIP group, by TCP and SCTP, when it moves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MovedConnections {
    /// So many are open through the former holder.
    pub open: u64,
    /// The number that the new holder knows beforehand. It copies the others after a planned move.
    /// `None` before a move without `[ipvs.sync]`: a planned move keeps them, a failover does not.
    pub known: Option<u64>,
    /// The number of connections in their handshake.
    pub opening: u64,
}

/// Asks who would hold a VIP group next.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WhichGroup {
    /// Which group.
    pub group: VipName,
}

/// The director that would hold a VIP group next, and what would become of the connections.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NextHolder {
    /// Which director.
    pub node: NodeName,
    /// The connections, if the group moved now.
    #[serde(flatten)]
    pub connections: MovedConnections,
}

/// Asks to empty a node and to keep it empty, or to have it back in service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeMaintenanceRequest {
    /// Which node; `None`: the one that is asked.
    #[serde(default)]
    pub node: Option<NodeName>,
    /// It is to be empty.
    pub on: bool,
    /// Also where nobody else could hold a VIP group of this node.
    #[serde(default)]
    pub force: bool,
}

/// The node is empty and stays so, or is back in service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeMaintenanceAnswer {
    /// Which.
    pub node: NodeName,
    /// It is in maintenance now.
    pub on: bool,
    /// The VIP groups that had to go.
    pub moves: Vec<MovedGroup>,
    /// Its real servers that get no new connections now, whoever drained them; at the end of maintenance those that were drained by it.
    pub servers: Vec<ServerOfService>,
    /// What clients notice of it, one line each.
    pub warnings: Vec<String>,
    /// Where it stands in the Raft log.
    pub log_index: u64,
}
