//! Probes one endpoint through its VIP, and diagnoses a failure.

use super::{
    connect::{Attempted, connect},
    host::ProbeOrigin,
    link::is_cut_off,
};
use crate::vip_probe::{
    diagnosis::{Conclusion, Control, Diagnosis, DiagnosisEnd, DiagnosisStep},
    plan::Endpoint,
    route::EndpointRoute,
    tracker::Job,
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_health::{ProbeOutcome, ScriptRunner};
use lvs_kernel::{Family, io::probe_bypass::PROBE_MARK};
use lvs_model::{
    Check, Layer, ProbeFailure, ProbeObstacle, ProbeSource, RealServer, Symptom,
    state::Target,
    verdict::{Cause, Reason, check_address},
};
use std::{
    net::{IpAddr, SocketAddr, UdpSocket},
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, MissedTickBehavior, interval_at, timeout},
};

/// A diagnosis starts when the first attempt has not passed after this many ticks, whatever the
/// check's timeout.
const OVERDUE_TICKS: u32 = 4;
/// HTTP statuses that are about the client: its network, its credentials or its rate.
const ABOUT_THE_CLIENT: [u16; 3] = [401, 403, 429];
/// The status of nginx's `limit_req` and `limit_conn`, and also of a broken service.
const UNAVAILABLE: u16 = 503;
/// That status counts as a limit until it has lasted this long. This is just below
/// the tracker's `LONGEST_PAUSE` at one probe a second, so that the second diagnosis decides.
const LIMIT_ENDS: Duration = Duration::from_secs(25);
/// Keeps a failure well within one gossip value.
const MAX_REASON_CHARS: usize = 160;

/// Runs a job. `slots` bounds concurrent diagnoses, and `suspect` is called with a likely failure
/// before it is confirmed. Returns `None` if the attempt failed and no diagnosis was due.
pub async fn run(
    job: &Job,
    origin: &ProbeOrigin,
    slots: &Semaphore,
    suspect: impl Fn(ProbeFailure),
) -> Option<Conclusion> {
    let probe = Probe::new(job, origin);
    let concluded = async { probe?.run(slots, suspect).await }.await;
    concluded.unwrap_or_else(|obstacle| Some(Conclusion::Unable(obstacle)))
}

struct Probe<'a> {
    job: &'a Job,
    endpoint: &'a Endpoint,
    route: EndpointRoute,
    source: ProbeSource,
    started: Instant,
    since_unix_ms: u64,
    origin: &'a ProbeOrigin,
}

impl<'a> Probe<'a> {
    fn new(job: &'a Job, origin: &'a ProbeOrigin) -> Result<Self, ProbeObstacle> {
        let endpoint = &*job.endpoint;
        let route =
            EndpointRoute::choose(endpoint, &origin.addresses, routed_source(endpoint.address))?;
        if origin.is_director && !origin.bypassed.contains(&Family::from_address(&route.source)) {
            return Err(ProbeObstacle::NoBypass);
        }
        let source = route.options(origin.is_director.then_some(PROBE_MARK));
        let since_unix_ms = unix_ms(BootClock.unix_now().saturating_sub(job.age));
        Ok(Self { job, endpoint, route, source, started: Instant::now(), since_unix_ms, origin })
    }

