//! The replicated cluster state and the Raft commands that change it. Deterministic: no clock, no
//! randomness.

mod barred;
mod cluster_state;
mod command;
mod definitions_edit;
mod diff;
mod edit;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
mod history;
mod removals;
pub mod rotation;
mod rule_set;
pub mod security;
mod selection;
#[cfg(test)]
mod strategies;
mod verdicts;
mod warning;

pub use barred::{Barred, MAX_BARRED};
pub use cluster_state::{ClusterState, MAX_MEMBERS, NodeMaintenance, RemovedServer};
pub use command::{Command, CommandRefusal, Joining, VerdictChange};
pub use diff::{Difference, diff};
pub use edit::RulesEdit;
pub use history::{EventBaseline, Origin};
pub use removals::removals;
pub use rule_set::{RuleSet, Target};
pub use security::{Security, SecurityChange, SecurityRefusal};
pub use verdicts::{Verdict, VerdictReason, Verdicts};
pub use warning::{MAX_EXAMINED, MissingInterface, Warning, join_abbreviated};
