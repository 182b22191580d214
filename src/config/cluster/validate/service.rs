//! Validates a single service against what IPVS supports.

use super::{DraftServer, DraftService};
use crate::{document::Located, problem::ProblemCollector};
use lvs_model::{
    Check, CheckKind, ForwardMethod, IpvsSettings, Listener, Protocol, RealServer, ServerOrigin,
    Tunnel,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// `addresses` are the service's VIPs; empty if its group is unknown.
pub(super) fn check(
    service: &DraftService,
    addresses: &BTreeSet<IpAddr>,
    problems: &mut ProblemCollector<'_>,
) {
    packets(service, problems);
    ports(service, problems);
    connect_addresses(service, problems);
    processes(service, problems);
    quorum(service, problems);
    families(service, addresses, problems);
}

/// Options that IPVS supports only for some protocols or listeners.
fn packets(service: &DraftService, problems: &mut ProblemCollector<'_>) {
    let Some(listener) = &service.listener else { return };
    let (protocol, is_all) = match &listener.value {
        Listener::Ports(protocol, ports) => (Some(*protocol), ports.is_all()),
        Listener::Mark(_) => (None, false),
    };
    if is_all && service.persistence.is_none() {
        problems.add(
            listener.at,
            "a service on all ports needs [service.persistence]: IPVS requires it",
        );
    }
    if let Some(one_packet) = service
        .one_packet
        .as_ref()
        .filter(|_| protocol.is_some_and(|protocol| protocol != Protocol::Udp))
        && one_packet.value
    {
        problems.add(one_packet.at, "`one_packet` is for protocol = \"udp\" and for `mark`");
    }
    let engine =
        service.persistence.iter().flatten().any(|persistence| persistence.engine.is_some());
    if engine && protocol.is_some_and(|protocol| protocol != Protocol::Udp) {
        problems.add(listener.at, "a persistence engine needs protocol = \"udp\" or `mark`");
    }
    let needs_port = |check: &Check| {
        check.port.is_none() && !matches!(check.kind, CheckKind::Ping | CheckKind::Process(_))
    };
    let portless = service
        .servers
        .iter()
        .filter(|server| server.port.is_none() && listener.value.first_port().is_none());
    for check in portless.flat_map(|server| checks_of(service, server)) {
        if check.value.as_ref().is_some_and(needs_port) {
            problems.add(check.at, "this check needs `port`, because the service has none");
        }
    }
}

/// The server's own checks, or else those of its service.
pub(super) fn checks_of<'d>(
    service: &'d DraftService,
    server: &'d DraftServer,
) -> &'d [Located<Option<Check>>] {
    if server.checks.is_empty() { &service.checks } else { &server.checks }
}

fn sorry_server(service: &DraftService) -> Option<&RealServer> {
    service.when_down.as_ref()?.sorry_server.as_ref()
}

/// Each server's position, address and forwarding method. The sorry server gets its service's
/// position.
pub(super) fn addresses_of_servers(
    service: &DraftService,
) -> impl Iterator<Item = (usize, IpAddr, ForwardMethod)> {
    let pool = service.servers.iter().filter_map(|server| {
        let address = server.address.as_ref()?;
        Some((address.at, address.value, server.forward?))
    });
    pool.chain(sorry_server(service).map(|server| (service.at, server.address, server.forward)))
}

/// `connect_address` must name servers of this service.
fn connect_addresses(service: &DraftService, problems: &mut ProblemCollector<'_>) {
    let servers: BTreeSet<_> =
        service.servers.iter().filter_map(|server| Some(&server.name.as_ref()?.value)).collect();
    let checks = service.checks.iter().filter_map(|check| Some((check.at, check.value.as_ref()?)));
    for (at, name) in
        checks.flat_map(|(at, check)| check.connect.keys().map(move |name| (at, name)))
    {
        if !servers.contains(name) {
            problems
                .add(at, format!("`connect_address`: this service has no server named `{name}`"));
        }
    }
}

