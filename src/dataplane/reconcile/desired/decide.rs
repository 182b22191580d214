//! Decides which real servers of a service this director forwards to, and why. No I/O.

use super::{DesiredInput, dest_key, drain, fail_open, pool, role, target};
use crate::{
    kernel::ServiceKey,
    reconcile::{
        decision::{Decision, OutReason, Presence},
        slow_start::{percent_from_kernel, weight_from_kernel},
        weight,
    },
};
use arcstr::ArcStr;
use lvs_model::{DurationText, RealServer, Service, Weight, state::Verdict, verdict::HealthState};

/// Marks all servers out, for a service that this director does not forward.
pub(super) fn not_holder(service: &Service) -> Vec<Decision> {
    decisions(service, |_| (Presence::Out(OutReason::NotHolder), String::new()))
}

/// Decides each server's state, and returns the sorry server if it should receive traffic.
/// `before` has the previous decisions, if any.
pub(super) fn decide<'a>(
    input: &DesiredInput<'_>,
    service: &'a Service,
    keys: &[ServiceKey],
    before: &[Decision],
) -> (Vec<Decision>, Option<&'a RealServer>) {
    let quorum_loss = input.state.sorry_server_reason(service, &input.local_verdicts);
    let mut decisions = decisions(service, |server| evaluate(input, service, server, keys));
    let is_in_use = |server: &RealServer| takes_new_in_kernel(input, server, keys);
    role::keep_first(input, service, is_in_use, &mut decisions);
    let was_serving = decisions.iter().any(Decision::takes_new);
    exclude_path_faults(input, service, &mut decisions);
    if let Some(how) = &quorum_loss {
        pool::yield_to_sorry_server(how, &mut decisions);
    } else if service.when_down.fail_open {
        fail_open::spread_load(input, service, &mut decisions);
    }
    // Path faults may empty a pool only in favour of a server that this director can reach.
    let minimum = usize::from(was_serving && quorum_loss.is_none());
    pool::keep_floor(input, service, minimum, is_in_use, &mut decisions);
    let in_kernel = |server: &RealServer| is_in_kernel(input, server, keys);
    drain::update(input, service, before, in_kernel, &mut decisions);
    for decision in decisions.iter_mut().filter(|decision| pool::is_inhibited(service, decision)) {
        decision
            .add_remark("kept in IPVS with weight 0 so that its connections survive (`inhibit`)");
    }
    for decision in decisions.iter_mut().filter(|of| input.state.evicted.contains(&of.target)) {
        decision.add_remark("not in IPVS since a rollback returned it to weight 0");
    }
    // Skip slow start while a down server is kept in: a recovered server should take all it can.
    if !decisions.iter().any(|decision| decision.presence.is_in_although_down()) {
        let percents = slow_starts(input, service, keys, &decisions);
        decisions
            .iter_mut()
            .zip(percents)
            .for_each(|(decision, percent)| decision.slow_start = percent);
    }
    let sorry = pool::sorry_server(service, quorum_loss.is_some(), &mut decisions);
    (decisions, sorry)
}

/// The slow start percentage of each server. `None` means full weight.
fn slow_starts(
    input: &DesiredInput<'_>,
    service: &Service,
    keys: &[ServiceKey],
    decisions: &[Decision],
) -> Vec<Option<u8>> {
    if input.slow_start.is_new() && service.when_down.slow_start.is_some() {
        let in_kernel = |decision: &Decision| {
            let server = &service.servers[&decision.target.server];
            let dest = keys
                .iter()
                .find_map(|key| input.in_kernel(key)?.dests.get(&dest_key(server, key)))?;
            percent_from_kernel(service, decision.presence.weight()?, dest.weight)
        };
        let percents: Vec<Option<u8>> = decisions.iter().map(in_kernel).collect();
        // If no server has its full weight, the kernel's weights come from another configuration.
        if decisions
            .iter()
            .zip(&percents)
            .any(|(decision, percent)| decision.takes_new() && percent.is_none())
        {
            return percents;
        }
    }
    let was_requested = |Decision { target, .. }: &Decision| {
        let requested = input.weights.get(target)?.by_own_agent?;
        let full = weight::share(&input.state, target, &service.servers[&target.server])?.weight;
        Some(input.slow_start.matches_override(service, target, requested, full))
    };
    let percent = |decision: &Decision| {
        let percent = input.slow_start.percent(service, decision, input.now)?;
        (was_requested(decision) != Some(true)).then_some(percent)
    };
    decisions.iter().map(percent).collect()
}

fn is_in_kernel(input: &DesiredInput<'_>, server: &RealServer, keys: &[ServiceKey]) -> bool {
    let has_it = |key: &ServiceKey| {
        input
            .in_kernel(key)
            .is_some_and(|service| service.dests.contains_key(&dest_key(server, key)))
    };
    keys.iter().any(has_it)
}

fn takes_new_in_kernel(input: &DesiredInput<'_>, server: &RealServer, keys: &[ServiceKey]) -> bool {
    let dest = |key: &ServiceKey| input.in_kernel(key)?.dests.get(&dest_key(server, key));
    keys.iter().filter_map(dest).any(|dest| dest.weight > 0)
}

