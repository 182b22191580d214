//! Decides which director owns each VIP, and puts the VIP on its interface.
//!
//! - [`lease`] and [`vrrp`] are the two election protocols, as pure state machines.
//! - [`guard`] is the real-time process that runs them and supervises the worker.
//!
//! This crate must not depend on Raft or gossip: a failover must not wait for either.

pub mod guard;
pub mod lease;
pub mod vrrp;
