//! Decides whom this node pings, and remembers the pings that it gets. Pure.
//!
//! Members are ranked, directors first. The first two are hubs and ping everyone, and directors
//! ping each other. Any other two members ping each other only while no higher one vouches for
//! them. So the next member takes the place of lost hubs, without an election.

use crate::gossip::{
    ping::{AgentTag, Ping},
    timing::Timing,
    trust::GossipPeers,
};
use lvs_base::clock::BootInstant;
use lvs_model::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    net::SocketAddr,
    time::Duration,
};

const HUBS: usize = 2;
/// Pings that are sent at once, and the pause after them. The replies must fit the socket's buffer.
const BURST: usize = 32;
const BURST_GAP: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct Contacts {
    me: NodeId,
    rank: usize,
    peers: BTreeMap<NodeId, Contact>,
    /// The agents that this node hears directly.
    hears: BTreeSet<AgentTag>,
    /// The agents that those hear, each with the best rank that says so.
    vouched: BTreeMap<AgentTag, usize>,
    /// Those two are out of date.
    is_stale: bool,
    /// Periods count from here, so that one wake-up serves all peers.
    started: BootInstant,
    paused_until: BootInstant,
    /// The time to try one of the unreachable members that get no regular pings.
    search_at: BootInstant,
}

#[derive(Debug)]
struct Contact {
    addr: SocketAddr,
    rank: usize,
    /// It is pinged whether or not another member vouches for it.
    is_permanent: bool,
    link: ContactLink,
}

#[derive(Debug, Default)]
struct ContactLink {
    /// Its last ping, until that expires.
    heard: Option<HeardPing>,
    lone_pings: Option<LonePings>,
    /// When this node last asked it for a reply.
    asked_at: Option<BootInstant>,
    /// It counts as pinging this node until then.
    asks_until: BootInstant,
    owes_reply: bool,
    /// It has been sent the present `hears`.
    is_told: bool,
    /// The earliest time for a ping that only tells it.
    tell_at: BootInstant,
}

#[derive(Debug)]
struct HeardPing {
    at: BootInstant,
    tag: AgentTag,
    hears: BTreeSet<AgentTag>,
}

/// A series of pings in which an agent hears no one. It outlasts a few lost pings.
#[derive(Clone, Copy, Debug)]
struct LonePings {
    tag: AgentTag,
    first: BootInstant,
    last: BootInstant,
}

impl Contacts {
    pub fn new(me: NodeId, now: BootInstant) -> Self {
        Self {
            me,
            rank: 0,
            peers: BTreeMap::new(),
            hears: BTreeSet::new(),
            vouched: BTreeMap::new(),
            is_stale: false,
            started: now,
            paused_until: now,
            search_at: now,
        }
    }

    pub fn set_members(&mut self, GossipPeers { keys, directors, .. }: &GossipPeers) {
        let ranked: BTreeSet<(bool, NodeId)> =
            keys.names.iter().map(|(name, id)| (!directors.contains(name), *id)).collect();
        self.rank = ranked.iter().take_while(|(_, id)| *id != self.me).count();
        let mut before = take(&mut self.peers);
        for (rank, (_, id)) in ranked.into_iter().enumerate().filter(|(at, _)| *at != self.rank) {
            let Some(&(addr, _)) = keys.members.get(&id) else { continue };
            let is_permanent = rank.min(self.rank) < HUBS || rank.max(self.rank) < directors.len();
            let link = before.remove(&id).map_or_default(|contact| contact.link);
            self.peers.insert(id, Contact { addr, rank, is_permanent, link });
        }
        self.is_stale = true;
    }

    /// Returns the sender's address if its agent was not heard until now.
    pub fn record(
        &mut self,
        (node, tag): (NodeId, AgentTag),
        ping: Ping,
        timing: Timing,
        now: BootInstant,
    ) -> Option<SocketAddr> {
        let Contact { addr, link, .. } = self.peers.get_mut(&node)?;
        if ping.wants_reply {
            link.owes_reply = true;
            link.asks_until = now + timing.ping_lifetime();
        }
        let before = link.heard.take().filter(|heard| heard.tag == tag);
        self.is_stale |= before.as_ref().is_none_or(|heard| heard.hears != ping.hears);
        let first = link.lone_pings.filter(|lone| lone.tag == tag).map_or(now, |lone| lone.first);
        link.lone_pings = ping.hears.is_empty().then_some(LonePings { tag, first, last: now });
        link.heard = Some(HeardPing { at: now, tag, hears: ping.hears });
        before.is_none().then_some(*addr)
    }

    /// Drops the pings that have expired, and sums up the others.
    pub fn update(&mut self, timing: Timing, now: BootInstant) {
        for Contact { link, .. } in self.peers.values_mut() {
            let expired = link.heard.take_if(|heard| heard.at + timing.ping_lifetime() <= now);
            self.is_stale |= expired.is_some();
            link.lone_pings.take_if(|lone| lone.last + timing.deaf_after() <= now);
        }
        if !take(&mut self.is_stale) {
            return;
        }
        let before = take(&mut self.hears);
        self.vouched.clear();
        for Contact { rank, link, .. } in self.peers.values() {
            let Some(heard) = &link.heard else { continue };
            self.hears.insert(heard.tag);
            for tag in &heard.hears {
                let best = self.vouched.entry(*tag).or_insert(*rank);
                *best = (*best).min(*rank);
            }
        }
        if self.hears != before {
            self.peers.values_mut().for_each(|contact| contact.link.is_told = false);
        }
    }

