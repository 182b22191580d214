//! Computes the desired kernel state from the replicated state and server health. No I/O.

use super::{
    ReconcileInputs,
    claims::Claims,
    clients::ClientGroup,
    decision::{Decision, Decisions, StickyClients},
    pool::Judgement,
    slow_start::{SlowStart, weight_in_kernel},
};
use lvs_base::clock::BootInstant;
use lvs_kernel::{
    Dest, DestKey, Family, IpvsService, KernelState, ReplyFilter, ReplyRoute, ServiceKey,
    ServiceOptions,
    nftables::{state::TableId, table::Table, tables::accept},
    sysctls::settings::{
        ANYCAST, ARP_SILENCE, Calls, IPVS_SYSCTLS, RESCHEDULING, Setting, configured,
        connection_sync, expire_templates,
        forwarding::{LATE_SOCKET_LOOKUP, nat_forwarding},
        promote_secondaries, virtual_mac_parent,
    },
};
use lvs_model::{
    ForwardMethod, GroupMode, Holding, Listener, RealServer, Role, Scheduler, Service, SyncMode,
    VipGroup, VipName, Weight, shared::Shared, state::ClusterState,
};
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    ops::Deref,
    sync::Arc,
};

mod cache;
mod decide;
mod drain;
mod local_clients;
mod one_way;
mod own_server;
mod real_server;
mod removed_servers;
mod response_ports;
mod return_path;
mod reverse_path;
mod source_nat;

pub(super) use cache::DrainOf;
pub use cache::ServiceCache;
pub use real_server::Requirements;
pub(super) use removed_servers::draining;
pub(super) use source_nat::switched_dests;

/// The inputs for computing the desired state.
struct DesiredInput<'a> {
    inputs: &'a ReconcileInputs,
    /// Servers that recovered recently.
    slow_start: &'a SlowStart,
    now: BootInstant,
    /// The current kernel state. While a server's state is unknown it stays in or out as it is, so
    /// that restarting the agent changes nothing.
    observed: &'a KernelState,
    /// Set when the computation has read the kernel's services.
    read_kernel: Cell<bool>,
}

impl Deref for DesiredInput<'_> {
    type Target = ReconcileInputs;

    fn deref(&self) -> &ReconcileInputs {
        self.inputs
    }
}

impl<'a> DesiredInput<'a> {
    /// Looks up a service in the kernel. A result that depends on it is not cached.
    fn in_kernel(&self, key: &ServiceKey) -> Option<&IpvsService> {
        self.read_kernel.set(true);
        self.observed.services.get(key)
    }

    /// Looks up a setting likewise.
    fn is_in_force(&self, setting: &Setting) -> bool {
        self.read_kernel.set(true);
        setting.is_in_force(&self.observed.settings)
    }
}

/// The desired state of the cluster's part of this node's kernel.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Desired {
    /// The cluster's services with their destinations.
    pub services: BTreeMap<ServiceKey, Shared<IpvsService>>,
    /// VIPs on `lo`. ARP is suppressed while there are any, and on the directors of BGP groups.
    pub lo_vips: BTreeSet<IpAddr>,
    /// VIPs that another program may put on `lo`, and that stay there.
    pub external_vips: BTreeSet<IpAddr>,
    /// The VIPs and ports at which this machine's server competes for a role. The value is true if
    /// another server has that role, so that this one's connections must end.
    pub role_ports: BTreeMap<SocketAddr, bool>,
    /// On a director that is a stale primary: the clients that would reach that server while IPVS
    /// lacks the service. They may still have this machine's MAC address from before a boot.
    pub stray_clients: BTreeSet<Calls>,
    /// The VIPs and ports to which this machine's calls cannot reach the director, although its own
    /// server is out of rotation.
    pub stranded_calls: BTreeSet<SocketAddr>,
    /// Routes for this node's responses as a NAT server.
    pub reply_routes: BTreeSet<ReplyRoute>,
    /// The filters that mark responses for those routes.
    pub reply_filters: BTreeMap<Family, Arc<ReplyFilter>>,
    /// The other nftables tables.
    pub tables: BTreeMap<TableId, Arc<Table>>,
    /// The settings that all of this needs.
    pub settings: Vec<Setting>,
    /// The VIPs and marks whose services belong to the cluster.
    pub claims: Claims,
    /// On directors: for each server, whether it is in or out, and why.
    pub decisions: Decisions,
    /// The VIP groups that this node serves as a real server, with their requirements. `Err`
    /// explains why one cannot be ready.
    pub serves: BTreeMap<VipName, Result<Requirements, String>>,
}