/// A process check needs an agent on the server.
fn processes(service: &DraftService, problems: &mut ProblemCollector<'_>) {
    let is_of_process = |check: &Located<Option<Check>>| {
        check.value.as_ref().is_some_and(|check| check.kind.process().is_some())
    };
    let needs_process =
        |server: &&DraftServer| checks_of(service, server).iter().any(is_of_process);
    for server in service.servers.iter().filter(|server| server.agentless).filter(needs_process) {
        let what = "a process check needs an agent on the server, but this one has agentless = \
             true: run an agent there, or use another check type such as \"tcp\"";
        problems.add(server.at, what);
    }
}

/// With a quorum above the pool's total weight, the sorry server would always be used.
fn quorum(service: &DraftService, problems: &mut ProblemCollector<'_>) {
    // The weight of selected members is not known in advance.
    if service.servers.iter().any(|server| server.origin == ServerOrigin::Selected) {
        return;
    }
    let when_down = service
        .when_down
        .as_ref()
        .filter(|when_down| when_down.uses_sorry_server_below_quorum(service.servers.len()));
    let Some(quorum) = when_down.and_then(|when_down| when_down.quorum) else { return };
    let regular = service.servers.iter().filter(|server| !server.backup);
    let total_weight: u64 = regular.map(|server| u64::from(server.weight.0)).sum();
    // A total weight of 0 is a deliberate switch to the sorry server.
    if (1..u64::from(quorum.weight)).contains(&total_weight) {
        let what = format!(
            "`quorum`: the total weight of all servers is {total_weight}, so {} is never reached \
             and the sorry server is always used: use {total_weight} or less",
            quorum.weight
        );
        problems.add(service.at, what);
    }
}

/// Only NAT can change the port.
fn ports(service: &DraftService, problems: &mut ProblemCollector<'_>) {
    let Some(listener) = &service.listener else { return };
    let is_portless = listener.value.first_port().is_none();
    let from_director = |server: &&DraftServer| {
        server.forward == Some(ForwardMethod::SourceNat) && server.port.is_none()
    };
    if let Some(server) = service.servers.iter().find(from_director).filter(|_| is_portless) {
        let at = server.address.as_ref().map_or(service.at, |address| address.at);
        problems.add(at, "`source_nat` needs the server's `port`, because the service has none");
    }
    let own = listener.value.first_port().filter(|_| listener.value.count() == 1);
    let pool = service.servers.iter().filter_map(|server| {
        let port = server.port.as_ref()?;
        Some((port.at, port.value, server.forward?))
    });
    let sorry =
        sorry_server(service).and_then(|server| Some((service.at, server.port?, server.forward)));
    for (at, port, forward) in pool.chain(sorry) {
        if forward.is_nat() || Some(port) == own {
            continue;
        }
        let how = match forward {
            ForwardMethod::Dr => "direct routing does",
            ForwardMethod::Tun(_) | ForwardMethod::Nat | ForwardMethod::SourceNat => "tunnels do",
        };
        let message = match own {
            Some(own) => {
                format!(
                    "port {port} differs from the service's {own}: {how} not change ports, so \
                     use the same, or `forward = \"nat\"`"
                )
            }
            None => format!(
                "omit `port`: {how} not change ports, and the service does not have a single port"
            ),
        };
        problems.add(at, message);
    }
}

