//! Judges which servers of a service get new clients. The kernel's table, the status, probes and
//! the guards of commands all read this result. No I/O.
//!
//! - `evidence` is what the judging node knows.
//! - `candidate` classifies each server, once. `primary` and `recall` keep some of them out.
//! - `rotation` chooses among the classes, for each address family.
//! - `explain` turns the choice into a [`Decision`] with its reason.
//!
//! A separate rule in `desired/drain.rs` decides which servers keep their open connections.

mod candidate;
mod evidence;
mod explain;
mod primary;
mod recall;
mod rotation;

pub use evidence::{PoolEvidence, Reprieve, SharedEvidence, VipsReady};

use super::{
    clients::ClientGroup,
    decision::{Class, Decision, Presence},
};
use lvs_model::{
    Service,
    state::{ClusterState, FailureKind},
};
use rotation::FamilyRotation;

/// The destinations for the new clients of a service.
#[derive(Debug)]
pub struct Judgement {
    /// One for each server, sorted by name.
    pub decisions: Vec<Decision>,
    /// The clients that go to the sorry server.
    pub sorry_for: Vec<ClientGroup>,
}

pub fn judge(evidence: &dyn PoolEvidence, service: &Service) -> Judgement {
    let state = evidence.state();
    let mut candidates = candidate::classify_all(evidence, service);
    primary::keep_only_primary(evidence, service, &mut candidates);
    recall::bar_outlasted(evidence, &mut candidates);
    let quorum_loss = state.sorry_server_reason(service, evidence.local_verdicts());
    let mut rotations = Vec::new();
    for &clients in ClientGroup::for_service(state, service) {
        let below_quorum = quorum_loss.is_some();
        rotations.push(FamilyRotation::choose(
            evidence,
            service,
            &candidates,
            clients,
            below_quorum,
        ));
    }
    let with_sorry = rotations.iter().filter(|rotation| rotation.uses_sorry_server);
    Judgement {
        sorry_for: with_sorry.map(|rotation| rotation.clients).collect(),
        decisions: explain::decisions(service, &candidates, &rotations, quorum_loss.as_deref()),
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
    pub clients: ClientGroup,
    pub decisions: Vec<&'a Decision>,
}

impl<'a> Pool<'a> {
    /// One pool for each address family. `decisions` has one entry for each server of `service`.
    pub fn split(state: &ClusterState, service: &Service, decisions: &'a [Decision]) -> Vec<Self> {
        let mut pools = Vec::new();
        for &clients in ClientGroup::for_service(state, service) {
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
