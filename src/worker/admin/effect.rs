//! Asks the directors for the traffic that a change would end.

use super::{live_tables::live_tables, traffic_effect};
use crate::lifecycle::member::Member;
use lvs_api::TrafficEffect;
use lvs_base::tasks::blocking;
use lvs_kernel::{Connection, Listing, WantedConnections};
use lvs_model::{NodeName, state::ClusterState};
use lvs_queries::{MachineQuery, MachineResponse};
use lvs_status::removed;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// The wait for the directors' counters. A slow director must not hold up an urgent change.
pub(super) const COUNT_TIMEOUT: Duration = Duration::from_millis(1500);
/// A service with more entries than this has clients. Fewer may all come from probes.
const MAX_PROBE_ENTRIES: u64 = 4096;

/// The effect on clients of going from one state to the other.
pub(super) async fn effect_between(
    member: &Member,
    (before, after): (Arc<ClusterState>, Arc<ClusterState>),
    drain: Option<Duration>,
) -> TrafficEffect {
    let mut effect = measured_effect(member, (&before, &after), drain).await;
    traffic_effect::add_addresses(&mut effect, &before.rules, &after.rules);
    effect
}

async fn measured_effect(
    member: &Member,
    (before, after): (&Arc<ClusterState>, &Arc<ClusterState>),
    drain: Option<Duration>,
) -> TrafficEffect {
    let compare = |tables: Vec<Listing>| {
        let before = before.clone();
        let after = after.clone();
        let view = member.view();
        blocking(move || removed(&before, &after, &view, &tables))
    };
    let uncounted = compare(Vec::new()).await;
    if uncounted.is_empty() {
        return TrafficEffect { connections_ended: Some(0), ..TrafficEffect::default() };
    }
    let Some(tables) = from_directors(member, MachineQuery::Ipvs, MachineResponse::ipvs).await
    else {
        return traffic_effect::uncounted(after, drain, &uncounted);
    };
    let tables = tables.into_iter().filter_map(|(node, table)| Some((node, table?))).collect();
    let found = compare(live_tables(before, &member.view(), tables)).await;
    let is_unclear = found.iter().any(|one| {
        traffic_effect::stops_service(one)
            && one.open == 0
            && (1..=MAX_PROBE_ENTRIES).contains(&one.entries)
    });
    let connections = if is_unclear { all_connections(member).await } else { None };
    traffic_effect::counted(after, drain, &found, connections.as_deref())
}

/// The directors' connection tables, unless they are too large to list.
async fn all_connections(member: &Member) -> Option<Vec<Connection>> {
    let query = MachineQuery::IpvsState(WantedConnections::All);
    let states = from_directors(member, query, MachineResponse::ipvs_state).await?;
    let is_complete = states.iter().all(|(_, state)| !state.has_more);
    is_complete.then(|| states.into_iter().flat_map(|(_, state)| state.connections).collect())
}

/// The answers of all reachable directors, or `None` if one is missing.
async fn from_directors<T>(
    member: &Member,
    query: MachineQuery,
    read: fn(MachineResponse) -> Result<T, String>,
) -> Option<Vec<(NodeName, T)>> {
    let (answers, _) = timeout(COUNT_TIMEOUT, member.query_directors(query)).await.ok()?;
    answers.into_iter().map(|(node, answer)| Some((node, answer.and_then(read).ok()?))).collect()
}
