//! The replicated cluster state and the Raft commands that change it. Deterministic: no clock, no
//! randomness.

mod apply;
mod barred;
mod command;
mod diff;
mod edit;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
mod history;
mod node_maintenance;
mod note;
mod overrides;
mod quorum;
mod removals;
pub mod rotation;
pub mod security;
mod state;
#[cfg(test)]
mod strategies;
mod warning;

pub use apply::{CommandRefusal, MAX_MEMBERS};
pub use barred::{Barred, MAX_BARRED};
pub use command::{Command, Joining, VerdictChange};
pub use diff::{Difference, diff};
pub use edit::RulesEdit;
pub use history::{EventBaseline, Origin};
pub use removals::removals;
pub use security::{Security, SecurityChange, SecurityRefusal};
pub use state::{
    ClusterState, NodeMaintenance, RemovedServer, RuleSet, Target, Verdict, VerdictReason, Verdicts,
};
pub use warning::{MAX_EXAMINED, MissingInterface, Warning, join_abbreviated};
