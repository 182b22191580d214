//! Moves VIP groups from director to director, as an administrator wants it: asks their holders, and waits until it is known.

use super::{
    member::Member,
    own_vips_task::{MoveVip, VipMoved, followed_within},
};
use crate::{
    api::{AdminError, MovedConnections, MovedGroup, NextHolder, SwitchoverAnswer, SwitchoverRequest},
    gossip::ClusterView,
    model::{Holding, NodeName, VipName},
    status::switchover::{MoveByHand, moves, successor},
    verify::{Answer, OpenConnections, Question},
};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    slice,
    time::Duration,
};
use tokio::time::{Instant, timeout, timeout_at};

/// News of who holds a VIP take a few rounds of gossip.
const KNOWN_WITHIN: Duration = Duration::from_secs(3);
/// Where a holder has said that it cannot hand over, the other one is looked at for so long. Groups that move together by VRRP go with the first of them.
const TAKEN_WITHIN: Duration = Duration::from_secs(1);

/// Does what an administrator has asked for, and says how it went.
pub async fn switch_over(member: &Member, request: SwitchoverRequest) -> Result<SwitchoverAnswer, AdminError> {
    let SwitchoverRequest { group, to, force } = request;
    let moves = member.look(None, |sources| moves(sources, group.as_ref(), to.as_ref(), force))?;
    Ok(SwitchoverAnswer { moves: carry_out(member, moves).await? })
}

/// Copies the groups' connections, then moves them in turn. Stops at the first that fails to move.
/// They are counted during the moves, none of which waits for that.
pub async fn carry_out(member: &Member, moves: Vec<MoveByHand>) -> Result<Vec<MovedGroup>, AdminError> {
    prepare(member, &moves).await;
    let counting = async { Ok::<_, AdminError>(open_connections(member, &moves).await) };
    let (mut moved, open) = tokio::try_join!(move_all(member, &moves), counting)?;
    for moved in moved.iter_mut().filter(|moved| moved.to.as_ref() != Some(&moved.from)) {
        moved.connections = moved.to.as_ref().and_then(|to| connections(&open, &moved.group, (&moved.from, to), true));
    }
    confirm(member, &mut moved).await;
    Ok(moved)
}

/// One copy for all groups that move between the same two directors.
async fn prepare(member: &Member, moves: &[MoveByHand]) {
    let mut pairs = BTreeMap::<(&NodeName, &NodeName), BTreeSet<VipName>>::new();
    for MoveByHand { group, from, to } in moves {
        if let Some(to) = to.as_ref().filter(|to| *to != from) {
            pairs.entry((from, to)).or_default().insert(group.clone());
        }
    }
    join_all(pairs.into_iter().map(|((from, to), groups)| member.handovers().prepare(from, to, groups))).await;
}

/// The director to which a group would go now, and what would become of its connections.
pub async fn next_holder(member: &Member, group: &VipName) -> Option<NextHolder> {
    let next = member.look(None, |sources| successor(sources, group))?;
    let open = open_connections(member, slice::from_ref(&next)).await;
    let (to, are_told) = (next.to?, member.state().rules.ipvs.sync.is_some());
    Some(NextHolder { connections: connections(&open, group, (&next.from, &to), are_told)?, node: to })
}

async fn move_all(member: &Member, moves: &[MoveByHand]) -> Result<Vec<MovedGroup>, AdminError> {
    let mut moved = Vec::new();
    for MoveByHand { group, from, to } in moves.iter().cloned() {
        let handed_over = match &to {
            Some(to) if *to == from => Ok((None, None)),
            Some(to) => hand_over(member, &group, &from, to).await.map(|nobody_had_it| (nobody_had_it, None)),
            None => give_way(member, &group, &from).await.map(|(nobody_had_it, router)| (nobody_had_it, Some(router))),
        };
        match handed_over {
            Ok((nobody_had_it, router)) => {
                let outage_us = nobody_had_it.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
                let has_seen_it = outage_us.is_some() || router.is_some();
                let confirmed_by = has_seen_it.then(|| from.clone()).into_iter().collect();
                moved.push(MovedGroup { group, from, to, router, outage_us, confirmed_by, connections: None });
            }
            Err(why) => {
                let before = moved.iter().map(|MovedGroup { group, to, .. }| match to {
                    Some(to) => format!("{group} to {to}"),
                    None => group.to_string(),
                });
                let before: Vec<String> = before.collect();
                let before = if before.is_empty() { String::new() } else { format!(" (moved before: {})", before.join(", ")) };
                let to = to.as_ref().map_or("another VRRP router", NodeName::as_str);
                let said = format!("VIP group {group} does not go from {from} to {to}: {why}{before}");
                let has_quorum = member.has_quorum();
                return Err(if has_quorum { AdminError::Refused(said) } else { AdminError::NoQuorum(said) });
            }
        }
    }
    Ok(moved)
}

