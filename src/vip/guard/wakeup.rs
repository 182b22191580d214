//! The event loop's wakeup sources and shutdown state.

use super::io::{kernel_thread::Completion, socket::Incoming, worker::WorkerActivity};
use lvs_base::clock::BootInstant;

/// Progress of a graceful shutdown.
#[derive(Clone, Copy)]
pub(super) struct Stopping {
    /// VIPs are still held while other directors copy the connections.
    pub(super) is_preparing: bool,
    /// Deadline for that copy, and afterwards for the handover.
    pub(super) retired_by: BootInstant,
    /// The handover is over, and the worker was told to stop.
    pub(super) worker_stopping: bool,
}

pub(super) enum Wakeup {
    Deadline,
    Terminate,
    Reload,
    Worker(WorkerActivity),
    /// A helper thread completed a request.
    Kernel(Completion),
    /// Netlink reported interface or address changes.
    Network,
    /// A watched ARP or neighbour discovery frame arrived.
    Arp,
    /// A VRRP packet arrived.
    Vrrp,
    Datagram(Option<Incoming>),
}
