//! Decides the state with which a recovered cluster goes on. Pure.
//!
//! Lost members stay members, without a vote. One that comes back takes the recovered state like any
//! follower that is far behind, so it cannot go on as a second cluster.

use super::backup::Backup;
use crate::{
    model::{NodeId, NodeName, NodeRecord, Role},
    raft::LogPosition,
    rules::{ClusterState, Command, CommandRefusal, Joining},
};
use std::time::Duration;

/// Node numbers that are left out: the lost leader may have given out some that are unknown here.
const SKIPPED_IDS: u64 = 1000;

/// Why a cluster cannot be recovered on this node.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryRefusal {
    /// Neither an own replica nor a backup.
    #[error("this node has no usable copy of the cluster's state: name a backup with --from FILE")]
    NoState,
    /// The node's roles.
    #[error("{0} is no director: run this on a director, or with --from FILE on a machine whose agent.toml has that role")]
    NoDirector(NodeName),
    /// The backup and the node belong to different clusters.
    #[error(
        "the backup is of cluster {theirs}, and this node is in {ours}: run `lvs-agent leave --force` here first, or use another backup"
    )]
    OtherCluster {
        /// The backup's.
        theirs: String,
        /// This node's.
        ours: String,
    },
    /// Survivors could not tell that the new machine belongs to them.
    #[error(
        "with certificates of your own CA, this node must take the name of a lost member: set `node` in agent.toml, with a certificate for it"
    )]
    UnknownName,
    /// The node does not fit in.
    #[error(transparent)]
    Member(#[from] CommandRefusal),
}

/// The node that recovers the cluster.
#[derive(Clone, Debug)]
pub struct Recoverer<'a> {
    /// The node, as agent.toml and its key describe it.
    pub joining: Joining,
    /// Its cluster and number, if it is a member.
    pub member: Option<(&'a str, NodeId)>,
    /// Its own replica, if that is usable.
    pub replica: Option<(&'a ClusterState, LogPosition)>,
}

/// The outcome of [`plan`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveryPlan {
    /// The state to go on with.
    pub state: ClusterState,
    /// The recovering node's number in it.
    pub me: NodeId,
    /// The furthest that the former log is known to have come.
    pub position: LogPosition,
}

/// Combines the node's own replica and a backup, and makes the node a director in the result.
///
/// # Errors
/// See [`RecoveryRefusal`].
pub fn plan(node: Recoverer<'_>, backup: Option<&Backup>, unix_now: Duration) -> Result<RecoveryPlan, RecoveryRefusal> {
    let Recoverer { mut joining, member, replica } = node;
    let (mut state, position) = match (replica, backup) {
        (None, None) => return Err(RecoveryRefusal::NoState),
        (Some((own, position)), None) => {
            joining.roles = own.nodes.get(&joining.name).map_or(joining.roles, |record| record.roles.clone());
            (own.clone(), position)
        }
        (Some((own, position)), Some(backup)) if position >= backup.position => (with_rules_of(&backup.state, own), position),
        (_, Some(backup)) => (backup.state.clone(), backup.position),
    };
    if let Some(((ours, _), backup)) = member.zip(backup).filter(|((ours, _), backup)| *ours != backup.state.cluster_id) {
        return Err(RecoveryRefusal::OtherCluster { theirs: backup.state.cluster_id.clone(), ours: ours.to_owned() });
    }
    if !joining.roles.has(Role::Director) {
        return Err(RecoveryRefusal::NoDirector(joining.name));
    }
    // A member at this address has been replaced by this machine.
    state.nodes.retain(|name, record| *name == joining.name || record.addr != joining.addr);
    let Joining { name, roles, addr, zone, key, .. } = joining.clone();
    match member {
        Some((_, id)) => {
            state.next_node = state.next_node.max(id.0).saturating_add(SKIPPED_IDS);
            state.nodes.insert(name.clone(), NodeRecord { id, name, roles, addr, zone, key });
        }
        None if state.security.is_foreign() && !state.nodes.contains_key(&name) => return Err(RecoveryRefusal::UnknownName),
        // Survivors accept an unknown director only with a number above all that they know.
        None => state.next_node = LogPosition::beyond(state.next_node, unix_now),
    }
    let joined = state.apply(&Command::NodeJoined(Joining { keeps_id: member.is_some(), token: None, ..joining }))?;
    let me = joined.expect("a join gives a number");
    state.nodes_in_maintenance.retain(|name, _| state.nodes.contains_key(name));
    Ok(RecoveryPlan { state, me, position })
}

