//! What a monitor is, and what it can look at.

use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_config::AgentConfig;
use lvs_health::TrackStates;
use lvs_host::{ConnectionSample, HostFacts, ReversePath};
use lvs_kernel::{
    ListedService, Listing, ServiceKey,
    io::{Block, Firewall, Packet},
    table_size::LoadedTable,
};
use lvs_model::{Fault, NodeName, Penalties, Service, state::ClusterState};
use lvs_reconcile::Drift;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

/// Looks for one kind of fault. Its value is its memory, which is reset while it does not apply.
pub trait Monitor: Default {
    /// The time between checks while it applies. `None` checks whenever `FOLLOWS` changes.
    const PERIOD: Option<Duration>;
    /// The facts whose change it waits for, if it has no period or does not apply.
    const FOLLOWS: &[Fact];

    /// While this is false, the monitor has no timer and reads nothing.
    fn applies(facts: &Facts) -> bool;

    /// The readings that `check` needs. It is asked again until it names no new one, so a costly
    /// reading can depend on a cheap one.
    fn needs(&self, _facts: &Facts, _so_far: &Readings) -> Vec<Reading> {
        Vec::new()
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault>;

    /// What the faults of the last `check`, with the same facts, do to this director's fitness.
    fn penalties(&self, _facts: &Facts) -> Penalties {
        Vec::new()
    }
}

/// Names a part of [`Facts`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fact {
    State,
    View,
    Host,
    Drift,
    Tracks,
}

/// What the worker knows without asking the kernel.
pub struct Facts {
    pub now: BootInstant,
    pub config: Arc<AgentConfig>,
    pub state: Arc<ClusterState>,
    pub view: Arc<ClusterView>,
    pub host: Arc<HostFacts>,
    /// The outside changes that the reconciler has reverted lately.
    pub drift: Vec<Drift>,
    pub tracks: Arc<TrackStates>,
}

impl Facts {
    pub fn is_director(&self) -> bool {
        self.state.is_director(&self.config.node)
    }

    /// Whether clients of the service are sent to this director, by a VIP or by a route.
    pub fn is_active_for(&self, service: &Service) -> bool {
        self.view.is_active(&self.config.node, &service.vip)
    }

    pub fn active_services(&self) -> impl Iterator<Item = &Service> {
        let services = self.state.rules.services.values().map(|service| &**service);
        services.filter(|service| self.is_active_for(service))
    }
}

/// Names a part of [`Readings`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reading {
    Counters,
    /// Of these services.
    Servers(BTreeSet<ServiceKey>),
    Connections,
    /// Of this local port.
    TcpConnections(u16),
    Firewall,
    FirewallVersion,
    Blocks(Vec<Packet>),
    FilterDrops,
    /// Of the routed interfaces, and of these.
    Filters(BTreeSet<String>),
    FtpHelper,
    IpvsLoad,
    ConntrackLoad,
    Keepalived,
    HostName,
    /// After a failed write, it tries another.
    DataDir {
        has_failed: bool,
    },
}

/// The readings of one check. One that was not asked for, or has failed, is empty. The reconciler
/// reports an unreadable kernel.
#[derive(Default)]
pub struct Readings {
    /// IPVS's services, without their servers.
    pub counters: Arc<Vec<ListedService>>,
    pub servers: Option<Listing>,
    pub connections: Option<ConnectionSample>,
    /// The local ends of some of this machine's own connections.
    pub tcp_ends: BTreeSet<SocketAddr>,
    pub firewall: Option<Firewall>,
    pub firewall_version: Option<FirewallVersion>,
    /// In the order of the packets. The last ones are missing if the time ran out.
    pub blocks: Vec<Option<Block>>,
    /// The packets that reverse path filters have dropped.
    pub filter_drops: Option<u64>,
    pub filters: BTreeMap<String, ReversePath>,
    pub has_ftp_helper: Option<bool>,
    pub ipvs_load: Option<IpvsLoad>,
    /// The entries of conntrack, and their limit.
    pub conntrack_load: Option<(u64, u64)>,
    pub keepalived_runs_again: bool,
    pub host_name: Option<NodeName>,
    pub has_identity_file: Option<bool>,
    /// Of a recent write to the data directory.
    pub write_error: Option<String>,
}

/// The size and use of IPVS's connection table.
#[derive(Clone, Copy)]
pub struct IpvsLoad {
    pub table: LoadedTable,
    pub connections: u64,
    /// The size that suits this machine's memory.
    pub machine_bits: u32,
}

/// The kernel's part of what decides whether the firewall admits a service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FirewallVersion {
    /// Changes with every nftables transaction.
    pub generation: u32,
    pub ipvs_uses_conntrack: bool,
}
