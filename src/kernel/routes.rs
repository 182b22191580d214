//! Routes and policy rules: those that follow a VIP, and the return path of a server behind NAT.

pub(crate) mod io;
pub(crate) mod route;
pub(crate) mod routing_entry;