/// What the directors between which groups move have of open connections.
type OpenByDirector = BTreeMap<NodeName, BTreeMap<VipName, OpenConnections>>;

async fn open_connections(member: &Member, moves: &[MoveByHand]) -> OpenByDirector {
    // What a router knows that is no member cannot be asked.
    let between =
        moves.iter().filter_map(|MoveByHand { from, to, .. }| Some((from, to.as_ref()?))).filter(|(from, to)| from != to);
    let directors: BTreeSet<&NodeName> = between.flat_map(|(from, to)| [from, to]).collect();
    let asked = directors.into_iter().map(|node| member.ask_machines(Some(node.clone()), Question::OpenConnections));
    let mut open = OpenByDirector::new();
    for (node, answer) in join_all(asked).await.into_iter().flatten().flatten() {
        match answer.and_then(Answer::open_connections) {
            Ok(of_node) => drop(open.insert(node, of_node)),
            Err(why) => tracing::info!(%node, why, "open connections are not counted"),
        }
    }
    open
}

/// The fate of a group's connections in a move.
/// `are_told`: `to` was sent them, by sync or by a copy.
fn connections(
    open: &OpenByDirector,
    group: &VipName,
    (from, to): (&NodeName, &NodeName),
    are_told: bool,
) -> Option<MovedConnections> {
    let of = |node: &NodeName| open.get(node)?.get(group);
    let here = of(from)?;
    let known = if are_told { Some(here.known_by(of(to)?)?) } else { None };
    Some(MovedConnections { open: here.open, known, opening: here.opening })
}

async fn hand_over(member: &Member, group: &VipName, from: &NodeName, to: &NodeName) -> Result<Option<Duration>, String> {
    let state = member.state();
    let id = |name: &NodeName| state.nodes.get(name).map(|node| node.id).ok_or_else(|| format!("{name} is no member any more"));
    let order = MoveVip { group: group.clone(), to: id(to)?, by_hand: true };
    let nobody_had_it = match member.hand_over(from, id(from)?, order).await {
        Ok(VipMoved { nobody_had_it }) => nobody_had_it,
        // Where a connection breaks before the answer, the holder is asked again. By then it has let go, and says that it does not hold the group. The same goes
        // for a group that has moved together with an earlier one: by VRRP perhaps to a router that is no member.
        Err(why) => {
            if !has_taken(member, group, to).await && stranger_after(from, group, &member.view()).is_none() {
                return Err(why);
            }
            None
        }
    };
    tracing::info!(vip = %group, %from, %to, "vip moved by an administrator");
    Ok(nobody_had_it)
}

/// Has the holder give way by VRRP to a router that is no member: returns for how long nobody had the group, if that was seen, and the router's address.
async fn give_way(member: &Member, group: &VipName, from: &NodeName) -> Result<(Option<Duration>, IpAddr), String> {
    let id = member.state().nodes.get(from).map(|node| node.id).ok_or_else(|| format!("{from} is no member any more"))?;
    let order = MoveVip { group: group.clone(), to: id, by_hand: true };
    let handed_over = member.hand_over(from, id, order).await;
    // Groups that move together go with the first of them, so that the holder may have none to hand over.
    let (mut view, within) = (member.views(), KNOWN_WITHIN + delay(member, group));
    let followed = async {
        let heard = view.wait_for(|view| master_heard_by(from, group, view).is_some()).await;
        heard.ok().and_then(|view| master_heard_by(from, group, &view))
    };
    let router = timeout(within, followed).await.ok().flatten();
    match (handed_over, router) {
        (handed_over, Some(router)) => {
            tracing::info!(vip = %group, %from, %router, "vip given up by an administrator to a router that is no member");
            Ok((handed_over.ok().and_then(|moved| moved.nobody_had_it), router))
        }
        (Ok(_), None) => {
            Err(format!("no router has followed, and {from} has it again once it has heard none for three intervals"))
        }
        (Err(why), None) => Err(why),
    }
}

