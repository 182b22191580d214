//! Runs one probe for all targets that share a check, then each target's in-path check.

use crate::{
    observer::{
        assign::{Assignment, ServicePort, TargetCheck},
        closed_ports::ClosedPorts,
        in_path::{InPath, ServerInPath},
        stats::ProbeStats,
    },
    path_probe::{PathProbe, PathProber, ProbeDestination},
    probes::io::{
        probe::probe,
        reach::{Reach, reach},
    },
    result::{ProbeOutcome, ProbeResult},
    script_runner::io::client::ScriptRunner,
};
use futures_util::future::join_all;
use lvs_model::{
    CheckKind,
    check::steps::{Step, StepsCheck, Transport},
    shared::Shared,
    state::Target,
    verdict::{Cause, Reason},
};
use std::{
    future::Future,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The I/O behind the health task, replaced in tests.
pub trait Prober: Clone + Send + Sync + 'static {
    /// Probes one target. Returns within the check's timeout, or slightly later for a script.
    fn probe(
        &self,
        target: &Target,
        assignment: &Assignment,
    ) -> impl Future<Output = ProbeResult> + Send;

    /// Runs the in-path check of a server whose probe passed. Returns the failure, or `None` if
    /// this node detects none.
    fn check_in_path(
        &self,
        in_path: &ServerInPath,
        reply_timeout: Duration,
    ) -> impl Future<Output = Option<Reason>> + Send;

    /// Tests whether the machine of a failing server responds. Each attempt takes up to a second.
    fn reach(&self, assignment: &Assignment, attempts: u32) -> impl Future<Output = Reach> + Send;

    /// Is told the final result of each probe.
    fn record(&self, _check: &TargetCheck, _result: &ProbeResult) {}
}

/// Probes over the network or through the script runner.
#[derive(Clone, Debug)]
pub struct NetworkProber {
    scripts: ScriptRunner,
    /// Sends the in-path probes.
    path_prober: PathProber,
    stats: ProbeStats,
    closed_ports: Arc<Mutex<ClosedPorts>>,
    created: Instant,
}

impl NetworkProber {
    pub fn new(scripts: ScriptRunner, path_prober: PathProber, stats: ProbeStats) -> Self {
        Self { scripts, path_prober, stats, closed_ports: Arc::default(), created: Instant::now() }
    }

    fn closed_ports(&self) -> MutexGuard<'_, ClosedPorts> {
        self.closed_ports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Prober for NetworkProber {
    async fn probe(&self, target: &Target, assignment: &Assignment) -> ProbeResult {
        let Assignment { address, check, .. } = assignment;
        let is_paced = matches!(&check.kind, CheckKind::Steps(steps) if passes_on_silence(steps));
        if is_paced && self.closed_ports().must_wait(*address, self.created.elapsed()) {
            let outcome = ProbeOutcome::Failed;
            let reason = Cause::PortUnreachable.into();
            return ProbeResult { outcome, reason, weight: None, took: Duration::ZERO };
        }
        let result = probe(&self.scripts, target, *address, check).await;
        if is_paced {
            let is_closed = result.reason.causes().contains(&&Cause::PortUnreachable);
            self.closed_ports().record(*address, is_closed, self.created.elapsed());
        }
        result
    }

    async fn check_in_path(
        &self,
        (server, in_path): &ServerInPath,
        reply_timeout: Duration,
    ) -> Option<Reason> {
        let server = *server;
        let forward = in_path.forward;
        let send = |to: ProbeDestination| {
            self.path_prober.probe(PathProbe { server, forward, to, timeout: reply_timeout })
        };
        in_path.fault(&join_all(in_path.destinations(server).into_iter().map(send)).await)
    }

    async fn reach(&self, assignment: &Assignment, attempts: u32) -> Reach {
        let port = match assignment.service_port {
            ServicePort::Tcp(port) => Some(port),
            ServicePort::Checked | ServicePort::Unknown => None,
        };
        reach(assignment.address.ip(), port, &assignment.check.source, attempts).await
    }

    fn record(&self, check: &TargetCheck, result: &ProbeResult) {
        self.stats.record(&check.target, check.nth, result);
    }
}

fn passes_on_silence(check: &StepsCheck) -> bool {
    check.transport == Transport::Udp
        && check.steps.iter().all(|step| matches!(step, Step::Send(_) | Step::SendFile(_)))
}

/// A target that a probe is run for.
#[derive(Clone, Debug)]
pub struct ProbedTarget {
    pub check: TargetCheck,
    /// The probe's sequence number within the check's observer.
    pub number: u64,
    /// The in-path check to run if the probe passes.
    pub in_path: Option<ServerInPath>,
    /// The check's own timeout, if the probe is extended and waits longer.
    pub usual_timeout: Option<Duration>,
}

impl ProbedTarget {
    /// The failure that an extended probe counts as if it has passed too late.
    pub fn late_failure(&self, result: &ProbeResult) -> Option<ProbeResult> {
        let timeout = self.usual_timeout?;
        if result.outcome != ProbeOutcome::Passed || result.took <= timeout {
            return None;
        }
        let detail = ", but it passes later".to_owned();
        let reason = Cause::Timeout { after_ms: timeout.as_millis(), detail }.into();
        Some(ProbeResult { outcome: ProbeOutcome::Failed, reason, weight: None, took: result.took })
    }
}

/// Runs the check of `assignment` once and derives each target's result from it.
pub async fn probe_for<P: Prober>(
    prober: P,
    assignment: Shared<Assignment>,
    targets: Vec<ProbedTarget>,
) -> Vec<(ProbedTarget, ProbeResult)> {
    let Some(first) = targets.first() else { return Vec::new() };
    let result = prober.probe(&first.check.target, &assignment).await;
    let prober = &prober;
    let result = &result;
    let check = &assignment.check;
    let reply_timeout = if check.kind.uses_network() {
        InPath::reply_timeout(result.took, check.timeout)
    } else {
        check.timeout
    };
    let evaluate = |probed: ProbedTarget| async move {
        if let Some(failure) = probed.late_failure(result) {
            prober.record(&probed.check, &failure);
            return (probed, result.clone());
        }
        let fault = match probed.in_path.as_ref().filter(|_| result.outcome == ProbeOutcome::Passed)
        {
            Some(in_path) => prober.check_in_path(in_path, reply_timeout).await,
            None => None,
        };
        let target_result = match fault {
            // A missing NAT return path is only a warning: the server may have routes to all of its
            // real clients.
            Some(note)
                if probed
                    .in_path
                    .as_ref()
                    .is_some_and(|(_, in_path)| in_path.returns_to.is_some()) =>
            {
                ProbeResult {
                    reason: [note, result.reason.clone()].into_iter().collect(),
                    ..result.clone()
                }
            }
            Some(reason) => ProbeResult { outcome: ProbeOutcome::Failed, reason, ..result.clone() },
            None => result.clone(),
        };
        prober.record(&probed.check, &target_result);
        (probed, target_result)
    };
    join_all(targets.into_iter().map(evaluate)).await
}
