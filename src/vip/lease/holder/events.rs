//! Inputs, effects and public state of the holder state machine.

use crate::lease::message::LeaseMessage;
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, LeaseMembership, NodeId};
use std::{collections::BTreeSet, net::IpAddr};

/// An input of the holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HolderEvent {
    /// The effective Raft membership, from the worker.
    Membership(LeaseMembership),
    /// The group's candidates from the worker, best first.
    Candidates(Vec<NodeId>),
    /// The other directors that are known to run, from the worker.
    LivingDirectors(BTreeSet<NodeId>),
    /// The addresses to request: those configured for the group, plus any still on the interface
    /// for it.
    Addresses(BTreeSet<IpAddr>),
    /// True if this node holds some of the group's addresses under another group's lease. It then
    /// does not wait for better candidates.
    AwaitsTransfer(bool),
    /// True if this node is ready to forward. If not, the holder releases the group and hands over.
    Ready(bool),
    /// This node's fitness for the group. A degraded holder hands over to a fitter candidate.
    Fitness(Fitness),
    /// A message from a guard.
    Received { from: NodeId, message: LeaseMessage },
    /// [`HolderEffect::Install`] completed.
    Installed,
    /// [`HolderEffect::Remove`] or [`HolderEffect::HandOver`] completed.
    Removed,
    /// The kernel rejected [`HolderEffect::Install`].
    InstallFailed,
    /// Hand over to this candidate if it offers within `OFFERS_WITHIN_TTLS`.
    SwitchOver(NodeId),
    /// Release permanently and hand over: on shutdown, on `leave`, or when the group is deleted.
    Retire,
    /// The group and its addresses are no longer configured. The lease then expires instead of being
    /// released: a standby that has not heard of the change yet would take it.
    Deleted,
    /// Another lease of this node is being renewed. Renew this one too, unless it was just renewed.
    Renew,
    /// The local voter has promised the group to another node. Sent when a request is due and
    /// `Holder::may_pause` is true.
    Promised { to: NodeId, until: BootInstant },
    /// Such a promise has been released early.
    PromiseReleased,
    /// A deadline passed.
    Tick,
}

/// An action for the driver. The driver confirms every [`HolderEffect::Install`],
/// [`HolderEffect::Remove`] and [`HolderEffect::HandOver`] exactly once, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HolderEffect {
    /// Send a message. If `to` is this node, the driver passes it to the local voter.
    Send { to: NodeId, message: LeaseMessage },
    /// Add or refresh the addresses in `Holder::leased`, with a kernel lifetime that outlasts
    /// `until`. Confirm with [`HolderEvent::Installed`] or [`HolderEvent::InstallFailed`]. After
    /// `until` the driver must report failure instead of trying.
    Install {
        /// Lease expiry on this node's clock.
        until: BootInstant,
        /// True for a newly won lease: announce and report the VIP.
        fresh: bool,
        /// Informational only.
        epoch: u64,
    },
    /// The lease of the same addresses was extended. If their kernel lifetime ends earlier, refresh
    /// them and confirm as for [`HolderEffect::Install`].
    Extend {
        /// Lease expiry on this node's clock.
        until: BootInstant,
        epoch: u64,
    },
    /// The lease ends at `until`. Either treat this as [`HolderEffect::Remove`], or continue in
    /// fallback mode and call `Holder::on_continued`.
    Expire { until: BootInstant },
    /// Remove the VIP now. Retry until it is gone, then confirm with [`HolderEvent::Removed`].
    Remove {
        /// One-line reason for the log.
        why: &'static str,
    },
    /// Release gracefully: the VIP may stay on the interface briefly, provided that this node no
    /// longer answers for it. Confirm with [`HolderEvent::Removed`] once it is fenced or removed.
    HandOver {
        /// One-line reason for the log.
        why: &'static str,
        /// Remove the VIP if it is not fenced by this time, because the lease is about to expire.
        by: BootInstant,
    },
}

/// The holder's state as its driver sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HolderState {
    /// Not eligible or not ready.
    Idle,
    /// Trying to win the lease: waiting for its turn, or for responses.
    Requesting,
    Holding {
        /// Lease expiry on this node's clock.
        until: BootInstant,
        /// Informational only.
        epoch: u64,
    },
    /// Waiting for the driver to confirm the removal.
    Removing,
    /// Released permanently.
    Retired,
}
