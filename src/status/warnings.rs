//! Warns about parts of a configuration that do not match the cluster, as far as this node knows.
//!
//! Nothing is reported about nodes whose state is unknown. The agent evaluates `--strict` together
//! with the change, since the cluster may change between a client's `plan` and `apply`.

use super::on_link::on_link;
use lvs_cluster::{
    directors::Directors,
    gossip::{ClusterView, NodeView},
};
use lvs_config::{closest, mysql_port};
use lvs_director::VrrpLists;
use lvs_model::{
    Check, CheckKind, ForwardMethod, NodeName, NodeNetwork, NodeRecord, Preference, ProbeAddress,
    RealServer, Role, Service, ServiceName, VipGroup,
    ipvs::TIMEOUTS,
    state::{ClusterState, MAX_EXAMINED, MissingInterface, RuleSet, Warning},
    verdict::{ObserverCriteria, check_address, observers},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

/// Everything that an operator should review before applying `rules`, VIP groups first.
pub fn warnings(rules: &RuleSet, state: &ClusterState, view: &ClusterView) -> Vec<Warning> {
    let known = WarningInput { state, view, one_interface: rules.is_on_one_interface() };
    let mut found = Vec::new();
    for group in rules.vips.values() {
        found.extend(known.named_directors(group));
        if let Some(lists) = VrrpLists::for_group(group, state, view) {
            let mistakes = lists.mismatches().filter(|mismatch| !mismatch.may_be_intended);
            found.extend(mistakes.map(|mismatch| mismatch.warning));
        }
        found.extend(known.serving_directors(rules, group));
        found.extend(on_link(state, view, group));
        found.extend(
            group
                .interfaces()
                .into_iter()
                .filter_map(|interface| known.interface(group, interface)),
        );
        let managed = group.addresses.iter().filter(|_| !group.is_external());
        found.extend(managed.filter_map(|address| known.host(group, *address)));
        found.extend(
            group
                .placements()
                .filter(|(_, address)| !lvs_model::is_link_scoped(address))
                // A prefix length says that the VIP brings its own network.
                .filter(|(_, address)| {
                    group
                        .address_options
                        .get(address)
                        .is_none_or(|options| options.prefix.is_none())
                })
                .filter_map(|(interface, address)| known.outside(group, interface, address)),
        );
    }
    found.extend(known.sync_interface(rules));
    found.extend(known.modules(rules));
    found.extend(known.sysctls(rules));
    found.extend(known.scripts(rules));
    found.extend(known.interfaces(rules));
    found.extend(known.addresses(rules));
    found.extend(known.narrow_tunnels(rules));
    found.extend(known.kernel_limits(rules));
    found.extend(mysql_port::bare_checks(rules));
    found.extend(rules.targets().filter(|(_, _, server)| !server.agentless).filter_map(
        |(target, _, server)| match state.node_of(server) {
            None => Some(Warning::ServerIsNoMember {
                service: target.service,
                server: target.server,
                address: server.address,
            }),
            Some(node) if !node.roles.has(Role::RealServer) => Some(Warning::ServerHasOtherRoles {
                service: target.service,
                server: target.server,
                node: node.name.clone(),
                roles: node.roles.clone(),
            }),
            Some(_) => None,
        },
    ));
    found
}

struct WarningInput<'a> {
    state: &'a ClusterState,
    view: &'a ClusterView,
    one_interface: bool,
}

