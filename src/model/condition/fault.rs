//! A fault as the code that finds it describes it.

use super::{Code, Severity, Subject};
use crate::name::NodeName;
use std::fmt;

/// A problem or a note. A [`Condition`](super::Condition) adds who has seen it, and since when.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    pub code: Code,
    pub severity: Severity,
    /// The affected object.
    pub subject: Subject,
    /// One sentence that states the fault and names its subject.
    pub message: String,
    /// The next step for an operator.
    pub fix: String,
    /// The node where the fault is, if that is neither the subject nor the node that posts it.
    pub node: Option<NodeName>,
    /// The start time in Unix milliseconds, if known. Otherwise the time of first sight is used.
    pub since_unix_ms: Option<u64>,
    /// It is normal for a moment, as during a failover, so `status` rates it `info` until it has
    /// lasted. Only faults that `status` derives itself can be transient.
    pub is_transient: bool,
    /// It is standing advice on the cluster's design, which `status` shows on request.
    pub is_advice: bool,
}

impl Fault {
    /// `severity` must be one that the catalogue permits for `code`.
    pub fn new(
        severity: Severity,
        code: Code,
        subject: Subject,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        debug_assert!(code.entry().severities.contains(&severity), "{code} is never {severity}");
        Self {
            code,
            severity,
            subject,
            message: message.into(),
            fix: fix.into(),
            node: None,
            since_unix_ms: None,
            is_transient: false,
            is_advice: false,
        }
    }

    pub fn info(
        code: Code,
        subject: Subject,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self::new(Severity::Info, code, subject, message, fix)
    }

    pub fn warning(
        code: Code,
        subject: Subject,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self::new(Severity::Warning, code, subject, message, fix)
    }

    pub fn critical(
        code: Code,
        subject: Subject,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self::new(Severity::Critical, code, subject, message, fix)
    }

    #[must_use]
    pub fn on_node(self, node: NodeName) -> Self {
        Self { node: Some(node), ..self }
    }

    #[must_use]
    pub fn since(self, unix_ms: u64) -> Self {
        Self { since_unix_ms: Some(unix_ms), ..self }
    }

    #[must_use]
    pub fn into_transient(self) -> Self {
        Self { is_transient: true, ..self }
    }

    #[must_use]
    pub fn into_advice(self) -> Self {
        Self { is_advice: true, ..self }
    }
}

/// The message and the fix in one line.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.message, self.fix)
    }
}
