//! Both ends of the script runner's socket.

pub(crate) mod client;
pub(super) mod server;
mod socket;
