//! Derives the nftables rules that protect the connections of VIP groups during a move.

pub use lvs_reconcile::group_entries::{services_of, table_address, table_addresses, vips};

use super::transits::GroupNames;
use lvs_kernel::{
    SyncedConnection,
    io::{HandoverRules, MovedVip, MovedVips, VipUse},
};
use lvs_model::{
    ForwardMethod, Listener, Mac, NodeName, Protocol, RealServer, Role, Scheduler, Service,
    VipName, state::ClusterState,
};
use lvs_reconcile::group_entries::SourceNatPaths;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

const FTP_PORT: u16 = 21;

type EndpointsByGroup = BTreeMap<VipName, BTreeSet<SocketAddr>>;

fn endpoints_of(endpoints: &EndpointsByGroup, groups: &GroupNames) -> BTreeSet<SocketAddr> {
    groups.iter().filter_map(|group| endpoints.get(group)).flatten().copied().collect()
}

/// Caches a result that scans every server, until the configuration or membership changes.
#[derive(Default)]
pub struct Cached<T>(Option<Arc<ClusterState>>, Arc<T>);

impl<T> Cached<T> {
    pub fn get(&mut self, state: &Arc<ClusterState>, compute: impl FnOnce() -> T) -> &Arc<T> {
        let is_current = |former: &Arc<ClusterState>| {
            Arc::ptr_eq(former, state)
                || (former.rules.is_same(&state.rules) && former.nodes == state.nodes)
        };
        if !self.0.as_ref().is_some_and(is_current) {
            self.1 = Arc::new(compute());
        }
        self.0 = Some(state.clone());
        &self.1
    }
}

/// The groups that matter to one director.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Forwarded {
    /// Groups with services.
    pub all: GroupNames,
    /// Those whose VIPs it also has on `lo`, as one of their real servers.
    pub served: GroupNames,
    /// The addresses and ports of services with `source_nat`, by group. Port 0 stands for all.
    masqueraded: EndpointsByGroup,
    /// The servers that those services reach with `source_nat`.
    masqueraded_servers: EndpointsByGroup,
}

impl Forwarded {
    pub fn new(state: &ClusterState, me: &NodeName) -> Self {
        let Some(node) = state.nodes.get(me).filter(|node| node.roles.has(Role::Director)) else {
            return Self::default();
        };
        let services = || state.rules.services.values();
        let is_here = |server: &RealServer| {
            server.forward.needs_vip() && state.is_server_at(server, node.addr.ip())
        };
        let served = services().filter(|service| {
            node.roles.has(Role::RealServer) && state.destinations(service).any(is_here)
        });
        let mut masqueraded = EndpointsByGroup::new();
        let mut masqueraded_servers = EndpointsByGroup::new();
        for service in services() {
            if state.destinations(service).any(|to| to.forward == ForwardMethod::SourceNat) {
                masqueraded.entry(service.vip.clone()).or_default().extend(ends(state, service));
                let servers = reached_by(state, service, ForwardMethod::SourceNat);
                masqueraded_servers.entry(service.vip.clone()).or_default().extend(servers);
            }
        }
        Self {
            masqueraded,
            masqueraded_servers,
            all: services().map(|service| service.vip.clone()).collect(),
            served: served.map(|service| service.vip.clone()).collect(),
        }
    }

    /// The addresses and ports of these groups' services with `source_nat`.
    pub fn masqueraded(&self, groups: &GroupNames) -> BTreeSet<SocketAddr> {
        endpoints_of(&self.masqueraded, groups)
    }

    /// The servers for [`HandoverRules::invalid_nat`]. A standby has the rule in advance, because clients
    /// arrive sooner after a failover than it could be added. It spares a held group's servers.
    pub fn invalid_nat(
        &self,
        standby: &GroupNames,
        held: &GroupNames,
        recent: &GroupNames,
    ) -> BTreeSet<SocketAddr> {
        let servers = |groups| endpoints_of(&self.masqueraded_servers, groups);
        &(&servers(standby) - &servers(held)) | &servers(recent)
    }

    /// The addresses that these groups have on a LAN, with this director's use of them.
    pub fn moved_vips(&self, state: &ClusterState, groups: &GroupNames) -> MovedVips {
        let mut ports = BTreeMap::<IpAddr, BTreeSet<u16>>::new();
        for service in services_of(state, &(groups & &self.served)) {
            if matches!(service.listener, Listener::Ports(Protocol::Tcp, _) | Listener::Mark(_)) {
                for end in ends(state, service) {
                    // A persistent FTP service also forwards its data connections, on any port.
                    let is_ftp = end.port() == FTP_PORT;
                    ports.entry(end.ip()).or_default().insert(if is_ftp { 0 } else { end.port() });
                }
            }
        }
        let mut vips = MovedVips::new();
        for group in groups.iter().filter_map(|group| state.rules.vips.get(group)) {
            for (interface, address) in group.placements() {
                let usage = if self.served.contains(&group.name) {
                    VipUse::Served(ports.remove(&address).unwrap_or_default())
                } else if self.all.contains(&group.name) {
                    VipUse::Forwarded
                } else {
                    VipUse::Floating
                };
                vips.insert(address, MovedVip { interface: interface.to_owned(), usage });
            }
        }
        vips
    }

