//! Reports a member's secret that is weak, or would keep a director out after a loss of its data.

use super::{
    io::exchange::{ask, load_secret},
    message::{NoAnswer, Question, Unverified},
};
use crate::raft::RaftNode;
use lvs_base::errors::with_sources;
use lvs_config::EnrolConfig;
use lvs_model::{Code, Fault, NodeId, NodeName, Subject};
use lvs_transport::enrol_secret::EnrolSecret;
use std::{collections::BTreeSet, path::PathBuf, time::Duration};
use tokio::time::sleep;

/// The file may be replaced without a reload. Failed requests at this rate are never blocked.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SecretProblem {
    Unusable(String),
    Differs(NodeName),
    Lacking(NodeName),
    Guessable(PathBuf),
}

impl From<SecretProblem> for Fault {
    fn from(problem: SecretProblem) -> Self {
        let (message, fix) = match problem {
            SecretProblem::Unusable(error) => (
                format!(
                    "a director that loses its data cannot rejoin by the enrolment secret: {error}"
                ),
                "the corrected file needs no reload",
            ),
            SecretProblem::Differs(node) => (
                format!(
                    "a director that loses its data cannot rejoin: the enrolment secret differs \
                     from that of {node}"
                ),
                "copy the same `secret_file` to every director",
            ),
            SecretProblem::Lacking(node) => (
                format!(
                    "a director that loses its data cannot rejoin: {node} has no usable enrolment \
                     secret"
                ),
                "give it the same [enrol] and `secret_file`",
            ),
            SecretProblem::Guessable(file) => (
                format!(
                    "whoever guesses the enrolment secret can become a director: {} may be weak, \
                     since it is not random base64 or hex",
                    file.display()
                ),
                "create one with `head -c 32 /dev/urandom | base64`, for all directors",
            ),
        };
        Self::warning(Code::EnrolSecret, Subject::ThisNode, message, fix)
    }
}

/// Passes the current problem to `report`, until it is dropped.
pub async fn watch_secret(
    raft: &RaftNode,
    enrol: &EnrolConfig,
    report: impl Fn(Option<SecretProblem>),
) {
    let mut comparison = SecretComparison::default();
    let mut logged = None;
    loop {
        let problem = match load_secret(enrol).await {
            Ok(secret) => {
                let guessable = (!secret.looks_generated())
                    .then(|| SecretProblem::Guessable(enrol.secret_file.clone()));
                comparison.update(secret, raft, enrol).await.or(guessable)
            }
            Err(error) => Some(SecretProblem::Unusable(with_sources(&error))),
        };
        if let Some(problem) = problem.as_ref().filter(|_| problem != logged) {
            let problem = Fault::from(problem.clone()).message;
            tracing::warn!(%problem, "the enrolment secret needs attention");
        }
        logged.clone_from(&problem);
        report(problem);
        sleep(POLL_INTERVAL).await;
    }
}

/// A director that has agreed is not asked again, since it notices a change of its own file.
#[derive(Default)]
struct SecretComparison {
    secret: Option<EnrolSecret>,
    agreed: BTreeSet<NodeId>,
}

impl SecretComparison {
    async fn update(
        &mut self,
        secret: EnrolSecret,
        raft: &RaftNode,
        enrol: &EnrolConfig,
    ) -> Option<SecretProblem> {
        if !self.secret.as_ref().is_some_and(|compared| compared.is_same_as(&secret)) {
            self.agreed.clear();
        }
        let secret = self.secret.insert(secret);
        let state = raft.directory().state();
        let live = raft.live().borrow().clone();
        for node in state.nodes.values() {
            let is_due = node.id != raft.id()
                && state.is_director(&node.name)
                && enrol.directors.contains(&node.addr)
                && live.contains(&node.name)
                && !self.agreed.contains(&node.id);
            if !is_due {
                continue;
            }
            match ask(secret, node.addr, Question::Membership).await {
                Ok(_) => drop(self.agreed.insert(node.id)),
                Err(NoAnswer::Unverified(Unverified::OtherSecret)) => {
                    return Some(SecretProblem::Differs(node.name.clone()));
                }
                Err(NoAnswer::Unverified(Unverified::NoSecret)) => {
                    return Some(SecretProblem::Lacking(node.name.clone()));
                }
                Err(_) => {}
            }
        }
        None
    }
}