impl<'a> WarningInput<'a> {
    fn peer(&self, name: &NodeName) -> Option<&'a NodeView> {
        self.view.nodes.get(name).filter(|node| node.live)
    }

    fn network(&self, name: &NodeName) -> Option<&'a NodeNetwork> {
        self.peer(name)?.network.as_ref()
    }

    fn directors(&self) -> impl Iterator<Item = &'a NodeName> {
        self.state.directors().map(|node| &node.name)
    }

    fn interface(&self, group: &VipGroup, configured: &str) -> Option<Warning> {
        let directors = self.directors().filter(|name| group.preference.allows(name));
        let mut lacking = Vec::new();
        let mut unknown = Vec::new();
        let mut having = false;
        for name in directors {
            let Some(network) = self.network(name) else {
                unknown.push(name.clone());
                continue;
            };
            let interface = network.local_interface(configured, self.one_interface);
            if network.lacks(interface) {
                lacking.push(MissingInterface {
                    node: name.clone(),
                    interface: interface.to_owned(),
                    configured: interface != configured,
                    has: network.interfaces.iter().filter(|name| *name != "lo").cloned().collect(),
                });
            } else {
                having = true;
            }
        }
        if lacking.is_empty() {
            return None;
        }
        let holder = Directors::new(self.state, self.view)
            .latest_holder(&group.name)
            .filter(|holder| lacking.iter().any(|lacks| lacks.node == **holder));
        let vip = group.name.clone();
        let holder = holder.cloned();
        let directors = lacking;
        Some(if having {
            Warning::SomeDirectorsLackInterface { vip, holder, directors }
        } else {
            Warning::NoDirectorHasInterface { vip, holder, directors, unknown }
        })
    }

    /// Warns of directors that have the addresses of a BGP group on `lo`.
    fn serving_directors(&self, rules: &RuleSet, group: &VipGroup) -> Vec<Warning> {
        if !group.mode.uses_bgp() {
            return Vec::new();
        }
        let services = rules.services.values().filter(|service| service.vip == group.name);
        let servers = services.flat_map(|service| service.servers.values());
        let with_vip = servers.filter(|server| server.forward.needs_vip());
        let nodes = with_vip.filter_map(|server| Some(&self.state.node_of(server)?.name));
        let directors: BTreeSet<&NodeName> = nodes
            .filter(|node| self.state.is_director(node) && group.preference.allows(node))
            .collect();
        let warning = |node: &NodeName| Warning::BgpDirectorIsServer {
            vip: group.name.clone(),
            node: node.clone(),
        };
        directors.into_iter().map(warning).collect()
    }

    fn named_directors(&self, group: &VipGroup) -> Option<Warning> {
        let directs = |name: &NodeName| self.state.is_director(name);
        let Preference { prefer, only, .. } = &group.preference;
        let named: BTreeSet<&NodeName> =
            prefer.iter().chain(only).filter(|name| !directs(name)).collect();
        let no_candidate = !only.is_empty() && !only.iter().any(directs);
        let nodes: Vec<NodeName> = named.into_iter().cloned().collect();
        (!nodes.is_empty()).then(|| Warning::VipNamesNoDirectors {
            vip: group.name.clone(),
            nodes,
            nobody: no_candidate,
        })
    }

    /// Warns of a VIP outside its interface's networks. One reachable director is enough, since all
    /// are on the same networks.
    fn outside(&self, group: &VipGroup, configured: &str, address: IpAddr) -> Option<Warning> {
        let (node, interface, lan) = self.directors().find_map(|name| {
            let peer = self.peer(name)?;
            let interface = peer.network.as_ref()?.local_interface(configured, self.one_interface);
            Some((name, interface, peer.neighbours.lans.get(interface)?))
        })?;
        let networks =
            lan.networks.iter().filter(|network| network.address.is_ipv4() == address.is_ipv4());
        (!lan.networks.iter().any(|network| network.contains(address))).then(|| {
            Warning::VipIsOutside {
                vip: group.name.clone(),
                address,
                node: node.clone(),
                interface: interface.to_owned(),
                networks: networks.map(ToString::to_string).collect(),
            }
        })
    }

    /// Warns of directors that would sync over the interface with their agent's address, but have
    /// no such interface.
    fn sync_interface(&self, rules: &RuleSet) -> Option<Warning> {
        rules.ipvs.multicast().filter(|sync| sync.interface.is_none())?;
        let has_none =
            |name: &&NodeName| self.network(name).is_some_and(|network| network.off_network);
        let nodes: Vec<NodeName> = self.directors().filter(has_none).cloned().collect();
        (!nodes.is_empty()).then_some(Warning::DirectorsLackSyncInterface { nodes })
    }

    /// Warns of missing kernel modules: schedulers and persistence engines on directors, tunnels on
    /// real servers.
    fn modules(&self, rules: &RuleSet) -> Vec<Warning> {
        let mut lacking = BTreeMap::<String, (&ServiceName, BTreeSet<&NodeName>)>::new();
        let mut note = |module: String, service, node| {
            let missing = self.network(node).map(|network| &network.missing_modules);
            if missing.is_some_and(|missing| missing.contains(&module)) {
                lacking.entry(module).or_insert_with(|| (service, BTreeSet::new())).1.insert(node);
            }
        };
        for service in rules.services.values() {
            for node in self.directors() {
                note(service.scheduler.module(), &service.name, node);
                if let Some(engine) =
                    service.persistence.as_ref().and_then(|persistence| persistence.engine.as_ref())
                {
                    note(engine.module(), &service.name, node);
                }
            }
            for server in service.servers.values().filter(|server| !server.agentless) {
                if let (ForwardMethod::Tun(tunnel), Some(node)) =
                    (server.forward, self.state.node_of(server))
                {
                    let vips =
                        rules.addresses_of(service).into_iter().filter(|vip| server.can_serve(vip));
                    let needed: BTreeSet<_> =
                        vips.flat_map(|vip| tunnel.modules(vip, server.address)).collect();
                    needed
                        .into_iter()
                        .for_each(|module| note(module.to_owned(), &service.name, &node.name));
                }
            }
        }
        let warning =
            |(module, (service, nodes)): (String, (&ServiceName, BTreeSet<&NodeName>))| {
                Warning::NodesLackModule {
                    module,
                    service: service.clone(),
                    nodes: nodes.into_iter().cloned().collect(),
                }
            };
        lacking.into_iter().map(warning).collect()
    }

    /// Warns of sysctls that a director's kernel lacks, and of settings for unknown directors.
    fn sysctls(&self, rules: &RuleSet) -> Vec<Warning> {
        let mut lacking = BTreeMap::<String, (Option<String>, Vec<NodeName>)>::new();
        for node in self.directors() {
            let present = self.network(node).map(|network| &network.ipvs_sysctls);
            let Some(present) = present.filter(|names| !names.is_empty()) else { continue };
            let chosen = rules
                .ipvs
                .for_node(Some(node))
                .into_keys()
                .filter(|name| !TIMEOUTS.contains(&name.as_str()));
            for name in chosen.filter(|name| !present.contains(name)) {
                let near = closest(&name, present.iter().map(String::as_str)).map(str::to_owned);
                lacking.entry(name).or_insert((near, Vec::new())).1.push(node.clone());
            }
        }
        let lacking = lacking
            .into_iter()
            .map(|(sysctl, (near, nodes))| Warning::DirectorsLackSysctl { sysctl, near, nodes });
        let unknown_directors =
            rules.ipvs.nodes.keys().filter(|node| !self.state.is_director(node)).map(|node| {
                let near = closest(node.as_str(), self.directors().map(NodeName::as_str))
                    .map(str::to_owned);
                Warning::IpvsNamesNoDirector { node: node.clone(), near }
            });
        lacking.chain(unknown_directors).collect()
    }

    /// Warns of tunnelled servers whose MTU is below a director's. One warning per node is enough.
    fn narrow_tunnels(&self, rules: &RuleSet) -> Vec<Warning> {
        let mtu = |name: &NodeName| self.network(name)?.mtu;
        let Some((directors_mtu, director)) =
            self.directors().filter_map(|name| Some((mtu(name)?, name))).max()
        else {
            return Vec::new();
        };
        let mut warned = BTreeSet::new();
        let narrow = rules.targets().filter_map(|(target, _, server)| {
            let node = &self
                .state
                .node_of(server)
                .filter(|_| matches!(server.forward, ForwardMethod::Tun(_)))?
                .name;
            let mtu = mtu(node).filter(|mtu| *mtu < directors_mtu && warned.insert(node))?;
            let node = node.clone();
            let director = director.clone();
            Some(Warning::TunnelIsNarrow {
                service: target.service,
                server: target.server,
                node,
                mtu,
                director,
                directors_mtu,
            })
        });
        narrow.collect()
    }

    /// Warns of observers whose agent.toml does not allow scripts. Checks only the first services
    /// and servers.
    fn scripts(&self, rules: &RuleSet) -> Vec<Warning> {
        let lacks = |node: &&NodeName| {
            self.peer(node)
                .and_then(|node| node.info.as_ref())
                .is_some_and(|info| info.lacks_scripts)
        };
        let unable: BTreeSet<NodeName> = self.state.nodes.keys().filter(lacks).cloned().collect();
        let live = self.view.live();
        let is_script = |check: &Check| matches!(check.kind, CheckKind::Script { .. });
        let by_script = |service: &&Service| service.all_checks().any(is_script);
        let services = rules
            .services
            .values()
            .map(|service| &**service)
            .filter(|_| !unable.is_empty())
            .filter(by_script);
        let warning = |service: &Service| {
            let mut nodes = BTreeSet::new();
            let mut decided = true;
            for server in service
                .servers
                .values()
                .filter(|server| service.checks_of(server).any(is_script))
                .take(MAX_EXAMINED)
            {
                let observed = ObserverCriteria::for_server(self.state, rules, service, server);
                let chosen = |unable: &BTreeSet<NodeName>| {
                    observers(&observed, &self.state.nodes, &live, unable)
                };
                let present = chosen(&unable);
                decided &= !present.is_subset(&unable);
                nodes.extend(chosen(&BTreeSet::new()).intersection(&unable).cloned());
            }
            let service = service.name.clone();
            let nodes = nodes.into_iter().collect::<Vec<_>>();
            (!nodes.is_empty()).then_some(Warning::ObserversLackScripts { service, nodes, decided })
        };
        services.take(MAX_EXAMINED).filter_map(warning).collect()
    }

    /// Warns of directors that lack a check's source interface. Missing files show up in the votes
    /// instead.
    fn interfaces(&self, rules: &RuleSet) -> Vec<Warning> {
        let known: Vec<(&NodeName, &NodeNetwork)> =
            self.directors().filter_map(|name| Some((name, self.network(name)?))).collect();
        let warning = |service: &Service| {
            let preference = rules.vips.get(&service.vip).map(|group| &group.preference);
            // Other directors observe the service only occasionally, and can be replaced.
            let observes =
                |name: &NodeName| preference.is_none_or(|preference| preference.allows(name));
            let mut interfaces =
                service.all_checks().filter_map(|check| check.source.interface.as_ref());
            interfaces.find_map(|interface| {
                let lacking = known
                    .iter()
                    .filter(|(name, network)| observes(name) && network.lacks(interface));
                let nodes = lacking.map(|(name, _)| (*name).clone());
                let service = service.name.clone();
                let interface = interface.clone();
                let nodes = nodes.collect::<Vec<_>>();
                (!nodes.is_empty()).then_some(Warning::ObserversLackInterface {
                    service,
                    interface,
                    nodes,
                })
            })
        };
        rules.services.values().filter_map(|service| warning(service)).take(MAX_EXAMINED).collect()
    }

    /// Warns of observers without a source address for a check: one of the server's family, or the
    /// one that the check names. A non-director counts only if no other node can replace it.
    fn addresses(&self, rules: &RuleSet) -> Vec<Warning> {
        let wanted: BTreeSet<ProbeAddress> = probe_sources(rules).map(|(.., from)| from).collect();
        let nodes_without = wanted
            .into_iter()
            .map(|from| (from, self.nodes_without(&from)))
            .filter(|(_, nodes)| !nodes.is_empty());
        let nodes_without: BTreeMap<ProbeAddress, BTreeSet<NodeName>> = nodes_without.collect();
        let live = self.view.live();
        let concerned = probe_sources(rules).filter_map(|(service, server, from)| {
            Some((service, server, from, nodes_without.get(&from)?))
        });
        let mut lacking = BTreeMap::<(&ServiceName, ProbeAddress), BTreeSet<NodeName>>::new();
        for (service, server, from, unable) in concerned.take(MAX_EXAMINED * MAX_EXAMINED) {
            let observed = ObserverCriteria::for_server(self.state, rules, service, server);
            let chosen = observers(&observed, &self.state.nodes, &live, unable);
            let directs = |name: &NodeName| {
                observed.own_node != Some(name)
                    && self
                        .state
                        .nodes
                        .get(name)
                        .is_some_and(|node| observed.is_eligible_director(node))
            };
            let missed = unable.iter().filter(|name| chosen.contains(*name) || directs(name));
            lacking.entry((&service.name, from)).or_default().extend(missed.cloned());
        }
        let warning =
            |((service, from), nodes): ((&ServiceName, ProbeAddress), BTreeSet<NodeName>)| {
                let from = match (from.prefix, from.address) {
                    (0, IpAddr::V4(_)) => "an IPv4 address".to_owned(),
                    (0, IpAddr::V6(_)) => "an IPv6 address".to_owned(),
                    _ => from.to_string(),
                };
                Warning::ObserversLackAddress {
                    service: service.clone(),
                    from,
                    nodes: nodes.into_iter().collect(),
                }
            };
        lacking
            .into_iter()
            .filter(|(_, nodes)| !nodes.is_empty())
            .take(MAX_EXAMINED)
            .map(warning)
            .collect()
    }

    /// The members that are known to have no such address.
    fn nodes_without(&self, from: &ProbeAddress) -> BTreeSet<NodeName> {
        let lacks = |node: &&NodeRecord| {
            !from.matches(node.addr.ip())
                && self.network(&node.name).is_some_and(|network| network.lacks_address(from))
        };
        self.state.nodes.values().filter(lacks).map(|node| node.name.clone()).collect()
    }

    /// Warns of a VIP that is a member's address. Its registered address always counts; others only
    /// while it is reachable.
    fn host(&self, group: &VipGroup, address: IpAddr) -> Option<Warning> {
        let registered = self.state.node_at(address).map(|node| &node.name);
        let is_in_force = self
            .state
            .rules
            .vips
            .get(&group.name)
            .is_some_and(|present| present.addresses.contains(&address));
        let has = |name: &&NodeName| {
            // A holder has adopted the address, although its list may say otherwise for seconds.
            self.network(name).is_some_and(|network| network.addresses.contains(&address))
                && !(is_in_force && self.view.holds(name, &group.name))
        };
        let node = registered.or_else(|| self.state.nodes.keys().find(has))?;
        Some(Warning::VipIsAHostsAddress { vip: group.name.clone(), address, node: node.clone() })
    }

    /// Warns of settings that IPVS cannot implement as written, once per kind and service.
    fn kernel_limits(&self, rules: &RuleSet) -> Vec<Warning> {
        let of_service = |service: &Service| {
            let of_directors = [self.outside_vrf(rules, service), self.on_bridge(rules, service)];
            one_packet(service).into_iter().chain(of_directors.into_iter().flatten())
        };
        rules.services.values().flat_map(|service| of_service(service)).take(MAX_EXAMINED).collect()
    }

    /// Source NAT fails if packets come and go through one bridge that calls the firewall. With the
    /// servers behind another interface, it works.
    fn on_bridge(&self, rules: &RuleSet, service: &Service) -> Option<Warning> {
        let group = rules.vips.get(&service.vip)?;
        let translated = || servers(service).filter(|one| one.forward == ForwardMethod::SourceNat);
        translated().next()?;
        let vips = rules.addresses_of(service);
        for node in self.directors().filter(|name| group.preference.allows(name)) {
            let Some((peer, network)) = self.peer(node).zip(self.network(node)) else { continue };
            for &vip in &vips {
                let interface =
                    network.local_interface(group.interface_of(vip), self.one_interface);
                let (bridges, tables) = match vip {
                    IpAddr::V4(_) => (&network.calls_iptables, "iptables"),
                    IpAddr::V6(_) => (&network.calls_ip6tables, "ip6tables"),
                };
                if !bridges.contains(interface) {
                    continue;
                }
                let Some(lan) = peer.neighbours.lans.get(interface) else { continue };
                let is_on_it =
                    |address: &IpAddr| lan.networks.iter().any(|of| of.contains(*address));
                let mut own = network.addresses.iter().filter(|own| own.is_ipv4() == vip.is_ipv4());
                let is_only_way_out = own.all(is_on_it);
                let is_behind_it = |server: &RealServer| {
                    server.address.is_ipv4() == vip.is_ipv4()
                        && !server.address.is_loopback()
                        && !network.addresses.contains(&server.address)
                        && (is_only_way_out || is_on_it(&server.address))
                };
                if translated().any(is_behind_it) {
                    return Some(Warning::SourceNatOnBridge {
                        service: service.name.clone(),
                        node: node.clone(),
                        interface: interface.to_owned(),
                        tables: tables.to_owned(),
                    });
                }
            }
        }
        None
    }

    /// The agent routes IPVS traffic into a VRF only for servers on the director's own networks.
    fn outside_vrf(&self, rules: &RuleSet, service: &Service) -> Option<Warning> {
        let group = rules.vips.get(&service.vip)?;
        self.directors().filter(|name| group.preference.allows(name)).find_map(|name| {
            let network = self.network(name)?;
            let lans = &self.peer(name)?.neighbours.lans;
            let mut interfaces = group
                .interfaces()
                .into_iter()
                .map(|configured| network.local_interface(configured, self.one_interface));
            let interface = interfaces.find(|interface| {
                network.in_vrf.contains(*interface) && lans.contains_key(*interface)
            })?;
            let is_near = |server: &RealServer| {
                server.address.is_loopback()
                    || lans
                        .values()
                        .flat_map(|lan| &lan.networks)
                        .any(|lan| lan.contains(server.address))
            };
            let server = servers(service).find(|server| !is_near(server))?.address;
            Some(Warning::ServerIsBeyondVrf {
                service: service.name.clone(),
                server,
                node: name.clone(),
                interface: interface.to_owned(),
            })
        })
    }
}