impl Desired {
    /// Adds those of the tables that have an element.
    fn add_tables(&mut self, tables: impl IntoIterator<Item = (TableId, Table)>) {
        for (id, table) in tables {
            if table.sets.iter().any(|set| !set.elements.is_empty()) {
                self.tables.insert(id, Arc::new(table));
            }
        }
    }
}

/// Assembles the desired state. On a director, `parts` has one entry per service.
fn desired<'a>(input: &DesiredInput<'_>, parts: impl Iterator<Item = &'a ServicePlan>) -> Desired {
    let is_director = input.roles.has(Role::Director);
    // A witness may run on an agentless server or an old load balancer, and must leave those alone.
    let has_part = is_director || input.roles.has(Role::RealServer);
    let claims = if has_part { Claims::from_rules(&input.state.rules) } else { Claims::default() };
    let mut desired = Desired { claims, ..Desired::default() };
    real_server::add_real_server(input, &mut desired);
    if !desired.lo_vips.is_empty() {
        own_server::add_role_ports(input, &mut desired);
    }
    // On a real server, the agent itself may have put the address there.
    if !input.roles.has(Role::RealServer) {
        let external = input.state.rules.vips.values().filter(|group| group.is_external());
        desired.external_vips.extend(external.flat_map(|group| &group.addresses));
    }
    // The operator has put them there, if this machine is an agentless server at any of its addresses.
    let is_here = |server: &RealServer| {
        server.agentless
            && server.forward.needs_vip()
            && (server.address == input.address
                || input.observed.interface_with(server.address).is_some())
    };
    for service in input.state.rules.services.values().filter(|_| has_part) {
        if input.state.connected_servers(service).any(is_here) {
            let vips = input.state.rules.addresses_of(service).into_iter();
            desired.external_vips.extend(vips.filter(|vip| !desired.lo_vips.contains(vip)));
        }
    }
    desired.settings.extend(reverse_path::settings(input));
    for ServicePlan { services, settings, decisions, .. } in parts {
        desired.services.extend(services.iter().cloned());
        let missing: Vec<Setting> = settings
            .iter()
            .filter(|setting| !desired.settings.contains(setting))
            .cloned()
            .collect();
        desired.settings.extend(missing);
        desired.decisions.push(decisions);
    }
    if is_director {
        let mut options = input.state.rules.vips.values().flat_map(|group| &group.address_options);
        if options.any(|(address, options)| address.is_ipv4() && options.prefix.is_some()) {
            desired.settings.push(promote_secondaries());
        }
        let ipvs_only = ipvs_only_vips(input);
        desired.add_tables(Family::ALL.map(|family| accept::table(family, &ipvs_only)));
        desired.add_tables(one_way::tables(input));
        desired.settings.extend(
            input.virtual_mac_parents.iter().flat_map(|interface| virtual_mac_parent(interface)),
        );
    }
    // Without services there are no connections.
    if is_director && !desired.services.is_empty() && !is_only_in_transit(input) {
        desired.settings.extend(sync_settings(input));
    }
    let configured: Vec<Setting> =
        if is_director { configured_settings(input) } else { Vec::new() };
    let rules = &input.state.rules;
    let has_bgp = is_director && rules.vips.values().any(|group| group.mode.uses_bgp());
    // Without services, the sysctls of IPVS belong to whoever else uses it.
    let mut modes = rules.services.values().map(|service| rules.mode_of(&service.vip));
    let groups = [
        (is_director && !rules.services.is_empty(), &RESCHEDULING[..]),
        (is_director && modes.any(|mode| mode == GroupMode::Anycast), &ANYCAST[..]),
        (has_bgp || !desired.lo_vips.is_empty(), &ARP_SILENCE[..]),
    ];
    desired.settings.extend(
        groups.into_iter().filter(|(needed, _)| *needed).flat_map(|(_, group)| group).cloned(),
    );
    if is_director || !desired.lo_vips.is_empty() {
        local_clients::add(input, &mut desired);
    }
    if is_director {
        source_nat::add_settings(input, &configured, &mut desired);
    }
    // Configured values override the agent's defaults.
    desired
        .settings
        .retain(|setting| !configured.iter().any(|configured| configured.name == setting.name));
    desired.settings.extend(configured);
    desired
}

