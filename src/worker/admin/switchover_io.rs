//! Carries out switchovers: asks the holders to hand over, and waits for confirmation.

use super::switchover::{ManualMove, moves, successor};
use crate::lifecycle::member::Member;
use futures_util::future::join_all;
use lvs_api::{
    AdminError, MovedConnections, MovedGroup, NextHolder, SwitchoverRequest, SwitchoverResponse,
};
use lvs_cluster::gossip::ClusterView;
use lvs_events::EventQuery;
use lvs_handover::{MoveVip, VipMoved, vrrp_delay};
use lvs_model::{
    GroupMode, Holding, NodeName, SyncMode, VipName,
    bgp::{Evidence, Route},
};
use lvs_queries::{MachineQuery, MachineResponse, OpenConnections};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    slice,
    time::Duration,
};
use tokio::time::{Instant, timeout, timeout_at};

/// A change of holder takes a few gossip rounds to arrive.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// After a holder reports a failure, watch the target for this long: groups in a VRRP sync group
/// move with the first of them.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Routers normally follow a new route within a second.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(5);

/// A handover that fails later than this has timed out.
const REFUSED_WITHIN: Duration = Duration::from_secs(10);
/// The wait for the holder's units to stop, which must end before the request's own deadline.
const UNITS_STOP_TIMEOUT: Duration = Duration::from_secs(55);

pub async fn switch_over(
    member: &Member,
    request: SwitchoverRequest,
) -> Result<SwitchoverResponse, AdminError> {
    let SwitchoverRequest { group, to, force } = request;
    let moves = member
        .with_status_input(None, |sources| moves(sources, group.as_ref(), to.as_ref(), force))?;
    Ok(SwitchoverResponse { moves: carry_out(member, moves).await? })
}

/// Copies the groups' connections, then moves the groups in turn, stopping at the first failure.
/// Connections are counted concurrently, and no move waits for that.
pub async fn carry_out(
    member: &Member,
    moves: Vec<ManualMove>,
) -> Result<Vec<MovedGroup>, AdminError> {
    prepare(member, &moves).await;
    let counting = async { Ok::<_, AdminError>(open_connections(member, &moves).await) };
    let (mut moved, open) = tokio::try_join!(move_all(member, &moves), counting)?;
    for moved in moved.iter_mut().filter(|moved| moved.to.as_ref() != Some(&moved.from)) {
        moved.connections = moved
            .to
            .as_ref()
            .and_then(|to| connections(&open, &moved.group, (&moved.from, to), true));
    }
    confirm(member, &mut moved).await;
    confirm_routes(member, &moved).await?;
    Ok(moved)
}

/// Waits until the traffic of routed groups has followed their leases.
async fn confirm_routes(member: &Member, moved: &[MovedGroup]) -> Result<(), AdminError> {
    let mut views = member.views();
    let until = Instant::now() + ROUTE_TIMEOUT;
    for MovedGroup { group, from, to, .. } in moved {
        let is_routed = member.state().rules.mode_of(group) == GroupMode::Routed;
        let Some(to) = to.as_ref().filter(|to| is_routed && *to != from) else { continue };
        let followed = views.wait_for(|view| has_traffic_moved(view, group, from, to));
        if timeout_at(until, followed).await.is_err() {
            return Err(AdminError::Refused(format!(
                "clients of VIP group {group} do not reach {to}, although it has taken the lease: \
                 {from} keeps a last-resort route for them; see `lvs-agent health`, or move back \
                 with `lvs-agent switchover {group} --to {from}`"
            )));
        }
    }
    Ok(())
}

/// Packets reach the new holder, or it has a route and the former one has seen them stop.
fn has_traffic_moved(view: &ClusterView, group: &VipName, from: &NodeName, to: &NodeName) -> bool {
    let of = |node| view.nodes.get(node).filter(|peer| peer.live)?.announcements.get(group);
    let has_left = of(from).is_none_or(|own| own.route == Route::Withdrawn && !own.is_draining);
    of(to).is_some_and(|new| {
        new.offers(Route::Announced) && (new.evidence == Evidence::Received || has_left)
    })
}

