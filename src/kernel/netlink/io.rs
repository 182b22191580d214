//! Sends netlink requests.

pub(crate) mod dump;
pub(crate) mod exchange;
pub(crate) mod socket;
