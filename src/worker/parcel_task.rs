//! Sends gossip that is too large for datagrams over the members' TLS connections.
//!
//! One message per member is in flight, to a limited number of members. Messages that do not fit or
//! fail are dropped silently: the next gossip round repeats them.

use lvs_transport::parcel::Parcel;
use lvs_model::NodeId;
use lvs_cluster::{rpc::send_parcel, raft::RaftNode};
use std::collections::BTreeSet;
use tokio::{sync::mpsc, task::JoinSet};
use tokio_util::sync::CancellationToken;

/// Maximum number of members being sent to at once.
const AT_ONCE: usize = 16;

/// Runs until `shutdown`.
pub async fn run(raft: RaftNode, mut parcels: mpsc::Receiver<Parcel>, shutdown: CancellationToken) {
    let mut under_way = JoinSet::new();
    let mut members: BTreeSet<NodeId> = BTreeSet::new();
    loop {
        // Cancel-safe: an untaken message stays queued, and so does a task's result.
        let parcel = tokio::select! {
            () = shutdown.cancelled() => return,
            Some(ended) = under_way.join_next() => {
                match ended {
                    Ok(member) => members.remove(&member),
                    // The member is unknown, so unblock all of them.
                    Err(_) => { members.clear(); false }
                };
                continue;
            }
            parcel = parcels.recv() => match parcel {
                Some(parcel) => parcel,
                // Gossip has ended, and reports its own failure, if any.
                None => return shutdown.cancelled().await,
            },
        };
        if members.len() >= AT_ONCE || !members.insert(parcel.member) {
            continue;
        }
        let raft = raft.clone();
        under_way.spawn(async move {
            let member = parcel.member;
            if let Err(error) = send_parcel(raft.peers(), raft.directory(), parcel).await {
                tracing::debug!(node = %member, %error, "cannot send gossip over TLS");
            }
            member
        });
    }
}
