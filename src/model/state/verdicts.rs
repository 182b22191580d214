//! Committed health verdicts.

use super::rule_set::Target;
use crate::{is_default, shared::Shared};
use schemars::JsonSchema;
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

/// What a failing server can still do for clients. Of two kinds, the greater is the worse.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    /// It passes its check, but later than the timeout, or it is busy and turns some probes away.
    Slow,
    /// It was serving, and now gives its check a wrong response.
    Unhealthy,
    /// It responds, but nothing suggests that it can serve: it has not passed since it started, or
    /// it drops connections, or it is a proxy without a backend.
    Unready,
    /// Its machine responds, but the check gets no response even after a long wait. A database
    /// that refuses the check of its role is in the same state.
    Hung,
    /// Its machine responds, but refuses clients, or the server was taken out on purpose.
    Stopped,
    /// It lacks the role that its check selects. That is no fault.
    Standby,
    /// Its machine does not respond.
    Silent,
}

impl FailureKind {
    pub const ALL: [Self; 7] = [
        Self::Slow,
        Self::Unhealthy,
        Self::Unready,
        Self::Hung,
        Self::Stopped,
        Self::Standby,
        Self::Silent,
    ];

    /// Its name in gossip and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Slow => "slow",
            Self::Unhealthy => "unhealthy",
            Self::Unready => "unready",
            Self::Hung => "hung",
            Self::Stopped => "stopped",
            Self::Standby => "standby",
            Self::Silent => "silent",
        }
    }

    /// True if clients may well be served although the check fails.
    pub const fn may_serve(self) -> bool {
        matches!(self, Self::Slow | Self::Unhealthy)
    }

    /// The kind of a server that passes again, but is not up yet. One that was silent has paused,
    /// and one that had stopped has restarted, so both keep the sticky clients that they still
    /// have.
    #[must_use]
    pub const fn recovering(self) -> Self {
        match self {
            Self::Silent => Self::Slow,
            Self::Stopped => Self::Unhealthy,
            Self::Slow | Self::Unhealthy | Self::Unready | Self::Hung | Self::Standby => self,
        }
    }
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
    /// When the verdict last changed, in Unix milliseconds on the leader; 0 if unknown. Only its
    /// distance from other verdicts decides anything.
    pub since_unix_ms: u64,
    /// Set for a server that is down, unless the checkers have not said.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failure: Option<FailureKind>,
    /// The server has been down ever since it was added.
    #[serde(default, skip_serializing_if = "is_default")]
    pub never_up: bool,
}

impl VerdictReason {
    /// True if the server is down only in that it lacks the role that its check selects.
    pub fn is_standby(&self) -> bool {
        self.failure == Some(FailureKind::Standby)
    }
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
