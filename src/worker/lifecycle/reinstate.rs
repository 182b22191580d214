//! Brings back the changes that only a returning volume had.
//!
//! A director that was off during these changes may have recovered the cluster from its older state.
//! Whatever is not brought back stays reported as discarded.

use lvs_api::CHANGE_DEADLINE;
use lvs_base::errors::with_sources;
use lvs_cluster::raft::{Discarded, RaftNode};
use lvs_model::{
    Halt, MaintenanceChange, NodeName,
    state::{ChangeNote, ChangeSource, ClusterState, Command, Revise},
};

pub async fn reinstate(raft: &RaftNode, lost: &Discarded) {
    let now = raft.applied().borrow().clone();
    // A command since the recovery, such as `enable`, may have left no trace in the state.
    if now.last_possible_change().is_some() {
        return;
    }
    for command in commands(lost, &now.state, raft.name()) {
        if let Err(error) = raft.propose_and_apply(command, CHANGE_DEADLINE).await {
            tracing::warn!(error = with_sources(&error), "cannot bring back a discarded change");
            return;
        }
    }
}

/// Returns nothing if that could undo a change of the cluster.
fn commands(lost: &Discarded, now: &ClusterState, me: &NodeName) -> Vec<Command> {
    let old = &lost.state;
    let is_only_behind = old.cluster_id == now.cluster_id
        && !now.has_commands_lacking_in(old)
        && old.rules_back().any(|(_, rules)| now.with_members(rules) == *now.rules)
        && now.maintenance.iter().all(|(target, set)| old.maintenance.get(target) == Some(set));
    let mut commands = Vec::new();
    if !is_only_behind || !now.is_director(me) || old.revisions.unconfirmed.is_some() {
        return commands;
    }
    if !lost.revisions.is_empty() {
        let message = Some(format!("revision {}, from a returning volume", old.revision));
        let note = ChangeNote { message, ..ChangeNote::automatic(me, ChangeSource::File) };
        let rules = now.with_members((*old.rules).clone());
        let revise = Revise::new(now.revision, (&now.rules, &rules), note, now.level);
        commands.extend(revise.map(|revise| Command::Revise(revise.into())));
    }
    let has_lost_overrides = lost.has_overrides_lacking_in(now);
    for (target, set) in old.maintenance.iter() {
        let is_lost = has_lost_overrides && !now.maintenance.contains_key(target);
        let is_of_node =
            old.nodes_in_maintenance.values().any(|node| node.drained.contains(target));
        if !is_lost || is_of_node {
            continue;
        }
        let halt = set.halt.map(|halt| match halt.value {
            Halt::Drained => (MaintenanceChange::Drain, halt.unix_s),
            Halt::Disabled => (MaintenanceChange::Disable, halt.unix_s),
        });
        let weight =
            set.weight.map(|weight| (MaintenanceChange::Weight(weight.value), weight.unix_s));
        for (change, at_unix_s) in halt.into_iter().chain(weight) {
            let selector = target.to_string().parse();
            commands.extend(selector.map(|of| Command::Maintenance { of, change, at_unix_s }));
        }
    }
    commands
}
