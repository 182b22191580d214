//! Saves a state that is replaced by one that lacks some of its changes, as after a recovery.

use super::state_machine::{self, AppliedState};
use crate::{
    overrides::{overrides_lacking_in, settings_lacking_in},
    raft::message::MAX_SNAPSHOT_BYTES,
};
use lvs_base::{
    errors::with_sources,
    io::durable::{self, FileIoError},
};
use lvs_model::{
    NodeId, codec,
    config::cluster::to_toml,
    state::{ClusterState, join_abbreviated},
};
use serde::{Deserialize, Serialize};
use std::{
    error::Error,
    path::{Path, PathBuf},
};

/// The state with its history, for `export`. It stays until the next one is discarded.
const STATE_FILE: &str = "discarded.state";
/// Its configuration as a cluster file. The loss is reported for as long as this exists.
const CONFIG_FILE: &str = "discarded.toml";
pub const DISCARDED_FILES: [&str; 2] = [CONFIG_FILE, STATE_FILE];
const MAX_FILE_BYTES: usize = 2 * MAX_SNAPSHOT_BYTES;

/// The changes that this node has last discarded.
#[derive(Debug)]
pub struct Discarded {
    /// Oldest first.
    pub revisions: Vec<u64>,
    /// Phrases such as `the drain of http/r1`.
    pub overrides: Vec<String>,
    /// The state that had them.
    pub state: ClusterState,
}

/// The content of [`STATE_FILE`]. The snapshot carries the version.
#[derive(Serialize, Deserialize)]
struct Stored {
    revisions: Vec<u64>,
    overrides: Vec<String>,
    #[serde(with = "serde_bytes")]
    snapshot: Vec<u8>,
}

impl Discarded {
    /// Returns `None` if nothing was discarded, or the file is unreadable.
    pub fn load(data_dir: &Path) -> Option<Self> {
        let bytes = durable::read(&data_dir.join(STATE_FILE), MAX_FILE_BYTES as u64).ok()??;
        let Stored { revisions, overrides, snapshot } =
            codec::decode(&bytes, MAX_FILE_BYTES).ok()?;
        Some(Self { revisions, overrides, state: state_machine::decode(&snapshot).ok()? })
    }

    /// The discarded configuration. An operator deletes it to accept the loss.
    pub fn config_file(data_dir: &Path) -> PathBuf {
        data_dir.join(CONFIG_FILE)
    }

    /// Ends the report of the loss.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub fn dismiss(data_dir: &Path) -> Result<(), FileIoError> {
        durable::remove(&Self::config_file(data_dir))
    }

    /// True if `state` has replaced the discarded one, and has all that was lost again.
    pub fn is_restored_in(&self, state: &ClusterState) -> bool {
        let old = &self.state;
        let has_labels = |node| old.labels.get(node) == state.labels.get(node);
        let has_revisions = || {
            state.complete((*old.rules).clone()) == *state.rules
                && old.nodes.keys().filter(|node| state.nodes.contains_key(*node)).all(has_labels)
        };
        old != state
            && !state.cluster_id.is_empty()
            && (self.revisions.is_empty() || has_revisions())
            && settings_lacking_in(old, state).iter().all(|lost| !self.overrides.contains(lost))
    }
}

/// Saves what a node discards.
pub struct Keeper {
    pub data_dir: PathBuf,
    pub me: NodeId,
}

impl Keeper {
    /// Saves `old` if `new` lacks some of its changes. Only directors and voters do, so that a large
    /// cluster reports a loss only a few times. A failure must not keep the node out of its cluster.
    pub fn keep(&self, old: &AppliedState, new: &ClusterState, has_diverged: bool) {
        let has_a_say = old.state.directors().any(|node| node.id == self.me)
            || old.meta.last_membership.voter_ids().any(|id| id == self.me.0);
        let revisions = old.state.revisions_lacking_in(new);
        // Overrides have no history. Those of a node that merely lags were changed on purpose.
        let kept_until = new.revisions.recovered_since(&old.state.revisions);
        let overrides = match old.last_change.zip(kept_until) {
            Some((change, kept)) if change.index > kept => overrides_lacking_in(&old.state, new),
            None if has_diverged && kept_until.is_none() => settings_lacking_in(&old.state, new),
            Some(_) | None => Vec::new(),
        };
        if !has_a_say || (revisions.is_empty() && overrides.is_empty()) {
            return;
        }
        tracing::warn!(
            revisions = join_abbreviated(&revisions),
            overrides = overrides.len(),
            "discarding committed changes"
        );
        if let Err(error) = self.save(old, revisions, overrides) {
            tracing::error!(error = with_sources(&*error), "cannot save the discarded changes");
        }
    }

