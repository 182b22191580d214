//! Decides which director owns each VIP, and puts the VIP on its interface.
//!
//! - [`lease`] is the default election: a director holds a VIP group while a majority of the Raft
//!   voters renews its lease. It includes the fallback mode for quorum loss.
//! - [`vrrp`] is the alternative, for groups shared with other routers such as keepalived.
//! - [`guard`] is the real-time process that runs both, changes addresses and supervises the
//!   worker. The two protocols are pure state machines; all I/O is here.
//!
//! This crate must not depend on Raft or gossip: a failover must not wait for either.

pub mod guard;
pub mod lease;
pub mod vrrp;
