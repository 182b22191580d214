//! Decides how a service is probed through its VIP, or why it is not. Pure.

use crate::Gossiped;
use lvs_cluster::gossip::ClusterView;
use lvs_kernel::Family;
use lvs_model::{
    Check, CheckKind, Listener, Protocol, RealServer, ServerName, Service,
    check::{
        protocol::{AppProtocol, MYSQL_PORT},
        steps::Transport,
    },
    shared::Shared,
    state::ClusterState,
    verdict::stable_hash,
};
use lvs_reconcile::{Decision, Pool, judge};
use std::{fmt, net::SocketAddr, time::Duration};

/// Most pairs of address and port that are probed for one service.
const MAX_ENDPOINTS: usize = 8;
/// Most servers that are probed directly to confirm a failure.
const MAX_SAMPLE: usize = 6;
/// Tried by `verify` where neither the service nor a check names a port.
const WEB_PORTS: [u16; 2] = [80, 443];
/// Time to commit a verdict and take the server out.
const COMMIT: Duration = Duration::from_millis(300);

/// The shortest time between routine probes, which also applies without a check.
pub const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Ports whose servers penalise a client that connects and leaves: sshd (`PerSourcePenalties`),
/// mail servers (anvil, postscreen), MySQL (`max_connect_errors`), and fail2ban for all of them.
const PENALISING_PORTS: [u16; 5] = [22, 25, 465, 587, MYSQL_PORT];

/// Whether probes repeat, or run once for `verify`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeMode {
    /// At every interval, so their side effects add up.
    Continuous,
    /// Once.
    OnDemand,
}

/// The reason why no member probes a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unprobed {
    /// `vip_probe = false`.
    Disabled,
    /// The cluster has too many services.
    TooMany,
    /// No single member holds its VIP group.
    NoHolder,
    /// Its VIP group is announced by BGP.
    ByDirectors,
    /// Every other member is one of its servers.
    NoProber,
    /// No healthy server takes new connections.
    NoServer,
    /// Probes could reach the sorry server, or failed servers that `floor` keeps in.
    Degraded,
    /// A probe's persistence template would hold up a drain, and bind its whole prefix to a server.
    Persistent,
    /// Each probe would count as an open flow for minutes, as with UDP and firewall marks.
    Flows,
    /// Probes could not complete their handshake, and would count as active for a minute.
    HalfOpen,
    /// Probes would count against `upper_threshold`.
    Thresholds,
    /// UDP has no generic probe.
    NoUdpCheck,
    /// Nothing names a port of the service.
    NoPort,
}

impl Unprobed {
    /// Whether only a change of the configuration brings the probes back.
    pub(super) const fn is_by_configuration(self) -> bool {
        !matches!(self, Self::NoHolder | Self::NoProber | Self::NoServer | Self::Degraded)
    }
}

impl fmt::Display for Unprobed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disabled => "it has vip_probe = false",
            Self::TooMany => "the cluster has too many services",
            Self::NoHolder => "its VIP is active on no member, or on several",
            Self::ByDirectors => "its VIP is announced by BGP, so each director probes itself",
            Self::NoProber => {
                "no member besides the active director and its own servers can probe it"
            }
            Self::NoServer => "no healthy server takes new connections",
            Self::Degraded => "the sorry server or failed servers get its traffic",
            Self::Persistent => "probes would count as persistent clients",
            Self::Flows => "probes would count as open flows of UDP or a firewall mark",
            Self::HalfOpen => {
                "its servers penalise bare connections, and no check can replace them"
            }
            Self::Thresholds => "probes would count against a server's connection limit",
            Self::NoUdpCheck => "it has no UDP check on its own port",
            Self::NoPort => "no check names one of its ports",
        })
    }
}

/// One address and port of a service, and how to probe it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    pub service: Shared<Service>,
    pub address: SocketAddr,
    pub protocol: Protocol,
    /// The position among the service's checks of the one to run. `None`: only connect.
    check: Option<usize>,
    /// Clients may not use this port.
    pub is_guess: bool,
    /// The healthy servers that are probed directly to confirm a failure.
    sample: Vec<ServerName>,
    /// There are more healthy servers than those.
    pub is_partial: bool,
    /// A hash of all healthy servers, so that a change restarts a diagnosis.
    pool: u64,
}

impl Endpoint {
    pub fn check(&self) -> Option<&Check> {
        self.service.common_checks().nth(self.check?)
    }

    pub fn sample(&self) -> impl Iterator<Item = &RealServer> {
        self.sample.iter().filter_map(|name| self.service.servers.get(name))
    }

    /// A bare connection must stay invisible to the server's application.
    pub fn is_handshake_only(&self) -> bool {
        let penalises = |check: &Check| {
            matches!(&check.kind, CheckKind::Protocol(check)
                if matches!(check.protocol, AppProtocol::Mysql | AppProtocol::Smtp))
        };
        let mut ports = self.sample().filter_map(|server| server.port).chain([self.address.port()]);
        ports.any(|port| PENALISING_PORTS.contains(&port))
            || self.service.all_checks().any(penalises)
    }

