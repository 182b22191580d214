//! Classifies each server of a service by what is known about it. No I/O.

use super::evidence::{PoolEvidence, Reprieve};
use crate::{
    decision::{Class, OutReason},
    weight,
    weight::ServerShare,
};
use lvs_model::{
    RealServer, Service, Weight,
    state::{FailureKind, Target, Verdict},
    verdict::{DynamicWeight, HealthState, Observation, server_fingerprint},
};
use std::time::Duration;

/// A classified server.
pub(super) struct Candidate<'a> {
    /// Its position among the servers of its service.
    pub(super) index: usize,
    pub(super) server: &'a RealServer,
    pub(super) target: Target,
    pub(super) class: Class,
    pub(super) finding: ServerReadiness,
    /// Its weight after all reports.
    pub(super) share: ServerShare,
    /// The weight that the operator gave it, whatever it reports.
    pub(super) full_weight: Weight,
    /// It is agentless, or its agent reports the VIP as ready.
    pub(super) has_vip: bool,
    pub(super) failure: Option<FailureKind>,
    /// The Unix time at which it failed.
    pub(super) failed_at: Duration,
    /// This director's own result, if that fails although the cluster has nothing against it.
    pub(super) path_fault: Option<&'a Observation>,
    pub(super) reprieve: Option<Reprieve>,
    /// It is down or has no verdict, but passes this director's own probe.
    pub(super) passes_own_probe: bool,
    /// It must not get clients while it fails, even if no server passes.
    pub(super) is_barred: bool,
    /// Its checks have been slow lately, or have failed briefly.
    pub(super) is_busy: bool,
    /// It has no verdict yet, and this director's own probe does not speak against a first one.
    pub(super) awaits_first_result: bool,
}

impl Candidate<'_> {
    /// Returns true if it is not healthy, but passes a check and could take clients.
    pub(super) fn is_spare(&self) -> bool {
        self.passes_own_probe || (self.class == Class::Idle && self.has_vip)
    }
}

/// A server's verdict, combined with the readiness of its VIP.
pub(super) enum ServerReadiness {
    /// It is ready for clients. Holds the reason why it counts as healthy.
    Ready(&'static str),
    /// This is not known yet, and the server stays in IPVS meanwhile.
    Presumed(OutReason),
    Unfit(OutReason),
}

/// Returns one candidate for each server, sorted by name.
pub(super) fn classify_all<'a>(
    evidence: &'a dyn PoolEvidence,
    service: &'a Service,
) -> Vec<Candidate<'a>> {
    let servers = service.servers.values().enumerate();
    servers.map(|(index, server)| classify(evidence, service, index, server)).collect()
}

fn classify<'a>(
    evidence: &'a dyn PoolEvidence,
    service: &Service,
    index: usize,
    server: &'a RealServer,
) -> Candidate<'a> {
    let target = Target::for_server(service, server);
    let ordered = weight::share(evidence.state(), &target, server);
    let vip = vip_readiness(evidence, service, server);
    let has_vip = vip.is_ok();
    let finding = match ordered {
        Some(_) => find(evidence, service, server, vip),
        None => ServerReadiness::Unfit(OutReason::Disabled),
    };
    let ordered = ordered.unwrap_or_default();
    let reported = evidence.reported_weight(&target);
    let mut share = reported_share(evidence, service, server, ordered, reported);
    if matches!(finding, ServerReadiness::Presumed(_)) && had_failed(evidence, service, server) {
        share.weight = Weight(0);
    }

    let is_unfit = matches!(finding, ServerReadiness::Unfit(_));
    let own = evidence.own_result(&target);
    // A fingerprint is slow to compute, so it is compared last.
    let is_current =
        |own: &&Observation| server_fingerprint(service, server) == Some(own.fingerprint);
    let path_fault =
        own.filter(|own| !is_unfit && own.state == HealthState::Down).filter(is_current);
    let reprieve = path_fault.and_then(|_| evidence.reprieve(&target));
    let (failure, failed_at_ms) = match (path_fault, evidence.verdict(&target)) {
        (Some(own), _) => (own.reason.notes().failure, own.since_unix_ms),
        (None, Some((Verdict::Down, why))) => (why.failure, why.since_unix_ms),
        (None, Some((Verdict::Up, _)) | None) => (None, 0),
    };

    let class = match &finding {
        _ if !ordered.takes_new() => Class::SetAside,
        ServerReadiness::Unfit(OutReason::Down(_)) if failure == Some(FailureKind::Standby) => {
            Class::Standby
        }
        ServerReadiness::Unfit(OutReason::Down(_)) => Class::Failed,
        ServerReadiness::Unfit(why) if why.is_pending() => Class::Unknown,
        ServerReadiness::Unfit(_) => Class::WithoutVip,
        _ if path_fault.is_some() && reprieve.is_none() => Class::Unreachable,
        _ if !share.takes_new() => Class::Idle,
        ServerReadiness::Ready(_) | ServerReadiness::Presumed(_) => Class::Healthy,
    };
    let own_pass = own.filter(|own| matches!(own.state, HealthState::Up | HealthState::Suspect));
    // The director's probe may be older than the loss of a role.
    let passes_own_probe = matches!(class, Class::Failed | Class::Unknown)
        && has_vip
        && !service.selects_role(server)
        && own_pass.as_ref().is_some_and(is_current);
    let awaits_first_result = class == Class::Unknown
        && matches!(finding, ServerReadiness::Unfit(OutReason::NoVerdict))
        && (own.is_none() || own_pass.is_some());
    Candidate {
        index,
        server,
        target,
        class,
        finding,
        share,
        full_weight: ordered.weight,
        has_vip,
        failure,
        failed_at: Duration::from_millis(failed_at_ms),
        path_fault,
        reprieve,
        passes_own_probe,
        is_barred: false,
        is_busy: reported.is_busy,
        awaits_first_result,
    }
}

