//! Handles other members' Raft requests. The sender is looked up for every request, so a removal
//! takes effect at once.

use super::state_machine::is_readable;
use crate::{
    allowances::LogAllowances,
    raft::{
        message::{
            FetchState, Propose, Proposed, RaftRequest, RaftResponse, StateResponse, StoredSnapshot,
        },
        node::RaftNode,
        packed_command::PackedCommand,
        permissions::may_propose,
        replacement::RECOVERY_TERMS,
        sender_trust::RaftSender,
        types::{AppendResponse, LogId, TypeConfig, Vote},
    },
    rpc::{HelloRefusal, Method, PeerStatus, RpcRequest, RpcResponse},
};
use lvs_model::{NodeId, NodeRecord};
use lvs_transport::certificate::Certificate;
use openraft::{
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, AppendError},
    storage::Snapshot,
};
use tokio::task::spawn_blocking;

/// The server side of Raft's RPCs.
pub(crate) struct RaftServer {
    node: RaftNode,
    rejection_lines: LogAllowances<NodeId>,
}

impl RaftServer {
    pub fn new(node: RaftNode) -> Self {
        Self { node, rejection_lines: LogAllowances::default() }
    }

    /// Handles a request from member `id`. `status` is the result of looking the sender up.
    ///
    /// Returns `None` for methods that do not belong to Raft.
    pub async fn handle_request(
        &self,
        (id, certificate): (NodeId, &Certificate),
        status: &Result<PeerStatus, HelloRefusal>,
        frame: &RpcRequest,
    ) -> Option<RpcResponse> {
        let result = match frame.method {
            Method::Raft => self.handle_raft_request((id, certificate), status, frame).await,
            Method::Propose | Method::State => match status {
                Ok(status) => self.handle_member_request(status, frame).await,
                Err(refusal) => Err(self.refusal_response(id, refusal.clone())),
            },
            Method::Unused
            | Method::Join
            | Method::Certify
            | Method::Enrol
            | Method::AuthorityKey
            | Method::BulkMessage
            | Method::Machine
            | Method::SwitchOver
            | Method::Locate
            | Method::CheckPath
            | Method::Handover
            | Method::ZeroCounters => return None,
        };
        Some(result.unwrap_or_else(|reply| reply))
    }

    async fn handle_member_request(
        &self,
        status: &PeerStatus,
        frame: &RpcRequest,
    ) -> Result<RpcResponse, RpcResponse> {
        if frame.method == Method::State {
            return Ok(RpcResponse::from_result::<FetchState>(
                self.handle_fetch_state(frame.decode()?).await,
            ));
        }
        let Propose(packed) = frame.decode()?;
        Ok(RpcResponse::from_result::<Propose>(self.propose(status, &packed).await))
    }

    async fn propose(
        &self,
        status: &PeerStatus,
        packed: &PackedCommand,
    ) -> Result<Proposed, String> {
        let PeerStatus::Member { record, director } = status else {
            // The sender has newer entries than this node, so this node is not the leader.
            return Ok(Proposed::NotLeader { leader: None });
        };
        // A member's changes about itself are too short to be compressed.
        let change = (*director || !packed.is_compressed()).then(|| packed.command());
        match change.transpose().map_err(|error| format!("invalid change: {error}"))? {
            Some(change) if may_propose(record, *director, &change) => {
                Ok(self.node.proposer().propose_here(change, &record.name).await)
            }
            change => {
                if self.rejection_lines.is_due(record.id) {
                    tracing::warn!(
                        from = %record.name,
                        change = change.map(|change| change.to_string()),
                        "rejected a proposal that the sender is not permitted to make"
                    );
                }
                Ok(Proposed::Forbidden(forbidden(&self.node, record)))
            }
        }
    }

    async fn handle_raft_request(
        &self,
        (id, certificate): (NodeId, &Certificate),
        status: &Result<PeerStatus, HelloRefusal>,
        frame: &RpcRequest,
    ) -> Result<RpcResponse, RpcResponse> {
        let request: RaftRequest = frame.decode()?;
        match self.raft_refusal((id, certificate), status, &request) {
            None => Ok(RpcResponse::from_result::<RaftRequest>(self.dispatch(request).await)),
            Some(reply) => Err(reply),
        }
    }

