//! Both ends of one question and its answer.

use crate::{
    allowances::LogAllowances,
    io::BootClock,
    members::enrol::message::{
        Answer, AnswerRound, EnrolRequest, EnrolResponse, NoAnswer, Question, Sealed, Unverified,
    },
    rpc::{Caller, Peers, RpcRequest, RpcResponse},
};
use futures_util::future::join_all;
use lvs_base::{clock::Clock, host::host_near, rate_limit::RateLimit, tasks::blocking};
use lvs_config::EnrolConfig;
use lvs_model::Fingerprint;
use lvs_transport::{
    certificate::Certificate,
    enrol_secret::{Binding, EnrolSecret},
    files::{self, FileError},
    tls::{Credentials, Trust},
};
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

/// Also bounds the age of the answers on which a director founds or recovers a cluster.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

pub async fn load_secret(enrol: &EnrolConfig) -> Result<EnrolSecret, FileError> {
    let path = enrol.secret_file.clone();
    blocking(move || files::enrol_secret(&path)).await
}

pub async fn ask(
    secret: &EnrolSecret,
    node: SocketAddr,
    question: Question,
) -> Result<Answer, NoAnswer> {
    let credentials = Credentials::new(None, Trust::Any).expect("there is nothing to validate");
    let peers = Peers::for_non_member(credentials);
    let request = EnrolRequest { nonce: rand::random(), question };
    let mut sent_tag = None;
    let seal = |server: &Certificate, _: &[Fingerprint]| {
        let sealed = Sealed::new(secret, Binding::Request(server.fingerprint), &request);
        sent_tag = Some(sealed.tag);
        sealed
    };
    let sealed = match peers.call_with_chain(node, seal, CALL_TIMEOUT).await {
        Ok(response) => response?,
        Err(error) if sent_tag.is_some() => return Err(NoAnswer::Failed(error.reason())),
        Err(error) => return Err(NoAnswer::Silent(error.reason())),
    };
    let binding = Binding::Response(sent_tag.expect("a response follows a request"));
    let EnrolResponse { from, answer } = sealed.open(secret, binding)?;
    if from == node { Ok(answer) } else { Err(NoAnswer::OtherNode(from)) }
}

/// Asks all `nodes` but `me` at once whether they are members.
pub async fn survey(
    secret: &EnrolSecret,
    nodes: &BTreeSet<SocketAddr>,
    me: SocketAddr,
) -> AnswerRound {
    let mut calls = Vec::new();
    for &node in nodes {
        if node != me {
            calls.push(async move { (node, ask(secret, node, Question::Membership).await) });
        }
    }
    join_all(calls).await
}

/// The serving end.
pub struct Responder {
    pub enrol: EnrolConfig,
    pub addr: SocketAddr,
    credentials: Credentials,
    /// Wrong secrets only. The port's own count also has the failed handshakes of a member that
    /// calls a wiped node, which must not block their way back together.
    failures: Mutex<RateLimit>,
    /// A member with another secret keeps asking.
    rejection_lines: LogAllowances<()>,
}

impl Responder {
    pub fn new(enrol: EnrolConfig, addr: SocketAddr, credentials: Credentials) -> Self {
        Self {
            enrol,
            addr,
            credentials,
            failures: Mutex::default(),
            rejection_lines: LogAllowances::default(),
        }
    }

    fn failures(&self) -> MutexGuard<'_, RateLimit> {
        self.failures.lock().expect("the lock is not poisoned")
    }

    /// Calls `answer` only for a caller that has the secret.
    pub async fn respond<F: Future<Output = Answer>>(
        &self,
        caller: &Caller,
        request: &RpcRequest,
        answer: impl FnOnce(Question) -> F,
    ) -> RpcResponse {
        let sealed: Sealed = match request.decode() {
            Ok(sealed) => sealed,
            Err(response) => return response,
        };
        let Ok(secret) = load_secret(&self.enrol).await else { return no_secret() };
        let Some(certificate) = self.credentials.presented() else { return no_secret() };
        let source = host_near(self.addr.ip(), caller.from.ip());
        if self.failures().retry_after(source, BootClock.now()).is_some() {
            return RpcResponse::Failed("too many wrong secrets came from this address".to_owned());
        }
        let response = match sealed.open(&secret, Binding::Request(certificate)) {
            Ok(EnrolRequest { question, .. }) => {
                let response = EnrolResponse { from: self.addr, answer: answer(question).await };
                Ok(Sealed::new(&secret, Binding::Response(sealed.tag), &response))
            }
            Err(reason) => {
                self.failures().record_failure(source, BootClock.now());
                if caller.limits.record_failure(caller.from.ip()) && self.rejection_lines.is_due(())
                {
                    tracing::warn!(from = %caller.from.ip(), %reason, "enrolment request rejected");
                }
                Err(reason)
            }
        };
        RpcResponse::encode::<Sealed>(&response)
    }
}

/// The response of a node that enrols nobody.
pub fn no_secret() -> RpcResponse {
    RpcResponse::encode::<Sealed>(&Err(Unverified::NoSecret))
}
