//! Finds a successor for a leader that is about to lose the right to lead, or to stop as the
//! voter of a pair.
//!
//! Followers reject a leader as soon as they apply its removal or demotion. So it does not write
//! such a change, but hands over to another director, which does.

use super::{
    next_change::{MembershipChange, MembershipInput},
    selection::MAX_VOTERS,
};
use lvs_base::clock::BootInstant;
use lvs_model::{
    NodeId, NodeName, Role,
    state::{ClusterState, Command},
};
use std::{collections::BTreeSet, time::Duration};

/// A request lapses after this long. The proposer renews it with every retry.
const REQUEST_LIFETIME: Duration = Duration::from_secs(1);

/// The time at which a change last waited for a successor.
#[derive(Clone, Copy, Debug, Default)]
pub struct SuccessorWanted(pub Option<BootInstant>);

impl SuccessorWanted {
    pub fn is_current(self, now: BootInstant) -> bool {
        self.0.is_some_and(|at| now.saturating_since(at) < REQUEST_LIFETIME)
    }
}

/// True if `change` would leave other members behind with a leader that may not lead.
pub fn ends_leadership(state: &ClusterState, leader: NodeId, change: &Command) -> bool {
    let name = state.node_by_id(leader).map(|record| &record.name);
    if !matches!(change, Command::RaiseLevel(_)) && (name.is_none() || change.member() != name) {
        return false;
    }
    let mut after = state.clone();
    after.apply(change).is_ok() && !after.nodes.is_empty() && !after.may_lead(leader)
}

/// True if the leader of a pair is in maintenance, and so about to be stopped, while the other node
/// is in service. That one leads next, and takes the only vote.
pub fn is_due_for_maintenance(
    state: &ClusterState,
    leader: &NodeName,
    live: &BTreeSet<NodeName>,
) -> bool {
    state.is_in_maintenance(leader)
        && state.partner_of(leader).is_some_and(|partner| {
            live.contains(&partner.name) && !state.is_in_maintenance(&partner.name)
        })
}

/// The next step towards a director that can take over. Demoting the leader means handing over.
pub fn next_step(input: &MembershipInput) -> Option<MembershipChange> {
    let [voters] = input.members.voters.as_slice() else { return None };
    let directors = input.nodes.values().filter(|node| node.roles.has(Role::Director));
    let mut able = directors
        .map(|node| node.id)
        .filter(|id| *id != input.me && input.caught_up.contains(id) && input.acking.contains(id));
    if able.clone().any(|id| voters.contains(&id)) {
        return Some(MembershipChange::Demote(input.me));
    }
    let may_add = input.settled
        && input.own_term_committed
        && input.quiet_for >= input.spacing
        && voters.len() < MAX_VOTERS;
    able.next().filter(|_| may_add).map(MembershipChange::Promote)
}
