//! Probes the services of BGP groups through this director's own firewall and IPVS table.
//!
//! Other members cannot do that, since routers choose the director. The probes continue while the
//! route is withdrawn, so a repaired director returns by itself.

use super::{
    datagram::{Datagram, source_port},
    forwarding::{Forwarding, ForwardingReport, ForwardingResult, ProbeRound},
    io::{expiring, own_addresses},
    task::{BgpControl, BgpInputs},
};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
    tasks::send_if_changed,
};
use lvs_cluster::gossip::ClusterView;
use lvs_config::AgentConfig;
use lvs_health::path_probe::{IngressProber, ProbeDestination, Segment, source};
use lvs_host::{ConnectionSample, Members, TableHistory, read_table};
use lvs_kernel::io::{PacketSocket, address::InstalledAddress};
use lvs_model::{
    ForwardMethod, Listener, Protocol, Service, VipName, shared::Shared, state::ClusterState,
    verdict::stable_hash,
};
use lvs_probes::{ProbeMode, Unprobed, endpoints, healthy_servers};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_millis(500);
/// Each round probes this many services in turn, and as many again that have just failed.
const SERVICES_PER_ROUND: usize = 25;
const MAX_UDP_ADDRESSES: usize = 8;
/// A round that starts this much early still counts as on time.
const JITTER: Duration = Duration::from_millis(200);

#[derive(Default)]
struct ForwardingProber {
    /// Opened on first use, since most clusters have no BGP group.
    socket: Option<PacketSocket>,
    forwarding: Forwarding,
    history: TableHistory,
    /// The position of the next service in turn.
    next: usize,
}

/// Runs until `shutdown`.
pub async fn run(mut inputs: BgpInputs, control: BgpControl, shutdown: CancellationToken) {
    let mut prober = ForwardingProber::default();
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let work = async {
        loop {
            ticks.tick().await;
            let served = inputs.report.borrow_and_update().served.clone();
            if served.is_empty() {
                prober = ForwardingProber::default();
                send_if_changed(&control.forwarding, ForwardingReport::default());
                if inputs.report.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let state = inputs.state.borrow().clone();
            let view = inputs.view.borrow().clone();
            let own = own_addresses(&inputs.host.borrow());
            let config = inputs.config.borrow().clone();
            if let Err(error) = prober.round(&config, &state, &view, &own, &served).await {
                tracing::debug!(error = with_sources(&error), "cannot probe the local forwarding");
                prober.socket = None;
            }
            send_if_changed(&control.forwarding, prober.forwarding.report());
        }
    };
    shutdown.run_until_cancelled(work).await;
}

impl ForwardingProber {
    async fn round(
        &mut self,
        config: &AgentConfig,
        state: &ClusterState,
        view: &ClusterView,
        own: &[InstalledAddress],
        served: &BTreeSet<VipName>,
    ) -> io::Result<()> {
        let services = self.due(state, served);
        if services.is_empty() {
            return Ok(());
        }
        let udp = self.socket.take().map_or_else(PacketSocket::open, Ok)?;
        let udp = self.socket.insert(udp);
        // Any firewall must admit this port. If it is silent, the way of the probes is shut.
        let control = syn(config.address.ip(), config.address);
        let mut syns = vec![control];
        let mut datagrams = Vec::new();
        let mut results = Vec::new();
        for service in &services {
            let is_expected = view.others(&config.node).any(|(_, peer)| {
                peer.announcements.get(&service.vip).is_some_and(|theirs| theirs.probes_pass)
            });
            let probes = plan(state, view, service, own);
            let mut of_service = Vec::new();
            for ForwardingProbe { protocol, from, to, isolation_time } in probes {
                if protocol == Protocol::Tcp {
                    syns.push(syn(from.ip(), to));
                } else {
                    datagrams.push(Datagram { from, to, hop_limit: 1 });
                }
                of_service.push(ForwardingResult {
                    address: to,
                    protocol,
                    source: from.ip(),
                    is_answered: false,
                    is_expected,
                    isolation_time,
                });
            }
            results.push(of_service);
        }
        let started = BootClock.now();
        // Its socket costs every client packet something, so it lasts only for these probes.
        let tcp = async { IngressProber::open()?.probe(&syns, TIMEOUT).await };
        let (answered, expired) = tokio::try_join!(tcp, expiring(udp, &datagrams))?;
        for result in results.iter_mut().flatten() {
            result.is_answered = if result.protocol == Protocol::Tcp {
                answered.contains(&syn(result.source, result.address).sequence)
            } else {
                expired.contains(&result.address)
            };
        }
        let table = if results.iter().flatten().all(|result| result.is_answered) {
            ConnectionSample::default()
        } else {
            self.history.date(read_table().await.0)
        };
        let is_way_open = answered.contains(&control.sequence);
        let round = ProbeRound {
            started,
            is_way_open,
            table: &table,
            members: &Members::collect(state, view),
        };
        for (service, results) in services.iter().zip(&results) {
            self.forwarding.record((&service.name, &service.vip), results, &round);
        }
        Ok(())
    }

    /// The services to probe in this round.
    fn due<'a>(
        &mut self,
        state: &'a ClusterState,
        served: &BTreeSet<VipName>,
    ) -> Vec<&'a Shared<Service>> {
        let services = &state.rules.services;
        let is_served = |service: &&Shared<Service>| served.contains(&service.vip);
        self.forwarding.retain(|name| services.get(name).filter(is_served).is_some());
        let in_turn = services.values().filter(is_served).skip(self.next).take(SERVICES_PER_ROUND);
        let mut due: Vec<_> = in_turn.collect();
        self.next = if due.len() < SERVICES_PER_ROUND { 0 } else { self.next + due.len() };
        let suspects = self.forwarding.suspects().filter_map(|name| services.get(name));
        due.extend(suspects.take(SERVICES_PER_ROUND));
        due.sort_by_key(|service| service.name.clone());
        due.dedup_by_key(|service| service.name.clone());
        let now = BootClock.now() + JITTER;
        due.retain(|service| {
            let interval = service.all_checks().map(|check| check.interval).min();
            self.forwarding.is_due(&service.name, interval.unwrap_or_default(), now)
        });
        due
    }
}