    /// Whether a complete connection without data can take the place of the check.
    pub fn allows_bare_connections(&self) -> bool {
        self.protocol != Protocol::Udp && !self.is_handshake_only()
    }

    /// The time between probes: that of the check which they run, or else of the service's most
    /// frequent one.
    pub fn interval(&self) -> Duration {
        let shortest = || self.service.all_checks().map(|check| check.interval).min();
        let of_checks = self.check().map(|check| check.interval).or_else(shortest);
        of_checks.unwrap_or_default().max(MIN_INTERVAL)
    }

    /// The timeout of a check through the VIP, whose packets cross the network twice. Where the check
    /// must also find a forwarding fault, a longer timeout would delay the failover.
    pub fn timeout_of(&self, check: &Check) -> Duration {
        if self.allows_bare_connections() { check.timeout * 2 } else { check.timeout }
    }

    /// The time that health checks need to take a crashed server out.
    pub fn isolation_time(&self) -> Duration {
        isolation_time(&self.service)
    }
}

/// The time that the health checks of a service need to take a crashed server out.
pub fn isolation_time(service: &Service) -> Duration {
    let each = service.all_checks().map(|check| {
        let retry = check.retry.unwrap_or(Duration::from_millis(100));
        check.interval + (check.timeout + retry) * u32::from(check.fall) + COMMIT
    });
    each.max().unwrap_or_default()
}

/// The servers that pass their checks, are ready for the VIP, and take new connections.
pub fn healthy_servers<'a>(
    state: &ClusterState,
    view: &ClusterView,
    service: &'a Service,
) -> Vec<&'a RealServer> {
    healthy_among(service, &judge(&Gossiped::new(state, view), service).decisions)
}

fn healthy_among<'a>(service: &'a Service, decisions: &[Decision]) -> Vec<&'a RealServer> {
    let healthy = decisions.iter().filter(|decision| decision.is_healthy_and_needed());
    healthy.map(|decision| &service.servers[&decision.target.server]).collect()
}

/// The probes of a service; never an empty list.
pub fn endpoints(
    state: &ClusterState,
    view: &ClusterView,
    service: &Shared<Service>,
    mode: ProbeMode,
) -> Result<Vec<Endpoint>, Unprobed> {
    if service.no_vip_probe {
        return Err(Unprobed::Disabled);
    }
    let decisions = judge(&Gossiped::new(state, view), service).decisions;
    let healthy = healthy_among(service, &decisions);
    let mut sound = Pool::split(state, service, &decisions);
    sound.retain(Pool::is_sound);
    if sound.is_empty() {
        return Err(if healthy.is_empty() { Unprobed::NoServer } else { Unprobed::Degraded });
    }
    if mode != ProbeMode::OnDemand {
        admit_repeated(service)?;
    }
    let names: Vec<&str> = healthy.iter().map(|server| server.name.as_str()).collect();
    let pool = stable_hash(names.join(" ").as_bytes());
    let mut all = Vec::new();
    let mut addresses = state.rules.addresses_of(service);
    addresses
        .retain(|vip| sound.iter().any(|pool| pool.clients.include(Family::from_address(vip))));
    for ProbedPort { protocol, port, check, is_guess } in ports(state, service, mode)? {
        for vip in &addresses {
            let mut servers = healthy.iter().filter(|server| server.can_serve(vip));
            let sample: Vec<ServerName> =
                servers.by_ref().take(MAX_SAMPLE).map(|server| server.name.clone()).collect();
            if !sample.is_empty() && all.len() < MAX_ENDPOINTS {
                let service = service.clone();
                let address = SocketAddr::new(*vip, port);
                let is_partial = servers.next().is_some();
                all.push(Endpoint {
                    service,
                    address,
                    protocol,
                    check,
                    is_guess,
                    sample,
                    is_partial,
                    pool,
                });
            }
        }
    }
    if all.is_empty() {
        return Err(Unprobed::NoServer);
    }
    if mode == ProbeMode::Continuous {
        all.retain(|endpoint| endpoint.check.is_some() || endpoint.allows_bare_connections());
    }
    if all.is_empty() { Err(Unprobed::HalfOpen) } else { Ok(all) }
}

/// Refuses a service in which IPVS would count past probes as present clients.
fn admit_repeated(service: &Service) -> Result<(), Unprobed> {
    let has_flows = match service.listener {
        Listener::Ports(protocol, _) => protocol == Protocol::Udp && !service.one_packet,
        Listener::Mark(_) => true,
    };
    if service.persistence.is_some() {
        Err(Unprobed::Persistent)
    } else if has_flows {
        Err(Unprobed::Flows)
    } else if service.servers.values().any(|server| server.thresholds.upper > 0) {
        Err(Unprobed::Thresholds)
    } else {
        Ok(())
    }
}

