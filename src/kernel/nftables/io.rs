//! The nfnetlink socket, the tables in the kernel, and the watchers of other programs' changes.

pub(crate) mod firewall_watch;
pub(crate) mod install;
pub(crate) mod own_tables;
pub(crate) mod refusal_tables;
pub(crate) mod socket;
pub(crate) mod transactions;
