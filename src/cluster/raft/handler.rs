//! Handles other members' Raft requests. The sender is looked up for every request, so a removal
//! takes effect at once.

use super::{
    io::state_machine::is_readable,
    message::{FetchState, GetVoters, Propose, Proposed, RaftRequest, RaftResponse, Voters},
    node::RaftNode,
    permissions::may_propose,
    replacement::RECOVERY_TERMS,
    sender_trust::{RaftSender, is_director},
    types::{TypeConfig, Vote},
};
use crate::rpc::{HelloRefusal, Method, PeerStatus, RpcRequest, RpcResponse, VotingPeer};
use lvs_base::clock::{BootClock, Clock};
use lvs_model::{NodeId, NodeRecord, state::Command};
use lvs_transport::certificate::Certificate;
use openraft::{
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
    storage::Snapshot,
};
use tokio::time::sleep;

/// Maximum number of directors listed in a response about the voters.
const MAX_DIRECTORS_LISTED: usize = 64;

impl RaftNode {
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
            Method::Propose | Method::Voters | Method::State => match status {
                Ok(status) => self.handle_member_request(status, frame).await,
                Err(refusal) => Err(self.refusal_response(id, refusal.clone())),
            },
            Method::Join
            | Method::Certify
            | Method::AuthorityKey
            | Method::BulkMessage
            | Method::Machine
            | Method::SwitchOver
            | Method::Locate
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
        if frame.method == Method::Voters {
            let GetVoters = frame.decode()?;
            return Ok(RpcResponse::encode::<GetVoters>(&voters(self)));
        }
        if frame.method == Method::State {
            return Ok(RpcResponse::from_result::<FetchState>(
                self.handle_fetch_state(frame.decode()?).await,
            ));
        }
        let Propose(packed) = frame.decode()?;
        let change = packed
            .command()
            .map_err(|error| RpcResponse::Failed(format!("invalid change: {error}")))?;
        Ok(RpcResponse::encode::<Propose>(&propose(self, status, change).await))
    }

    async fn handle_raft_request(
        &self,
        (id, certificate): (NodeId, &Certificate),
        status: &Result<PeerStatus, HelloRefusal>,
        frame: &RpcRequest,
    ) -> Result<RpcResponse, RpcResponse> {
        let request: RaftRequest = frame.decode()?;
        match raft_refusal(self, (id, certificate), status, &request) {
            None => Ok(RpcResponse::from_result::<RaftRequest>(dispatch_raft(self, request).await)),
            Some(reply) => Err(reply),
        }
    }

    /// The response to a rejected member. A node that learns of its removal stops and deletes its
    /// data, so it is not told while its vote may still be needed.
    pub fn refusal_response(&self, id: NodeId, refusal: HelloRefusal) -> RpcResponse {
        match refusal {
            HelloRefusal::Removed { .. } if self.still_votes(id) => RpcResponse::Failed(format!(
                "{id} was removed; it remains a voter until a majority of the others has committed its removal"
            )),
            refusal => RpcResponse::Refused(refusal),
        }
    }

    /// The voters in the newest membership of this node's log, committed or not.
    pub fn voters(&self) -> Vec<VotingPeer> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voter = |id| {
            membership.get_node(&id).map(|node| VotingPeer {
                id: NodeId(id),
                name: node.name.clone(),
                addr: node.addr,
            })
        };
        membership.voter_ids().filter_map(voter).collect()
    }

    /// True if `id` is a known voter and the certificate has its name.
    pub(super) fn votes(&self, id: NodeId, certificate: &Certificate) -> bool {
        self.voters().iter().any(|voter| voter.matches(id, certificate))
    }

    fn still_votes(&self, id: NodeId) -> bool {
        self.voters().iter().any(|voter| voter.id == id)
    }
}

/// Returns the error response if a Raft message must be rejected.
fn raft_refusal(
    node: &RaftNode,
    (id, certificate): (NodeId, &Certificate),
    status: &Result<PeerStatus, HelloRefusal>,
    request: &RaftRequest,
) -> Option<RpcResponse> {
    let claimed = request.claimed_sender();
    if claimed != id {
        tracing::warn!(from = %id, speaks_for = %claimed, "rejected a raft message sent in another node's name");
        return Some(RpcResponse::Failed(format!("{id} sent a message in the name of {claimed}")));
    }
    let status = match status {
        Ok(status) => status,
        Err(HelloRefusal::Removed { .. })
            if node.still_votes(id) && is_current_leader(node, id, request) =>
        {
            return None;
        }
        Err(refusal) => return Some(node.refusal_response(id, refusal.clone())),
    };
    let sender = RaftSender {
        votes: node.votes(id, certificate),
        is_current_leader: is_current_leader(node, id, request),
        is_director: is_director(status, certificate),
        is_reported_voter: node.reported_voters().contains(id, BootClock.now()),
        has_recovered: leader_vote(request).is_some_and(|theirs| {
            let own = node.log().vote().map_or(0, |vote| vote.leader_id.term);
            theirs.leader_id.term >= own.saturating_add(RECOVERY_TERMS)
        }),
    };
    let leaderless = node.is_leaderless();
    if sender.is_accepted(leaderless) {
        return None;
    }
    tracing::debug!(from = %id, leaderless, "rejected a raft message from a non-voter");
    if leaderless {
        // Other members may know a newer membership. The sender retries while they are asked.
        node.unknown_sender().notify_one();
    }
    Some(RpcResponse::Failed(format!("{id} is not a voter, as far as {} knows", node.id())))
}

