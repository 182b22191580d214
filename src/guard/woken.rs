//! What wakes the guard's loop, and how far its shutting down is.

use super::io::{kernel_thread::Done, socket::Incoming, worker::WorkerDid};
use crate::clock::BootInstant;

/// Shutting down.
#[derive(Clone, Copy)]
pub(super) struct Stopping {
    /// The VIPs are still held, while other directors copy the connections.
    pub(super) is_preparing: bool,
    /// The end of that wait, or else the time by which the VIPs are to be handed over.
    pub(super) retired_by: BootInstant,
    /// They are, and the worker has been told.
    pub(super) worker_told: bool,
}

/// What woke the loop.
pub(super) enum Woken {
    Deadline,
    Terminate,
    Reload,
    Worker(WorkerDid),
    /// One of the guard's threads has done something.
    Kernel(Done),
    /// The kernel has something to say of interfaces or addresses.
    Network,
    /// Another machine says something by ARP, while somebody listens.
    Arp,
    /// A VRRP router says something, while this node is one.
    Vrrp,
    Datagram(Option<Incoming>),
}
