//! Inputs and effects of the fallback state machine.

use crate::lease::message::AdvertState;
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};

/// State of the lease side, passed with every event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FallbackContext {
    /// This node's fitness, or `None` if it may not hold the group in fallback mode.
    pub eligible: Option<Fitness>,
    pub lease: LeaseSide,
    /// Time since which no majority has responded to lease requests.
    pub unanswered_since: Option<BootInstant>,
    /// True if a majority has responded at least once.
    pub was_answered: bool,
    /// The end of the wait for a silent lease holder.
    pub waits_until: Option<BootInstant>,
}

/// State of this node's `Holder`, as far as fallback is concerned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseSide {
    /// Removing the VIP, or retired: nothing may be added.
    Busy,
    /// Does not hold the lease.
    Free,
    /// Holds the lease.
    Holds,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FallbackEvent {
    /// An advert from another candidate.
    Advert { from: NodeId, state: AdvertState, fitness: Fitness },
    /// A frame from another host on the VIP's interface.
    Arp(ArpKind),
    /// [`FallbackEffect::Probe`] could not be sent.
    ProbeFailed,
    /// The kernel rejected the VIP.
    InstallFailed,
    /// [`FallbackEffect::Remove`] completed.
    Removed,
    /// A deadline passed, or the context may have changed.
    Tick,
}

/// Meaning of another host's ARP or neighbour discovery frame for a VIP.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ArpKind {
    /// The sender owns the VIP.
    Claim,
    /// The sender probes for the VIP, without a source address.
    Probe,
}

/// An action for the driver. Effects are applied in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FallbackEffect {
    /// Send an advert to another candidate.
    Send { to: NodeId, state: AdvertState },
    /// Probe for other owners of the VIPs.
    Probe {
        /// Probe every address, rather than the next one in rotation.
        all: bool,
    },
    /// Ask other hosts on the VIP's network for any response. Report their frames with
    /// `Fallback::heard`.
    Solicit,
    /// Re-announce the VIP. Another director answered for it and is now releasing it, but clients
    /// may have cached that director's MAC.
    Announce,
    /// Add or keep the VIP until `until`. It expires in the kernel, like a leased address.
    Hold {
        until: BootInstant,
        /// True if the VIP was not held before.
        fresh: bool,
    },
    /// Remove the VIP and confirm with [`FallbackEvent::Removed`].
    Remove {
        /// One-line reason for the log.
        why: &'static str,
    },
}
