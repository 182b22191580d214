//! Fits this director's configuration into one that all directors share, and finds what cannot be
//! shared. No I/O.

use super::{advertisements::HeardPackets, compare::routers, dump::RunningInstance};
use lvs_api::status::NodeStatus;
use lvs_kernel::io::address::InstalledAddress;
use lvs_model::{
    NodeName, Role, ServiceName, VipGroup, VipName, VrrpInstance, is_link_scoped, state::RuleSet,
    vrrp_router::advertised,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

/// The properties by which two directors' instances are recognised as one virtual router.
pub(super) struct RouterIdentity<'a> {
    name: &'a str,
    interface: &'a str,
    vrid: Option<u8>,
    pub(super) is_ipv6: Option<bool>,
    addresses: Vec<IpAddr>,
}

impl<'a> RouterIdentity<'a> {
    pub(super) fn of_group(group: &'a VipGroup) -> Self {
        let first = advertised(group).into_iter().chain(group.addresses.iter().copied()).next();
        Self {
            name: group.name.as_str(),
            interface: &group.interface,
            vrid: group.vrrp.as_ref().map(|instance| instance.vrid),
            is_ipv6: first.map(|address| address.is_ipv6()),
            addresses: group.addresses.iter().copied().collect(),
        }
    }

    pub(super) fn of_instance(instance: &'a RunningInstance) -> Self {
        Self {
            name: &instance.name,
            interface: &instance.interface,
            vrid: Some(instance.vrid),
            is_ipv6: (!instance.addresses.is_empty()).then_some(instance.is_ipv6),
            addresses: instance.addresses.keys().copied().collect(),
        }
    }
}

/// Finds each router's group in `known` by the rule of `import`: a common address, or else the same
/// VRID and family with the same name or interface. No group is used twice.
pub(super) fn counterparts<'a, 'k>(
    routers: impl Iterator<Item = RouterIdentity<'a>>,
    known: &'k RuleSet,
) -> Vec<Option<&'k VipGroup>> {
    let mut free: Vec<_> =
        known.vips.values().map(|one| (RouterIdentity::of_group(one), one)).collect();
    let find = |own: RouterIdentity<'a>| {
        let by_address = free.iter().position(|(_, group)| {
            own.addresses.iter().any(|address| group.addresses.contains(address))
        });
        let by_router = || {
            free.iter().position(|(other, _)| {
                (other.name == own.name || other.interface == own.interface)
                    && (other.vrid, other.is_ipv6) == (own.vrid, own.is_ipv6)
            })
        };
        Some(free.remove(by_address.or_else(by_router)?).1)
    };
    routers.map(find).collect()
}

/// The names that differ between this director's configuration and the cluster's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct NameMapping {
    /// The cluster's names of this director's instances.
    pub(super) groups: BTreeMap<String, String>,
    /// The cluster's names of this director's sync groups.
    pub(super) syncs: BTreeMap<String, String>,
    /// This machine's names of the cluster's interfaces.
    pub(super) interfaces: BTreeMap<String, String>,
}

impl NameMapping {
    pub(super) fn between(cluster: &RuleSet, own: &RuleSet) -> Self {
        let mut names = Self::default();
        let found = counterparts(own.vips.values().map(RouterIdentity::of_group), cluster);
        for (own, theirs) in own.vips.values().zip(found) {
            let Some(theirs) = theirs else { continue };
            let add = |names: &mut BTreeMap<String, String>, from: &str, to: &str| {
                names.extend((from != to).then(|| (from.to_owned(), to.to_owned())));
            };
            add(&mut names.groups, own.name.as_str(), theirs.name.as_str());
            let Some(instance) = &own.vrrp else { continue };
            let their_sync = theirs.vrrp.as_ref().and_then(|instance| instance.sync.as_ref());
            if let Some((own, theirs)) = instance.sync.as_ref().zip(their_sync) {
                add(&mut names.syncs, own.as_str(), theirs.as_str());
            }
            for vip in own.addresses.intersection(&theirs.addresses) {
                add(&mut names.interfaces, theirs.interface_of(*vip), own.interface_of(*vip));
            }
            add(&mut names.interfaces, &theirs.interface, &own.interface);
        }
        names
    }

