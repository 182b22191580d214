//! The cluster configuration, as parsed from a cluster file.

use super::warning::join_abbreviated;
use crate::{
    Definitions, GroupMode, IpvsSettings, RealServer, Rebalance, ServerName, ServerSelector,
    Service, ServiceName, VipGroup, VipName, VrrpInstance, level::is_default, shared::Shared,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
    time::Duration,
};

/// One real server of one service: the unit of health checks and verdicts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Target {
    pub service: ServiceName,
    pub server: ServerName,
}

impl Target {
    pub fn for_server(service: &Service, server: &RealServer) -> Self {
        Self { service: service.name.clone(), server: server.name.clone() }
    }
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
    /// Defaults, named checks and pools as written. `services` has them resolved.
    #[serde(default, skip_serializing_if = "is_default")]
    pub definitions: Definitions,
}

impl RuleSet {
    /// Redacts VRRP credentials and inline check credentials, for read-only clients.
    pub fn hide_secrets(&mut self) {
        let instances = self.vips.values_mut().filter_map(|group| group.vrrp.as_mut());
        instances.for_each(VrrpInstance::hide_secrets);
        self.services.values_mut().for_each(|service| service.redact_checks());
        self.definitions.hide_secrets();
    }

    /// The interfaces of all VIP groups, by their names in the cluster file.
    pub fn interfaces(&self) -> BTreeSet<&str> {
        self.vips.values().flat_map(VipGroup::interfaces).collect()
    }

    pub fn is_on_one_interface(&self) -> bool {
        self.interfaces().len() == 1
    }

    /// The mode of a VIP group; the default if there is no such group.
    pub fn mode_of(&self, vip: &VipName) -> GroupMode {
        self.vips.get(vip).map_or_default(|group| group.mode)
    }

    /// The groups whose clients use programs on the director itself.
    pub fn groups_without_services(&self) -> impl Iterator<Item = &VipGroup> {
        let served: BTreeSet<_> = self.services.values().map(|service| &service.vip).collect();
        self.vips.values().filter(move |group| !served.contains(&group.name))
    }

    /// The addresses on which a service is served.
    pub fn addresses_of(&self, service: &Service) -> BTreeSet<IpAddr> {
        let Some(group) = self.vips.get(&service.vip) else { return BTreeSet::new() };
        if service.addresses.is_empty() {
            group.routable_addresses().collect()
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
            selector.matches_at(&service.name, &server.name, service.endpoint(server))
        };
        servers.filter(is_selected).map(|(target, _, _)| target)
    }

    /// Every real server that has a check.
    pub fn checked_targets(&self) -> impl Iterator<Item = (Target, &Service, &RealServer)> {
        self.services.values().flat_map(|service| {
            service.checked_servers().map(move |server| target_of(service, server))
        })
    }

    /// Surprising consequences of the configuration, one per line. `plan` and `apply` print them
    /// but never fail because of them.
    pub fn notes(&self) -> Vec<String> {
        let notes = [self.persistence_note(), self.local_clients_note(), self.other_servers_note()];
        notes.into_iter().flatten().collect()
    }

