//! Revision numbers across a recovery.
//!
//! The lost voters may have made revisions that the recovering director never saw. It therefore
//! reserves a number beyond their reach. The configuration keeps its number until it next changes:
//!
//! ```text
//!  7 ──▶ 8 ──▶ 9                 on the lost voters, discarded
//!  └───▶ 500 ──▶ 501             500 is the recovery, with the configuration of 7
//! ```
//!
//! Both entries enter the history together, so the current revision's predecessor is always the
//! number before it.

use super::{ChangeNote, ChangeSource, MAX_REVISIONS, RecoveryMark, Revise, Revision, Revisions};
use crate::{NodeName, state::cluster_state::ClusterState};

impl Revision {
    /// The number of the revision before this one.
    pub fn previous(&self) -> u64 {
        self.recovered_from().unwrap_or(self.number - 1)
    }

    fn recovered_from(&self) -> Option<u64> {
        if let ChangeSource::Recovery { from } = self.note.source { Some(from) } else { None }
    }
}

impl Revisions {
    /// The number of the change that follows revision `base`.
    pub fn number_after(&self, base: u64) -> u64 {
        let recovery = self.with_last_recovery().find(|kept| kept.recovered_from() == Some(base));
        recovery.map_or(base, |recovery| recovery.number) + 1
    }

    /// True if a recovery has skipped this number.
    pub fn has_skipped(&self, number: u64) -> bool {
        self.with_last_recovery().any(|kept| kept.previous() < number && number < kept.number)
    }

    /// The last index of the old Raft log that a recovery has kept, if `earlier` predates it.
    pub fn recovered_since(&self, earlier: &Self) -> Option<u64> {
        self.recovery.as_ref().filter(|_| self.recovery != earlier.recovery).map(|mark| mark.index)
    }

    fn with_last_recovery(&self) -> impl Iterator<Item = &Revision> {
        self.iter().chain(self.recovery.as_ref().map(|mark| &mark.entry))
    }
}

impl ClusterState {
    /// Records that `node` has recovered the cluster from log entry `index`, and makes the next
    /// change follow `number`.
    pub fn record_recovery(&mut self, node: &NodeName, number: u64, index: u64, unix_s: u64) {
        let note = ChangeNote::automatic(node, ChangeSource::Recovery { from: self.revision });
        let unchanged = Revise::new(number - 1, (&self.rules, &self.rules), note, self.level);
        if let Ok(revise) = unchanged {
            let mut history = Revisions::default();
            history.record(&revise, unix_s);
            self.revisions.recovery = history.kept.pop_back().map(|entry| RecoveryMark {
                entry: Revision { summary: "no changes".to_owned(), ..entry },
                index,
            });
        }
    }

    /// The number that the next change gets.
    pub fn next_revision(&self) -> u64 {
        self.revisions.number_after(self.revision)
    }

    /// Moves the first change after a recovery behind the reserved number. `before` is the revision
    /// before the command that has just been applied.
    pub(in crate::state) fn renumber_after_recovery(&mut self, before: u64) {
        let Revisions { kept, unconfirmed, recovery, .. } = &mut self.revisions;
        let is_first = |mark: &&RecoveryMark| {
            self.revision != before && mark.entry.recovered_from() == Some(before)
        };
        let Some(RecoveryMark { entry, .. }) = recovery.as_ref().filter(is_first) else { return };
        let old = self.revision;
        let new = entry.number + 1;
        self.revision = new;
        if let Some(change) = kept.pop_back() {
            kept.extend([entry.clone(), Revision { number: new, ..change }]);
            let excess = kept.len().saturating_sub(MAX_REVISIONS);
            kept.drain(..excess);
        }
        if let Some(pending) = unconfirmed.as_mut().filter(|pending| pending.revision == old) {
            pending.revision = new;
        }
    }

    /// True if [`Self::rules_at`] knows this revision.
    pub fn has_revision(&self, number: u64) -> bool {
        (self.oldest_revision()..=self.revision).contains(&number)
            && !self.revisions.has_skipped(number)
    }

    /// The last revision that a command has made, or may have made before the history begins.
    pub fn commanded_revision(&self) -> u64 {
        let automatic = self.revisions.kept.iter().rev().take_while(|it| !it.note.is_by_command());
        automatic.last().map_or(self.revision, Revision::previous)
    }

