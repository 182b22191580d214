//! The state machine of a configuration change, and the requests that each state allows.
//!
//! ```text
//!   a change with a deadline              a change without one
//!             │                                    │
//!             ▼             confirm                ▼
//!          Pending ───────────────────────────▶ Settled
//!             │                                  │   ▲
//!             │ the deadline,          rollback, │   │ a rollback that names it
//!             │ rollback, restore        restore │   │
//!             └────────────▶ Undone ◀────────────┘   │
//!                              └─────────────────────┘
//! ```
//!
//! The state follows from the history, so every level with a history has it. The director that
//! receives a request asks here, and the command that it then proposes holds only for the revision
//! that it saw. docs/internals/revisions.md has the table of commands and states.

use super::{
    cluster_state::ClusterState,
    revisions::{ChangeSource, Revision, Unconfirmed},
};
use crate::NodeName;

/// The state of the change that made a revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RevisionStanding<'a> {
    /// In force until its deadline. Only the current revision can be pending.
    Pending(Unconfirmed),
    /// No deadline ends it. Later changes may have built on it.
    Settled,
    /// A rollback, a restored backup or a recovery has taken it out of force.
    Undone { by: &'a Revision },
}

/// The reason why the state of a change does not allow a request.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StandingRefusal {
    #[error(
        "revision {revision} by {author} is not confirmed yet: first keep it with `lvs-agent \
         confirm {revision}`, or undo it with `lvs-agent rollback {previous}`"
    )]
    Pending { revision: u64, author: String, previous: u64 },
    #[error(
        "nothing was changed: revision {revision} is already undone, by revision {by} ({how}). To \
         bring it back, run `lvs-agent rollback {revision}`; to go further back, name a revision \
         from `lvs-agent history`"
    )]
    AlreadyUndone { revision: u64, by: u64, how: ChangeSource },
    #[error(
        "too late: revision {revision} was undone by revision {by} ({how}), so nothing was \
         confirmed. If you mean another change, name its revision from `lvs-agent history`"
    )]
    TooLate { revision: u64, by: u64, how: ChangeSource },
    #[error(
        "nothing was confirmed: revision {revision} was made by {author}, not by {caller}. See \
         `lvs-agent history {revision}`, and keep it with `lvs-agent confirm {revision}`"
    )]
    OtherAuthor { revision: u64, author: String, caller: String },
    #[error(
        "nothing was confirmed: the cluster has been recovered at revision {current}, which may \
         have discarded your change; see `lvs-agent history`"
    )]
    Recovered { current: u64 },
    #[error("the cluster is at revision {current}, not {wanted}: see `lvs-agent history`")]
    NotCurrent { wanted: u64, current: u64 },
}