/// The servers that affect host-wide settings: those with source NAT, and this host itself.
fn servers_affecting_settings(
    input: &DesiredInput<'_>,
    service: &Service,
) -> Vec<(IpAddr, Option<u16>, ForwardMethod)> {
    let affects_settings = |server: &&RealServer| {
        server.forward == ForwardMethod::SourceNat || is_local(input, server)
    };
    input
        .state
        .destinations(service)
        .filter(affects_settings)
        .map(|server| (server.address, server.port, server.forward))
        .collect()
}

/// The VIPs whose packets this director must not accept itself. It does accept them if it is the
/// VRRP address owner (RFC 9568 §6.1) or one of their servers: packets that IPVS forwards locally
/// look the same as those that it ignores.
fn ipvs_only_vips(input: &DesiredInput<'_>) -> BTreeSet<IpAddr> {
    let me = input.state.node_at(input.address).map(|node| &node.name);
    let is_ipvs_only = |group: &&VipGroup| {
        let instance = group.vrrp.as_ref().filter(|instance| !instance.accept);
        instance.is_some_and(|instance| instance.owners().all(|owner| Some(owner) != me))
    };
    let mut groups = input.state.rules.vips.values().filter(is_ipvs_only).peekable();
    if groups.peek().is_none() {
        return BTreeSet::new();
    }
    let services = input.state.rules.services.values();
    let services = services
        .filter(|service| input.state.destinations(service).any(|server| is_local(input, server)));
    let served: BTreeSet<&VipName> = services.map(|service| &service.vip).collect();
    groups
        .filter(|group| !served.contains(&group.name))
        .flat_map(|group| &group.addresses)
        .copied()
        .collect()
}

/// The settings for connection sync by multicast, if it is configured.
fn sync_settings(input: &DesiredInput<'_>) -> Vec<Setting> {
    let SyncMode::Multicast(sync) = input.state.sync_mode() else { return Vec::new() };
    let interface =
        input.sync_interface.as_deref().or_else(|| input.observed.interface_with(input.address));
    interface.map_or_default(|interface| connection_sync(sync, interface))
}

fn configured_settings(input: &DesiredInput<'_>) -> Vec<Setting> {
    let here = input.state.node_at(input.address).map(|node| &node.name);
    let configured = input
        .state
        .rules
        .ipvs
        .for_node(here)
        .into_iter()
        .map(|(name, value)| configured(&name, &value));
    // Timeouts cannot be set without IPVS.
    let has_ipvs = input.observed.settings.keys().any(|name| name.starts_with(IPVS_SYSCTLS));
    configured.filter(|setting| has_ipvs || !setting.required).collect()
}

/// The desired state for forwarding one service.
struct ServicePlan {
    /// Sorted by key, each with the destinations that it can reach.
    services: Vec<(ServiceKey, Shared<IpvsService>)>,
    settings: Vec<Setting>,
    decisions: Shared<Vec<Decision>>,
    removed: removed_servers::RemovedServers,
    /// True if the result depends on the kernel's services or on time, and so cannot be cached.
    is_volatile: bool,
    /// When the first drain of a failed server changes, and with it this plan.
    expires: Option<BootInstant>,
    /// The service was added to a VIP that this director holds, and is not in IPVS yet.
    is_new: bool,
}

