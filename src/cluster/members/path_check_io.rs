//! Tests that the leader and a new member reach each other, by TCP and by gossip.
//!
//! A new member that receives nothing cannot tell a firewall from a busy leader, so it asks the
//! leader. Limits count rounds rather than time, so that they stretch on an overloaded machine.

use super::{
    contact_task::others,
    message::{CheckPath, PathReport},
};
use crate::{raft::RaftNode, rpc::CallError};
use lvs_model::NodeId;
use std::{net::SocketAddr, time::Duration};
use tokio::time::sleep;

const ROUND_PAUSE: Duration = Duration::from_millis(200);
const MAX_ROUNDS: usize = 40;
/// A TCP path is at fault once this many connections have failed.
const TCP_ATTEMPTS: usize = 3;
/// The members that are asked who leads.
const MAX_ASKED: usize = 5;
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A blocked path between the leader and this node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PathFault {
    #[error(
        "{leader} cannot connect to it at {to} ({why}): allow TCP port {} in the firewall, or \
         correct `address` in agent.toml",
        to.port()
    )]
    Inbound { leader: String, to: SocketAddr, why: String },
    #[error(
        "it cannot connect to {leader} at {to} ({why}): allow TCP port {} in the firewall",
        to.port()
    )]
    Outbound { leader: String, to: SocketAddr, why: String },
    #[error(
        "no UDP passes between it at {own} and {leader} at {theirs}: allow UDP port {} in both \
         directions in the firewall",
        own.port()
    )]
    Gossip { leader: String, own: SocketAddr, theirs: SocketAddr },
}

/// Serves a member's [`CheckPath`] request.
pub(super) async fn report(
    raft: &RaftNode,
    sender: NodeId,
    request: CheckPath,
) -> Result<PathReport, String> {
    let leader = raft.view().borrow().leader.ok_or("no leader is known")?;
    if leader != raft.id() {
        let addr = raft.address_of(leader).ok_or("the leader has no known address")?;
        return Ok(PathReport::AskLeader(leader, addr));
    }
    let state = raft.directory().state();
    let record = state.node_by_id(sender).ok_or("the sender is not a member")?;
    if request.call_back
        && let Err(CallError::Connect { addr, source }) =
            raft.peers().certificate_at(record.addr, CALL_BACK_TIMEOUT).await
    {
        return Ok(PathReport::NoConnection { to: addr, why: source.to_string() });
    }
    let live = raft.live().borrow().clone();
    Ok(PathReport::Gossip { hears_sender: live.contains(&record.name), live: live.len() })
}

/// Waits until the leader hears this node, and this node hears as many members as the leader. Also
/// succeeds if there is no evidence of a fault.
///
/// # Errors
/// The path that is blocked.
pub async fn check_paths(raft: &RaftNode) -> Result<(), PathFault> {
    sleep(ROUND_PAUSE).await;
    let Some((id, addr)) = find_leader(raft).await else { return Ok(()) };
    let mut tcp_failures = 0;
    // The fewest that were reported, because further nodes may keep joining.
    let mut expected_live = usize::MAX;
    for _ in 0..MAX_ROUNDS {
        let leader = raft.directory().label(id);
        let has_state = raft.view().borrow().loaded;
        let request = CheckPath { call_back: !has_state };
        let tcp_fault = match raft.peers().call(Some(id), addr, &request, REQUEST_TIMEOUT).await {
            Ok(PathReport::NoConnection { to, why }) => {
                Some(PathFault::Inbound { leader, to, why })
            }
            Err(CallError::Connect { source, .. }) => {
                Some(PathFault::Outbound { leader, to: addr, why: source.to_string() })
            }
            Ok(PathReport::AskLeader(..)) | Err(_) => return Ok(()),
            // TCP works, and gossip needs the keys that are in the state.
            Ok(PathReport::Gossip { .. }) if !has_state => {
                let _ = raft.view().wait_for(|view| view.loaded).await;
                None
            }
            Ok(PathReport::Gossip { hears_sender, live }) => {
                let own_live = raft.live().borrow().len();
                expected_live = expected_live.min(live);
                if hears_sender && own_live >= expected_live {
                    return Ok(());
                }
                None
            }
        };
        if let Some(fault) = tcp_fault {
            tcp_failures += 1;
            if tcp_failures == TCP_ATTEMPTS {
                return Err(fault);
            }
        }
        sleep(ROUND_PAUSE).await;
    }
    match raft.directory().address_of(raft.id()) {
        Some(own) if raft.live().borrow().len() <= 1 => {
            Err(PathFault::Gossip { leader: raft.directory().label(id), own, theirs: addr })
        }
        Some(_) | None => Ok(()),
    }
}

/// Asks the members, unless the leader has already reached this node.
async fn find_leader(raft: &RaftNode) -> Option<(NodeId, SocketAddr)> {
    let view = raft.view().borrow().clone();
    if view.loaded {
        let leader = view.leader.filter(|leader| view.quorum && *leader != raft.id())?;
        return Some((leader, raft.address_of(leader)?));
    }
    let request = CheckPath { call_back: false };
    for (id, addr) in others(raft).into_iter().take(MAX_ASKED) {
        match raft.peers().call(Some(id), addr, &request, REQUEST_TIMEOUT).await {
            Ok(PathReport::AskLeader(leader, addr)) => return Some((leader, addr)),
            Ok(_) => return Some((id, addr)),
            Err(_) => {}
        }
    }
    None
}
