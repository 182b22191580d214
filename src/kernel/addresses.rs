//! The addresses of this machine: VIPs, and the agent's own.

pub(crate) mod error;
pub(crate) mod foreign_vip;
pub(crate) mod installed;
pub(crate) mod io;
pub mod own_address;