    /// The response to a rejected member. A node that learns of its removal stops and deletes its
    /// data, so it is not told while its vote may still be needed.
    pub fn refusal_response(&self, id: NodeId, refusal: HelloRefusal) -> RpcResponse {
        match refusal {
            HelloRefusal::Removed { .. } if still_votes(&self.node, id) => RpcResponse::Failed(
                "this node was removed; it remains a voter until a majority of the others has \
                     committed its removal"
                    .to_owned(),
            ),
            refusal => RpcResponse::Refused(refusal),
        }
    }

    /// Returns the error response if a Raft message must be rejected.
    fn raft_refusal(
        &self,
        (id, certificate): (NodeId, &Certificate),
        status: &Result<PeerStatus, HelloRefusal>,
        request: &RaftRequest,
    ) -> Option<RpcResponse> {
        let node = &self.node;
        let claimed = request.claimed_sender();
        if claimed != id {
            if self.rejection_lines.is_due(id) {
                tracing::warn!(
                    from = %node.directory().label(id),
                    speaks_for = %node.directory().label(claimed),
                    "rejected a raft message sent in another node's name"
                );
            }
            return Some(RpcResponse::Failed(format!(
                "{id} sent a message in the name of {claimed}"
            )));
        }
        if let Err(refusal) = status {
            return Some(self.refusal_response(id, refusal.clone()));
        }
        let directory = node.directory();
        let sender = RaftSender {
            votes: node.votes(id, certificate),
            is_current_leader: is_current_leader(node, id, request),
            may_lead: directory.is_director(certificate, id) || !directory.only_directors_lead(),
            has_recovered: leader_vote(request).is_some_and(|theirs| {
                let own = node.log().vote().map_or(0, |vote| vote.leader_id.term);
                theirs.leader_id.term >= own.saturating_add(RECOVERY_TERMS)
            }),
        };
        let leaderless = node.is_leaderless();
        if sender.is_accepted(leaderless) {
            return None;
        }
        tracing::debug!(from = %id, leaderless, "rejected a raft message: its sender may not lead");
        Some(RpcResponse::Failed(format!("{id} may not lead, as far as {} knows", node.id())))
    }

    async fn dispatch(&self, request: RaftRequest) -> Result<RaftResponse, String> {
        let node = &self.node;
        let raft = self.node.raft();
        let failed = |error: &dyn std::fmt::Display| error.to_string();
        if node.lacks_space() {
            return Err(format!("the disk of {} is full or read-only", node.name()));
        }
        if self.is_conflict(&request) {
            return Err(format!(
                "{} has committed entries that the leader lacks: check whether a disk was restored",
                node.id()
            ));
        }
        match request {
            RaftRequest::Append { request, leader_has_quorum } => {
                node.leader_contact()
                    .record_committed(request.leader_commit.map_or(0, |id| id.index));
                let response = self.append(request).await?;
                if !matches!(response, AppendResponse::HigherVote(_)) {
                    node.leader_contact().record(leader_has_quorum);
                }
                Ok(RaftResponse::Append(response))
            }
            RaftRequest::Vote(mut request) => {
                // A transfer overrides the lease of the leader that this node follows.
                if let Some(from) = &mut request.leadership_transfer_from {
                    *from = raft.metrics().borrow_watched().vote;
                }
                raft.vote(request).await.map(RaftResponse::Vote).map_err(|e| failed(&e))
            }
            RaftRequest::PreVote(request) => {
                raft.pre_vote(request).await.map(RaftResponse::Vote).map_err(|e| failed(&e))
            }
            RaftRequest::Snapshot { vote, leader_has_quorum, meta, data } => {
                if !is_readable(&data) {
                    return Err("the snapshot cannot be decoded: check that both nodes run \
                                compatible versions of lvs-agent"
                        .to_owned());
                }
                node.leader_contact().record(leader_has_quorum);
                let snapshot = Snapshot { meta, snapshot: data };
                raft.install_full_snapshot(vote, snapshot)
                    .await
                    .map(RaftResponse::Snapshot)
                    .map_err(|e| failed(&e))
            }
            RaftRequest::Transfer(request) => raft
                .handle_transfer_leader(request)
                .await
                .map(RaftResponse::Transfer)
                .map_err(|e| failed(&e)),
        }
    }

