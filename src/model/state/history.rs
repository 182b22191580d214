//! Derives events from applied commands. Every node derives the same events.

mod losses;

use super::{
    ClusterState, RuleSet, Target, Verdict, VerdictReason,
    change_summary::summarise_change,
    command::{Command, Joining, VerdictChange},
    revisions::{ChangeNote, ChangeSource, Revise},
};
use crate::{
    DurationText, Event, EventKind, Labels, Maintenance, MaintenanceChange, NodeName, NodeRecord,
    ServerSelector, ServiceName, describe_labels, shared::Shared,
};
use losses::Losses;
use lvs_base::clock::unix_ms;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Maximum individual server events per log entry. A dead switch can take down thousands of
/// servers.
const MAX_SERVER_EVENTS: usize = 50;
/// Maximum service quorum events per log entry.
const MAX_SERVICE_EVENTS: usize = 40;

/// Where and when a command was issued.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Origin {
    pub node: NodeName,
    /// When the leader accepted it, in Unix milliseconds. For display only.
    pub unix_ms: u64,
}

impl Origin {
    /// `now` is Unix time.
    pub fn new(node: &NodeName, now: Duration) -> Self {
        Self { node: node.clone(), unix_ms: unix_ms(now) }
    }
}

/// The part of the state captured before a command, to work out what it changed.
pub struct EventBaseline<'a> {
    command: &'a Command,
    captured: Captured,
    reason: Option<&'a str>,
    losses: Option<Losses<'a>>,
    without_quorum: Shared<BTreeSet<ServiceName>>,
}

enum Captured {
    Nothing,
    /// The old configuration and its revision.
    Rules(Shared<RuleSet>, u64),
    /// True if the revision awaited confirmation.
    Unconfirmed(bool),
    /// The previous health of each target, in command order.
    Verdicts(Vec<Option<ServerHealth>>),
    Maintenance(Shared<BTreeMap<Target, Maintenance>>),
    /// True if the node was already in maintenance.
    NodeMaintenance(bool),
    Node(Option<NodeRecord>),
    Labels(BTreeMap<NodeName, Labels>),
}

impl<'a> EventBaseline<'a> {
    /// Call this before applying `command` to `state`, with its [plain](Command::plain) form.
    pub fn capture(state: &ClusterState, command: &'a Command) -> Self {
        let node = |name: &NodeName| Captured::Node(state.nodes.get(name).cloned());
        let captured = match command {
            Command::Apply { .. } | Command::Edit { .. } | Command::Revise(_) => {
                Captured::Rules(state.rules.clone(), state.revision)
            }
            Command::Confirm { .. } => Captured::Unconfirmed(state.revisions.unconfirmed.is_some()),
            Command::Verdicts(changes) => {
                let verdict = |change: &VerdictChange| {
                    state
                        .verdicts
                        .get(&change.target)
                        .map(|(verdict, why)| ServerHealth::from_verdict(*verdict, why))
                };
                Captured::Verdicts(changes.iter().map(verdict).collect())
            }
            Command::Maintenance { .. } | Command::MaintenanceOfSeveral { .. } => {
                Captured::Maintenance(state.maintenance.clone())
            }
            Command::NodeLabels { .. } => Captured::Labels(state.labels.clone()),
            Command::NodeMaintenance { name, .. } => {
                Captured::NodeMaintenance(state.is_in_maintenance(name))
            }
            Command::NodeJoined(Joining { name, .. })
            | Command::NodeRoles { name, .. }
            | Command::NodeLeft(name)
            | Command::ServerExpired(name)
            | Command::NodeRemoved(name) => node(name),
            Command::Init { .. }
            | Command::Security(_)
            | Command::RaiseLevel(_)
            | Command::SetTiming(_)
            | Command::FileRecorded { .. }
            | Command::Guarded(_)
            | Command::DrainsCut(_)
            | Command::DrainsEnded { .. } => Captured::Nothing,
        };
        let losses = Losses::capture(state, command);
        Self {
            command,
            captured,
            reason: None,
            losses,
            without_quorum: state.without_quorum.clone(),
        }
    }

    /// Adds the operator's reason, which only the `written` form of the command has.
    pub fn with_reason_of(mut self, written: &'a Command) -> Self {
        if let Command::Guarded(guarded) = written {
            self.reason = guarded.claim.as_ref().and_then(|claim| claim.reason.as_deref());
        }
        self
    }