    /// True if this node hears the agent, or hears a member that does.
    pub fn reaches(&self, tag: AgentTag) -> bool {
        self.hears.contains(&tag) || self.vouched.contains_key(&tag)
    }

    /// True if `node` keeps pinging, but hears no one. Its state cannot be fetched, and may still
    /// claim a VIP that it has released.
    pub fn is_deaf(&self, node: NodeId, timing: Timing) -> bool {
        let lone = self.peers.get(&node).and_then(|contact| contact.link.lone_pings);
        lone.is_some_and(|lone| lone.first + timing.deaf_after() <= lone.last)
    }

    /// True if this node hears `node`, and that hears the agent `tag`.
    pub fn is_heard_by(&self, node: NodeId, tag: AgentTag) -> bool {
        let heard = self.peers.get(&node).and_then(|contact| contact.link.heard.as_ref());
        heard.is_some_and(|heard| heard.hears.contains(&tag))
    }

    /// Returns the pings that are due. `live` has the agent of each live member.
    pub fn take_due(
        &mut self,
        live: &BTreeMap<NodeId, AgentTag>,
        versions: u64,
        timing: Timing,
        now: BootInstant,
    ) -> Vec<(SocketAddr, Ping)> {
        if now < self.paused_until {
            return Vec::new();
        }
        let is_due = |at: Option<BootInstant>| at.is_some_and(|at| at <= now);
        let sought = self.next_sought(live).filter(|_| self.search_at <= now);
        if sought.is_some() {
            self.search_at = self.next_period(now, timing);
        }
        let mut due = Vec::new();
        for (id, contact @ Contact { rank, link, .. }) in &self.peers {
            let [ask_at, tell_at] = self.schedule(contact, live.get(id), timing, now);
            let asks = is_due(ask_at) || sought == Some(*id);
            if asks || is_due(tell_at) {
                due.push((!link.owes_reply, link.asked_at, *rank, *id, asks));
            }
        }
        if due.len() > BURST {
            due.sort_unstable();
            due.truncate(BURST);
            self.paused_until = now + BURST_GAP;
        }
        let send = |(_, _, _, id, wants_reply)| {
            let Contact { addr, link, .. } = self.peers.get_mut(&id)?;
            if wants_reply {
                link.asked_at = Some(now);
            } else if !link.owes_reply {
                link.tell_at = now + timing.ping_retry();
            }
            link.owes_reply = false;
            link.is_told = true;
            Some((*addr, Ping { wants_reply, versions, hears: self.hears.clone() }))
        };
        due.into_iter().filter_map(send).collect()
    }

    /// The time at which a ping is due or expires.
    pub fn deadline(
        &self,
        live: &BTreeMap<NodeId, AgentTag>,
        timing: Timing,
        now: BootInstant,
    ) -> Option<BootInstant> {
        let times = self.peers.iter().flat_map(|(id, contact)| {
            let [ask_at, tell_at] = self.schedule(contact, live.get(id), timing, now);
            let expiry = contact.link.heard.as_ref().map(|heard| heard.at + timing.ping_lifetime());
            [ask_at, tell_at, expiry]
        });
        let search = self.next_sought(live).map(|_| self.search_at);
        Some(times.flatten().chain(search).min()?.max(self.paused_until))
    }

    /// The times to ask a member for a reply, and to ping it without asking.
    fn schedule(
        &self,
        contact @ Contact { rank, link, .. }: &Contact,
        live: Option<&AgentTag>,
        timing: Timing,
        now: BootInstant,
    ) -> [Option<BootInstant>; 2] {
        let lacks_voucher =
            |tag| self.vouched.get(tag).is_none_or(|voucher| *voucher > self.rank.min(*rank));
        let is_needed = contact.is_permanent || live.is_some_and(lacks_voucher);
        // Telling everyone that is heard would keep contacts alive that neither side needs.
        let is_listening = link.heard.is_some() && (is_needed || now < link.asks_until);
        let tell_at = (is_listening && !link.is_told).then_some(link.tell_at);
        [
            is_needed.then(|| self.ask_at(contact, live, timing)),
            if link.owes_reply { Some(now) } else { tell_at },
        ]
    }

    /// Of two members the higher one asks in every period. Both retry if the other is late.
    fn ask_at(&self, contact: &Contact, live: Option<&AgentTag>, timing: Timing) -> BootInstant {
        let Contact { rank, link, .. } = contact;
        let Some(asked_at) = link.asked_at else { return self.started };
        let mut regular = self.next_period(asked_at, timing);
        if *rank < self.rank {
            regular = regular.max(link.asks_until);
        }
        let late_since = match &link.heard {
            Some(heard) => asked_at.max(heard.at + timing.ping_period()),
            None if live.is_some_and(|tag| !self.reaches(*tag)) => asked_at,
            None => return regular,
        };
        regular.min(late_since + timing.ping_retry())
    }

    fn next_sought(&self, live: &BTreeMap<NodeId, AgentTag>) -> Option<NodeId> {
        let missing = self
            .peers
            .iter()
            .filter(|(id, contact)| !contact.is_permanent && !live.contains_key(id));
        missing.min_by_key(|(_, contact)| (contact.link.asked_at, contact.rank)).map(|(id, _)| *id)
    }

    fn next_period(&self, after: BootInstant, timing: Timing) -> BootInstant {
        let period = timing.ping_period();
        let elapsed = (after - self.started).as_nanos() % period.as_nanos();
        after + (period - Duration::from_nanos(u64::try_from(elapsed).unwrap_or(0)))
    }
}