/// With `inhibit`, a failed server stays in IPVS with weight 0. Rejects settings that would still
/// send clients to it.
pub(super) fn inhibited(
    service: &DraftService,
    ipvs: &IpvsSettings,
    problems: &mut ProblemCollector<'_>,
) {
    /// See Linux's networking/ipvs-sysctl.rst.
    const EXPIRES: &str = "expire_quiescent_template";
    if !service.when_down.as_ref().is_some_and(|when_down| when_down.inhibit) {
        return;
    }
    if let Some(Listener::Ports(Protocol::Udp, _)) =
        service.listener.as_ref().map(|listener| &listener.value)
    {
        let what = "`inhibit` does not work with UDP: clients that keep their source port would \
             stay on the failed server; remove it";
        problems.add(service.at, what);
    }
    if let Some(scheduler) =
        service.scheduler.as_ref().filter(|known| known.rejects_clients_at_weight_zero())
    {
        let what = format!(
            "`inhibit`: scheduler {scheduler} still maps some clients to a server of weight 0, \
             and they get no response: use another scheduler"
        );
        problems.add(service.at, what);
    }
    if service.persistence.is_some() && !ipvs.all.contains_key(EXPIRES) {
        let what = format!(
            "`inhibit`: persistence would send clients back to a failed server: set `{EXPIRES} = \
             1` in [ipvs.sysctl]"
        );
        problems.add(service.at, what);
    }
}

/// IPVS cannot sync connections while a server's address family differs from its service's
/// (`ip_vs_genl_new_daemon` in `net/netfilter/ipvs/ip_vs_ctl.c`).
pub(super) fn synchronised(
    service: &DraftService,
    addresses: &BTreeSet<IpAddr>,
    problems: &mut ProblemCollector<'_>,
) {
    for (at, address, forward) in addresses_of_servers(service) {
        let is_crossed =
            |vip: &IpAddr| vip.is_ipv4() != address.is_ipv4() && forward.can_forward(vip, &address);
        if addresses.iter().any(is_crossed) {
            let what = format!(
                "{address} is not in the address family of its VIPs, which stops IPVS from \
                 syncing connections: remove [ipvs.sync] or this server"
            );
            problems.add(at, what);
        }
    }
}

/// A server has one GRE device per address, which either requires checksums or rejects them
/// (`ip_tunnel_rcv` in net/ipv4/ip_tunnel.c).
pub(super) fn gre_checksums(services: &[DraftService], problems: &mut ProblemCollector<'_>) {
    let mut seen = BTreeMap::new();
    for server in
        services.iter().flat_map(|service| &service.servers).filter(|server| !server.agentless)
    {
        let (Some(address), Some(ForwardMethod::Tun(Tunnel::Gre(checksum)))) =
            (&server.address, server.forward)
        else {
            continue;
        };
        let (first, at) = *seen.entry(address.value).or_insert((checksum, address.at));
        if first != checksum {
            let address = address.value;
            let place = problems.place_of(at);
            let what = format!(
                "{address} already receives GRE with a different `tunnel_checksum` ({place}): \
                 a server supports only one setting"
            );
            problems.add(server.at, what);
        }
    }
}

/// Only a tunnel can forward to a server of the other address family.
fn families(
    service: &DraftService,
    addresses: &BTreeSet<IpAddr>,
    problems: &mut ProblemCollector<'_>,
) {
    let reaches = |vip: &IpAddr, server: &DraftServer| match (&server.address, server.forward) {
        (Some(address), Some(forward)) => forward.can_forward(vip, &address.value),
        _ => true,
    };
    let family = |address: &IpAddr| if address.is_ipv4() { "IPv4" } else { "IPv6" };
    for (at, address, forward) in addresses_of_servers(service) {
        if !addresses.is_empty() && !addresses.iter().any(|vip| forward.can_forward(vip, &address))
        {
            let family = family(&address);
            let instead = if address.is_loopback() {
                "the director itself is 127.0.0.1 for IPv4, and ::1 for IPv6"
            } else {
                "forward = \"tun\" can cross families"
            };
            let what = format!(
                "{address} is an {family} address, and packets for this service cannot reach it: \
                 {instead}"
            );
            problems.add(at, what);
        }
    }
    let unserved =
        addresses.iter().find(|vip| !service.servers.iter().any(|server| reaches(vip, server)));
    if let Some(vip) = unserved.filter(|_| !service.servers.is_empty()) {
        let family = family(vip);
        problems.add(
            service.at,
            format!(
                "no server can serve {vip}: add a server with an {family} address, or set \
                 `addresses`"
            ),
        );
    }
}
