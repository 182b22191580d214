//! Finds the active director and the probe result behind a condition. Pure.

use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_events::{CarryOver, ProbeEvidence, Vantage};
use lvs_model::{Code, Condition, Scope, ServiceName, VipName, state::ClusterState};
use lvs_probes::{Outcome, Outcomes, ProbeMode, Rosters};
use std::{cell::LazyCell, time::Duration};

/// Adds the conditions that a failover hides.
pub fn add_hidden(
    carry_over: &mut CarryOver,
    conditions: &mut Vec<Condition>,
    (state, view): (&ClusterState, &ClusterView),
    now: Duration,
) {
    let rosters = LazyCell::new(|| Rosters::from_rules(&state.rules));
    let outcomes = LazyCell::new(|| Outcomes::new(state, view, &rosters));
    let vantage = |condition: &Condition| {
        let (group, service) = if condition.scope == Scope::Vip {
            (&state.rules.vips.get(&condition.subject.parse::<VipName>().ok()?)?.name, None)
        } else {
            let service =
                state.rules.services.get(&condition.subject.parse::<ServiceName>().ok()?)?;
            (&service.vip, Some(service))
        };
        let probed = service.filter(|service| {
            condition.is(Code::VipProbeFailed)
                && outcomes.unprobed(service, ProbeMode::Continuous).is_none()
        });
        let probe = match probed.map(|service| outcomes.for_service(service)) {
            Some(Outcome::Passing(_)) => ProbeEvidence::Passing,
            Some(Outcome::Unknown) => ProbeEvidence::Awaited,
            Some(Outcome::Failing(_) | Outcome::Doubtful(..) | Outcome::Unable(..)) | None => {
                ProbeEvidence::Inconclusive
            }
        };
        let claims = Directors::new(state, view).claims(group);
        let holder = claims.first().map(|claim| (claim.node.clone(), claim.tenure()));
        Some(Vantage { group: group.clone(), holder, probe })
    };
    carry_over.extend(conditions, vantage, now);
}