/// Whom a director follows by VRRP.
fn master_heard_by(director: &NodeName, group: &VipName, view: &ClusterView) -> Option<IpAddr> {
    match view.nodes.get(director)?.holding.get(group)? {
        Holding::Backup { master, .. } => *master,
        Holding::Held { .. } | Holding::Fallback { .. } | Holding::Master { .. } | Holding::NotHeld => None,
    }
}

/// The router that has a group by VRRP and is no member, as the former holder hears it.
fn stranger_after(former: &NodeName, group: &VipName, view: &ClusterView) -> Option<IpAddr> {
    master_heard_by(former, group, view).filter(|_| !view.is_held_by_another(former, group))
}

async fn has_taken(member: &Member, group: &VipName, to: &NodeName) -> bool {
    let mut view = member.views();
    let taken = async { view.wait_for(|view| view.holds(to, group)).await.is_ok() };
    timeout(TAKEN_WITHIN + delay(member, group), taken).await.unwrap_or(false)
}

fn delay(member: &Member, group: &VipName) -> Duration {
    member.state().rules.vips.get(group).map_or(Duration::ZERO, followed_within)
}

/// Waits until the new holders say that they are, and the former ones that they are not any more. By VRRP a router that is no member may have been before them.
async fn confirm(member: &Member, moved: &mut [MovedGroup]) {
    let delay = moved.iter().map(|moved| delay(member, &moved.group)).max().unwrap_or_default();
    let (mut view, until) = (member.views(), Instant::now() + KNOWN_WITHIN + delay);
    for MovedGroup { group, from, to: taken_by, router, confirmed_by, connections, .. } in moved {
        let (group, from) = (&*group, &*from);
        let Some(to) = taken_by.clone() else { continue };
        let is_known =
            timeout_at(until, view.wait_for(|view| view.holds(&to, group) && (*from == to || !view.holds(from, group))));
        if matches!(is_known.await, Ok(Ok(_))) {
            confirmed_by.push(to);
            continue;
        }
        if let Some(stranger) = stranger_after(from, group, &member.view()) {
            // What the other director knows of connections is of no use now.
            (*taken_by, *router, *confirmed_by, *connections) = (None, Some(stranger), vec![from.clone()], None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::NodeView;

    #[test]
    fn a_router_that_is_no_member_has_a_group_if_its_former_holder_hears_a_master_and_no_member_says_that_it_is() {
        let (web, d1, d2): (VipName, NodeName, NodeName) = ("web".parse().unwrap(), "d1".parse().unwrap(), "d2".parse().unwrap());
        let is = |holding| NodeView { live: true, holding: [(web.clone(), holding)].into(), ..NodeView::default() };
        let after = |of_d1, of_d2| {
            let view = ClusterView { nodes: [(d1.clone(), is(of_d1)), (d2.clone(), is(of_d2))].into() };
            stranger_after(&d1, &web, &view)
        };
        let keepalived = IpAddr::from([10, 0, 0, 9]);
        let backup = |master| Holding::Backup { priority: 100, master };
        let master = Holding::Master { since_unix_ms: 1, priority: 140, rivals: 0 };
        assert_eq!(after(backup(Some(keepalived)), backup(Some(keepalived))), Some(keepalived));
        assert_eq!(after(backup(Some([10, 0, 0, 12].into())), master), None, "d2 has it");
        assert_eq!([after(backup(None), backup(None)), after(master, backup(None))], [None; 2]);
    }
}
