//! Decides which agents are live. Pure.
//!
//! The evidence is a ping from the agent, or from a member that hears it. chitchat's own failure
//! detector needs a digest in every interval, so it only decides when a state is forgotten.

mod contacts;
#[cfg(test)]
pub(super) mod tests;

use super::{
    ping::{AgentTag, Ping, hash_versions},
    timing::Timing,
    trust::GossipPeers,
    validation::GossipSender,
};
use contacts::Contacts;
use lvs_base::clock::BootInstant;
use lvs_model::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::{replace, take},
    net::SocketAddr,
    time::Duration,
};

/// The additional grace period while either agent runs late. No failover waits for gossip.
const LATE_GRACE: Duration = Duration::from_secs(3);

/// One start of a member's agent: its node and generation.
pub(super) type AgentId = (NodeId, u64);

/// chitchat's counters of an agent.
#[derive(Clone, Copy, Debug)]
pub(super) struct GossipCounters {
    pub version: u64,
    /// It says that it is short of CPU time or memory.
    pub runs_late: bool,
}

#[derive(Debug)]
pub(super) struct Liveness {
    me: AgentTag,
    own_version: u64,
    runs_late: bool,
    timing: Timing,
    contacts: Contacts,
    agents: BTreeMap<AgentId, AgentLiveness>,
    /// The latest live agent of each member.
    live: BTreeMap<NodeId, AgentTag>,
    /// The hash of the live agents' versions.
    versions: u64,
    /// The directors, if this node is one.
    directors: BTreeSet<NodeId>,
    /// Those of them that this node hears and is heard by.
    direct: BTreeSet<NodeId>,
    /// Since the last step, `versions` has changed or a peer has had another value.
    has_news: bool,
}

#[derive(Debug)]
struct AgentLiveness {
    tag: AgentTag,
    state: LivenessState,
    counters: GossipCounters,
}

/// ```text
///        evidence           an interval         no evidence
///  Dead ─────────▶ Returning ──────────▶ Live ◀────────────▶ Suspect
///   ▲                                            evidence       │
///   ╰───────────────────────── the grace period ────────────────╯
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LivenessState {
    Dead,
    /// Its last known state may claim a VIP that has moved since, so the present one gets time to
    /// arrive.
    Returning {
        until: BootInstant,
    },
    Live,
    /// The period starts when this node notices, so a pause of its own makes no one unreachable.
    Suspect {
        until: BootInstant,
    },
}

impl LivenessState {
    fn next(self, has_evidence: bool, timing: Timing, grace: Duration, now: BootInstant) -> Self {
        match (self, has_evidence) {
            (Self::Dead, true) => Self::Returning { until: now + timing.interval },
            (Self::Live, false) => Self::Suspect { until: now + grace },
            (Self::Returning { until }, true) | (Self::Suspect { until }, false) if now < until => {
                self
            }
            (_, true) => Self::Live,
            (_, false) => Self::Dead,
        }
    }

    fn is_live(self) -> bool {
        matches!(self, Self::Live | Self::Suspect { .. })
    }

    fn deadline(self) -> Option<BootInstant> {
        match self {
            Self::Returning { until } | Self::Suspect { until } => Some(until),
            Self::Dead | Self::Live => None,
        }
    }
}

/// The result of [`Liveness::step`].
#[derive(Debug)]
pub(super) struct LivenessStep {
    pub pings: Vec<(SocketAddr, Ping)>,
    /// [`Liveness::is_live`] or [`Liveness::is_direct`] has changed.
    pub has_changed: bool,
    /// Exchanges have something to spread or to fetch.
    pub has_news: bool,
    /// The time of the next step, unless an input changes first.
    pub deadline: Option<BootInstant>,
}

