//! Sends path probes and receives their replies.

pub(super) mod ingress;
pub(crate) mod reply_socket;
pub mod route;
