//! The replicated cluster state and the Raft commands that change it. Deterministic: no clock, no
//! randomness.

mod change_summary;
mod cluster_state;
mod command;
mod definitions_edit;
mod difference;
mod draining;
mod edit;
mod file_records;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
mod guarded;
mod history;
mod label_changes;
mod removals;
mod revisions;
mod rollbacks;
pub mod rotation;
mod rule_set;
pub mod security;
mod selection;
mod standing;
#[cfg(test)]
mod strategies;
mod trust;
mod verdicts;
mod warning;

pub use cluster_state::{ClusterState, MAX_MEMBERS, NodeMaintenance, RemovedServer};
pub use command::{Command, CommandRefusal, Guarded, Joining, VerdictChange};
pub use difference::{Difference, KeyChange};
pub use draining::{Draining, DrainingServer, FINISHES_FROM, MAX_DRAIN};
pub use edit::RulesEdit;
pub use file_records::{FILE_RECORDS_LEVEL, FileRecord, FileVersion};
pub use history::{EventBaseline, Origin};
pub use label_changes::LabelChanges;
pub use removals::removals;
pub use revisions::{
    ChangeNote, ChangeSource, HISTORY_LEVEL, MAX_REVISIONS, Revise, Revision, RevisionError,
    Revisions, Unconfirmed,
};
pub use rule_set::{RuleSet, Target};
pub use security::{Barred, MAX_BARRED, Security, SecurityChange, SecurityRefusal};
pub use standing::{RevisionStanding, StandingRefusal};
pub use trust::TRUST_LEVEL;
pub use verdicts::{FailureKind, Verdict, VerdictReason, Verdicts};
pub use warning::{MAX_EXAMINED, MissingInterface, Warning, join_abbreviated};
