//! openraft's network implementation, on top of the RPC pool. openraft believes every response, so
//! they are checked here.

use super::{directors_first::DirectorsFirst, log_store::LogStore};
use crate::{
    allowances::{Allowances, LogAllowances},
    io::BootClock,
    raft::{
        higher_term::HigherTermLimiter,
        message::{RaftRequest, RaftResponse},
        quorum_flag::QuorumFlag,
        recipients::Recipients,
        timing::RaftTiming,
        types::{AppendResponse, RaftMember, TypeConfig, Vote, level_of},
    },
    rpc::{CallError, Directory, Peers},
};
use lvs_base::clock::Clock;
use lvs_model::{NodeId, packed};
use openraft::{
    OptionalSend,
    alias::SnapshotOf,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use std::{future::Future, net::SocketAddr, time::Duration};
use tokio::time::sleep;

type Failed = RPCError<TypeConfig>;

/// A follower that claims to lack entries makes the leader send them again. Catching up takes a few
/// dozen such responses and one snapshot; more are served at one per cost.
const RESEND_BURST: Duration = Duration::from_secs(30);
const CONFLICT_COST: Duration = Duration::from_millis(200);
const SNAPSHOT_COST: Duration = Duration::from_secs(2);

/// The factory for openraft's clients. Clones share state.
#[derive(Clone)]
pub struct RaftNetwork {
    peers: Peers,
    /// Knows the voters. `None` while founding, when there are no peers.
    directory: Option<Directory>,
    /// Bounds how long a peer may take to respond.
    timing: RaftTiming,
    recipients: Recipients,
    quorum_flag: QuorumFlag,
    higher_terms: HigherTermLimiter,
    higher_term_lines: LogAllowances<NodeId>,
    resends: Allowances<NodeId>,
    directors_first: DirectorsFirst,
}

impl RaftNetwork {
    pub fn new(
        peers: Peers,
        directory: Option<Directory>,
        timing: RaftTiming,
        recipients: Recipients,
        log: LogStore,
    ) -> Self {
        Self {
            peers,
            directory,
            timing,
            recipients,
            quorum_flag: QuorumFlag::default(),
            higher_terms: HigherTermLimiter::new(timing),
            higher_term_lines: LogAllowances::default(),
            resends: Allowances::new(RESEND_BURST),
            directors_first: DirectorsFirst::new(log, timing.heartbeat),
        }
    }

    /// The quorum flag that its messages carry.
    pub fn quorum_flag(&self) -> QuorumFlag {
        self.quorum_flag.clone()
    }
}

/// openraft's client for one peer.
pub struct RaftClient {
    network: RaftNetwork,
    to: NodeId,
    addr: SocketAddr,
    sends_heartbeats: bool,
}

/// A peer's part in elections.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ElectionRole {
    Electable,
    OnlyVotes,
    Learner,
}

impl RaftNetworkFactory<TypeConfig> for RaftNetwork {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, node: &RaftMember) -> RaftClient {
        let network = self.clone();
        let to = NodeId(target);
        RaftClient { network, to, addr: node.addr, sends_heartbeats: false }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &RaftMember) -> RaftClient {
        RaftClient { sends_heartbeats: true, ..self.new_client(target, node).await }
    }
}

impl RaftClient {
    async fn call(
        &self,
        request: RaftRequest,
        within: Duration,
    ) -> Result<RaftResponse, Unreachable<TypeConfig>> {
        // openraft keeps this client when the node's address in the membership changes.
        let peers = &self.network.peers;
        let addr = peers.address_of(self.to).unwrap_or(self.addr);
        // A timeout closes the connections to that peer. openraft's own limits are shorter than a
        // slow disk or a slow network needs, and it still counts a late response.
        let within = within.max(self.network.timing.election_max);
        match peers.call(Some(self.to), addr, &request, within).await {
            Ok(response) => Ok(response),
            Err(CallError::Failed { reason: why, .. }) => Err(Unreachable::from_string(why)),
            Err(error) => Err(Unreachable::new(&error)),
        }
    }

    fn standing(&self) -> ElectionRole {
        match &self.network.directory {
            Some(directory) if !directory.is_voter(self.to) => ElectionRole::Learner,
            Some(directory) if !directory.may_lead(self.to) => ElectionRole::OnlyVotes,
            Some(_) | None => ElectionRole::Electable,
        }
    }

