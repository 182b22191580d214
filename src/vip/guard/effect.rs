//! Effects of `Groups`, which the executor applies.

use super::{
    arp_budget::Urgency,
    placement::{Placement, VirtualLink},
};
use crate::{
    lease::LeaseMessage,
    vrrp::{ChecksumForm, Trailer},
};
use lvs_base::clock::BootInstant;
use lvs_kernel::{RoutingEntry, fence::Packets};
use lvs_model::{AddressOptions, NodeId, VipName, vrrp_router::Advertisement};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// The mechanism by which this node holds a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HeldBy {
    /// A majority of the voters granted a lease.
    Lease,
    /// No majority responds, and no reachable director holds the group.
    Fallback,
    /// Its virtual router is MASTER.
    Vrrp,
}

/// An action requested by a group.
#[derive(Debug)]
pub enum GroupEffect {
    Send(NodeId, LeaseMessage),
    Effect(GuardEffect),
}

/// An action for the driver. Effects are applied in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GuardEffect {
    /// Send a lease message.
    Send { to: SocketAddr, message: LeaseMessage },
    /// Add or refresh addresses for the duration of the lease. Emitted on a renewal only if their
    /// kernel lifetime would end too early.
    Install {
        group: VipName,
        places: BTreeSet<Placement>,
        /// The options of those that are not plain host addresses.
        options: BTreeMap<IpAddr, AddressOptions>,
        /// The virtual MAC link for the addresses on the group's interface, if any.
        link: Option<VirtualLink>,
        /// Addresses that should already be present. A missing one was removed by another program.
        kept: BTreeSet<Placement>,
        /// Addresses that have left the group and must be removed.
        stale: BTreeSet<Placement>,
        /// Lease expiry on this node's clock.
        until: BootInstant,
        /// True for the first installation after winning the group.
        fresh: bool,
        epoch: u64,
        by: HeldBy,
        /// Treatment of packets after the lease expires.
        packets: Packets,
        /// Routes and rules to install with the addresses.
        routing: BTreeSet<RoutingEntry>,
    },
    /// Renew the kernel fence for all installed addresses. New addresses get their expiry from
    /// [`GuardEffect::Install`].
    Extend {
        /// The earliest expiry of all leases.
        until: BootInstant,
    },
    /// Remove addresses now.
    Remove {
        group: VipName,
        places: BTreeSet<Placement>,
        /// One-line reason for the log.
        why: &'static str,
        /// The epoch that ends, or `None` for a precautionary removal of a group that was not held.
        epoch: Option<u64>,
    },
    /// Close the fence for ARP and neighbour discovery and stop announcing, but keep forwarding
    /// packets. Confirm with `GroupEvent::Closed` or `GroupEvent::Unfenced`.
    Close { group: VipName, places: BTreeSet<Placement> },
    /// Probe for other owners of these addresses. Report `GroupEvent::ProbeFailed` if that fails or
    /// there is nothing to probe, and `GroupEvent::ProbeHeldBack` if a needed probe must wait.
    Probe {
        group: VipName,
        urgency: Urgency,
        /// Addresses by interface.
        vips: BTreeMap<String, Vec<IpAddr>>,
    },
    /// Ask other hosts on these VIPs' networks for any response. Report their frames with
    /// `GroupEvent::Heard`, and `GroupEvent::Unsolicited` where nobody was asked.
    Solicit {
        /// Addresses by interface.
        vips: BTreeMap<String, Vec<IpAddr>>,
        /// The requests may name these VIPs as their sender.
        as_holder: bool,
    },
    /// Send a VRRP advertisement. Report `GroupEvent::AdvertFailed` if that fails.
    Advertise {
        group: VipName,
        interface: String,
        source: IpAddr,
        to: Vec<IpAddr>,
        advertisement: Advertisement,
        /// The signature, if any.
        trailer: Option<Trailer>,
        checksum: ChecksumForm,
    },
    /// Announce the VIPs by gratuitous ARP or neighbour advertisement.
    Announce { group: VipName, places: BTreeSet<Placement> },
}

impl GuardEffect {
    /// Returns true for effects of ordinary renewals, which change no reported state.
    pub fn is_routine(&self) -> bool {
        match self {
            GuardEffect::Send { .. }
            | GuardEffect::Extend { .. }
            | GuardEffect::Probe { .. }
            | GuardEffect::Solicit { .. }
            | GuardEffect::Advertise { .. } => true,
            GuardEffect::Install { .. }
            | GuardEffect::Remove { .. }
            | GuardEffect::Close { .. }
            | GuardEffect::Announce { .. } => false,
        }
    }
}
