//! A director as seen by a NAT server's return path.

use lvs_model::{Lan, VipName};
use std::{collections::BTreeSet, net::IpAddr};

/// The facts that a director has gossiped about its interfaces and VIP groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DirectorLink {
    /// Its Ethernet interfaces.
    pub lans: Vec<Lan>,
    /// Its own addresses, without VIPs.
    pub addresses: BTreeSet<IpAddr>,
    /// The groups that it holds, or held when it was last reachable.
    pub holds: BTreeSet<VipName>,
    /// True if it is reachable and has not withdrawn.
    pub is_in_service: bool,
}

impl DirectorLink {
    /// Returns true if `address` is directly connected to one of its interfaces.
    pub fn reaches(&self, address: IpAddr) -> bool {
        self.lans.iter().flat_map(|lan| &lan.networks).any(|network| network.contains(address))
    }

    /// The MAC addresses that its frames may come from.
    pub fn macs(&self) -> BTreeSet<[u8; 6]> {
        self.lans.iter().map(|lan| lan.mac.0).collect()
    }
}
