//! Decides whether a director's cluster file goes into force.
//!
//! A start applies an edited file only if the cluster has no configuration yet, or once every
//! director that has a `cluster_file` has been heard with the same one. It never undoes a change by
//! command or a rollback. A reload applies an edited file or fails, and leaves an unedited one.

use lvs_config::cluster;
use lvs_model::{
    NodeName, short_digest,
    state::{
        ChangeSource, ClusterState, FileRecord, FileVersion, Revision, RevisionStanding, RuleSet,
    },
};
use std::sync::Arc;

/// The reason for loading a file. Nobody attends a start or a retry, so each holds only until
/// someone else changes the revision at which it began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    Start(u64),
    Reload,
    /// Of the file that a start has left out. Nobody has edited it since, so it is no revert.
    ReloadAfterStart,
    /// Of a reload that found no quorum.
    Retry(u64),
}

/// How a file relates to the cluster's configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileState {
    InForce,
    /// Only the cluster has changed.
    Unedited,
    /// The cluster has never had it.
    Edited,
    /// The director's file from before its last edit.
    Reverted,
    /// This earlier revision: a revert of several edits, or the file of an old disk.
    Older(u64),
    /// This revision, which the cluster has had and left while the director lagged.
    Outdated(u64),
}

/// The reason why an edited file is not applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// It is this revision, and would undo later ones.
    Outdated(u64),
    MayUndoChanges,
    /// These directors have not been heard with it.
    Unheard(Vec<NodeName>),
}

/// A director's file beside one state of the cluster.
pub struct Comparison {
    pub result: FileState,
    pub state: Arc<ClusterState>,
    /// The configuration that the cluster would have with the file.
    pub rules: RuleSet,
    /// The director's record, brought up to date.
    pub record: FileRecord,
    me: NodeName,
    file: FileVersion,
    /// The newest revision with the configuration of an edited file.
    last_in_force: Option<u64>,
}

impl Comparison {
    /// `text` is the digest of the file that has been `parsed`.
    pub fn new(
        state: Arc<ClusterState>,
        me: NodeName,
        stored: FileRecord,
        (parsed, text): (RuleSet, String),
    ) -> Self {
        let rules = state.with_members(parsed);
        let file = FileVersion { text, configuration: digest_of(&rules), revision: state.revision };
        let record = FileRecord { has_no_file: false, ..catch_up(stored, &state, &me) };
        let result = FileState::InForce;
        let mut comparison = Self { result, state, rules, record, me, file, last_in_force: None };
        comparison.result = comparison.classify();
        comparison.update_record();
        comparison
    }

    /// Why a file that is neither in force nor unedited must stay out.
    pub fn obstacle(&self, occasion: Occasion) -> Option<Obstacle> {
        if is_blank(&self.state) {
            return None;
        }
        let unheard = self.unheard();
        match (self.result, occasion) {
            (FileState::Outdated(revision), _) => Some(Obstacle::Outdated(revision)),
            (FileState::Older(revision), Occasion::Start(_) | Occasion::ReloadAfterStart)
                if !unheard.is_empty() =>
            {
                Some(Obstacle::Outdated(revision))
            }
            (FileState::Reverted, Occasion::ReloadAfterStart) if !unheard.is_empty() => {
                Some(self.last_in_force.map_or(Obstacle::Unheard(unheard), Obstacle::Outdated))
            }
            (_, Occasion::Start(since) | Occasion::Retry(since)) if self.is_overtaken(since) => {
                Some(Obstacle::MayUndoChanges)
            }
            (_, Occasion::Start(_)) if self.may_undo_command() => Some(Obstacle::MayUndoChanges),
            (_, Occasion::Start(_)) if !unheard.is_empty() => Some(Obstacle::Unheard(unheard)),
            (_, _) => None,
        }
    }

    fn classify(&mut self) -> FileState {
        if self.rules == *self.state.rules {
            return FileState::InForce;
        }
        if is_blank(&self.state) {
            return FileState::Edited;
        }
        if self.record.loaded.is_none() {
            // A new director's file is no edit if another director has loaded it.
            self.record.loaded = self.loaded_by_another().cloned();
        }
        let mut own = self.record.clone();
        if let Some(trial) = own.trial.take() {
            own.load(trial);
        }
        if own.loaded.as_ref().is_some_and(|loaded| loaded.is_same(&self.file)) {
            return FileState::Unedited;
        }
        let earlier = self.state.rules_back().find(|(_, rules)| *rules == self.rules);
        self.last_in_force = earlier.map(|(revision, _)| revision);
        let is_late = self.loaded_by_another().is_some_and(|it| it.revision > own.loaded_at());
        let is_revert = own.previous.as_ref() == Some(&self.file.configuration) && !is_late;
        match self.last_in_force {
            _ if is_revert => FileState::Reverted,
            None => FileState::Edited,
            Some(revision) if revision < own.loaded_at() => FileState::Older(revision),
            Some(revision) => FileState::Outdated(revision),
        }
    }

