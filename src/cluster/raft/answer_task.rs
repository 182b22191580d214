//! Handles other members' Raft requests. The sender is looked up for every request, so a removal
//! takes effect at once.

use super::{
    io::state_machine::is_readable,
    message::{FetchState, Propose, Proposed, RaftAnswer, RaftRequest, Voters, WhoVotes},
    permissions::may_propose,
    replacement::RECOVERY_TERMS,
    task::RaftNode,
    types::{TypeConfig, Vote},
    vouching::{RaftSender, directs},
};
use lvs_base::clock::{BootClock, Clock};
use lvs_transport::certificate::Certificate;
use lvs_model::{NodeId, NodeRecord, state::Command};
use crate::rpc::{AnswerFrame, HelloRefusal, PeerStatus, QuestionFrame, Topic, VotingPeer};
use openraft::{
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
    storage::Snapshot,
};
use tokio::time::sleep;

/// Maximum number of directors listed in a response about the voters.
const DIRECTORS_NAMED: usize = 64;

impl RaftNode {
    /// Handles a request from member `id`. `status` is the result of looking the sender up.
    ///
    /// Returns `None` for methods that do not belong to Raft.
    pub async fn answer(
        &self,
        (id, certificate): (NodeId, &Certificate),
        status: &Result<PeerStatus, HelloRefusal>,
        question: &QuestionFrame,
    ) -> Option<AnswerFrame> {
        let read = match question.topic {
            Topic::Raft => self.answer_raft((id, certificate), status, question).await,
            Topic::Propose | Topic::Voters | Topic::State => match status {
                Ok(status) => self.answer_member(status, question).await,
                Err(refusal) => Err(self.refused(id, refusal.clone())),
            },
            Topic::Join
            | Topic::Certify
            | Topic::AuthorityKey
            | Topic::Parcel
            | Topic::Machine
            | Topic::SwitchOver
            | Topic::Locate
            | Topic::Handover
            | Topic::ZeroCounters => return None,
        };
        Some(read.unwrap_or_else(|reply| reply))
    }

    async fn answer_member(&self, status: &PeerStatus, question: &QuestionFrame) -> Result<AnswerFrame, AnswerFrame> {
        if question.topic == Topic::Voters {
            let WhoVotes = question.read()?;
            return Ok(AnswerFrame::to::<WhoVotes>(&voters(self)));
        }
        if question.topic == Topic::State {
            return Ok(AnswerFrame::of::<FetchState>(self.answer_state(question.read()?).await));
        }
        let Propose(packed) = question.read()?;
        let change = packed.command().map_err(|error| AnswerFrame::Failed(format!("invalid change: {error}")))?;
        Ok(AnswerFrame::to::<Propose>(&propose(self, status, change).await))
    }

    async fn answer_raft(
        &self,
        (id, certificate): (NodeId, &Certificate),
        status: &Result<PeerStatus, HelloRefusal>,
        question: &QuestionFrame,
    ) -> Result<AnswerFrame, AnswerFrame> {
        let request: RaftRequest = question.read()?;
        match raft_refusal(self, (id, certificate), status, &request) {
            None => Ok(AnswerFrame::of::<RaftRequest>(answer_raft(self, request).await)),
            Some(reply) => Err(reply),
        }
    }

    /// The response to a rejected member. A node that learns of its removal stops and deletes its
    /// data, so it is not told while its vote may still be needed.
    pub fn refused(&self, id: NodeId, refusal: HelloRefusal) -> AnswerFrame {
        match refusal {
            HelloRefusal::Removed { .. } if self.still_votes(id) => AnswerFrame::Failed(format!(
                "{id} was removed; it remains a voter until a majority of the others has committed its removal"
            )),
            refusal => AnswerFrame::Refused(refusal),
        }
    }