    /// The events for the command. `state` is the state after it, and `index` its log index.
    pub fn events(self, state: &ClusterState, index: u64, origin: &Origin) -> Vec<Event> {
        let mut entries: Vec<(EventKind, String, String)> = match (self.command, self.captured) {
            (Command::Apply { .. } | Command::Edit { .. }, Captured::Rules(old, revision))
                if state.revision != revision =>
            {
                let text =
                    format!("applied on {}: {}", origin.node, summarise_change(&old, &state.rules));
                vec![(EventKind::RulesApplied, format!("revision {}", state.revision), text)]
            }
            (Command::Revise(revise), Captured::Rules(old, revision))
                if state.revision != revision =>
            {
                let subject = format!("revision {}", state.revision);
                let newest = state.revisions.iter().next_back();
                let summary = newest.map(|newest| newest.describe(&old, &state.rules));
                let text = revision_text(revise, &summary.unwrap_or_default());
                let relabelled = newest.into_iter().flat_map(|newest| newest.labels.nodes());
                let mut entries = vec![(EventKind::RulesApplied, subject, text)];
                entries.extend(label_events(state, relabelled, &origin.node));
                entries
            }
            (Command::Confirm { revision }, Captured::Unconfirmed(true)) => {
                let text = format!("confirmed on {}", origin.node);
                vec![(EventKind::RulesConfirmed, format!("revision {revision}"), text)]
            }
            (Command::Verdicts(changes), Captured::Verdicts(before)) => {
                verdicts(state, changes, &before)
            }
            (Command::Maintenance { of, change, .. }, Captured::Maintenance(before))
                if state.maintenance != before =>
            {
                vec![(
                    EventKind::ServerMaintained,
                    of.to_string(),
                    maintenance_text(state, of, *change, &origin.node),
                )]
            }
            (Command::MaintenanceOfSeveral { of, change, .. }, Captured::Maintenance(before)) => {
                let is_changed =
                    |target: Target| state.maintenance.get(&target) != before.get(&target);
                let changed = of.iter().filter(|of| state.rules.select(of).any(is_changed));
                let event = |of: &ServerSelector| {
                    let text = maintenance_text(state, of, *change, &origin.node);
                    (EventKind::ServerMaintained, of.to_string(), text)
                };
                changed.take(MAX_SERVER_EVENTS).map(event).collect()
            }
            (Command::NodeLabels { names, .. }, Captured::Labels(before)) => {
                let changed =
                    names.iter().filter(|name| state.labels.get(*name) != before.get(*name));
                label_events(state, changed, &origin.node)
            }
            (Command::NodeMaintenance { name, on, .. }, Captured::NodeMaintenance(before))
                if *on != before =>
            {
                let text = if *on {
                    "entered maintenance: it holds no VIPs and gets no new connections"
                } else {
                    "is back in service"
                };
                vec![(
                    EventKind::NodeMaintained,
                    name.to_string(),
                    format!("{text} (requested on {})", origin.node),
                )]
            }
            (
                Command::NodeJoined(Joining { name, .. }) | Command::NodeRoles { name, .. },
                Captured::Node(before),
            ) => state
                .nodes
                .get(name)
                .and_then(|now| member_event(before.as_ref(), now))
                .into_iter()
                .collect(),
            (Command::NodeLeft(name), Captured::Node(Some(_))) => {
                vec![(EventKind::NodeLeft, name.to_string(), "has left the cluster".to_owned())]
            }
            (Command::NodeRemoved(name), Captured::Node(Some(_))) => {
                vec![(
                    EventKind::NodeRemoved,
                    name.to_string(),
                    format!("was removed by an administrator on {}", origin.node),
                )]
            }
            (Command::ServerExpired(name), Captured::Node(Some(_))) => {
                let text = "was removed: it was unreachable for longer than `remove_servers_after`";
                vec![(EventKind::NodeRemoved, name.to_string(), text.to_owned())]
            }
            _ => Vec::new(),
        };
        if let Some(reason) = self.reason {
            for (_, _, text) in &mut entries {
                *text = format!("{text}; \"{reason}\"");
            }
        }
        if let Some(losses) = self.losses {
            losses.report(state, &mut entries);
        }
        entries.extend(quorum_events(state, &self.without_quorum));
        let event = |(number, (kind, subject, text)): (usize, (EventKind, String, String))| {
            // Zero padding makes IDs sort chronologically.
            Event::new(
                format!("log/{index:012}/{number:02}"),
                origin.unix_ms,
                &origin.node,
                kind,
                &subject,
                &text,
            )
        };
        entries.into_iter().enumerate().map(event).collect()
    }
}

fn label_events<'n>(
    state: &ClusterState,
    relabelled: impl Iterator<Item = &'n NodeName>,
    by: &NodeName,
) -> Vec<(EventKind, String, String)> {
    let event = |name: &NodeName| {
        let labels = state.labels.get(name).map(describe_labels);
        let labels = labels.map_or("no labels".to_owned(), |all| format!("the labels {all}"));
        let text = format!("was given {labels} by an administrator on {by}");
        (EventKind::NodeChanged, name.to_string(), text)
    };
    relabelled.take(MAX_SERVER_EVENTS).map(event).collect()
}

