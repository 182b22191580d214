//! Runs one probe for all targets that share a check, then each target's in-path check.

use super::{probe::probe, script::ScriptRunner};
use lvs_model::{shared::Shared, state::Target, verdict::Reason};
use crate::{assign::{Assignment, TargetCheck}, hysteresis::Grade, in_path::{InPath, ServerInPath}, observer::ProbeResult, path_probe::{Asker, Question, packets::AskedFor}};
use futures_util::future::join_all;
use std::{future::Future, time::Duration};

/// The I/O behind the health task, replaced in tests.
pub trait Prober: Clone + Send + Sync + 'static {
    /// Probes one target. Returns within the check's timeout, or slightly later for a script.
    fn probe(&self, target: &Target, assignment: &Assignment) -> impl Future<Output = ProbeResult> + Send;

    /// Runs the in-path check of a server whose probe passed. Returns the failure, or `None` if
    /// this node detects none.
    fn ask_for_vips(&self, asked: &ServerInPath, patience: Duration) -> impl Future<Output = Option<Reason>> + Send;
}

/// Probes over the network or through the script runner.
#[derive(Clone, Debug)]
pub struct NetworkProber {
    pub scripts: ScriptRunner,
    /// Sends the in-path probes.
    pub asker: Asker,
}

impl Prober for NetworkProber {
    async fn probe(&self, target: &Target, assignment: &Assignment) -> ProbeResult {
        probe(&self.scripts, target, assignment.address, &assignment.check).await
    }

    async fn ask_for_vips(&self, (server, asked): &ServerInPath, patience: Duration) -> Option<Reason> {
        let (server, forward) = (*server, asked.forward);
        let ask = |to: AskedFor| self.asker.ask(Question { server, forward, to, patience });
        asked.fault(&join_all(asked.questions(server).into_iter().map(ask)).await)
    }
}

/// A target that a probe is run for.
#[derive(Clone, Debug)]
pub struct ProbedTarget {
    pub asked: TargetCheck,
    /// The probe's sequence number within the check's observer.
    pub number: u64,
    /// The in-path check to run if the probe passes.
    pub in_path: Option<ServerInPath>,
}

/// Runs the check of `assignment` once and derives each target's result from it.
pub async fn probe_for<P: Prober>(
    prober: P,
    assignment: Shared<Assignment>,
    targets: Vec<ProbedTarget>,
) -> Vec<(ProbedTarget, ProbeResult)> {
    let Some(first) = targets.first() else { return Vec::new() };
    let answer = prober.probe(&first.asked.target, &assignment).await;
    let (prober, answer, check) = (&prober, &answer, &assignment.check);
    let patience = if check.kind.is_exchange() { InPath::patience(answer.took, check.timeout) } else { check.timeout };
    let judge = |probed: ProbedTarget| async move {
        let fault = match probed.in_path.as_ref().filter(|_| answer.grade == Grade::Passed) {
            Some(in_path) => prober.ask_for_vips(in_path, patience).await,
            None => None,
        };
        let judged = match fault {
            // A missing NAT return path is only a warning: the server may have routes to all of its
            // real clients.
            Some(note) if probed.in_path.as_ref().is_some_and(|(_, in_path)| in_path.returns_to.is_some()) => {
                ProbeResult { what: [note, answer.what.clone()].into_iter().collect(), ..answer.clone() }
            }
            Some(what) => ProbeResult { grade: Grade::Failed, what, ..answer.clone() },
            None => answer.clone(),
        };
        (probed, judged)
    };
    join_all(targets.into_iter().map(judge)).await
}