/// True if the sender is the current leader, in its own term. A leader that is removed or demoted
/// keeps leading until that is committed or it has handed over; `leave` on a leader or founder
/// depends on this. It cannot be elected again.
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

/// The known voters, and directors that can also be asked.
fn voters(node: &RaftNode) -> Voters {
    let state = node.published().borrow().state.clone();
    let directors = state
        .directors()
        .take(MAX_DIRECTORS_LISTED)
        .map(|record| (record.id, record.addr))
        .collect();
    let metrics = node.raft().metrics();
    let voters =
        metrics.borrow_watched().membership_config.membership().voter_ids().map(NodeId).collect();
    Voters { voters, directors }
}

async fn propose(node: &RaftNode, status: &PeerStatus, change: Command) -> Proposed {
    let PeerStatus::Member { record, director } = status else {
        // The sender has newer entries than this node, so this node is not the leader.
        return Proposed::NotLeader { leader: None };
    };
    if may_propose(record, *director, &change) {
        return node.propose_here(change, &record.name).await;
    }
    tracing::warn!(from = %record.name, %change, "rejected a proposal that the sender is not permitted to make");
    Proposed::Forbidden(forbidden(node, record))
}

fn forbidden(node: &RaftNode, peer: &NodeRecord) -> String {
    let state = node.published().borrow().state.clone();
    let directors: Vec<String> =
        state.directors().map(|node| node.name.to_string()).take(5).collect();
    format!("{} may not change this: run this on a director ({})", peer.name, directors.join(", "))
}

async fn dispatch_raft(node: &RaftNode, request: RaftRequest) -> Result<RaftResponse, String> {
    let raft = node.raft();
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    if node.is_conflict(&request) {
        return Err(format!(
            "{} has committed entries that the leader lacks: check whether a disk was restored",
            node.id()
        ));
    }
    match request {
        RaftRequest::Append { request, is_backed } => {
            let response = append(node, request).await?;
            if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                node.leader_contact().record(is_backed);
            }
            Ok(RaftResponse::Append(response))
        }
        RaftRequest::Vote(request) => {
            raft.vote(request).await.map(RaftResponse::Vote).map_err(|e| failed(&e))
        }
        RaftRequest::PreVote(request) => {
            raft.pre_vote(request).await.map(RaftResponse::Vote).map_err(|e| failed(&e))
        }
        RaftRequest::Snapshot { vote, is_backed, meta, data } => {
            if !is_readable(&data) {
                return Err("the snapshot cannot be decoded: check that both nodes run compatible versions of lvs-agent".to_owned());
            }
            node.leader_contact().record(is_backed);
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

/// Passes entries or a heartbeat to openraft, which responds only once all earlier entries are on
/// disk. On a slow disk the leader would see a timeout. A heartbeat that claims nothing beyond what
/// this node has already acknowledged to the same leader is therefore answered after a short wait.
async fn append(
    node: &RaftNode,
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendEntriesResponse<TypeConfig>, String> {
    let (vote, is_heartbeat) = (request.vote, request.entries.is_empty());
    let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
    let acknowledged = || node.acknowledged().filter(|(to, _)| *to == vote).map(|(_, id)| id);
    let is_nothing_new = async {
        sleep(node.timing().pause).await;
        is_heartbeat && last <= acknowledged() && node.log().vote() == Some(vote)
    };
    let response = tokio::select! {
        // Both arms are cancel-safe: openraft already has the request, and only its response is
        // dropped.
        response = node.raft().append_entries(request) => response.map_err(|error| error.to_string())?,
        true = is_nothing_new => AppendEntriesResponse::Success,
    };
    if let (AppendEntriesResponse::Success, Some(last)) = (&response, last.max(acknowledged())) {
        *node.acknowledged() = Some((vote, last));
    }
    Ok(response)
}
