//! Handles failing pools: the minimum number of active servers, and the sorry server. No I/O.

use super::{DesiredInput, target};
use crate::reconcile::{
    decision::{Decision, OutReason, Presence},
    weight::{share, with_dynamic},
};
use lvs_model::{
    RealServer, Service, Weight,
    state::FailureKind,
    verdict::{HealthState, Observation, server_fingerprint},
};
use std::time::Duration;

/// Takes out all servers that get new connections, because the service is below its quorum. `how`
/// has the details.
pub(super) fn yield_to_sorry_server(how: &str, decisions: &mut [Decision]) {
    for decision in decisions.iter_mut().filter(|decision| decision.takes_new()) {
        decision.take_out(OutReason::QuorumLost(how.to_owned()));
    }
}

/// How and since when a server has been failing.
#[derive(Clone, Copy)]
pub(super) struct Failure {
    pub(super) kind: FailureKind,
    /// Unix time.
    pub(super) since: Duration,
}

/// The failure for which a server is out. `None` if that is unknown, or not why it is out.
pub(super) fn failure(
    input: &DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
) -> Option<Failure> {
    let (kind, since_unix_ms) = match decision.presence {
        Presence::Out(OutReason::Down(_)) => {
            let local = input.local_verdicts.get(&decision.target);
            let (_, why) = local.or_else(|| input.state.verdicts.get(&decision.target))?;
            (why.failure?, why.since_unix_ms)
        }
        Presence::Out(OutReason::PathFault(_)) => {
            let own = own_result(input, service, decision, HealthState::Down)?;
            (own.reason.notes().failure?, own.since_unix_ms)
        }
        _ => return None,
    };
    Some(Failure { kind, since: Duration::from_millis(since_unix_ms) })
}

/// Returns false if a check selects a role, and a server that fails in this way may lack it.
pub(super) fn may_have_role(
    service: &Service,
    decision: &Decision,
    kind: Option<FailureKind>,
) -> bool {
    !service.selects_role(&service.servers[&decision.target.server])
        || kind.is_some_and(|kind| kind <= FailureKind::Unready)
}

/// Brings failed servers back until the pool has its `floor` and at least `minimum` servers: a
/// check that is wrong everywhere must not empty it. Servers that an administrator has taken out do
/// not count.
///
/// The order is: servers that are up but weighted 0 by their checks, servers that pass this
/// director's own probe, those with the mildest failure, then those that the kernel still sends
/// to, so that their connections survive.
pub(super) fn keep_floor(
    input: &DesiredInput<'_>,
    service: &Service,
    minimum: usize,
    in_kernel: impl Fn(&RealServer) -> bool,
    decisions: &mut [Decision],
) {
    let eligible = service
        .servers
        .values()
        .filter(|server| full_weight(input, service, server).is_some())
        .count();
    let wanted = service.when_down.min_active(eligible).max(minimum);
    let active = decisions.iter().filter(|decision| decision.takes_new()).count();
    let missing = wanted.saturating_sub(active);
    if missing == 0 {
        return;
    }
    let has_failed = |decision: &Decision| match &decision.presence {
        Presence::In { .. } | Presence::Kept { .. } => is_weighted_out(input, service, decision),
        Presence::Out(why) => matches!(why, OutReason::Down(_) | OutReason::PathFault(_)),
        Presence::Floor { .. } | Presence::FailOpen { .. } => false,
    };
    let kind = |decision: &Decision| failure(input, service, decision).map(|failure| failure.kind);
    // Writers must reach neither a standby, nor a former primary beside the new one.
    let is_safe = |decision: &Decision| {
        decision.presence.weight().is_some()
            || may_have_role(service, decision, kind(decision).filter(|_| active == 0))
    };
    let mut candidates: Vec<(&mut Decision, Weight)> = decisions
        .iter_mut()
        .filter(|decision| has_failed(decision) || can_substitute(input, service, decision))
        .filter(|decision| is_safe(decision))
        .filter_map(|decision| {
            floor_weight(input, service, decision).map(|weight| (decision, weight))
        })
        .collect();
    // A server without a verdict only replaces one that has failed.
    let count = candidates
        .iter()
        .filter(|(decision, _)| has_failed(decision))
        .count()
        .min(missing)
        .max(minimum.min(missing));
    candidates.sort_by_cached_key(|(decision, _)| {
        let is_out = matches!(decision.presence, Presence::Out(_));
        (
            is_out,
            is_out && !can_substitute(input, service, decision),
            // Dead servers are all alike.
            kind(decision).map_or(FailureKind::Stopped, |kind| kind.min(FailureKind::Stopped)),
            !in_kernel(&service.servers[&decision.target.server]),
        )
    });
    for (decision, weight) in candidates.into_iter().take(count) {
        decision
            .add_remark("still receiving traffic because too few servers would remain (`floor`)");
        decision.presence = Presence::Floor { weight };
    }
}