/// One copy for all groups that move between the same two directors.
async fn prepare(member: &Member, moves: &[ManualMove]) {
    let mut pairs = BTreeMap::<(&NodeName, &NodeName), BTreeSet<VipName>>::new();
    for ManualMove { group, from, to } in moves {
        if let Some(to) = to.as_ref().filter(|to| *to != from) {
            pairs.entry((from, to)).or_default().insert(group.clone());
        }
    }
    join_all(
        pairs.into_iter().map(|((from, to), groups)| member.handovers().prepare(from, to, groups)),
    )
    .await;
}

/// The director to which a group would move now, and the effect on its connections.
pub async fn next_holder(member: &Member, group: &VipName) -> Option<NextHolder> {
    let next = member.with_status_input(None, |sources| successor(sources, group))?;
    let open = open_connections(member, slice::from_ref(&next)).await;
    let to = next.to?;
    let state = member.state();
    let are_synced = match state.sync_mode() {
        SyncMode::Off => false,
        SyncMode::Multicast(_) => true,
        // A real server keeps relayed entries out of IPVS until it takes over.
        SyncMode::Relay => !state.groups_served_by(&to).contains(group),
    };
    Some(NextHolder {
        connections: connections(&open, group, (&next.from, &to), are_synced)?,
        node: to,
    })
}

async fn move_all(member: &Member, moves: &[ManualMove]) -> Result<Vec<MovedGroup>, AdminError> {
    let mut moved = Vec::new();
    for ManualMove { group, from, to } in moves.iter().cloned() {
        let handed_over = match &to {
            Some(to) if *to == from => Ok((None, None)),
            Some(to) => hand_over(member, &group, &from, to).await.map(|gap| (gap, None)),
            None => yield_to_router(member, &group, &from)
                .await
                .map(|(gap, router)| (gap, Some(router))),
        };
        match handed_over {
            Ok((gap, router)) => {
                let outage_us = gap.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
                let has_seen_it = outage_us.is_some() || router.is_some();
                let confirmed_by = has_seen_it.then(|| from.clone()).into_iter().collect();
                moved.push(MovedGroup {
                    group,
                    from,
                    to,
                    router,
                    outage_us,
                    confirmed_by,
                    connections: None,
                });
            }
            Err(why) => {
                let before = moved.iter().map(|MovedGroup { group, to, .. }| match to {
                    Some(to) => format!("{group} to {to}"),
                    None => group.to_string(),
                });
                let before: Vec<String> = before.collect();
                let before = if before.is_empty() {
                    String::new()
                } else {
                    format!(" (already moved: {})", before.join(", "))
                };
                let to = to.as_ref().map_or("another VRRP router", NodeName::as_str);
                let message =
                    format!("cannot move VIP group {group} from {from} to {to}: {why}{before}");
                let has_quorum = member.has_quorum();
                return Err(if has_quorum {
                    AdminError::Refused(message)
                } else {
                    AdminError::NoQuorum(message)
                });
            }
        }
    }
    Ok(moved)
}

/// The open connections on the directors involved in the moves.
type OpenByDirector = BTreeMap<NodeName, BTreeMap<VipName, OpenConnections>>;

async fn open_connections(member: &Member, moves: &[ManualMove]) -> OpenByDirector {
    // A non-member router cannot be queried.
    let between = moves
        .iter()
        .filter_map(|ManualMove { from, to, .. }| Some((from, to.as_ref()?)))
        .filter(|(from, to)| from != to);
    let directors: BTreeSet<&NodeName> = between.flat_map(|(from, to)| [from, to]).collect();
    let queries = directors
        .into_iter()
        .map(|node| member.query_machines(Some(node.clone()), MachineQuery::OpenConnections));
    let mut open = OpenByDirector::new();
    for (node, answer) in join_all(queries).await.into_iter().flatten().flatten() {
        match answer.and_then(MachineResponse::open_connections) {
            Ok(of_node) => drop(open.insert(node, of_node)),
            Err(why) => tracing::info!(%node, why, "cannot count open connections"),
        }
    }
    open
}