/// `before` is the service's previous plan, whose drains go on.
fn plan_service(
    input: &DesiredInput<'_>,
    service: &Service,
    before: Option<&ServicePlan>,
) -> ServicePlan {
    input.read_kernel.set(false);
    let keys: Vec<ServiceKey> = service_keys(&input.state, service)
        .into_iter()
        .filter(|key| belongs_here(input, service, key))
        .collect();
    let Judgement { decisions, sorry_for } =
        decide::decide(input, service, &keys, before.map_or(&[], |plan| &plan.decisions));
    let removed =
        removed_servers::RemovedServers::plan(input, service, before.map(|plan| &plan.removed));
    let with_servers = |key: ServiceKey| {
        let family = key.family();
        let decided = service.servers.values().zip(&decisions).filter_map(|(server, decision)| {
            Some((server, wanted_dest(&input.state, service, server, decision, family)?))
        });
        let is_sorry = sorry_for.iter().any(|clients| clients.include(family));
        let sorry = service.when_down.sorry_server.as_ref().filter(|_| is_sorry);
        // Of two entries for one destination, the later one counts.
        let dests = removed
            .dests(&input.state, service)
            .chain(decided)
            .chain(sorry.map(|server| (server, Dest::plain(server.weight, server.forward))))
            .filter(|(server, _)| ClientGroup::Of(family).can_use(server))
            .map(|(server, dest)| {
                let conntrack = source_nat::needs_conntrack_flag(server);
                (dest_key(server, &key), Dest { conntrack, ..dest })
            });
        let options = options(service, family);
        (key, IpvsService { options, dests: dests.collect() }.into())
    };
    let translated = input
        .state
        .destinations(service)
        .filter(|server| server.forward.is_nat())
        .map(|server| server.address);
    let interfaces: BTreeSet<&str> =
        translated.clone().filter_map(|address| input.observed.interface_to(address)).collect();
    let families: BTreeSet<Family> =
        translated.map(|address| Family::from_address(&address)).collect();
    let mut settings =
        if families.is_empty() { Vec::new() } else { nat_forwarding(&families, &interfaces) };
    if !families.is_empty() && input.observed.settings.contains_key(&*LATE_SOCKET_LOOKUP.name) {
        settings.push(LATE_SOCKET_LOOKUP.clone());
    }
    let expires =
        decisions.iter().filter_map(|decision| Some(decision.drain.as_ref()?.deadline())).min();
    let moves_sticky_clients =
        removed.moves_sticky_clients || decisions.iter().any(Decision::moves_sticky_clients);
    settings.extend(moves_sticky_clients.then(expire_templates));
    let mut services: Vec<(ServiceKey, Shared<IpvsService>)> =
        keys.into_iter().map(with_servers).collect();
    let is_new = match before {
        None => may_hold(input, &service.vip),
        Some(plan) => plan.is_new && input.ownership.get(&service.vip).is_none_or(Holding::is_held),
    };
    if is_new && decisions.iter().any(Decision::is_awaited) {
        // A program on this director may be serving the port. An empty service would refuse its
        // clients until the first results arrive.
        services.retain(|(key, wanted)| {
            wanted.dests.values().any(|dest| dest.weight > 0) || input.in_kernel(key).is_some()
        });
    }
    ServicePlan {
        is_new: is_new && services.is_empty(),
        services,
        settings,
        expires,
        decisions: decisions.into(),
        removed,
        is_volatile: input.read_kernel.get() || service.when_down.slow_start.is_some(),
    }
}

/// Returns true if this director holds the group, or a former group that it may continue.
fn may_hold(input: &DesiredInput<'_>, vip: &VipName) -> bool {
    match input.ownership.get(vip) {
        Some(holding) => holding.is_held(),
        None => input
            .ownership
            .iter()
            .any(|(name, holding)| holding.is_held() && !input.state.rules.vips.contains_key(name)),
    }
}

/// The IPVS destination for a server, or `None` if it must be absent.
pub(super) fn wanted_dest(
    state: &ClusterState,
    service: &Service,
    server: &RealServer,
    decision: &Decision,
    family: Family,
) -> Option<Dest> {
    if state.evicted.contains(&decision.target) {
        return None;
    }
    let weight = if is_waiting(server, decision, family) {
        // `dh` has no fallback, so it would reject the clients that it maps to this server.
        (service.scheduler != Scheduler::Dh).then_some(Weight(0))?
    } else if let Some(drain) = &decision.drain {
        match drain.sticky {
            Some(StickyClients::StayByWeight(_, weight)) => weight,
            Some(StickyClients::Stay(_) | StickyClients::Move) | None => Weight(0),
        }
    } else if drain::is_inhibited(service, decision) {
        Weight(0)
    } else {
        decision.presence.weight()?
    };
    let dest = Dest::plain(weight, server.forward).with_thresholds(server.thresholds);
    Some(Dest { weight: weight_in_kernel(service, decision.slow_start, dest.weight), ..dest })
}

