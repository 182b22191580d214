//! Decides whether this director may announce each BGP group.

use lvs_base::clock::BootInstant;
use lvs_cluster::directors::Unable;
use lvs_director::{PolicyInputs, not_ready_reason};
use lvs_model::{
    Degraded, DegradedGroups, Fitness, GroupMode, Holding, Service, VipGroup, VipName,
    state::ClusterState,
};
use lvs_reconcile::{Decision, OutReason, Presence};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The time for which a starting director waits for servers that have no result yet.
const CHECKS_TIMEOUT: Duration = Duration::from_secs(15);

/// Whether a director may announce a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteEligibility {
    /// It must not, even if no other director does.
    Excluded(String),
    /// An administrator has taken it out, but it can forward until its traffic has left.
    Leaving(String),
    /// It is not known yet, so the route of the previous worker stays.
    Starting,
    /// Its IPVS table is not fit for traffic.
    Unready(String),
    /// It can forward, but does not know its fitness yet.
    Unproven,
    Eligible,
}

impl RouteEligibility {
    pub const fn is_out_of_service(&self) -> bool {
        matches!(self, Self::Excluded(_) | Self::Leaving(_))
    }
}

/// The input of this director's decision on one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mandate {
    /// The group, as of the last configuration that reached the kernel.
    pub group: VipGroup,
    pub standing: RouteEligibility,
    pub degraded: Option<Degraded>,
    /// Whether it has the lease of a routed group; `None` until the guard has reported.
    pub has_lease: Option<bool>,
    pub has_quorum: bool,
}

impl Mandate {
    pub fn fitness(&self) -> Fitness {
        self.degraded.as_ref().map_or(Fitness::FULL, |degraded| degraded.fitness)
    }
}

pub type Mandates = BTreeMap<VipName, Mandate>;

/// The progress of a group's first health checks.
#[derive(Clone, Copy, Debug)]
enum Checks {
    WaitingUntil(BootInstant),
    Overdue,
    /// Final, so that adding a server does not withdraw the route.
    Done,
}

#[derive(Default)]
pub struct MandateTracker {
    /// The last state that the reconciler has worked on.
    programmed: Option<Arc<ClusterState>>,
    checks: BTreeMap<VipName, Checks>,
}

impl MandateTracker {
    /// Returns `None` until the reconciler has run. `ready` and `degraded` are the policy's.
    pub fn step(
        &mut self,
        inputs: &PolicyInputs<'_>,
        state: &Arc<ClusterState>,
        (ready, degraded): (Option<bool>, Option<&DegradedGroups>),
        now: BootInstant,
    ) -> Option<Mandates> {
        let report = inputs.report;
        let me = &inputs.config.node;
        // A former director still has routes to withdraw.
        if !state.is_director(me) && self.programmed.is_none() {
            return Some(Mandates::new());
        }
        if report.has_worked_on(state.revision) {
            self.programmed = Some(state.clone());
        }
        let programmed = self.programmed.clone()?;
        let previous = std::mem::take(&mut self.checks);
        let mut mandates = Mandates::new();
        for group in programmed.rules.vips.values().filter(|group| group.mode.uses_bgp()) {
            let standing = exclusion(inputs, group).unwrap_or_else(|| {
                let first = Checks::WaitingUntil(now + CHECKS_TIMEOUT);
                let checks = previous.get(&group.name).copied().unwrap_or(first);
                let checks = advance(checks, inputs, group, now);
                self.checks.insert(group.name.clone(), checks);
                // The lease of a routed group already follows the fitness.
                let knows_fitness = degraded.is_some() || group.mode == GroupMode::Routed;
                match (ready, checks) {
                    (Some(true), Checks::Done) if knows_fitness => RouteEligibility::Eligible,
                    (Some(true), Checks::Done) => RouteEligibility::Unproven,
                    (Some(false), _) | (_, Checks::Overdue) => RouteEligibility::Unready(
                        not_ready_reason(ready, report)
                            .unwrap_or_else(|| "no server is in rotation yet".to_owned()),
                    ),
                    _ => RouteEligibility::Starting,
                }
            });
            let mandate = Mandate {
                group: group.clone(),
                standing,
                degraded: degraded.and_then(|degraded| degraded.get(&group.name)).cloned(),
                has_lease: inputs.ownership.get(&group.name).map(Holding::is_held),
                has_quorum: inputs.has_quorum,
            };
            mandates.insert(group.name.clone(), mandate);
        }
        Some(mandates)
    }

    /// The time at which [`Self::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        let until = |checks: &Checks| match checks {
            Checks::WaitingUntil(until) => Some(*until),
            Checks::Overdue | Checks::Done => None,
        };
        self.checks.values().filter_map(until).min()
    }
}

fn exclusion(inputs: &PolicyInputs<'_>, group: &VipGroup) -> Option<RouteEligibility> {
    let state = inputs.state;
    let me = &inputs.config.node;
    let removed = inputs.replica.removed.then_some(Unable::NoDirector);
    let unable = removed.or_else(|| Unable::by_state(state, me, group))?;
    let can_forward = matches!(unable, Unable::NotAllowed | Unable::InMaintenance(_));
    let why = unable.to_string();
    Some(if can_forward { RouteEligibility::Leaving(why) } else { RouteEligibility::Excluded(why) })
}

fn advance(
    checks: Checks,
    inputs: &PolicyInputs<'_>,
    group: &VipGroup,
    now: BootInstant,
) -> Checks {
    let is_overdue = match checks {
        Checks::WaitingUntil(until) => now >= until,
        Checks::Overdue => true,
        Checks::Done => return Checks::Done,
    };
    let services = inputs.state.rules.services.values().filter(|service| service.vip == group.name);
    let decisions = |service: &Service| inputs.report.decisions.for_service(&service.name);
    let is_checked = |service: &Service| {
        let is_known = |decision: &Decision| {
            let server = service.servers.get(&decision.target.server);
            let is_probed = server.is_some_and(|server| !service.is_checked(server))
                || inputs.observations.contains_key(&decision.target);
            match decision.presence {
                Presence::Kept { .. }
                | Presence::Out(OutReason::NoVerdict | OutReason::NoReport(_)) => false,
                Presence::In { .. } => is_probed,
                Presence::Floor { .. } | Presence::FailOpen { .. } | Presence::Out(_) => true,
            }
        };
        decisions(service).len() == service.servers.len() && decisions(service).iter().all(is_known)
    };
    let has_server = |service: &Service| {
        decisions(service).iter().any(|decision| decision.presence.weight().is_some())
    };
    let mut tracks = inputs.config.tracks.iter().filter(|track| track.applies_to(&group.name));
    let has_tracks = tracks.all(|track| inputs.tracks.contains_key(&track.name));
    if has_tracks && services.clone().all(|service| is_checked(service))
        || is_overdue && services.clone().any(|service| has_server(service))
    {
        Checks::Done
    } else if is_overdue {
        Checks::Overdue
    } else {
        checks
    }
}
