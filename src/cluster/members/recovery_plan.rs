//! Computes the state that a recovered cluster continues with.
//!
//! Lost members stay members, without a vote. One that returns installs the recovered state like
//! any lagging follower, so it cannot continue as a second cluster.

use super::backup::Backup;
use crate::raft::LogPosition;
use lvs_model::{
    NodeId, NodeName, NodeRecord, Role,
    state::{ClusterState, Command, CommandRefusal, Joining},
};
use std::time::Duration;

/// Node IDs to skip, because the lost leader may have assigned some that are unknown here.
const SKIPPED_IDS: u64 = 1000;

#[derive(Debug, thiserror::Error)]
pub enum RecoveryRefusal {
    /// There is neither a local replica nor a backup.
    #[error("this node has no usable copy of the cluster's state: pass a backup with --from FILE")]
    NoState,
    #[error(
        "{0} is not a director: run this on a director, or with --from FILE on a machine whose \
         agent.toml has that role"
    )]
    NoDirector(NodeName),
    #[error(
        "the backup belongs to cluster {theirs}, but this node is in {ours}: run `lvs-agent \
         leave --force` here first, or use another backup"
    )]
    OtherCluster { theirs: String, ours: String },
    /// With an external CA, survivors would reject a name that they do not know.
    #[error(
        "with an external CA, this node must take the name of a lost member: set `node` in \
         agent.toml and install a certificate for that name"
    )]
    UnknownName,
    /// The state rejects this node as a member.
    #[error(transparent)]
    Member(#[from] CommandRefusal),
}

/// The node that recovers the cluster.
#[derive(Clone, Debug)]
pub struct Recoverer<'a> {
    /// The node, as described by agent.toml and its key.
    pub joining: Joining,
    /// Its cluster and node ID, if it is a member.
    pub member: Option<(&'a str, NodeId)>,
    /// Its own replica, if that is usable.
    pub replica: Option<(&'a ClusterState, LogPosition)>,
}

/// The outcome of [`plan`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveryPlan {
    pub state: ClusterState,
    /// The recovering node's ID.
    pub me: NodeId,
    /// The furthest known position of the old log.
    pub position: LogPosition,
}

/// Combines the local replica and a backup, and makes the node a director in the result.
pub fn plan(
    node: Recoverer<'_>,
    backup: Option<&Backup>,
    unix_now: Duration,
) -> Result<RecoveryPlan, RecoveryRefusal> {
    let Recoverer { mut joining, member, replica } = node;
    let (mut state, position) = match (replica, backup) {
        (None, None) => return Err(RecoveryRefusal::NoState),
        (Some((own, position)), None) => {
            joining.roles =
                own.nodes.get(&joining.name).map_or(joining.roles, |record| record.roles.clone());
            (own.clone(), position)
        }
        (Some((own, position)), Some(backup)) if position >= backup.position => {
            let mut state = with_rules_of(&backup.state, own);
            if state.revision != own.revision {
                state.record_restore(&own.rules, &joining.name, unix_now.as_secs());
            }
            (state, position)
        }
        (_, Some(backup)) => (backup.state.clone(), backup.position),
    };
    if let Some(((ours, _), backup)) =
        member.zip(backup).filter(|((ours, _), backup)| *ours != backup.state.cluster_id)
    {
        return Err(RecoveryRefusal::OtherCluster {
            theirs: backup.state.cluster_id.clone(),
            ours: ours.to_owned(),
        });
    }
    if !joining.roles.has(Role::Director) {
        return Err(RecoveryRefusal::NoDirector(joining.name));
    }
    // This machine replaces any other member at its address.
    state.nodes.retain(|name, record| *name == joining.name || record.addr != joining.addr);
    let Joining { name, roles, addr, zone, key, .. } = joining.clone();
    match member {
        Some((_, id)) => {
            state.next_node = state.next_node.max(id.0).saturating_add(SKIPPED_IDS);
            state.nodes.insert(name.clone(), NodeRecord { id, name, roles, addr, zone, key });
        }
        None if state.security.uses_external_ca() && !state.nodes.contains_key(&name) => {
            return Err(RecoveryRefusal::UnknownName);
        }
        // Survivors accept an unknown director only if its ID is above all that they know.
        None => state.next_node = LogPosition::beyond(state.next_node, unix_now),
    }
    let joined = state.apply(&Command::NodeJoined(Joining {
        keeps_id: member.is_some(),
        token: None,
        ..joining
    }))?;
    let me = joined.expect("a join assigns an ID");
    state.nodes_in_maintenance.retain(|name, _| state.nodes.contains_key(name));
    Ok(RecoveryPlan { state, me, position })
}