/// The effect of a move on a group's connections. The flag is true if `to` has received them, by
/// sync or by a copy.
fn connections(
    open: &OpenByDirector,
    group: &VipName,
    (from, to): (&NodeName, &NodeName),
    are_synced: bool,
) -> Option<MovedConnections> {
    let of = |node: &NodeName| open.get(node)?.get(group);
    let here = of(from)?;
    let known = if are_synced { Some(here.known_by(of(to)?)?) } else { None };
    let estimated = are_synced && (here.is_sampled() || of(to)?.is_sampled());
    Some(MovedConnections { open: here.open, known, estimated, opening: here.opening })
}

async fn hand_over(
    member: &Member,
    group: &VipName,
    from: &NodeName,
    to: &NodeName,
) -> Result<Option<Duration>, String> {
    let state = member.state();
    let id = |name: &NodeName| {
        state
            .nodes
            .get(name)
            .map(|node| node.id)
            .ok_or_else(|| format!("{name} is no longer a member"))
    };
    let request = MoveVip { group: group.clone(), to: id(to)?, by_hand: true };
    // A lease needs the successor's answer anyway. VRRP would yield to a director that only sends.
    if state.rules.vips.get(group).is_some_and(|group| group.vrrp.is_some()) {
        ping(member, to).await.map_err(|why| format!("{to} does not respond ({why})"))?;
    }
    let asked_at = Instant::now();
    let gap = match member.hand_over(from, id(from)?, request).await {
        Ok(VipMoved { gap }) => gap,
        // If the connection breaks before the response, the request is retried, and the holder
        // replies that it no longer holds the group. The same happens for a group that moved along
        // with its VRRP sync group, perhaps to a non-member.
        Err(why) => {
            if asked_at.elapsed() > REFUSED_WITHIN {
                wait_for_units(member, group, from, asked_at + UNITS_STOP_TIMEOUT).await?;
            }
            if !has_taken(member, group, to).await
                && non_member_master(from, group, &member.view()).is_none()
            {
                return Err(why);
            }
            None
        }
    };
    tracing::info!(vip = %group, %from, %to, "administrator moved a VIP group");
    Ok(gap)
}

/// Waits while the holder is stopping the group's `[[resource]]` units.
async fn wait_for_units(
    member: &Member,
    group: &VipName,
    from: &NodeName,
    until: Instant,
) -> Result<(), String> {
    let is_stopping = |view: &ClusterView| {
        let info =
            view.nodes.get(from).filter(|node| node.live).and_then(|node| node.info.as_ref());
        view.holds(from, group)
            && info.is_some_and(|info| info.unstarted_units.iter().any(|vip| vip.matches(group)))
    };
    let mut views = member.views();
    let stopped = timeout_at(until, views.wait_for(|view| !is_stopping(view))).await.map(drop);
    stopped.map_err(|_| "its units are still stopping, and it moves once they have".to_owned())
}

/// Sends a query that is answered at once.
async fn ping(member: &Member, node: &NodeName) -> Result<(), String> {
    let nothing =
        MachineQuery::EventsAsJson(EventQuery { since_unix_ms: u64::MAX, ..EventQuery::ALL });
    let answers = member.query_machines(Some(node.clone()), nothing).await;
    answers.map_err(|error| error.to_string())?.into_iter().try_for_each(|(_, of)| of.map(drop))
}

/// Makes the holder yield to a non-member VRRP router. Returns the measured gap, if any, and the
/// router's address.
async fn yield_to_router(
    member: &Member,
    group: &VipName,
    from: &NodeName,
) -> Result<(Option<Duration>, IpAddr), String> {
    let id = member
        .state()
        .nodes
        .get(from)
        .map(|node| node.id)
        .ok_or_else(|| format!("{from} is no longer a member"))?;
    let request = MoveVip { group: group.clone(), to: id, by_hand: true };
    let handed_over = member.hand_over(from, id, request).await;
    // A sync group moves with its first group, so the holder may have nothing left to hand over.
    let mut view = member.views();
    let time_limit = CONFIRM_TIMEOUT + delay(member, group);
    let followed = async {
        let seen = view.wait_for(|view| master_seen_by(from, group, view).is_some()).await;
        seen.ok().and_then(|view| master_seen_by(from, group, &view))
    };
    let router = timeout(time_limit, followed).await.ok().flatten();
    match (handed_over, router) {
        (handed_over, Some(router)) => {
            tracing::info!(
                vip = %group,
                %from,
                %router,
                "administrator released a VIP group to a non-member VRRP router"
            );
            Ok((handed_over.ok().and_then(|moved| moved.gap), router))
        }
        (Ok(_), None) => Err(format!(
            "no router took over; {from} becomes MASTER again after three silent intervals"
        )),
        (Err(why), None) => Err(why),
    }
}

