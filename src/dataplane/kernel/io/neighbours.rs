//! Looks up a neighbour's MAC address in the kernel's neighbour table.

use super::address::{AddressError, Addresses};
use lvs_model::Mac;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_REPLACE},
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage},
    },
};
use std::{io, net::IpAddr};

impl Addresses {
    /// Returns the MAC address of `address` on an interface. If it is unknown, starts resolution
    /// and returns `None`, so a later call may succeed.
    pub async fn neighbour(
        &self,
        index: u32,
        address: IpAddr,
    ) -> Result<Option<Mac>, AddressError> {
        let known =
            match self.request(RouteNetlinkMessage::GetNeighbour(message(index, address)), 0).await
            {
                Ok(known) => known,
                Err(unknown) if unknown.kind() == io::ErrorKind::NotFound => Vec::new(),
                Err(error) => return Err(AddressError::Neighbour(error)),
            };
        let mac = known.iter().find_map(|message| match message {
            RouteNetlinkMessage::NewNeighbour(neighbour) => mac_of(neighbour),
            _ => None,
        });
        if mac.is_none() {
            let mut wanted = message(index, address);
            wanted.header.flags = NeighbourFlags::Use;
            let requested = self
                .request(RouteNetlinkMessage::NewNeighbour(wanted), NLM_F_CREATE | NLM_F_REPLACE)
                .await;
            requested.map_err(AddressError::Neighbour)?;
        }
        Ok(mac)
    }
}

fn message(index: u32, address: IpAddr) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.ifindex = index;
    let (family, address) = match address {
        IpAddr::V4(address) => (AddressFamily::Inet, NeighbourAddress::Inet(address)),
        IpAddr::V6(address) => (AddressFamily::Inet6, NeighbourAddress::Inet6(address)),
    };
    message.header.family = family;
    message.attributes.push(NeighbourAttribute::Destination(address));
    message
}

/// Returns `None` while resolution is pending, or if it has failed.
fn mac_of(neighbour: &NeighbourMessage) -> Option<Mac> {
    neighbour.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::LinkLayerAddress(bytes) => bytes.as_slice().try_into().ok().map(Mac),
        _ => None,
    })
}
