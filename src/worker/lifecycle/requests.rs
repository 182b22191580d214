//! Requests that only the worker's main loop can serve: init, join, leave, withdraw, recover and
//! restart.

use super::{
    admin_errors::refusal_from,
    enrol_task::{Enrolled, Enrolment},
    recovery::recover_outside,
    volume_task, withdraw,
};
use futures_util::future::OptionFuture;
use lvs_api::{
    AdminError, CreatedToken, InitResponse, JOIN_DEADLINE, JoinClusterResponse, LeaveRequest,
    RecoverResponse, TokenStatus, WithdrawResponse,
};
use lvs_base::errors::with_sources;
use lvs_cluster::{
    members::{
        self, Backup, InitSettings, JoinError, NodeIdentity, Past, PathFault, UNREACHABLE_HINT,
        join_settings,
    },
    raft::RaftNode,
};
use lvs_config::AgentConfig;
use lvs_model::{Level, state::security::Token};
use lvs_transport::token::JoinToken;
use std::{net::SocketAddr, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout, timeout_at},
};
use tokio_util::sync::CancellationToken;

/// A new node normally gets the state quickly, but the leader serves joining nodes one at a time.
const STATE_TIMEOUT: Duration = Duration::from_secs(20);

/// A request to the worker's main loop, with its reply channel.
pub enum WorkerRequest {
    /// Create a cluster at this level.
    Init(Level, oneshot::Sender<Result<InitResponse, AdminError>>),
    Join {
        seeds: Vec<SocketAddr>,
        token: Option<JoinToken>,
        reply: oneshot::Sender<Result<JoinClusterResponse, AdminError>>,
    },
    Leave {
        how: LeaveRequest,
        reply: oneshot::Sender<Result<(), AdminError>>,
    },
    /// Take the node out of service.
    Withdraw {
        reply: WithdrawReply,
    },
    /// Rebuild the cluster, from this backup or from this node's replica.
    Recover(Option<Box<Backup>>, RecoverReply),
    /// Exit, so that the guard starts the binary that is now on disk.
    RestartWorker(oneshot::Sender<Result<(), AdminError>>),
}

pub type RecoverReply = oneshot::Sender<Result<RecoverResponse, AdminError>>;

pub type WithdrawReply = oneshot::Sender<Result<WithdrawResponse, AdminError>>;

/// The pending reply to `init`, `join` or `recover`, sent once the node sees itself as a member.
pub enum PendingEntry {
    Created(Box<InitResponse>, oneshot::Sender<Result<InitResponse, AdminError>>),
    Joined(JoinClusterResponse, oneshot::Sender<Result<JoinClusterResponse, AdminError>>),
    Recovered(RecoverResponse, RecoverReply),
}

impl PendingEntry {
    /// Replies as soon as the replicated state includes this node, so that a following `status`
    /// shows a member. A join succeeds even if that takes too long, since the node is admitted and
    /// the caller waits for the configuration anyway. It fails if a path to the leader is blocked.
    pub fn reply_when_applied(self, raft: RaftNode) {
        tokio::spawn(async move {
            let deadline = Instant::now() + STATE_TIMEOUT;
            if matches!(self, Self::Joined(..))
                && let Ok(Err(fault)) = timeout_at(deadline, members::check_paths(&raft)).await
            {
                return self.send_reply(Err(path_error(&fault)));
            }
            let mut state = raft.state();
            let id = raft.id();
            let seen =
                timeout_at(deadline, state.wait_for(|state| state.node_by_id(id).is_some())).await;
            let has_succeeded = match seen {
                Ok(seen) => seen.is_ok(),
                Err(_) => matches!(self, Self::Joined(..)),
            };
            self.send_reply(if has_succeeded { Ok(()) } else { Err(state_timeout()) });
        });
    }

    /// Replies that the node is a member but cannot start.
    pub fn cannot_start(self, why: &str) {
        self.send_reply(Err(AdminError::NotStarted(why.to_owned())));
    }

