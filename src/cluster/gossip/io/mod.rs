//! Socket I/O for gossip.

pub mod transport;
