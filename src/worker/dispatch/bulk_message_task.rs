//! Sends gossip that is too large for datagrams over the members' TLS connections.
//!
//! One message per member is in flight, to a limited number of members. Messages that do not fit or
//! fail are dropped silently: the next gossip round repeats them.

use lvs_cluster::{raft::RaftNode, rpc::send_bulk_message};
use lvs_model::NodeId;
use lvs_transport::bulk_message::BulkMessage;
use std::collections::BTreeSet;
use tokio::{sync::mpsc, task::JoinSet};
use tokio_util::sync::CancellationToken;

/// Maximum number of members being sent to at once.
const MAX_IN_FLIGHT: usize = 16;

/// Runs until `shutdown`.
pub async fn run(
    raft: RaftNode,
    mut messages: mpsc::Receiver<BulkMessage>,
    shutdown: CancellationToken,
) {
    let mut in_flight = JoinSet::new();
    let mut members: BTreeSet<NodeId> = BTreeSet::new();
    loop {
        // Cancel-safe: an untaken message stays queued, and so does a task's result.
        let message = tokio::select! {
            () = shutdown.cancelled() => return,
            Some(ended) = in_flight.join_next() => {
                match ended {
                    Ok(member) => members.remove(&member),
                    // The member is unknown, so unblock all of them.
                    Err(_) => { members.clear(); false }
                };
                continue;
            }
            message = messages.recv() => match message {
                Some(message) => message,
                // Gossip has ended, and reports its own failure, if any.
                None => return shutdown.cancelled().await,
            },
        };
        if members.len() >= MAX_IN_FLIGHT || !members.insert(message.member) {
            continue;
        }
        let raft = raft.clone();
        in_flight.spawn(async move {
            let member = message.member;
            if let Err(error) = send_bulk_message(raft.peers(), raft.directory(), message).await {
                tracing::debug!(node = %member, %error, "cannot send gossip over TLS");
            }
            member
        });
    }
}
