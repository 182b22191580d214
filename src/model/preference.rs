//! Placement of VIP groups: preferred and allowed directors, and rebalancing.

use super::{duration::DurationText, name::NodeName};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt, time::Duration};

/// By default all directors are equal.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Preference {
    /// Preferred directors, best first.
    pub prefer: Vec<NodeName>,
    /// The only directors that may hold the group; empty means all.
    pub only: BTreeSet<NodeName>,
    /// A preferred director takes the group back after being continuously eligible for this long.
    /// `None` disables preemption.
    pub preempt_after: Option<Duration>,
}

impl Preference {
    /// A director's position in `prefer`, from 0. Unlisted directors share the last rank.
    pub fn rank(&self, director: &NodeName) -> usize {
        self.prefer.iter().position(|named| named == director).unwrap_or(self.prefer.len())
    }

    pub fn allows(&self, director: &NodeName) -> bool {
        self.only.is_empty() || self.only.contains(director)
    }
}

/// Renders `, prefer d1, d2, preempt after 5m, only on d1, d2, d3`, or nothing.
impl fmt::Display for Preference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { prefer, only, preempt_after } = self;
        if !prefer.is_empty() {
            write!(f, ", prefer {}", join_names(prefer.iter()))?;
        }
        preempt_after
            .iter()
            .try_for_each(|delay| write!(f, ", preempt after {}", DurationText(*delay)))?;
        if !only.is_empty() {
            write!(f, ", only on {}", join_names(only.iter()))?;
        }
        Ok(())
    }
}

/// Automatic spreading of VIP groups across directors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Rebalance {
    /// After placement has been stable for this long, a group moves to a director that holds at
    /// least two fewer. `None` disables rebalancing.
    pub after: Option<Duration>,
}

fn join_names<'a>(names: impl Iterator<Item = &'a NodeName>) -> String {
    names.map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}