    fn update_record(&mut self) {
        let file = self.file.clone();
        let was_edited = self.record.heard.take().is_some();
        let loaded = self.record.loaded.as_ref().filter(|loaded| loaded.is_same(&file));
        let known = loaded.map(|loaded| FileVersion { revision: loaded.revision, ..file.clone() });
        let is_pending = self.state.revisions.unconfirmed.is_some();
        // A rollback to this file does not load it, or the rejected one would look like a revert.
        let is_loaded_again =
            was_edited || last_change(&self.state).is_some_and(|change| change.note.is_load());
        match (self.result, known) {
            (FileState::InForce, None) if is_pending => self.record.trial = Some(file),
            (FileState::InForce, Some(known)) if !is_loaded_again => self.record.load(known),
            (FileState::InForce, _) => self.record.load(file),
            (FileState::Unedited, known) => {
                self.record.loaded = known.or(self.record.loaded.take());
                if self.others().any(|(_, other)| self.is_heard(other)) {
                    self.record.heard = Some(file);
                }
            }
            (_, _) => self.record.heard = Some(file),
        }
    }

    /// The other directors that have a `cluster_file`, or may have one.
    fn others(&self) -> impl Iterator<Item = (&NodeName, Option<&FileRecord>)> {
        let names = self.state.directors().map(|node| &node.name).filter(|name| **name != self.me);
        let records = names.map(|name| (name, self.state.files.get(name)));
        records.filter(|(_, record)| !record.is_some_and(|record| record.has_no_file))
    }

    fn is_heard(&self, record: Option<&FileRecord>) -> bool {
        let heard = record.and_then(|record| record.heard.as_ref());
        heard.is_some_and(|it| it.revision == self.state.revision && it.is_same(&self.file))
    }

    fn unheard(&self) -> Vec<NodeName> {
        let unheard = self.others().filter(|(_, record)| !self.is_heard(*record));
        unheard.map(|(name, _)| name.clone()).collect()
    }

    fn loaded_by_another(&self) -> Option<&FileVersion> {
        let loaded = self.others().filter_map(|(_, record)| record?.loaded.as_ref());
        loaded.filter(|loaded| loaded.is_same(&self.file)).max_by_key(|loaded| loaded.revision)
    }

    fn is_overtaken(&self, since: u64) -> bool {
        changes_after(&self.state, since)
            .any(|change| !change.note.is_load() || change.note.node != self.me)
    }

    /// True if a command has changed the configuration since a director's file last had it, or
    /// since the cluster last had this file.
    fn may_undo_command(&self) -> bool {
        let records = self.others().filter_map(|(_, record)| record);
        let loaded_at = records.chain([&self.record]).map(FileRecord::loaded_at).max();
        let since = loaded_at.unwrap_or(0).min(self.last_in_force.unwrap_or(u64::MAX));
        let Ok(then) = self.state.rules_at(since) else { return true };
        let is_taken_back = then == *self.state.rules;
        changes_after(&self.state, since).any(|change| match change.note.source {
            _ if change.note.is_load() => false,
            ChangeSource::File | ChangeSource::Edit { .. } => !is_taken_back,
            // The edit may build on what a rollback has rejected.
            _ => true,
        })
    }
}

/// Adds what the history says: how a trial has ended, and a load that was not recorded.
fn catch_up(mut record: FileRecord, state: &ClusterState, me: &NodeName) -> FileRecord {
    if let Some(trial) = record.trial.take() {
        match state.standing(trial.revision) {
            RevisionStanding::Pending(_) => record.trial = Some(trial),
            RevisionStanding::Settled => record.load(trial),
            RevisionStanding::Undone { .. } => {}
        }
    }
    for change in changes_after(state, record.loaded_at()) {
        let revision = change.number;
        if change.note.is_load()
            && change.note.node == *me
            && let Ok(rules) = state.rules_at(revision)
        {
            let configuration = digest_of(&rules);
            record.load(FileVersion { text: String::new(), configuration, revision });
        }
    }
    record
}

/// An export omits the members that pools select.
fn digest_of(rules: &RuleSet) -> String {
    short_digest(&cluster::to_toml(rules))
}

/// The later revisions that have changed what a file can say, oldest first.
fn changes_after(state: &ClusterState, revision: u64) -> impl Iterator<Item = &Revision> {
    state.revisions.iter().filter(move |kept| {
        kept.number > revision
            && !matches!(
                kept.note.source,
                ChangeSource::Labels { .. } | ChangeSource::Recovery { .. }
            )
    })
}

/// The revision that has made the configuration in force.
pub fn last_change(state: &ClusterState) -> Option<&Revision> {
    changes_after(state, 0).last()
}

/// True if the cluster has never had a configuration. Labels make revisions too.
pub fn is_blank(state: &ClusterState) -> bool {
    state.oldest_revision() == 0 && state.rules_back().all(|(_, rules)| rules.vips.is_empty())
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
