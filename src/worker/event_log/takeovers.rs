//! Works out from whom this director took over a VIP group, and why. Pure.

use lvs_base::clock::BootInstant;
use lvs_cluster::{
    directors::Directors,
    gossip::{ClusterView, NodeView},
};
use lvs_model::{Event, EventKind, Holding, NodeName, Ownership, VipName, state::ClusterState};
use std::{collections::BTreeMap, fmt, net::IpAddr, time::Duration};

/// A group moves faster than gossip, so the cause is known only once gossip shows the former holder
/// as unreachable or without the group. This limits the wait for that.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A director may gossip its reason a few rounds after the release itself.
const REASON_TIMEOUT: Duration = Duration::from_secs(1);

/// This director has become active for a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Takeover {
    pub vip: VipName,
    pub holding: Holding,
    pub from: Option<Predecessor>,
    pub cause: String,
}

/// Another machine that held a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Predecessor {
    Director(NodeName),
    /// A VRRP router that is not known as a member.
    Router(IpAddr),
}

impl fmt::Display for Predecessor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Director(name) => name.fmt(f),
            Self::Router(address) => write!(f, "VRRP router {address}"),
        }
    }
}

impl Takeover {
    /// The event has the time of the takeover, and the same ID after a worker restart.
    pub fn event(&self, me: &NodeName) -> Option<Event> {
        let (term, since_unix_ms) = term(self.holding)?;
        let from = self.from.as_ref().map_or_default(|from| format!(" from {from}"));
        let how = match self.holding {
            Holding::Fallback { .. } => " in fallback mode (no quorum)".to_owned(),
            Holding::Master { priority, .. } => format!(" as VRRP MASTER with priority {priority}"),
            Holding::Held { .. } | Holding::Backup { .. } | Holding::NotHeld => String::new(),
        };
        let id = format!("vip/{}/{term}/{since_unix_ms}", self.vip);
        let text = format!("{me} took over{from}{how}: {}", self.cause);
        let event =
            Event::new(id, since_unix_ms, me, EventKind::VipTaken, self.vip.as_str(), &text);
        Some(Event { epoch: self.holding.epoch(), ..event })
    }
}

/// Identifies one period of holding a group, with its start in Unix milliseconds.
fn term(holding: Holding) -> Option<(String, u64)> {
    match holding {
        Holding::Held { epoch, since_unix_ms } => Some((epoch.to_string(), since_unix_ms)),
        Holding::Fallback { since_unix_ms } => Some(("fallback".to_owned(), since_unix_ms)),
        Holding::Master { since_unix_ms, .. } => Some(("vrrp".to_owned(), since_unix_ms)),
        Holding::Backup { .. } | Holding::NotHeld => None,
    }
}

/// The state from which takeovers and their causes are read.
#[derive(Clone, Copy)]
pub struct TakeoverInput<'a> {
    pub me: &'a NodeName,
    pub ownership: &'a Ownership,
    pub view: &'a ClusterView,
    pub state: &'a ClusterState,
    pub now: BootInstant,
}

/// Follows each group through these states:
///
/// ```text
/// held elsewhere ── taken here ──▶ pending ── cause known, 5 s, or lost again ──▶ reported
/// ```
#[derive(Debug)]
pub struct Takeovers {
    started_unix_ms: u64,
    groups: BTreeMap<VipName, GroupHolders>,
}

#[derive(Debug, Default)]
struct GroupHolders {
    own: Option<Holding>,
    /// The last holder since this director had the group.
    holder: Option<Predecessor>,
    /// The source of that holder's advertisements.
    master: Option<IpAddr>,
    pending: Option<PendingTakeover>,
}

/// A takeover whose cause is not known yet.
#[derive(Debug)]
struct PendingTakeover {
    holding: Holding,
    /// This director's state before.
    before: Option<Holding>,
    from: Option<Predecessor>,
    at: BootInstant,
    /// It happened while this worker was not running.
    is_inherited: bool,
}

impl Takeovers {
    pub fn new(started_unix_ms: u64) -> Self {
        Self { started_unix_ms, groups: BTreeMap::new() }
    }

    /// Returns the takeovers whose cause has become known.
    pub fn step(&mut self, input: TakeoverInput<'_>) -> Vec<Takeover> {
        for vip in input.ownership.keys() {
            self.groups.entry(vip.clone()).or_default();
        }
        let mut takeovers = Vec::new();
        for (vip, group) in &mut self.groups {
            let holding = input.ownership.get(vip).copied().unwrap_or(Holding::NotHeld);
            let before = group.own.replace(holding);
            if !holding.is_held() || before.is_some_and(|before| !before.is_held()) {
                group.note_holder(vip, holding, input);
            }
            if before.and_then(term) != term(holding) {
                let ended = group.pending.take();
                takeovers.extend(ended.and_then(|ended| ended.explain(vip, input, CAUSE_TIMEOUT)));
                group.pending = term(holding).map(|(_, since_unix_ms)| PendingTakeover {
                    holding,
                    before,
                    from: group.holder.take(),
                    at: input.now,
                    is_inherited: before.is_none() && since_unix_ms < self.started_unix_ms,
                });
                group.master.take_if(|_| holding.is_held());
            }
            let explained = (group.pending.as_ref())
                .and_then(|of| of.explain(vip, input, input.now.saturating_since(of.at)));
            group.pending.take_if(|_| explained.is_some());
            takeovers.extend(explained);
        }
        self.groups.retain(|vip, _| input.ownership.contains_key(vip));
        takeovers
    }

