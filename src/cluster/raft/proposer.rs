//! Commits a change, locally or through the leader, and retries if the leader changes.

use super::{
    RaftView,
    fault::RaftFault,
    io::log_store::LogStore,
    io::state_machine::OpenRaft,
    message::{Propose, Proposed},
    packed_command::PackedCommand,
    permissions::is_leaders_decision,
    timing::RaftTiming,
    types::AppliedEntry,
    voters::{SuccessorWanted, ends_leadership},
};
use crate::rpc::{CallError, Directory, Peers, transfer_time};
use crate::{allowances::Allowances, io::BootClock};
use lvs_base::clock::Clock;
use lvs_model::{
    Level, NodeId, NodeName,
    codec::CodecError,
    state::{
        ClusterState, Command, CommandRefusal, Origin, SecurityChange, SecurityRefusal,
        join_abbreviated,
    },
};
use openraft::{
    ReadPolicy, ServerState,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, LinearizableReadError, RaftError},
};
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout, timeout_at},
};

/// Commit timeout, after which the leader reports the outcome as unknown.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// A change waits this long for voters that are unreachable, which covers a restart of a worker.
const LOST_VOTERS_TIMEOUT: Duration = Duration::from_secs(3);

/// A member that is not a director may change itself sixty times at once, and then once per cost.
/// Every such change is a disk write on all nodes.
const OWN_CHANGE_COST: Duration = Duration::from_secs(5);
pub(super) const OWN_CHANGE_BURST: Duration = OWN_CHANGE_COST.saturating_mul(60);

#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// The entry was committed, but the state machine rejected it.
    #[error(transparent)]
    Refused(#[from] CommandRefusal),
    #[error("the change is too long for the log")]
    TooLong(#[source] CodecError),
    /// The change uses a key above the cluster's level.
    #[error("{0}: {FINISH_FIRST}")]
    NeedsLevel(CodecError),
    /// No leader accepted the change. Nothing was changed.
    #[error("no leader with a majority accepted the change within {within:?}: {why}")]
    NoLeader {
        within: Duration,
        /// The last error.
        why: String,
    },
    /// The leader was lost after accepting the change. It may still be committed, so check before
    /// retrying.
    #[error("it is not known whether the change was made: {why}")]
    Unknown {
        /// The last error.
        why: String,
    },
    /// This node is not permitted to make the change. Nothing was changed.
    #[error("{0}")]
    Forbidden(String),
    /// The change is committed, but this node has not applied it yet.
    #[error(
        "the change is committed, but has not reached this node yet, which still shows the old \
         state: check `lvs-agent status` for a reachable leader"
    )]
    NotApplied,
    /// This node's own Raft has stopped.
    #[error(transparent)]
    Stopped(RaftFault),
}

const FINISH_FIRST: &str = "upgrade every node (`lvs-agent upgrade status` lists them) and run \
                            `lvs-agent upgrade finish`, or remove the key";

impl From<CodecError> for ProposeError {
    fn from(error: CodecError) -> Self {
        if matches!(error, CodecError::NeedsLevel { .. }) {
            Self::NeedsLevel(error)
        } else {
            Self::TooLong(error)
        }
    }
}

/// Timeout for confirming leadership and applying the committed entries.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(3);
/// The reason why this node cannot act as the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotLeading {
    /// It is not the leader. Holds the leader, if known.
    Other(Option<NodeId>),
    /// It is the leader, but no majority responds.
    NoQuorum(String),
}

/// A committed change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Committed {
    /// Its log index.
    pub index: u64,
    /// The configuration revision after it.
    pub revision: u64,
    /// It changed the configuration.
    pub changed: bool,
}

/// The result of one attempt.
enum ProposalOutcome {
    Done(AppliedEntry),
    /// Certainly not written.
    NotWritten(String),
    /// Possibly written.
    MaybeWritten(String),
    Forbidden(String),
}