/// Returns true if the server is in IPVS only in case the clients of this family come to need it.
fn is_waiting(server: &RealServer, decision: &Decision, family: Family) -> bool {
    decision.is_in_reserve()
        || (server.backup && decision.presence.weight() == Some(Weight(0)))
        || decision.closed_to == Some(ClientGroup::Of(family))
}

pub(super) fn options(service: &Service, family: Family) -> ServiceOptions {
    let flags = service.scheduler.flags_in_kernel(service.scheduler_flags);
    configured_options(service, family).with_flags(flags, service.one_packet)
}

/// The options as the cluster file states them, without the fallback of `sh` and `mh`.
pub(super) fn configured_options(service: &Service, family: Family) -> ServiceOptions {
    let flags = service.scheduler_flags;
    let options =
        ServiceOptions::plain(&service.scheduler, family).with_flags(flags, service.one_packet);
    match &service.persistence {
        Some(persistence) => options.persistent(persistence, family),
        None => options,
    }
}

/// One IPVS service per address and port, or per family for a mark service.
pub fn service_keys(state: &ClusterState, service: &Service) -> BTreeSet<ServiceKey> {
    let addresses = state.rules.addresses_of(service);
    match &service.listener {
        // Without a VIP, the servers determine the families.
        Listener::Mark(mark) if addresses.is_empty() => state
            .destinations(service)
            .map(|server| ServiceKey::Mark {
                mark: *mark,
                family: Family::from_address(&server.address),
            })
            .collect(),
        Listener::Mark(mark) => addresses
            .iter()
            .map(|address| ServiceKey::Mark { mark: *mark, family: Family::from_address(address) })
            .collect(),
        Listener::Ports(protocol, ports) => {
            let on = |address: IpAddr| {
                ports.iter().map(move |port| ServiceKey::Address {
                    protocol: *protocol,
                    address,
                    port,
                })
            };
            addresses.into_iter().flat_map(on).collect()
        }
    }
}

/// A director that is also a real server of the service has it in IPVS only while it holds the VIP.
/// Otherwise two such directors would forward packets to each other forever.
fn belongs_here(input: &DesiredInput<'_>, service: &Service, key: &ServiceKey) -> bool {
    if !local_servers(input, service).any(|own| own.forward.needs_vip()) {
        return true;
    }
    match input.ownership.get(&service.vip) {
        _ if input.state.rules.mode_of(&service.vip).uses_bgp() => false,
        // No director is elected, so none could be excluded.
        _ if input.state.rules.mode_of(&service.vip) == GroupMode::External => true,
        Some(Holding::Held { .. } | Holding::Fallback { .. } | Holding::Master { .. }) => true,
        Some(Holding::Backup { .. } | Holding::NotHeld) => input.in_transit.contains(&service.vip),
        None => input.in_kernel(key).is_some(),
    }
}

/// Returns true if this director has services only because of a handover. Starting sync daemons now
/// would degrade it just as it takes the VIP.
fn is_only_in_transit(input: &DesiredInput<'_>) -> bool {
    let is_transient = |service: &Service| {
        local_servers(input, service).any(|own| own.forward.needs_vip())
            && is_standby_for(input, service)
    };
    !input.in_transit.is_empty()
        && input.state.rules.services.values().all(|service| is_transient(service))
}

/// Returns true if this node is a director of the service's VIP, and does not hold it.
fn is_standby_for(input: &DesiredInput<'_>, service: &Service) -> bool {
    input.ownership.get(&service.vip).is_some_and(|holding| !holding.is_held())
}

/// Returns true if the server is this director itself. A sorry server on a loopback address is
/// local to every director.
fn is_local(input: &DesiredInput<'_>, server: &RealServer) -> bool {
    server.address.is_loopback() || input.state.is_server_at(server, input.address)
}

/// The service's servers that are this node. There may be one for each of its addresses.
fn local_servers<'a>(
    input: &'a DesiredInput<'_>,
    service: &'a Service,
) -> impl Iterator<Item = &'a RealServer> {
    input
        .state
        .connected_servers(service)
        .filter(|server| input.state.is_server_at(server, input.address))
}

pub(super) fn dest_key(server: &RealServer, key: &ServiceKey) -> DestKey {
    DestKey { address: server.address, port: server.port.unwrap_or(key.port()) }
}

#[cfg(test)]
mod tests;
