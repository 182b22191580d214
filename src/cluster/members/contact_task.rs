//! Maintains contact with other members. Voters keep connections open, so that elections do not
//! wait for handshakes. A node without a leader contacts other members, which reveals whether it
//! was removed or is no longer trusted.

use crate::{
    raft::RaftNode,
    rpc::{CallError, GreetingPurpose},
};
use lvs_model::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Leaderless polls before other members are contacted. A healthy cluster elects a leader much
/// faster.
const LEADERLESS_POLLS: u32 = 2;
/// While no peer trusts this node, it contacts them only every tenth poll, to stay below their rate
/// limits.
const UNTRUSTED_BACKOFF_POLLS: u32 = 10;
/// Members contacted per poll.
const MEMBERS_PER_POLL: usize = 3;

/// Runs until `shutdown`. Goes idle once this node's removal is confirmed.
pub async fn run(node: RaftNode, shutdown: CancellationToken) {
    let (mut turn, mut leaderless) = (0, 0);
    let mut seen = node.view();
    let mut voters = BTreeSet::new();
    let (mut trust, mut polls) = (TrustReports::default(), 0_u32);
    loop {
        tokio::select! {
            // Cancel-safe: at most one poll is lost.
            () = shutdown.cancelled() => return,
            () = sleep(POLL_INTERVAL) => {}
            Ok(_) = seen.wait_for(|view| view.voters != voters) => {}
        }
        let view = node.view().borrow().clone();
        voters.clone_from(&view.voters);
        // A removed node that still appears to be a voter keeps polling until the others confirm
        // its demotion.
        if node.peers().removed().borrow().is_some()
            || (view.refused.is_some() && !view.voters.contains(&node.id()))
        {
            return shutdown.cancelled().await;
        }
        leaderless = if view.quorum { 0 } else { leaderless + 1 };
        if view.quorum {
            trust = TrustReports::default();
            node.peers().set_untrusted(None);
        }
        let is_lost = leaderless > LEADERLESS_POLLS;
        polls = polls.wrapping_add(1);
        if node.peers().untrusted().is_some() && polls % UNTRUSTED_BACKOFF_POLLS != 0 {
            continue;
        }
        let targets = if is_lost {
            turn += MEMBERS_PER_POLL;
            next_batch(others(&node), turn)
        } else if view.voters.contains(&node.id()) {
            others(&node).into_iter().filter(|(id, _)| view.voters.contains(id)).collect()
        } else {
            Vec::new()
        };
        for (id, addr) in targets {
            tokio::select! {
                // Both arms are cancel-safe.
                () = shutdown.cancelled() => return,
                // The pool records any refusal.
                greeted = node.peers().greet(id, addr, greeting(&view.voters, node.id(), id, is_lost)) => trust.record(id, &greeted),
            }
        }
        node.peers().set_untrusted(trust.untrusted_reason(&others(&node)));
    }
}

/// Only voters keep their connections to each other, because in an outage every node contacts every
/// other.
fn greeting(
    voters: &BTreeSet<NodeId>,
    me: NodeId,
    other: NodeId,
    is_lost: bool,
) -> GreetingPurpose {
    match (voters.contains(&me) && voters.contains(&other), is_lost) {
        (true, false) => GreetingPurpose::Warm,
        (true, true) => GreetingPurpose::Reconnect,
        (false, _) => GreetingPurpose::HelloOnly,
    }
}

/// The TLS error, if any, from the last hello to each member. Unreachable members have no entry.
#[derive(Default)]
struct TrustReports(BTreeMap<NodeId, Option<String>>);

impl TrustReports {
    fn record(&mut self, id: NodeId, greeted: &Result<(), CallError>) {
        match greeted {
            Ok(()) | Err(CallError::Refused { .. } | CallError::WrongNode { .. }) => {
                drop(self.0.insert(id, None))
            }
            Err(
                error @ (CallError::Tls { .. }
                | CallError::Broken { .. }
                | CallError::BadResponse { .. }),
            ) => drop(self.0.insert(id, Some(error.to_string()))),
            Err(
                CallError::Connect { .. }
                | CallError::Closed { .. }
                | CallError::Timeout { .. }
                | CallError::Failed { .. }
                | CallError::TooLong { .. }
                | CallError::Connecting { .. },
            ) => {}
        }
    }

    /// Returns one TLS error if every reached member failed, and they are more than half of all
    /// members.
    fn untrusted_reason(&self, members: &[(NodeId, SocketAddr)]) -> Option<String> {
        let results: Vec<&Option<String>> =
            members.iter().filter_map(|(id, _)| self.0.get(id)).collect();
        let errors: Option<Vec<&String>> = results.iter().map(|error| error.as_ref()).collect();
        errors
            .filter(|errors| errors.len() * 2 > members.len())?
            .first()
            .map(|error| (*error).clone())
    }
}

fn next_batch(members: Vec<(NodeId, SocketAddr)>, turn: usize) -> Vec<(NodeId, SocketAddr)> {
    let from = turn % members.len().max(1);
    members.iter().cycle().skip(from).take(MEMBERS_PER_POLL.min(members.len())).copied().collect()
}

fn others(node: &RaftNode) -> Vec<(NodeId, SocketAddr)> {
    let state = node.published().borrow().state.clone();
    let peer_addrs = node.directory().bootstrap_peers().iter().map(|peer| (peer.id, peer.addr));
    let members: Vec<_> = if state.nodes.is_empty() {
        peer_addrs.collect()
    } else {
        state.nodes.values().map(|record| (record.id, record.addr)).collect()
    };
    members.into_iter().filter(|(id, _)| *id != node.id()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn only_voters_keep_connections() {
        let voters: BTreeSet<NodeId> = [1, 2].map(NodeId).into();
        let purpose = |me, other, is_lost| greeting(&voters, NodeId(me), NodeId(other), is_lost);
        assert_eq!(purpose(1, 2, false), GreetingPurpose::Warm);
        assert_eq!(purpose(1, 2, true), GreetingPurpose::Reconnect);
        assert_eq!(purpose(1, 300, true), GreetingPurpose::HelloOnly);
        assert_eq!(purpose(300, 1, true), GreetingPurpose::HelloOnly);
    }

    #[test]
    fn untrusted_needs_a_failing_majority() {
        let addr = SocketAddr::from(([192, 0, 2, 1], 7400));
        let members: Vec<_> = (1..=3).map(|id| (NodeId(id), addr)).collect();
        let distrust = || Err(CallError::Tls { addr, source: io::Error::other("another ca") });
        let unreachable = || Err(CallError::Connect { addr, source: io::Error::other("refused") });
        let mut trust = TrustReports::default();
        assert_eq!(trust.untrusted_reason(&members), None, "no results yet");
        trust.record(NodeId(1), &distrust());
        trust.record(NodeId(2), &unreachable());
        assert_eq!(
            trust.untrusted_reason(&members),
            None,
            "one of three may be a different machine"
        );
        trust.record(NodeId(3), &distrust());
        assert!(trust.untrusted_reason(&members).unwrap().contains("another ca"));
        trust.record(NodeId(2), &Ok(()));
        assert_eq!(trust.untrusted_reason(&members), None);
        assert_eq!(TrustReports::default().untrusted_reason(&[]), None, "alone");
    }
}
