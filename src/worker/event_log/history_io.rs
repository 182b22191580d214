//! Collects the event history from all reachable members.

use futures_util::StreamExt;
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_cluster::raft::RaftNode;
use lvs_events::{AlarmReport, EventQuery, Poll, PollResponse, Poller};
use lvs_model::NodeName;
use lvs_queries::{Machine, MachineQuery, MachineResponse};
use std::collections::BTreeMap;

/// Maximum number of events requested from all members together.
const MAX_EVENTS: u32 = 50_000;
/// Minimum number of events requested from each member.
const MIN_EVENTS_PER_NODE: u32 = 500;

/// Asks the reachable members for the events that they recorded since `since_unix_ms`.
pub async fn history(machine: &Machine, raft: &RaftNode, since_unix_ms: u64) -> Poll {
    let state = machine.state.borrow().clone();
    let view = machine.view.borrow().clone();
    let is_reachable =
        |name: &NodeName| *name == machine.me || view.nodes.get(name).is_some_and(|node| node.live);
    let members = state.nodes.values().map(|record| (record.name.clone(), record.id));
    let (reachable, unreachable): (BTreeMap<_, _>, BTreeMap<_, _>) =
        members.partition(|(name, _)| is_reachable(name));
    let limit = (MAX_EVENTS / u32::try_from(reachable.len()).unwrap_or(u32::MAX).max(1))
        .max(MIN_EVENTS_PER_NODE);
    let query = EventQuery { since_unix_ms, most: limit };
    let poller =
        || Poller { me: &machine.me, state: &state, unix_ms: unix_ms(BootClock.unix_now()) };
    let responses = machine.responses(raft, reachable, MachineQuery::EventsAsJson(query));
    let responses = responses.map(|(node, answer)| {
        let response = answer.and_then(read).map(|response| poller().restrict(&node, response));
        (node, response)
    });
    let responses: Vec<_> = responses.collect().await;
    let unreachable = unreachable.into_keys().map(|node| (node, Err("unreachable".to_owned())));
    poller().merge(responses.into_iter().chain(unreachable), limit)
}

fn read(response: MachineResponse) -> Result<PollResponse, String> {
    let alarms = alarm_report(&response);
    response.events().map(|(events, progress)| PollResponse { events, progress, alarms })
}

fn alarm_report(response: &MachineResponse) -> AlarmReport {
    let MachineResponse::EventsAsJson(entries, _) = response else { return AlarmReport::default() };
    entries.last().and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}
