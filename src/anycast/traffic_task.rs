//! Watches for packets to the offered addresses, and sends route probes through the routers.

use super::{
    datagram::{Datagram, ROUTE_PORT, destination, source_port},
    io::{interface_mac, own_addresses, send_frame},
    traffic::{Flows, TrafficWatcher},
};
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::{send_if_changed, sleep_until_some},
};
use lvs_health::path_probe::{address_towards, source};
use lvs_host::HostFacts;
use lvs_kernel::io::{
    Arrivals, PacketSocket,
    address::{Addresses, InstalledAddress},
};
use lvs_model::{ForwardMethod, bgp::Route};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

const POLL: Duration = Duration::from_millis(100);
/// Enough to cross one router. A probe goes no further upstream, nor on to a server.
const HOP_LIMIT: u8 = 2;
/// With ECMP, a probe returns to its sender only by chance.
const PROBES_PER_RIVAL: usize = 4;

/// What to watch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Offers {
    /// At most [`Arrivals::MAX_ADDRESSES`].
    pub routes: BTreeMap<IpAddr, Route>,
    /// The addresses that may be probed, each with the number of other directors that announce it.
    pub probed: BTreeMap<IpAddr, usize>,
    /// The routers with a session.
    pub routers: BTreeSet<IpAddr>,
}

/// Runs until `offers` is closed.
pub async fn run(
    mut offers: watch::Receiver<Offers>,
    host: watch::Receiver<Arc<HostFacts>>,
    flows: watch::Sender<Flows>,
) {
    let mut traffic = TrafficWatcher::default();
    let mut sender = ProbeSender::default();
    // Open only while an address needs a packet, since it costs time for every packet.
    let mut arrivals: Option<(BTreeSet<IpAddr>, Arrivals)> = None;
    loop {
        let current = offers.borrow_and_update().clone();
        let now = BootClock.now();
        let packets = arrivals.iter().flat_map(|(_, socket)| socket.take());
        for (address, port) in packets.filter_map(|packet| destination(&packet)) {
            traffic.record_packet(address, port == Some(ROUTE_PORT), now);
        }
        traffic.follow(&current.routes, now);
        let watched = traffic.watched(now);
        arrivals = watch_for(watched, arrivals).unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot watch for the packets of a VIP");
            None
        });
        let due = traffic.due_probes(now);
        if !due.is_empty() {
            let own = own_addresses(&host.borrow());
            let sent = sender.probe(&due, &current, &own).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot send route probes");
                BTreeSet::new()
            });
            for address in due {
                traffic.record_probe(address, arrivals.is_some() && sent.contains(&address), now);
            }
        }
        send_if_changed(&flows, traffic.flows(now));
        let due = traffic.deadline().map(|at| Instant::now() + at.saturating_since(now).max(POLL));
        // Both arms are cancel-safe.
        tokio::select! {
            changed = offers.changed() => if changed.is_err() { return },
            () = sleep_until_some(due) => {}
        }
    }
}

fn watch_for(
    addresses: BTreeSet<IpAddr>,
    open: Option<(BTreeSet<IpAddr>, Arrivals)>,
) -> io::Result<Option<(BTreeSet<IpAddr>, Arrivals)>> {
    let socket = match open {
        _ if addresses.is_empty() => return Ok(None),
        Some((before, socket)) if before == addresses => socket,
        Some((_, socket)) => socket.select(addresses.iter().copied()).map(|()| socket)?,
        None => Arrivals::watch(addresses.iter().copied())?,
    };
    Ok(Some((addresses, socket)))
}

#[derive(Default)]
struct ProbeSender {
    sockets: Option<(PacketSocket, Addresses)>,
    /// Varies the source port.
    count: u64,
}

impl ProbeSender {
    /// Returns the addresses for which a probe has left.
    async fn probe(
        &mut self,
        due: &[IpAddr],
        offers: &Offers,
        own: &[InstalledAddress],
    ) -> io::Result<BTreeSet<IpAddr>> {
        let (socket, netlink) = match self.sockets.take() {
            Some(sockets) => sockets,
            None => (PacketSocket::open()?, Addresses::open().map_err(io::Error::other)?),
        };
        let mut sent = BTreeSet::new();
        for router in &offers.routers {
            let Some(via) = link_to(own, *router) else { continue };
            let receiver = netlink.neighbour(via.index, *router).await.ok().flatten();
            let (Some(receiver), Ok(sender)) = (receiver, interface_mac(&via.interface)) else {
                continue;
            };
            // A family without a router of its own may use any.
            let serves = |vip: &&IpAddr| {
                vip.is_ipv4() == router.is_ipv4()
                    || offers.routers.iter().all(|other| other.is_ipv4() != vip.is_ipv4())
            };
            for vip in due.iter().filter(serves) {
                let from = source(own, ForwardMethod::Dr, *router, *vip);
                let (Some(from), Some(rivals)) = (from, offers.probed.get(vip)) else { continue };
                for _ in 0..=rivals * PROBES_PER_RIVAL {
                    self.count += 1;
                    let from = SocketAddr::new(from, source_port(self.count));
                    let to = SocketAddr::new(*vip, ROUTE_PORT);
                    let datagram = Datagram { from, to, hop_limit: HOP_LIMIT };
                    if send_frame(&socket, via.index, &datagram, (sender, receiver)).is_ok() {
                        sent.insert(*vip);
                    }
                }
            }
        }
        self.sockets = Some((socket, netlink));
        Ok(sent)
    }
}

/// The own address on the router's network. A link-local address does not tell the link.
fn link_to(own: &[InstalledAddress], router: IpAddr) -> Option<&InstalledAddress> {
    let is_link_local = matches!(router, IpAddr::V6(router) if router.is_unicast_link_local());
    address_towards(own, router).filter(|_| !is_link_local)
}
