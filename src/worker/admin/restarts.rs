//! Asks the other directors and voters whether `lvs-agent restart` runs on them.

use crate::lifecycle::member::Member;
use futures_util::future::join_all;
use lvs_api::OtherRestarts;
use lvs_model::{NodeName, NodeRecord};
use lvs_queries::MachineQuery;

pub(super) async fn others(member: &Member) -> OtherRestarts {
    let state = member.state();
    let me = member.raft().name();
    let voters = member.raft().view().borrow().voters.clone();
    let takes_turns =
        |node: &NodeRecord| state.is_director(&node.name) || voters.contains(&node.id);
    let mut restarts = OtherRestarts::default();
    if !state.nodes.get(me).is_some_and(takes_turns) {
        return restarts;
    }
    let mut calls = Vec::new();
    for node in state.nodes.values() {
        if node.name != *me && takes_turns(node) {
            calls.push(async { (node.name.clone(), is_restarting(member, &node.name).await) });
        }
    }
    for (node, response) in join_all(calls).await {
        match response {
            Some(true) => restarts.announced.insert(node),
            Some(false) => continue,
            None => restarts.silent.insert(node),
        };
    }
    restarts
}

/// Returns `None` if the node does not respond.
async fn is_restarting(member: &Member, node: &NodeName) -> Option<bool> {
    let view = member.view();
    view.nodes.get(node).filter(|peer| peer.live)?;
    let responses = member.query_machines(Some(node.clone()), MachineQuery::Restarting).await;
    let (_, response) = responses.ok()?.pop()?;
    response.ok()?.restarting().ok()
}
