//! Sends the path probes of all health checks of this node over one socket.

use super::{
    io::{
        ear::Ear,
        way::{NoWay, OwnLinks, Way, source, towards},
    },
    known::{self, Destination, KnownDestinations},
    packets::{AskedFor, Reply, Segment},
};
use lvs_base::{errors::with_sources, clock::{BootClock, Clock}, repeats::Repeats, tasks::sleep_until_some};
use lvs_dataplane::kernel::io::{address::{AddressError, Addresses}, network::is_own};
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
const AT_ONCE: usize = 32;
/// Cache lifetime of this node's addresses.
const ADDRESSES_STAND: Duration = Duration::from_secs(1);

/// One path probe. The check's interface and mark do not apply, because IPVS routes to a server by
/// address alone (`do_output_route4` in net/netfilter/ipvs/ip_vs_xmit.c).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Question {
    /// The server's own address.
    pub server: IpAddr,
    pub forward: ForwardMethod,
    pub to: AskedFor,
    /// The probe is repeated after half of this time, in case a packet was lost.
    pub patience: Duration,
}

impl Question {
    const fn destination(&self) -> Destination {
        (self.server, self.forward, self.to)
    }
}

/// The outcome of a path probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Heard {
    /// The server accepted the connection or answered the ping.
    Open,
    /// The server refused the connection, so it has the VIP.
    Refused,
    /// No reply.
    Silence {
        /// True if some server has replied to this node on this VIP.
        others_answer: bool,
    },
    /// This node cannot tell: it is not on the server's network, has no address of the VIP's
    /// family, or lacks the capability.
    Unknown,
}

type Asked = (Question, oneshot::Sender<Heard>);

/// A handle to the path probe task.
#[derive(Clone, Debug)]
pub struct Asker(mpsc::Sender<Asked>);

impl Asker {
    /// Returns the handle and the receiver for [`run`].
    pub fn new() -> (Self, mpsc::Receiver<Asked>) {
        let (asker, questions) = mpsc::channel(QUEUE);
        (Self(asker), questions)
    }

    /// Runs one probe. Returns `Unknown` after twice its timeout if the task is stalled.
    pub async fn ask(&self, question: Question) -> Heard {
        let (answer, heard) = oneshot::channel();
        let asking = async {
            self.0.send((question, answer)).await.ok()?;
            heard.await.ok()
        };
        timeout(question.patience * 2, asking).await.ok().flatten().unwrap_or(Heard::Unknown)
    }
}

/// Serves probes until `shutdown`.
pub async fn run(mut questions: mpsc::Receiver<Asked>, shutdown: CancellationToken) {
    let (mut exchange, mut asked) = (Exchange::new(), Vec::new());
    loop {
        let next = exchange.due.first().map(|(at, _)| *at);
        // All arms are cancel-safe. Replies come first, so that a stall of this node does not turn
        // them into timeouts.
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            reply = hear(exchange.ear.as_ref()) => exchange.take(reply),
            1.. = questions.recv_many(&mut asked, AT_ONCE) => exchange.begin(&mut asked).await,
            () = sleep_until_some(next) => exchange.wake().await,
        }
    }
}

async fn hear(ear: Option<&Ear>) -> io::Result<Reply> {
    match ear {
        Some(ear) => ear.hear().await,
        None => std::future::pending().await,
    }
}

/// A probe's sequence number and its unique serial number.
type Number = (u32, u64);

struct Waiting {
    question: Question,
    way: Way,
    answer: oneshot::Sender<Heard>,
    sent: Instant,
    is_repeated: bool,
}

impl Waiting {
    /// The time to repeat the probe or give up.
    fn due(&self) -> Instant {
        self.sent + self.question.patience / 2
    }
}

struct Exchange {
    /// Opened on first use, since many members never need it.
    ear: Option<Ear>,
    netlink: Option<Addresses>,
    own: OwnLinks,
    /// When the local addresses were last read.
    own_read: Option<Instant>,
    /// The origin of the times in `destinations`.
    began: Instant,
    known: KnownDestinations,
    waiting: BTreeMap<Number, Waiting>,
    due: BTreeSet<(Instant, Number)>,
    numbers: u64,
    /// The VIPs on which some server has replied to this node.
    answered: BTreeSet<AskedFor>,
    failing: Repeats<()>,
}

impl Exchange {
    fn new() -> Self {
        Self {
            ear: None,
            netlink: None,
            own: OwnLinks::default(),
            own_read: None,
            began: Instant::now(),
            known: KnownDestinations::new(rand::random()),
            waiting: BTreeMap::new(),
            due: BTreeSet::new(),
            numbers: 0,
            answered: BTreeSet::new(),
            failing: Repeats::default(),
        }
    }

    /// Sends new probes, draining `requests`.
    async fn begin(&mut self, asked: &mut Vec<Asked>) {
        asked.retain(|(_, answer)| !answer.is_closed());
        let stands = |(question, _): &mut Asked| {
            question.forward == ForwardMethod::Nat && self.known.of(question.destination()).way_back_stands(self.began.elapsed())
        };
        for (_, answer) in asked.extract_if(.., stands) {
            let _ = answer.send(Heard::Open);
        }
        self.send(asked, false).await;
    }