    fn send_reply(self, seen: Result<(), AdminError>) {
        // The API caller may have timed out; the change stands.
        match self {
            PendingEntry::Created(founded, reply) => drop(reply.send(seen.map(|()| *founded))),
            PendingEntry::Joined(membership, reply) => drop(reply.send(seen.map(|()| membership))),
            PendingEntry::Recovered(answer, reply) => drop(reply.send(seen.map(|()| answer))),
        }
    }
}

fn path_error(fault: &PathFault) -> AdminError {
    AdminError::Timeout(format!(
        "this node was admitted, but {fault}; then repeat this command. `lvs-agent doctor` checks \
         a node's firewall"
    ))
}

fn state_timeout() -> AdminError {
    let seconds = STATE_TIMEOUT.as_secs();
    AdminError::Timeout(format!(
        "this node has joined, but did not receive the cluster state within {seconds} s: \
         `lvs-agent status` shows when it arrives and whether a leader is reachable"
    ))
}

/// The work that a request leaves for a running member.
pub enum MemberAction {
    /// The request did not apply and has been answered.
    Answered,
    /// Finish a join, or adopt the CA that a join token authenticates.
    Rejoin {
        seeds: Vec<SocketAddr>,
        token: Option<JoinToken>,
        reply: oneshot::Sender<Result<JoinClusterResponse, AdminError>>,
    },
    Leave {
        how: LeaveRequest,
        reply: oneshot::Sender<Result<(), AdminError>>,
    },
    Withdraw {
        reply: WithdrawReply,
    },
    Recover(Option<Box<Backup>>, RecoverReply),
    /// The worker must exit. The request has been answered.
    End,
}

/// Acknowledges a restart request.
fn acknowledge_restart(reply: oneshot::Sender<Result<(), AdminError>>) {
    tracing::info!("restarting the worker at an administrator's request");
    // The caller may have timed out.
    let _ = reply.send(Ok(()));
}

/// Serves requests while the node is in no cluster. Returns its identity and any pending reply once
/// it enters one, or `None` if the worker must exit.
pub async fn serve_outside(
    config: &AgentConfig,
    requests: &mut mpsc::Receiver<WorkerRequest>,
    mut enrolment: Option<Enrolment<'_>>,
    stop: &CancellationToken,
) -> Option<(NodeIdentity, Option<PendingEntry>)> {
    if enrolment.is_none() {
        tracing::info!(
            node = %config.node,
            "not in a cluster: waiting for `lvs-agent init` or `lvs-agent join SEED --token TOKEN`"
        );
    }
    loop {
        // All arms are cancel-safe.
        let request = tokio::select! {
            () = stop.cancelled() => return None,
            request = requests.recv() => request?,
            () = volume_task::identity_arrived(&config.data_dir) => {
                tracing::info!("this node's data has arrived: restarting the worker on it");
                volume_task::copy_ended(&config.data_dir).await;
                return None;
            }
            Some(enrolled) = OptionFuture::from(enrolment.as_mut().map(Enrolment::run)) => {
                match finish_enrolment(config, enrolled).await {
                    Ok(identity) => return Some((identity, None)),
                    Err(error) => enrolment.as_mut()?.fail(error.to_string()),
                }
                continue;
            }
        };
        // The API caller may have timed out; the change stands.
        match request {
            WorkerRequest::Init(level, reply) => match init(config, level).await {
                Ok((identity, founded)) => {
                    return Some((identity, Some(PendingEntry::Created(Box::new(founded), reply))));
                }
                Err(error) => drop(reply.send(Err(error))),
            },
            WorkerRequest::Join { seeds, token, reply } => match join(config, seeds, token).await {
                Ok(identity) => {
                    let membership = membership(&identity);
                    return Some((identity, Some(PendingEntry::Joined(membership, reply))));
                }
                Err(error) => drop(reply.send(Err(error))),
            },
            // It has timed out behind a `join`, which may take minutes.
            WorkerRequest::Recover(_, reply) if reply.is_closed() => {}
            WorkerRequest::Recover(backup, reply) => {
                match recover_outside(config, backup.map(|backup| *backup)).await {
                    Ok((identity, answer)) => {
                        return Some((identity, Some(PendingEntry::Recovered(answer, reply))));
                    }
                    Err(error) => drop(reply.send(Err(error))),
                }
            }
            WorkerRequest::Leave { reply, .. } => {
                let _ = reply.send(Err(AdminError::NotInCluster));
            }
            WorkerRequest::Withdraw { reply } => drop(reply.send(withdraw::outside(config).await)),
            WorkerRequest::RestartWorker(reply) => {
                acknowledge_restart(reply);
                return None;
            }
        }
    }
}

