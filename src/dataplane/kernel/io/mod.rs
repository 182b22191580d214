//! Linux implementation: netlink, addresses, routes, sysctls and process capabilities.

pub mod address;
pub mod changes;
#[cfg(test)]
mod contract;
pub mod fence;
mod ipv6_tables;
pub mod ipvs;
pub mod lans;
mod linux;
mod modules;
mod neighbours;
mod network;
mod nft;
mod own_address;
mod packet;
mod reply_routes;
mod routing_entries;
mod secondaries;
mod settings;
mod sync_beacon;
mod sync_binding;
pub mod table_size;
#[cfg(test)]
pub(crate) mod tests;
mod tunnels;
mod virtual_links;

pub use ipv6_tables::{ipv6_routes, own_ipv6_addresses};
pub use ipvs::{ImportResult, Ipvs, connections, connections_to, load_modules, sample_connections};
pub use linux::{Linux, capabilities};
pub use modules::Modules;
pub use network::{is_own, is_unresolvable};
pub use nft::{
    Firewall,
    handover::{HandoverRules, HandoverTable},
    probe_bypass,
};
pub use own_address::primary_name;
pub use packet::{
    ETH_P_ARP, ETH_P_IPV6, PacketSocket, arp_socket, hardware_address, link_address,
    neighbour_socket,
};
pub use secondaries::PromoteSecondaries;
pub use settings::ipvs_sysctls;
pub use sync_beacon::{Beacon, BeaconSocket};
pub use virtual_links::{parent_index, virtual_link};
