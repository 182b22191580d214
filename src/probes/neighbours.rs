//! Detects hosts and gateways that disagree about who holds a VIP.
//!
//! A few members probe each VIP by ARP or neighbour discovery, and the holder tests its gateways'
//! caches. While they disagree, the holder re-announces the VIP. Only disagreements are gossiped.
//! The guard holds and announces VIPs independently of all this.

mod arp_probes;
pub(crate) mod disagreement;
mod duplicate_hosts;
mod gateway_caches;
mod io;
mod lookup;
mod partitions;
mod probers;
mod reannounce;
mod schedule;
mod task;

pub use io::network_replies::remove_network_replies;
pub use lookup::address_on_link;
pub use lookup::owner;
pub use task::{NeighbourInputs, start};
