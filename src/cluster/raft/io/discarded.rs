//! Saves a state that is replaced by one that lacks some of its changes, as after a recovery.

use super::state_machine::{self, AppliedState};
use crate::{
    overrides::{
        administration_lacking_in, overrides, overrides_lacking_in, settings_ending_with,
        settings_lacking_in,
    },
    raft::{
        message::MAX_SNAPSHOT_BYTES,
        types::{LogId, Vote},
    },
};
use lvs_base::{
    errors::with_sources,
    io::durable::{self, FileIoError},
};
use lvs_config::cluster::to_toml;
use lvs_model::{
    NodeId, codec,
    state::{ClusterState, join_abbreviated},
};
use lvs_transport::files;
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
/// The state of a node that has given up its identity, until it has a new state to compare with.
pub const SUPERSEDED_FILE: &str = "superseded.state";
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
struct DiscardedState {
    revisions: Vec<u64>,
    overrides: Vec<String>,
    #[serde(with = "serde_bytes")]
    snapshot: Vec<u8>,
}

/// The content of [`SUPERSEDED_FILE`].
#[derive(Serialize, Deserialize)]
struct Superseded {
    me: NodeId,
    /// The indexes of the entries that [`AppliedState`] names.
    last_change: Option<u64>,
    last_administration: Option<u64>,
    #[serde(with = "serde_bytes")]
    snapshot: Vec<u8>,
}

impl Discarded {
    /// Saves the state of a node that is about to join again, for [`Self::compare_superseded`].
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_superseded(
        old: &AppliedState,
        me: NodeId,
        was_replaced: bool,
        data_dir: &Path,
    ) -> Result<(), Box<dyn Error>> {
        // The indexes of a branch say nothing, so its overrides count whenever they were set.
        let is_overriding_branch = !was_replaced && !overrides(&old.state).is_empty();
        let superseded = Superseded {
            me,
            last_change: is_overriding_branch.then_some(u64::MAX).or(old.last_possible_change()),
            last_administration: old.last_possible_administration(),
            snapshot: old.encode()?,
        };
        let bytes = codec::encode(&superseded, MAX_FILE_BYTES)?;
        Ok(durable::write(&data_dir.join(SUPERSEDED_FILE), &bytes)?)
    }

    /// Saves and returns what the cluster's state lacks of a superseded one, if there is one.
    pub fn compare_superseded(new: &ClusterState, data_dir: PathBuf) -> Option<Self> {
        keep_superseded(data_dir, new).unwrap_or_else(|error| {
            tracing::error!(error = with_sources(&*error), "cannot compare the former state");
            None
        })
    }

    /// True if overrides are among the losses, and `state` still lacks one.
    pub fn has_overrides_lacking_in(&self, state: &ClusterState) -> bool {
        overrides_lacking_in(&self.state, state).iter().any(|lost| self.overrides.contains(lost))
    }

    /// Returns `None` if nothing was discarded, or the file is unreadable.
    pub fn load(data_dir: &Path) -> Option<Self> {
        let bytes = durable::read(&data_dir.join(STATE_FILE), MAX_FILE_BYTES as u64).ok()??;
        let DiscardedState { revisions, overrides, snapshot } =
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
            state.with_members((*old.rules).clone()) == *state.rules
                && old.nodes.keys().filter(|node| state.nodes.contains_key(*node)).all(has_labels)
        };
        old != state
            && !state.cluster_id.is_empty()
            && (self.revisions.is_empty() || has_revisions())
            && settings_lacking_in(old, state).iter().all(|lost| !self.overrides.contains(lost))
    }
}

fn keep_superseded(
    data_dir: PathBuf,
    new: &ClusterState,
) -> Result<Option<Discarded>, Box<dyn Error>> {
    let path = data_dir.join(SUPERSEDED_FILE);
    let Some(bytes) = durable::read(&path, MAX_FILE_BYTES as u64)? else { return Ok(None) };
    let stored: Superseded = codec::decode(&bytes, MAX_FILE_BYTES)?;
    let entry = |index| LogId::new(Vote::new(0, 0).leader_id, index);
    let old = AppliedState {
        last_change: stored.last_change.map(entry),
        last_administration: stored.last_administration.map(entry),
        state: state_machine::decode(&stored.snapshot)?.into(),
        ..AppliedState::default()
    };
    Keeper { data_dir, me: stored.me }.keep(&old, new, false);
    durable::remove(&path)?;
    Ok(Some(Discarded {
        revisions: lost_revisions(&old.state, new),
        overrides: lost_settings(&old, new, false),
        state: ClusterState::clone(&old.state),
    }))
}

