//! Runs `verify`: queries the members, and adds the likely causes of any failure. Also runs the
//! rounds of probes of `apply --verify`.

use crate::lifecycle::member::Member;
use futures_util::future::join_all;
use lvs_api::{
    AdminError, ServiceProbes,
    verification::{Finding, Problem, Verification},
};
use lvs_base::tasks::blocking;
use lvs_cluster::directors::Directors;
use lvs_diagnostics::{active_directors, add_causes, service_states, with_services};
use lvs_model::{Code, Condition, NodeName, Scope, ServiceName, Severity, state::Warning};
use lvs_probes::Candidates;
use lvs_queries::{MachineQuery, MachineResponse};
use lvs_status::warnings;
use std::{collections::BTreeSet, sync::Arc};

/// Verifies the whole cluster, or only from the node `only`. `me` is this node.
pub async fn verify(
    member: Arc<Member>,
    me: &NodeName,
    only: Option<NodeName>,
) -> Result<Verification, AdminError> {
    let (answers, causes) = tokio::join!(
        member.query_machines(only.clone(), MachineQuery::Verify),
        member.query_machines(only.clone(), MachineQuery::Causes)
    );
    let examined: Vec<_> = answers?
        .into_iter()
        .map(|(node, answer)| (node, answer.and_then(MachineResponse::examined)))
        .collect();
    let has_findings = examined
        .iter()
        .any(|(_, examined)| examined.as_ref().is_ok_and(|examined| !examined.findings.is_empty()));
    let state = member.state();
    let view = member.view();
    let mut verification = with_services(Verification::merge(examined, me), me, &state, &view);
    let seen_here = |on, what, fix| Problem {
        finding: Finding { on, what, fix },
        seen_by: [me.clone()].into(),
    };
    if state.rules.vips.values().any(|group| group.mode.uses_bgp()) {
        let status = member.clone().status_with_traffic(|member| member.status(None)).await;
        let groups = status.map_err(|panicked| AdminError::Internal(panicked.to_string()))?.vips;
        verification.bgp_groups = groups.into_iter().filter(|vip| !vip.bgp.is_empty()).collect();
    }
    let conditions = blocking(move || member.conditions()).await;
    let is_failing = has_findings || conditions.iter().any(affects_forwarding);
    // The members' own checks can pass while clients fail.
    for condition in conditions.iter().filter(|condition| is_listed(condition, only.as_ref())) {
        let Condition { subject, message, fix, .. } = condition.clone();
        verification.problems.push(seen_here(subject, message, fix));
    }
    // An unresponsive node is already reported.
    let mut found = Vec::new();
    for (node, answer) in causes? {
        found.extend(answer.and_then(MachineResponse::causes).map(|causes| (node, causes)));
    }
    let has_rule = |service: &ServiceName| {
        let mut directors = found.iter().filter(|(node, _)| state.is_director(node));
        // With `--node`, the active director may not have been asked.
        let is_active = |(node, _): &(NodeName, _)| {
            state
                .rules
                .services
                .get(service)
                .is_some_and(|marked| view.is_active(node, &marked.vip))
        };
        !found.iter().any(is_active)
            || directors.any(|(_, causes)| !causes.unmarked.contains_key(service))
    };
    for (node, causes) in &found {
        let mut causes = causes.clone();
        causes.unmarked.retain(|service, _| !lacks_mark_rule(&conditions, node, service));
        add_causes(&mut verification, node, causes, is_failing, has_rule);
    }
    for warning in if is_failing { warnings(&state.rules, &state, &view) } else { Vec::new() } {
        if let Warning::ServerIsBeyondVrf { node, .. } = &warning {
            let fix =
                warning.fix().unwrap_or_else(|| format!("see `ip route get SERVER` on {node}"));
            verification.problems.push(seen_here(
                node.to_string(),
                format!("likely cause: {}", warning.fault()),
                fix,
            ));
        }
    }
    Ok(verification)
}

/// True for the cause of an outage, and for a fault in the kernel of a node that is verified.
fn is_listed(condition: &Condition, only: Option<&NodeName>) -> bool {
    let is_outage = condition.severity == Severity::Critical && condition.covered_by.is_none();
    let is_in_kernel = condition.is(Code::KernelNotProgrammed) || condition.is(Code::StrayVip);
    is_outage || is_in_kernel && only.is_none_or(|node| condition.node.as_ref() == Some(node))
}

/// True if a condition already says so.
fn lacks_mark_rule(conditions: &[Condition], node: &NodeName, service: &ServiceName) -> bool {
    conditions.iter().any(|condition| {
        condition.is(Code::MarkRuleMissing)
            && condition.subject == service.as_str()
            && condition.node.as_ref() == Some(node)
    })
}

/// Includes a director that lost its VIP to a failed probe, and so still has the cause.
fn affects_forwarding(condition: &Condition) -> bool {
    matches!(condition.scope, Scope::Service | Scope::Vip) && condition.severity > Severity::Info
}

/// Has every prober probe its services once, and the active directors test their servers.
pub(super) async fn probe_services(member: &Member) -> Result<ServiceProbes, AdminError> {
    let state = member.state();
    let view = member.view();
    let probers: BTreeSet<NodeName> = {
        let candidates = Candidates::collect(&state, &view);
        let held = Directors::new(&state, &view).sole_holders();
        let probers = held.iter().flat_map(|(vip, holder)| candidates.probers(vip, holder.node));
        probers.map(|node| node.name.clone()).collect()
    };
    // This node tests the groups that have no active director.
    let directors: BTreeSet<NodeName> = {
        let active = state.rules.vips.keys().flat_map(|vip| active_directors(&state, &view, vip));
        let me = Some(member.raft().name()).filter(|me| state.is_director(me));
        active.chain(me).cloned().collect()
    };
    let (results, tests) = tokio::join!(
        ask(member, probers, MachineQuery::Probes, MachineResponse::probes),
        ask(member, directors, MachineQuery::ServerProbes, MachineResponse::server_probes)
    );
    let results: Vec<_> = results.into_iter().flatten().collect();
    // The view from before the probes shows which nodes had the revision when they ran.
    Ok(blocking(move || service_states(&state, &view, &results, &tests)).await)
}

/// The response of each node, or `None` if it has failed.
async fn ask<T>(
    member: &Member,
    nodes: BTreeSet<NodeName>,
    query: MachineQuery,
    read: fn(MachineResponse) -> Result<T, String>,
) -> Vec<Option<T>> {
    let queries = nodes.into_iter().map(|node| member.query_machines(Some(node), query));
    let answers = join_all(queries).await.into_iter().flatten().flatten();
    answers.map(|(_, answer)| answer.and_then(read).ok()).collect()
}
