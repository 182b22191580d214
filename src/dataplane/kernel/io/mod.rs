//! Linux implementation: netlink, addresses, routes, sysctls and process capabilities.

pub mod address;
pub mod changes;
#[cfg(test)]
mod contract;
pub mod fence;
pub mod ipv6_tables;
pub mod ipvs;
pub mod lans;
mod linux;
pub mod modules;
pub mod neighbours;
pub mod network;
mod nft;
pub mod own_address;
pub mod packet;
mod reply_routes;
pub mod secondaries;
mod settings;
mod sync_beacon;
mod sync_binding;
pub mod table_size;
#[cfg(test)]
pub mod tests;
mod tunnels;
mod routing_entries;
pub mod virtual_links;

pub use ipvs::{ImportResult, connections_to, load_modules, sample_connections};
pub use ipvs::{Ipvs, connections};
pub use linux::{Linux, capabilities};
pub use nft::handover::{HandoverRules, HandoverTable};
pub use nft::{Firewall, probe_bypass};
pub use settings::ipvs_sysctls;
pub use sync_beacon::{Beacon, BeaconSocket};