fn weight_in_kernel(
    input: &DesiredInput<'_>,
    service: &Service,
    server: &RealServer,
    keys: &[ServiceKey],
) -> Option<Weight> {
    if input.slow_start.is_ramping(&target(service, server)) {
        return None; // the kernel has only part of the weight
    }
    let dest = |key: &ServiceKey| input.in_kernel(key)?.dests.get(&dest_key(server, key));
    keys.iter().find_map(dest).map(|dest| weight_from_kernel(service, dest.weight))
}

/// Decides from the administrative state, the verdict and the server's VIP readiness.
fn evaluate(
    input: &DesiredInput<'_>,
    service: &Service,
    server: &RealServer,
    keys: &[ServiceKey],
) -> (Presence, String) {
    let target = target(service, server);
    let Some(share) = weight::share(&input.state, &target, server) else {
        return (Presence::Out(OutReason::Disabled), String::new());
    };
    let has_dynamic_weight = service.checks_of(server).any(|check| check.kind.reports_weight());
    let present =
        if has_dynamic_weight { weight_in_kernel(input, service, server, keys) } else { None };
    let share = weight::with_dynamic(
        share,
        input.weights.get(&target).copied().unwrap_or_default(),
        present,
    );
    let (weight, weight_note) =
        (share.weight, share.why.map(|why| format!("; {why}")).unwrap_or_default());
    let keep = |out: OutReason| {
        let reason = format!("{out}; previous state kept{weight_note}");
        // A server that is in IPVS only for its connections stays at weight 0.
        let keeps_failed = service.when_down.inhibit || service.when_down.drain_failed.is_some();
        let had_failed = keeps_failed && !takes_new_in_kernel(input, server, keys);
        let weight = if had_failed { Weight(0) } else { weight };
        if is_in_kernel(input, server, keys) {
            (Presence::Kept { weight }, reason)
        } else {
            (Presence::Out(out), String::new())
        }
    };
    let local_verdict = input.local_verdicts.get(&target);
    let health = match (
        service.is_checked(server),
        local_verdict.or_else(|| input.state.verdicts.get(&target)),
    ) {
        (false, _) => "no check",
        (true, Some((Verdict::Up, _))) if local_verdict.is_some() => {
            "up according to the reachable checkers (no leader)"
        }
        (true, Some((Verdict::Up, _))) => "up",
        (true, Some((Verdict::Down, votes))) => {
            return (Presence::Out(OutReason::Down(votes.text.clone())), String::new());
        }
        (true, None) => return keep(OutReason::NoVerdict),
    };
    let readiness = if server.agentless {
        "agentless"
    } else {
        let Some(node) = input.state.node_of(server) else {
            return (Presence::Out(OutReason::NoAgent), String::new());
        };
        match input.vips_ready.get(&node.name).and_then(|groups| groups.get(&service.vip)) {
            Some(Ok(())) => "VIP ready",
            Some(Err(why)) => {
                return (Presence::Out(OutReason::VipNotReady(why.clone())), String::new());
            }
            None => return keep(OutReason::NoReport(node.name.clone())),
        }
    };
    (Presence::In { weight }, format!("{health}, {readiness}{weight_note}"))
}

/// Takes out servers that this director cannot reach, regardless of the verdict, once
/// `path_fault_grace` has passed. Never empties the pool: if it reaches no server at all, the fault
/// is probably its own. If only this director cannot reach most of a pool, it keeps all servers.
fn exclude_path_faults(input: &DesiredInput<'_>, service: &Service, decisions: &mut [Decision]) {
    let fault = |decision: &Decision| {
        pool::own_result(input, service, decision, HealthState::Down)
            .map(|own| own.reason.to_string())
    };
    let keeps_all = input.kept_whole.contains(&service.name);
    let any_remain =
        decisions.iter().any(|decision| decision.takes_new() && fault(decision).is_none())
            || decisions.iter().any(|decision| pool::can_substitute(input, service, decision));
    for decision in decisions.iter_mut().filter(|decision| decision.presence.weight().is_some()) {
        let Some(reason) = fault(decision) else { continue };
        if keeps_all {
            decision.add_remark(format_args!(
                "only this director cannot reach it ({reason}) or most of the pool: \
                 keeping the server in and failing the VIP over"
            ));
        } else if input.in_grace.contains(&decision.target) {
            let grace = DurationText(service.when_down.path_faults.grace);
            decision.add_remark(format_args!(
                "only this director cannot reach it ({reason}): it will be taken out after \
                 {grace} (`path_fault_grace`)"
            ));
        } else if any_remain {
            decision.take_out(OutReason::PathFault(reason));
        } else {
            decision.add_remark(format_args!(
                "unreachable from this director ({reason}), but kept in because no other \
                 server is reachable"
            ));
        }
    }
}

/// Builds a decision for each server. `evaluate` gives the reason for a server that is in, and
/// `OutReason` for one that is out.
fn decisions(
    service: &Service,
    evaluate: impl Fn(&RealServer) -> (Presence, String),
) -> Vec<Decision> {
    let mut reason = ArcStr::new();
    let decide = |server: &RealServer| {
        let (presence, why_in) = evaluate(server);
        let why = match &presence {
            Presence::Out(out) => out.to_string(),
            Presence::In { .. }
            | Presence::Kept { .. }
            | Presence::Floor { .. }
            | Presence::FailOpen { .. } => why_in,
        };
        if reason != why {
            reason = why.into();
        }
        Decision {
            target: target(service, server),
            presence,
            reason: reason.clone(),
            remarks: ArcStr::new(),
            slow_start: None,
            drain: None,
        }
    };
    service.servers.values().map(decide).collect()
}