/// Takes the configuration, drains and overrides from an older backup, and members and credentials
/// from the newer replica, so that later joins and revocations are kept.
fn with_rules_of(backup: &ClusterState, own: &ClusterState) -> ClusterState {
    let verdict_source = if backup.rules == own.rules { own } else { backup };
    ClusterState {
        revision: own.revision + u64::from(backup.rules != own.rules),
        rules: backup.rules.clone(),
        verdicts: verdict_source.verdicts.clone(),
        without_quorum: verdict_source.without_quorum.clone(),
        maintenance: backup.maintenance.clone(),
        nodes_in_maintenance: backup.nodes_in_maintenance.clone(),
        level: own.level.max(backup.level),
        ..own.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        MaintenanceChange, PublicKey,
        state::{
            HISTORY_LEVEL, RuleSet,
            fixture::{cluster, joining, name, revise},
        },
    };

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn at(index: u64) -> LogPosition {
        LogPosition { term: 2, index }
    }

    fn backup(state: &ClusterState) -> Backup {
        Backup {
            made_by: name("d1"),
            made_unix_s: 1,
            position: at(10),
            state: state.clone(),
            authorities: Vec::new(),
        }
    }

    fn member<'a>(state: &'a ClusterState, node: &str) -> Recoverer<'a> {
        let NodeRecord { id, name, roles, addr, zone, key } = state.nodes[&name(node)].clone();
        let joining = Joining { name, roles, addr, zone, key, keeps_id: true, token: None };
        Recoverer { joining, member: Some((&state.cluster_id, id)), replica: Some((state, at(20))) }
    }

    #[test]
    fn surviving_director_keeps_everything() {
        let state = cluster();
        let plan = plan(member(&state, "d1"), None, NOW).unwrap();
        assert_eq!((plan.me, plan.position), (state.nodes[&name("d1")].id, at(20)));
        assert_eq!(plan.state, ClusterState { next_node: state.next_node + SKIPPED_IDS, ..state });
    }

    #[test]
    fn new_machine_takes_over_name_with_higher_id() {
        let state = cluster();
        let joining = Joining { key: PublicKey([9; 32]), ..joining("d1", 77, Role::Director) };
        let new = Recoverer { joining, member: None, replica: None };
        let first = plan(new.clone(), Some(&backup(&state)), NOW).unwrap();
        assert!(
            first.me.0 > state.next_node + SKIPPED_IDS
                && first.state.nodes.keys().eq(state.nodes.keys())
        );
        assert!(first.state.security.keyring.stale, "the lost machine knew the gossip key");
        let second = plan(new, Some(&backup(&state)), NOW + Duration::from_secs(60)).unwrap();
        assert!(
            second.me.0 > first.state.next_node,
            "a second recovery from the same file reuses no ID"
        );
    }

    #[test]
    fn older_backup_restores_overrides_but_not_members() {
        let (mut then, mut now) = (cluster(), cluster());
        then.apply(&Command::Maintenance {
            of: "r1".parse().unwrap(),
            change: MaintenanceChange::Disable,
            at_unix_s: 1,
        })
        .unwrap();
        now.apply(&Command::NodeJoined(joining("late", 88, Role::RealServer))).unwrap();
        let plan = plan(member(&now, "d1"), Some(&backup(&then)), NOW).unwrap();
        assert!(!then.maintenance.is_empty());
        assert_eq!((plan.state.maintenance, plan.state.nodes), (then.maintenance, now.nodes));
    }

    #[test]
    fn restored_configuration_is_a_revision_that_can_be_undone() {
        let then = ClusterState { level: HISTORY_LEVEL, ..cluster() };
        let mut now = then.clone();
        now.apply(&Command::Revise(revise(&then, &RuleSet::default()).into())).unwrap();
        let state = plan(member(&now, "d1"), Some(&backup(&then)), NOW).unwrap().state;
        let services: Vec<_> =
            state.rules_back().map(|(number, rules)| (number, rules.services.len())).collect();
        assert_eq!(services, [(3, 1), (2, 0), (1, 1)]);
    }

    #[test]
    fn wrong_node_or_backup_is_refused() {
        let state = cluster();
        assert!(matches!(
            plan(member(&state, "r1"), None, NOW),
            Err(RecoveryRefusal::NoDirector(_))
        ));
        let other = backup(&ClusterState { cluster_id: "other".to_owned(), ..cluster() });
        assert!(matches!(
            plan(member(&state, "d1"), Some(&other), NOW),
            Err(RecoveryRefusal::OtherCluster { .. })
        ));
        let damaged = Recoverer { replica: None, ..member(&state, "d1") };
        assert!(matches!(plan(damaged, None, NOW), Err(RecoveryRefusal::NoState)));
    }
}
