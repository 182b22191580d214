//! Revisions that change labels: `node label`, and a rollback past one.

use super::ClusterState;
use crate::{
    Labels, NodeName,
    state::{ChangeSource, CommandRefusal, LabelChanges, Revise, RuleSet, selection::reselect},
};
use std::collections::BTreeMap;

impl ClusterState {
    /// The labels that today's members would have after a rollback to `revision`.
    pub fn labels_at(&self, revision: u64) -> BTreeMap<NodeName, Labels> {
        let mut all = self.labels.clone();
        let later = self.revisions.iter().rev().take_while(|later| later.number > revision);
        later.for_each(|later| later.labels.undo(&mut all));
        all.retain(|node, labels| !labels.is_empty() && self.nodes.contains_key(node));
        all
    }

    /// The changes of labels from one revision to another.
    pub fn label_changes(&self, from: u64, to: u64) -> LabelChanges {
        LabelChanges::between(&self.labels_at(from), &self.labels_at(to))
    }

    /// True if a revision from `source` would change a label.
    pub fn changes_labels(&self, source: &ChangeSource) -> bool {
        let mut after = self.clone();
        after.relabel(source).is_ok() && after.labels != self.labels
    }

    /// Fills the pools of `rules` by the labels of `revision`.
    pub(in crate::state) fn select_at(&self, revision: u64, rules: RuleSet) -> RuleSet {
        reselect(&rules, &self.nodes, &self.labels_at(revision)).unwrap_or(rules)
    }

    /// Applies the edit of `revise` and the labels that its source implies, as one revision.
    pub(super) fn edit_and_relabel(
        &mut self,
        revise: &Revise,
        unix_s: u64,
    ) -> Result<(), CommandRefusal> {
        let revision = self.revision;
        let labels = self.labels.clone();
        self.relabel(&revise.note.source)?;
        if let Err(refusal) = self.edit(Some(revise.base_revision), &revise.edit, unix_s) {
            self.labels = labels;
            return Err(refusal);
        }
        if self.revision == revision && self.labels != labels {
            self.revision += 1;
            self.reselect_members(unix_s);
        }
        Ok(())
    }

    fn relabel(&mut self, source: &ChangeSource) -> Result<(), CommandRefusal> {
        match source {
            ChangeSource::Labels { names, set, remove } => {
                self.set_labels(names, set, remove)?;
                self.labels.retain(|_, labels| !labels.is_empty());
            }
            ChangeSource::Rollback { to } | ChangeSource::Unconfirmed { to } => {
                self.labels = self.labels_at(*to);
            }
            ChangeSource::File
            | ChangeSource::Edit { .. }
            | ChangeSource::Backup
            | ChangeSource::Recovery { .. } => {}
        }
        Ok(())
    }
}
