//! Derives the events that a node observes outside the Raft log: its VIP releases and faults, its
//! local rotation decisions, reverted drift and its election as leader. Pure.

use lvs_base::{clock::BootInstant, repeats::LogThrottles};
use lvs_cluster::gossip::{ClusterView, NodeView};
use lvs_model::{Event, EventKind, HoldBlockers, NodeName, Ownership, VipName, state::Target};
use lvs_reconcile::{Drift, ReconcileReport};
use std::{collections::BTreeMap, time::Duration};

/// A director's local decision becomes an event only after this long. Directors see every server
/// failure shortly before the cluster commits it, which would duplicate each `server-down`.
const DECISION_DELAY: Duration = Duration::from_secs(3);
/// A FAULT becomes an event only after this long, since a starting director passes through it.
const FAULT_DELAY: Duration = Duration::from_secs(1);
/// Maximum servers reported individually. One cable can affect thousands.
const MAX_SERVER_EVENTS: usize = 50;

/// The state that events are derived from.
pub struct EventDetector {
    me: NodeName,
    /// Number of events since the worker started, for event IDs.
    count: u64,
    holding: Ownership,
    /// The groups in FAULT, each with the time of its event, until that is recorded.
    faults: BTreeMap<VipName, Option<BootInstant>>,
    /// Time of the latest drift already handled.
    drifted: BootInstant,
    drift_repeats: LogThrottles<()>,
    /// Servers that this director has put in or out of rotation on its own.
    decided: BTreeMap<Target, OwnDecision>,
    term: u64,
}

/// A local rotation decision.
#[derive(Clone, Copy)]
struct OwnDecision {
    is_in: bool,
    since: BootInstant,
    is_reported: bool,
}

impl EventDetector {
    pub fn new(me: NodeName) -> Self {
        Self {
            me,
            count: 0,
            holding: Ownership::new(),
            faults: BTreeMap::new(),
            drifted: BootInstant::default(),
            drift_repeats: LogThrottles::default(),
            decided: BTreeMap::new(),
            term: 0,
        }
    }

    fn event(&mut self, unix_ms: u64, kind: EventKind, subject: &str, text: &str) -> Event {
        self.count += 1;
        let id = format!("{}/{unix_ms}/{}", self.me, self.count);
        Event::new(id, unix_ms, &self.me, kind, subject, text)
    }

    /// Reports the groups that this director no longer holds.
    pub fn on_ownership(
        &mut self,
        now: &Ownership,
        view: &ClusterView,
        unix_ms: u64,
    ) -> Vec<Event> {
        let before = std::mem::replace(&mut self.holding, now.clone());
        let mut events = Vec::new();
        for (vip, previous) in before.iter().filter(|(_, previous)| previous.is_held()) {
            let why = match now.get(vip) {
                Some(holding) if holding.is_held() => continue,
                Some(_) => view.nodes.get(&self.me).and_then(|me| not_holding_reason(me, vip)),
                None => Some("removed from the configuration".to_owned()),
            };
            let why = why.map_or_default(|why| format!(" ({why})"));
            let text = format!("{} released it{why}", self.me);
            let released = self.event(unix_ms, EventKind::VipReleased, vip.as_str(), &text);
            events.push(Event { epoch: previous.epoch(), ..released });
        }
        events
    }

    /// Reports the groups that enter or leave the state FAULT. Call it after
    /// [`Self::on_ownership`].
    pub fn on_blockers(
        &mut self,
        blockers: &HoldBlockers,
        now: BootInstant,
        unix_ms: u64,
    ) -> Vec<Event> {
        let mut before = std::mem::take(&mut self.faults);
        let mut events = Vec::new();
        for (vip, why) in blockers {
            if self.holding.get(vip).is_none_or(|holding| holding.is_held()) {
                continue;
            }
            let mut due = before.remove(vip).unwrap_or(Some(now + FAULT_DELAY));
            if due.take_if(|at| *at <= now).is_some() {
                let text = format!("{} cannot take it over (FAULT): {why}", self.me);
                events.push(self.event(unix_ms, EventKind::VipFault, vip.as_str(), &text));
            }
            self.faults.insert(vip.clone(), due);
        }
        before.retain(|vip, due| due.is_none() && self.holding.contains_key(vip));
        for vip in before.keys() {
            let text = format!("{} is no longer in FAULT", self.me);
            events.push(self.event(unix_ms, EventKind::VipFaultEnded, vip.as_str(), &text));
        }
        events
    }

