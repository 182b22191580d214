//! Sends the path probes of all health checks of this node over one socket.

use super::{
    demand::Demand,
    destinations::{self, Destination, DestinationTable},
    io::{
        reply_socket::ReplySocket,
        route::{LocalLinks, ProbeRoute, RouteError, address_towards, source},
    },
    packets::{ProbeDestination, Segment, ServerReply},
};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
    repeats::LogThrottles,
    tasks::sleep_until_some,
};
use lvs_kernel::io::{
    address::{AddressError, Addresses},
    is_own,
};
use lvs_model::{ForwardMethod, Mac};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

/// Queue capacity. Sending takes microseconds, and each health check queues one probe per VIP.
const QUEUE: usize = 256;
/// Probes sent before replies are read. With some network cards a socket buffers fewer than 100
/// frames.
const BATCH_SIZE: usize = 32;
/// Cache lifetime of this node's addresses.
const ADDRESS_CACHE_TTL: Duration = Duration::from_secs(1);

/// One path probe. The check's interface and mark do not apply, because IPVS routes to a server by
/// address alone (`do_output_route4` in net/netfilter/ipvs/ip_vs_xmit.c).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PathProbe {
    /// The server's own address.
    pub server: IpAddr,
    pub forward: ForwardMethod,
    pub to: ProbeDestination,
    /// The probe is repeated after half of this time, in case a packet was lost.
    pub timeout: Duration,
}

impl PathProbe {
    const fn destination(&self) -> Destination {
        (self.server, self.forward, self.to)
    }
}

/// The outcome of a path probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathReply {
    /// The server accepted the connection or answered the ping.
    Open,
    /// The server refused the connection, so it has the VIP.
    Refused {
        /// True if some server has accepted one from this node on this VIP and port.
        others_accepted: bool,
    },
    /// No reply.
    Silence {
        /// True if some server has replied to this node on this VIP.
        others_replied: bool,
    },
    /// This node cannot tell: it is not on the server's network, has no address of the VIP's
    /// family, or lacks the capability.
    Unknown,
}

type PathRequest = (PathProbe, oneshot::Sender<PathReply>);

/// A handle to the path probe task.
#[derive(Clone, Debug)]
pub struct PathProber(mpsc::Sender<PathRequest>);

impl PathProber {
    /// Returns the handle and the receiver for [`run`].
    pub fn new() -> (Self, mpsc::Receiver<PathRequest>) {
        let (sender, probes) = mpsc::channel(QUEUE);
        (Self(sender), probes)
    }

    /// Runs one probe. Returns `Unknown` after twice its timeout if the task is stalled.
    pub async fn probe(&self, probe: PathProbe) -> PathReply {
        let (reply_to, result) = oneshot::channel();
        let exchange = async {
            self.0.send((probe, reply_to)).await.ok()?;
            result.await.ok()
        };
        timeout(probe.timeout * 2, exchange).await.ok().flatten().unwrap_or(PathReply::Unknown)
    }
}

/// Serves probes until `shutdown`.
pub async fn run(mut probes: mpsc::Receiver<PathRequest>, shutdown: CancellationToken) {
    let mut exchange = ProbeExchange::new();
    let mut requests = Vec::new();
    loop {
        let close_at = exchange.close_if_idle();
        let next = exchange.due.first().map(|(at, _)| *at).or(close_at);
        // All arms are cancel-safe. Replies come first, so that a stall of this node does not turn
        // them into timeouts.
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            reply = receive(exchange.socket.as_ref()) => exchange.on_reply(reply),
            1.. = probes.recv_many(&mut requests, BATCH_SIZE) => exchange.begin(&mut requests).await,
            () = sleep_until_some(next) => exchange.wake().await,
        }
    }
}

async fn receive(socket: Option<&ReplySocket>) -> io::Result<ServerReply> {
    match socket {
        Some(socket) => socket.receive().await,
        None => std::future::pending().await,
    }
}

/// A probe's sequence number and its unique serial number.
type ProbeId = (u32, u64);

struct PendingProbe {
    probe: PathProbe,
    route: ProbeRoute,
    reply_to: oneshot::Sender<PathReply>,
    sent: Instant,
    is_repeated: bool,
}

impl PendingProbe {
    /// The time to repeat the probe or give up.
    fn due(&self) -> Instant {
        self.sent + self.probe.timeout / 2
    }
}

