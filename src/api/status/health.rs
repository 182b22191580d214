//! Overall cluster health, and adding conditions to a status.

use super::Status;
use crate::AdminError;
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_model::{Condition, Problem, Severity, Subject};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The severity of the worst condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// No warnings and no critical conditions.
    Ok,
    /// See [`Severity::Warning`].
    Warning,
    /// See [`Severity::Critical`].
    Critical,
    /// The node has no running member, or its agent is too old to report conditions.
    #[default]
    Unknown,
}

impl Health {
    /// Returns the health that corresponds to the worst of `conditions`.
    pub fn from_conditions<'a>(conditions: impl IntoIterator<Item = &'a Condition>) -> Self {
        match conditions.into_iter().map(|condition| condition.severity).max() {
            Some(Severity::Critical) => Self::Critical,
            Some(Severity::Warning) => Self::Warning,
            Some(Severity::Info) | None => Self::Ok,
        }
    }
}

impl Status {
    /// Adds a problem of the responding node that began at `since_unix_ms`.
    pub fn add(&mut self, problem: &dyn Problem, since_unix_ms: u64) {
        let condition = Condition::local(problem, &self.this, since_unix_ms);
        self.add_line(&condition);
        let index = self.conditions.partition_point(|other| other.severity >= condition.severity);
        self.conditions.insert(index, condition);
        if self.cluster.is_some() {
            self.health = Health::from_conditions(&self.conditions);
        }
    }

    /// Adds a condition's text to `problems` or `notes`.
    pub fn add_line(&mut self, condition: &Condition) {
        let lines =
            if condition.severity == Severity::Info { &mut self.notes } else { &mut self.problems };
        lines.push(condition.to_string());
    }

    pub(super) fn with_no_member(mut self, reason: &AdminError) -> Self {
        self.conditions =
            vec![Condition::local(&NoMember(reason), &self.this, unix_ms(BootClock.unix_now()))];
        self
    }
}

struct NoMember<'a>(&'a AdminError);

impl fmt::Display for NoMember<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if matches!(self.0, AdminError::NotInCluster) {
            f.write_str("not in a cluster")
        } else {
            self.0.fmt(f)
        }
    }
}

impl Problem for NoMember<'_> {
    fn code(&self) -> &'static str {
        if matches!(self.0, AdminError::NotInCluster) {
            "not_in_cluster"
        } else {
            "member_not_started"
        }
    }

    fn severity(&self) -> Severity {
        if matches!(self.0, AdminError::NotInCluster) {
            Severity::Warning
        } else {
            Severity::Critical
        }
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        match self.0 {
            AdminError::NotInCluster => {
                "run `lvs-agent init`, or `lvs-agent join SEED --token TOKEN`"
            }
            _ => "the agent keeps retrying; see `journalctl -u lvs-agent`",
        }
        .to_owned()
    }
}
