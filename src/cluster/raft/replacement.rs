//! Replaces a node's whole log with a snapshot, for recovery or for a diverged replica.

use super::{
    io::{
        disk::{DiskChange, LogDatabase, LogOwner, StoredSnapshot, seal_snapshot},
        state_machine::{self, AppliedState},
        store_error::StoreError,
    },
    types::{LogId, RaftMember, SnapshotMeta, StoredMembership, Vote},
};
use lvs_model::{NodeId, codec::CodecError, packed, state::ClusterState};
use lvs_transport::files;
use openraft::Membership;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::MetadataExt,
    path::Path,
    time::Duration,
};

/// A director whose term is this far ahead has recovered the cluster. Elections never jump so far.
pub const RECOVERY_TERMS: u64 = 1000;
/// The distance between the terms of any two recoveries, so that the later one is recognised even
/// after elections in the other.
const TERM_SPACING: u64 = 2 * RECOVERY_TERMS;
/// Directors that recover in the same second are ordered by their ID modulo this. It is prime,
/// because recoveries raise IDs by round numbers.
const SLOTS: u64 = 997;

/// A counter's value after a recovery by `me`: above `known`, and above what the old cluster can
/// have reached. It grows with the clock, so a second recovery ends above a first one that it knows
/// nothing of. The values of two recoveries are at least `spacing` apart.
pub fn after_recovery(known: u64, seconds: u64, me: NodeId, spacing: u64) -> u64 {
    let per_second = 1000 * spacing;
    let second = seconds.max((known / per_second).saturating_add(2));
    second.saturating_mul(per_second).saturating_add(me.0 % SLOTS * spacing)
}

/// The term and index of the last applied entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct LogPosition {
    pub term: u64,
    pub index: u64,
}

impl LogPosition {
    pub fn from_applied(applied: &AppliedState) -> Self {
        Self::from_log_id(applied.meta.last_log_id)
    }

    pub(crate) fn from_log_id(entry: Option<LogId>) -> Self {
        entry.map_or_else(Self::default, |id| Self { term: id.leader_id.term, index: id.index })
    }
}

/// A log that consists of one snapshot.
#[derive(Debug)]
pub struct Replacement {
    pub(super) snapshot: StoredSnapshot,
    /// Minimum term of the new log's vote.
    pub(super) term: u64,
    /// The old log may have changes that the new one never had.
    pub has_diverged: bool,
}

impl Replacement {
    /// Builds a log in which `me` is the only voter, and which is ahead of every other log in the
    /// cluster. The other members then install its snapshot, like any lagging follower.
    ///
    /// # Errors
    /// The state is too large for a snapshot.
    ///
    /// # Panics
    /// If `me` is not a member in `state`.
    pub fn recovered(
        state: &ClusterState,
        me: NodeId,
        known: LogPosition,
        unix_now: Duration,
    ) -> Result<Self, CodecError> {
        let raised = |known| after_recovery(known, unix_now.as_secs(), me, TERM_SPACING);
        let term = raised(known.term);
        let id = Some(LogId::new(Vote::new(term, me.0).leader_id, raised(known.index)));
        let members = state
            .nodes
            .values()
            .map(|node| (node.id.0, RaftMember { name: node.name.clone(), addr: node.addr }));
        let membership =
            Membership::new(vec![BTreeSet::from([me.0])], members.collect::<BTreeMap<_, _>>());
        let last_membership =
            StoredMembership::new(id, membership.expect("the recovering node is a member"));
        let meta = SnapshotMeta { last_log_id: id, last_membership };
        Ok(Self {
            snapshot: StoredSnapshot { meta, data: state_machine::encode(state)? },
            term: term.saturating_add(1),
            has_diverged: false,
        })
    }

    /// Atomically replaces the log while Raft is not running. The old log is kept as
    /// [`files::REPLACED_RAFT_LOG`], and stays in place on error.
    pub fn install(&self, data_dir: &Path, cluster_id: &str, me: NodeId) -> Result<(), StoreError> {
        self.install_keeping(None, data_dir, &LogOwner::new(cluster_id, me.0))
    }