    /// Services that the servers of another service cannot use. A machine with the VIP on `lo`
    /// delivers its own connections to itself, unless its agent redirects them.
    fn other_servers_note(&self) -> Option<String> {
        let mut with_vip = BTreeMap::<IpAddr, [BTreeSet<IpAddr>; 2]>::new();
        for service in self.services.values() {
            for vip in self.addresses_of(service) {
                let has_it =
                    |server: &&RealServer| server.forward.needs_vip() && server.can_serve(&vip);
                let [all, agentless] = with_vip.entry(vip).or_default();
                for server in service.servers.values().filter(has_it) {
                    all.insert(server.address);
                    agentless.extend(server.agentless.then_some(server.address));
                }
            }
        }
        let is_affected = |service: &Service| {
            let own: BTreeSet<_> = service.servers.values().map(|server| server.address).collect();
            let strands_some = |vip: &IpAddr| {
                let [all, agentless] = &with_vip[vip];
                let unaided = if service.listener.serves_local_clients() { agentless } else { all };
                !unaided.is_subset(&own)
            };
            !own.is_empty() && self.addresses_of(service).iter().any(strands_some)
        };
        let affected = self.services.values().filter(|service| is_affected(service));
        let names: Vec<_> = affected.map(|service| &service.name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "service {}: programs on the servers of other services cannot use this service, \
                 since those have its VIP on lo; if they need it, give it an address of its own",
                join_abbreviated(&names)
            )
        })
    }

    /// Services that programs on the active director cannot use. The kernel gives their connections
    /// the VIP as the source, and the agent corrects that only for TCP and UDP on named ports.
    fn local_clients_note(&self) -> Option<String> {
        let uncovered =
            self.services.values().filter(|service| !service.listener.serves_local_clients());
        let affected = uncovered
            .filter(|service| service.servers.values().any(|server| server.forward.needs_vip()));
        let names: Vec<_> = affected.map(|service| &service.name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "service {}: programs on the active director cannot use this service, since the \
                 kernel gives their connections the VIP as the source",
                join_abbreviated(&names)
            )
        })
    }

    /// Services with persistence on several ports. IPVS tracks persistence per port.
    fn persistence_note(&self) -> Option<String> {
        let spans_ports =
            |service: &&Service| service.persistence.is_some() && service.listener.count() > 1;
        let names: Vec<_> = self
            .services
            .values()
            .map(|service| &**service)
            .filter(spans_ports)
            .map(|service| &service.name)
            .collect();
        (!names.is_empty()).then(|| {
            format!(
                "service {}: each port is a separate IPVS service, so persistence may send a \
                 client to different servers on different ports; use `mark` instead of `port` to \
                 keep it on one server",
                join_abbreviated(&names)
            )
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
    (Target::for_server(service, server), service, server)
}

#[cfg(test)]
mod tests {
    use crate::{
        Listener, Persistence, PortRange, Ports, Protocol, Service,
        state::fixture::{name, server, service, vip, web},
    };
    use std::time::Duration;

    #[test]
    fn note_on_services_that_other_servers_cannot_use() {
        let notes = |group: &str, servers: &[u8], agentless| {
            let mut rules = web();
            service(&mut rules).servers.values_mut().for_each(|of| of.agentless = agentless);
            let listener = Listener::Ports(Protocol::Tcp, Ports::one(5432));
            let db = Service {
                servers: servers.iter().map(|n| (server(*n).name, server(*n))).collect(),
                ..Service::new(name("db"), name(group), listener)
            };
            rules.vips.insert(name("back"), vip("back", 101));
            rules.services.insert(db.name.clone(), db.into());
            rules.notes()
        };
        assert_eq!(notes("front", &[3], false), [""; 0]);
        assert!(notes("front", &[1], true)[0].starts_with("service db: programs on the servers"));
        assert_eq!(notes("front", &[1, 2], true), [""; 0]);
        assert_eq!(notes("back", &[3], true), [""; 0]);
    }

    #[test]
    fn note_on_services_that_the_director_cannot_use() {
        let mut rules = web();
        assert_eq!(rules.notes(), [""; 0]);
        for listener in [
            Listener::Mark(1),
            Listener::Ports(Protocol::Sctp, Ports::one(80)),
            Listener::Ports(Protocol::Tcp, Ports::all()),
        ] {
            service(&mut rules).listener = listener;
            assert!(
                rules.notes()[0]
                    .starts_with("service http: programs on the active director cannot use this")
            );
        }
    }

    #[test]
    fn note_on_persistence_across_ports() {
        let two = Ports::new([80, 443].map(|port| PortRange { first: port, last: port }).into());
        let mut rules = web();
        service(&mut rules).listener = Listener::Ports(Protocol::Tcp, two);
        assert_eq!(rules.persistence_note(), None, "no note without persistence");
        let timeout = Duration::from_secs(300);
        service(&mut rules).persistence =
            Some(Persistence { timeout, ipv4_prefix: 32, ipv6_prefix: 128, engine: None });
        assert!(
            rules
                .persistence_note()
                .unwrap()
                .starts_with("service http: each port is a separate IPVS service, so")
        );
        let of_tcp = |ports| Listener::Ports(Protocol::Tcp, ports);
        for one in [of_tcp(Ports::one(443)), of_tcp(Ports::all()), Listener::Mark(1)] {
            service(&mut rules).listener = one;
            assert_eq!(rules.persistence_note(), None);
        }
    }
}
