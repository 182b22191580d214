//! Computes the state that a recovered cluster continues with.
//!
//! Lost members stay members, without a vote. One that returns installs the recovered state like
//! any lagging follower, so it cannot continue as a second cluster.

use super::backup::Backup;
use crate::raft::{LogPosition, after_recovery};
use lvs_model::{
    Level, NodeId, NodeName, NodeRecord, Role,
    state::{ClusterState, Command, CommandRefusal, Joining},
};
use std::time::Duration;

/// Node IDs to skip, because the lost leader may have assigned some that are unknown here.
const SKIPPED_IDS: u64 = 1000;
/// A new machine's ID is at least this multiple of Unix time, so that a second recovery from the
/// same backup reuses none.
const IDS_PER_SECOND: u64 = 100;
/// The revisions that a recovered cluster can make before it reaches the numbers of another
/// recovery in the same second. Each further second adds a thousand times as many.
const REVISION_SPACING: u64 = 100;
/// Revision numbers count seconds from the start of 2026, which saves two digits.
const REVISION_EPOCH_UNIX_S: u64 = 1_767_225_600;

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
        "the backup belongs to cluster {theirs}, but this node is in {ours}: use a backup of \
         this cluster, or first delete this node's state with `lvs-agent leave --force` and \
         stop the other directors"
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
    /// The other directors that have answered.
    pub live_directors: Vec<NodeName>,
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

