//! The revision history: who changed the configuration, and how to undo each change.
//!
//! A revision stores only the edit that leads back to its predecessor. The proposer compresses it,
//! so that every node stores the same bytes whatever its version of zstd.

mod recovery;

use super::{
    change_summary::summarise_change, draining::FINISHES_FROM, edit::RulesEdit,
    label_changes::LabelChanges, rule_set::RuleSet,
};
use crate::{
    LabelName, Labels, Level, NodeName, codec::CodecError, level::is_default, packed,
    shared::Shared,
};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::{
    collections::{BTreeSet, VecDeque},
    fmt,
    time::Duration,
};

/// The first level with a history.
pub const HISTORY_LEVEL: Level = Level(3);
/// The most revisions that are kept.
pub const MAX_REVISIONS: usize = 100;
/// Limit on the undo data of all revisions. It holds 50 that each replace 10,000 servers, and
/// leaves room in a snapshot for the largest configuration.
const MAX_HISTORY_BYTES: usize = 12 << 20;

/// The kind of request that made a revision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChangeSource {
    /// `apply`.
    File,
    /// A single edit.
    Edit {
        /// For example `server http/r4`.
        what: String,
    },
    /// `rollback`.
    Rollback { to: u64 },
    /// The leader undid a change that was not confirmed in time.
    Unconfirmed { to: u64 },
    /// `recover` replaced the configuration with that of a backup.
    Backup,
    /// `node label`. The state machine changes the labels, so the edit is empty.
    Labels { names: BTreeSet<NodeName>, set: Labels, remove: BTreeSet<LabelName> },
    /// `recover` continued revision `from` under a new number, with the same configuration.
    Recovery { from: u64 },
}

impl ChangeSource {
    /// The revision that a manual or automatic rollback returns to.
    pub fn rollback_to(&self) -> Option<u64> {
        let (Self::Rollback { to } | Self::Unconfirmed { to }) = self else { return None };
        Some(*to)
    }

    /// The drain time unless the request has one. A rollback at a deadline ends all connections of
    /// the servers that it rejects.
    pub fn default_drain(&self, level: Level) -> Option<Duration> {
        match self {
            Self::Unconfirmed { .. } => Some(Duration::ZERO),
            // Below that level, a drain would keep sticky clients on those servers.
            Self::Rollback { .. } if level < FINISHES_FROM => Some(Duration::ZERO),
            _ => None,
        }
    }
}

impl fmt::Display for ChangeSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File => f.write_str("apply"),
            Self::Edit { what } => write!(f, "edit of {what}"),
            Self::Rollback { to } => write!(f, "rollback to {to}"),
            Self::Unconfirmed { to } => write!(f, "not confirmed, rollback to {to}"),
            Self::Backup => f.write_str("restore from a backup"),
            Self::Labels { .. } => f.write_str("node label"),
            Self::Recovery { from } => write!(f, "recovery from revision {from}"),
        }
    }
}

/// The author, origin, method and reason of a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeNote {
    /// A local user, a remote identity, or `lvs-agent`.
    pub author: String,
    /// The director that received the request.
    pub node: NodeName,
    pub message: Option<String>,
    pub source: ChangeSource,
}

impl ChangeNote {
    /// Stored in place of a message if the change came from a director's `cluster_file`. It is part
    /// of the stored format, so it must never change.
    pub const LOAD_MARK: &str = "loaded from `cluster_file`";

    /// True if the change came from a director's file, and not from a command.
    pub fn is_load(&self) -> bool {
        self.message.as_deref() == Some(Self::LOAD_MARK)
    }

    /// The note of a change that the agent on `node` makes by itself.
    pub fn automatic(node: &NodeName, source: ChangeSource) -> Self {
        Self { author: "lvs-agent".to_owned(), node: node.clone(), message: None, source }
    }

    /// False for a file that the agent has loaded by itself, and for a rollback at a deadline.
    pub fn is_by_command(&self) -> bool {
        self.author != "lvs-agent"
            || !matches!(self.source, ChangeSource::File | ChangeSource::Unconfirmed { .. })
    }
}

/// A packed [`RulesEdit`] that reverses a change.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Undo(Shared<ByteBuf>);

/// Shows only the length, because the edit may contain keys.
impl fmt::Debug for Undo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "undo of {} bytes", self.0.len())
    }
}

/// A configuration change that the history records.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Revise {
    /// The change is refused unless this is still the current revision.
    pub base_revision: u64,
    pub edit: RulesEdit,
    undo: Undo,
    pub note: ChangeNote,
    /// The leader undoes the change unless it is confirmed within this time.
    pub confirm_within: Option<Duration>,
    /// Overrides each service's `drain_removed` for the servers that this change removes.
    pub drain: Option<Duration>,
}

