//! Saves the addresses that a takeover may remove, and adds them again for an undo.

use lvs_kernel::io::{
    ALL_INTERFACES,
    address::{AddressError, Addresses, InstalledAddress, host_address, interface_index},
    select_addresses,
};
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressAttribute, AddressFlags, AddressMessage},
    },
};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};

/// An address as its owner added it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SavedAddress {
    interface: String,
    address: IpAddr,
    prefix: u8,
    scope: u8,
    flags: u32,
    label: Option<String>,
    broadcast: Option<Ipv4Addr>,
}

impl SavedAddress {
    pub fn read(is_wanted: impl Fn(&InstalledAddress) -> bool) -> Result<Vec<Self>, AddressError> {
        select_addresses(ALL_INTERFACES, |found, message| {
            is_wanted(&found).then(|| Self::new(found, message))
        })
    }

    fn new(found: InstalledAddress, message: AddressMessage) -> Self {
        let InstalledAddress { interface, address, prefix, .. } = found;
        let scope = message.header.scope.into();
        let mut saved =
            Self { interface, address, prefix, scope, flags: 0, label: None, broadcast: None };
        for attribute in message.attributes {
            match attribute {
                AddressAttribute::Flags(flags) => saved.flags = flags.bits(),
                AddressAttribute::Label(label) => saved.label = Some(label),
                AddressAttribute::Broadcast(broadcast) => saved.broadcast = Some(broadcast),
                _ => {}
            }
        }
        saved
    }

    /// Adds the address unless it is present.
    pub async fn restore(&self, netlink: &Addresses) -> Result<(), AddressError> {
        let Self { interface, address, .. } = self;
        let mut message = host_address(interface_index(interface)?, *address);
        message.header.prefix_len = self.prefix;
        message.header.scope = self.scope.into();
        message.attributes.push(AddressAttribute::Address(*address));
        message
            .attributes
            .push(AddressAttribute::Flags(AddressFlags::from_bits_retain(self.flags)));
        message.attributes.extend(self.label.clone().map(AddressAttribute::Label));
        message.attributes.extend(self.broadcast.map(AddressAttribute::Broadcast));
        let request = RouteNetlinkMessage::NewAddress(message);
        match netlink.request(request, NLM_F_CREATE | NLM_F_EXCL).await {
            Err(source) if source.raw_os_error() != Some(libc::EEXIST) => {
                let what = format!("restore {address} on {interface}");
                Err(AddressError::Kernel { what, interface: interface.clone(), source })
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }
}
