//! A director as a real server's return path needs to know it.

use crate::model::{Lan, VipName};
use std::{collections::BTreeSet, net::IpAddr};

/// The facts that a director has gossiped about its interfaces and VIP groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DirectorLink {
    /// Its Ethernet interfaces.
    pub lans: Vec<Lan>,
    /// Its own addresses, without VIPs.
    pub addresses: BTreeSet<IpAddr>,
    /// The groups that it holds, or held when it was last heard.
    pub holds: BTreeSet<VipName>,
    /// Whether it is heard and has not withdrawn.
    pub is_in_service: bool,
}

impl DirectorLink {
    /// Whether it reaches an address over one of these interfaces, without a router.
    pub fn reaches(&self, address: IpAddr) -> bool {
        self.lans.iter().flat_map(|lan| &lan.networks).any(|network| network.contains(address))
    }

    /// The Ethernet addresses that its frames may come from.
    pub fn macs(&self) -> BTreeSet<[u8; 6]> {
        self.lans.iter().map(|lan| lan.mac.0).collect()
    }
}
