//! Compares this node's replica with other members', and fetches theirs.

use super::RaftNode;
use crate::{
    raft::{
        io::{
            disk::{LogOwner, StoredSnapshot},
            state_machine::{self, AppliedState},
            store_error::StoreError,
        },
        message::{FetchState, RaftRequest, StateResponse},
        replacement::{RECOVERY_TERMS, Replacement},
        sender_trust::is_director,
        types::LogId,
    },
    rpc::CallError,
};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_model::{NodeId, state::ClusterState};
use openraft::async_runtime::WatchReceiver;
use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};
use tokio::{sync::watch, task::spawn_blocking};

/// Timeout for fetching a snapshot.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// A director that has applied entries missing from this node's log.
#[derive(Clone, Copy, Debug)]
pub struct NewerReplica {
    pub id: NodeId,
    pub addr: SocketAddr,
    /// The revision of its cluster configuration.
    pub revision: u64,
    /// The cluster was recovered after this node's last entry.
    pub is_recovered: bool,
}

/// Another member's applied state.
#[derive(Debug)]
pub struct FetchedState {
    /// Index of the last applied entry.
    pub index: u64,
    pub state: ClusterState,
    /// The same state as a replacement for this node's log.
    pub replacement: Replacement,
}

impl RaftNode {
    /// The state with its log position.
    pub fn applied(&self) -> watch::Receiver<Arc<AppliedState>> {
        self.inner.applied.clone()
    }

    /// The log's commit latency, if the disk is slow.
    pub fn slow_disk(&self) -> Option<Duration> {
        self.log().slow_commits()
    }

    /// The last leader whose log contradicted what this node has committed, and when.
    pub fn last_conflict(&self) -> Option<(NodeId, BootInstant)> {
        *self.inner.conflict.lock().expect("the lock is not poisoned")
    }

    /// True if the sender lacks entries that this node has committed, which only happens after a
    /// disk restore. openraft would truncate them without undoing their effects.
    pub(in crate::raft) fn is_conflict(&self, request: &RaftRequest) -> bool {
        let (vote, ids, is_backed): (_, Vec<LogId>, _) = match request {
            RaftRequest::Append { request, is_backed } => {
                let entries = request.entries.iter().map(|entry| entry.log_id);
                (request.vote, request.prev_log_id.into_iter().chain(entries).collect(), *is_backed)
            }
            RaftRequest::Snapshot { vote, meta, is_backed, .. } => {
                (*vote, meta.last_log_id.into_iter().collect(), *is_backed)
            }
            RaftRequest::Vote(_) | RaftRequest::PreVote(_) | RaftRequest::Transfer(_) => {
                return false;
            }
        };
        // A deposed leader's log may differ legitimately; openraft rejects it with the higher vote.
        let conflicts = Some(vote) >= self.log().vote()
            && ids.iter().any(|id| self.log().contradicts_committed(id));
        if conflicts && is_backed {
            *self.inner.conflict.lock().expect("the lock is not poisoned") =
                Some((request.claimed_sender(), BootClock.now()));
        }
        conflicts
    }

    /// Queries the replica at `addr`. Returns `None` if it is not a director, is not ahead, or
    /// lacks the last administrative change made on this node, which takes precedence over older
    /// ones.
    ///
    /// # Errors
    /// The call failed. Version 0.1.0 closes the connection.
    pub async fn newer_replica_at(
        &self,
        id: Option<NodeId>,
        addr: SocketAddr,
        within: Duration,
    ) -> Result<Option<NewerReplica>, CallError> {
        let request =
            FetchState { snapshot: false, entry: self.inner.applied.borrow().last_change };
        let (response, certificate) = self.peers().call_at(id, addr, &request, within).await?;
        let is_director = self
            .directory()
            .status(&certificate, response.node)
            .is_ok_and(|status| is_director(&status, &certificate));
        let is_ahead = !response.lacks_entry
            && response.applied.is_some_and(|applied| !self.log().has(&applied));
        let own_term = self.log().vote().map_or(0, |vote| vote.leader_id.term);
        let is_recovered = response.term >= own_term.saturating_add(RECOVERY_TERMS);
        Ok((is_director && is_ahead).then_some(NewerReplica {
            id: response.node,
            addr,
            revision: response.revision,
            is_recovered,
        }))
    }

    /// Fetches a member's applied state. The error is a one-line message.
    pub async fn fetch_state(&self, id: NodeId, addr: SocketAddr) -> Result<FetchedState, String> {
        let called = self
            .peers()
            .call_at(Some(id), addr, &FetchState { snapshot: true, entry: None }, FETCH_TIMEOUT)
            .await;
        let (response, _) = called.map_err(|error| error.to_string())?;
        let snapshot = response.snapshot.ok_or("it sent no state")?;
        let index = snapshot.meta.last_log_id.ok_or("it has no state yet")?.index;
        let state = state_machine::decode(&snapshot.data)
            .map_err(|error| error.to_string())?
            .deduplicated();
        if state.cluster_id != self.cluster_id() {
            return Err("its state belongs to another cluster".to_owned());
        }
        Ok(FetchedState {
            index,
            state,
            replacement: Replacement { snapshot, term: response.term },
        })
    }

    pub(in crate::raft) async fn handle_fetch_state(
        &self,
        request: FetchState,
    ) -> Result<StateResponse, String> {
        let applied = self.inner.applied.borrow().clone();
        let term = self.raft().metrics().borrow_watched().current_term;
        let (meta, revision) = (applied.meta.clone(), applied.state.revision);
        let lacks_entry = request.entry.is_some_and(|entry| !self.log().has(&entry));
        let mut response = StateResponse {
            lacks_entry,
            node: self.id(),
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

    /// Replaces the log once this Raft has [stopped](RaftNode::stopped). The node keeps its vote.
    ///
    /// # Errors
    /// As [`Replacement::install`].
    pub fn replace_log(
        &self,
        data_dir: &Path,
        replacement: &Replacement,
    ) -> Result<(), StoreError> {
        replacement.install_keeping(
            self.log().vote(),
            data_dir,
            &LogOwner::new(self.cluster_id(), self.id().0),
        )
    }
}
