//! The kernel's forwarding state, and the loop that keeps it equal to the cluster configuration.
//!
//! - [`kernel`] reads and changes IPVS, addresses, routes, sysctls and nftables.
//! - [`reconcile`] computes the desired state, plans the steps to it and applies them. This is
//!   where a server that is down leaves the IPVS table.

pub mod kernel;
pub mod reconcile;