    /// Repeats unanswered probes, and fails those that were already repeated.
    async fn wake(&mut self) {
        let (now, mut again) = (Instant::now(), Vec::new());
        while let Some((_, number)) = self.due.first().copied().filter(|(at, _)| *at <= now && again.len() < AT_ONCE) {
            self.due.pop_first();
            let Some(Waiting { question, way, answer, is_repeated, .. }) = self.waiting.remove(&number) else { continue };
            if is_repeated {
                // The server's reply may have gone elsewhere, and it would retransmit that for a
                // minute.
                self.ear.iter().for_each(|ear| way.end(ear));
                let _ = answer.send(self.silence(&question, now));
            } else {
                again.push((question, answer));
            }
        }
        self.send(&mut again, true).await;
    }

    /// Interprets a missing reply.
    fn silence(&mut self, question: &Question, now: Instant) -> Heard {
        let is_near = self.own.is_on_ethernet(question.server) && question.server.is_ipv4() == question.to.address().is_ipv4();
        let says_something = self.known.of(question.destination()).falls_silent(question.forward, is_near, now - self.began);
        let others_answer = self.answered.contains(&question.to);
        if says_something { Heard::Silence { others_answer } } else { Heard::Unknown }
    }

    fn take(&mut self, reply: io::Result<Reply>) {
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => {
                // Replies may have been lost, so drop all pending probes as unknown.
                (self.ear, self.waiting, self.due) = (None, BTreeMap::new(), BTreeSet::new());
                return self.complain(&error);
            }
        };
        let numbers = (reply.sequence, 0)..=(reply.sequence, u64::MAX);
        for (number, waiting) in self.waiting.extract_if(numbers, |_, _| true) {
            self.due.remove(&(waiting.due(), number));
            let Waiting { question, way, answer, sent, .. } = waiting;
            self.known.of(question.destination()).answers(sent - self.began);
            // A refusal has opened no connection.
            self.ear.iter().filter(|_| reply.is_open).for_each(|ear| way.end(ear));
            // A server's own address is irrelevant to other servers.
            if question.to.address() != question.server {
                if self.answered.len() >= known::MOST {
                    self.answered.clear();
                }
                self.answered.insert(question.to);
            }
            let _ = answer.send(if reply.is_open { Heard::Open } else { Heard::Refused });
        }
    }

    /// Sends all `requests`, then reads the replies that have arrived. A repeated probe resolves
    /// its route again. If a probe cannot be sent, its reply channel is dropped.
    async fn send(&mut self, asked: &mut Vec<Asked>, is_repeated: bool) {
        let mut on_their_way = Vec::with_capacity(asked.len());
        for (question, answer) in asked.drain(..) {
            match self.try_to_send(&question, is_repeated).await {
                Ok(way) => on_their_way.push((question, way, answer)),
                Err(why) => {
                    // Resolve the route again next time.
                    self.known.of(question.destination()).way = None;
                    if let NoWay::System(error) = why {
                        self.complain(&error);
                    }
                }
            }
        }
        let (sent, count) = (Instant::now(), on_their_way.len());
        for (question, way, answer) in on_their_way {
            self.numbers += 1;
            let (number, waiting) = ((way.sequence(), self.numbers), Waiting { question, way, answer, sent, is_repeated });
            self.due.insert((waiting.due(), number));
            self.waiting.insert(number, waiting);
        }
        for _ in 0..count {
            let Some(reply) = self.ear.as_ref().and_then(|ear| ear.heard().transpose()) else { break };
            self.take(reply);
        }
    }

    async fn try_to_send(&mut self, question: &Question, anew: bool) -> Result<Way, NoWay> {
        let Question { server, forward, to, .. } = *question;
        let known = self.known.of(question.destination());
        let sequence = known.sequence;
        let mac = match known.way.filter(|_| !anew) {
            Some(mac) => mac,
            None => {
                let mac = self.find(question).await?;
                *self.known.of(question.destination()).way.insert(mac)
            }
        };
        let from = source(self.own.addresses(), forward, server, to.address()).ok_or(NoWay::NoSource)?;
        let way = Way::to(server, forward, Segment { from, to, sequence, is_end: false }, &mut self.own, mac)?;
        let ear = match self.ear.take() {
            Some(ear) => ear,
            None => Ear::open()?,
        };
        way.send(self.ear.insert(ear), false)?;
        Ok(way)
    }

    /// Refreshes the local addresses if they are stale, and returns the server's MAC address if it
    /// is needed and known.
    async fn find(&mut self, question: &Question) -> Result<Option<Mac>, NoWay> {
        let netlink = match self.netlink.take() {
            Some(netlink) => netlink,
            None => Addresses::open().map_err(system)?,
        };
        let netlink = self.netlink.insert(netlink);
        if self.own_read.is_none_or(|read| read.elapsed() >= ADDRESSES_STAND) {
            self.own = OwnLinks::of(netlink.list().await.map_err(system)?.into_iter().filter(is_own).collect());
            self.own_read = Some(Instant::now());
        }
        let Question { server, forward, .. } = *question;
        if self.own.addresses().iter().any(|own| own.address == server) {
            return Err(NoWay::NoNeighbour);
        }
        match (forward, towards(self.own.addresses(), server)) {
            (ForwardMethod::Tun(_), _) | (_, None) => Ok(None),
            (ForwardMethod::Dr | ForwardMethod::Nat | ForwardMethod::SourceNat, Some(via)) => {
                netlink.neighbour(via.index, server).await.map_err(system)
            }
        }
    }

    fn complain(&mut self, error: &io::Error) {
        if let Some(times) = self.failing.due(&(), &error.to_string(), BootClock.now()) {
            tracing::warn!(%error, times, "cannot send in-path probes: servers are only checked at their own addresses");
        }
    }
}

fn system(error: AddressError) -> NoWay {
    NoWay::System(io::Error::other(with_sources(&error)))
}
