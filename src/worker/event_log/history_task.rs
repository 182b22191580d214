//! Collects the event history from all reachable members.

use crate::{
    machine::Machine,
    verify::{MachineQuery, MachineResponse},
};
use lvs_cluster::raft::RaftNode;
use lvs_events::{EventHistory, EventQuery, ProgressByReceiver};
use lvs_model::{Level, NodeName};
use std::collections::BTreeMap;

/// Maximum number of events requested from all members together.
const MAX_EVENTS: u32 = 50_000;
/// Minimum number of events requested from each member.
const MIN_EVENTS_PER_NODE: u32 = 500;
/// Nodes that support this level understand [`MachineQuery::EventsAsJson`].
const EVENTS_AS_JSON: Level = Level(3);

/// Returns the events that reachable members recorded since `since_unix_ms`, and each responding
/// member's notification progress.
pub async fn history(
    machine: &Machine,
    raft: &RaftNode,
    since_unix_ms: u64,
) -> (EventHistory, BTreeMap<NodeName, ProgressByReceiver>) {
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
    let (mut records, mut progress) = (Vec::new(), BTreeMap::new());
    for (node, answer) in newer.into_iter().chain(older) {
        let events = answer.and_then(MachineResponse::events).map(|(events, handed_over)| {
            progress.insert(node.clone(), handed_over);
            events
        });
        records.push((node, events));
    }
    records.extend(unreachable.into_keys().map(|node| (node, Err("unreachable".to_owned()))));
    (EventHistory::merge_responses(records, limit), progress)
}