    /// The voters in the newest membership of this node's log, committed or not.
    pub fn voters(&self) -> Vec<VotingPeer> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voter =
            |id| membership.get_node(&id).map(|node| VotingPeer { id: NodeId(id), name: node.name.clone(), addr: node.addr });
        membership.voter_ids().filter_map(voter).collect()
    }

    /// True if `id` is a known voter and the certificate has its name.
    pub(super) fn votes(&self, id: NodeId, certificate: &Certificate) -> bool {
        self.voters().iter().any(|voter| voter.is(id, certificate))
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
) -> Option<AnswerFrame> {
    let speaks_for = request.speaks_for();
    if speaks_for != id {
        tracing::warn!(from = %id, %speaks_for, "rejected a raft message sent in another node's name");
        return Some(AnswerFrame::Failed(format!("{id} sent a message in the name of {speaks_for}")));
    }
    let status = match status {
        Ok(status) => status,
        Err(HelloRefusal::Removed { .. }) if node.still_votes(id) && leads_on(node, id, request) => return None,
        Err(refusal) => return Some(node.refused(id, refusal.clone())),
    };
    let sender = RaftSender {
        votes: node.votes(id, certificate),
        leads_on: leads_on(node, id, request),
        directs: directs(status, certificate),
        is_vouched_for: node.vouched().has(id, BootClock.now()),
        has_recovered: leader_vote(request).is_some_and(|theirs| {
            let own = node.log().vote().map_or(0, |vote| vote.leader_id.term);
            theirs.leader_id.term >= own.saturating_add(RECOVERY_TERMS)
        }),
    };
    let leaderless = node.is_leaderless();
    if sender.is_heard(leaderless) {
        return None;
    }
    tracing::debug!(from = %id, leaderless, "rejected a raft message from a non-voter");
    if leaderless {
        // Other members may know a newer membership. The sender retries while they are asked.
        node.doubts().notify_one();
    }
    Some(AnswerFrame::Failed(format!("{id} is not a voter, as far as {} knows", node.id())))
}

/// True if the sender is the current leader, in its own term. A leader that is removed or demoted
/// keeps leading until that is committed or it has handed over; `leave` on a leader or founder
/// depends on this. It cannot be elected again.
fn leads_on(node: &RaftNode, id: NodeId, request: &RaftRequest) -> bool {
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
    let directors = state.directors().take(DIRECTORS_NAMED).map(|record| (record.id, record.addr)).collect();
    let metrics = node.raft().metrics();
    let voters = metrics.borrow_watched().membership_config.membership().voter_ids().map(NodeId).collect();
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
    let directors: Vec<String> = state.directors().map(|node| node.name.to_string()).take(5).collect();
    format!("{} may not change this: run this on a director ({})", peer.name, directors.join(", "))
}

async fn answer_raft(node: &RaftNode, request: RaftRequest) -> Result<RaftAnswer, String> {
    let raft = node.raft();
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    if node.is_conflict(&request) {
        return Err(format!("{} has committed entries that the leader lacks: check whether a disk was restored", node.id()));
    }
    match request {
        RaftRequest::Append { request, is_backed } => {
            let response = append(node, request).await?;
            if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                node.leader_contact().now(is_backed);
            }
            Ok(RaftAnswer::Append(response))
        }
        RaftRequest::Vote(request) => raft.vote(request).await.map(RaftAnswer::Vote).map_err(|e| failed(&e)),
        RaftRequest::PreVote(request) => raft.pre_vote(request).await.map(RaftAnswer::Vote).map_err(|e| failed(&e)),
        RaftRequest::Snapshot { vote, is_backed, meta, data } => {
            if !is_readable(&data) {
                return Err("the snapshot cannot be decoded: check that both nodes run compatible versions of lvs-agent".to_owned());
            }
            node.leader_contact().now(is_backed);
            let snapshot = Snapshot { meta, snapshot: data };
            raft.install_full_snapshot(vote, snapshot).await.map(RaftAnswer::Snapshot).map_err(|e| failed(&e))
        }
        RaftRequest::Transfer(request) => {
            raft.handle_transfer_leader(request).await.map(RaftAnswer::Transfer).map_err(|e| failed(&e))
        }
    }
}

/// Passes entries or a heartbeat to openraft, which responds only once all earlier entries are on
/// disk. On a slow disk the leader would see a timeout. A heartbeat that claims nothing beyond what
/// this node has already acknowledged to the same leader is therefore answered after a short wait.
async fn append(node: &RaftNode, request: AppendEntriesRequest<TypeConfig>) -> Result<AppendEntriesResponse<TypeConfig>, String> {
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
