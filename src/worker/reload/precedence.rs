//! Decides whether a director's cluster file is an edit that should go into force.
//!
//! A reload puts an edited file in force, or fails and says why. A file that nobody has edited never
//! overrides the cluster.

use lvs_model::{
    config::cluster,
    short_digest,
    state::{ChangeSource, ClusterState, Revision, RuleSet, diff},
};
use serde::{Deserialize, Serialize};

/// The message of a revision that a reload or a start has made.
pub const LOADED: &str = "loaded from `cluster_file`";

/// This director's file when it was last seen in force, whoever put it there.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileRecord {
    /// The digest of its text, whose meaning may change with a release.
    digest: String,
    /// The revision at which it was first seen in force, or at which a director loaded it again.
    revision: u64,
    /// The digest of its configuration, which ignores comments. Version 0.5.0 does not write it.
    configuration: Option<String>,
    /// The same for the file before it.
    previous: Option<String>,
}

/// A parsed cluster file.
pub struct CandidateFile {
    /// The configuration that the cluster would have with it.
    pub rules: RuleSet,
    digest: String,
    configuration: String,
}

/// How a file relates to the cluster's configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileState {
    InForce,
    /// Only the cluster has changed.
    Unedited,
    /// Only the file has changed, so even a start applies it.
    Edited,
    /// Both may have changed, so only a reload applies it.
    Diverged,
    /// The cluster has had the file and has moved on, so only `apply` does. The revision is unknown
    /// if the history is too short to tell.
    Outdated(Option<u64>),
}

impl CandidateFile {
    pub fn new(state: &ClusterState, parsed: RuleSet, digest: String) -> Self {
        let rules = state.with_members(parsed);
        Self { configuration: digest_of(&rules), rules, digest }
    }

    pub fn compare(&self, state: &ClusterState, record: Option<&FileRecord>) -> FileState {
        match record {
            _ if self.rules == *state.rules => FileState::InForce,
            _ if is_blank(state) => FileState::Edited,
            Some(record) if self.is_recorded(record) => FileState::Unedited,
            Some(record) => self.compare_edit(state, record),
            None => self.compare_without_record(state),
        }
    }

    fn compare_edit(&self, state: &ClusterState, record: &FileRecord) -> FileState {
        // Version 0.5.0 recorded no configuration, and may have refused this very edit.
        let has_recorded_file = record.configuration == Some(digest_of(&state.rules));
        // The edit may build on what a rollback has rejected.
        let is_rolled_back = state
            .revisions
            .iter()
            .any(|kept| kept.number > record.revision && kept.note.source.rollback_to().is_some());
        // A trial by command that was taken back, or a revert that follows a rollback.
        let is_deliberate = |replaced| {
            !was_loaded(state, replaced) && (has_recorded_file || self.is_previous(record))
        };
        match self.last_in_force(state, record.revision) {
            None if has_recorded_file && !is_rolled_back => FileState::Edited,
            None => FileState::Diverged,
            Some(replaced) if is_deliberate(replaced) => FileState::Diverged,
            Some(replaced) => FileState::Outdated(Some(replaced)),
        }
    }

    /// A reinstalled director knows only the history.
    fn compare_without_record(&self, state: &ClusterState) -> FileState {
        if let Some(replaced) = self.last_in_force(state, 0) {
            return FileState::Outdated(Some(replaced));
        }
        let keeps_commands = was_loaded(state, state.revision) && !self.undoes_command(state);
        let is_history_whole = state.oldest_revision() == 0;
        match (keeps_commands, is_history_whole) {
            (true, true) => FileState::Edited,
            (true, false) | (false, true) => FileState::Diverged,
            (false, false) => FileState::Outdated(None),
        }
    }

    /// The newest revision with this configuration, from revision `since` on.
    fn last_in_force(&self, state: &ClusterState, since: u64) -> Option<u64> {
        let mut history = state.rules_back().take_while(|(revision, _)| *revision >= since);
        history.find(|(_, rules)| *rules == self.rules).map(|(revision, _)| revision)
    }

    /// True if the file reverses a change by command, which a later file may have included.
    fn undoes_command(&self, state: &ClusterState) -> bool {
        let planned = diff(&state.rules, &self.rules);
        let mut changes = state.rules_back().zip(state.rules_back().skip(1));
        changes.any(|((revision, after), (_, before))| {
            !was_loaded(state, revision)
                && diff(&after, &before).iter().any(|reversal| planned.contains(reversal))
        })
    }

    fn is_recorded(&self, record: &FileRecord) -> bool {
        record.digest == self.digest || record.configuration.as_ref() == Some(&self.configuration)
    }

    /// True if this is the director's file from before its last edit.
    pub fn is_previous(&self, record: &FileRecord) -> bool {
        record.previous.as_ref() == Some(&self.configuration)
    }

    /// The record of this file, which is unedited or else in force at `revision`.
    pub fn record(
        &self,
        state: &ClusterState,
        old: Option<&FileRecord>,
        revision: u64,
    ) -> FileRecord {
        let digest = self.digest.clone();
        let configuration = Some(self.configuration.clone());
        if let Some(same) = old.filter(|old| self.is_recorded(old)) {
            // After a rollback to it, the rejected file must still count as outdated.
            let is_loaded_again = self.rules == *state.rules && was_loaded(state, revision);
            let revision = if is_loaded_again { revision } else { same.revision };
            return FileRecord { digest, revision, configuration, ..same.clone() };
        }
        let previous = old.and_then(|old| old.configuration.clone());
        FileRecord { digest, revision, configuration, previous }
    }
}

/// An export omits the members that pools select.
fn digest_of(rules: &RuleSet) -> String {
    short_digest(&cluster::to_toml(rules))
}

/// True if the configuration of `revision` came from a director's file, and not from a command.
pub fn was_loaded(state: &ClusterState, revision: u64) -> bool {
    let is_change = |kept: &&Revision| {
        !matches!(kept.note.source, ChangeSource::Labels { .. } | ChangeSource::Recovery { .. })
    };
    let change = state.revisions.iter().filter(is_change).rfind(|kept| kept.number <= revision);
    change.is_some_and(|change| change.note.message.as_deref() == Some(LOADED))
}

/// True if the cluster has never had a configuration. Labels make revisions too.
pub fn is_blank(state: &ClusterState) -> bool {
    state.oldest_revision() == 0 && state.rules_back().all(|(_, rules)| rules.vips.is_empty())
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
