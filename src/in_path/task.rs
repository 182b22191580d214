//! Asks real servers for VIPs, for all health checks of this node, by one socket.

use super::{
    io::{
        ear::Ear,
        way::{NoWay, OwnLinks, Way, source, towards},
    },
    known::{self, Destination, KnownDestinations},
    packets::{AskedFor, Reply, Segment},
};
use crate::{
    base::errors::with_sources,
    clock::{BootClock, Clock},
    kernel::io::{
        address::{AddressError, Addresses},
        network::is_own,
    },
    model::{ForwardMethod, Mac},
    repeats::Repeats,
    tasks::sleep_until_some,
};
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

/// Questions that wait to be sent: each takes some microseconds, and each probe that waits has one for each VIP.
const QUEUE: usize = 256;
/// So many questions are sent before answers are looked for: the kernel keeps less than a hundred frames of some network cards for a socket.
const AT_ONCE: usize = 32;
/// For so long this node's addresses are taken to be what they were.
const ADDRESSES_STAND: Duration = Duration::from_secs(1);

/// What a server is asked. The interface and the mark of its check are no part of it: IPVS looks for a server's route by the address alone
/// (`do_output_route4` in net/netfilter/ipvs/ip_vs_xmit.c), and the question is to go where packets of clients go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Question {
    /// Its address.
    pub server: IpAddr,
    /// How packets reach it.
    pub forward: ForwardMethod,
    /// What it is asked for.
    pub to: AskedFor,
    /// For so long an answer is waited for. It is asked a second time after half of it, for a packet may be lost.
    pub patience: Duration,
}

impl Question {
    const fn destination(&self) -> Destination {
        (self.server, self.forward, self.to)
    }
}

/// What became of a question.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Heard {
    /// The server takes connections to the VIP, or sends an echo from it.
    Open,
    /// It refuses them, so it has the VIP.
    Refused,
    /// It does not answer for the VIP.
    Silence {
        /// Some server has answered this node for it.
        others_answer: bool,
    },
    /// This node cannot tell: it is not on the server's network, lacks an address of the VIP's family, or the right to ask.
    Unknown,
}

type Asked = (Question, oneshot::Sender<Heard>);

/// Has questions asked. Clones ask by the same socket.
#[derive(Clone, Debug)]
pub struct Asker(mpsc::Sender<Asked>);

impl Asker {
    /// The handle, and what [`run`] takes.
    pub fn new() -> (Self, mpsc::Receiver<Asked>) {
        let (asker, questions) = mpsc::channel(QUEUE);
        (Self(asker), questions)
    }

    /// Asks. Takes the question's patience at most, and as long again where the kernel keeps this node waiting; then nothing is known.
    pub async fn ask(&self, question: Question) -> Heard {
        let (answer, heard) = oneshot::channel();
        let asking = async {
            self.0.send((question, answer)).await.ok()?;
            heard.await.ok()
        };
        timeout(question.patience * 2, asking).await.ok().flatten().unwrap_or(Heard::Unknown)
    }
}

/// Asks until `shutdown`.
pub async fn run(mut questions: mpsc::Receiver<Asked>, shutdown: CancellationToken) {
    let (mut exchange, mut asked) = (Exchange::new(), Vec::new());
    loop {
        let next = exchange.due.first().map(|(at, _)| *at);
        // All arms are cancel-safe. Answers come first: where this node was kept from looking, they were there in time.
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

/// The sequence number that a question was sent with, and its own number.
type Number = (u32, u64);

struct Waiting {
    question: Question,
    way: Way,
    answer: oneshot::Sender<Heard>,
    sent: Instant,
    is_repeated: bool,
}

impl Waiting {
    /// When it is repeated, or given up.
    fn due(&self) -> Instant {
        self.sent + self.question.patience / 2
    }
}

struct Exchange {
    /// Opened for the first question: many members never need one.
    ear: Option<Ear>,
    netlink: Option<Addresses>,
    own: OwnLinks,
    /// When they were read; `None`: they are still to be.
    own_read: Option<Instant>,
    /// The times in `known` are counted from here.
    began: Instant,
    known: KnownDestinations,
    waiting: BTreeMap<Number, Waiting>,
    due: BTreeSet<(Instant, Number)>,
    numbers: u64,
    /// The VIPs for which some server has answered this node.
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

    /// Sends new questions, and leaves none in `asked`.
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

    /// Repeats questions that have not been answered at once, and gives up those that were repeated.
    async fn wake(&mut self) {
        let (now, mut again) = (Instant::now(), Vec::new());
        while let Some((_, number)) = self.due.first().copied().filter(|(at, _)| *at <= now && again.len() < AT_ONCE) {
            self.due.pop_first();
            let Some(Waiting { question, way, answer, is_repeated, .. }) = self.waiting.remove(&number) else { continue };
            if is_repeated {
                // Its answer may have gone elsewhere, and it would repeat that for a minute.
                self.ear.iter().for_each(|ear| way.end(ear));
                let _ = answer.send(self.silence(&question, now));
            } else {
                again.push((question, answer));
            }
        }
        self.send(&mut again, true).await;
    }

    /// What silence means.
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
                // Nobody can tell whether those who are asked just now have answered.
                (self.ear, self.waiting, self.due) = (None, BTreeMap::new(), BTreeSet::new());
                return self.complain(&error);
            }
        };
        let numbers = (reply.sequence, 0)..=(reply.sequence, u64::MAX);
        for (number, waiting) in self.waiting.extract_if(numbers, |_, _| true) {
            self.due.remove(&(waiting.due(), number));
            let Waiting { question, way, answer, sent, .. } = waiting;
            self.known.of(question.destination()).answers(sent - self.began);
            // A refusal has begun no connection.
            self.ear.iter().filter(|_| reply.is_open).for_each(|ear| way.end(ear));
            // No other server is asked for this one's own address.
            if question.to.address() != question.server {
                if self.answered.len() >= known::MOST {
                    self.answered.clear();
                }
                self.answered.insert(question.to);
            }
            let _ = answer.send(if reply.is_open { Heard::Open } else { Heard::Refused });
        }
    }

    /// Sends all of `asked`, and takes the answers that are there by then. The way of a question that `is_repeated` is looked for anew. Who asks learns nothing where
    /// a question cannot be sent: its `answer` is dropped.
    async fn send(&mut self, asked: &mut Vec<Asked>, is_repeated: bool) {
        let mut on_their_way = Vec::with_capacity(asked.len());
        for (question, answer) in asked.drain(..) {
            match self.try_to_send(&question, is_repeated).await {
                Ok(way) => on_their_way.push((question, way, answer)),
                Err(why) => {
                    // The next question looks for its way anew.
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

    /// Reads this node's addresses, unless that was done just now, and returns the server's Ethernet address, where it is needed and the kernel has it.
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
            tracing::warn!(%error, times, "cannot ask real servers for vips: they are judged by what they answer at their own addresses");
        }
    }
}

fn system(error: AddressError) -> NoWay {
    NoWay::System(io::Error::other(with_sources(&error)))
}