/// True if the refusal shows that an earlier attempt had already made the change.
fn was_already_made(change: &SecurityChange, refusal: &SecurityRefusal) -> bool {
    use {SecurityChange as Change, SecurityRefusal as Refusal};
    matches!(
        (change, refusal),
        (Change::TokenRevoked(_), Refusal::NotThere(_))
            | (Change::IdentityRevoked(_), Refusal::NoSuchIdentity(_))
            | (Change::NodeAllowed(_), Refusal::NotBarred(_))
            | (Change::KeyDropped(_), Refusal::NoSuchKey(_))
            | (Change::AuthorityDropped(_), Refusal::NoSuchAuthority(_))
    )
}

fn committed(applied: AppliedEntry) -> Result<Committed, ProposeError> {
    let AppliedEntry { index, revision, changed, result } = applied;
    result?;
    Ok(Committed { index, revision, changed })
}

/// The client side of proposals.
pub(crate) struct Proposer {
    pub(super) me: NodeId,
    pub(super) name: NodeName,
    pub(super) timing: RaftTiming,
    pub(super) raft: OpenRaft,
    pub(super) log: LogStore,
    pub(super) directory: Directory,
    pub(super) peers: Peers,
    pub(super) state: watch::Receiver<Arc<ClusterState>>,
    pub(super) view: watch::Receiver<RaftView>,
    pub(super) fault: watch::Receiver<Option<RaftFault>>,
    pub(super) live: watch::Receiver<BTreeSet<NodeName>>,
    pub(super) own_changes: Allowances<NodeName>,
    /// Wakes the leader task.
    pub(super) successor_wanted: watch::Sender<SuccessorWanted>,
}

impl Proposer {
    /// Like [`Self::propose`], but also waits until this node has applied the change, so that
    /// its next reader sees it.
    ///
    /// # Errors
    /// As [`Self::propose`], and [`ProposeError::NotApplied`] if it is not applied here in time.
    pub async fn propose_and_apply(
        &self,
        change: Command,
        within: Duration,
    ) -> Result<Committed, ProposeError> {
        let until = Instant::now() + within;
        let committed = self.propose(change, within).await?;
        self.wait_applied(committed.index, until).await?;
        Ok(committed)
    }

