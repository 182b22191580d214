//! What becomes of a pool whose servers fail: how many stay in all the same, and when the sorry server takes over. Pure.

use super::{
    DesiredInput,
    decision::{Decision, OutReason, Presence},
    target,
};
use crate::{
    model::{RealServer, Service, Weight},
    reconcile::weight::share,
};

/// Takes out all servers that get new connections: the service has lost its quorum, `how` says by what, and its sorry server is to answer instead.
pub(super) fn give_way(how: &str, decisions: &mut [Decision]) {
    for decision in decisions.iter_mut().filter(|decision| takes_new(decision)) {
        decision.take_out(OutReason::QuorumLost(how.to_owned()));
    }
}

/// Whether a server gets new connections.
pub(super) fn takes_new(decision: &Decision) -> bool {
    decision.presence.weight().is_some_and(|weight| weight.0 > 0)
}

/// Takes back in what is needed for the pool's floor: a check that is wrong everywhere must not empty it. First those that the kernel still sends to, so that their
/// connections live on and a director does not change its mind; before these, servers that are up and have weight 0 by their checks. A server that an
/// administrator has taken out of service does not count.
pub(super) fn keep_floor(
    input: &DesiredInput<'_>,
    service: &Service,
    in_kernel: impl Fn(&RealServer) -> bool,
    decisions: &mut [Decision],
) {
    let weight_of = |server: &RealServer| -> Option<Weight> {
        share(&input.state, &target(service, server), server).filter(|share| share.takes_new()).map(|share| share.weight)
    };
    let eligible = service.servers.values().filter(|server| weight_of(server).is_some()).count();
    let missing =
        service.when_down.floor_of(eligible).saturating_sub(decisions.iter().filter(|decision| takes_new(decision)).count());
    if missing == 0 {
        return;
    }
    let server = |decision: &Decision| &service.servers[&decision.target.server];
    let could = |decision: &Decision| {
        let is_judged = match &decision.presence {
            // Its weight is above 0 by the rules and by administrators, so that its check has told this one.
            Presence::In { weight } | Presence::Kept { weight } => weight.0 == 0,
            Presence::Out(why) => matches!(why, OutReason::Down(_) | OutReason::PathFault(_)),
            Presence::Spared { .. } => false,
        };
        weight_of(server(decision)).filter(|_| is_judged && has_vip(input, service, server(decision)))
    };
    let mut down: Vec<(&mut Decision, Weight)> =
        decisions.iter_mut().filter_map(|decision| could(decision).map(|weight| (decision, weight))).collect();
    down.sort_by_key(|(decision, _)| (matches!(decision.presence, Presence::Out(_)), !in_kernel(server(decision))));
    for (decision, weight) in down.into_iter().take(missing) {
        decision.add_reason("kept in, or too few servers of this pool would remain (`floor`)");
        decision.presence = Presence::Spared { weight };
    }
}

/// Whether a server that has failed, or gives way to the sorry server, stays in IPVS with weight 0.
pub(super) fn is_inhibited(service: &Service, decision: &Decision) -> bool {
    let stays =
        matches!(decision.presence, Presence::Out(OutReason::Down(_) | OutReason::PathFault(_) | OutReason::QuorumLost(_)));
    service.when_down.inhibit && stays
}

/// Nothing that says that packets would come to nobody there.
fn has_vip(input: &DesiredInput<'_>, service: &Service, server: &RealServer) -> bool {
    let word = || input.in_place.get(&input.state.node_of(server)?.name)?.get(&service.vip);
    server.agentless || matches!(word(), Some(Ok(())))
}

/// The sorry server, if it is its turn: all others are known to take no traffic, or the service has lost its quorum and `gives_way`.
pub(super) fn sorry_server<'a>(service: &'a Service, gives_way: bool, decisions: &mut [Decision]) -> Option<&'a RealServer> {
    let server = service.when_down.sorry_server.as_ref()?;
    let takes_none = |decision: &Decision| match &decision.presence {
        Presence::In { weight } | Presence::Kept { weight } | Presence::Spared { weight } => weight.0 == 0,
        Presence::Out(OutReason::NotJudged | OutReason::NoWord(_)) => gives_way,
        Presence::Out(why) => !matches!(why, OutReason::NotHolder),
    };
    if !decisions.iter().all(takes_none) {
        return None;
    }
    decisions.iter_mut().for_each(|decision| decision.add_reason(format_args!("the sorry server {} answers", server.address)));
    Some(server)
}
