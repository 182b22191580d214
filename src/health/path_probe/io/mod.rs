//! Sends path probes and receives their replies.

pub(crate) mod reply_socket;
pub mod route;
