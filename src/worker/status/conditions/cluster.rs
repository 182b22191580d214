//! Problems of the cluster as a whole: quorum, directors and CA keys.

use super::LONGEST_GRACE;
use crate::status::StatusInput;
use lvs_cluster::{gossip::NodeView, members::RemovalCheck};
use lvs_model::{Fingerprint, Problem, Severity, Subject};
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum ClusterProblem {
    #[error("no quorum: configuration and health states are frozen, but forwarding continues")]
    NoQuorum {
        /// This node was removed or is not trusted, so the others may well have a quorum.
        is_shut_out: bool,
    },
    #[error("no node has the director role")]
    NoDirector { has_vips: bool },
    #[error("no reachable director has the key of CA {0}: certificates cannot be renewed")]
    IssuingKeyLost(Fingerprint),
    #[error("no reachable director has the key of the upcoming CA {0}")]
    UpcomingKeyLost(Fingerprint),
}

impl Problem for ClusterProblem {
    fn code(&self) -> &'static str {
        match self {
            Self::NoQuorum { .. } => "no_quorum",
            Self::NoDirector { .. } => "no_director",
            Self::IssuingKeyLost(_) | Self::UpcomingKeyLost(_) => "ca_key_lost",
        }
    }

    fn severity(&self) -> Severity {
        match self {
            Self::NoQuorum { .. } | Self::NoDirector { has_vips: true } => Severity::Critical,
            Self::NoDirector { has_vips: false }
            | Self::IssuingKeyLost(_)
            | Self::UpcomingKeyLost(_) => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        Subject::Cluster
    }

    fn fix(&self) -> String {
        match self {
            Self::NoQuorum { is_shut_out: true } => {
                "the other members reject this node and may have a quorum: check with `lvs-agent \
                 status` on one of them"
            }
            Self::NoQuorum { is_shut_out: false } => {
                "restore a majority of the voters, or run `lvs-agent recover` on a director if \
                 they are permanently lost"
            }
            Self::NoDirector { .. } => "join a director, or see `lvs-agent node set-roles --help`",
            Self::IssuingKeyLost(_) => {
                "bring back a director that has it, or run `lvs-agent ca rotate` on a director \
                 while certificates are valid"
            }
            Self::UpcomingKeyLost(_) => "run `lvs-agent ca rotate` on a director again",
        }
        .to_owned()
    }

    fn grace(&self) -> Duration {
        // Covers the election after a leader has failed.
        if matches!(self, Self::NoQuorum { .. }) { LONGEST_GRACE } else { Duration::ZERO }
    }
}

pub(super) fn problems(input: &StatusInput<'_>) -> Vec<ClusterProblem> {
    let has_vips = !input.state.rules.vips.is_empty();
    let is_shut_out = input.raft.untrusted.is_some() || input.raft.refused.is_some();
    let no_quorum = (!input.raft.quorum).then_some(ClusterProblem::NoQuorum { is_shut_out });
    let no_director =
        input.state.directors().next().is_none().then_some(ClusterProblem::NoDirector { has_vips });
    no_quorum.into_iter().chain(no_director).chain(lost_keys(input)).collect()
}

/// Reports certificates that cannot be renewed, and a rotation that cannot finish, long before
/// either causes a failure.
fn lost_keys(input: &StatusInput<'_>) -> Vec<ClusterProblem> {
    let StatusInput { state, view, raft, .. } = input;
    let check = RemovalCheck { state, view, voters: &raft.voters };
    let authorities = &state.security.authorities;
    let has_inventory = |node: &NodeView| {
        node.live && node.info.as_ref().is_some_and(|info| !info.key_inventory.keys.is_empty())
    };
    // Nodes that have just started have not published their key inventory yet.
    if !view.nodes.iter().any(|(name, node)| state.is_director(name) && has_inventory(node)) {
        return Vec::new();
    }
    let is_lost = |ca: &Fingerprint| check.signers(*ca).is_empty();
    let issuing = authorities
        .issuing
        .filter(|ca| is_lost(ca) && authorities.upcoming.is_none_or(|next| is_lost(&next)));
    let upcoming = authorities.upcoming.filter(is_lost);
    issuing
        .map(ClusterProblem::IssuingKeyLost)
        .into_iter()
        .chain(upcoming.map(ClusterProblem::UpcomingKeyLost))
        .collect()
}
