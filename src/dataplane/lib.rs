//! The kernel's forwarding state, and the loop that keeps it equal to the cluster configuration.
//!
//! - [`kernel`] models IPVS services, addresses, routes and settings as plain data. Its `io` module
//!   reads and changes them on Linux, and holds the nftables tables and the lease fence.
//! - [`reconcile`] computes the desired state, plans the steps to it and applies them. A server
//!   that is down leaves the IPVS table in `reconcile/desired/decide.rs`.
//!
//! Only the `io` modules and the reconcile task do I/O. See docs/internals/dataplane.md.

pub mod kernel;
pub mod reconcile;