    /// Waits until this node has applied the log up to `index`.
    pub async fn wait_applied(&self, index: u64, until: Instant) -> Result<(), ProposeError> {
        let mut view = self.view.clone();
        // The state is published before the matching view.
        match timeout_at(until, view.wait_for(|view| view.applied >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(ProposeError::NotApplied),
        }
    }

    /// Commits `change` through the current leader, retrying until `within` has passed. This node
    /// may not have applied it on return.
    ///
    /// A retry after losing the leader may find the first attempt committed. Every change is
    /// idempotent, and the second attempt's result is corrected here.
    ///
    /// # Errors
    /// The change was rejected, or no leader decided in time.
    pub async fn propose(
        &self,
        change: Command,
        within: Duration,
    ) -> Result<Committed, ProposeError> {
        let packed = PackedCommand::pack_at(&change, self.directory.level())?;
        let until = Instant::now() + within;
        let before = self.state.borrow().revision;
        let mut uncertain = None;
        let mut why = "not tried".to_owned();
        let mut gives_up_at = Instant::now() + LOST_VOTERS_TIMEOUT;
        while Instant::now() < until {
            if let Some(obstacle) = self.lasting_obstacle() {
                why = obstacle;
                if Instant::now() >= gives_up_at {
                    return Err(match uncertain {
                        Some(_) => ProposeError::Unknown { why },
                        None => ProposeError::NoLeader { within: LOST_VOTERS_TIMEOUT, why },
                    });
                }
                sleep(self.timing.pause).await;
                continue;
            }
            match timeout_at(until, self.attempt(&change, &packed)).await {
                Ok(ProposalOutcome::Done(applied)) if uncertain.is_some() => {
                    return committed(
                        self.correct_retry_result(&change.plain(), applied, before, until).await,
                    );
                }
                Ok(ProposalOutcome::Done(applied)) => return committed(applied),
                Ok(ProposalOutcome::NotWritten(reason)) => why = reason,
                Ok(ProposalOutcome::MaybeWritten(reason)) => uncertain = Some(reason),
                Ok(ProposalOutcome::Forbidden(why)) if uncertain.is_some() => {
                    return Err(ProposeError::Unknown { why });
                }
                Ok(ProposalOutcome::Forbidden(reason)) => {
                    return Err(ProposeError::Forbidden(reason));
                }
                Err(_) => uncertain = self.full_disk().or(Some("timed out".to_owned())),
            }
            gives_up_at = Instant::now() + LOST_VOTERS_TIMEOUT;
            let fault = self.fault.borrow().clone();
            if let Some(fault) = fault {
                return Err(ProposeError::Stopped(fault));
            }
            sleep(self.timing.pause.min(until.saturating_duration_since(Instant::now()))).await;
        }
        Err(uncertain
            .map_or(ProposeError::NoLeader { within, why }, |why| ProposeError::Unknown { why }))
    }

    /// A reason why no change can be made here, which no election removes.
    fn lasting_obstacle(&self) -> Option<String> {
        self.full_disk().or_else(|| self.lost_majority()).or_else(|| {
            Some(format!(
                "there is no quorum, because the only voter, {}, is unreachable: bring it back, or \
                 run `lvs-agent recover` on another director to go on without it",
                self.lost_sole_voter()?
            ))
        })
    }

    fn full_disk(&self) -> Option<String> {
        self.log.lacks_space().then(|| format!("the disk of {} is full or read-only", self.name))
    }

    /// Names the unreachable voters, if they are at least half of several.
    fn lost_majority(&self) -> Option<String> {
        let view = self.view.borrow().clone();
        let state = self.state.borrow().clone();
        let live = self.live.borrow();
        // Gossip has not started while it lacks this node.
        if view.quorum || view.voters.len() < 2 || !live.contains(&self.name) {
            return None;
        }
        let voters = view.voters.iter().filter_map(|id| Some(&state.node_by_id(*id)?.name));
        let lost: Vec<&NodeName> = voters.filter(|name| !live.contains(*name)).collect();
        (lost.len() * 2 >= view.voters.len()).then(|| {
            format!(
                "there is no quorum, because too many voters are unreachable ({}): bring them \
                 back, or run `lvs-agent recover` on a director if they are permanently lost",
                join_abbreviated(&lost)
            )
        })
    }

    /// The only voter, if it is another node and unreachable. No election can replace it.
    fn lost_sole_voter(&self) -> Option<NodeName> {
        let view = self.view.borrow().clone();
        let id = view.voters.first().filter(|id| view.voters.len() == 1 && **id != self.me)?;
        let name = self.state.borrow().node_by_id(*id)?.name.clone();
        (!view.quorum && !self.live.borrow().contains(&name)).then_some(name)
    }

    async fn attempt(&self, change: &Command, packed: &PackedCommand) -> ProposalOutcome {
        let replaced = |leader| {
            ProposalOutcome::MaybeWritten(format!(
                "{} was replaced as leader",
                self.directory.label(leader)
            ))
        };
        match self.unless_replaced(self.me, self.propose_here(change.clone(), &self.name)).await {
            None => replaced(self.me),
            Some(Proposed::Done(applied)) => ProposalOutcome::Done(applied),
            Some(Proposed::Unknown(why)) => ProposalOutcome::MaybeWritten(why),
            Some(Proposed::Forbidden(why)) => ProposalOutcome::Forbidden(why),
            Some(Proposed::NotLeader { leader: None }) => {
                ProposalOutcome::NotWritten("no leader is known".to_owned())
            }
            // The new leader decides afresh, and would log the proposal as misbehaviour.
            Some(Proposed::NotLeader { leader: Some(_) }) if is_leaders_decision(change) => {
                ProposalOutcome::Forbidden(format!(
                    "only the leader makes this change, and {} no longer leads",
                    self.name
                ))
            }
            Some(Proposed::NotLeader { leader: Some(leader) }) => self
                .unless_replaced(leader, self.attempt_at(leader, packed))
                .await
                .unwrap_or_else(|| replaced(leader)),
        }
    }

    /// Runs an attempt, or returns `None` as soon as another leader is elected in a later term.
    async fn unless_replaced<T>(
        &self,
        leader: NodeId,
        attempt: impl Future<Output = T>,
    ) -> Option<T> {
        let mut view = self.view.clone();
        let term = view.borrow().term;
        let is_replaced =
            |view: &RaftView| view.term > term && view.leader.is_some_and(|other| other != leader);
        // Cancel-safe: an abandoned attempt is reported as possibly written.
        tokio::select! {
            biased;
            result = attempt => Some(result),
            Ok(_) = view.wait_for(is_replaced) => None,
        }
    }

    async fn attempt_at(&self, leader: NodeId, change: &PackedCommand) -> ProposalOutcome {
        let Some(addr) = self.address_of(leader) else {
            return ProposalOutcome::NotWritten("the leader has no known address".to_owned());
        };
        let request = Propose(change.clone());
        match self
            .peers
            .call(
                Some(leader),
                addr,
                &request,
                COMMIT_TIMEOUT + transfer_time(change.bytes()) * 2 + self.timing.election_max,
            )
            .await
        {
            Ok(Proposed::Done(applied)) => ProposalOutcome::Done(applied),
            Ok(Proposed::NotLeader { .. }) => ProposalOutcome::NotWritten(format!(
                "{} is no longer the leader",
                self.directory.label(leader)
            )),
            Ok(Proposed::Unknown(why)) | Err(CallError::Failed { reason: why, .. }) => {
                ProposalOutcome::MaybeWritten(why)
            }
            Ok(Proposed::Forbidden(why)) => ProposalOutcome::Forbidden(why),
            Err(error) if error.is_undelivered() => ProposalOutcome::NotWritten(error.to_string()),
            Err(error) => ProposalOutcome::MaybeWritten(error.to_string()),
        }
    }

    /// Commits `change`, proposed by node `by`, if this node is the leader.
    pub async fn propose_here(&self, change: Command, by: &NodeName) -> Proposed {
        if let Some(held_back) = self.hold_back(&change.plain(), by) {
            return held_back;
        }
        let now = BootClock.unix_now();
        let change = change.with_leader_clock(now.as_secs());
        let packed = match PackedCommand::pack_at(&change, self.directory.level()) {
            Ok(packed) => packed.with_origin(Origin::new(by, now)),
            Err(error) => {
                return Proposed::Forbidden(format!("the change cannot be written: {error}"));
            }
        };
        let within = COMMIT_TIMEOUT + transfer_time(packed.bytes()) * 2;
        match timeout(within, self.raft.client_write(packed)).await {
            Ok(Ok(response)) => Proposed::Done(response.data),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => {
                Proposed::NotLeader {
                    leader: forward.leader_id.map(NodeId).filter(|leader| *leader != self.me),
                }
            }
            Ok(Err(error)) => Proposed::Unknown(error.to_string()),
            Err(_) => Proposed::Unknown(format!(
                "{} is the leader, but no majority stored the change within {within:?}",
                self.name
            )),
        }
    }

    /// The response to a change that this node must not write now.
    fn hold_back(&self, change: &Command, by: &NodeName) -> Option<Proposed> {
        // A sole voter that was replaced still leads by its own log.
        if let Some(removal) = self.peers.removed().borrow().as_ref() {
            return Some(Proposed::Forbidden(removal.naming(&self.name)));
        }
        if self.raft.server_metrics().borrow_watched().state != ServerState::Leader {
            return None;
        }
        if let Some(why) = self.full_disk() {
            let has_successor = self.view.borrow().voters.len() > 1;
            return Some(if has_successor {
                Proposed::NotLeader { leader: None }
            } else {
                Proposed::Forbidden(why)
            });
        }
        let state = self.directory.state();
        if state.level < Level::MIN && !matches!(change, Command::RaiseLevel(_)) {
            // The leader task is about to raise it, and the proposer retries.
            return Some(Proposed::NotLeader { leader: None });
        }
        if ends_leadership(&state, self.me, change) {
            let live = self.live.borrow();
            if !state.directors().any(|node| node.id != self.me && live.contains(&node.name)) {
                return Some(Proposed::Forbidden(format!(
                    "nothing was changed: {} is the leader, and no other director is reachable \
                     to take over; bring one back or add one first",
                    self.name
                )));
            }
            self.successor_wanted.send_replace(SuccessorWanted(Some(BootClock.now())));
            return Some(Proposed::NotLeader { leader: None });
        }
        let requester = match change {
            Command::NodeJoined(joining) if joining.token.is_none() => &joining.name,
            Command::NodeMaintenance { .. } => by,
            _ => return None,
        };
        let is_allowed = state.is_director(requester)
            || self.own_changes.spend(requester.clone(), OWN_CHANGE_COST);
        (!is_allowed).then(|| {
            Proposed::Forbidden(format!(
                "nothing was changed: {requester} has changed its address, zone or maintenance \
                 too often; try again in {} s, or on a director",
                OWN_CHANGE_COST.as_secs()
            ))
        })
    }

    /// Corrects a retry's result when the first attempt may have been committed.
    async fn correct_retry_result(
        &self,
        change: &Command,
        applied: AppliedEntry,
        before: u64,
        until: Instant,
    ) -> AppliedEntry {
        let made = match (change, &applied.result) {
            (Command::Apply { .. } | Command::Edit { .. }, Ok(_)) => true,
            (Command::Apply { rules, .. }, Err(CommandRefusal::Stale { current, .. })) => {
                let mut state = self.state.clone();
                let seen =
                    timeout_at(until, state.wait_for(|state| state.revision >= *current)).await;
                matches!(seen, Ok(Ok(state)) if state.rules == *rules)
            }
            (Command::Edit { edit, .. }, Err(CommandRefusal::Stale { current, .. })) => {
                let mut state = self.state.clone();
                let seen =
                    timeout_at(until, state.wait_for(|state| state.revision >= *current)).await;
                matches!(seen, Ok(Ok(state)) if edit.is_applied_in(&state.rules))
            }
            (Command::Revise(revise), Err(CommandRefusal::Stale { current, .. })) => {
                let mut state = self.state.clone();
                let seen =
                    timeout_at(until, state.wait_for(|state| state.revision >= *current)).await;
                matches!(seen, Ok(Ok(state)) if state.has_made(revise))
            }
            (
                Command::NodeLeft(_) | Command::NodeRemoved(_),
                Err(CommandRefusal::NoSuchNode(_)),
            ) => true,
            (Command::Security(change), Err(CommandRefusal::Security(refusal))) => {
                was_already_made(change, refusal)
            }
            _ => false,
        };
        if made {
            AppliedEntry { changed: applied.revision != before, result: Ok(None), ..applied }
        } else {
            applied
        }
    }

    /// The address of a node in the newest membership, preferring the directory, which learns of
    /// moves first.
    pub fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let node = metrics.membership_config.membership().get_node(&id.0)?;
        Some(self.directory.address_of(id).unwrap_or(node.addr))
    }

    /// Confirms that this node is the leader and has applied everything committed so far (a
    /// linearizable read).
    pub async fn confirm_leadership(&self) -> Result<(), NotLeading> {
        let no_quorum = |why: String| Err(NotLeading::NoQuorum(why));
        if let Some(why) = self.full_disk() {
            return no_quorum(why);
        }
        match timeout(LEADERSHIP_TIMEOUT, self.raft.ensure_linearizable(ReadPolicy::ReadIndex))
            .await
        {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                let leader = forward.leader_id.map(NodeId).filter(|leader| *leader != self.me);
                Err(NotLeading::Other(leader))
            }
            Ok(Err(error)) => no_quorum(error.to_string()),
            Err(_) => no_quorum(format!("{} is the leader, but no majority responds", self.name)),
        }
    }
}
