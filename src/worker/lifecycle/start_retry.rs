//! Retries the member's startup, and meanwhile reports the reason through the API.

use super::{
    member::{Member, Stage},
    member_error::MemberError,
    recovery::recover_outside,
    requests::{self, WaitingAction, WorkerRequest},
    withdraw,
};
use lvs_base::{backoff::Backoff, errors::with_sources};
use lvs_cluster::{
    members::{IdentityError, MemberStartError},
    raft::{RaftStartError, StoreError},
};
use lvs_config::AgentConfig;
use lvs_transport::files::FileError;
use lvs_vip::guard::{GuardChannel, GuardGone};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// The longest retry delay is the same as the guard's for a worker that keeps crashing.
const BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(500), longest: Duration::from_secs(5) };

/// A reason why the member cannot start, which an operator or the network setup must fix.
#[derive(Debug, thiserror::Error)]
pub enum NotStarted {
    /// The node's address is not on this machine yet. Binding with `IP_FREEBIND` instead would hide
    /// a wrong address.
    #[error(
        "waiting for address {0} to appear on this machine; if `address` in agent.toml is wrong, \
         correct it and restart the agent"
    )]
    Address(IpAddr),
    /// The identity file is unreadable.
    #[error(transparent)]
    NodeIdentity(#[from] IdentityError),
    #[error(transparent)]
    Member(#[from] MemberError),
}

impl NotStarted {
    /// Returns true if this process cannot recover.
    fn is_final(&self) -> bool {
        matches!(self, Self::Member(MemberError::Guard(_)))
    }

    /// Returns true if the node must join again, because its log, identity or key is unreadable.
    pub fn is_data_damaged(&self) -> bool {
        match self {
            Self::NodeIdentity(error) => matches!(error, IdentityError::Damaged { .. }),
            Self::Member(MemberError::Start(MemberStartError::Raft(RaftStartError::Store(
                error,
            )))) => {
                matches!(error, StoreError::Damaged { .. } | StoreError::Missing { .. })
            }
            Self::Member(MemberError::Files(error)) => matches!(error, FileError::Damaged { .. }),
            Self::Member(_) | Self::Address(_) => false,
        }
    }

    /// Returns true if the retry delay should grow. A missing address is polled at a fixed rate,
    /// since at boot it appears within moments.
    fn backs_off(&self) -> bool {
        !matches!(self, Self::Address(_))
    }
}

/// The next step after a retry delay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    Retry,
    /// Exit, either on request or so that the guard starts a worker with the changed agent.toml.
    Exit,
}

/// Reloads agent.toml; returns `None` while it is invalid.
pub type Reread = Box<dyn Fn() -> Option<AgentConfig> + Send + Sync>;

/// The retry state of a member that cannot start.
pub struct StartRetry<'a> {
    /// The configuration that the worker was started with.
    pub config: &'a AgentConfig,
    pub reread: &'a Reread,
    /// The stage that the API reads.
    pub stage: &'a watch::Sender<Stage>,
    pub stop: &'a CancellationToken,
    /// Counts only those that make the delay grow.
    failures: u32,
    last_reason: Option<String>,
}

impl<'a> StartRetry<'a> {
    pub fn new(
        config: &'a AgentConfig,
        reread: &'a Reread,
        stage: &'a watch::Sender<Stage>,
        stop: &'a CancellationToken,
    ) -> Self {
        Self { config, reread, stage, stop, failures: 0, last_reason: None }
    }

    /// Records that the member has started.
    pub fn started(&mut self, member: Arc<Member>, guard: &GuardChannel) -> Result<(), GuardGone> {
        if self.last_reason.take().is_some() {
            tracing::info!(node = %self.config.node, "node started: the problem is resolved");
            guard.handle.not_started(None)?;
        }
        self.failures = 0;
        self.stage.send_replace(Stage::Running(member));
        Ok(())
    }

    /// Publishes the reason, and answers requests with it until the next attempt is due or a reload
    /// arrives. Fails if this process cannot recover.
    pub async fn wait(
        &mut self,
        why: NotStarted,
        guard: &GuardChannel,
        requests: &mut mpsc::Receiver<WorkerRequest>,
        withdrawn: &watch::Sender<bool>,
    ) -> Result<Next, NotStarted> {
        if why.is_final() {
            return Err(why);
        }
        let text = with_sources(&why);
        self.report(&text, guard)?;
        let due = Instant::now() + BACKOFF.after(self.failures + 1);
        if why.backs_off() {
            self.failures += 1;
        }
        loop {
            // All arms are cancel-safe: an untaken request stays queued.
            let request = tokio::select! {
                () = self.stop.cancelled() => return Ok(Next::Exit),
                () = sleep_until(due) => break,
                () = guard.reload.notified() => break,
                request = requests.recv() => request,
            };
            let Some(request) = request else { return Ok(Next::Exit) };
            match requests::triage_waiting(request, &text) {
                WaitingAction::Answered => {}
                WaitingAction::Withdraw { reply } => {
                    // The caller may have timed out; the change stands.
                    let _ = reply
                        .send(withdraw::not_started(self.config, &guard.handle, withdrawn).await);
                }
                WaitingAction::Recover(backup, reply) => {
                    let recovered =
                        recover_outside(self.config, backup.map(|backup| *backup)).await;
                    let _ = reply.send(recovered.map(|(_, answer)| answer));
                    break;
                }
                WaitingAction::End => return Ok(Next::Exit),
            }
        }
        Ok(self.check_config())
    }

    /// Logs and publishes a reason only when it changes.
    fn report(&mut self, text: &str, guard: &GuardChannel) -> Result<(), NotStarted> {
        if self.last_reason.as_deref() == Some(text) {
            return Ok(());
        }
        tracing::error!(node = %self.config.node, why = text, "node cannot start, retrying");
        self.last_reason = Some(text.to_owned());
        self.stage.send_replace(Stage::NotStarted(text.to_owned()));
        guard.handle.not_started(Some(text.to_owned())).map_err(MemberError::from)?;
        Ok(())
    }

    /// A changed configuration needs a new worker. A changed address needs a new guard too, so it
    /// does not count.
    fn check_config(&self) -> Next {
        match (self.reread)() {
            Some(now) if now != *self.config && now.address == self.config.address => {
                tracing::info!(node = %now.node, "agent.toml has changed, restarting the worker");
                Next::Exit
            }
            Some(_) | None => Next::Retry,
        }
    }
}

#[cfg(test)]
mod tests;
