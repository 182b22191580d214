//! Sends path probes and receives their replies.

pub mod ear;
pub mod way;
