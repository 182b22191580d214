//! The inputs of `Groups`.

use crate::{
    guard::{
        clock_rates::OwnClock, group_state::ReceivedAdvertisement, placement::Placement,
        protocol::GroupSpec,
    },
    lease::{ArpKind, LeaseMessage},
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, HoldBlockers, LeaseMembership, NodeId, TimingProfile, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The current time on both clocks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Moment {
    /// Boot-time clock, for all lease decisions.
    pub now: BootInstant,
    /// Unix time, for reports, VRRP signatures and initial round numbers.
    pub unix: Duration,
}

/// An input of `Groups`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GroupEvent {
    /// The effective Raft membership, from the worker.
    Membership(LeaseMembership),
    /// The lease address of every member, from the worker.
    Members(BTreeMap<NodeId, SocketAddr>),
    /// The other directors that are known to run, from the worker.
    LivingDirectors(BTreeSet<NodeId>),
    /// All VIP groups, from the worker.
    Groups(Vec<GroupSpec>),
    /// VRRP groups in the next `Groups` whose addresses keepalived has left on this machine.
    Adopt(BTreeSet<VipName>),
    /// True if the kernel has the cluster configuration, from the worker.
    Ready(bool),
    /// This node's fitness per group, from the worker. Groups that are not listed are fully fit.
    Fitness(BTreeMap<VipName, Fitness>),
    /// The worker has ended. The next one sends `Ready` when it has started.
    WorkerExited,
    /// True if a worker is running or was recently. Without one, this node is the last resort.
    WorkerAlive(bool),
    /// The eligible groups whose interface is unusable, with the reasons.
    Links(HoldBlockers),
    /// The state of the local clock.
    Clock(OwnClock),
    /// A group's addresses are missing, or neighbours may have forgotten them.
    NeedsRestore(VipName),
    /// A datagram from another guard.
    Received {
        from: NodeId,
        /// The address for responses.
        source: SocketAddr,
        messages: Vec<LeaseMessage>,
    },
    /// `Effect::Probe` failed, so other owners of the group cannot be detected.
    ProbeFailed(VipName),
    /// The ARP budget has no room for a needed `Effect::Probe`.
    ProbeHeldBack(VipName),
    /// Another host's frame for an address in `Groups::arp_interest`.
    Arp(VipName, ArpKind),
    /// Any frame of another host arrived on these interfaces of `Groups::arp_interest`.
    Heard(BTreeSet<String>),
    /// `Effect::Solicit` did not test these interfaces, so their silence means nothing.
    Unsolicited {
        /// Nobody can be asked there.
        failed: BTreeSet<String>,
        /// The ARP budget has no room now.
        held_back: BTreeSet<String>,
    },
    /// The cluster's timing profile, from the worker.
    Timing(TimingProfile),
    /// The source address for each VRRP group.
    VrrpSources(VrrpSources),
    /// The part of `Groups::vrrp_interest` on which advertisements can now be received.
    VrrpListeners(VrrpInterest),
    /// An advertisement from another router.
    VrrpReceived(ReceivedAdvertisement),
    /// `Effect::Advertise` failed.
    AdvertFailed {
        group: VipName,
        /// The failed destinations.
        to: Vec<IpAddr>,
        /// The kernel's error.
        why: String,
    },
    /// `Effect::Install` completed.
    Installed {
        group: VipName,
        /// The kernel keeps the addresses at least until then.
        valid_until: BootInstant,
        /// Stale addresses that could not be removed.
        left: BTreeSet<Placement>,
    },
    /// The lease expired before `Effect::Install` ran.
    InstallExpired(VipName),
    /// `Effect::Install` failed.
    InstallFailed {
        group: VipName,
        /// The kernel's error.
        why: String,
    },
    /// `Effect::Remove` completed.
    Removed(VipName),
    /// `Effect::Remove` failed.
    RemovalFailed(VipName),
    /// `Effect::Close` completed.
    Closed(VipName),
    /// The kernel fence is unavailable, so nothing is closed.
    Unfenced,
    /// An operator requested a switchover.
    SwitchOver { group: VipName, to: NodeId },
    /// Release every group until [`GroupEvent::Resume`]: on shutdown, leave or withdrawal. The
    /// voter keeps running.
    RetireAll,
    /// A worker sent `Hello` after [`GroupEvent::RetireAll`].
    Resume,
    /// A deadline passed.
    Tick,
}

/// The addresses to watch by ARP or neighbour discovery: interface, address, group.
pub type ArpInterest = BTreeMap<String, BTreeMap<IpAddr, VipName>>;

/// The interfaces on which to listen for advertisements, each with a flag for IPv4.
pub type VrrpInterest = BTreeSet<(String, bool)>;

/// The source address of each VRRP group. Groups whose interface has none are absent.
pub type VrrpSources = BTreeMap<VipName, IpAddr>;
