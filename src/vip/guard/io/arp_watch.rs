//! Non-blocking ARP and neighbour discovery probes and listeners. A packet socket per interface and
//! protocol is open only while there is an address to watch.

use super::known_hosts::KnownHostsReader;
use crate::{
    guard::{
        arp::{self, ArpQuestion},
        arp_budget::{ArpBudget, Urgency},
        groups::ArpInterest,
        nd,
        probe_pacer::{ProbeForm, ProbePacer},
        solicitor::{Solicitation, Solicitor},
    },
    lease::ArpKind,
};
use lvs_base::{
    clock::{BootClock, Clock},
    repeats::LogThrottles,
};
use lvs_kernel::io::{
    PacketSocket, address::interface_index, arp_socket, hardware_address, neighbour_socket,
};
use lvs_model::{Mac, VipName};
use socket2::SockAddr;
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    future::poll_fn,
    io::{self, Read},
    net::{IpAddr, Ipv4Addr},
    task::Poll,
};
use tokio::io::{Interest, unix::AsyncFd};

/// Frames read per interface and turn, so that a flood cannot delay deadlines.
const MAX_FRAMES: usize = 64;

/// The address resolution protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Resolution {
    Arp,
    NeighbourDiscovery,
}

impl std::fmt::Display for Resolution {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Arp => f.write_str("ARP"),
            Self::NeighbourDiscovery => f.write_str("neighbour discovery"),
        }
    }
}

impl Resolution {
    const ALL: [Self; 2] = [Self::Arp, Self::NeighbourDiscovery];

    fn for_address(vip: &IpAddr) -> Self {
        if vip.is_ipv4() { Self::Arp } else { Self::NeighbourDiscovery }
    }
}

/// The outcome of a probe or a solicitation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Sending {
    Failed,
    Sent,
    /// The ARP budget has no room, so silence means nothing.
    HeldBack,
}

/// The open listeners.
#[derive(Debug, Default)]
pub struct ArpWatch {
    open: BTreeMap<(String, Resolution), ArpListener>,
    failing: LogThrottles<(String, Resolution)>,
    /// The addresses whose needed probe was held back.
    unprobed: BTreeSet<IpAddr>,
    /// The VIP interfaces that use ARP, each with an IPv4 address that is not a VIP.
    pub senders: BTreeMap<String, Option<Ipv4Addr>>,
    /// MACs of all local interfaces. One may be on the LAN of another and answer for its addresses.
    pub own_macs: Vec<Mac>,
    /// The machines whose claim to an address does not count.
    pub duplicate_hosts: BTreeSet<(IpAddr, Mac)>,
}

#[derive(Debug)]
struct ArpListener {
    socket: AsyncFd<PacketSocket>,
    to: SockAddr,
    mac: Mac,
    known_hosts: KnownHostsReader,
    solicitor: Solicitor,
    index: u32,
    pacer: ProbePacer,
}

/// Other hosts' frames, deduplicated.
#[derive(Debug, Default)]
pub struct Frames {
    /// Claims and probes for the watched addresses.
    pub for_vips: BTreeSet<(VipName, ArpKind)>,
    /// The interfaces on which any frame arrived.
    pub heard_on: BTreeSet<String>,
    /// The interface index and the target of each probe.
    pub probes: Vec<(u32, IpAddr)>,
    /// Other members' questions, each with its interface.
    pub questions: Vec<(String, ArpQuestion)>,
}

/// Another host's frame.
struct ForeignFrame {
    sender: Option<IpAddr>,
    about: Option<(IpAddr, ArpKind)>,
    question: Option<ArpQuestion>,
}

/// The addresses that an ARP request may name as its sender. Cloud networks drop requests without
/// one, and some gateways ignore a sender outside their subnet.
#[derive(Clone, Copy)]
struct SenderAddresses {
    own: Option<Ipv4Addr>,
    vip: Option<Ipv4Addr>,
}

impl SenderAddresses {
    /// An ordinary request if possible. After an unanswered one, every form.
    fn requests(self, mac: Mac, host: Ipv4Addr, is_wide: bool) -> Vec<[u8; arp::FRAME_BYTES]> {
        let from = |sender| arp::request(mac, sender, host);
        let forms = [self.own.map(from), Some(arp::query(mac, host)), self.vip.map(from)];
        forms.into_iter().flatten().take(if is_wide { forms.len() } else { 1 }).collect()
    }
}

