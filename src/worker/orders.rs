//! Requests that only the worker's main loop can serve: init, join, leave, withdraw, recover and
//! restart.

use super::{recovery_task::recover_outside, refusals::wrong, withdraw_task};
use lvs_api::{AdminError, InitAnswer, JOIN_DEADLINE, JoinAnswer, LeaveRequest, RecoverAnswer, TokenMade, TokenStatus, WithdrawAnswer};
use lvs_base::errors::with_sources;
use lvs_model::{config::AgentConfig, Level, state::security::Token};
use lvs_transport::token::JoinToken;
use lvs_cluster::{members::{self, Backup, InitSettings, JoinError, NodeIdentity, UNREACHABLE_HINT, join_settings}, raft::RaftNode};
use std::{net::SocketAddr, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// A new node normally gets the state quickly, but the leader serves joining nodes one at a time.
const SEEN_WITHIN: Duration = Duration::from_secs(20);

/// A request to the worker's main loop, with its reply channel.
pub enum Order {
    /// Create a cluster at this level.
    Init(Level, oneshot::Sender<Result<InitAnswer, AdminError>>),
    Join {
        seeds: Vec<SocketAddr>,
        token: Option<JoinToken>,
        reply: oneshot::Sender<Result<JoinAnswer, AdminError>>,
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

pub type RecoverReply = oneshot::Sender<Result<RecoverAnswer, AdminError>>;

pub type WithdrawReply = oneshot::Sender<Result<WithdrawAnswer, AdminError>>;

/// The pending reply to `init`, `join` or `recover`, sent once the node sees itself as a member.
pub enum Entered {
    Made(InitAnswer, oneshot::Sender<Result<InitAnswer, AdminError>>),
    Joined(JoinAnswer, oneshot::Sender<Result<JoinAnswer, AdminError>>),
    Recovered(RecoverAnswer, RecoverReply),
}

impl Entered {
    /// Replies as soon as the replicated state includes this node, so that a following `status`
    /// shows a member.
    pub fn say_when_seen(self, raft: RaftNode) {
        tokio::spawn(async move {
            let (mut state, id) = (raft.state(), raft.id());
            let seen = timeout(SEEN_WITHIN, state.wait_for(|state| state.node_by_id(id).is_some())).await;
            self.say(if matches!(seen, Ok(Ok(_))) { Ok(()) } else { Err(not_seen()) });
        });
    }

    /// Replies that the node is a member but cannot start.
    pub fn cannot_start(self, why: &str) {
        self.say(Err(AdminError::NotStarted(why.to_owned())));
    }

    fn say(self, seen: Result<(), AdminError>) {
        // The API caller may have timed out; the change stands.
        match self {
            Entered::Made(founded, reply) => drop(reply.send(seen.map(|()| founded))),
            Entered::Joined(membership, reply) => drop(reply.send(seen.map(|()| membership))),
            Entered::Recovered(answer, reply) => drop(reply.send(seen.map(|()| answer))),
        }
    }
}

fn not_seen() -> AdminError {
    let seconds = SEEN_WITHIN.as_secs();
    AdminError::Timeout(format!(
        "this node has joined, but did not receive the cluster state within {seconds} s: `lvs-agent status` shows when it arrives and whether a leader is reachable"
    ))
}

/// The work that a request leaves for a running member.
pub enum Inside {
    /// The request did not apply and has been answered.
    Answered,
    /// Adopt the CA that a join token authenticates.
    Refresh {
        seeds: Vec<SocketAddr>,
        token: JoinToken,
        reply: oneshot::Sender<Result<JoinAnswer, AdminError>>,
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
fn ends(reply: oneshot::Sender<Result<(), AdminError>>) {
    tracing::info!("restarting the worker at an administrator's request");
    // The caller may have timed out.
    let _ = reply.send(Ok(()));
}

/// Serves requests while the node is in no cluster. Returns its identity and the pending reply once
/// it enters one, or `None` if stopped.
pub async fn outside(
    config: &AgentConfig,
    orders: &mut mpsc::Receiver<Order>,
    stop: &CancellationToken,
) -> Option<(NodeIdentity, Entered)> {
    tracing::info!(node = %config.node, "not in a cluster: waiting for `lvs-agent init` or `lvs-agent join SEED --token TOKEN`");
    loop {
        // Both are cancel-safe.
        let order = tokio::select! {
            () = stop.cancelled() => return None,
            order = orders.recv() => order?,
        };
        // The API caller may have timed out; the change stands.
        match order {
            Order::Init(level, reply) => match init(config, level).await {
                Ok((identity, founded)) => return Some((identity, Entered::Made(founded, reply))),
                Err(error) => drop(reply.send(Err(error))),
            },
            Order::Join { seeds, token, reply } => match join(config, seeds, token).await {
                Ok(identity) => {
                    let membership = membership(&identity);
                    return Some((identity, Entered::Joined(membership, reply)));
                }
                Err(error) => drop(reply.send(Err(error))),
            },
            Order::Recover(backup, reply) => match recover_outside(config, backup.map(|backup| *backup)).await {
                Ok((identity, answer)) => return Some((identity, Entered::Recovered(answer, reply))),
                Err(error) => drop(reply.send(Err(error))),
            },
            Order::Leave { reply, .. } => {
                let _ = reply.send(Err(AdminError::NotInCluster));
            }
            Order::Withdraw { reply } => drop(reply.send(withdraw_task::outside(config).await)),
            Order::RestartWorker(reply) => {
                ends(reply);
                return None;
            }
        }
    }
}

/// Rejects requests that do not apply inside a cluster, and returns the others.
pub fn inside(order: Order, identity: &NodeIdentity) -> Inside {
    let already = || AdminError::InCluster(identity.cluster_id.clone());
    match order {
        Order::Leave { how, reply } => return Inside::Leave { how, reply },
        Order::Recover(backup, reply) => return Inside::Recover(backup, reply),
        Order::Withdraw { reply } => return Inside::Withdraw { reply },
        Order::RestartWorker(reply) => {
            ends(reply);
            return Inside::End;
        }
        Order::Join { seeds, token: Some(token), reply } => return Inside::Refresh { seeds, token, reply },
        Order::Init(_, reply) => drop(reply.send(Err(already()))),
        Order::Join { token: None, reply, .. } => drop(reply.send(Err(already()))),
    }
    Inside::Answered
}

/// The work that a request leaves on a node whose member cannot start.
pub enum NotStartedYet {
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
pub fn not_started(order: Order, why: &str) -> NotStartedYet {
    let error = AdminError::NotStarted(why.to_owned());
    // The caller may have timed out.
    match order {
        Order::Init(_, reply) => drop(reply.send(Err(error))),
        Order::Join { reply, .. } => drop(reply.send(Err(error))),
        Order::Leave { reply, .. } => drop(reply.send(Err(error))),
        Order::Recover(backup, reply) => return NotStartedYet::Recover(backup, reply),
        Order::Withdraw { reply } => return NotStartedYet::Withdraw { reply },
        Order::RestartWorker(reply) => {
            ends(reply);
            return NotStartedYet::End;
        }
    }
    NotStartedYet::Answered
}

pub fn membership(identity: &NodeIdentity) -> JoinAnswer {
    JoinAnswer { cluster_id: identity.cluster_id.clone(), node: identity.name.clone() }
}

async fn init(config: &AgentConfig, level: Level) -> Result<(NodeIdentity, InitAnswer), AdminError> {
    members::external(config).map_err(AdminError::Invalid)?;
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
    let made = members::init(settings).await.map_err(|error| AdminError::Refused(with_sources(&error)))?;
    let token = made.token.map(|(secret, token)| TokenMade { token: secret.text(), status: token_status(&secret, &token) });
    let founded = InitAnswer { membership: membership(&made.identity), seed: config.address, token };
    Ok((made.identity, founded))
}

fn token_status(secret: &JoinToken, token: &Token) -> TokenStatus {
    let Token { roles, uses_left, expires_unix_s, made_by, .. } = token.clone();
    TokenStatus { id: secret.id(), roles, uses_left, expires_unix_s, made_by }
}

async fn join(config: &AgentConfig, seeds: Vec<SocketAddr>, token: Option<JoinToken>) -> Result<NodeIdentity, AdminError> {
    let seeds = seeds_to_ask(config, seeds, "; on the first machine of a new cluster run `lvs-agent init` instead")?;
    let settings = join_settings(config, token).map_err(AdminError::Invalid)?;
    match timeout(JOIN_DEADLINE, members::join(&seeds, settings)).await {
        Ok(joined) => joined.map_err(not_joined),
        Err(_) => Err(too_late()),
    }
}

/// Returns the given seeds, or else those of agent.toml, without this node, which cannot admit
/// itself. `instead` is appended to the error if none remain.
pub fn seeds_to_ask(config: &AgentConfig, named: Vec<SocketAddr>, instead: &str) -> Result<Vec<SocketAddr>, AdminError> {
    let are_named = !named.is_empty();
    let seeds = if are_named { named } else { config.seeds.clone() };
    let (own, others): (Vec<_>, Vec<_>) = seeds.into_iter().partition(|seed| is_own(config.address, *seed));
    if !others.is_empty() {
        return Ok(others);
    }
    let todo = "specify one with `lvs-agent join ADDRESS --token TOKEN`";
    Err(AdminError::Invalid(match own.first() {
        Some(own) if are_named => {
            format!("{own} is this node itself: a seed must be an existing member; {todo}{instead}")
        }
        Some(own) => format!(
            "`seeds` in agent.toml names only this node itself ({own}): a seed must be an existing member; {todo}, or add it to `seeds` and restart the agent{instead}"
        ),
        None => format!(
            "no seed given: a seed must be an existing member; {todo}, or set `seeds` in agent.toml and restart the agent{instead}"
        ),
    }))
}

/// Returns true if `seed` is the node at `address`, directly or through loopback.
fn is_own(address: SocketAddr, seed: SocketAddr) -> bool {
    seed == address || (seed.ip().is_loopback() && !address.ip().is_loopback() && seed.port() == address.port())
}

/// The error for a join that timed out. The seed may still complete it.
pub fn too_late() -> AdminError {
    let seconds = JOIN_DEADLINE.as_secs();
    AdminError::Timeout(format!(
        "not admitted within {seconds} s: run the same command again to resume, or try another seed"
    ))
}

fn not_joined(error: JoinError) -> AdminError {
    match error {
        JoinError::Unreachable { tried } => {
            let each = tried.iter().map(|(seed, why)| format!("{seed}: {why}"));
            AdminError::NoSeed(each.chain([UNREACHABLE_HINT.to_owned()]).collect())
        }
        error @ JoinError::NotNow { .. } => AdminError::NoQuorum(error.to_string()),
        error @ (JoinError::DataDir { .. } | JoinError::Identity(_) | JoinError::Keys(_)) => {
            AdminError::Internal(with_sources(&error))
        }
        other => wrong(&other),
    }
}

#[cfg(test)]
mod tests;