/// The VRRP MASTER that a director sees.
fn master_seen_by(director: &NodeName, group: &VipName, view: &ClusterView) -> Option<IpAddr> {
    match view.nodes.get(director)?.holding.get(group)? {
        Holding::Backup { master, .. } => *master,
        Holding::Held { .. }
        | Holding::Fallback { .. }
        | Holding::Master { .. }
        | Holding::NotHeld => None,
    }
}

/// The non-member router that is now MASTER of a group, as its former holder sees it.
fn non_member_master(former: &NodeName, group: &VipName, view: &ClusterView) -> Option<IpAddr> {
    master_seen_by(former, group, view).filter(|_| !view.is_held_by_another(former, group))
}

async fn has_taken(member: &Member, group: &VipName, to: &NodeName) -> bool {
    let mut view = member.views();
    let taken = async { view.wait_for(|view| view.holds(to, group)).await.is_ok() };
    timeout(TAKEOVER_TIMEOUT + delay(member, group), taken).await.unwrap_or(false)
}

fn delay(member: &Member, group: &VipName) -> Duration {
    member.state().rules.vips.get(group).map_or(Duration::ZERO, vrrp_delay)
}

/// Waits until gossip shows the new holders and no longer the former ones. Under VRRP a non-member
/// router may have won instead.
async fn confirm(member: &Member, moved: &mut [MovedGroup]) {
    let delay = moved.iter().map(|moved| delay(member, &moved.group)).max().unwrap_or_default();
    let mut view = member.views();
    let until = Instant::now() + CONFIRM_TIMEOUT + delay;
    for MovedGroup { group, from, to: taken_by, router, confirmed_by, connections, .. } in moved {
        let group = &*group;
        let from = &*from;
        let Some(to) = taken_by.clone() else { continue };
        let is_known = timeout_at(
            until,
            view.wait_for(|view| {
                view.holds(&to, group) && (*from == to || !view.holds(from, group))
            }),
        );
        if matches!(is_known.await, Ok(Ok(_))) {
            confirmed_by.push(to);
            continue;
        }
        if let Some(non_member) = non_member_master(from, group, &member.view()) {
            // The intended successor's connection count is irrelevant now.
            *taken_by = None;
            *router = Some(non_member);
            *confirmed_by = vec![from.clone()];
            *connections = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;

    #[test]
    fn detects_non_member_master_after_a_move() {
        let web: VipName = "web".parse().unwrap();
        let d1: NodeName = "d1".parse().unwrap();
        let d2: NodeName = "d2".parse().unwrap();
        let is = |holding| NodeView {
            live: true,
            holding: [(web.clone(), holding)].into(),
            ..NodeView::default()
        };
        let after = |of_d1, of_d2| {
            let view =
                ClusterView { nodes: [(d1.clone(), is(of_d1)), (d2.clone(), is(of_d2))].into() };
            non_member_master(&d1, &web, &view)
        };
        let keepalived = IpAddr::from([10, 0, 0, 9]);
        let backup = |master| Holding::Backup { priority: 100, master };
        let master = Holding::Master { since_unix_ms: 1, priority: 140, rivals: 0 };
        assert_eq!(after(backup(Some(keepalived)), backup(Some(keepalived))), Some(keepalived));
        assert_eq!(after(backup(Some([10, 0, 0, 12].into())), master), None, "d2 has it");
        assert_eq!([after(backup(None), backup(None)), after(master, backup(None))], [None; 2]);
    }
}