struct ProbeExchange {
    /// Open only while `demand` or a pending probe needs it.
    socket: Option<ReplySocket>,
    demand: Demand,
    netlink: Option<Addresses>,
    links: LocalLinks,
    /// When the local addresses were last read.
    links_read_at: Option<Instant>,
    /// The origin of the times in `destinations`.
    began: Instant,
    destinations: DestinationTable,
    waiting: BTreeMap<ProbeId, PendingProbe>,
    due: BTreeSet<(Instant, ProbeId)>,
    last_serial: u64,
    /// The VIPs on which some server has replied to this node.
    /// The value is true once a server has accepted a connection.
    replied_vips: BTreeMap<ProbeDestination, bool>,
    log_throttle: LogThrottles<()>,
}

impl ProbeExchange {
    fn new() -> Self {
        Self {
            socket: None,
            demand: Demand::default(),
            netlink: None,
            links: LocalLinks::default(),
            links_read_at: None,
            began: Instant::now(),
            destinations: DestinationTable::default(),
            waiting: BTreeMap::new(),
            due: BTreeSet::new(),
            last_serial: 0,
            replied_vips: BTreeMap::new(),
            log_throttle: LogThrottles::default(),
        }
    }

    /// Closes the socket if nothing needs it. Returns the time to try again, if it stays for later
    /// probes.
    fn close_if_idle(&mut self) -> Option<Instant> {
        let close_at = self.began + self.demand.open_until();
        let is_idle = self.waiting.is_empty() && Instant::now() >= close_at;
        if let Some(socket) = self.socket.take_if(|_| is_idle) {
            socket.close();
        }
        (self.waiting.is_empty() && self.socket.is_some()).then_some(close_at)
    }

    /// Sends new probes, draining `requests`.
    async fn begin(&mut self, requests: &mut Vec<PathRequest>) {
        requests.retain(|(_, reply_to)| !reply_to.is_closed());
        let now = self.began.elapsed();
        let is_confirmed = |(probe, _): &mut PathRequest| {
            probe.forward == ForwardMethod::Nat
                && self.destinations.entry(probe.destination()).is_return_path_confirmed(now)
        };
        for (_, reply_to) in requests.extract_if(.., is_confirmed) {
            let _ = reply_to.send(PathReply::Open);
        }
        self.send(requests, false).await;
    }

    /// Repeats unanswered probes, and fails those that were already repeated.
    async fn wake(&mut self) {
        let now = Instant::now();
        let mut again = Vec::new();
        while let Some((_, number)) =
            self.due.first().copied().filter(|(at, _)| *at <= now && again.len() < BATCH_SIZE)
        {
            self.due.pop_first();
            let Some(PendingProbe { probe, route, reply_to, is_repeated, .. }) =
                self.waiting.remove(&number)
            else {
                continue;
            };
            if is_repeated {
                // The server's reply may have gone elsewhere, and it would retransmit that for a
                // minute.
                self.socket.iter().for_each(|socket| route.reset(socket));
                let silence = self.silence(&probe, now);
                let _ = reply_to.send(silence);
            } else {
                again.push((probe, reply_to));
            }
        }
        self.send(&mut again, true).await;
    }

    /// Interprets a missing reply.
    fn silence(&mut self, probe: &PathProbe, now: Instant) -> PathReply {
        let is_near = self.links.is_on_ethernet(probe.server)
            && probe.server.is_ipv4() == probe.to.address().is_ipv4();
        let is_evidence = self.destinations.entry(probe.destination()).record_silence(
            probe.forward,
            is_near,
            now - self.began,
        );
        let others_replied = self.replied_vips.contains_key(&probe.to);
        if is_evidence { PathReply::Silence { others_replied } } else { PathReply::Unknown }
    }

