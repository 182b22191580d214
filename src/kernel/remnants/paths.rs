//! Tells whether a peer may still reach this machine at an address that has moved away.

use crate::{
    addresses::io::{
        address::{Addresses, InstalledAddress, interface_index},
        network::is_own,
    },
    routes::io::table::{next_hops, route_to},
};
use std::{collections::BTreeMap, io, net::IpAddr};

pub(super) struct Paths {
    installed: Vec<InstalledAddress>,
    /// The interface of the route to each peer that was looked up.
    routes: BTreeMap<IpAddr, Option<u32>>,
}

impl Paths {
    pub async fn read() -> io::Result<Self> {
        let netlink = Addresses::open().map_err(io::Error::other)?;
        let installed = netlink.list().await.map_err(io::Error::other)?;
        Ok(Self { installed, routes: BTreeMap::new() })
    }

    pub fn is_local(&self, address: IpAddr) -> bool {
        self.installed.iter().any(|own| own.address == address)
    }

    /// True if the peer lies beyond the VIP's interface, so that its packets go to the holder.
    /// Those of a local program, a container or a network behind this machine still come here.
    pub async fn leads_to_holder(&mut self, peer: IpAddr, vip: IpAddr, interface: &str) -> bool {
        let route = match self.routes.get(&peer) {
            Some(known) => *known,
            None => {
                // There may be many thousands of peers.
                tokio::task::yield_now().await;
                route_to(peer, None).and_then(|route| Some(next_hops(&route).first()?.0))
            }
        };
        self.routes.insert(peer, route);
        let Some(index) = route else { return false };
        self.installed.iter().any(|own| own.index == index && is_own(own) && own.is_in_network(vip))
            || interface_index(interface).is_ok_and(|configured| configured == index)
    }
}
