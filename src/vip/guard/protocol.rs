//! Messages between guard and worker: one length-prefixed bincode frame each, over a socket pair.

use super::{placement::Placement, problem::GuardProblem};
use lvs_kernel::fence::Packets;
use lvs_model::{
    Fitness, HoldBlockers, LeaseMembership, Mac, NodeId, Ownership, PublicKey, TimingProfile,
    VipGroup, VipName, VrrpPriority, state::security::KeyRing,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};
use zeroize::Zeroizing;

/// Version of all messages between guard, worker and script runner. Increment it with every change:
/// after a package upgrade, the running guard starts the new binary.
pub const GUARD_CHANNEL: u32 = 22;
/// Exit status of a worker whose guard has a different channel version (`EX_PROTOCOL` in
/// sysexits.h). It is the only signal that any two builds share.
pub const OTHER_BUILD: u8 = 76;

/// A VIP group's configuration for the guard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupSpec {
    pub group: VipGroup,
    /// Eligible directors, best first. The voter grants only to them, and this node requests only
    /// if listed.
    pub candidates: Vec<NodeId>,
    /// Treatment of packets if the lease expires before the guard removes the VIP.
    pub packets: Packets,
    /// True if this node is a real server of the group, and so has the VIPs without answering ARP
    /// for them.
    pub is_silent: bool,
    /// True if this node is a NAT server, whose responses may have a VIP as their gateway. Linux
    /// ignores the gateway of a route that is added while it is a local address.
    pub may_be_gateway: bool,
    /// This node's priority, for a VRRP group.
    pub priority: VrrpPriority,
    /// The part of that priority which is no reason to preempt the present MASTER.
    pub head_start: u8,
    /// How long a silent lease holder is awaited, from its last renewal.
    pub failover_wait: std::time::Duration,
}

impl GroupSpec {
    /// Returns true if the group has this address on this interface.
    pub fn has_place(&self, (interface, address): &Placement) -> bool {
        self.group.addresses.contains(address) && self.group.interface_of(*address) == interface
    }

    /// Returns true if silence on the networks of its VIPs counts against this node.
    pub fn needs_reception(&self) -> bool {
        !self.group.addresses.is_empty()
            && !self.group.vrrp.as_ref().is_some_and(|instance| instance.dont_track_primary)
    }
}

/// A PKCS#8 private key, zeroed on drop and redacted in `Debug`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Pkcs8(pub Zeroizing<Vec<u8>>);

impl fmt::Debug for Pkcs8 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// An address change by another program that the guard has reverted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AddressDrift {
    /// The corrective action.
    pub step: String,
    /// The state that was found.
    pub found: String,
}

/// The ARP requests that the worker may send now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ArpGrant {
    pub frames: usize,
    /// An address of the interface that is not a VIP.
    pub sender: Option<Ipv4Addr>,
}

/// What the guard holds, and what keeps it from holding more.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct OwnershipReport {
    pub ownership: Ownership,
    /// Like `ownership`, but without the releases that end within a group's failover wait.
    pub tenures: Ownership,
    pub blockers: HoldBlockers,
    /// The interfaces on which other hosts have stopped responding.
    pub silent: BTreeSet<String>,
    pub fence_error: Option<String>,
}

