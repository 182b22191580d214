//! Tracks: local resources that a node monitors, and whose failure lowers its fitness.

use super::{
    check::{Check, process::ProcessCheck},
    level::is_default,
    name::{ScriptName, TrackName, VipName},
    shell_command::ShellCommand,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

/// A `[[track]]` table of agent.toml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Track {
    pub name: TrackName,
    pub kind: TrackKind,
    pub interval: Duration,
    pub timeout: Duration,
    /// Consecutive failures before the track fails.
    pub fall: u8,
    /// Consecutive successes before the track recovers.
    pub rise: u8,
    /// Subtracted from the fitness while the track fails, ignoring the sign; `None` makes the
    /// director a last resort. A number in a tracked file is multiplied by it. For VRRP groups it
    /// adjusts the priority, as in keepalived.conf(5).
    pub weight: Option<i16>,
    /// Inverts the result and the sign of the weight, as in keepalived.conf(5).
    pub reverse: bool,
    /// It tells which director has a role, such as a database's primary. A director on which it
    /// fails is a healthy standby, and never holds the groups.
    pub selects_role: bool,
    /// The affected VIP groups; empty means all.
    pub vips: BTreeSet<VipName>,
}

impl Track {
    /// The weight after applying `reverse`.
    pub fn signed_weight(&self) -> Option<i64> {
        self.weight.map(|weight| if self.reverse { -i64::from(weight) } else { weight.into() })
    }

    pub fn applies_to(&self, group: &VipName) -> bool {
        names_group(&self.vips, group)
    }
}

fn names_group(vips: &BTreeSet<VipName>, group: &VipName) -> bool {
    vips.is_empty() || vips.iter().any(|named| named.matches(group))
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrackKind {
    /// A script that must exit with 0. It runs like a check script.
    Script {
        /// File name within the `[scripts]` directory.
        script: ScriptName,
        args: Vec<String>,
    },
    File {
        path: PathBuf,
        expects: FileExpectation,
    },
    /// A network interface that must have a carrier.
    Interface(String),
    /// A local process that must be running.
    Process(ProcessCheck),
    /// A command line that must exit with 0.
    Command(ShellCommand),
    /// Hosts of which at least one must answer an ICMP echo request.
    Ping(Vec<IpAddr>),
    /// A health check that must pass, usually of a port on this machine.
    Check {
        address: SocketAddr,
        check: Box<Check>,
    },
}

/// The healthy state of a tracked file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileExpectation {
    /// The file holds an integer, where 0 is healthy. A missing file counts as 0.
    Number,
    Present,
    Absent,
}

/// The state of a track, as its node tells the others.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TrackReport {
    pub state: TrackHealth,
    /// The configured weight, after `reverse`.
    pub weight: Option<i64>,
    /// The amount that it adds to a VRRP priority now.
    pub priority_change: i64,
    /// While it fails with an answer, the node is a healthy standby.
    #[serde(default, skip_serializing_if = "is_default")]
    pub selects_role: bool,
    /// It selects a role and fails, but not with the answer of a standby.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_answer: bool,
    /// The affected VIP groups; empty means all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub vips: BTreeSet<VipName>,
    /// It is passing, but got a wrong or late response in the last few seconds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unsteady: bool,
    /// Absent without a result, and for a role.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_test: Option<TrackTest>,
}

/// The last test of a track, from which directors tell whether they share a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TrackTest {
    /// A director raises this number when its track changes. The others then test, and repeat it.
    pub round: u64,
    pub trend: Trend,
}

/// How a test compares with the track's state, which follows only after `fall` or `rise` tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Trend {
    Falling,
    Steady,
    Rising,
}

impl TrackReport {
    pub fn applies_to(&self, group: &VipName) -> bool {
        names_group(&self.vips, group)
    }

    /// True if it shows that the node lacks the role for which the group exists.
    pub fn makes_standby(&self, group: &VipName) -> bool {
        self.selects_role && self.state == TrackHealth::Failing && self.applies_to(group)
    }
}

/// The result of a track. The condition `track_failing` has the reason for a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TrackHealth {
    /// It has no result yet.
    Pending,
    Passing,
    Failing,
    /// Its command is not allowed to run.
    Refused,
}