    /// The time until [`Self::step`] must run even if nothing changes.
    pub fn next_due(&self, now: BootInstant) -> Option<Duration> {
        let pending = self.groups.values().filter_map(|group| group.pending.as_ref());
        let deadlines = pending.flat_map(|of| [of.at + REASON_TIMEOUT, of.at + CAUSE_TIMEOUT]);
        deadlines.filter(|at| *at > now).min().map(|at| at.saturating_since(now))
    }
}

impl GroupHolders {
    fn note_holder(&mut self, vip: &VipName, own: Holding, input: TakeoverInput<'_>) {
        let master = if let Holding::Backup { master, .. } = own { master } else { None };
        let directors = Directors::new(input.state, input.view);
        match (directors.latest_holder_besides(input.me, vip), master) {
            (Some(name), _) => self.holder = Some(Predecessor::Director(name.clone())),
            (None, Some(address)) if master != self.master => {
                self.holder = Some(Predecessor::Router(address));
            }
            (None, _) => {}
        }
        self.master = master.or(self.master);
    }
}

impl PendingTakeover {
    /// Returns `None` if waiting longer than `waited` may give a better cause.
    fn explain(
        &self,
        vip: &VipName,
        input: TakeoverInput<'_>,
        waited: Duration,
    ) -> Option<Takeover> {
        let cause = match &self.from {
            None => self.cause_without_holder().to_owned(),
            Some(Predecessor::Router(_)) => {
                "it stopped advertising, or has a lower priority".to_owned()
            }
            Some(Predecessor::Director(from)) => {
                match input.view.nodes.get(from).filter(|of| of.live) {
                    None if input.view.holds(from, vip) => format!("{from} is unreachable"),
                    None => format!("{from} released it and went offline"),
                    Some(node) if input.view.holds(from, vip) => {
                        let claim = match node.holding.get(vip) {
                            Some(Holding::Held { .. }) => "renewing its lease",
                            Some(Holding::Master { .. }) => "advertising",
                            _ => "answering for the addresses",
                        };
                        (waited >= CAUSE_TIMEOUT).then(|| format!("{from} stopped {claim}"))?
                    }
                    Some(node) => stated_reason(from, node, vip).or_else(|| {
                        (waited >= REASON_TIMEOUT)
                            .then(|| self.inferred_reason(from, node, vip, input))
                    })?,
                }
            }
        };
        Some(Takeover { vip: vip.clone(), holding: self.holding, from: self.from.clone(), cause })
    }

    fn cause_without_holder(&self) -> &'static str {
        match (self.before.filter(Holding::is_held), self.holding) {
            (None, _) if self.is_inherited => "its worker was down, so the cause is unknown",
            (None, _) => "no director was active",
            (Some(Holding::Fallback { .. }), Holding::Held { .. }) => "the quorum has returned",
            (Some(Holding::Held { .. }), Holding::Held { .. } | Holding::Fallback { .. }) => {
                "its own lease had expired"
            }
            (Some(_), _) => "the group was elected again",
        }
    }

    /// Explains a release by a director that is fit to hold the group.
    fn inferred_reason(
        &self,
        from: &NodeName,
        node: &NodeView,
        vip: &VipName,
        TakeoverInput { me, state, .. }: TakeoverInput<'_>,
    ) -> String {
        let group = state.rules.vips.get(vip);
        if let Holding::Master { priority: own, .. } = self.holding {
            let preempts = group
                .and_then(|of| of.vrrp.as_ref())
                .is_some_and(|of| of.preemption_of(me).is_some());
            return match node.holding.get(vip) {
                Some(Holding::Backup { priority, .. }) if preempts && *priority < own => {
                    format!("{from} has the lower priority {priority}")
                }
                // Lost advertisements would not have made it give way to a lower priority.
                Some(Holding::Backup { priority, .. }) if *priority > own => {
                    format!("{from} resigned for a planned move")
                }
                _ => format!("{from} resigned, or its advertisements were lost"),
            };
        }
        let preference = group.map(|of| &of.preference).filter(|of| of.preempt_after.is_some());
        if preference.is_some_and(|of| of.rank(me) < of.rank(from)) {
            format!("{me} is the preferred director")
        } else {
            format!("{from} did not renew its lease")
        }
    }
}

/// The reason that a director gossips for not holding a group.
fn stated_reason(from: &NodeName, node: &NodeView, vip: &VipName) -> Option<String> {
    let blocker = node.hold_blockers.get(vip).map(|why| format!("{from} is unavailable: {why}"));
    let by_hand = || node.moved_off.contains(vip).then(|| "an administrator moved it".to_owned());
    let degraded = || Some(format!("{from} is degraded: {}", node.degraded.get(vip)?.reason()));
    blocker.or_else(by_hand).or_else(degraded)
}

#[cfg(test)]
mod tests;