    /// A standby that is a real server must reset connections as any server does, so it is quiet
    /// only while a group arrives. `active` includes the held groups, so that their rules are in
    /// place at the moment of a release. `directors` has the MAC addresses of the other directors.
    pub fn rules(
        &self,
        state: &ClusterState,
        standby: &GroupNames,
        arriving: &GroupNames,
        active: &GroupNames,
        paused: &GroupNames,
        directors: BTreeSet<Mac>,
    ) -> HandoverRules {
        let is_moving = |group: &&VipName| {
            arriving.contains(*group) || (standby.contains(*group) && active.contains(*group))
        };
        let crossing: GroupNames = self
            .served
            .iter()
            .filter(is_moving)
            .filter(|_| !directors.is_empty())
            .cloned()
            .collect();
        let quiet = &(standby - &self.served) | &(standby & arriving);
        let quiet_mid_stream = &(arriving - standby) & &self.all;
        let serving = if directors.is_empty() { GroupNames::new() } else { standby & &self.served };
        let needs_directors = !crossing.is_empty() || !serving.is_empty();
        let nat_servers = services_of(state, arriving)
            .flat_map(|service| reached_by(state, service, ForwardMethod::Nat));
        HandoverRules {
            unrouted: self.masqueraded(active),
            relayed: self.masqueraded(standby),
            invalid_nat: BTreeSet::new(),
            paused: unhashed(state, paused),
            quiet: vips(state, quiet.iter()),
            quiet_mid_stream: vips(state, quiet_mid_stream.iter()),
            serving: vips(state, serving.iter()),
            nat_servers: nat_servers.collect(),
            local: vips(state, (standby & &self.served).iter()),
            directors: if needs_directors { directors } else { BTreeSet::new() },
            crossing: vips(state, crossing.iter()),
        }
    }
}

/// The services of these groups for which two directors may choose different servers.
fn unhashed(state: &ClusterState, groups: &GroupNames) -> BTreeSet<SocketAddr> {
    services_of(state, groups)
        .filter(|service| !matches!(service.scheduler, Scheduler::Mh | Scheduler::Sh))
        .flat_map(|service| ends(state, service))
        .collect()
}

/// Tells which entries of some groups can survive a move. Connections through `source_nat` cannot,
/// and a prompt reset serves their clients best. Templates can.
#[derive(Debug, Default)]
pub struct Movable {
    by_address: BTreeMap<IpAddr, VipName>,
    source_nat: SourceNatPaths,
}

impl Movable {
    pub fn new(state: &ClusterState, groups: &GroupNames) -> Self {
        let mut by_address = BTreeMap::new();
        for group in groups {
            let addresses = table_addresses(state, &[group.clone()].into());
            by_address.extend(addresses.into_iter().map(|address| (address, group.clone())));
        }
        Self { by_address, source_nat: SourceNatPaths::new(state, groups) }
    }

    /// The group of an entry that can move. `address` is its service's [`table_address`].
    pub fn group_of(&self, address: IpAddr, entry: &SyncedConnection) -> Option<&VipName> {
        let [_, service, server] = entry.ends;
        let can_move =
            entry.is_template() || !self.source_nat.contains(entry.protocol, service, server.ip());
        self.by_address.get(&address).filter(|_| can_move)
    }
}

/// Where clients reach a service. A mark may stand for any port.
fn ends(state: &ClusterState, service: &Service) -> Vec<SocketAddr> {
    let ports: Vec<u16> = match &service.listener {
        Listener::Ports(_, ports) => ports.iter().collect(),
        Listener::Mark(_) => vec![0],
    };
    let on = |vip| ports.iter().map(move |port| SocketAddr::new(vip, *port));
    state.rules.addresses_of(service).into_iter().flat_map(on).collect()
}

