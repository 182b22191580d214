//! Kernel changes for passing a running director between keepalived and the agent.

mod addresses;
mod advertisements;
mod routes;
mod saved_address;
mod virtual_routing;

pub use addresses::{AddressForm, make_permanent};
pub use advertisements::{VrrpPacket, VrrpTap};
pub use routes::{Heir, Routes};
pub use saved_address::SavedAddress;
pub use virtual_routing::remove_keepalived_routing;

use lvs_kernel::{
    Family,
    io::{
        NftError,
        address::{AddressError, Addresses, interface_index},
        delete_virtual_link, link_attribute, links_by_mac, nft_protocol, remove_nft_table,
    },
};
use lvs_model::VipGroup;

/// `RTPROT_KEEPALIVED`
const KEEPALIVED_PROTOCOL: u8 = 18;
/// The default name of keepalived's nftables table, in the families `ip` and `ip6`.
const KEEPALIVED_TABLE: &str = "keepalived";

/// Deletes keepalived's macvlan link for a group's virtual MAC, with its VIPs. An interface cannot
/// have two links with one address.
pub async fn delete_keepalived_link(
    netlink: &Addresses,
    group: &VipGroup,
) -> Result<(), AddressError> {
    let Some(mac) = group.virtual_mac() else { return Ok(()) };
    for name in links_by_mac(|found| found == mac)? {
        // A router on another network may have the same ID, and so the same MAC address.
        if is_over(&name, &group.interface) {
            delete_virtual_link(netlink, &name).await?;
        }
    }
    Ok(())
}

/// If `interface` is a macvlan link itself, the kernel attaches `link` to the one below both.
fn is_over(link: &str, interface: &str) -> bool {
    let below = link_attribute(link, "iflink");
    let is_vlan = link_attribute(interface, "uevent").contains("DEVTYPE=vlan");
    interface_index(interface).is_ok_and(|index| index.to_string() == below)
        || !is_vlan && link_attribute(interface, "iflink") == below
}

/// Removes the nftables rules with which keepalived implements `no_accept` and virtual MACs.
pub fn remove_keepalived_tables() -> Result<(), NftError> {
    remove_nft_table(nft_protocol(Family::V4), KEEPALIVED_TABLE)?;
    remove_nft_table(nft_protocol(Family::V6), KEEPALIVED_TABLE)
}
