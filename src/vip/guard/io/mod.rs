//! The guard's I/O: sockets, files, processes and timers.

pub mod address_thread;
pub mod announce;
pub mod arp_probe;
pub mod arp_watch;
pub mod channel;
mod child;
pub mod environment;
pub mod fence_thread;
pub mod kernel_thread;
pub mod lock;
pub mod mailbox;
pub mod notify;
pub mod outbox;
mod own_macs;
pub mod privilege;
pub mod routing;
pub mod runner;
pub mod socket;
pub mod sweep;
pub mod timer;
pub mod vip_file;
mod virtual_links;
pub mod vrrp_sockets;
pub mod watch;
pub mod worker;
pub mod workers;