    /// Reports servers that this director takes out of rotation or returns to it on its own.
    pub fn on_report(
        &mut self,
        report: &ReconcileReport,
        now: BootInstant,
        unix_ms: u64,
    ) -> Vec<Event> {
        let previous = std::mem::take(&mut self.decided);
        let mut changed: Vec<(&Target, bool)> = Vec::new();
        for (target, known) in previous.iter().filter(|(target, known)| {
            known.is_reported && !report.own_decisions.contains_key(*target)
        }) {
            // If the cluster has reached the same decision, its verdict is the event.
            let is_in =
                report.decisions.find(target).map(|decision| decision.presence.weight().is_some());
            changed
                .extend(is_in.filter(|is_in| *is_in != known.is_in).map(|is_in| (target, is_in)));
        }
        for (target, is_in) in &report.own_decisions {
            let same = previous.get(target).copied().filter(|known| known.is_in == *is_in);
            let known =
                same.unwrap_or(OwnDecision { is_in: *is_in, since: now, is_reported: false });
            let is_due = !known.is_reported && now.saturating_since(known.since) >= DECISION_DELAY;
            changed.extend(is_due.then_some((target, *is_in)));
            self.decided.insert(
                target.clone(),
                OwnDecision { is_reported: known.is_reported || is_due, ..known },
            );
        }
        let kind = |is_in| if is_in { EventKind::ServerTakenIn } else { EventKind::ServerLeftOut };
        let done = |is_in, object: &str| {
            if is_in {
                format!("put {object} back in rotation locally")
            } else {
                format!("took {object} out of rotation locally")
            }
        };
        let more = changed.split_off(changed.len().min(MAX_SERVER_EVENTS));
        let mut events = Vec::new();
        for (target, is_in) in changed {
            let why = report.decisions.find(target).map_or_default(|decision| decision.why());
            let text = format!("{} {}: {why}", self.me, done(is_in, "it"));
            events.push(self.event(unix_ms, kind(is_in), &target.to_string(), &text));
        }
        for of in [false, true] {
            let count = more.iter().filter(|(_, is_in)| *is_in == of).count();
            let text = format!("{} {} at the same time", self.me, done(of, "them"));
            events.extend(
                (count > 0).then(|| {
                    self.event(unix_ms, kind(of), &format!("{count} more servers"), &text)
                }),
            );
        }
        events
    }

    /// Returns the time until there is an event, if nothing else changes.
    pub fn next_due(&self, now: BootInstant) -> Option<Duration> {
        let pending = self.decided.values().filter(|known| !known.is_reported);
        let decisions = pending.map(|known| known.since + DECISION_DELAY);
        decisions
            .chain(self.faults.values().flatten().copied())
            .min()
            .map(|at| at.saturating_since(now))
    }

    /// Reports drift that the reconciler reverted.
    pub fn drift_repeats(
        &mut self,
        drifted: &[Drift],
        now: BootInstant,
        unix_ms: u64,
    ) -> Vec<Event> {
        let fresh: Vec<&Drift> = drifted.iter().filter(|drift| drift.last > self.drifted).collect();
        self.drifted = fresh.iter().map(|drift| drift.last).max().unwrap_or(self.drifted);
        fresh
            .into_iter()
            .filter_map(|drift| self.on_revert(&drift.step, &drift.found, now, unix_ms))
            .collect()
    }

    /// Reports that `step` reverted an outside change, which had left `found`. Repeats are reported
    /// once a minute, with a count.
    pub fn on_revert(
        &mut self,
        step: &str,
        found: &str,
        now: BootInstant,
        unix_ms: u64,
    ) -> Option<Event> {
        let times = self.drift_repeats.due(&(), &format!("{step} {found}"), now)?;
        let repeats = if times > 1 { format!(" {times} times") } else { String::new() };
        let text = format!(
            "reverted another program's change to the kernel{repeats} (found {found}): {step}"
        );
        let me = self.me.clone();
        Some(self.event(unix_ms, EventKind::DriftPutBack, me.as_str(), &text))
    }

    /// Reports this node's election. `term` is set while it is the leader and has quorum.
    pub fn on_leadership(&mut self, term: Option<u64>, unix_ms: u64) -> Option<Event> {
        let term = term.filter(|term| *term > self.term)?;
        self.term = term;
        let text = format!("became Raft leader in term {term}");
        let id = format!("leader/{term}");
        Some(Event::new(id, unix_ms, &self.me, EventKind::LeaderElected, self.me.as_str(), &text))
    }
}

/// Returns the reason why a director does not hold a group, if known.
fn not_holding_reason(node: &NodeView, vip: &VipName) -> Option<String> {
    if !node.live {
        return Some("unreachable".to_owned());
    }
    let blocker = node.hold_blockers.get(vip).map(|why| why.to_string());
    blocker.or_else(|| {
        node.degraded.get(vip).map(|degraded| format!("degraded: {}", degraded.reason()))
    })
}

#[cfg(test)]
mod tests;