    fn save(
        &self,
        old: &AppliedState,
        revisions: Vec<u64>,
        overrides: Vec<String>,
    ) -> Result<(), Box<dyn Error>> {
        let listed: String =
            overrides.iter().map(|lost| format!("# also lost: {lost}\n")).collect();
        let text = format!(
            "# lvs-agent cluster file, discarded at revision {}\n{listed}\n{}",
            old.state.revision,
            to_toml(&old.state.rules)
        );
        let stored = Stored { revisions, overrides, snapshot: old.encode()? };
        durable::write(&self.data_dir.join(STATE_FILE), &codec::encode(&stored, MAX_FILE_BYTES)?)?;
        Ok(durable::write(&Discarded::config_file(&self.data_dir), text.as_bytes())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{LogId, Vote};
    use lvs_base::io::scratch::Scratch;
    use lvs_model::{
        Level, MaintenanceChange,
        state::{
            Command, RuleSet,
            fixture::{cluster, name, revise},
        },
    };

    /// The state at log entry 20, and a recovery from it.
    fn branches() -> (ClusterState, ClusterState) {
        let shared = ClusterState { level: Level::MAX, ..cluster() };
        let mut recovered = shared.clone();
        recovered.record_recovery(&name("d1"), 500, 20, 7);
        (shared, recovered)
    }

    fn discarded(old: &ClusterState, changed_at: u64, new: &ClusterState) -> Option<Discarded> {
        let dir = Scratch::new();
        let last_change = Some(LogId::new(Vote::new(2, 1).leader_id, changed_at));
        let applied = AppliedState { last_change, state: old.clone().into(), ..Default::default() };
        Keeper { data_dir: dir.path().into(), me: old.nodes[&name("d1")].id }
            .keep(&applied, new, true);
        let found = Discarded::load(dir.path());
        assert_eq!(Discarded::config_file(dir.path()).exists(), found.is_some());
        found
    }

    #[test]
    fn lost_revision_is_kept_until_it_is_applied_again() {
        let (mut old, mut new) = branches();
        assert!(discarded(&old, 20, &new).is_none());
        old.apply(&Command::Revise(revise(&old, &RuleSet::default()).into())).unwrap();
        let kept = discarded(&old, 21, &new).unwrap();
        assert_eq!((&kept.revisions, &kept.state), (&vec![2], &old));
        assert!(!kept.is_restored_in(&old) && !kept.is_restored_in(&new));
        new.apply(&Command::Revise(revise(&new, &RuleSet::default()).into())).unwrap();
        assert!(kept.is_restored_in(&new));
    }

    #[test]
    fn override_lost_to_a_restored_disk_is_kept_until_it_is_made_again() {
        let disable = |at_unix_s| Command::Maintenance {
            of: name("r1"),
            change: MaintenanceChange::Disable,
            at_unix_s,
        };
        let mut old = cluster();
        let mut restored = cluster();
        old.apply(&disable(1)).unwrap();
        let kept = discarded(&old, 21, &restored).unwrap();
        assert_eq!(kept.overrides, ["the disabling of http/r1"]);
        assert!(!kept.is_restored_in(&old) && !kept.is_restored_in(&restored));
        restored.apply(&disable(2)).unwrap();
        assert!(kept.is_restored_in(&restored));
    }

    #[test]
    fn override_counts_only_if_the_recovery_missed_it() {
        let (mut old, new) = branches();
        let (of, change) = ("r1".parse().unwrap(), MaintenanceChange::Disable);
        old.apply(&Command::Maintenance { of, change, at_unix_s: 1 }).unwrap();
        assert_eq!(discarded(&old, 21, &new).unwrap().overrides, ["the disabling of http/r1"]);
        assert!(discarded(&old, 19, &new).is_none(), "it was enabled again before the recovery");
    }
}