fn revision_text(revise: &Revise, summary: &str) -> String {
    let ChangeNote { author, node, message, source } = &revise.note;
    let how = match source {
        ChangeSource::File | ChangeSource::Edit { .. } | ChangeSource::Labels { .. } => {
            String::new()
        }
        source => format!(" ({source})"),
    };
    let deadline = revise.confirm_within.map_or_else(String::new, |within| {
        format!("; rolls back in {} unless confirmed", DurationText(within))
    });
    let message = message.as_ref().map_or_else(String::new, |message| format!("; \"{message}\""));
    format!("by {author} on {node}{how}: {summary}{deadline}{message}")
}

/// The states of a server between which a change is an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ServerHealth {
    Up,
    Standby,
    Down,
}

impl ServerHealth {
    fn from_verdict(verdict: Verdict, why: &VerdictReason) -> Self {
        match verdict {
            Verdict::Up => Self::Up,
            Verdict::Down if why.is_standby() => Self::Standby,
            Verdict::Down => Self::Down,
        }
    }
}

/// A new server that is healthy produces no event. A standby is healthy, so that it opens no alert.
fn verdicts(
    state: &ClusterState,
    changes: &[VerdictChange],
    before: &[Option<ServerHealth>],
) -> Vec<(EventKind, String, String)> {
    let event = |(change, before): (&VerdictChange, &Option<ServerHealth>)| {
        state.verdicts.get(&change.target).filter(|(verdict, _)| *verdict == change.to)?;
        let now = ServerHealth::from_verdict(change.to, &change.why);
        let (kind, text) = match now {
            ServerHealth::Up => (EventKind::ServerUp, "is up"),
            ServerHealth::Standby => (EventKind::ServerUp, "is a standby"),
            ServerHealth::Down => (EventKind::ServerDown, "is down"),
        };
        let is_edge = before.map_or(now == ServerHealth::Down, |before| before != now);
        is_edge.then(|| (kind, change.target.to_string(), format!("{text} ({})", change.why)))
    };
    let mut entries: Vec<_> = changes.iter().zip(before).filter_map(event).collect();
    let more = entries.split_off(entries.len().min(MAX_SERVER_EVENTS));
    for kind in [EventKind::ServerDown, EventKind::ServerUp] {
        let count = more.iter().filter(|(of, ..)| *of == kind).count();
        let state_name = if kind == EventKind::ServerUp { "up" } else { "down" };
        entries.extend((count > 0).then(|| {
            (kind, format!("{count} more servers"), format!("are {state_name} at the same time"))
        }));
    }
    entries
}

fn quorum_events(
    state: &ClusterState,
    before: &Shared<BTreeSet<ServiceName>>,
) -> Vec<(EventKind, String, String)> {
    if state.without_quorum.is_same(before) {
        return Vec::new();
    }
    let differs = state
        .without_quorum
        .symmetric_difference(before)
        .filter_map(|name| state.rules.services.get(name));
    let entries = differs.filter_map(|service| {
        let is_lost = state.without_quorum.contains(&service.name);
        let kind = if is_lost { EventKind::ServiceShort } else { EventKind::ServiceRestored };
        Some((kind, service.name.to_string(), state.quorum_text(service)?))
    });
    entries.take(MAX_SERVICE_EVENTS).collect()
}

fn maintenance_text(
    state: &ClusterState,
    of: &ServerSelector,
    change: MaintenanceChange,
    by: &NodeName,
) -> String {
    let count = state.rules.select(of).count();
    let scope = if count > 1 { format!(", in {count} services") } else { String::new() };
    let done = match change {
        MaintenanceChange::Drain => "drained".to_owned(),
        MaintenanceChange::Disable => "disabled".to_owned(),
        MaintenanceChange::Enable => "enabled".to_owned(),
        MaintenanceChange::Weight(weight) => format!("set to weight {}", weight.0),
        MaintenanceChange::ResetWeight => "reset to its configured weight".to_owned(),
    };
    format!("{done} by an administrator on {by}{scope}")
}

fn member_event(
    before: Option<&NodeRecord>,
    now: &NodeRecord,
) -> Option<(EventKind, String, String)> {
    let subject = now.name.to_string();
    let Some(before) = before.filter(|before| before.id == now.id) else {
        let again = if before.is_some() { " again, with an empty disk" } else { "" };
        return Some((
            EventKind::NodeJoined,
            subject,
            format!("has joined{again}, as {} at {}", now.roles, now.addr),
        ));
    };
    let roles =
        (before.roles != now.roles).then(|| format!("is now {} (was {})", now.roles, before.roles));
    let moved =
        (before.addr != now.addr).then(|| format!("is now at {} (was {})", now.addr, before.addr));
    let zone = (before.zone != now.zone).then(|| "changed its zone".to_owned());
    let changed: Vec<String> = [roles, moved, zone].into_iter().flatten().collect();
    (!changed.is_empty()).then(|| (EventKind::NodeChanged, subject, changed.join("; ")))
}

#[cfg(test)]
mod tests;