    async fn run(
        &self,
        slots: &Semaphore,
        suspect: impl Fn(ProbeFailure),
    ) -> Result<Option<Conclusion>, ProbeObstacle> {
        let vip = self.endpoint.address.ip();
        if self.job.was_cut_off {
            let _slot = slots.acquire().await;
            if is_cut_off(self.origin, vip).await {
                return Err(ProbeObstacle::NoRoute);
            }
        }
        let attempt = |attempt: DiagnosisStep, control: Option<Control>| async move {
            (attempt, self.attempt(attempt, control).await)
        };
        let routine = if self.endpoint.check().is_some() {
            DiagnosisStep::Check
        } else {
            DiagnosisStep::Connect
        };
        let mut attempts: FuturesUnordered<_> = [attempt(routine, None)].into_iter().collect();
        let prompt = timeout(self.job.tick * OVERDUE_TICKS, attempts.next()).await;
        let slot = slots.try_acquire().ok().filter(|_| self.job.diagnoses);
        let first = match prompt {
            Ok(ended) => ended,
            // A diagnosis starts beside the overdue attempt, if it can start now.
            Err(_) if slot.is_some() => None,
            Err(_) => attempts.next().await,
        };
        let mut symptom = None;
        if let Some((_, result)) = first {
            let Err(failed) = result? else { return Ok(Some(Conclusion::Passed)) };
            symptom = Some(failed);
        }
        let _slot = match slot {
            Some(slot) => slot,
            None if !self.job.diagnoses || self.job.is_confirmed => return Ok(None),
            None => {
                symptom.iter().for_each(|symptom| suspect(self.failure(symptom.clone(), None)));
                slots.acquire().await.expect("the semaphore is never closed")
            }
        };
        let mut diagnosis = Diagnosis::new(self.endpoint);
        let mut has_warned = false;
        // It runs beside the confirmation, and so delays no failover.
        let mut link_test = FuturesUnordered::new();
        if let Some(symptom) = symptom {
            diagnosis.record(routine, Err(symptom));
        }
        let mut ticks = interval_at(Instant::now(), self.job.tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // Cancel-safe: attempts and tests stay in their sets, and a tick comes again.
            tokio::select! {
                Some((done, result)) = attempts.next() => diagnosis.record(done, result?),
                Some(true) = link_test.next() => return Err(ProbeObstacle::NoRoute),
                _ = ticks.tick() => {
                    for next in diagnosis.tick() {
                        let control = match next {
                            DiagnosisStep::Control(index) => Some(diagnosis.control(index)),
                            DiagnosisStep::Connect | DiagnosisStep::Check => None,
                        };
                        attempts.push(attempt(next, control));
                    }
                }
            }
            if let Some(end) = diagnosis.end(self.job.age.saturating_add(self.started.elapsed())) {
                if matches!(end, DiagnosisEnd::Failed(..)) && link_test.next().await == Some(true) {
                    return Err(ProbeObstacle::NoRoute);
                }
                return Ok(Some(self.conclude(end, diagnosis.missed())));
            }
            if let Some(symptom) = diagnosis.likely_symptom().filter(|_| !has_warned) {
                has_warned = true;
                link_test.push(is_cut_off(self.origin, vip));
                suspect(self.failure(symptom, None));
            }
        }
    }

    fn conclude(&self, end: DiagnosisEnd, missed: Option<Symptom>) -> Conclusion {
        match end {
            DiagnosisEnd::Passed => missed.map_or(Conclusion::Passed, |symptom| {
                Conclusion::PassedOnRetry(self.failure(symptom, None))
            }),
            DiagnosisEnd::Failed(Layer::Servers, _)
                if self.endpoint.is_guess && !self.job.passed_before =>
            {
                Conclusion::Unable(ProbeObstacle::UnusedPort)
            }
            DiagnosisEnd::Throttled { has_passed } => Conclusion::Throttled { has_passed },
            DiagnosisEnd::Failed(layer, symptom) => {
                Conclusion::Failed(self.failure(symptom, Some(layer)))
            }
            DiagnosisEnd::Inconclusive(symptom) => {
                Conclusion::Inconclusive(self.failure(symptom, None))
            }
        }
    }

    fn failure(&self, symptom: Symptom, layer: Option<Layer>) -> ProbeFailure {
        let Endpoint { address, protocol, .. } = self.endpoint;
        let EndpointRoute { source, caveat, .. } = &self.route;
        ProbeFailure {
            address: *address,
            protocol: *protocol,
            source: *source,
            symptom,
            layer,
            caveat: *caveat,
            passed_before: self.job.passed_before,
            since_unix_ms: self.since_unix_ms,
        }
    }

