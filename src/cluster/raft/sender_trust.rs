//! Decides whose Raft messages are accepted, and whose report of the voters is trusted when the
//! local log is behind.

use crate::rpc::PeerStatus;
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, Role};
use lvs_transport::certificate::{Certificate, Subject};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Lifetime of a report. By then the leader has sent the log, which lists the voters.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);
/// Voters recorded per report. A cluster has at most five, or twice that during a change.
const MAX_REPORTED: usize = 16;

/// This node's knowledge of a Raft message's sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RaftSender {
    /// It is a voter in the newest membership of this node's log.
    pub votes: bool,
    /// It is this node's leader in the message's term. A leader that demotes itself leads until
    /// that is committed.
    pub is_current_leader: bool,
    /// Its certificate, and its record if any, have the director role. Directors hold the CA key.
    pub is_director: bool,
    /// A voter or director (or, for a new node, most members) recently reported it as a voter.
    pub is_reported_voter: bool,
    /// Its term is so far ahead that only `lvs-agent recover` can have produced it.
    pub has_recovered: bool,
}

impl RaftSender {
    /// True if the message may be passed to openraft. `leaderless` means that this node has had no
    /// leader contact for an election timeout and has no quorum of its own.
    ///
    /// openraft accepts any message, and one with a higher term makes its sender the leader. So
    /// only nodes that may vote or lead are accepted. A node whose log is behind does not know them
    /// all, but needs no others while it has a leader. Without one it trusts the nodes that could
    /// take over the cluster anyway (voters and directors) or, if it has no log, most members. A
    /// director that has recovered the cluster overrides any remaining leader.
    pub fn is_accepted(self, leaderless: bool) -> bool {
        self.votes
            || self.is_current_leader
            || (self.is_director && self.has_recovered)
            || (leaderless && (self.is_director || self.is_reported_voter))
    }
}

/// True if the peer is a director. For nodes unknown here the certificate suffices, because only
/// directors have the CA key.
pub fn is_director(status: &PeerStatus, certificate: &Certificate) -> bool {
    match status {
        PeerStatus::Member { director, .. } => *director,
        PeerStatus::Bootstrap | PeerStatus::Later => {
            matches!(&certificate.subject, Subject::Node { roles, .. } if roles.has(Role::Director))
        }
    }
}

/// The voters named by more than half of the `asked` members. Only a node without a log uses this:
/// a sole director that lost its disk has no other director to ask.
pub fn reported_by_majority(reports: &[BTreeSet<NodeId>], asked: usize) -> BTreeSet<NodeId> {
    let named: BTreeSet<NodeId> = reports.iter().flatten().copied().collect();
    let has_majority =
        |id: &NodeId| reports.iter().filter(|voters| voters.contains(id)).count() * 2 > asked;
    named.into_iter().filter(has_majority).collect()
}

/// Nodes reported to be voters, with the time of the last report.
#[derive(Debug, Default)]
pub struct ReportedVoters(BTreeMap<NodeId, BootInstant>);

impl ReportedVoters {
    pub fn record(&mut self, voters: &BTreeSet<NodeId>, now: BootInstant) {
        self.0.retain(|_, at| now.saturating_since(*at) < REPORT_LIFETIME);
        for id in voters.iter().take(MAX_REPORTED) {
            self.0.insert(*id, now);
        }
    }

    /// True if `id` was recently reported to be a voter.
    pub fn contains(&self, id: NodeId, now: BootInstant) -> bool {
        self.0.get(&id).is_some_and(|at| now.saturating_since(*at) < REPORT_LIFETIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directors_and_reported_voters_need_leaderless() {
        let untrusted = RaftSender::default();
        let cases = [
            (untrusted, false, false),
            (RaftSender { votes: true, ..untrusted }, true, true),
            (RaftSender { is_current_leader: true, ..untrusted }, true, true),
            (RaftSender { is_director: true, ..untrusted }, false, true),
            (RaftSender { is_reported_voter: true, ..untrusted }, false, true),
        ];
        for (sender, with_leader, without) in cases {
            assert_eq!(sender.is_accepted(false), with_leader, "{sender:?} with a leader");
            assert_eq!(sender.is_accepted(true), without, "{sender:?} without a leader");
        }
    }

    #[test]
    fn majority_of_queried_members_must_agree() {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        assert_eq!(
            reported_by_majority(&[ids(&[2, 3, 4]), ids(&[2, 3]), ids(&[9])], 3),
            ids(&[2, 3])
        );
        assert_eq!(reported_by_majority(&[ids(&[9])], 2), ids(&[]), "no response is not agreement");
        assert_eq!(
            reported_by_majority(&[ids(&[9]), ids(&[1, 9])], 4),
            ids(&[]),
            "half is not a majority"
        );
        assert_eq!(reported_by_majority(&[], 0), ids(&[]));
    }

    #[test]
    fn reports_expire_and_are_bounded() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let ids = |ids: std::ops::Range<u64>| ids.map(NodeId).collect::<BTreeSet<_>>();
        let mut reported = ReportedVoters::default();
        reported.record(&ids(1..4), at(100));
        assert!(
            reported.contains(NodeId(3), at(109))
                && !reported.contains(NodeId(3), at(110))
                && !reported.contains(NodeId(4), at(100))
        );
        reported.record(&ids(1000..9000), at(120));
        assert_eq!(
            reported.0.len(),
            MAX_REPORTED,
            "old reports expire and long ones are truncated"
        );
    }
}
