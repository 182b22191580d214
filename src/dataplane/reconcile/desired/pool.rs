//! Handles failing pools: the minimum number of active servers, and the sorry server. No I/O.

use super::{
    DesiredInput,
    decision::{Decision, OutReason, Presence},
    target,
};
use crate::reconcile::weight::share;
use lvs_model::{
    RealServer, Service, Weight,
    verdict::{HealthState, Observation, server_fingerprint},
};

/// Takes out all servers that get new connections, because the service is below its quorum. `how`
/// has the details.
pub(super) fn yield_to_sorry_server(how: &str, decisions: &mut [Decision]) {
    for decision in decisions.iter_mut().filter(|decision| takes_new(decision)) {
        decision.take_out(OutReason::QuorumLost(how.to_owned()));
    }
}

/// Returns true if the server gets new connections.
pub(super) fn takes_new(decision: &Decision) -> bool {
    decision.presence.weight().is_some_and(|weight| weight.0 > 0)
}

/// Brings failed servers back until the pool has its `floor` and at least `minimum` servers: a
/// check that is wrong everywhere must not empty it. Servers that an administrator has taken out do
/// not count.
///
/// The order is: servers that are up but weighted 0 by their checks, servers that pass this
/// director's own probe, then those that the kernel still sends to, so that their connections
/// survive.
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
    let missing =
        wanted.saturating_sub(decisions.iter().filter(|decision| takes_new(decision)).count());
    if missing == 0 {
        return;
    }
    let has_failed = |decision: &Decision| match &decision.presence {
        // Only servers with a configured weight above 0 become candidates, so this 0 comes from a
        // check.
        Presence::In { weight } | Presence::Kept { weight } => weight.0 == 0,
        Presence::Out(why) => matches!(why, OutReason::Down(_) | OutReason::PathFault(_)),
        Presence::FailOpen { .. } => false,
    };
    let mut candidates: Vec<(&mut Decision, Weight)> = decisions
        .iter_mut()
        .filter(|decision| has_failed(decision) || can_stand_in(input, service, decision))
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
            is_out && !can_stand_in(input, service, decision),
            !in_kernel(&service.servers[&decision.target.server]),
        )
    });
    for (decision, weight) in candidates.into_iter().take(count) {
        decision
            .add_remark("still receiving traffic because too few servers would remain (`floor`)");
        decision.presence = Presence::FailOpen { weight };
    }
}

/// Returns true if a server is down or has no verdict, but passes this director's own probe.
pub(super) fn can_stand_in(
    input: &DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
) -> bool {
    let passes = |finding| own_result(input, service, decision, finding).is_some();
    matches!(decision.presence, Presence::Out(OutReason::Down(_) | OutReason::NoVerdict))
        && (passes(HealthState::Up) || passes(HealthState::Suspect))
        && floor_weight(input, service, decision).is_some()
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

/// A server's configured or administratively set weight. `None` if it gets no new connections.
fn full_weight(input: &DesiredInput<'_>, service: &Service, server: &RealServer) -> Option<Weight> {
    share(&input.state, &target(service, server), server)
        .filter(|share| share.takes_new())
        .map(|share| share.weight)
}

/// Returns true if a server that is out stays in IPVS with weight 0 (`inhibit`).
pub(super) fn is_inhibited(service: &Service, decision: &Decision) -> bool {
    let stays = matches!(
        decision.presence,
        Presence::Out(OutReason::Down(_) | OutReason::PathFault(_) | OutReason::QuorumLost(_))
    );
    service.when_down.inhibit && stays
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
        Presence::In { weight } | Presence::Kept { weight } | Presence::FailOpen { weight } => {
            weight.0 == 0
        }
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