    /// Returns the cluster's configuration with the interface names of this machine.
    pub(super) fn localised(&self, cluster: &RuleSet) -> RuleSet {
        let mut rules = cluster.clone();
        let local = |name: &str| self.interfaces.get(name).map_or(name, String::as_str).to_owned();
        for group in rules.vips.values_mut() {
            *group = group.with_interfaces(local);
        }
        rules
    }

    /// Returns this director's configuration with the cluster's names for its groups.
    pub(super) fn renamed(&self, own: &RuleSet) -> RuleSet {
        let group_name = |name: &VipName| {
            let renamed = self.groups.get(name.as_str()).and_then(|name| name.parse().ok());
            renamed.unwrap_or_else(|| name.clone())
        };
        let mut rules = own.clone();
        rules.services.values_mut().for_each(|service| service.vip = group_name(&service.vip));
        let rename = |mut group: VipGroup| {
            group.name = group_name(&group.name);
            for sync in group.vrrp.iter_mut().flat_map(|instance| &mut instance.sync) {
                if let Some(Ok(name)) = self.syncs.get(sync.as_str()).map(|name| name.parse()) {
                    *sync = name;
                }
            }
            (group.name.clone(), group)
        };
        rules.vips = std::mem::take(&mut rules.vips).into_values().map(rename).collect();
        rules
    }
}

/// Gives both configurations the priorities, preemption and peers of both. Their groups have the
/// same names.
pub(super) fn merge_routers(cluster: &mut RuleSet, own: &mut RuleSet) {
    let preemptions = |instance: &VrrpInstance| -> BTreeMap<_, _> {
        let directors = instance.priorities.keys();
        directors.map(|director| (director.clone(), instance.preemption_of(director))).collect()
    };
    for group in own.vips.values_mut() {
        let theirs = cluster.vips.get_mut(&group.name).and_then(|group| group.vrrp.as_mut());
        let Some((own, theirs)) = group.vrrp.as_mut().zip(theirs) else { continue };
        let mut all = preemptions(theirs);
        all.extend(preemptions(own));
        theirs.set_preemptions(&all);
        own.set_preemptions(&all);
        theirs.priorities.append(&mut own.priorities);
        theirs.peers.append(&mut own.peers);
        own.priorities = theirs.priorities.clone();
        own.peers = theirs.peers.clone();
    }
}

/// Returns true unless applying `rules` could change the priority of a director that it omits.
pub(super) fn describes_both_directors(rules: &RuleSet) -> bool {
    routers(rules).all(|(group, instance)| has_both(group, instance))
}

fn has_both(group: &VipGroup, instance: &VrrpInstance) -> bool {
    let only = &group.preference.only;
    let is_named = |director| instance.priorities.contains_key(director);
    if only.is_empty() { instance.priorities.len() > 1 } else { only.iter().all(is_named) }
}

/// A reason why one configuration cannot stand for both directors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Unshared {
    /// `priorities` lacks this node. `likely` has its priority under another name.
    Unnamed {
        group: VipName,
        node: NodeName,
        priority: u8,
        likely: Option<NodeName>,
    },
    /// The configuration has another priority or preemption for this node than keepalived's file.
    Election {
        group: VipName,
        node: NodeName,
        priority: u8,
    },
    PeerUnnamed(VipName, IpAddr),
    /// The lines of a FIFO would have another name.
    Renamed {
        own: String,
        cluster: String,
    },
    Sync(VipName),
    OwnServer(ServiceName, IpAddr),
    OwnSorryServer(ServiceName, IpAddr),
    OwnProbeSource(ServiceName, IpAddr),
    /// Clients would be sent to a director that does not accept packets for the VIP.
    DirectorAsServer(ServiceName, NodeName),
}

