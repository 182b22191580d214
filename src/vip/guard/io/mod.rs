//! The guard's I/O: sockets, files, processes and timers.

pub(crate) mod address_thread;
pub(crate) mod announce;
pub mod arp_probe;
pub(crate) mod arp_watch;
pub(crate) mod channel;
mod child;
pub(crate) mod environment;
pub(crate) mod fence_thread;
pub(crate) mod kernel_thread;
pub(crate) mod lock;
pub(crate) mod mailbox;
pub mod notify;
pub(crate) mod outbox;
mod own_macs;
pub(crate) mod privilege;
mod routing;
pub mod runner;
pub(crate) mod socket;
pub(crate) mod sweep;
pub(crate) mod timer;
pub(crate) mod vip_file;
mod virtual_links;
pub(crate) mod vrrp_sockets;
pub(crate) mod watch;
pub(crate) mod worker;
pub(crate) mod workers;
