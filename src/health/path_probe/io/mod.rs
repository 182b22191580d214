//! Sends path probes and receives their replies.

pub mod reply_socket;
pub mod route;