impl Unshared {
    pub(super) fn is_forceable(&self) -> bool {
        !matches!(self, Self::DirectorAsServer(..))
    }
}

impl fmt::Display for Unshared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unnamed { group, node, priority, likely } => {
                write!(f, "{group} could move, because its `priorities` do not name this node: ")?;
                likely.iter().try_for_each(|likely| write!(f, "pass `--node {likely}`, or "))?;
                write!(f, "put `{node} = {priority}` there")
            }
            Self::Election { group, node, priority } => write!(
                f,
                "{group} could move, because the cluster file and keepalived.conf differ on \
                 {node}: give it the priority {priority} and keepalived's preemption"
            ),
            Self::PeerUnnamed(group, peer) => write!(
                f,
                "applying the cluster file later could move {group}, because its `priorities` lack \
                 the director at {peer}: import the files of both directors together"
            ),
            Self::Renamed { own, cluster } => write!(
                f,
                "the FIFO would report {own} as {cluster}, its name in the cluster: rename it in \
                 keepalived.conf, and adapt the FIFO's reader"
            ),
            Self::Sync(group) => write!(
                f,
                "{group} is in a sync group on only one director: tie the same instances on both"
            ),
            Self::OwnServer(service, address) => write!(
                f,
                "service {service} has this director itself ({address}) as a server but not the \
                 other one, and all directors share one list: list both on both; or, if each only \
                 serves itself, remove the virtual_server, let the program listen on the VIP, and \
                 watch it with a vrrp_script"
            ),
            Self::OwnSorryServer(service, address) => write!(
                f,
                "the sorry server of {service} is this director's own address {address}, which the \
                 other director would use too: write 127.0.0.1 on both"
            ),
            Self::OwnProbeSource(service, address) => write!(
                f,
                "the checks of {service} are bound to this director's own address {address}, which \
                 the other director lacks: replace `bindto` with `bind_if`"
            ),
            Self::DirectorAsServer(service, director) => write!(
                f,
                "requests to {service} would fail, because this node would forward them to \
                 {director}, which has no VIP on lo: undo that takeover, and give both \
                 keepalived.conf the same servers"
            ),
        }
    }
}

/// Compares what a cluster file says about this node with `own`, its renamed import. `members` is
/// `None` for a file that creates the cluster. Otherwise this node may still be absent from it.
pub(super) fn election_objections(
    cluster: &RuleSet,
    own: &RuleSet,
    node: &NodeName,
    members: Option<&[NodeStatus]>,
) -> Vec<Unshared> {
    let mut found = Vec::new();
    for (group, own) in routers(own) {
        let theirs = cluster.vips.get(&group.name).and_then(|group| group.vrrp.as_ref());
        let Some((theirs, &priority)) = theirs.zip(own.priorities.get(node)) else { continue };
        let group = group.name.clone();
        let node = node.clone();
        if own.sync != theirs.sync {
            found.push(Unshared::Sync(group.clone()));
        }
        let is_member =
            |name: &NodeName| members.is_some_and(|all| all.iter().any(|one| one.name == *name));
        let mut unclaimed = theirs.priorities.iter().filter(|(name, _)| !is_member(name));
        match theirs.priorities.get(&node) {
            Some(named)
                if (*named, theirs.preemption_of(&node))
                    == (priority, own.preemption_of(&node)) => {}
            Some(_) => found.push(Unshared::Election { group, node, priority }),
            None if members.is_some() && unclaimed.clone().next().is_none() => {}
            None => {
                let likely = unclaimed.find(|(_, named)| **named == priority);
                let likely = likely.map(|(name, _)| name.clone());
                found.push(Unshared::Unnamed { group, node, priority, likely });
            }
        }
    }
    found
}

