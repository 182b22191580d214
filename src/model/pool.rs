//! Pool policy for failing and recovering servers.

use super::{duration::DurationText, level::is_default, server::RealServer};
use serde::{Deserialize, Serialize};
use std::{fmt, time::Duration};

/// A service's policy for failing and recovering servers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WhenDown {
    /// Minimum number of servers kept in rotation regardless of health. Defaults to 1, or to 0 with
    /// a sorry server.
    pub floor: Option<Floor>,
    /// Receives traffic while no other server does. A loopback address means the active director
    /// itself.
    pub sorry_server: Option<RealServer>,
    /// Ramp-up time for the weight of a recovered server, in whole seconds.
    pub slow_start: Option<Duration>,
    /// Minimum weight in rotation. Below it, an event is raised and the sorry server takes over. If
    /// `None`, the sorry server is used only when no other server is left.
    pub quorum: Option<PoolQuorum>,
    /// Keeps failed servers in IPVS with weight 0, so their connections survive
    /// (`inhibit_on_failure` in keepalived.conf(5)).
    #[serde(default)]
    pub inhibit: bool,
    #[serde(default)]
    pub path_faults: PathFaults,
    /// How long a failed server keeps its connections while its machine responds. `None` ends them
    /// at once, unless `inhibit` is set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drain_failed: Option<Duration>,
    /// While most of the pool fails its check at once, the servers that still respond stay in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fail_open: bool,
}

/// The default of `drain_failed`: long enough for most downloads and graceful stops, and the delay
/// that cloud load balancers give a departing server.
pub const DEFAULT_DRAIN_FAILED: Duration = Duration::from_mins(5);

/// Policy for servers that one director cannot reach while other nodes can.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PathFaults {
    /// The director keeps sending traffic to such a server for this long.
    pub grace: Duration,
    /// If at least this percentage of the pool is unreachable, the director itself is at fault.
    pub share: u8,
}

/// Outlasts the loss of two packets: with default check settings, the server is up again two
/// seconds after it was marked down.
const DEFAULT_GRACE: Duration = Duration::from_secs(3);

impl Default for PathFaults {
    fn default() -> Self {
        Self { grace: DEFAULT_GRACE, share: 50 }
    }
}

impl PathFaults {
    /// True if a director that cannot reach `missing` of `servers` is itself at fault. A single
    /// server out of several never counts, regardless of `share`.
    pub fn is_director_fault(self, missing: usize, servers: usize) -> bool {
        missing > 0
            && (missing == servers
                || missing > 1 && missing * 100 >= servers * usize::from(self.share))
    }
}

/// Renders `unreachable servers ejected after 5s, below 50%`.
impl fmt::Display for PathFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { grace, share } = self;
        let when = if grace.is_zero() {
            "immediately".to_owned()
        } else {
            format!("after {}", DurationText(*grace))
        };
        write!(f, "unreachable servers ejected {when}, below {share}%")
    }
}

/// Minimum total weight of the servers in rotation (`quorum` and `hysteresis` of a `virtual_server`
/// in keepalived.conf(5)).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PoolQuorum {
    pub weight: u32,
    /// The quorum is lost below `weight - hysteresis` and regained at `weight + hysteresis`.
    pub hysteresis: u32,
}

impl PoolQuorum {
    /// Applies the hysteresis to the weight in rotation. A fully healthy pool always regains the
    /// quorum, provided that its total weight reaches it.
    pub fn is_lost(self, was_lost: bool, active_weight: u64, total_weight: u64) -> bool {
        let quorum = u64::from(self.weight);
        let hysteresis = u64::from(self.hysteresis);
        if was_lost {
            active_weight < (quorum + hysteresis).min(total_weight.max(quorum))
        } else {
            active_weight + hysteresis < quorum
        }
    }
}

/// `2`, `2 ± 1`.
impl fmt::Display for PoolQuorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { weight, hysteresis } = self;
        if *hysteresis == 0 { write!(f, "{weight}") } else { write!(f, "{weight} ± {hysteresis}") }
    }
}

impl WhenDown {
    /// The number of servers that stay in rotation in a pool of `servers`.
    pub fn min_active(&self, servers: usize) -> usize {
        match self.floor {
            Some(Floor::Servers(floor)) => servers.min(floor.into()),
            Some(Floor::Percent(share)) => (servers * usize::from(share)).div_ceil(100),
            None => servers.min(usize::from(self.sorry_server.is_none())),
        }
    }

    /// True if the sorry server replaces the whole pool when the quorum is lost. Servers that
    /// `floor` keeps in rotation continue to serve.
    pub fn uses_sorry_server_below_quorum(&self, servers: usize) -> bool {
        self.quorum.is_some() && self.sorry_server.is_some() && self.min_active(servers) == 0
    }
}

/// The non-default settings, each after a comma: `, floor 2, slow start over 30s`.
impl fmt::Display for WhenDown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            floor,
            sorry_server,
            slow_start,
            quorum,
            inhibit,
            path_faults,
            drain_failed,
            fail_open,
        } = self;
        if let Some(floor) = floor {
            write!(f, ", floor {floor}")?;
        }
        if *inhibit {
            f.write_str(", inhibit on failure")?;
        }
        if let Some(time) = drain_failed {
            write!(f, ", failed servers drain for {}", DurationText(*time))?;
        }
        if *fail_open {
            f.write_str(", fails open")?;
        }
        if let Some(time) = slow_start {
            write!(f, ", slow start over {}", DurationText(*time))?;
        }
        if let Some(quorum) = quorum {
            write!(f, ", quorum {quorum}")?;
        }
        if *path_faults != PathFaults::default() {
            write!(f, ", {path_faults}")?;
        }
        sorry_server.iter().try_for_each(|server| write!(f, ", sorry server {server}"))
    }
}

/// The minimum number of active servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Floor {
    Servers(u16),
    /// A percentage of the pool, rounded up.
    Percent(u8),
}

/// `2`, `30%`.
impl fmt::Display for Floor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Floor::Servers(floor) => write!(f, "{floor}"),
            Floor::Percent(share) => write!(f, "{share}%"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floor_defaults_to_one_server() {
        let floor = |floor| WhenDown { floor, ..WhenDown::default() }.min_active(10);
        assert_eq!(
            [None, Some(Floor::Servers(3)), Some(Floor::Servers(30)), Some(Floor::Percent(25))]
                .map(floor),
            [1, 3, 10, 3]
        );
        assert_eq!(WhenDown::default().min_active(0), 0);
    }

    #[test]
    fn director_is_at_fault_above_the_share() {
        let is_director_fault = |share| {
            [(0, 0), (0, 4), (1, 1), (1, 2), (2, 5), (2, 4), (3, 5), (4, 5), (5, 5)].map(
                |(missing, servers)| {
                    PathFaults { share, ..PathFaults::default() }
                        .is_director_fault(missing, servers)
                },
            )
        };
        assert_eq!(
            is_director_fault(50),
            [false, false, true, false, false, true, true, true, true]
        );
        assert_eq!(is_director_fault(1), [false, false, true, false, true, true, true, true, true]);
        assert_eq!(
            is_director_fault(100),
            [false, false, true, false, false, false, false, false, true]
        );
    }
}