    async fn attempt(&self, attempt: DiagnosisStep, control: Option<Control>) -> Attempted {
        let Endpoint { address, protocol, .. } = *self.endpoint;
        if let Some(control) = control {
            // A control that cannot run counts as failed.
            return Ok(self.control(control).await.unwrap_or(Err(Symptom::Unreachable)));
        }
        if let Some(check) = self.endpoint.check().filter(|_| attempt == DiagnosisStep::Check) {
            let source =
                ProbeSource { proxy_protocol: check.source.proxy_protocol, ..self.source.clone() };
            let check = Check { source, timeout: self.endpoint.timeout_of(check), ..check.clone() };
            let result = self.check(self.server(0), address, &check).await;
            // This node may lack the check's password file.
            if result.is_ok() || !self.endpoint.allows_bare_connections() {
                return result;
            }
        }
        connect(address, protocol, &self.source, self.endpoint.is_handshake_only()).await
    }

    async fn control(&self, control: Control) -> Attempted {
        let (Control::Check(index) | Control::Connect(index)) = control;
        let service = &self.endpoint.service;
        let server = self.server(index);
        let own = self
            .endpoint
            .check()
            .or_else(|| service.checks_of(server).find(|check| check.kind.uses_network()));
        match own.filter(|_| matches!(control, Control::Check(_))) {
            Some(check) => self.check(server, check_address(service, server, check), check).await,
            None => {
                let address = SocketAddr::new(
                    server.address,
                    server.port.unwrap_or(self.endpoint.address.port()),
                );
                let source = own.map_or_default(|check| check.source.clone());
                connect(address, self.endpoint.protocol, &source, self.endpoint.is_handshake_only())
                    .await
            }
        }
    }

    fn server(&self, index: usize) -> &RealServer {
        self.endpoint
            .sample()
            .nth(index)
            .expect("indices come from the sample, which is never empty")
    }

    async fn check(&self, server: &RealServer, address: SocketAddr, check: &Check) -> Attempted {
        // Scripts never run here, and only they and file checks use the target.
        let result = lvs_health::probe(
            &ScriptRunner::off(),
            &Target::for_server(&self.endpoint.service, server),
            address,
            check,
        )
        .await;
        match result.outcome {
            ProbeOutcome::Passed => Ok(Ok(())),
            ProbeOutcome::Failed => Ok(Err(symptom(&result.reason, self.job.age))),
            ProbeOutcome::Skipped | ProbeOutcome::Unable => Err(ProbeObstacle::Local),
        }
    }
}

/// Classifies a failed check of an endpoint that has been failing for `age`.
fn symptom(reason: &Reason, age: Duration) -> Symptom {
    let text = || reason.to_string().chars().take(MAX_REASON_CHARS).collect();
    match (reason.unconnected(), &reason.causes()[..]) {
        (Some(_), [Cause::Refused | Cause::Reset]) => Symptom::Refused,
        (Some(_), [Cause::Timeout { .. } | Cause::ConnectTimeout]) => Symptom::Silent,
        (Some(_), _) => Symptom::Unreachable,
        (None, [Cause::Status { status, .. }])
            if ABOUT_THE_CLIENT.contains(status)
                || (*status == UNAVAILABLE && age < LIMIT_ENDS) =>
        {
            Symptom::TurnedAway(text())
        }
        (None, _) => Symptom::Check(text()),
    }
}

/// The source address that the kernel would use. Connecting a UDP socket sends nothing.
fn routed_source(to: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((Family::from_address(&to.ip()).unspecified(), 0)).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_503_is_a_limit_only_until_a_rest_has_not_helped() {
        let turns_away = |(status, age_s)| {
            let reason =
                Cause::Status { status, expected: "200".to_owned(), failed: Vec::new() }.into();
            matches!(symptom(&reason, Duration::from_secs(age_s)), Symptom::TurnedAway(_))
        };
        let responses = [(429, 99), (403, 99), (503, 0), (503, 30), (500, 0)];
        assert_eq!(responses.map(turns_away), [true, true, true, false, false]);
    }
}
