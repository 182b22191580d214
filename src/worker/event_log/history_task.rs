//! Collects the event history from all reachable members.

use crate::{
    machine::Machine,
    verify::{MachineQuery, MachineResponse},
};
use lvs_cluster::raft::RaftNode;
use lvs_events::{AlarmReport, EventHistory, EventQuery, ProgressByReceiver};
use lvs_model::{Level, NodeName};
use std::collections::BTreeMap;

/// Maximum number of events requested from all members together.
const MAX_EVENTS: u32 = 50_000;
/// Minimum number of events requested from each member.
const MIN_EVENTS_PER_NODE: u32 = 500;
/// Nodes that support this level understand [`MachineQuery::EventsAsJson`].
const EVENTS_AS_JSON: Level = Level(3);

/// The responses of the reachable members.
pub struct Responses {
    pub history: EventHistory,
    pub progress: BTreeMap<NodeName, ProgressByReceiver>,
    pub alarms: BTreeMap<NodeName, AlarmReport>,
}

/// Asks the reachable members for the events that they recorded since `since_unix_ms`.
pub async fn history(machine: &Machine, raft: &RaftNode, since_unix_ms: u64) -> Responses {
    let (state, view) = (machine.state.borrow().clone(), machine.view.borrow().clone());
    let is_reachable =
        |name: &NodeName| *name == machine.me || view.nodes.get(name).is_some_and(|node| node.live);
    let members = state.nodes.values().map(|record| (record.name.clone(), record.id));
    let (reachable, unreachable): (BTreeMap<_, _>, BTreeMap<_, _>) =
        members.partition(|(name, _)| is_reachable(name));
    let limit = (MAX_EVENTS / u32::try_from(reachable.len()).unwrap_or(u32::MAX).max(1))
        .max(MIN_EVENTS_PER_NODE);
    let query = EventQuery { since_unix_ms, most: limit };
    let max_level = |name: &NodeName| Some(view.nodes.get(name)?.info.as_ref()?.build.max_level);
    let (newer, older) = reachable
        .into_iter()
        .partition(|(name, _)| *name == machine.me || max_level(name) >= Some(EVENTS_AS_JSON));
    let (newer, older) = tokio::join!(
        machine.query(raft, newer, MachineQuery::EventsAsJson(query)),
        machine.query(raft, older, MachineQuery::Events(query))
    );
    let (mut records, mut progress, mut alarms) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for (node, answer) in newer.into_iter().chain(older) {
        alarms.extend(answer.as_ref().ok().map(|answer| (node.clone(), alarm_report(answer))));
        let events = answer.and_then(MachineResponse::events).map(|(events, handed_over)| {
            progress.insert(node.clone(), handed_over);
            events
        });
        records.push((node, events));
    }
    records.extend(unreachable.into_keys().map(|node| (node, Err("unreachable".to_owned()))));
    let mut history = EventHistory::merge_responses(records, limit);
    history.hide_early_ends(alarms.values().map(|report| &report.seen));
    Responses { history, progress, alarms }
}

/// The report is empty if the node runs an earlier release.
fn alarm_report(response: &MachineResponse) -> AlarmReport {
    let MachineResponse::EventsAsJson(entries, _) = response else { return AlarmReport::default() };
    entries.last().and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}
