//! Slows path probes down where a server's firewall may limit each source's connections.
//!
//! A limit such as `ufw limit` counts refused attempts too, so it never ends while probes continue
//! at full pace. It shows as a failure that ends during a rest, and returns soon after.

use super::destinations::{Destination, MAX_DESTINATIONS};
use std::{collections::HashMap, time::Duration};

/// Time between slow probes. `ufw limit` refuses the sixth connection in 30 s.
const REST: Duration = Duration::from_secs(8);
/// A failure is probed at full pace for this long, so that a quick repair is seen at once.
const PATIENCE: Duration = Duration::from_secs(10);
/// Consecutive failures that count as an outage. Fewer may be packet loss.
const OUTAGE: u32 = 2;
/// An outage this soon after the end of another is taken for a limit.
const RELAPSE: Duration = Duration::from_secs(60);
/// Time for which a limited destination is probed slowly.
const MEMORY: Duration = Duration::from_hours(1);

/// The outcome of a path probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathReply {
    /// The server accepted the connection or answered the ping.
    Open,
    /// The server refused the connection, so it has the VIP.
    Refused {
        /// True if some server has accepted one from this node on this VIP and port.
        others_accepted: bool,
    },
    /// No reply.
    Silence {
        /// True if some server has replied to this node on this VIP.
        others_replied: bool,
    },
    /// This node cannot tell: it is not on the server's network, has no address of the VIP's
    /// family, or lacks the capability.
    Unknown,
}

/// How to serve a request for a probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ProbePace {
    /// Send it, and repeat it if there is no reply.
    Full,
    /// Send it without a repeat.
    Once,
    /// Send nothing, and give the last outcome.
    Rest(PathReply),
}

#[derive(Debug)]
struct PathTrouble {
    last: PathReply,
    last_at: Duration,
    /// Consecutive failures, and the time of the first.
    failures: u32,
    failing_since: Duration,
    recovered_at: Option<Duration>,
    limited_until: Duration,
}

/// The destinations that fail or recently did. Times are relative to the start of the task.
#[derive(Debug, Default)]
pub(super) struct Pacing(HashMap<Destination, PathTrouble>);

impl Pacing {
    pub(super) fn pace(&self, destination: &Destination, now: Duration) -> ProbePace {
        let Some(trouble) = self.0.get(destination) else { return ProbePace::Full };
        let is_limited = now < trouble.limited_until;
        let is_out = trouble.failures >= OUTAGE
            && (is_limited || trouble.last_at >= trouble.failing_since + PATIENCE);
        let is_slow = is_out || (is_limited && trouble.failures == 0);
        if is_slow && now < trouble.last_at + REST {
            ProbePace::Rest(trouble.last.clone())
        } else if is_out {
            ProbePace::Once
        } else {
            ProbePace::Full
        }
    }

    /// Records the outcome of a probe of a destination that has accepted one before.
    pub(super) fn record(&mut self, destination: Destination, reply: &PathReply, now: Duration) {
        if *reply != PathReply::Open && !self.0.contains_key(&destination) {
            if self.0.len() >= MAX_DESTINATIONS {
                self.0.clear();
            }
            let fresh = PathTrouble {
                last: PathReply::Open,
                last_at: now,
                failures: 0,
                failing_since: now,
                recovered_at: None,
                limited_until: Duration::ZERO,
            };
            self.0.insert(destination, fresh);
        }
        let Some(trouble) = self.0.get_mut(&destination) else { return };
        trouble.last = reply.clone();
        trouble.last_at = now;
        if *reply == PathReply::Open && std::mem::take(&mut trouble.failures) >= OUTAGE {
            trouble.recovered_at = Some(now);
        }
        let has_just_recovered = trouble.recovered_at.is_some_and(|at| now < at + RELAPSE);
        if *reply != PathReply::Open {
            trouble.failures = trouble.failures.saturating_add(1);
            if trouble.failures == 1 {
                trouble.failing_since = now;
            } else if trouble.failures == OUTAGE && has_just_recovered {
                trouble.limited_until = now + MEMORY;
            }
        } else if !has_just_recovered && now >= trouble.limited_until {
            self.0.remove(&destination);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::path_probe::packets::ProbeDestination;
    use lvs_model::ForwardMethod;

    /// Asks for a probe every second, and returns the seconds in which the outcome was a failure.
    fn failures(seconds: u64, mut accepts: impl FnMut(u64) -> bool) -> Vec<u64> {
        let vip = ProbeDestination::Connection(([192, 0, 2, 100], 80).into());
        let destination = ([192, 0, 2, 21].into(), ForwardMethod::Dr, vip);
        let mut pacing = Pacing::default();
        let fails = |second: &u64| {
            let now = Duration::from_secs(*second);
            let is_open = match pacing.pace(&destination, now) {
                ProbePace::Rest(last) => return last != PathReply::Open,
                ProbePace::Once => accepts(*second),
                ProbePace::Full => accepts(*second) || accepts(*second),
            };
            let silence = PathReply::Silence { others_replied: true };
            pacing.record(destination, if is_open { &PathReply::Open } else { &silence }, now);
            !is_open
        };
        (0..seconds).filter(fails).collect()
    }

    #[test]
    fn probes_settle_below_ufw_limit() {
        let mut syns = Vec::new();
        let failed = failures(3000, |second| {
            syns.push(second);
            syns.iter().filter(|at| **at + 30 > second).count() < 6
        });
        assert!(failed.last().is_some_and(|last| *last < 120), "{failed:?}");
    }

    #[test]
    fn single_faults_are_seen_to_start_and_end_at_once() {
        let is_broken = |second| (5..8).contains(&(second % 100));
        assert_eq!(failures(200, |second| !is_broken(second)), [5, 6, 7, 105, 106, 107]);
    }
}