/// Rejects requests that do not apply inside a cluster, and returns the others.
pub fn triage_running(request: WorkerRequest, identity: &NodeIdentity) -> MemberAction {
    let already = || AdminError::InCluster(identity.cluster_id.clone());
    match request {
        WorkerRequest::Leave { how, reply } => return MemberAction::Leave { how, reply },
        // It has timed out behind a `join`, which may take minutes.
        WorkerRequest::Recover(_, reply) if reply.is_closed() => {}
        WorkerRequest::Recover(backup, reply) => return MemberAction::Recover(backup, reply),
        WorkerRequest::Withdraw { reply } => return MemberAction::Withdraw { reply },
        WorkerRequest::RestartWorker(reply) => {
            acknowledge_restart(reply);
            return MemberAction::End;
        }
        WorkerRequest::Join { seeds, token, reply } => {
            return MemberAction::Rejoin { seeds, token, reply };
        }
        WorkerRequest::Init(_, reply) => drop(reply.send(Err(already()))),
    }
    MemberAction::Answered
}

/// The work that a request leaves on a node whose member cannot start.
pub enum WaitingAction {
    /// The request has been answered.
    Answered,
    /// The kernel can be restored even without a member.
    Withdraw {
        reply: WithdrawReply,
    },
    Recover(Option<Box<Backup>>, RecoverReply),
    /// The worker must exit. The request has been answered.
    End,
}

/// Rejects requests that need a running member, and returns the others.
pub fn triage_waiting(request: WorkerRequest, why: &str) -> WaitingAction {
    let error = AdminError::NotStarted(why.to_owned());
    // The caller may have timed out.
    match request {
        WorkerRequest::Init(_, reply) => drop(reply.send(Err(error))),
        WorkerRequest::Join { reply, .. } => drop(reply.send(Err(error))),
        WorkerRequest::Leave { reply, .. } => drop(reply.send(Err(error))),
        WorkerRequest::Recover(backup, reply) => return WaitingAction::Recover(backup, reply),
        WorkerRequest::Withdraw { reply } => return WaitingAction::Withdraw { reply },
        WorkerRequest::RestartWorker(reply) => {
            acknowledge_restart(reply);
            return WaitingAction::End;
        }
    }
    WaitingAction::Answered
}

pub fn membership(identity: &NodeIdentity) -> JoinClusterResponse {
    JoinClusterResponse { cluster_id: identity.cluster_id.clone(), node: identity.name.clone() }
}

async fn finish_enrolment(
    config: &AgentConfig,
    enrolled: Enrolled,
) -> Result<NodeIdentity, AdminError> {
    if let Enrolled::Joined(identity) = enrolled {
        tracing::info!(cluster = identity.cluster_id, "joined the cluster");
        return Ok(identity);
    }
    Past::begin_founding(&config.data_dir).map_err(|error| refusal_from(&error))?;
    let (identity, _) = init(config, Level::MAX).await?;
    tracing::info!(cluster = identity.cluster_id, "founded a cluster, since no director had one");
    Ok(identity)
}