    /// The time of the latest revision in the history that a command has made.
    pub fn commanded_at_unix_s(&self) -> Option<u64> {
        let commanded = self.revisions.iter().filter(|revision| revision.note.is_by_command());
        commanded.map(|revision| revision.unix_s).max()
    }

    /// True if `other` lacks a revision that a command has made.
    pub fn has_commands_lacking_in(&self, other: &Self) -> bool {
        let lacking = self.revisions_lacking_in(other);
        lacking.first().is_some_and(|oldest| *oldest <= self.commanded_revision())
    }

    /// The revisions that are lost if `other` replaces this state, oldest first.
    pub fn revisions_lacking_in(&self, other: &Self) -> Vec<u64> {
        let is_absent = |number| number > other.revision || other.revisions.has_skipped(number);
        if self.revisions.kept.is_empty() {
            return Some(self.revision).into_iter().filter(|number| is_absent(*number)).collect();
        }
        let is_lacking = |ours: &&Revision| {
            let theirs = other.revisions.iter().find(|theirs| theirs.number == ours.number);
            // A restored disk, or a recovery at a lower level, uses numbers again.
            theirs.map_or(is_absent(ours.number), |theirs| {
                (theirs.unix_s, &theirs.note) != (ours.unix_s, &ours.note)
            })
        };
        let changes = self.revisions.iter().filter(|ours| ours.recovered_from().is_none());
        changes.filter(is_lacking).map(|ours| ours.number).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Level, Weight, packed,
        state::{
            Command, RevisionError, RuleSet,
            fixture::{cluster, name, revise, server_of, web},
        },
    };
    use std::{assert_matches, time::Duration};

    fn weighing(weight: u16) -> RuleSet {
        let mut rules = web();
        server_of(&mut rules, "r1").weight = Weight(weight);
        rules
    }

    fn changed(mut state: ClusterState, weight: u16) -> ClusterState {
        let command = Command::Revise(revise(&state, &weighing(weight)).into());
        state.apply_at(&command, weight.into()).unwrap();
        state
    }

    /// A cluster at revision 2.
    fn shared() -> ClusterState {
        changed(ClusterState { level: Level::MAX, ..cluster() }, 2)
    }

    fn recovered(mut state: ClusterState, number: u64) -> ClusterState {
        state.record_recovery(&name("d1"), number, 20, 7);
        state
    }

    #[test]
    fn next_change_after_a_recovery_gets_a_new_number() {
        let mut state = recovered(shared(), 500);
        assert_eq!((state.revision, state.next_revision()), (2, 501));
        let mut first = revise(&state, &weighing(3));
        first.confirm_within = Some(Duration::from_secs(60));
        state.apply(&Command::Revise(first.clone().into())).unwrap();
        assert!(state.revisions.contains(&first));
        assert_eq!(state.revisions.unconfirmed.as_ref().unwrap().revision, 501);
        let numbers: Vec<u64> = state.rules_back().map(|(number, _)| number).collect();
        assert_eq!((numbers, state.next_revision()), (vec![501, 500, 2, 1], 502));
        assert_eq!(state.rules_at(500).unwrap(), state.rules_at(2).unwrap());
        assert_matches!(state.rules_at(3), Err(RevisionError::Skipped(3)));
        assert!(state.has_revision(2) && !state.has_revision(3));
        let bytes = packed::pack_at(&state, state.level, usize::MAX).unwrap();
        assert_eq!(packed::unpack::<ClusterState>(&bytes, usize::MAX).unwrap(), state);
    }

    #[test]
    fn only_revisions_of_another_branch_are_lacking() {
        let majority = changed(changed(shared(), 3), 4);
        let idle = recovered(shared(), 500);
        let busy = changed(recovered(shared(), 500), 5);
        assert_eq!(majority.revisions_lacking_in(&idle), [3, 4]);
        assert_eq!(majority.revisions_lacking_in(&busy), [3, 4]);
        assert_eq!(majority.revisions_lacking_in(&changed(shared(), 6)), [3, 4], "3 was reused");
        assert_eq!(busy.revisions_lacking_in(&changed(recovered(shared(), 900), 6)), [501]);
        for later in [&majority, &idle, &busy] {
            assert!(shared().revisions_lacking_in(later).is_empty(), "it merely lags");
        }
    }
}