/// Combines the local replica and a backup, and makes the node a director in service.
pub fn plan(
    node: Recoverer<'_>,
    backup: Option<&Backup>,
    unix_now: Duration,
) -> Result<RecoveryPlan, RecoveryRefusal> {
    let Recoverer { mut joining, member, replica, live_directors } = node;
    let (mut state, position) = match (replica, backup) {
        (None, None) => return Err(RecoveryRefusal::NoState),
        (Some((own, position)), None) => {
            joining.roles =
                own.nodes.get(&joining.name).map_or(joining.roles, |record| record.roles.clone());
            (own.clone(), position)
        }
        (Some((own, position)), Some(backup)) if position >= backup.position => {
            (ClusterState { level: own.level.max(backup.state.level), ..own.clone() }, position)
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
    state.level = state.level.max(Level::MIN);
    // This machine replaces any other member at its address.
    state.nodes.retain(|name, record| *name == joining.name || record.addr != joining.addr);
    let Joining { name, roles, addr, zone, key, .. } = joining.clone();
    let director = name.clone();
    match member {
        Some((_, id)) => {
            state.next_node = state.next_node.max(id.0).saturating_add(SKIPPED_IDS);
            state.nodes.insert(name.clone(), NodeRecord { id, name, roles, addr, zone, key });
        }
        None if state.security.uses_external_ca() && !state.nodes.contains_key(&name) => {
            return Err(RecoveryRefusal::UnknownName);
        }
        // Survivors accept an unknown director only if its ID is above all that they know.
        // The key separates machines that restore a backup in the same second.
        None => {
            let by_clock = unix_now.as_secs().saturating_mul(IDS_PER_SECOND);
            let lowest = state.next_node.saturating_add(SKIPPED_IDS).max(by_clock);
            state.next_node = lowest.saturating_add(u64::from(key.0[0]) % IDS_PER_SECOND);
        }
    }
    let id = member.map_or(NodeId(state.next_node.saturating_add(1)), |(_, id)| id);
    let seconds = unix_now.as_secs().saturating_sub(REVISION_EPOCH_UNIX_S);
    let number = after_recovery(state.next_revision(), seconds, id, REVISION_SPACING);
    state.record_recovery(&director, number, position.index, unix_now.as_secs());
    if let Some(older) = backup.filter(|backup| replica.is_some_and(|own| own.1 >= backup.position))
    {
        restore_rules(&mut state, &older.state, &director, unix_now);
    }
    let joined = state.apply(&Command::NodeJoined(Joining {
        keeps_id: member.is_some(),
        token: None,
        ..joining
    }))?;
    let me = joined.expect("a join assigns an ID");
    state.nodes_in_maintenance.retain(|name, _| state.nodes.contains_key(name));
    // Its maintenance goes on only if it is in force now, and another director can serve.
    let is_replaced = replica.is_some_and(|(own, _)| own.is_in_maintenance(&director))
        && live_directors.iter().any(|other| !state.is_in_maintenance(other));
    if state.is_in_maintenance(&director) && !is_replaced {
        let at_unix_s = unix_now.as_secs();
        state.apply(&Command::NodeMaintenance {
            name: director,
            on: false,
            force: false,
            at_unix_s,
        })?;
    }
    Ok(RecoveryPlan { state, me, position })
}

/// Takes the configuration, drains and overrides from an older backup. Members and credentials
/// stay, so that later joins and revocations are kept.
fn restore_rules(state: &mut ClusterState, backup: &ClusterState, me: &NodeName, now: Duration) {
    state.maintenance = backup.maintenance.clone();
    state.nodes_in_maintenance = backup.nodes_in_maintenance.clone();
    if backup.rules != state.rules {
        let previous = std::mem::replace(&mut state.rules, backup.rules.clone());
        state.verdicts = backup.verdicts.clone();
        state.without_quorum = backup.without_quorum.clone();
        state.revision += 1;
        state.record_restore(&previous, me, now.as_secs());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Level, MaintenanceChange, PublicKey,
        state::{
            HISTORY_LEVEL, RuleSet,
            fixture::{cluster, joining, name, revise},
        },
    };
    use std::assert_matches;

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
        Recoverer {
            joining,
            member: Some((&state.cluster_id, id)),
            replica: Some((state, at(20))),
            live_directors: Vec::new(),
        }
    }

    #[test]
    fn surviving_director_keeps_everything() {
        let state = cluster();
        let plan = plan(member(&state, "d1"), None, NOW).unwrap();
        assert_eq!((plan.me, plan.position), (state.nodes[&name("d1")].id, at(20)));
        let next_node = state.next_node + SKIPPED_IDS;
        let revisions = plan.state.revisions.clone();
        assert!(revisions.has_skipped(state.revision + 1));
        assert_eq!(plan.state, ClusterState { next_node, revisions, level: Level::MIN, ..state });
    }

    #[test]
    fn new_machine_takes_over_name_with_higher_id() {
        let state = cluster();
        let joining = Joining { key: PublicKey([9; 32]), ..joining("d1", 77, Role::Director) };
        let new = Recoverer { joining, member: None, replica: None, live_directors: Vec::new() };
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
        let mut then = cluster();
        let mut now = cluster();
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
        let services: Vec<_> = state.rules_back().map(|(_, rules)| rules.services.len()).collect();
        assert_eq!(services, [1, 0, 0, 1], "the restore, the recovery, and the two before");
    }

    fn with_d9() -> ClusterState {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        state.apply(&Command::NodeJoined(joining("d9", 99, Role::Director))).unwrap();
        state
    }

    #[test]
    fn director_stays_in_maintenance_only_if_it_is_and_another_serves() {
        let serving = with_d9();
        let mut resting = with_d9();
        let on = Command::NodeMaintenance { name: name("d1"), on: true, force: true, at_unix_s: 1 };
        resting.apply(&on).unwrap();
        let rests = |own, from: Option<&ClusterState>, live: &[&str]| {
            let live_directors = live.iter().map(|node| name(node)).collect();
            let node = Recoverer { live_directors, ..member(own, "d1") };
            plan(node, from.map(backup).as_ref(), NOW).unwrap().state.is_in_maintenance(&name("d1"))
        };
        assert!(!rests(&serving, Some(&resting), &[]) && !rests(&serving, Some(&resting), &["d9"]));
        assert!(!rests(&resting, None, &[]) && rests(&resting, None, &["d9"]));
        let damaged = Recoverer { replica: None, ..member(&serving, "d1") };
        let restored = plan(damaged, Some(&backup(&resting)), NOW).unwrap().state;
        assert!(restored.nodes_in_maintenance.is_empty());
    }

    #[test]
    fn no_two_recoveries_share_revision_numbers() {
        let state = with_d9();
        let next = |node, now| plan(member(&state, node), None, now).unwrap().state.next_revision();
        let first = next("d1", NOW);
        let second = next("d9", NOW);
        assert!(first > 1_000_000 && first + REVISION_SPACING <= second);
        assert!(second + REVISION_SPACING <= next("d1", NOW + Duration::from_secs(1)));

        let mut later = state.clone();
        later.apply(&Command::Revise(revise(&state, &RuleSet::default()).into())).unwrap();
        let restored = plan(member(&later, "d1"), Some(&backup(&state)), NOW).unwrap().state;
        assert_eq!(restored.revision, first);
        assert!(later.revisions_lacking_in(&restored).is_empty());
    }

    #[test]
    fn wrong_node_or_backup_is_refused() {
        let state = cluster();
        assert_matches!(plan(member(&state, "r1"), None, NOW), Err(RecoveryRefusal::NoDirector(_)));
        let other = backup(&ClusterState { cluster_id: "other".to_owned(), ..cluster() });
        assert_matches!(
            plan(member(&state, "d1"), Some(&other), NOW),
            Err(RecoveryRefusal::OtherCluster { .. })
        );
        let damaged = Recoverer { replica: None, ..member(&state, "d1") };
        assert_matches!(plan(damaged, None, NOW), Err(RecoveryRefusal::NoState));
    }
}
