//! The replicated cluster state and the Raft commands that change it. Deterministic: no clock, no
//! randomness.

#[cfg(test)]
mod strategies;
mod apply;
mod barred;
mod change;
mod diff;
mod edit;
mod empty;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
mod history;
mod note;
mod overrides;
mod quorum;
mod removals;
pub mod rotation;
pub mod security;
mod state;
mod warning;

pub use apply::{CommandRefusal, MAX_MEMBERS};
pub use barred::{Barred, MAX_BARRED};
pub use change::{Command, Joining, VerdictChange};
pub use diff::{Difference, diff};
pub use edit::RulesEdit;
pub use history::{Before, Origin};
pub use removals::removals;
pub use security::{Security, SecurityChange, SecurityRefusal};
pub use state::{ClusterState, NodeMaintenance, RemovedServer, RuleSet, Target, Verdict, VerdictReason, Verdicts};
pub use warning::{LOOKED_AT, MissingInterface, Warning, listed};
