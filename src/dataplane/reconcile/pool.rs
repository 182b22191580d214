//! Judges which servers of a service get new clients. The kernel's table, the status, probes and
//! the guards of commands all read this result. No I/O.
//!
//! - `evidence` is what the judging node knows.
//! - `candidate` classifies each server, once.
//! - `rotation` chooses among the classes, for each address family.
//! - `explain` turns the choice into a [`Decision`] with its reason.
//!
//! Which servers keep their open connections is a separate rule, in `desired/drain.rs`.

mod candidate;
mod evidence;
mod explain;
mod rotation;

pub use evidence::{Evidence, Reprieve, SharedEvidence};

use super::decision::{Class, Decision, Presence};
use crate::kernel::Family;
use lvs_model::{
    Level, RealServer, Service,
    state::{ClusterState, FailureKind},
};
use rotation::Rotation;

/// From this level on, each address family has its own rotation. Directors must agree on weights,
/// and older ones choose among the servers of both families together.
const ROTATION_PER_FAMILY_LEVEL: Level = Level(6);

/// Where the new clients of a service go.
#[derive(Debug)]
pub struct Judgement {
    /// One for each server, sorted by name.
    pub decisions: Vec<Decision>,
    /// The clients that go to the sorry server.
    pub sorry_for: Vec<Clients>,
}

pub fn judge(evidence: &dyn Evidence, service: &Service) -> Judgement {
    let state = evidence.state();
    let candidates = candidate::classify_all(evidence, service);
    let quorum_loss = state.sorry_server_reason(service, evidence.local_verdicts());
    let groups = if state.level >= ROTATION_PER_FAMILY_LEVEL {
        Clients::of(state, service)
    } else {
        &[Clients::All]
    };
    let mut rotations = Vec::new();
    for &clients in groups {
        let below_quorum = quorum_loss.is_some();
        rotations.push(Rotation::choose(evidence, service, &candidates, clients, below_quorum));
    }
    let with_sorry = rotations.iter().filter(|rotation| rotation.uses_sorry_server);
    Judgement {
        sorry_for: with_sorry.map(|rotation| rotation.clients).collect(),
        decisions: explain::decisions(service, &candidates, &rotations, quorum_loss.as_deref()),
    }
}

/// The clients of a service that can use the same servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Clients {
    All,
    /// One half of a dual-stack service.
    Of(Family),
}

impl Clients {
    fn of(state: &ClusterState, service: &Service) -> &'static [Self] {
        let mut addresses = state.rules.addresses_of(service);
        // A mark service may have no VIP.
        if addresses.is_empty() {
            addresses.extend(service.servers.values().map(|server| server.address));
        }
        // Addresses sort by family.
        if addresses.first().map(Family::of) == addresses.last().map(Family::of) {
            &[Self::All]
        } else {
            &[Self::Of(Family::V4), Self::Of(Family::V6)]
        }
    }

    /// The words that restrict a statement to these clients, after a space.
    pub const fn qualifier(self) -> &'static str {
        match self {
            Self::All => "",
            Self::Of(Family::V4) => " over IPv4",
            Self::Of(Family::V6) => " over IPv6",
        }
    }

    pub fn include(self, family: Family) -> bool {
        self == Self::All || self == Self::Of(family)
    }

    pub const fn can_use(self, server: &RealServer) -> bool {
        match self {
            Self::All => true,
            Self::Of(family) => server.can_serve(&family.unspecified()),
        }
    }

    pub fn sorry_server(self, service: &Service) -> Option<&RealServer> {
        service.when_down.sorry_server.as_ref().filter(|server| self.can_use(server))
    }
}

/// The best that a pool offers a new client, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Supply {
    /// No server, the sorry server, or only what `floor` keeps.
    None,
    /// A server that fails its check, but may well serve.
    Doubtful,
    Healthy,
}

/// The decisions on the servers that some clients can use.
#[derive(Debug)]
pub struct Pool<'a> {
    pub clients: Clients,
    pub decisions: Vec<&'a Decision>,
}

impl<'a> Pool<'a> {
    /// One pool for each address family. `decisions` has one entry for each server of `service`.
    pub fn split(state: &ClusterState, service: &Service, decisions: &'a [Decision]) -> Vec<Self> {
        let mut pools = Vec::new();
        for &clients in Clients::of(state, service) {
            let all = service.servers.values().zip(decisions);
            let usable = all.filter(|(server, _)| clients.can_use(server));
            pools.push(Self { clients, decisions: usable.map(|(_, decision)| decision).collect() });
        }
        pools
    }

    /// The servers that get these clients.
    pub fn in_rotation(&self) -> impl Iterator<Item = &'a Decision> {
        let decisions = self.decisions.iter().copied();
        decisions
            .filter(|decision| decision.takes_new() && decision.closed_to != Some(self.clients))
    }

    pub fn supply(&self) -> Supply {
        let each = self.in_rotation().map(|decision| match decision.presence {
            Presence::In { .. } | Presence::Kept { .. } => Supply::Healthy,
            Presence::FailOpen { .. } if decision.failure.is_some_and(FailureKind::may_serve) => {
                Supply::Doubtful
            }
            Presence::FailOpen { .. } | Presence::Floor { .. } | Presence::Out(_) => Supply::None,
        });
        each.max().unwrap_or(Supply::None)
    }

    /// Returns true if every new client gets a server that passes its check.
    pub fn is_sound(&self) -> bool {
        self.in_rotation().next().is_some()
            && self.in_rotation().map(|decision| decision.class).all(Class::passes)
    }
}
