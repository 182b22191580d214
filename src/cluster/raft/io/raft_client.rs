//! openraft's network implementation, on top of the RPC pool.

use crate::{
    raft::{
        higher_term::HigherTermLimiter,
        message::{RaftRequest, RaftResponse},
        quorum_flag::QuorumFlag,
        recipients::Recipients,
        timing::RaftTiming,
        types::{RaftMember, TypeConfig, Vote, level_of},
    },
    rpc::{CallError, Directory, Peers},
};
use lvs_base::clock::{BootClock, Clock};
use lvs_model::{NodeId, packed};
use openraft::{
    OptionalSend,
    alias::SnapshotOf,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use std::{
    future::Future,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

type Failed = RPCError<TypeConfig>;

/// The factory for openraft's clients.
#[derive(Clone)]
pub struct RaftNetwork {
    peers: Peers,
    /// Knows the voters. `None` while founding, when there are no peers.
    directory: Option<Directory>,
    /// Bounds how long a follower may take to store entries.
    timing: RaftTiming,
    recipients: Recipients,
    quorum_flag: QuorumFlag,
    higher_terms: Arc<Mutex<HigherTermLimiter>>,
}

impl RaftNetwork {
    pub fn new(
        peers: Peers,
        directory: Option<Directory>,
        timing: RaftTiming,
        recipients: Recipients,
    ) -> Self {
        Self {
            peers,
            directory,
            timing,
            recipients,
            quorum_flag: QuorumFlag::default(),
            higher_terms: Arc::default(),
        }
    }

    /// The quorum flag that its messages carry.
    pub fn quorum_flag(&self) -> QuorumFlag {
        self.quorum_flag.clone()
    }
}

/// openraft's client for one peer.
pub struct RaftClient {
    peers: Peers,
    directory: Option<Directory>,
    to: NodeId,
    addr: SocketAddr,
    append_timeout: Duration,
    /// Set only for heartbeat clients.
    recipients: Option<Recipients>,
    quorum_flag: QuorumFlag,
    higher_terms: Arc<Mutex<HigherTermLimiter>>,
}

impl RaftNetworkFactory<TypeConfig> for RaftNetwork {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, node: &RaftMember) -> RaftClient {
        RaftClient {
            peers: self.peers.clone(),
            directory: self.directory.clone(),
            to: NodeId(target),
            addr: node.addr,
            append_timeout: self.timing.election_min,
            recipients: None,
            quorum_flag: self.quorum_flag.clone(),
            higher_terms: self.higher_terms.clone(),
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &RaftMember) -> RaftClient {
        RaftClient {
            recipients: Some(self.recipients.clone()),
            ..self.new_client(target, node).await
        }
    }
}

impl RaftClient {
    async fn call(
        &self,
        request: RaftRequest,
        within: Duration,
    ) -> Result<RaftResponse, Unreachable<TypeConfig>> {
        // openraft keeps this client when the node's address in the membership changes.
        let addr = self.peers.address_of(self.to).unwrap_or(self.addr);
        match self.peers.call(Some(self.to), addr, &request, within).await {
            Ok(response) => Ok(response),
            Err(CallError::Failed { reason: why, .. }) => Err(Unreachable::from_string(why)),
            Err(error) => Err(Unreachable::new(&error)),
        }
    }

    /// Filters a higher vote in a response: always accepted from a voter, rate limited from others.
    fn filter_higher_vote(
        &self,
        theirs: Vote,
        ours: &Vote,
    ) -> Result<Vote, Unreachable<TypeConfig>> {
        // After a disk restore, the higher vote may be this node's own. openraft would not step
        // down for that.
        let is_own = theirs.leader_id.node_id == ours.leader_id.node_id;
        let theirs = if is_own { Vote::new(theirs.leader_id.term, 0) } else { theirs };
        if self.directory.as_ref().is_none_or(|directory| directory.is_voter(self.to)) {
            return Ok(theirs);
        }
        let mut higher_terms = self.higher_terms.lock().expect("the lock is not poisoned");
        let accepted = higher_terms.accept(&theirs, ours, BootClock.now());
        tracing::warn!(
            node = %self.to,
            term = theirs.leader_id.term,
            believed = accepted.is_some(),
            "a non-voter responded with a higher term"
        );
        accepted.ok_or_else(|| {
            Unreachable::from_string(format!(
                "{} is not a voter and responded with a higher term",
                self.to
            ))
        })
    }

    fn unexpected(&self) -> Unreachable<TypeConfig> {
        Unreachable::from_string(format!("{} sent the wrong kind of response", self.addr))
    }

    async fn request_vote(
        &self,
        request: RaftRequest,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        match self.call(request, option.hard_ttl()).await? {
            RaftResponse::Vote(response) => Ok(response),
            _ => Err(self.unexpected().into()),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for RaftClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, Failed> {
        if self.recipients.as_ref().is_some_and(|recipients| !recipients.contains(self.to)) {
            // Return an error, because openraft would count success as an acknowledgement.
            return Err(Unreachable::from_string("this heartbeat is only for voters").into());
        }
        // openraft allows one heartbeat interval, which a slow disk exceeds for every entry. It
        // enforces the timeout of heartbeats itself.
        let within = option.hard_ttl().max(self.append_timeout);
        let ours = request.vote;
        self.peers.require_level(request.entries.iter().map(level_of).max().unwrap_or_default());
        match self
            .call(
                RaftRequest::Append { request, leader_has_quorum: self.quorum_flag.get() },
                within,
            )
            .await?
        {
            RaftResponse::Append(AppendEntriesResponse::HigherVote(theirs)) => {
                Ok(AppendEntriesResponse::HigherVote(self.filter_higher_vote(theirs, &ours)?))
            }
            RaftResponse::Append(response) => Ok(response),
            _ => Err(self.unexpected().into()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        self.request_vote(RaftRequest::Vote(request), &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        self.request_vote(RaftRequest::PreVote(request), &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Vec<u8>>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let leader_has_quorum = self.quorum_flag.get();
        self.peers.require_level(packed::level_of(&snapshot.snapshot));
        let request = RaftRequest::Snapshot {
            vote,
            leader_has_quorum,
            meta: snapshot.meta,
            data: snapshot.snapshot,
        };
        tokio::select! {
            // Cancel-safe: dropping a call drops its connection.
            reply = self.call(request, option.hard_ttl()) => match reply.map_err(StreamingError::Unreachable)? {
                RaftResponse::Snapshot(response) if response.vote > vote => {
                    let later = self.filter_higher_vote(response.vote, &vote).map_err(StreamingError::Unreachable)?;
                    Ok(SnapshotResponse::new(later))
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