impl Liveness {
    pub fn new(me: AgentId, peers: &GossipPeers, timing: Timing, now: BootInstant) -> Self {
        let mut liveness = Self {
            me: AgentTag::new(me.0, me.1),
            own_version: 0,
            runs_late: false,
            timing,
            contacts: Contacts::new(me.0, now),
            agents: BTreeMap::new(),
            live: BTreeMap::new(),
            versions: 0,
            directors: BTreeSet::new(),
            direct: BTreeSet::new(),
            has_news: false,
        };
        liveness.set_members(me.0, peers, timing);
        liveness
    }

    pub fn set_members(&mut self, me: NodeId, peers: &GossipPeers, timing: Timing) {
        self.timing = timing;
        self.contacts.set_members(peers);
        let directors = peers.directors.iter().filter_map(|name| peers.keys.names.get(name));
        self.directors = directors.copied().collect();
        if !self.directors.contains(&me) {
            self.directors.clear();
        }
    }

    pub fn set_runs_late(&mut self, runs_late: bool) {
        self.runs_late = runs_late;
    }

    /// Records the other agents that chitchat knows, and forgets the rest.
    pub fn set_counters(
        &mut self,
        own_version: u64,
        others: impl Iterator<Item = (AgentId, GossipCounters)>,
    ) {
        let before = take(&mut self.agents);
        for (id, counters) in others {
            let state = before.get(&id).map_or(LivenessState::Dead, |agent| agent.state);
            let tag = AgentTag::new(id.0, id.1);
            self.agents.insert(id, AgentLiveness { tag, state, counters });
        }
        self.own_version = own_version;
        self.sum_up();
    }

    /// Returns the sender's address if it has just appeared, so that its state should be fetched.
    pub fn on_ping(&mut self, from: GossipSender, ping: Ping) -> Option<SocketAddr> {
        self.has_news |= ping.versions != self.versions;
        let tag = AgentTag::new(from.node, from.session);
        let appeared = self.contacts.record((from.node, tag), ping, self.timing, from.now);
        appeared.filter(|_| !self.is_live((from.node, from.session)))
    }

    /// Call this after any input, and at the last step's deadline.
    pub fn step(&mut self, now: BootInstant) -> LivenessStep {
        self.contacts.update(self.timing, now);
        let mut has_changed = false;
        for ((node, _), agent) in &mut self.agents {
            let has_evidence =
                self.contacts.reaches(agent.tag) && !self.contacts.is_deaf(*node, self.timing);
            let mut grace = self.timing.grace();
            if self.runs_late || agent.counters.runs_late {
                grace += LATE_GRACE;
            }
            let next = agent.state.next(has_evidence, self.timing, grace, now);
            has_changed |= replace(&mut agent.state, next).is_live() != next.is_live();
            self.has_news |= matches!(next, LivenessState::Returning { .. });
        }
        if has_changed {
            self.sum_up();
        }
        let direct = self.directors.iter().filter(|id| self.contacts.is_heard_by(**id, self.me));
        has_changed |= replace(&mut self.direct, direct.copied().collect()) != self.direct;
        let pings = self.contacts.take_due(&self.live, self.versions, self.timing, now);
        let own = self.agents.values().filter_map(|agent| agent.state.deadline());
        let deadline = own.chain(self.contacts.deadline(&self.live, self.timing, now));
        LivenessStep {
            pings,
            has_changed,
            has_news: take(&mut self.has_news),
            deadline: deadline.min(),
        }
    }

    pub fn is_live(&self, agent: AgentId) -> bool {
        self.agents.get(&agent).is_some_and(|agent| agent.state.is_live())
    }

    /// True if both nodes are directors, and hear each other without a third member's word.
    pub fn is_direct(&self, node: NodeId) -> bool {
        self.direct.contains(&node)
    }

    fn sum_up(&mut self) {
        let live = self.agents.iter().filter(|(_, agent)| agent.state.is_live());
        self.live = live.clone().map(|((node, _), agent)| (*node, agent.tag)).collect();
        let others = live.map(|(_, agent)| (agent.tag, agent.counters.version));
        let versions = hash_versions(others.chain([(self.me, self.own_version)]));
        self.has_news |= replace(&mut self.versions, versions) != versions;
    }
}