/// Combines the verdict with the readiness of the VIP.
fn find(
    evidence: &dyn PoolEvidence,
    service: &Service,
    server: &RealServer,
    vip: Result<(), OutReason>,
) -> ServerReadiness {
    let target = Target::for_server(service, server);
    let health = match evidence.verdict(&target) {
        _ if !service.is_checked(server) => Ok("no check"),
        Some((Verdict::Up, _)) if evidence.local_verdicts().contains_key(&target) => {
            Ok("up according to the reachable checkers (no leader)")
        }
        Some((Verdict::Up, _)) => Ok("up"),
        Some((Verdict::Down, votes)) => Err(OutReason::Down(votes.text.clone())),
        None => Err(OutReason::NoVerdict),
    };
    let is_excused =
        |why: &OutReason| why.is_pending() && evidence.weight_so_far(service, server).is_some();
    match (health, vip) {
        (Ok(health), Ok(())) => ServerReadiness::Ready(health),
        (Err(why), _) if !is_excused(&why) => ServerReadiness::Unfit(why),
        (_, Err(why)) if !is_excused(&why) => ServerReadiness::Unfit(why),
        (Err(missing), _) | (_, Err(missing)) => ServerReadiness::Presumed(missing),
    }
}

fn vip_readiness(
    evidence: &dyn PoolEvidence,
    service: &Service,
    server: &RealServer,
) -> Result<(), OutReason> {
    if server.agentless {
        return Ok(());
    }
    let node = evidence.state().node_of(server).ok_or(OutReason::NoAgent)?;
    match evidence.vip_report(&node.name, service) {
        Some(report) => report.clone().map_err(OutReason::VipNotReady),
        None => Err(OutReason::NoReport(node.name.clone())),
    }
}

fn reported_share(
    evidence: &dyn PoolEvidence,
    service: &Service,
    server: &RealServer,
    ordered: ServerShare,
    reported: DynamicWeight,
) -> ServerShare {
    let target = Target::for_server(service, server);
    let is_dynamic = service.checks_of(server).any(|check| check.kind.reports_weight());
    // Neither a failed server nor a reserve owes its weight in the kernel to its check.
    let is_down = matches!(evidence.verdict(&target), Some((Verdict::Down, _)));
    let so_far = if is_dynamic && !is_down && !server.backup && !evidence.is_ramping(&target) {
        evidence.weight_so_far(service, server)
    } else {
        None
    };
    weight::with_dynamic(ordered, reported, so_far)
}

/// Returns true if the server seems to be in IPVS only for its connections.
fn had_failed(evidence: &dyn PoolEvidence, service: &Service, server: &RealServer) -> bool {
    let keeps_failed = service.when_down.inhibit || service.when_down.drain_failed.is_some();
    keeps_failed && !server.backup && !is_in_use(evidence, service, server)
}

/// Returns true if the server has been getting new clients so far.
pub(super) fn is_in_use(
    evidence: &dyn PoolEvidence,
    service: &Service,
    server: &RealServer,
) -> bool {
    evidence.weight_so_far(service, server) > Some(Weight(0))
}
