//! Turns the rotations of a service into one decision for each server, with its reason. No I/O.

use super::{
    candidate::{Candidate, ServerReadiness},
    evidence::Reprieve,
    rotation::{FamilyRotation, Ground},
};
use crate::decision::{Class, Decision, OutReason, Presence};
use arcstr::ArcStr;
use lvs_model::{DurationText, Service, state::FailureKind};

pub(super) fn decisions(
    service: &Service,
    candidates: &[Candidate<'_>],
    rotations: &[FamilyRotation],
    quorum_loss: Option<&str>,
) -> Vec<Decision> {
    let mut decisions = Vec::with_capacity(candidates.len());
    // Most servers have the same reason as the one before.
    let mut shared_reason = ArcStr::new();
    for candidate in candidates {
        // A tunnel puts a server into the pools of both families.
        let own = || rotations.iter().filter(|rotation| rotation.clients.can_use(candidate.server));
        let ground = own().filter_map(|rotation| rotation.grounds[candidate.index]).max();
        let left_out_of = own().find(|rotation| rotation.grounds[candidate.index].is_none());
        let uses_sorry_server = own().any(|rotation| rotation.uses_sorry_server);
        let trusts_own_probes = own().all(|rotation| rotation.trusts_own_probes);

        let objection = match (&candidate.finding, candidate.path_fault, quorum_loss) {
            (ServerReadiness::Unfit(why), ..) => Some(why.clone()),
            (_, Some(own), _) if trusts_own_probes && candidate.reprieve.is_none() => {
                Some(OutReason::PathFault(own.reason.to_string()))
            }
            _ if ground.is_some() || !candidate.share.takes_new() => None,
            (.., Some(how)) if uses_sorry_server => Some(OutReason::QuorumLost(how.to_owned())),
            _ => Some(OutReason::Reserve),
        };
        let reason = match &objection {
            Some(OutReason::Reserve) if !candidate.server.backup => {
                "in reserve until its agent reports that it has released the VIP".to_owned()
            }
            Some(why) => why.to_string(),
            None => why_in(candidate),
        };
        if shared_reason != reason {
            shared_reason = reason.into();
        }
        let presence = presence(candidate, ground, objection);
        let mut decision = Decision {
            failure: candidate.failure,
            closed_to: ground.and(left_out_of).map(|rotation| rotation.clients),
            reason: shared_reason.clone(),
            ..Decision::new(candidate.target.clone(), candidate.class, presence)
        };
        if let Some(remark) = why_kept(service, candidate, &decision.presence) {
            decision.add_remark(remark);
        }
        if uses_sorry_server && let Some(sorry) = &service.when_down.sorry_server {
            decision.add_remark(format_args!("traffic goes to the sorry server {}", sorry.address));
        }
        decisions.push(decision);
    }
    decisions
}

fn presence(
    candidate: &Candidate<'_>,
    ground: Option<Ground>,
    objection: Option<OutReason>,
) -> Presence {
    let weight = candidate.share.weight;
    match (ground, objection) {
        (Some(Ground::Floor), _) => Presence::Floor { weight: candidate.full_weight },
        (Some(Ground::FailOpen), _) => Presence::FailOpen { weight },
        (_, Some(why)) => Presence::Out(why),
        (_, None) if matches!(candidate.finding, ServerReadiness::Presumed(_)) => {
            Presence::Kept { weight }
        }
        (_, None) => Presence::In { weight },
    }
}

fn why_in(candidate: &Candidate<'_>) -> String {
    let mut reason = match &candidate.finding {
        ServerReadiness::Ready(health) if candidate.server.agentless => {
            format!("{health}, agentless")
        }
        ServerReadiness::Ready(health) => format!("{health}, VIP ready"),
        ServerReadiness::Presumed(why) | ServerReadiness::Unfit(why) => {
            format!("{why}; previous state kept")
        }
    };
    if let Some(why) = candidate.share.why {
        reason.extend(["; ", why]);
    }
    if candidate.server.backup && candidate.class == Class::Healthy {
        reason.push_str("; in use because no other server is healthy (`backup`)");
    }
    reason
}

/// Explains why a server is in rotation although something speaks against it.
fn why_kept(service: &Service, candidate: &Candidate<'_>, presence: &Presence) -> Option<String> {
    let kept = |why| Some(format!("still receiving traffic because {why}"));
    let fault = match presence {
        Presence::Floor { .. } => return kept("too few servers would remain"),
        Presence::FailOpen { .. } if candidate.failure == Some(FailureKind::Slow) => {
            return kept("most servers are slow or busy");
        }
        Presence::FailOpen { .. } => return kept("most servers fail"),
        Presence::Out(_) => return None,
        Presence::In { .. } | Presence::Kept { .. } => &candidate.path_fault?.reason,
    };
    Some(match candidate.reprieve {
        Some(Reprieve::Failover) => format!(
            "only this director cannot reach it ({fault}) or most of the pool: keeping the server \
             in and failing the VIP over"
        ),
        Some(Reprieve::Grace) => format!(
            "only this director cannot reach it ({fault}): it will be taken out after {} \
             (`path_fault_grace`)",
            DurationText(service.when_down.path_faults.grace)
        ),
        None => format!(
            "unreachable from this director ({fault}), but kept in because no other server is \
             reachable"
        ),
    })
}
