//! Decides whom a member admits by the secret, and what it does if the other directors were wiped.

use super::message::{Answer, AnswerRound, EnrolRefusal};
use lvs_model::{NodeId, NodeName, state::ClusterState};
use std::{collections::BTreeSet, net::SocketAddr};

/// Checks that a node with the secret may become a director under this name and address.
pub fn check_applicant(
    state: &ClusterState,
    listed: &BTreeSet<SocketAddr>,
    name: &NodeName,
    addr: SocketAddr,
) -> Result<(), EnrolRefusal> {
    if let Some(former) = state.security.former_directors.get(&addr.ip()) {
        return Err(EnrolRefusal::Removed(former.clone()));
    }
    if !listed.contains(&addr) {
        return Err(EnrolRefusal::NotListed);
    }
    if predecessor(state, name, addr).is_some() {
        return Ok(());
    }
    for member in state.nodes.get(name).into_iter().chain(state.node_at(addr.ip())) {
        if member.name != *name || member.addr != addr || !state.is_director(name) {
            return Err(EnrolRefusal::Taken { name: member.name.clone(), addr: member.addr });
        }
    }
    Ok(())
}

/// The director whose address a machine with a new name has taken. One in maintenance does not
/// count, since its removal would end that.
pub fn predecessor(state: &ClusterState, name: &NodeName, addr: SocketAddr) -> Option<NodeName> {
    let former = state.node_at(addr.ip()).filter(|member| member.addr == addr)?;
    let is_replaceable = state.is_director(&former.name) && !state.is_in_maintenance(&former.name);
    (is_replaceable && !state.nodes.contains_key(name)).then(|| former.name.clone())
}

/// The way out for a node that Raft can never bring back into a working cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Remedy {
    /// It has the only copy of the state.
    Recover,
    /// It was admitted, but no director is left to send it the state.
    StartOver,
    /// Its cluster goes on without its present identity, so it must join again. Unless it was
    /// replaced, its log may be a branch of its own.
    GiveWay { was_replaced: bool },
}

/// True if every node in the round has proved that it has no copy of the state.
pub fn are_all_empty(round: &AnswerRound, listed: &BTreeSet<SocketAddr>) -> bool {
    round.iter().all(|(_, answer)| match answer {
        Ok(Answer::Blank(theirs)) => theirs == listed,
        Ok(Answer::Joining) => true,
        Ok(Answer::Member | Answer::Token(_) | Answer::Refused(_) | Answer::Standing(_))
        | Err(_) => false,
    })
}

/// True if `me` can be elected without any other director.
pub fn is_electable_alone(state: &ClusterState, voters: &BTreeSet<NodeId>, me: NodeId) -> bool {
    let is_no_director =
        |id| state.node_by_id(id).is_some_and(|node| !state.is_director(&node.name));
    let votes = voters.iter().filter(|voter| **voter == me || is_no_director(**voter)).count();
    voters.contains(&me) && 2 * votes > voters.len()
}
