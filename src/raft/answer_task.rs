//! Answers other members' questions to Raft. The sender is looked up again at every question, so a removed node is refused at its next one.

use super::{
    io::state_machine::is_readable,
    message::{FetchState, Propose, Proposed, RaftAnswer, RaftRequest, Voters, WhoVotes},
    permissions::may_propose,
    replacement::RECOVERY_TERMS,
    task::RaftNode,
    types::{TypeConfig, Vote},
    vouching::{RaftSender, directs},
};
use crate::{
    clock::{BootClock, Clock},
    link::certificate::Certificate,
    model::{NodeId, NodeRecord},
    peers::{AnswerFrame, HelloRefusal, PeerStatus, QuestionFrame, Topic, VotingPeer},
    rules::Command,
};
use openraft::{
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
    storage::Snapshot,
};
use tokio::time::sleep;

/// Directors that are named in an answer to `WhoVotes`.
const DIRECTORS_NAMED: usize = 64;

impl RaftNode {
    /// Answers the member `id` with this certificate. `status`: what it is to this node, or why it is refused.
    ///
    /// `None`: the question is not of one of Raft's topics.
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
        let change = packed.command().map_err(|error| AnswerFrame::Failed(format!("the change is not understood: {error}")))?;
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

    /// The reply to a member that is refused. A member that learns of its removal stops and deletes its data, so it is not told while its vote may
    /// still be needed.
    pub fn refused(&self, id: NodeId, refusal: HelloRefusal) -> AnswerFrame {
        match refusal {
            HelloRefusal::Removed { .. } if self.still_votes(id) => AnswerFrame::Failed(format!(
                "{id} was removed; it votes until a majority of the others has committed its removal"
            )),
            refusal => AnswerFrame::Refused(refusal),
        }
    }

    /// The voters of the newest membership in this node's log, committed or not.
    pub fn voters(&self) -> Vec<VotingPeer> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voter =
            |id| membership.get_node(&id).map(|node| VotingPeer { id: NodeId(id), name: node.name.clone(), addr: node.addr });
        membership.voter_ids().filter_map(voter).collect()
    }

    /// Whether `id` votes as far as this node knows, and `certificate`, which may name no number, is of the same name.
    pub(super) fn votes(&self, id: NodeId, certificate: &Certificate) -> bool {
        self.voters().iter().any(|voter| voter.is(id, certificate))
    }

    fn still_votes(&self, id: NodeId) -> bool {
        self.voters().iter().any(|voter| voter.id == id)
    }
}

/// The reason for which a Raft message is refused, if there is one.
fn raft_refusal(
    node: &RaftNode,
    (id, certificate): (NodeId, &Certificate),
    status: &Result<PeerStatus, HelloRefusal>,
    request: &RaftRequest,
) -> Option<AnswerFrame> {
    let speaks_for = request.speaks_for();
    if speaks_for != id {
        tracing::warn!(from = %id, %speaks_for, "raft message for another node refused");
        return Some(AnswerFrame::Failed(format!("{id} speaks for {speaks_for}")));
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
    tracing::debug!(from = %id, leaderless, "raft message of a node that does not vote refused");
    if leaderless {
        // Other members may know more: until they have answered, the sender tries again.
        node.doubts().notify_one();
    }
    Some(AnswerFrame::Failed(format!("{id} does not vote, as far as {} knows", node.id())))
}

/// A leader that is removed, or gives its vote away, keeps leading until the voters have committed that, or until no successor can take over in
/// order: `leave` on a leader needs that, and on a founder. It leads only in the term that it was elected for, and is not elected again.
fn leads_on(node: &RaftNode, id: NodeId, request: &RaftRequest) -> bool {
    let Some(vote) = leader_vote(request) else { return false };
    let metrics = node.raft().metrics();
    let metrics = metrics.borrow_watched();
    metrics.current_leader == Some(id.0) && metrics.vote == vote
}

/// The sender's vote, if the request is one that only leaders send.
fn leader_vote(request: &RaftRequest) -> Option<Vote> {
    match request {
        RaftRequest::Append { request, .. } => Some(request.vote),
        RaftRequest::Snapshot { vote, .. } => Some(*vote),
        RaftRequest::Vote(_) | RaftRequest::PreVote(_) | RaftRequest::Transfer(_) => None,
    }
}

/// The voters that this node knows, and directors to ask besides.
fn voters(node: &RaftNode) -> Voters {
    let state = node.published().borrow().state.clone();
    let directors = state.directors().take(DIRECTORS_NAMED).map(|record| (record.id, record.addr)).collect();
    let metrics = node.raft().metrics();
    let voters = metrics.borrow_watched().membership_config.membership().voter_ids().map(NodeId).collect();
    Voters { voters, directors }
}

async fn propose(node: &RaftNode, status: &PeerStatus, change: Command) -> Proposed {
    let PeerStatus::Member { record, director } = status else {
        // The sender knows later entries than this node, so this node does not lead.
        return Proposed::NotLeader { leader: None };
    };
    if may_propose(record, *director, &change) {
        return node.propose_here(change, &record.name).await;
    }
    tracing::warn!(from = %record.name, %change, "proposal refused: not the sender's to make");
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
        return Err(format!("{} has committed entries that the leader lacks: was a disk restored?", node.id()));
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
                return Err("the snapshot is not understood: is another version of lvs-agent installed here?".to_owned());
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

/// Gives entries or a heartbeat to openraft, which answers only when all earlier entries are on
/// disk. On a slow disk the leader would take that for silence. So a heartbeat that claims nothing
/// beyond what this node has acknowledged to the same leader waits only briefly.
async fn append(node: &RaftNode, request: AppendEntriesRequest<TypeConfig>) -> Result<AppendEntriesResponse<TypeConfig>, String> {
    let (vote, is_heartbeat) = (request.vote, request.entries.is_empty());
    let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
    let acknowledged = || node.acknowledged().filter(|(to, _)| *to == vote).map(|(_, id)| id);
    let is_nothing_new = async {
        sleep(node.timing().pause).await;
        is_heartbeat && last <= acknowledged() && node.log().vote() == Some(vote)
    };
    let response = tokio::select! {
        // Cancel-safe, both: openraft has the request by then, and only its response is dropped.
        response = node.raft().append_entries(request) => response.map_err(|error| error.to_string())?,
        true = is_nothing_new => AppendEntriesResponse::Success,
    };
    if let (AppendEntriesResponse::Success, Some(last)) = (&response, last.max(acknowledged())) {
        *node.acknowledged() = Some((vote, last));
    }
    Ok(response)
}
