//! A director's fitness to hold a VIP group.

use super::name::{ServiceName, TrackName, VipName};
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

/// A reason for a fitness below [`Fitness::FULL`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Penalty {
    /// Most servers of a pool are unreachable from this director only.
    #[error(
        "reaches {reached} of {servers} {} of {service}",
        if *servers == 1 { "server" } else { "servers" }
    )]
    Unreachable { service: ServiceName, reached: usize, servers: usize },
    #[error("{failed} of {services} IPVS services could not be programmed: {why}")]
    Unprogrammed { failed: usize, services: usize, why: String },
    /// The fitness depends on how many of the group's services still work.
    #[error("service {service} fails through this director")]
    ProbeFails { service: ServiceName, fitness: Fitness },
    /// The fitness depends on the weights of the failing tracks.
    #[error("{why}")]
    Tracks { fitness: Fitness, why: String },
    /// A track selects a role that this director lacks. That is no fault.
    #[error("it is a standby, according to track {0}")]
    Standby(TrackName),
    /// It passes such a track, but is stale, or another director has the role.
    #[error("it is not the primary")]
    NotPrimary,
    /// A setting keeps the interface from announcing some of the group's addresses.
    #[error("{obstacle} on {interface}")]
    Interface { interface: String, obstacle: String },
    #[error("its default route is gone")]
    NoDefaultRoute,
    /// A routed group could not be announced.
    #[error("{0}")]
    NoBgpSession(String),
    /// The agent lacks a privilege that the group needs.
    #[error("{0}")]
    Restricted(String),
    /// A `[[resource]]` unit has failed or could not start.
    #[error("{0}")]
    UnitFailed(String),
    /// It lacks the active director's connections.
    #[error("open connections are not synced yet")]
    Unsynced,
    #[error("its copy of the cluster state is out of date")]
    Outdated,
    #[error("removed from the cluster")]
    Removed,
    /// Another director's penalties, of which gossip carries only the text.
    #[error("{why}")]
    Reported { fitness: Fitness, why: String },
}

impl Penalty {
    /// The fitness that it leaves.
    pub fn fitness(&self) -> Fitness {
        match self {
            Self::Unreachable { reached, servers, .. } => Fitness::share(*reached, *servers),
            Self::Unprogrammed { failed, services, .. } => {
                Fitness::share(services.saturating_sub(*failed), *services)
            }
            Self::ProbeFails { fitness, .. }
            | Self::Tracks { fitness, .. }
            | Self::Reported { fitness, .. } => *fitness,
            // It still takes over from a director that reaches fewer than half of its servers.
            Self::Unsynced => Fitness(500),
            Self::Interface { .. }
            | Self::NoDefaultRoute
            | Self::NoBgpSession(_)
            | Self::UnitFailed(_)
            | Self::Outdated => Fitness::LAST_RESORT,
            Self::Standby(_) | Self::NotPrimary | Self::Restricted(_) | Self::Removed => {
                Fitness::NONE
            }
        }
    }
}

/// Penalties, each with the group that it affects.
pub type Penalties = Vec<(VipName, Penalty)>;

/// A fitness below [`Fitness::FULL`], with its causes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Degraded {
    /// The lowest that any of the penalties leaves.
    pub fitness: Fitness,
    /// The worst first.
    pub penalties: Vec<Penalty>,
}

impl Degraded {
    /// Another director's fitness, with its own words for the cause.
    pub fn reported(fitness: Fitness, why: &str) -> Self {
        Self { fitness, penalties: vec![Penalty::Reported { fitness, why: why.to_owned() }] }
    }

    /// A director that only lacks the open connections.
    pub fn copying() -> Self {
        Self { fitness: Penalty::Unsynced.fitness(), penalties: vec![Penalty::Unsynced] }
    }

    /// The penalties in one line.
    pub fn reason(&self) -> String {
        self.penalties.iter().map(Penalty::to_string).collect::<Vec<_>>().join("; ")
    }

    /// Whether nothing is wrong, except that the director lacks a role.
    pub fn is_only_standby(&self) -> bool {
        self.penalties
            .iter()
            .all(|penalty| matches!(penalty, Penalty::Standby(_) | Penalty::NotPrimary))
    }

    /// Whether nothing is wrong, except that the director is still copying open connections.
    pub fn is_only_copying(&self) -> bool {
        self.penalties == [Penalty::Unsynced]
    }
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
