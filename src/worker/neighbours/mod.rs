//! Detects hosts and gateways that disagree about who holds a VIP.
//!
//! A few members probe each VIP by ARP or neighbour discovery, and the holder tests its gateways'
//! caches. While they disagree, the holder re-announces the VIP. Only disagreements are gossiped.
//! The guard holds and announces VIPs independently of all this.

mod again;
mod askers;
mod asking;
mod caches;
pub mod disagreement;
mod io;
mod seen;
mod task;
mod turn;

pub use seen::{Holder, holders, owner};
pub use task::{NeighbourInputs, start};