/// The rules, drains and overrides of an older backup, with the members and credentials of the
/// newer replica: nodes that have joined since stay in, and revoked credentials stay revoked.
fn with_rules_of(backup: &ClusterState, own: &ClusterState) -> ClusterState {
    let judged = if backup.rules == own.rules { own } else { backup };
    ClusterState {
        revision: own.revision + u64::from(backup.rules != own.rules),
        rules: backup.rules.clone(),
        verdicts: judged.verdicts.clone(),
        without_quorum: judged.without_quorum.clone(),
        maintenance: backup.maintenance.clone(),
        nodes_in_maintenance: backup.nodes_in_maintenance.clone(),
        level: own.level.max(backup.level),
        ..own.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{MaintenanceChange, PublicKey},
        rules::fixture::{cluster, joining, name},
    };

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn at(index: u64) -> LogPosition {
        LogPosition { term: 2, index }
    }

    fn backup(state: &ClusterState) -> Backup {
        Backup { made_by: name("d1"), made_unix_s: 1, position: at(10), state: state.clone(), authorities: Vec::new() }
    }

    fn member<'a>(state: &'a ClusterState, node: &str) -> Recoverer<'a> {
        let NodeRecord { id, name, roles, addr, zone, key } = state.nodes[&name(node)].clone();
        let joining = Joining { name, roles, addr, zone, key, keeps_id: true, token: None };
        Recoverer { joining, member: Some((&state.cluster_id, id)), replica: Some((state, at(20))) }
    }

    #[test]
    fn a_surviving_director_keeps_everything() {
        let state = cluster();
        let plan = plan(member(&state, "d1"), None, NOW).unwrap();
        assert_eq!((plan.me, plan.position), (state.nodes[&name("d1")].id, at(20)));
        assert_eq!(plan.state, ClusterState { next_node: state.next_node + SKIPPED_IDS, ..state });
    }

    #[test]
    fn a_new_machine_replaces_its_namesake_under_a_higher_number() {
        let state = cluster();
        let joining = Joining { key: PublicKey([9; 32]), ..joining("d1", 77, Role::Director) };
        let new = Recoverer { joining, member: None, replica: None };
        let first = plan(new.clone(), Some(&backup(&state)), NOW).unwrap();
        assert!(first.me.0 > state.next_node + SKIPPED_IDS && first.state.nodes.keys().eq(state.nodes.keys()));
        assert!(first.state.security.keyring.stale, "the lost machine knew the gossip key");
        let second = plan(new, Some(&backup(&state)), NOW + Duration::from_secs(60)).unwrap();
        assert!(second.me.0 > first.state.next_node, "a second recovery from the same file reuses no number");
    }

    #[test]
    fn an_older_backup_gives_the_overrides_but_not_the_members() {
        let (mut then, mut now) = (cluster(), cluster());
        then.apply(&Command::Maintenance { of: "r1".parse().unwrap(), change: MaintenanceChange::Disable, at_unix_s: 1 })
            .unwrap();
        now.apply(&Command::NodeJoined(joining("late", 88, Role::RealServer))).unwrap();
        let plan = plan(member(&now, "d1"), Some(&backup(&then)), NOW).unwrap();
        assert!(!then.maintenance.is_empty());
        assert_eq!((plan.state.maintenance, plan.state.nodes), (then.maintenance, now.nodes));
    }

    #[test]
    fn wrong_nodes_and_wrong_backups_are_refused() {
        let state = cluster();
        assert!(matches!(plan(member(&state, "r1"), None, NOW), Err(RecoveryRefusal::NoDirector(_))));
        let other = backup(&ClusterState { cluster_id: "other".to_owned(), ..cluster() });
        assert!(matches!(plan(member(&state, "d1"), Some(&other), NOW), Err(RecoveryRefusal::OtherCluster { .. })));
        let damaged = Recoverer { replica: None, ..member(&state, "d1") };
        assert!(matches!(plan(damaged, None, NOW), Err(RecoveryRefusal::NoState)));
    }
}