async fn init(
    config: &AgentConfig,
    level: Level,
) -> Result<(NodeIdentity, InitResponse), AdminError> {
    members::external_credentials(config).map_err(AdminError::Invalid)?;
    let settings = InitSettings {
        data_dir: config.data_dir.clone(),
        name: config.node.clone(),
        roles: config.roles.clone(),
        addr: config.address,
        zone: config.zone.clone(),
        timing: config.timing,
        external: config.tls.is_some(),
        level,
    };
    let created =
        members::init(settings).await.map_err(|error| AdminError::Refused(with_sources(&error)))?;
    let [token, real_server_token] = [created.token, created.real_server_token].map(|token| {
        let (secret, token) = token?;
        Some(CreatedToken { token: secret.text(), status: token_status(&secret, &token) })
    });
    let membership = membership(&created.identity);
    let seed = config.address;
    let founded = InitResponse { membership, seed, token, real_server_token };
    Ok((created.identity, founded))
}

fn token_status(secret: &JoinToken, token: &Token) -> TokenStatus {
    let Token { roles, uses_left, expires_unix_s, made_by, labels, .. } = token.clone();
    TokenStatus { id: secret.id(), roles, uses_left, expires_unix_s, made_by, labels }
}

pub async fn join(
    config: &AgentConfig,
    seeds: Vec<SocketAddr>,
    token: Option<JoinToken>,
) -> Result<NodeIdentity, AdminError> {
    let seeds = usable_seeds(
        config,
        seeds,
        "; on the first machine of a new cluster run `lvs-agent init` instead",
    )?;
    let settings = join_settings(config, token).map_err(AdminError::Invalid)?;
    // The last attempt needs time to finish, so that its error is reported.
    let joined = members::join_with_retries(&seeds, settings, JOIN_DEADLINE * 5 / 6);
    match timeout(JOIN_DEADLINE, joined).await {
        Ok(joined) => joined.map_err(join_error),
        Err(_) => Err(join_timeout()),
    }
}

/// Returns the given seeds, or else those of agent.toml, without this node, which cannot admit
/// itself. `instead` is appended to the error if none remain.
pub fn usable_seeds(
    config: &AgentConfig,
    named: Vec<SocketAddr>,
    instead: &str,
) -> Result<Vec<SocketAddr>, AdminError> {
    let are_named = !named.is_empty();
    let seeds = if are_named { named } else { config.seeds.clone() };
    let (own, others): (Vec<_>, Vec<_>) =
        seeds.into_iter().partition(|seed| is_own(config.address, *seed));
    if !others.is_empty() {
        return Ok(others);
    }
    let todo = "specify one with `lvs-agent join ADDRESS --token TOKEN`";
    Err(AdminError::Invalid(match own.first() {
        Some(own) if are_named => {
            format!("{own} is this node itself: a seed must be an existing member; {todo}{instead}")
        }
        Some(own) => format!(
            "`seeds` in agent.toml names only this node itself ({own}): a seed must be an \
             existing member; {todo}, or add it to `seeds` and reload the agent{instead}"
        ),
        None => format!(
            "no seed given: a seed must be an existing member; {todo}, or set `seeds` in \
             agent.toml and reload the agent{instead}"
        ),
    }))
}

/// Returns true if `seed` is the node at `address`, directly or through loopback.
fn is_own(address: SocketAddr, seed: SocketAddr) -> bool {
    seed == address
        || (seed.ip().is_loopback() && !address.ip().is_loopback() && seed.port() == address.port())
}

/// The error for a join that timed out. The seed may still complete it.
pub fn join_timeout() -> AdminError {
    let seconds = JOIN_DEADLINE.as_secs();
    AdminError::Timeout(format!(
        "not admitted within {seconds} s: run the same command again to resume, or try another seed"
    ))
}

fn join_error(error: JoinError) -> AdminError {
    match error {
        JoinError::Unreachable { tried, .. } => {
            let each = tried.iter().map(|(seed, why)| format!("{seed}: {why}"));
            AdminError::NoSeed(each.chain([UNREACHABLE_HINT.to_owned()]).collect())
        }
        error @ JoinError::Unavailable { .. } => AdminError::NoQuorum(error.to_string()),
        error @ (JoinError::DataDir { .. } | JoinError::Identity(_) | JoinError::Keys(_)) => {
            AdminError::Internal(with_sources(&error))
        }
        other => refusal_from(&other),
    }
}

#[cfg(test)]
mod tests;