/// From worker to guard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ToGuard {
    /// The node's identity and timing profile. The first message of a worker in a cluster.
    Hello {
        id: NodeId,
        /// Part of every datagram's header.
        cluster_id: String,
        timing: TimingProfile,
        /// Signs this node's datagrams.
        node_key: Pkcs8,
    },
    /// The keys for lease datagrams. Sent after `Hello` and on every change.
    PeerKeys {
        /// Gossip keys.
        keyring: KeyRing,
        /// Every member's guard address and key.
        members: BTreeMap<NodeId, (SocketAddr, PublicKey)>,
    },
    /// The effective Raft membership. Sent before the entry, truncation or snapshot that sets it is
    /// reported as stored. Acknowledged with [`ToWorker::MembershipKnown`].
    Membership(LeaseMembership),
    /// All VIP groups. A group that is no longer listed is released.
    Groups(Vec<GroupSpec>),
    /// True if the kernel has the configuration, so that this director may hold VIPs. Sent on every
    /// change.
    Ready(bool),
    /// This director's fitness per group, sent on every change. Groups that are not listed are
    /// fully fit.
    Fitness(BTreeMap<VipName, Fitness>),
    /// Re-announce those of these groups that are held, because neighbours send their traffic
    /// elsewhere.
    Announce(BTreeSet<VipName>),
    /// Hand a held group to another director. [`ToWorker::SwitchedOver`] follows once that director
    /// announces it.
    SwitchOver { group: VipName, to: NodeId },
    /// Heartbeat, sent every [`HEARTBEAT_INTERVAL`]. A worker that is silent for
    /// [`HEARTBEAT_TIMEOUT`] is restarted, and its successors get a longer timeout.
    Beat,
    /// The node leaves the cluster: release and remove everything, then send
    /// [`ToWorker::Released`].
    Leave,
    /// The reason why this node cannot start as a member, for the service manager. `None` once it
    /// has started.
    NotStarted(Option<String>),
    /// An operator withdraws the node: release everything until this guard exits, then send
    /// [`ToWorker::Released`]. The node stays a member and keeps voting.
    Withdraw,
    /// Response to [`ToWorker::AboutToStop`]: the other directors have copied the connections.
    MayStop,
    /// keepalived was MASTER of these groups on this machine until now. Sent before the first
    /// [`ToGuard::Groups`], so that their addresses stay in place.
    Adopt(BTreeSet<VipName>),
    /// The cluster's timing profile has changed. The guard grants no lease that is too long for it
    /// from [`TIMING_SPREAD`] on.
    Timing(TimingProfile),
    /// The other directors that are known to run, sent on every change. A single voter is not
    /// believed that any other node holds a group.
    LivingDirectors(BTreeSet<NodeId>),
    /// The guard's part of agent.toml. Sent by each worker, and after a reload.
    Settings { log: String, unit_stop_time: std::time::Duration, arp_limit: Option<u16> },
    /// Asks for room in the ARP budget of the interface with this index. Answered with
    /// [`ToWorker::ArpGranted`]. `new_vips` counts the IPv4 VIPs that a planned change adds.
    ArpFrames { interface: u32, wanted: u16, new_vips: usize },
    /// Machines that answer for a leased address and are no directors, sent on every change.
    /// Fallback mode does not yield to them.
    DuplicateHosts(BTreeSet<(IpAddr, Mac)>),
}

/// From guard to worker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ToWorker {
    /// The voter has the membership with this id.
    MembershipKnown(lvs_model::MembershipId),
    /// The guard's current problems. Sent on every change and after `Hello`.
    Problems(Vec<GuardProblem>),
    /// Sent on every change and after `Hello`.
    Ownership(OwnershipReport),
    /// The guard reverted an address change. Sent once, and only after `Hello`.
    Drift(AddressDrift),
    /// Another machine announced a group that was being switched over.
    SwitchedOver {
        group: VipName,
        /// The ARP gap: time since this guard stopped answering for the group.
        gap: std::time::Duration,
    },
    /// Response to [`ToGuard::Leave`] and [`ToGuard::Withdraw`].
    Released,
    /// The guard is shutting down (SIGTERM). Exit within [`WORKER_STOP_TIMEOUT`], plus three
    /// leases to pass on the vote of a pair.
    Stop,
    /// The guard got SIGHUP: reload agent.toml and the files that it names.
    Reload,
    /// The guard will release its VIPs on [`ToGuard::MayStop`], or after [`PREPARE_STOP`].
    AboutToStop,
    /// Response to [`ToGuard::ArpFrames`].
    ArpGranted(ArpGrant),
}

/// The name of the worker's thread that sends the heartbeats.
pub const HEARTBEAT_THREAD: &str = "decisions";
pub const HEARTBEAT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);
/// A worker that is silent for this long is considered hung.
pub const HEARTBEAT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(8);
/// Time without a worker after which this director becomes the last resort for its VIPs.
pub const WORKER_GRACE: std::time::Duration = std::time::Duration::from_secs(10);
/// Time that a stopping guard keeps its VIPs while other directors copy the connections.
pub const PREPARE_STOP: std::time::Duration = std::time::Duration::from_secs(3);
pub const WORKER_STOP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
/// Time within which every guard is expected to learn of a new timing profile.
pub const TIMING_SPREAD: std::time::Duration = std::time::Duration::from_secs(10);
/// Fits all VIP groups of a cluster, each with the maximum number of IPv6 addresses.
pub const MAX_FRAME_BYTES: usize = 16 << 20;