struct ProbedPort {
    protocol: Protocol,
    port: u16,
    check: Option<usize>,
    is_guess: bool,
}

fn ports(
    state: &ClusterState,
    service: &Service,
    mode: ProbeMode,
) -> Result<Vec<ProbedPort>, Unprobed> {
    let first = service.listener.first_port();
    let mut ports: Vec<(Protocol, u16)> = Vec::new();
    let checked = service.all_checks().filter_map(|check| checked_port(service, check));
    match &service.listener {
        Listener::Ports(protocol, listed) if !listed.is_all() => {
            ports.extend(first.map(|port| (*protocol, port)));
            ports.extend(checked.filter(|(by, port)| by == protocol && listed.contains(*port)));
            // Ranges are mostly for ports that open on demand, as in passive FTP.
            ports.extend(
                listed
                    .ranges()
                    .iter()
                    .filter(|range| range.count() == 1)
                    .map(|range| (*protocol, range.first)),
            );
        }
        listener => {
            ports.extend(checked);
            let mut others = state
                .rules
                .services
                .values()
                .filter(|other| other.vip == service.vip && other.name != service.name);
            // A guessed port could not be credited to one of several such services.
            if ports.is_empty()
                && mode == ProbeMode::OnDemand
                && others.all(|other| other.listener.first_port().is_some())
            {
                ports.extend(WEB_PORTS.map(|port| (Protocol::Tcp, port)));
            }
            ports.retain(
                |(by, _)| !matches!(listener, Listener::Ports(protocol, _) if protocol != by),
            );
            ports.dedup();
            ports.retain(|(protocol, port)| !is_taken(state, service, *protocol, *port));
        }
    }
    let mut chosen: Vec<ProbedPort> = Vec::new();
    for (protocol, port) in ports {
        if chosen.len() < MAX_ENDPOINTS
            && !chosen.iter().any(|other| (other.protocol, other.port) == (protocol, port))
        {
            let check = usable_check(service, protocol, port);
            let is_guess = Some(port) != first;
            chosen.extend((check.is_some() || protocol != Protocol::Udp).then_some(ProbedPort {
                protocol,
                port,
                check,
                is_guess,
            }));
        }
    }
    match service.listener {
        _ if !chosen.is_empty() => Ok(chosen),
        Listener::Ports(Protocol::Udp, _) => Err(Unprobed::NoUdpCheck),
        Listener::Ports(..) | Listener::Mark(_) => Err(Unprobed::NoPort),
    }
}

/// Whether another service listens on this port of one of the service's addresses.
fn is_taken(state: &ClusterState, service: &Service, protocol: Protocol, port: u16) -> bool {
    state.rules.services.values().filter(|other| other.vip == service.vip).any(|other| {
        let Listener::Ports(by, ports) = &other.listener else { return false };
        let has_port = *by == protocol && ports.contains(port);
        has_port && !state.rules.addresses_of(other).is_disjoint(&state.rules.addresses_of(service))
    })
}

/// The port of the VIP that leads to the port that a check probes, if the service forwards it.
fn checked_port(service: &Service, check: &Check) -> Option<(Protocol, u16)> {
    let protocol = match check.kind.transport()? {
        Transport::Tcp => Protocol::Tcp,
        Transport::Udp => Protocol::Udp,
    };
    let first = service.listener.first_port();
    let mut each = service.servers.values().map(|server| match (check.port, server.port) {
        (None, own) => first.or(own),
        (Some(port), None) => Some(port),
        (Some(port), Some(own)) => (port == own).then(|| first.unwrap_or(port)),
    });
    let port = each.next()??;
    each.all(|other| other == Some(port)).then_some((protocol, port))
}

/// The first check that any server behind this port of the VIP must pass in the same way.
fn usable_check(service: &Service, protocol: Protocol, port: u16) -> Option<usize> {
    if service.servers.values().any(|server| !server.checks.is_empty()) {
        return None;
    }
    service.common_checks().position(|check| {
        // Without a name, the certificate would be compared with the VIP instead of the server.
        let is_tied_to_address =
            check.kind.tls().is_some_and(|tls| tls.ca.is_some() && tls.server_name.is_none());
        // The probe's own connection test proves more than a bare TCP check does.
        let tests_more = check.kind != CheckKind::Tcp || check.source.proxy_protocol.is_some();
        // A redirect may lead to a port that the servers have and the VIP has not.
        let may_leave = match &check.kind {
            CheckKind::Http(http) => http.requests().any(|request| request.follow_redirects),
            _ => false,
        };
        tests_more
            && !is_tied_to_address
            && !may_leave
            && check.connect.is_empty()
            && checked_port(service, check) == Some((protocol, port))
    })
}

#[cfg(test)]
mod tests;
