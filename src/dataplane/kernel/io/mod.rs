//! The Linux implementation of the data plane, and the kernel access that other crates need.
//!
//! - `linux` implements `DataPlane` with the modules below.
//! - `ipvs` talks to IPVS over generic netlink and /proc.
//! - `address` is the rtnetlink client. `reply_routes`, `routing_entries`, `tunnels`,
//!   `virtual_links` and `vrf` use it for routes, rules and links, and `changes` follows events.
//! - `nft` writes the agent's nftables tables, and `fence` the ones that enforce leases.
//! - `bgp_links` hands VIPs to a routing daemon, and `arrivals` watches their traffic leave.
//! - `takeover` passes a running director between keepalived and the agent.
//! - `remnants` removes what a VIP leaves on its former holder, and `prompt` wakes its clients.
//! - `settings` sets and restores sysctls and other settings.

pub mod address;
mod arrivals;
mod bgp_links;
pub mod changes;
#[cfg(test)]
mod contract;
pub mod fence;
mod ipv4_routes;
mod ipv6_tables;
mod ipvs;
pub mod lans;
mod linux;
mod modules;
mod neighbours;
mod network;
mod nft;
mod own_address;
mod packet;
mod prompt;
mod records;
mod remnants;
mod reply_routes;
mod restrictions;
mod routing_entries;
mod secondaries;
mod settings;
mod sync_beacon;
mod sync_binding;
pub mod table_size;
pub mod takeover;
#[cfg(test)]
pub(crate) mod tests;
mod tunnels;
mod virtual_links;
mod vrf;

pub use arrivals::Arrivals;
pub use bgp_links::{
    BgpAddresses, RouteChoice, bgp_addresses, delete_bgp_links, set_bgp_addresses,
};
pub use ipv4_routes::{Ipv4Route, ipv4_routes};
pub use ipv6_tables::{ipv6_routes, own_ipv6_addresses};
pub use ipvs::{
    ImportResult, Ipvs, connections, connections_to, import_connections, load_modules,
    sample_connections, schedules_mid_stream,
};
#[cfg(feature = "testing")]
pub use ipvs::{frame, wire};
pub use linux::{Linux, capabilities};
pub use modules::Modules;
pub use neighbours::{arp_entries, gateways};
pub use network::{has_neighbours, is_own, is_unresolvable, node_network};
pub use nft::{
    Block, BlockReason, ConntrackState, Device, Firewall, Packet, Ruleset,
    conntrack::forget_untranslated,
    fields::protocol_byte,
    handover::{HandoverRules, HandoverTable},
    probe_bypass,
};
pub use own_address::{host_network, primary_name};
pub use packet::{
    ETH_P_ARP, ETH_P_IPV6, PacketSocket, arp_socket, hardware_address, link_address,
    neighbour_socket,
};
pub use prompt::{Ends, prompt};
pub use remnants::{MAX_REMNANTS, MovedVip, MovedVips, Remnants, VipUse};
pub use restrictions::{Restricted, Restriction};
pub use routing_entries::{add_routing_entry, remove_routing_entry, remove_stale_routing_entries};
pub use secondaries::PromoteSecondaries;
pub use settings::{arp_ignore, ipvs_sysctls};
pub use sync_beacon::{Beacon, BeaconSocket};
pub use virtual_links::{
    create_virtual_link, delete_stale_virtual_links, delete_virtual_link, is_virtual_link_intact,
    parent_index, virtual_link, virtual_link_name,
};