    fn on_reply(&mut self, reply: io::Result<ServerReply>) {
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => {
                // Replies may have been lost, so drop all pending probes as unknown.
                self.socket = None;
                self.waiting = BTreeMap::new();
                self.due = BTreeSet::new();
                return self.log_error(&error);
            }
        };
        let last_serial = (reply.sequence, 0)..=(reply.sequence, u64::MAX);
        let answered: Vec<_> = self.waiting.extract_if(last_serial, |_, _| true).collect();
        for (number, waiting) in answered {
            self.due.remove(&(waiting.due(), number));
            let PendingProbe { probe, route, reply_to, sent, .. } = waiting;
            self.destinations.entry(probe.destination()).record_reply(sent - self.began);
            // A refusal has opened no connection.
            self.socket.iter().filter(|_| reply.is_open).for_each(|socket| route.reset(socket));
            // A server's own address is irrelevant to other servers.
            if probe.to.address() != probe.server {
                if self.replied_vips.len() >= destinations::MAX_DESTINATIONS {
                    self.replied_vips.clear();
                }
                *self.replied_vips.entry(probe.to).or_default() |= reply.is_open;
            }
            let others_accepted = self.replied_vips.get(&probe.to) == Some(&true);
            let outcome = if reply.is_open {
                PathReply::Open
            } else {
                PathReply::Refused { others_accepted }
            };
            let _ = reply_to.send(outcome);
        }
    }

    /// Sends all `requests`, then reads the replies that have arrived. A repeated probe resolves
    /// its route again. If a probe cannot be sent, its reply channel is dropped.
    async fn send(&mut self, requests: &mut Vec<PathRequest>, is_repeated: bool) {
        let mut sent_probes = Vec::with_capacity(requests.len());
        for (probe, reply_to) in requests.drain(..) {
            match self.try_to_send(&probe, is_repeated).await {
                Ok(route) => sent_probes.push((probe, route, reply_to)),
                Err(why) => {
                    // Resolve the route again next time.
                    self.destinations.entry(probe.destination()).mac = None;
                    if let RouteError::System(error) = why {
                        self.log_error(&error);
                    }
                }
            }
        }
        let sent = Instant::now();
        let count = sent_probes.len();
        if count > 0 && self.waiting.is_empty() {
            self.demand.record_burst(sent - self.began);
        }
        for (probe, route, reply_to) in sent_probes {
            self.last_serial += 1;
            let number = (route.sequence(), self.last_serial);
            let waiting = PendingProbe { probe, route, reply_to, sent, is_repeated };
            self.due.insert((waiting.due(), number));
            self.waiting.insert(number, waiting);
        }
        for _ in 0..count {
            let Some(reply) =
                self.socket.as_ref().and_then(|socket| socket.try_receive().transpose())
            else {
                break;
            };
            self.on_reply(reply);
        }
    }

    async fn try_to_send(
        &mut self,
        probe: &PathProbe,
        resolve_again: bool,
    ) -> Result<ProbeRoute, RouteError> {
        let PathProbe { server, forward, to, .. } = *probe;
        let destinations = self.destinations.entry(probe.destination());
        let sequence = destinations.sequence;
        let mac = match destinations.mac.filter(|_| !resolve_again) {
            Some(mac) => mac,
            None => {
                let mac = self.resolve(probe).await?;
                *self.destinations.entry(probe.destination()).mac.insert(mac)
            }
        };
        let from = source(self.links.addresses(), forward, server, to.address())
            .ok_or(RouteError::NoSource)?;
        let route = ProbeRoute::new(
            server,
            forward,
            Segment { from, to, sequence, is_reset: false },
            &mut self.links,
            mac,
        )?;
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => ReplySocket::open()?,
        };
        route.send(self.socket.insert(socket), false)?;
        Ok(route)
    }

    /// Refreshes the local addresses if they are stale, and returns the server's MAC address if it
    /// is needed and known.
    async fn resolve(&mut self, probe: &PathProbe) -> Result<Option<Mac>, RouteError> {
        let netlink = match self.netlink.take() {
            Some(netlink) => netlink,
            None => Addresses::open_cached().map_err(system)?,
        };
        let netlink = self.netlink.insert(netlink);
        if self.links_read_at.is_none_or(|read| read.elapsed() >= ADDRESS_CACHE_TTL) {
            let links = LocalLinks::new(
                netlink.list().await.map_err(system)?.into_iter().filter(is_own).collect(),
            );
            self.links = lvs_base::tasks::blocking(|| links.with_interfaces()).await;
            self.links_read_at = Some(Instant::now());
        }
        let PathProbe { server, forward, .. } = *probe;
        if self.links.addresses().iter().any(|own| own.address == server) {
            return Err(RouteError::NoNeighbour);
        }
        match (forward, address_towards(self.links.addresses(), server)) {
            (ForwardMethod::Tun(_), _) | (_, None) => Ok(None),
            (ForwardMethod::Dr | ForwardMethod::Nat | ForwardMethod::SourceNat, Some(via)) => {
                netlink.neighbour(via.index, server).await.map_err(system)
            }
        }
    }

    fn log_error(&mut self, error: &io::Error) {
        if let Some(times) = self.log_throttle.due(&(), &error.to_string(), BootClock.now()) {
            tracing::warn!(
                %error,
                times,
                "cannot send in-path probes: servers are only checked at their own addresses"
            );
        }
    }
}

fn system(error: AddressError) -> RouteError {
    RouteError::System(io::Error::other(with_sources(&error)))
}
