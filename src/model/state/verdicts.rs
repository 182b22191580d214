//! Committed health verdicts.

use super::rule_set::Target;
use crate::shared::Shared;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, time::Duration};

/// The committed health state of a target. A newly configured target has none yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// A majority of the observers found it up.
    Up,
    /// A majority of the observers found it down.
    Down,
}

/// Verdicts with their reasons. Most share the same reason.
pub type Verdicts = BTreeMap<Target, (Verdict, Shared<VerdictReason>)>;

/// The evidence for a verdict.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VerdictReason {
    /// The votes in one line.
    pub text: String,
    /// Set while a flapping server is held down: the time for which a majority must find it up
    /// before it is restored.
    pub held_back: Option<Duration>,
    /// When the verdict last changed, in Unix milliseconds on the leader; 0 if unknown. For display
    /// only.
    pub since_unix_ms: u64,
}

impl From<String> for VerdictReason {
    fn from(text: String) -> Self {
        Self { text, ..Self::default() }
    }
}

impl From<String> for Shared<VerdictReason> {
    fn from(text: String) -> Self {
        VerdictReason::from(text).into()
    }
}

impl fmt::Display for VerdictReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