/// IPVS keeps no entry for such a datagram, so it cannot translate a response. Its SIP persistence
/// engine is the exception (`ip_vs_sip_conn_out` in net/netfilter/ipvs/ip_vs_pe_sip.c).
fn one_packet(service: &Service) -> Option<Warning> {
    let has_engine =
        service.persistence.as_ref().is_some_and(|persistence| persistence.engine.is_some());
    let is_affected =
        service.one_packet && !has_engine && servers(service).any(|server| server.forward.is_nat());
    is_affected.then(|| Warning::OnePacketWithNat { service: service.name.clone() })
}

fn servers(service: &Service) -> impl Iterator<Item = &RealServer> {
    service.servers.values().chain(&service.when_down.sorry_server)
}

/// The source of each server's probes: the address that its check names, or any of the server's
/// family.
fn probe_sources(rules: &RuleSet) -> impl Iterator<Item = (&Service, &RealServer, ProbeAddress)> {
    let services = rules.services.values().map(|service| &**service);
    let servers =
        services.flat_map(|service| service.servers.values().map(move |server| (service, server)));
    servers.flat_map(|(service, server)| {
        let probes = service.checks_of(server).filter(|check| check.kind.uses_network());
        probes.map(move |check| {
            let any = match check_address(service, server, check) {
                SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            (service, server, check.source.bind.unwrap_or(ProbeAddress { address: any, prefix: 0 }))
        })
    })
}

#[cfg(test)]
mod tests;