impl ArpWatch {
    /// Listens for exactly these addresses.
    pub fn listen(&mut self, interest: &ArpInterest) {
        let uses = |vips: &BTreeMap<IpAddr, VipName>, by: Resolution| {
            vips.keys().any(|vip| Resolution::for_address(vip) == by)
        };
        let lone = self.open.iter().filter(|(_, listener)| listener.solicitor.is_lone());
        let lone: Vec<String> = lone.map(|((interface, _), _)| interface.clone()).collect();
        self.open.retain(|(interface, by), _| {
            let Some(vips) = interest.get(interface) else { return false };
            uses(vips, *by) || (*by == Resolution::NeighbourDiscovery && lone.contains(interface))
        });
        for (interface, vips) in interest {
            for by in Resolution::ALL.into_iter().filter(|by| uses(vips, *by)) {
                let key = (interface.clone(), by);
                match self.listener(&key) {
                    Ok(listener) => listener.pacer.retain(|vip| vips.contains_key(vip)),
                    Err(error) => self.log_failure(&key, "listen", &error),
                }
            }
        }
        self.unprobed.retain(|vip| interest.values().any(|vips| vips.contains_key(vip)));
    }

    /// Probes for a group's addresses, by interface. Responses arrive through [`ArpWatch::take`].
    /// The retry of a probe that was held back sends only what is missing.
    pub fn probe(
        &mut self,
        vips: &BTreeMap<String, Vec<IpAddr>>,
        urgency: Urgency,
        budget: &mut ArpBudget,
    ) -> Sending {
        let is_retry = vips.values().flatten().any(|vip| self.unprobed.contains(vip));
        let mut outcome = if vips.is_empty() { Sending::Failed } else { Sending::Sent };
        for (interface, vips) in vips {
            let own = self.senders.get(interface).copied().flatten();
            for vip in vips {
                if is_retry && !self.unprobed.remove(vip) {
                    continue;
                }
                let key = (interface.clone(), Resolution::for_address(vip));
                match self
                    .sender(&key)
                    .and_then(|listener| listener.probe(*vip, own, urgency, budget))
                {
                    Ok(Sending::HeldBack) if urgency == Urgency::Needed => {
                        self.unprobed.insert(*vip);
                        outcome = Sending::HeldBack;
                    }
                    Ok(_) => {
                        self.failing.clear(&key);
                    }
                    Err(error) => {
                        self.open.remove(&key);
                        self.log_failure(&key, "probe", &error);
                        return Sending::Failed;
                    }
                }
            }
        }
        outcome
    }

    /// Asks neighbours on `interface` for a response, in the address families of `vips`. Fails if
    /// that is impossible in all of them.
    pub fn solicit(
        &mut self,
        interface: &str,
        vips: &[IpAddr],
        as_holder: bool,
        budget: &mut ArpBudget,
    ) -> Sending {
        let Some(own) = self.senders.get(interface).copied() else { return Sending::Failed };
        let mut outcome = Sending::Failed;
        for by in Resolution::ALL {
            let mut vip = vips.iter().copied().find(|vip| Resolution::for_address(vip) == by);
            if vip.is_none() && by == Resolution::NeighbourDiscovery {
                vip = self.ipv6_address_if_lone(interface);
            }
            let Some(vip) = vip else { continue };
            let senders = match vip {
                IpAddr::V4(vip) => SenderAddresses { own, vip: as_holder.then_some(vip) },
                IpAddr::V6(_) => SenderAddresses { own: None, vip: None },
            };
            let key = (interface.to_owned(), by);
            match self
                .sender(&key)
                .and_then(|listener| listener.solicit(interface, vip, senders, budget))
            {
                Ok(sending) => outcome = outcome.max(sending),
                Err(error) => self.log_failure(&key, "solicit", &error),
            }
        }
        outcome
    }

    /// An address to stand in for an IPv6 VIP. One IPv6 frame reaches all hosts, whereas a search
    /// by ARP must keep to the limit.
    fn ipv6_address_if_lone(&self, interface: &str) -> Option<IpAddr> {
        let listener = self.open.get(&(interface.to_owned(), Resolution::Arp))?;
        listener.known_hosts.last_own().filter(|_| listener.solicitor.is_lone()).map(IpAddr::V6)
    }

    /// Replies for a held VIP. Like the kernel's replies this never waits for the budget, since
    /// silence would make a second holder.
    pub fn reply(&mut self, interface: String, question: ArpQuestion, virtual_mac: Option<Mac>) {
        let key = (interface, Resolution::Arp);
        let sent = self.sender(&key).and_then(|listener| {
            listener.send(&question.reply(virtual_mac.unwrap_or(listener.mac)))
        });
        if let Err(error) = sent {
            self.log_failure(&key, "reply", &error);
        }
    }