impl ClusterState {
    /// The state of the change that made `revision`.
    pub fn standing(&self, revision: u64) -> RevisionStanding<'_> {
        if let Some(pending) = self.revisions.unconfirmed.filter(|it| it.revision == revision) {
            return RevisionStanding::Pending(pending);
        }
        // A rollback counts only if no later one has undone it in turn.
        let mut newest = self.revision;
        for later in self.revisions.iter().rev().take_while(|later| later.number > revision) {
            match returns_to(&later.note.source).filter(|_| later.number <= newest) {
                Some(to) if to < revision => return RevisionStanding::Undone { by: later },
                Some(to) => newest = to,
                None => {}
            }
        }
        RevisionStanding::Settled
    }

    /// The seconds that are left at `unix_s` to confirm `revision`, if it is pending.
    pub fn confirm_within_s(&self, revision: u64, unix_s: u64) -> Option<u64> {
        match self.standing(revision) {
            // The leader also times the deadline, so a slow clock gains nothing.
            RevisionStanding::Pending(Unconfirmed { within, until_unix_s, .. }) => {
                Some(until_unix_s.saturating_sub(unix_s).min(within.as_secs()))
            }
            RevisionStanding::Settled | RevisionStanding::Undone { .. } => None,
        }
    }

    /// Checks that a request may make a new revision. One that changes nothing needs no check.
    ///
    /// # Errors
    /// A change is pending, and this one would be lost in its rollback or silently confirm it.
    pub fn check_change(
        &self,
        source: &ChangeSource,
        has_deadline: bool,
    ) -> Result<(), StandingRefusal> {
        // The deadline of a rollback would bring the pending change back for good.
        let ends_it = matches!(source, ChangeSource::Rollback { .. }) && !has_deadline;
        match self.pending_change() {
            Some(pending) if !ends_it => Err(StandingRefusal::Pending {
                revision: pending.number,
                author: pending.note.author.clone(),
                previous: pending.previous(),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// The revision that `rollback` returns to, if it names `wanted`.
    ///
    /// # Errors
    /// It names none, and the previous revision is the one that was just undone.
    pub fn rollback_target(&self, wanted: Option<u64>) -> Result<u64, StandingRefusal> {
        let revision = wanted.unwrap_or(self.revision.saturating_sub(1));
        match self.standing(revision) {
            RevisionStanding::Undone { by } if wanted.is_none() => {
                Err(StandingRefusal::AlreadyUndone {
                    revision,
                    by: by.number,
                    how: by.note.source.clone(),
                })
            }
            RevisionStanding::Pending(_)
            | RevisionStanding::Settled
            | RevisionStanding::Undone { .. } => Ok(revision),
        }
    }

    /// Checks that `caller` on `node` may confirm the current revision. A request that names no
    /// revision means the caller's last change.
    ///
    /// # Errors
    /// The change that is meant is undone, or another one would be kept in its place.
    pub fn check_confirm(
        &self,
        wanted: Option<u64>,
        caller: &str,
        node: &NodeName,
    ) -> Result<(), StandingRefusal> {
        let current = self.revision;
        if let Some(wanted) = wanted {
            self.check_in_force(wanted)?;
            let other = StandingRefusal::NotCurrent { wanted, current };
            return if wanted == current { Ok(()) } else { Err(other) };
        }
        let own = || self.revisions.iter().rev().filter(|kept| kept.note.author == caller);
        let last = own().next();
        // People who share a name, such as root, can still be told apart by their directors.
        let last_here = own().find(|kept| kept.note.node == *node);
        last.into_iter().chain(last_here).try_for_each(|kept| self.check_in_force(kept.number))?;
        match (self.pending_change(), last) {
            (Some(pending), _) if pending.note.author == caller => Ok(()),
            (Some(pending), _) => Err(StandingRefusal::OtherAuthor {
                revision: current,
                author: pending.note.author.clone(),
                caller: caller.to_owned(),
            }),
            (None, _) if self.revisions.has_skipped(current + 1) => {
                Err(StandingRefusal::Recovered { current })
            }
            // A rollback under the caller's name may be a colleague's, of the caller's change.
            (None, last) => match last.or(self.revisions.iter().next_back()) {
                Some(last) if returns_to(&last.note.source).is_some() => {
                    self.check_in_force(last.previous())
                }
                Some(_) | None => Ok(()),
            },
        }
    }

    fn check_in_force(&self, revision: u64) -> Result<(), StandingRefusal> {
        match self.standing(revision) {
            RevisionStanding::Undone { by } => Err(StandingRefusal::TooLate {
                revision,
                by: by.number,
                how: by.note.source.clone(),
            }),
            RevisionStanding::Pending(_) | RevisionStanding::Settled => Ok(()),
        }
    }

    fn pending_change(&self) -> Option<&Revision> {
        self.revisions.unconfirmed.and(self.revisions.iter().next_back())
    }
}

/// The newest revision that a change of this kind leaves in force, if it undoes later ones.
fn returns_to(source: &ChangeSource) -> Option<u64> {
    match source {
        ChangeSource::Rollback { to } | ChangeSource::Unconfirmed { to } => Some(*to),
        ChangeSource::Recovery { from } => Some(*from),
        ChangeSource::Backup => Some(0),
        ChangeSource::File | ChangeSource::Edit { .. } | ChangeSource::Labels { .. } => None,
    }
}

#[cfg(test)]
mod tests;