fn reached_by<'a>(
    state: &'a ClusterState,
    service: &'a Service,
    method: ForwardMethod,
) -> impl Iterator<Item = SocketAddr> {
    state.destinations(service).filter(move |server| server.forward == method).flat_map(|server| {
        let ports: Vec<u16> = match (server.port, &service.listener) {
            (Some(port), _) => vec![port],
            (None, Listener::Ports(_, ports)) => ports.iter().collect(),
            (None, Listener::Mark(_)) => Vec::new(),
        };
        ports.into_iter().map(|port| SocketAddr::new(server.address, port))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Roles, ServiceName,
        state::fixture::{cluster, name, server_of},
    };

    fn web() -> GroupNames {
        [name("front")].into()
    }

    /// The sizes of the sets on d1: VIPs without resets, NAT servers, local VIPs.
    fn sizes(state: &ClusterState, standby: &GroupNames, arriving: &GroupNames) -> [usize; 3] {
        let rules = Forwarded::new(state, &name("d1")).rules(
            state,
            standby,
            arriving,
            arriving,
            &GroupNames::new(),
            [].into(),
        );
        [
            rules.quiet.len() + rules.quiet_mid_stream.len(),
            rules.nat_servers.len(),
            rules.local.len(),
        ]
    }

    #[test]
    fn standby_is_quiet_and_holder_has_no_rules() {
        let mut state = cluster();
        let none = GroupNames::new();
        server_of(&mut state.rules, "r2").forward = ForwardMethod::Nat;
        assert_eq!(sizes(&state, &web(), &none), [1, 0, 0]);
        assert_eq!(sizes(&state, &none, &web()), [1, 1, 0]);
        assert_eq!(sizes(&state, &none, &none), [0, 0, 0]);
        assert_eq!(Forwarded::new(&state, &name("r1")), Forwarded::default());
    }

    #[test]
    fn invalid_segments_are_masqueraded_only_around_a_takeover() {
        let mut state = cluster();
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
        let mut forwarded = Forwarded::new(&state, &name("d1"));
        let servers = forwarded.masqueraded_servers[&name("front")].clone();
        forwarded.masqueraded_servers.insert(name("twin"), servers);
        let none = GroupNames::new();
        let twin = [name("twin")].into();
        assert_eq!(forwarded.invalid_nat(&web(), &none, &none).len(), 1);
        assert_eq!(forwarded.invalid_nat(&none, &web(), &web()).len(), 1);
        assert_eq!(forwarded.invalid_nat(&none, &web(), &none).len(), 0);
        assert_eq!(forwarded.invalid_nat(&twin, &web(), &none).len(), 0, "they share the server");
    }

    #[test]
    fn serving_standby_bypasses_ipvs() {
        let mut state = cluster();
        let none = GroupNames::new();
        server_of(&mut state.rules, "r2").address = state.nodes[&name("d1")].addr.ip();
        state.nodes.get_mut(&name("d1")).unwrap().roles =
            Roles::new([Role::Director, Role::RealServer]).unwrap();
        assert_eq!(sizes(&state, &web(), &none), [0, 0, 1]);
        assert_eq!(sizes(&state, &web(), &web()), [1, 0, 1]);
        assert_eq!(sizes(&state, &none, &web()), [1, 0, 0]);
        // While it leaves or arrives, only the other director's packets bypass IPVS.
        let hidden = |standby: &GroupNames, arriving: &GroupNames, active: &GroupNames| {
            let forwarded = Forwarded::new(&state, &name("d1"));
            let other = [Mac([2; 6])].into();
            let rules = forwarded.rules(&state, standby, arriving, active, &none, other);
            [rules.local.len(), rules.crossing.len()]
        };
        assert_eq!(hidden(&web(), &none, &none), [1, 0]);
        assert_eq!(hidden(&web(), &none, &web()), [1, 1], "its own calls stay local");
        assert_eq!(hidden(&none, &web(), &web()), [0, 1]);
        assert_eq!(hidden(&none, &none, &web()), [0, 0]);
    }

    #[test]
    fn only_an_active_group_with_source_nat_is_unrouted() {
        let mut state = cluster();
        let none = GroupNames::new();
        let unrouted = |state: &ClusterState, active: &GroupNames| {
            let rules = Forwarded::new(state, &name("d1")).rules(
                state,
                &none,
                &none,
                active,
                &none,
                [].into(),
            );
            rules.unrouted.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(unrouted(&state, &web()), "");
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
        assert_eq!(unrouted(&state, &web()), "192.0.2.100:80");
        assert_eq!(unrouted(&state, &none), "", "a standby may be the clients' router");
        let service = state.rules.services.get_mut(&name::<ServiceName>("http")).unwrap();
        service.listener = Listener::Mark(7);
        assert_eq!(unrouted(&state, &web()), "192.0.2.100:0");
    }

    #[test]
    fn source_nat_keeps_only_templates() {
        let mut state = cluster();
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
        let vip = table_addresses(&state, &web()).pop_first().unwrap();
        let [plain, bound, template] =
            [("r1", 4000), ("r2", 4001), ("r2", 0)].map(|(server, port)| {
                let ends = [
                    ([10, 9, 9, 9], port).into(),
                    (vip, 80).into(),
                    (server_of(&mut state.rules, server).address, 80).into(),
                ];
                SyncedConnection {
                    protocol: Protocol::Tcp,
                    ends,
                    state: 1,
                    is_active: true,
                    expires_s: 900,
                }
            });
        let mut connections = vec![plain.clone(), bound, template.clone()];
        let movable = Movable::new(&state, &web());
        connections.retain(|connection| movable.group_of(vip, connection).is_some());
        assert_eq!(connections, [plain, template]);
    }
}