impl Revise {
    /// The change from `old`, the configuration at `base_revision`, to `new`.
    ///
    /// # Errors
    /// `old` cannot be encoded at `level`.
    pub fn new(
        base_revision: u64,
        (old, new): (&RuleSet, &RuleSet),
        note: ChangeNote,
        level: Level,
    ) -> Result<Self, CodecError> {
        let undo = packed::pack_at(&RulesEdit::between(new, old), level, usize::MAX)?;
        Ok(Self {
            base_revision,
            edit: RulesEdit::between(old, new),
            undo: Undo(ByteBuf::from(undo).into()),
            drain: note.source.default_drain(level),
            note,
            confirm_within: None,
        })
    }
}

/// One entry of the history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Revision {
    pub number: u64,
    /// The leader's clock, in Unix seconds.
    pub unix_s: u64,
    pub note: ChangeNote,
    /// The changed parts, such as `services http, mail; VIP groups`.
    pub summary: String,
    undo: Undo,
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: LabelChanges,
}

impl Revision {
    /// Describes the change in one line, given the configurations before and after it.
    pub fn describe(&self, old: &RuleSet, new: &RuleSet) -> String {
        let labels =
            (!self.labels.is_empty()).then(|| format!("changed {}", self.labels.summary()));
        let rules = Some(summarise_change(old, new)).filter(|rules| !rules.is_empty());
        let parts: Vec<String> = labels.into_iter().chain(rules).collect();
        if parts.is_empty() { self.summary.clone() } else { parts.join("; ") }
    }

    /// The edit that would undo this revision. `None` if it cannot be read.
    pub fn undoing(&self) -> Option<RulesEdit> {
        packed::unpack(&self.undo.0, usize::MAX).ok()
    }

    /// Turns the configuration of this revision into that of the previous one.
    pub(super) fn undo(&self, rules: &mut RuleSet) -> Result<(), CodecError> {
        packed::unpack::<RulesEdit>(&self.undo.0, usize::MAX).map(|edit| edit.apply_to(rules))
    }
}

/// The current revision, while it awaits `confirm`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unconfirmed {
    pub revision: u64,
    pub within: Duration,
    /// The deadline on the clock of the leader that committed it, in Unix seconds.
    pub until_unix_s: u64,
}

/// The reason why an earlier configuration is not available.
#[derive(Debug, thiserror::Error)]
pub enum RevisionError {
    #[error("there is no revision {wanted}: the newest is {newest}; see `lvs-agent history`")]
    Future { wanted: u64, newest: u64 },
    #[error(
        "revision {wanted} is not in the history: the oldest is {oldest}; see `lvs-agent history`"
    )]
    Forgotten { wanted: u64, oldest: u64 },
    #[error(
        "revision {0} is not in the history, because a recovery skipped it: if a node has \
         discarded it, `lvs-agent export --revision {0}` there still prints it"
    )]
    Skipped(u64),
    #[error("revision {0} cannot be read from the history")]
    Unreadable(u64, #[source] CodecError),
}

/// The record of a recovery.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct RecoveryMark {
    /// Its entry for the history.
    entry: Revision,
    /// The last index of the old Raft log that the recovered state includes.
    index: u64,
}

/// The latest revisions, ending with the current one. Only a recovery skips numbers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Revisions {
    kept: Shared<VecDeque<Revision>>,
    pub unconfirmed: Option<Unconfirmed>,
    /// The last recovery.
    #[serde(default, skip_serializing_if = "is_default")]
    recovery: Option<RecoveryMark>,
}

impl Revisions {
    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Revision> {
        self.kept.iter()
    }

    /// True if `revise` was committed, whatever has followed it.
    pub fn contains(&self, revise: &Revise) -> bool {
        self.iter().any(|kept| {
            kept.number == self.number_after(revise.base_revision)
                && (&kept.note, &kept.undo) == (&revise.note, &revise.undo)
        })
    }

    /// Adds the labels that the newest revision changed.
    pub(super) fn record_labels(&mut self, labels: LabelChanges) {
        let Some(newest) = self.kept.back_mut().filter(|_| !labels.is_empty()) else { return };
        let separator = if newest.summary.is_empty() { "" } else { "; " };
        newest.summary = format!("{}{separator}{}", newest.summary, labels.summary());
        newest.labels = labels;
    }

    /// Records `revise` as the newest revision, and drops the oldest ones beyond the limits.
    pub(super) fn record(&mut self, revise: &Revise, unix_s: u64) {
        let number = revise.base_revision + 1;
        self.kept.push_back(Revision {
            number,
            unix_s,
            note: revise.note.clone(),
            summary: revise.edit.summary(),
            undo: revise.undo.clone(),
            labels: LabelChanges::default(),
        });
        let mut bytes = 0;
        let fitting = self.iter().rev().take(MAX_REVISIONS).take_while(|revision| {
            bytes += revision.undo.0.len() + revision.labels.bytes();
            bytes <= MAX_HISTORY_BYTES
        });
        // The newest always stays, so that it can be undone.
        let dropped = self.kept.len() - fitting.count().max(1);
        self.kept.drain(..dropped);
        self.unconfirmed = revise.confirm_within.map(|within| Unconfirmed {
            revision: number,
            within,
            until_unix_s: unix_s.saturating_add(within.as_secs()),
        });
    }
}

#[cfg(test)]
mod tests;
