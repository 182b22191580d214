//! Probes the TCP services of BGP groups through this director's own firewall and IPVS table.
//!
//! Other members cannot do that, since routers choose the director. The probes continue while the
//! route is withdrawn, so a repaired director returns by itself.

use super::{
    forwarding::{Forwarding, ForwardingReport, ProbeResult},
    task::{BgpControl, BgpInputs},
};
use crate::vip_probe::{ProbeMode, endpoints};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
    tasks::send_if_changed,
};
use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::kernel::io::{address::Addresses, is_own};
use lvs_health::path_probe::{IngressProber, ProbeDestination, Segment, source};
use lvs_model::{
    ForwardMethod, NodeName, Protocol, Service, VipName, shared::Shared, state::ClusterState,
    verdict::stable_hash,
};
use std::{collections::BTreeSet, io, time::Duration};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_millis(500);
/// Each round probes this many services in turn, and as many again that have just failed.
const SERVICES_PER_ROUND: usize = 25;

#[derive(Default)]
struct Prober {
    /// Opened on first use, since most clusters have no BGP group.
    sockets: Option<(IngressProber, Addresses)>,
    forwarding: Forwarding,
    /// The position of the next service in turn.
    next: usize,
}

/// Runs until `shutdown`.
pub async fn run(mut inputs: BgpInputs, control: BgpControl, shutdown: CancellationToken) {
    let (mut prober, mut ticks) = (Prober::default(), interval(INTERVAL));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let work = async {
        loop {
            ticks.tick().await;
            let served = inputs.report.borrow_and_update().served.clone();
            if served.is_empty() {
                prober = Prober::default();
                send_if_changed(&control.forwarding, ForwardingReport::default());
                if inputs.report.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let (state, view) = (inputs.state.borrow().clone(), inputs.view.borrow().clone());
            if let Err(error) = prober.round(&inputs.config.node, &state, &view, &served).await {
                tracing::debug!(error = with_sources(&error), "cannot probe the local forwarding");
                prober.sockets = None;
            }
            send_if_changed(&control.forwarding, prober.forwarding.report());
        }
    };
    shutdown.run_until_cancelled(work).await;
}

impl Prober {
    async fn round(
        &mut self,
        me: &NodeName,
        state: &ClusterState,
        view: &ClusterView,
        served: &BTreeSet<VipName>,
    ) -> io::Result<()> {
        let services = self.due(state, served);
        let sockets = match self.sockets.take() {
            Some(sockets) => sockets,
            None => (IngressProber::open()?, Addresses::open().map_err(io::Error::other)?),
        };
        let (socket, netlink) = self.sockets.insert(sockets);
        let mut own = netlink.list().await.map_err(io::Error::other)?;
        own.retain(is_own);
        let mut probes = Vec::new();
        for service in &services {
            let passes_elsewhere = view.others(me).any(|(_, peer)| {
                peer.announcements.get(&service.vip).is_some_and(|theirs| theirs.probes_pass)
            });
            let all = endpoints(state, view, service, ProbeMode::Continuous).unwrap_or_default();
            for endpoint in all.iter().filter(|endpoint| endpoint.protocol == Protocol::Tcp) {
                let address = endpoint.address;
                let near = endpoint.sample().next().map_or(address.ip(), |server| server.address);
                let Some(from) = source(&own, ForwardMethod::Dr, near, address.ip()) else {
                    continue;
                };
                // Constant, so that a server that has missed the reset sees a retransmission.
                let sequence = stable_hash(address.to_string().as_bytes()) as u32;
                let to = ProbeDestination::Connection(address);
                let result = ProbeResult {
                    address,
                    is_answered: false,
                    is_expected: passes_elsewhere,
                    isolation_time: endpoint.isolation_time(),
                };
                let syn = Segment { from, to, sequence, is_reset: false };
                probes.push((&service.name, syn, result));
            }
        }
        let syns: Vec<Segment> = probes.iter().map(|(_, syn, _)| *syn).collect();
        let (started, answered) = (BootClock.now(), socket.probe(&syns, TIMEOUT).await?);
        for service in &services {
            let own = probes.iter().filter(|(name, ..)| **name == service.name);
            let results = own.map(|(_, syn, result)| ProbeResult {
                is_answered: answered.contains(&syn.sequence),
                ..result.clone()
            });
            let results: Vec<ProbeResult> = results.collect();
            self.forwarding.record((&service.name, &service.vip), &results, started);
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
        due
    }
}