    async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResponse, String> {
        let result = self.node.raft().append_entries(request).await;
        Ok(match result.map_err(|error| error.to_string())? {
            Ok(_) => AppendResponse::Success,
            Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
        })
    }

    /// True if the sender lacks entries that this node has committed, which only happens after a
    /// disk restore. openraft would truncate them without undoing their effects.
    fn is_conflict(&self, request: &RaftRequest) -> bool {
        let (vote, ids, leader_has_quorum): (_, Vec<LogId>, _) = match request {
            RaftRequest::Append { request, leader_has_quorum } => {
                let entries = request.entries.iter().map(|entry| entry.log_id);
                (
                    request.vote,
                    request.prev_log_id.into_iter().chain(entries).collect(),
                    *leader_has_quorum,
                )
            }
            RaftRequest::Snapshot { vote, meta, leader_has_quorum, .. } => {
                (*vote, meta.last_log_id.into_iter().collect(), *leader_has_quorum)
            }
            RaftRequest::Vote(_) | RaftRequest::PreVote(_) | RaftRequest::Transfer(_) => {
                return false;
            }
        };
        // A deposed leader's log may differ legitimately; openraft rejects it with the higher vote.
        let conflicts = Some(vote) >= self.node.log().vote()
            && ids.iter().any(|id| self.node.log().contradicts_committed(id));
        if conflicts && leader_has_quorum {
            self.node.record_conflict(request.claimed_sender());
        }
        conflicts
    }

    async fn handle_fetch_state(&self, request: FetchState) -> Result<StateResponse, String> {
        let applied = self.node.applied().borrow().clone();
        let term = self.node.raft().metrics().borrow_watched().current_term;
        let meta = applied.meta.clone();
        let revision = applied.state.revision;
        let lacks_entry = request.entry.is_some_and(|entry| !self.node.log().has(&entry));
        let mut response = StateResponse {
            lacks_entry,
            node: self.node.id(),
            term,
            applied: meta.last_log_id,
            revision,
            snapshot: None,
        };
        if request.snapshot {
            let encoded = spawn_blocking(move || applied.encode())
                .await
                .map_err(|error| error.to_string())?;
            response.snapshot =
                Some(StoredSnapshot { meta, data: encoded.map_err(|error| error.to_string())? });
        }
        Ok(response)
    }
}

fn still_votes(node: &RaftNode, id: NodeId) -> bool {
    node.voters().iter().any(|voter| voter.id == id)
}

/// True if the sender is the current leader, in its own term. A leader that loses its vote keeps
/// leading until that is committed.
fn is_current_leader(node: &RaftNode, id: NodeId, request: &RaftRequest) -> bool {
    let Some(vote) = leader_vote(request) else { return false };
    let metrics = node.raft().metrics();
    let metrics = metrics.borrow_watched();
    metrics.current_leader == Some(id.0) && metrics.vote == vote
}

/// The sender's vote, for requests that only leaders send.
fn leader_vote(request: &RaftRequest) -> Option<Vote> {
    match request {
        RaftRequest::Append { request, .. } => Some(request.vote),
        RaftRequest::Snapshot { vote, .. } => Some(*vote),
        RaftRequest::Vote(_) | RaftRequest::PreVote(_) | RaftRequest::Transfer(_) => None,
    }
}

fn forbidden(node: &RaftNode, peer: &NodeRecord) -> String {
    let state = node.published().borrow().state.clone();
    let directors: Vec<String> =
        state.directors().map(|node| node.name.to_string()).take(5).collect();
    format!("{} may not change this: run this on a director ({})", peer.name, directors.join(", "))
}