    /// Waits for a frame; forever if nothing is watched. Cancel-safe.
    pub async fn readable(&self) {
        poll_fn(|context| {
            let is_ready =
                |listener: &ArpListener| listener.socket.poll_read_ready(context).is_ready();
            // Not `any`: every socket must register the waker.
            if self.open.values().map(is_ready).filter(|ready| *ready).count() > 0 {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    /// Reads the pending frames.
    pub fn take(&mut self, interest: &ArpInterest) -> Frames {
        let mut taken = Frames::default();
        let mut broken = Vec::new();
        for (key, listener) in &mut self.open {
            let Some(vips) = interest.get(&key.0) else { continue };
            for _ in 0..MAX_FRAMES {
                match listener.next(&self.own_macs, &self.duplicate_hosts) {
                    Ok(Some(ForeignFrame { sender, about, question })) => {
                        listener.solicitor.heard(sender.filter(|host| !vips.contains_key(host)));
                        match about {
                            Some((address, ArpKind::Claim)) => listener.pacer.answered(address),
                            Some((address, ArpKind::Probe)) => {
                                taken.probes.push((listener.index, address));
                            }
                            None => {}
                        }
                        taken.questions.extend(question.map(|question| (key.0.clone(), question)));
                        taken.heard_on.insert(key.0.clone());
                        let about = about.and_then(|(vip, what)| Some((vips.get(&vip)?, what)));
                        taken.for_vips.extend(about.map(|(group, what)| (group.clone(), what)));
                    }
                    Ok(None) => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => {
                        broken.push((key.clone(), error));
                        break;
                    }
                }
            }
        }
        for ((interface, _), listener) in &mut self.open {
            // An IPv6 frame ends the search too.
            if listener.solicitor.is_lone() && taken.heard_on.contains(interface) {
                listener.solicitor.heard(None);
            }
        }
        for (key, error) in broken {
            self.open.remove(&key);
            self.log_failure(&key, "receive", &error);
        }
        taken
    }

    fn listener(&mut self, key: &(String, Resolution)) -> io::Result<&mut ArpListener> {
        Ok(match self.open.entry(key.clone()) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(missing) => missing.insert(ArpListener::open(key)?),
        })
    }

    /// The listener, with its interface's present MAC address. A request from a former one would
    /// put that back into every neighbour's cache.
    fn sender(&mut self, key: &(String, Resolution)) -> io::Result<&mut ArpListener> {
        let is_stale =
            |open: &ArpListener| hardware_address(open.socket.get_ref()).ok() != Some(open.mac);
        if self.open.get(key).is_some_and(is_stale) {
            self.open.remove(key);
        }
        self.listener(key)
    }

    fn log_failure(&mut self, key: &(String, Resolution), what: &'static str, error: &io::Error) {
        if let Some(times) = self.failing.due(key, &error.to_string(), BootClock.now()) {
            let (interface, by) = key;
            tracing::warn!(
                interface, %by, what, %error, times,
                "cannot probe for other owners of a VIP; retrying"
            );
        }
    }
}

impl ArpListener {
    fn open((interface, by): &(String, Resolution)) -> io::Result<Self> {
        let (socket, to, mac) = match by {
            Resolution::Arp => arp_socket(interface)?,
            Resolution::NeighbourDiscovery => neighbour_socket(interface)?,
        };
        let index = interface_index(interface).map_err(io::Error::other)?;
        // SAFETY: the socket stays open and is not replaced while it is registered.
        let socket = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?;
        Ok(Self {
            socket,
            to,
            mac,
            known_hosts: KnownHostsReader::default(),
            solicitor: Solicitor::default(),
            index,
            pacer: ProbePacer::default(),
        })
    }

    fn probe(
        &mut self,
        vip: IpAddr,
        own: Option<Ipv4Addr>,
        urgency: Urgency,
        budget: &mut ArpBudget,
    ) -> io::Result<Sending> {
        match vip {
            IpAddr::V4(address) => {
                let form = self.pacer.take((self.index, vip), urgency, budget, BootClock.now());
                self.send(&match (form, own) {
                    (None, _) => return Ok(Sending::HeldBack),
                    (Some(ProbeForm::OwnAddress), Some(own)) => {
                        ArpQuestion { mac: self.mac, sender: own, vip: address, is_probe: true }
                            .frame()
                    }
                    (Some(_), _) => arp::probe(self.mac, address),
                })?;
            }
            IpAddr::V6(address) => self.send(&nd::probe(self.mac, address))?,
        }
        Ok(Sending::Sent)
    }

    fn solicit(
        &mut self,
        interface: &str,
        vip: IpAddr,
        senders: SenderAddresses,
        budget: &mut ArpBudget,
    ) -> io::Result<Sending> {
        // The default limit is a guess, which must not keep a VIP down for a minute.
        if let IpAddr::V4(address) = vip
            && budget.configured.is_none()
            && senders.vip.is_none()
        {
            for host in self.solicitor.next_beyond_limit(address) {
                self.send(&senders.requests(self.mac, host, false)[0])?;
            }
        }
        let known = || {
            let known = self.known_hosts.refresh(interface, vip);
            (known.gateways, known.neighbours)
        };
        let now = BootClock.now();
        if let IpAddr::V4(address) = vip
            && budget.is_limited()
        {
            let place = (self.index, address);
            let Some(requests) = self.solicitor.next_within(budget, place, senders.own, known, now)
            else {
                return Ok(Sending::HeldBack);
            };
            if requests.reports_silence {
                log_silence(interface, vip);
            }
            for (host, unanswered) in requests.hosts {
                let IpAddr::V4(host) = host else { continue };
                let forms = senders.requests(self.mac, host, true);
                self.send(&forms[unanswered % forms.len()])?;
            }
            let is_untestable = self.solicitor.is_lone() && self.known_hosts.lacks_ipv6();
            return Ok(if is_untestable { Sending::Failed } else { Sending::Sent });
        }
        let Some(Solicitation { hosts, is_wide, reports_silence }) =
            self.solicitor.next(vip, known, now)
        else {
            return Ok(Sending::Sent);
        };
        let own = if vip.is_ipv6() { self.known_hosts.own(interface, vip) } else { None };
        let probes_itself = own.map(IpAddr::V6) == Some(vip);
        if reports_silence && !probes_itself {
            log_silence(interface, vip);
        }
        for host in hosts {
            match (host, own) {
                (IpAddr::V4(host), _) => {
                    let requests = senders.requests(self.mac, host, is_wide);
                    requests.iter().try_for_each(|frame| self.send(frame))?
                }
                (IpAddr::V6(host), Some(own)) => self.send(&nd::query(self.mac, own, host))?,
                (IpAddr::V6(host), None) => self.send(&nd::probe(self.mac, host))?,
            }
        }
        if let Some(own) = own.filter(|_| is_wide) {
            self.send(&nd::echo_to_all(self.mac, own))?;
        }
        Ok(Sending::Sent)
    }

    /// Treats a full queue as a lost frame.
    fn send(&self, frame: &[u8]) -> io::Result<()> {
        match self.socket.get_ref().send_to(frame, &self.to) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Reads one frame and classifies it, unless it came from this machine.
    fn next(
        &self,
        own_macs: &[Mac],
        duplicate_hosts: &BTreeSet<(IpAddr, Mac)>,
    ) -> io::Result<Option<ForeignFrame>> {
        let mut frame = [0; nd::FRAME_BYTES];
        let read = self.socket.try_io(Interest::READABLE, |socket| (&**socket).read(&mut frame))?;
        let frame = &frame[..read];
        let source = frame.get(6..).and_then(<[u8]>::first_chunk).map(|mac| Mac(*mac));
        let by_arp = arp::classify(frame).map(|(vip, mac, what)| (IpAddr::V4(vip), mac, what));
        let seen = by_arp
            .or_else(|| nd::classify(frame).map(|(vip, mac, what)| (IpAddr::V6(vip), mac, what)));
        if seen
            .map(|(_, mac, _)| mac)
            .or(source)
            .is_none_or(|mac| mac == self.mac || own_macs.contains(&mac))
        {
            return Ok(None);
        }
        let sender = arp::sender(frame).map(|(address, _)| IpAddr::V4(address));
        let seen = seen.filter(|(vip, mac, _)| !duplicate_hosts.contains(&(*vip, *mac)));
        Ok(Some(ForeignFrame {
            sender: sender.or_else(|| nd::source(frame).map(IpAddr::V6)),
            about: seen.map(|(vip, _, what)| (vip, what)),
            question: ArpQuestion::parse(frame),
        }))
    }
}

fn log_silence(interface: &str, vip: IpAddr) {
    tracing::warn!(
        interface, %vip,
        "no host responds on the VIP's network; this node may be unable to receive"
    );
}