    /// Filters a higher vote in a response: always accepted from a node that could lead, and rate
    /// limited from others.
    fn filter_higher_vote(
        &self,
        theirs: Vote,
        ours: &Vote,
        has_quorum: bool,
    ) -> Result<Vote, Unreachable<TypeConfig>> {
        // After a disk restore, the higher vote may be this node's own. openraft would not step
        // down for that.
        let is_own = theirs.leader_id.node_id == ours.leader_id.node_id;
        let theirs = if is_own { Vote::new(theirs.leader_id.term, 0) } else { theirs };
        if self.standing() == ElectionRole::Electable {
            return Ok(theirs);
        }
        let RaftNetwork { higher_terms, higher_term_lines, directory, .. } = &self.network;
        // The other node of a pair may have led until a moment ago, and must not wait for minutes.
        let is_partner = directory.as_ref().is_some_and(|directory| {
            let state = directory.state();
            state.node_by_id(self.to).is_some_and(|node| state.partner_of(&node.name).is_some())
        });
        let can_wait = has_quorum && !is_partner;
        let accepted = higher_terms.accept((self.to, &theirs), ours, can_wait, BootClock.now());
        if theirs.leader_id > ours.leader_id && higher_term_lines.is_due(self.to) {
            tracing::warn!(
                node = directory.as_ref().map(|directory| directory.label(self.to)),
                term = theirs.leader_id.term,
                believed = accepted.is_some(),
                "a node that cannot lead responded with a higher term"
            );
        }
        accepted.ok_or_else(|| Unreachable::from_string(format!("{} refused", self.to)))
    }

    fn unexpected(&self) -> Unreachable<TypeConfig> {
        Unreachable::from_string(format!("{} sent the wrong kind of response", self.addr))
    }

    async fn pace_resend(&self, cost: Duration) {
        while self.standing() != ElectionRole::Electable
            && !self.network.resends.spend(self.to, cost)
        {
            sleep(cost).await;
        }
    }

    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        let ours = request.vote;
        let request = if is_pre_vote { RaftRequest::PreVote } else { RaftRequest::Vote }(request);
        let RaftResponse::Vote(response) = self.call(request, option.hard_ttl()).await? else {
            return Err(self.unexpected().into());
        };
        let is_grant = response.vote_granted && (is_pre_vote || response.vote == ours);
        if is_grant || self.standing() == ElectionRole::Electable {
            return Ok(response);
        }
        // openraft adopts the vote in a refusal and abandons the election, even one that it would
        // win without this voter.
        Ok(VoteResponse::new(self.filter_higher_vote(response.vote, &ours, false)?, None, false))
    }
}

impl RaftNetworkV2<TypeConfig> for RaftClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, Failed> {
        let RaftNetwork { peers, recipients, quorum_flag, directors_first, .. } = &self.network;
        if self.sends_heartbeats && !recipients.contains(self.to) {
            // Return an error, because openraft would count success as an acknowledgement.
            return Err(Unreachable::from_string("this heartbeat is only for voters").into());
        }
        let ours = request.vote;
        let previous = request.prev_log_id;
        let standing = self.standing();
        let last = request.entries.last().map(|entry| entry.log_id);
        if let Some(last) = last.filter(|_| standing == ElectionRole::OnlyVotes) {
            directors_first.wait_for(last).await;
        }
        peers.require_level(request.entries.iter().map(level_of).max().unwrap_or_default());
        let request = RaftRequest::Append { request, leader_has_quorum: quorum_flag.get() };
        let response = self.call(request, option.hard_ttl()).await;
        match response {
            Ok(RaftResponse::Append(AppendResponse::Success))
                if standing == ElectionRole::Electable =>
            {
                directors_first.record_success(self.to, last.or(previous));
            }
            _ => directors_first.record_failure(self.to),
        }
        let RaftResponse::Append(response) = response? else {
            return Err(self.unexpected().into());
        };
        match (response, previous) {
            (AppendResponse::Success, _) => Ok(Ok(last.or(previous))),
            (AppendResponse::HigherVote(theirs), _) => Ok(Err(AppendError::HigherVote(
                self.filter_higher_vote(theirs, &ours, quorum_flag.get())?,
            ))),
            (AppendResponse::Conflict, Some(log_id)) => {
                self.pace_resend(CONFLICT_COST).await;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            // No honest node sends these.
            (AppendResponse::Conflict | AppendResponse::PartialSuccess(_), _) => {
                Err(self.unexpected().into())
            }
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        self.request_vote(request, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        self.request_vote(request, true, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Vec<u8>>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let leader_has_quorum = self.network.quorum_flag.get();
        self.network.peers.require_level(packed::level_of(&snapshot.snapshot));
        let request = RaftRequest::Snapshot {
            vote,
            leader_has_quorum,
            meta: snapshot.meta,
            data: snapshot.snapshot,
        };
        let sent = async {
            self.pace_resend(SNAPSHOT_COST).await;
            self.call(request, option.hard_ttl()).await
        };
        tokio::select! {
            // Cancel-safe: dropping a call drops its connection.
            reply = sent => match reply.map_err(StreamingError::Unreachable)? {
                RaftResponse::Snapshot(response) if response.vote > vote => {
                    let later = self.filter_higher_vote(response.vote, &vote, leader_has_quorum);
                    later.map(SnapshotResponse::new).map_err(StreamingError::Unreachable)
                }
                RaftResponse::Snapshot(response) => Ok(response),
                _ => Err(StreamingError::Unreachable(self.unexpected())),
            },
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Failed> {
        match self.call(RaftRequest::Transfer(request), option.hard_ttl()).await? {
            RaftResponse::Transfer(response) => Ok(response),
            _ => Err(self.unexpected().into()),
        }
    }
}
