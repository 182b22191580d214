//! A director's fitness to hold a VIP group.

use super::name::VipName;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// A director's fitness to hold a VIP group, from 0 to [`Fitness::FULL`]. The holder hands the
/// group over to any eligible director with a higher fitness.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Fitness(pub u16);

impl Fitness {
    /// Fully healthy.
    pub const FULL: Fitness = Fitness(1000);
    /// Holds the group only if no other director is fitter.
    pub const LAST_RESORT: Fitness = Fitness(1);
    /// Never holds the group.
    pub const NONE: Fitness = Fitness(0);

    /// Scales [`Fitness::FULL`] by `part / whole`. Never returns [`Fitness::NONE`], so one director
    /// still holds the group when all are equally degraded.
    pub fn share(part: usize, whole: usize) -> Self {
        let thousandths = (part.saturating_mul(usize::from(Self::FULL.0)))
            .checked_div(whole)
            .unwrap_or(usize::from(Self::FULL.0));
        Self(u16::try_from(thousandths).unwrap_or(u16::MAX)).clamp(Self::LAST_RESORT, Self::FULL)
    }
}

/// A fitness below [`Fitness::FULL`], with its cause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Degraded {
    pub fitness: Fitness,
    /// The reasons, in one line.
    pub reason: String,
}

impl Degraded {
    /// The reason of a director that lacks the active director's connections. Gossip carries only
    /// this text, so other releases recognise it by its wording.
    pub const UNSYNCED: &str = "open connections are not synced yet";
}

/// The groups for which a director is degraded.
pub type DegradedGroups = BTreeMap<VipName, Degraded>;

impl fmt::Display for Fitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_is_proportional_and_never_zero() {
        let shares = [(0, 3), (1, 3), (3, 3), (5, 3), (0, 0), (1, 1_000_000)]
            .map(|(part, whole)| Fitness::share(part, whole));
        assert_eq!(shares.map(|share| share.0), [1, 333, 1000, 1000, 1000, 1]);
        assert!(Fitness::NONE < Fitness::LAST_RESORT && Fitness::LAST_RESORT < Fitness::FULL);
    }
}