struct ForwardingProbe {
    protocol: Protocol,
    from: SocketAddr,
    to: SocketAddr,
    isolation_time: Duration,
}

/// The sequence number is constant, so a server that has missed the reset sees a retransmission.
fn syn(from: IpAddr, to: SocketAddr) -> Segment {
    let sequence = stable_hash(to.to_string().as_bytes()) as u32;
    Segment { from, to: ProbeDestination::Connection(to), sequence, is_reset: false }
}

fn plan(
    state: &ClusterState,
    view: &ClusterView,
    service: &Shared<Service>,
    own: &[InstalledAddress],
) -> Vec<ForwardingProbe> {
    let all = match endpoints(state, view, service, ProbeMode::Continuous) {
        // These probes close their entries in IPVS.
        Err(Unprobed::HalfOpen) => endpoints(state, view, service, ProbeMode::OnDemand),
        all => all,
    };
    let all = match all {
        Ok(all) => all,
        // These probes need no check.
        Err(Unprobed::NoUdpCheck) => Vec::new(),
        Err(_) => return Vec::new(),
    };
    let healthy = healthy_servers(state, view, service);
    let port = source_port(stable_hash(service.name.as_str().as_bytes()));
    let probe = |protocol, to: SocketAddr, isolation_time| {
        let near = healthy.iter().find(|server| server.can_serve(&to.ip()))?.address;
        let from = SocketAddr::new(source(own, ForwardMethod::Dr, near, to.ip())?, port);
        Some(ForwardingProbe { protocol, from, to, isolation_time })
    };
    let tcp = all.iter().filter(|endpoint| endpoint.protocol == Protocol::Tcp);
    let mut probes: Vec<ForwardingProbe> =
        tcp.filter_map(|it| probe(Protocol::Tcp, it.address, it.isolation_time())).collect();
    // IPVS delivers to a local server whatever the hop limit.
    let is_local = healthy.iter().any(|server| own.iter().any(|own| own.address == server.address));
    if let Listener::Ports(Protocol::Udp, _) = service.listener
        && let Some(port) = service.listener.first_port().filter(|_| !is_local)
    {
        let vips = state.rules.addresses_of(service).into_iter().take(MAX_UDP_ADDRESSES);
        let each = |vip| probe(Protocol::Udp, SocketAddr::new(vip, port), Duration::ZERO);
        probes.extend(vips.filter_map(each));
    }
    probes
}