/// The other directors' addresses, as far as advertisements and unicast peers reveal them.
fn peers_of(
    group: &VipGroup,
    heard: &HeardPackets,
    addresses: &[InstalledAddress],
) -> BTreeSet<IpAddr> {
    let mut peers = heard.peers(group);
    peers.extend(group.vrrp.iter().flat_map(|instance| &instance.peers));
    peers.retain(|peer| addresses.iter().all(|own| own.address != *peer));
    peers
}

/// Finds the groups for which a given cluster file omits a director that is known to exist.
pub(super) fn omitted_peers(
    rules: &RuleSet,
    heard: &HeardPackets,
    addresses: &[InstalledAddress],
) -> Vec<Unshared> {
    let incomplete = routers(rules).filter(|(group, instance)| !has_both(group, instance));
    let omitted = incomplete.filter_map(|(group, _)| {
        Some(Unshared::PeerUnnamed(group.name.clone(), *peers_of(group, heard, addresses).first()?))
    });
    omitted.collect()
}

/// Finds this machine's addresses in services, where the other director's file has its own.
pub(super) fn own_addresses(
    rules: &RuleSet,
    heard: &HeardPackets,
    addresses: &[InstalledAddress],
) -> Vec<Unshared> {
    let own = |address: IpAddr| {
        let is_vip = rules.vips.values().any(|group| group.addresses.contains(&address));
        let is_shared = is_vip || address.is_loopback() || is_link_scoped(&address);
        addresses.iter().find(|found| found.address == address && !is_shared)
    };
    let mut found = Vec::new();
    for service in rules.services.values() {
        let group = rules.vips.get(&service.vip).filter(|group| group.vrrp.is_some());
        let Some(group) = group.filter(|group| group.preference.only.len() != 1) else { continue };
        let name = || service.name.clone();
        let peers = peers_of(group, heard, addresses);
        let servers: BTreeSet<IpAddr> = service.servers.values().map(|one| one.address).collect();
        let is_alone = servers.iter().all(|server| own(*server).is_some());
        let lacks_peer = |own: &InstalledAddress| {
            peers.iter().any(|peer| own.is_in_network(*peer) && !servers.contains(peer))
        };
        let mut own_servers = servers.iter().filter_map(|server| own(*server));
        let own_server = own_servers.find(|own| is_alone || lacks_peer(own));
        found.extend(own_server.map(|own| Unshared::OwnServer(name(), own.address)));
        if peers.is_empty() {
            continue;
        }
        let sorry = service.when_down.sorry_server.as_ref().and_then(|sorry| own(sorry.address));
        found.extend(sorry.map(|own| Unshared::OwnSorryServer(name(), own.address)));
        let checks = service.servers.values().flat_map(|server| service.checks_of(server));
        let sources = checks.filter_map(|check| check.source.bind).filter(|bind| bind.is_single());
        let source = sources.filter_map(|bind| own(bind.address)).next();
        found.extend(source.map(|own| Unshared::OwnProbeSource(name(), own.address)));
    }
    found
}

/// Finds the servers that the cluster would add to this director's, and that are directors which
/// cannot receive its traffic.
pub(super) fn directors_as_servers(
    cluster: &RuleSet,
    own: &RuleSet,
    others: &[&NodeStatus],
) -> Vec<Unshared> {
    let known: BTreeSet<IpAddr> = own.targets().map(|(_, _, server)| server.address).collect();
    let added = cluster.targets().filter(|(_, _, server)| !known.contains(&server.address));
    let broken = added.filter_map(|(_, service, server)| {
        let node = others.iter().find(|node| node.address.ip() == server.address)?;
        (server.forward.needs_vip() && !node.roles.has(Role::RealServer))
            .then(|| Unshared::DirectorAsServer(service.name.clone(), node.name.clone()))
    });
    broken.collect()
}

#[cfg(test)]
mod tests;
