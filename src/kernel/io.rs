//! The Linux implementation of the data plane, and the kernel access that other crates need.
//!
//! - `linux` implements `DataPlane` with the parts of [`super`].
//! - `modules` and `restrictions` find what the kernel lacks or withholds from this process.
//! - `processes` and `tcp_sockets` list other programs' state, within a `cpu_deadline`.
//! - `process_control` signals and starts processes for the commands.
//! - `replaced_keepalived` notices a keepalived that starts again after a takeover.
//! - `records` keeps the files that describe this boot's kernel settings.

#[cfg(test)]
pub(crate) mod contract;
pub mod cpu_deadline;
mod linux;
mod modules;
pub(crate) mod proc_table;
pub mod process_control;
pub mod processes;
pub(crate) mod records;
pub mod replaced_keepalived;
mod restrictions;
pub mod tcp_sockets;
#[cfg(test)]
pub(crate) mod tests;

pub use super::addresses::io::{
    address,
    neighbour_cache::{forget_former_holders, forget_taken},
    network::{has_neighbours, is_own, is_unresolvable, node_network},
    own_address::{host_network, primary_name},
    secondaries::PromoteSecondaries,
    table::{ALL_INTERFACES, ioctl_socket, own_ipv6_addresses, select_addresses},
};
pub use super::fence::io as fence;
pub use super::ipvs::io::{
    ImportResult, Ipvs, connections, connections_to, import_connections, inherited_connections,
    load_modules,
    relay_daemons::{RelayDaemons, RelayError},
    sample_connections, schedules_mid_stream, table_size, visit_connections,
};
pub use super::links::io::{
    arrivals::Arrivals,
    bonds, changes, lans,
    neighbours::arp_entries,
    offloads::cards_with_lro,
    packet::{
        ETH_P_ARP, ETH_P_IPV6, PacketSocket, arp_socket, hardware_address, link_address,
        neighbour_socket,
    },
    virtual_links::{
        attribute as link_attribute, create_virtual_link, delete_stale_virtual_links,
        delete_virtual_link, is_virtual_link_intact, links_by_mac, parent_index, virtual_link,
        virtual_link_name,
    },
};
pub use super::nftables::{
    Block, BlockReason, ConntrackState, Device, Firewall, NftError, Packet, Ruleset,
    conntrack::forget_untranslated,
    expr::protocol_byte,
    io::{install::remove as remove_nft_table, refusal_tables::RefusalTables},
    table::protocol as nft_protocol,
    tables::{
        handover::{HandoverRules, HandoverTable},
        probe_bypass,
        refusals::{RENEWAL_INTERVAL as REFUSAL_RENEWAL_INTERVAL, Refusals},
    },
};
pub use super::remnants::{
    MAX_REMNANTS, MovedVip, MovedVips, Remnants, VipUse,
    prompt::{Ends, PromptKind, prompt},
};
pub use super::routes::io::{
    bgp_links::{BgpAddresses, RouteChoice, bgp_addresses, delete_bgp_links, set_bgp_addresses},
    host_routes::{Ipv4Route, gateways, has_ipv4_default_route, ipv4_routes},
    routing_entries::{
        add_routing_entry, remove_routing_entries, remove_routing_entry,
        remove_stale_routing_entries,
    },
    table as route_table,
};
pub use super::sysctls::io::settings::{arp_ignore, ipvs_sysctls, ipvs_uses_conntrack};
#[cfg(feature = "testing")]
pub use super::{ipvs::wire, netlink::frame};
pub use linux::{Linux, capabilities};
pub use modules::Modules;
pub use proc_table::{read_proc_table, read_tcp_tables};
pub use restrictions::Restriction;
