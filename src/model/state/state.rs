//! The replicated state: members, configuration and committed verdicts.

use super::security::Security;
use crate::{
    IpvsSettings, Level, Listener, Maintenance, NodeId, NodeName, NodeRecord, RealServer,
    Rebalance, Role, ServerName, ServerSelector, Service, ServiceName, TimingProfile, VipGroup,
    VipName, VrrpHmac, level::is_default, shared::Shared,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// One real server of one service: the unit of health checks and verdicts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Target {
    pub service: ServiceName,
    pub server: ServerName,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.service, self.server)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The cluster configuration: VIP groups, services and global settings. It was validated when the
/// cluster file was parsed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RuleSet {
    pub vips: BTreeMap<VipName, VipGroup>,
    pub services: BTreeMap<ServiceName, Shared<Service>>,
    pub ipvs: IpvsSettings,
    #[serde(default)]
    pub rebalance: Rebalance,
    /// Members that are only real servers are removed after being unreachable for this long.
    #[serde(default, skip_serializing_if = "is_default")]
    pub remove_servers_after: Option<Duration>,
}

impl RuleSet {
    /// Redacts VRRP signing keys and inline check credentials, for read-only clients.
    pub fn hide_secrets(&mut self) {
        let signed = self.vips.values_mut().filter_map(|group| group.vrrp.as_mut()?.hmac.as_mut());
        signed.for_each(VrrpHmac::hide_keys);
        self.services.values_mut().for_each(|service| service.redact_checks());
    }

    /// The interfaces of all VIP groups, by their names in the cluster file.
    pub fn interfaces(&self) -> BTreeSet<&str> {
        self.vips.values().flat_map(VipGroup::interfaces).collect()
    }

    pub fn is_on_one_interface(&self) -> bool {
        self.interfaces().len() == 1
    }

    /// The addresses on which a service is served.
    pub fn addresses_of(&self, service: &Service) -> BTreeSet<IpAddr> {
        let Some(group) = self.vips.get(&service.vip) else { return BTreeSet::new() };
        if service.addresses.is_empty() {
            group.addresses.clone()
        } else {
            &group.addresses & &service.addresses
        }
    }

    /// The service and the server that `target` names.
    pub fn server(&self, target: &Target) -> Option<(&Service, &RealServer)> {
        let service = self.services.get(&target.service)?;
        Some((service, service.servers.get(&target.server)?))
    }

    /// Every real server of every service.
    pub fn targets(&self) -> impl Iterator<Item = (Target, &Service, &RealServer)> {
        self.services.values().flat_map(|service| targets_of(service))
    }

    /// The servers that `selector` matches.
    pub fn select<'a>(&'a self, selector: &'a ServerSelector) -> impl Iterator<Item = Target> + 'a {
        let services = self.services.values().filter(|service| {
            selector.service.as_ref().is_none_or(|wanted| wanted.matches(&service.name))
        });
        let servers = services.flat_map(|service| targets_of(service));
        let is_selected = |(_, service, server): &(Target, &Service, &RealServer)| {
            selector.matches(&service.name, &server.name, server.address)
        };
        servers.filter(is_selected).map(|(target, _, _)| target)
    }

    /// Every real server that has a check.
    pub fn checked_targets(&self) -> impl Iterator<Item = (Target, &Service, &RealServer)> {
        self.services.values().flat_map(|service| {
            service.checked_servers().map(move |server| target_of(service, server))
        })
    }
}

fn targets_of(service: &Service) -> impl Iterator<Item = (Target, &Service, &RealServer)> {
    service.servers.values().map(move |server| target_of(service, server))
}

fn target_of<'a>(
    service: &'a Service,
    server: &'a RealServer,
) -> (Target, &'a Service, &'a RealServer) {
    (Target { service: service.name.clone(), server: server.name.clone() }, service, server)
}

/// The committed health state of a target. A newly configured target has none yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// A majority of the observers found it up.
    Up,
    /// A majority of the observers found it down.
    Down,
}

