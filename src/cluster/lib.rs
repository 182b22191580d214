//! Communication and membership between the nodes of a cluster.
//!
//! - [`gossip`] spreads each node's state and health check results (chitchat).
//! - [`directors`] says who holds a VIP group, and who could take it.
//! - [`rpc`] carries requests between nodes over mutual TLS.
//! - [`raft`] replicates the cluster state and selects the voters (openraft).
//! - [`replica`] checks and repairs this node's copy of that state.
//! - [`members`] bootstraps a cluster, admits and removes nodes, and renews certificates.

mod allowances;
pub mod directors;
#[cfg(feature = "testing")]
pub mod fixture;
pub mod gossip;
mod io;
pub mod members;
mod overrides;
pub mod raft;
pub mod replica;
pub mod rpc;

pub use overrides::settings_lacking_in;
