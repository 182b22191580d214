//! Problems of the cluster as a whole: quorum, directors and CA keys. Pure.

use super::LONGEST_GRACE;
use crate::{
    gossip::NodeView,
    members::removal_check::RemovalCheck,
    model::{Fingerprint, Problem, Severity, Subject},
    status::StatusInput,
};
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum ClusterProblem {
    #[error("no quorum: rules and verdicts are frozen, forwarding goes on")]
    NoQuorum,
    #[error("no node has the role director")]
    NoDirector { has_vips: bool },
    #[error("no director that is heard has the key of ca {0}: certificates cannot be renewed")]
    IssuingKeyLost(Fingerprint),
    #[error("no director that is heard has the key of ca {0}, which was to be the next")]
    UpcomingKeyLost(Fingerprint),
}

impl Problem for ClusterProblem {
    fn code(&self) -> &'static str {
        match self {
            Self::NoQuorum => "no_quorum",
            Self::NoDirector { .. } => "no_director",
            Self::IssuingKeyLost(_) | Self::UpcomingKeyLost(_) => "ca_key_lost",
        }
    }

    fn severity(&self) -> Severity {
        match self {
            Self::NoQuorum | Self::NoDirector { has_vips: true } => Severity::Critical,
            Self::NoDirector { has_vips: false } | Self::IssuingKeyLost(_) | Self::UpcomingKeyLost(_) => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        Subject::Cluster
    }

    fn fix(&self) -> String {
        match self {
            Self::NoQuorum => {
                "bring back a majority of the voters, or run `lvs-agent recover` on a director if they are gone for good"
            }
            Self::NoDirector { .. } => "let a director join, or see `lvs-agent node rename-roles --help`",
            Self::IssuingKeyLost(_) => {
                "bring one back that has it, or run `lvs-agent ca rotate` on a director while certificates are valid"
            }
            Self::UpcomingKeyLost(_) => "run `lvs-agent ca rotate` on a director again",
        }
        .to_owned()
    }

    fn grace(&self) -> Duration {
        // Covers the election after a leader has failed.
        if *self == Self::NoQuorum { LONGEST_GRACE } else { Duration::ZERO }
    }
}

pub(super) fn problems(sources: &StatusInput<'_>) -> Vec<ClusterProblem> {
    let has_vips = !sources.state.rules.vips.is_empty();
    let no_quorum = (!sources.raft.quorum).then_some(ClusterProblem::NoQuorum);
    let no_director = sources.state.directors().next().is_none().then_some(ClusterProblem::NoDirector { has_vips });
    no_quorum.into_iter().chain(no_director).chain(lost_keys(sources)).collect()
}

/// Reports certificates that cannot be renewed, and a rotation that cannot end, long before either
/// causes a failure.
fn lost_keys(sources: &StatusInput<'_>) -> Vec<ClusterProblem> {
    let StatusInput { state, view, raft, .. } = sources;
    let check = RemovalCheck { state, view, voters: &raft.voters };
    let authorities = &state.security.authorities;
    let has_inventory = |node: &NodeView| node.live && node.facts.as_ref().is_some_and(|facts| !facts.holds.keys.is_empty());
    // Nodes that have just started have not published their key inventory yet.
    if !view.nodes.iter().any(|(name, node)| state.is_director(name) && has_inventory(node)) {
        return Vec::new();
    }
    let is_lost = |ca: &Fingerprint| check.signers(*ca).is_empty();
    let issuing = authorities.issuing.filter(|ca| is_lost(ca) && authorities.upcoming.is_none_or(|next| is_lost(&next)));
    let upcoming = authorities.upcoming.filter(is_lost);
    issuing.map(ClusterProblem::IssuingKeyLost).into_iter().chain(upcoming.map(ClusterProblem::UpcomingKeyLost)).collect()
}