/// Verdicts with their reasons. Most share the same reason.
pub type Verdicts = BTreeMap<Target, (Verdict, Shared<VerdictReason>)>;

/// The evidence for a verdict.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VerdictReason {
    /// The votes in one line.
    pub text: String,
    /// Set while a flapping server is held down: the time for which a majority must find it up
    /// before it is restored.
    pub held_back: Option<Duration>,
    /// When the verdict last changed, in Unix milliseconds on the leader; 0 if unknown. For display
    /// only.
    pub since_unix_ms: u64,
}

impl From<String> for VerdictReason {
    fn from(text: String) -> Self {
        Self { text, ..Self::default() }
    }
}

impl From<String> for Shared<VerdictReason> {
    fn from(text: String) -> Self {
        VerdictReason::from(text).into()
    }
}

impl fmt::Display for VerdictReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The maintenance record of an evacuated member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeMaintenance {
    /// For display only.
    pub since_unix_s: u64,
    /// Servers drained by the node's maintenance rather than by an explicit override.
    pub drained: BTreeSet<Target>,
}

/// A server that was removed from the configuration while it had overrides.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemovedServer {
    /// The protocol and ports, or the mark, of its service.
    pub listener: Listener,
    /// Its address and port.
    pub endpoint: SocketAddr,
    /// The overrides that it gets back if it returns.
    pub overrides: Maintenance,
    /// The time of the removal, in Unix seconds.
    pub unix_s: u64,
}

/// The state that the Raft log replicates.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ClusterState {
    /// Generated by `init`; empty until the first entry is applied.
    pub cluster_id: String,
    /// The cluster's timing profile, fixed at `init`.
    pub timing: TimingProfile,
    /// Incremented by every change of `rules`.
    pub revision: u64,
    pub rules: Shared<RuleSet>,
    /// Each with the votes behind its last change.
    pub verdicts: Shared<Verdicts>,
    /// Administrative overrides. Only configured targets have an entry.
    pub maintenance: Shared<BTreeMap<Target, Maintenance>>,
    /// Evacuated members: they hold no VIPs, and their servers get no new connections.
    pub nodes_in_maintenance: BTreeMap<NodeName, NodeMaintenance>,
    /// Services whose weight in rotation is below their `quorum`.
    pub without_quorum: Shared<BTreeSet<ServiceName>>,
    pub nodes: BTreeMap<NodeName, NodeRecord>,
    pub security: Security,
    /// The last node ID assigned. IDs are never reused.
    pub next_node: u64,
    /// The formats and features that the cluster uses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub level: Level,
    /// Recently removed servers that had overrides.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed_servers: BTreeMap<Target, RemovedServer>,
}

impl ClusterState {
    pub fn node_by_id(&self, id: NodeId) -> Option<&NodeRecord> {
        self.nodes.values().find(|node| node.id == id)
    }

    /// The members with the director role, sorted by name.
    pub fn directors(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().filter(|node| node.roles.has(Role::Director))
    }

    pub fn is_director(&self, name: &NodeName) -> bool {
        self.nodes.get(name).is_some_and(|node| node.roles.has(Role::Director))
    }

    /// The member that runs `server`: the one that it names, or else the one with its address.
    pub fn node_of(&self, server: &RealServer) -> Option<&NodeRecord> {
        match &server.node {
            Some(name) => self.nodes.get(name),
            None => self.node_at(server.address),
        }
    }

    /// True if the member at address `own` runs `server`.
    pub fn is_server_at(&self, server: &RealServer, own: IpAddr) -> bool {
        let named = server.node.as_ref().and_then(|name| self.nodes.get(name));
        named.map_or(server.address, |node| node.addr.ip()) == own
    }

    /// The member with this address.
    pub fn node_at(&self, address: IpAddr) -> Option<&NodeRecord> {
        self.nodes.values().find(|node| node.addr.ip() == address)
    }
}