    /// `vote` is the node's last vote, which must not regress.
    pub(super) fn install_keeping(
        &self,
        vote: Option<Vote>,
        data_dir: &Path,
        owner: &LogOwner,
    ) -> Result<(), StoreError> {
        let path = data_dir.join(files::RAFT_LOG);
        let sealed = seal_snapshot(&self.snapshot).map_err(|error| StoreError::TooLong {
            path: path.clone(),
            what: format!("a snapshot: {error}"),
        })?;
        let vote = vote
            .filter(|vote| vote.leader_id.term >= self.term)
            .unwrap_or_else(|| Vote::new(self.term, 0));
        let end = self.snapshot.meta.last_log_id;
        let mut changes = vec![
            DiskChange::Level(packed::level_of(&self.snapshot.data)),
            DiskChange::Snapshot(sealed),
            DiskChange::Vote(vote),
            DiskChange::Committed(end),
        ];
        changes.extend(end.map(DiskChange::Purge));
        let kept = data_dir.join(files::REPLACED_RAFT_LOG);
        // After a failed attempt, both names belong to the same file.
        if fs::metadata(&kept).is_ok_and(|earlier| earlier.nlink() == 1) {
            files::set_aside(data_dir, &[files::REPLACED_RAFT_LOG]).map_err(|error| {
                StoreError::Io {
                    path: kept.clone(),
                    doing: "move",
                    source: io::Error::other(error),
                }
            })?;
        }
        LogDatabase::replace(&path, &kept, owner, &changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::io::disk::format_at;
    use lvs_base::io::scratch::Scratch;
    use lvs_model::{
        Level,
        state::fixture::{cluster, name},
    };

    #[test]
    fn of_two_recoveries_one_is_recognised_as_later() {
        let state = cluster();
        let term = |node: &str, known: u64, unix_s| {
            let me = state.nodes[&name(node)].id;
            let known = LogPosition { term: known, index: 9 };
            Replacement::recovered(&state, me, known, Duration::from_secs(unix_s)).unwrap().term
        };
        let now = 1_800_000_000;
        let first = term("d1", 7, now);
        let others = [term("r1", 7, now), term("d1", 7, now + 1), term("d1", first, now - 3600)];
        for other in others {
            assert!(first.abs_diff(other) >= TERM_SPACING, "{first} and {other}");
        }
        assert!(first < others[1].min(others[2]));
        assert!(term("d1", 7, 2 * now) < 1 << 53, "JSON parsers must keep it exact");
    }

    #[test]
    fn recovered_log_is_ahead_and_old_log_is_kept() {
        let dir = Scratch::new();
        let state = ClusterState { level: Level::MAX, ..cluster() };
        let me = state.nodes[&name("d1")].id;
        let path = dir.path().join(files::RAFT_LOG);
        let owner = LogOwner::new(&state.cluster_id, me.0);
        LogDatabase::create(&path, &owner).unwrap();
        let log =
            Replacement::recovered(&state, me, LogPosition { term: 7, index: 900 }, Duration::ZERO)
                .unwrap();
        log.install(dir.path(), &state.cluster_id, me).unwrap();

        let (_, contents) = LogDatabase::open(&path, &owner).unwrap();
        let snapshot = contents.snapshot.unwrap();
        let end = snapshot.meta.last_log_id.unwrap();
        assert_eq!(state_machine::decode(&snapshot.data).unwrap(), state);
        assert!(
            end.leader_id.term > 7 + RECOVERY_TERMS
                && end.index > 900
                && contents.vote.unwrap().leader_id > end.leader_id
        );
        assert_eq!(snapshot.meta.last_membership.voter_ids().collect::<Vec<_>>(), [me.0]);
        assert!(
            contents.level == Level::MAX && format_at(contents.level) > 15,
            "the previous release must refuse the file"
        );
        assert!(
            LogDatabase::open(&dir.path().join(files::REPLACED_RAFT_LOG), &owner)
                .unwrap()
                .1
                .snapshot
                .is_none()
        );
        log.install(dir.path(), &state.cluster_id, me).unwrap();
        assert!(dir.path().join("former/1").join(files::REPLACED_RAFT_LOG).exists());
    }
}
