//! One probe for all targets that are asked the same, and for each of them the questions for its VIPs.

use super::{probe::probe, script::ScriptRunner};
use crate::{
    base::shared::Shared,
    health::{
        assign::{Assignment, TargetCheck},
        hysteresis::Grade,
        in_path::{InPath, ServerInPath},
        observer::ProbeResult,
    },
    in_path::{Asker, Question, packets::AskedFor},
    rules::Target,
    verdict::Reason,
};
use futures_util::future::join_all;
use std::{future::Future, time::Duration};

/// Makes probes.
pub trait Prober: Clone + Send + Sync + 'static {
    /// Makes the check of one target. Ends within the check's timeout; where another process probes, a little later at most.
    fn probe(&self, target: &Target, assignment: &Assignment) -> impl Future<Output = ProbeResult> + Send;

    /// Asks a server whose check has passed for what `asked` says, and waits so long for each answer. Returns what is wrong; `None`: nothing is, as far as this node can tell.
    fn ask_for_vips(&self, asked: &ServerInPath, patience: Duration) -> impl Future<Output = Option<Reason>> + Send;
}

/// Probes over the network, or has a script do so.
#[derive(Clone, Debug)]
pub struct NetworkProber {
    /// The connection to the script runner.
    pub scripts: ScriptRunner,
    /// Asks for VIPs.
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

/// A target that a probe is for.
#[derive(Clone, Debug)]
pub struct ProbedTarget {
    /// The target, and which of its checks.
    pub asked: TargetCheck,
    /// The probe's number for the observer by that check.
    pub number: u64,
    /// What the server is asked for besides, if it passes.
    pub in_path: Option<ServerInPath>,
}

/// Makes the check of `assignment` once, and judges each target by it.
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
            // Its clients may all be where its answers find them: it stays up, and people are told.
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