/// Returns true if a server gets no clients only because its check reports a weight of 0.
pub(super) fn is_weighted_out(
    input: &DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
) -> bool {
    matches!(decision.presence, Presence::In { weight } | Presence::Kept { weight } if weight.0 == 0)
        && floor_weight(input, service, decision).is_some()
}

/// Returns true if a server is down or has no verdict, but passes this director's own probe. That
/// probe may be older than the loss of a role.
pub(super) fn can_substitute(
    input: &DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
) -> bool {
    let passes = |finding| own_result(input, service, decision, finding).is_some();
    matches!(decision.presence, Presence::Out(OutReason::Down(_) | OutReason::NoVerdict))
        && (passes(HealthState::Up) || passes(HealthState::Suspect))
        && floor_weight(input, service, decision).is_some()
        && !service.selects_role(&service.servers[&decision.target.server])
}

/// This director's own result for a server, if it equals `finding` and belongs to the current
/// check.
pub(super) fn own_result<'a>(
    input: &'a DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
    finding: HealthState,
) -> Option<&'a Observation> {
    let own = input.own.get(&decision.target).filter(|own| own.state == finding)?;
    (server_fingerprint(service, &service.servers[&decision.target.server])
        == Some(own.fingerprint))
    .then_some(own)
}

/// The weight with which the floor would keep a server, or `None` if it cannot take traffic.
fn floor_weight(
    input: &DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
) -> Option<Weight> {
    let server = &service.servers[&decision.target.server];
    full_weight(input, service, server).filter(|_| has_vip(input, service, server))
}

/// The weight with which a failed server would share the load, or `None` if it would get none.
pub(super) fn spread_weight(
    input: &DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
) -> Option<Weight> {
    floor_weight(input, service, decision)?;
    let share = share(&input.state, &decision.target, &service.servers[&decision.target.server])?;
    let dynamic = input.weights.get(&decision.target).copied().unwrap_or_default();
    Some(with_dynamic(share, dynamic, None).weight).filter(|weight| weight.0 > 0)
}

/// A server's configured or administratively set weight. `None` if it gets no new connections.
fn full_weight(input: &DesiredInput<'_>, service: &Service, server: &RealServer) -> Option<Weight> {
    share(&input.state, &target(service, server), server)
        .filter(|share| share.takes_new())
        .map(|share| share.weight)
}

/// Returns true if a server that is out stays in IPVS with weight 0 (`inhibit`). A server that
/// may have lost its role never does.
pub(super) fn is_inhibited(service: &Service, decision: &Decision) -> bool {
    let stays = matches!(
        decision.presence,
        Presence::Out(OutReason::Down(_) | OutReason::PathFault(_) | OutReason::QuorumLost(_))
    );
    service.when_down.inhibit
        && stays
        && !service.selects_role(&service.servers[&decision.target.server])
}

/// Returns true if the server is agentless or reports its VIP as ready.
fn has_vip(input: &DesiredInput<'_>, service: &Service, server: &RealServer) -> bool {
    let readiness = || input.vips_ready.get(&input.state.node_of(server)?.name)?.get(&service.vip);
    server.agentless || matches!(readiness(), Some(Ok(())))
}

/// Returns the sorry server if no other server takes traffic. Servers of unknown state block it,
/// unless the service is below its quorum.
pub(super) fn sorry_server<'a>(
    service: &'a Service,
    below_quorum: bool,
    decisions: &mut [Decision],
) -> Option<&'a RealServer> {
    let server = service.when_down.sorry_server.as_ref()?;
    let takes_none = |decision: &Decision| match &decision.presence {
        Presence::In { weight }
        | Presence::Kept { weight }
        | Presence::Floor { weight }
        | Presence::FailOpen { weight } => weight.0 == 0,
        Presence::Out(OutReason::NoVerdict | OutReason::NoReport(_)) => below_quorum,
        Presence::Out(why) => !matches!(why, OutReason::NotHolder),
    };
    if !decisions.iter().all(takes_none) {
        return None;
    }
    decisions.iter_mut().for_each(|decision| {
        decision.add_remark(format_args!("traffic goes to the sorry server {}", server.address))
    });
    Some(server)
}