/// A node that has only loaded its file loses nothing if the cluster has had that file too.
fn lost_revisions(old: &ClusterState, new: &ClusterState) -> Vec<u64> {
    let lacking = old.revisions_lacking_in(new);
    if lacking.is_empty() || old.has_commands_lacking_in(new) {
        return lacking;
    }
    let loaded = new.with_members((*old.rules).clone());
    let mut since = new.revisions.iter().filter(|revision| revision.number >= lacking[0]);
    let is_loaded =
        |number| new.rules_at(number).is_ok_and(|rules| new.with_members(rules) == loaded);
    if since.any(|revision| is_loaded(revision.number)) { Vec::new() } else { lacking }
}

/// Settings have no history. Those of a node that merely lags were changed on purpose.
fn lost_settings(old: &AppliedState, new: &ClusterState, has_diverged: bool) -> Vec<String> {
    if old.state.cluster_id != new.cluster_id {
        return settings_ending_with(&old.state, new);
    }
    let Some(kept_until) = new.revisions.recovered_since(&old.state.revisions) else {
        return if has_diverged { settings_lacking_in(&old.state, new) } else { Vec::new() };
    };
    let is_lost = |index: Option<u64>| index > Some(kept_until);
    let mut lost = Vec::new();
    if is_lost(old.last_possible_change()) {
        lost.extend(overrides_lacking_in(&old.state, new));
    }
    if is_lost(old.last_possible_administration()) {
        lost.extend(administration_lacking_in(&old.state, new));
    }
    lost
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
        let revisions = lost_revisions(&old.state, new);
        let overrides = lost_settings(old, new, has_diverged);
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
        let stored = DiscardedState { revisions, overrides, snapshot: old.encode()? };
        let unaccepted = std::fs::read(Discarded::config_file(&self.data_dir));
        if unaccepted.is_ok_and(|earlier| earlier != text.as_bytes()) {
            files::set_aside(&self.data_dir, &DISCARDED_FILES)?;
        }
        durable::write(&self.data_dir.join(STATE_FILE), &codec::encode(&stored, MAX_FILE_BYTES)?)?;
        Ok(durable::write(&Discarded::config_file(&self.data_dir), text.as_bytes())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;
    use lvs_model::{
        Level, MaintenanceChange, Role, Roles,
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
        let applied = AppliedState {
            last_change,
            last_administration: last_change,
            state: old.clone().into(),
            ..Default::default()
        };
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
        let of = "r1".parse().unwrap();
        let change = MaintenanceChange::Disable;
        old.apply(&Command::Maintenance { of, change, at_unix_s: 1 }).unwrap();
        assert_eq!(discarded(&old, 21, &new).unwrap().overrides, ["the disabling of http/r1"]);
        assert!(discarded(&old, 19, &new).is_none(), "it was enabled again before the recovery");
    }

    #[test]
    fn override_in_a_snapshot_or_on_a_branch_is_reported() {
        let (mut old, new) = branches();
        let change = MaintenanceChange::Drain;
        old.apply(&Command::Maintenance { of: name("r1"), change, at_unix_s: 1 }).unwrap();
        for (snapshot_end, was_replaced, is_lost) in
            [(500, true, true), (19, true, false), (19, false, true)]
        {
            let dir = Scratch::new();
            let applied = AppliedState {
                hidden_until: Some(LogId::new(Vote::new(2, 1).leader_id, snapshot_end)),
                state: old.clone().into(),
                ..Default::default()
            };
            let me = old.nodes[&name("d1")].id;
            Discarded::save_superseded(&applied, me, was_replaced, dir.path()).unwrap();
            Discarded::compare_superseded(&new, dir.path().into()).unwrap();
            assert_eq!(Discarded::load(dir.path()).is_some(), is_lost, "{snapshot_end}");
        }
    }

    #[test]
    fn lost_roles_removal_and_rotation_are_reported() {
        let (shared, recovered) = branches();
        let mut old = shared.clone();
        let roles = Roles::new([Role::Witness]).unwrap();
        old.apply(&Command::NodeRoles { name: name("r1"), roles }).unwrap();
        old.apply(&Command::NodeLeft(name("r2"))).unwrap();
        old.security.keyring.last += 1;
        let expected =
            ["the roles of r1 (witness)", "the removal of r2", "the rotation of the gossip key"];
        for new in [shared, recovered] {
            assert_eq!(discarded(&old, 21, &new).unwrap().overrides, expected);
        }
    }
}
