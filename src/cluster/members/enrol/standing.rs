//! Decides which of two directors gives way when a volume has returned, and they reject each other.
//!
//! Both compare the same two summaries by the same rule, so at most one of them gives way.

use lvs_model::{NodeId, state::ClusterState};
use lvs_transport::certificate::compare_creation;
use serde::{Deserialize, Serialize};
use std::{
    cmp::{Ordering, Reverse},
    net::SocketAddr,
};

/// A summary of one director's state, for one other director.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Standing {
    pub cluster_id: String,
    id: NodeId,
    /// The member that it expects at the other director's address.
    pub expected: Option<NodeId>,
    /// It has real servers or witnesses, which cannot follow to another cluster.
    has_followers: bool,
    commanded_at_unix_s: Option<u64>,
    /// The time of its oldest revision.
    configured_at_unix_s: Option<u64>,
    /// The issuing CA (DER).
    issuer: Vec<u8>,
}

impl Standing {
    pub fn new(state: &ClusterState, id: NodeId, other: SocketAddr) -> Self {
        let authorities = &state.security.authorities;
        let issuer = authorities.issuing.and_then(|ca| authorities.trusted.get(&ca));
        Self {
            cluster_id: state.cluster_id.clone(),
            id,
            expected: state.node_at(other.ip()).map(|node| node.id),
            has_followers: state.nodes.keys().any(|name| !state.is_director(name)),
            commanded_at_unix_s: state.commanded_at_unix_s().max(overridden_at_unix_s(state)),
            configured_at_unix_s: state.revisions.iter().map(|revision| revision.unix_s).min(),
            issuer: issuer.cloned().unwrap_or_default(),
        }
    }

    fn is_in(&self, state: &ClusterState) -> bool {
        self.cluster_id == state.cluster_id
    }

    /// True if the director `me`, which has `state`, must give way to this one at `addr`.
    pub fn supersedes(&self, addr: SocketAddr, state: &ClusterState, me: NodeId) -> bool {
        let own = Self::new(state, me, addr);
        if !self.is_in(state) {
            let is_retired = state.security.former_directors.contains_key(&addr.ip());
            return !is_retired
                && (self.has_followers, self.rank()) > (own.has_followers, own.rank());
        }
        match (self.has_replaced(me), own.has_replaced(self.id)) {
            (true, false) => true,
            (false, true) => false,
            (true, true) => self.rank() > own.rank(),
            (false, false) => self.expected.is_some() && self.has_later_ca_than(state),
        }
    }

    /// True if it has a later member at the address of the node `id`.
    pub fn has_replaced(&self, id: NodeId) -> bool {
        self.expected > Some(id)
    }

    /// A state from before a whole rotation trusts no member, so Raft cannot update it.
    fn has_later_ca_than(&self, state: &ClusterState) -> bool {
        let mut trusted = state.security.authorities.trusted.values();
        trusted.all(|ca| compare_creation(&self.issuer, ca) == Some(Ordering::Greater))
    }

    /// The latest change by a command wins. Without one the older cluster does, since the other
    /// was founded only because the data was missing.
    fn rank(&self) -> impl Ord {
        (
            self.commanded_at_unix_s,
            self.configured_at_unix_s.map(Reverse),
            &self.cluster_id,
            self.id,
        )
    }
}

/// The time of the latest drain or weight that is in force.
fn overridden_at_unix_s(state: &ClusterState) -> Option<u64> {
    let halts = state.maintenance.values().filter_map(|set| Some(set.halt?.unix_s));
    let weights = state.maintenance.values().filter_map(|set| Some(set.weight?.unix_s));
    halts.chain(weights).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Level, NodeName,
        state::{
            ChangeNote, ChangeSource, Command, RuleSet,
            fixture::{cluster, name, revise},
        },
    };
    use lvs_transport::authority::Authority;
    use std::time::Duration;

    /// A cluster whose CA and only revision date from this time.
    fn state(cluster_id: &str, unix_s: u64, is_by_command: bool) -> ClusterState {
        let cluster_id = cluster_id.repeat(16);
        let ca = Authority::generate(&cluster_id, Duration::from_secs(1_800_000_000 + unix_s));
        let mut state = ClusterState { level: Level::MAX, cluster_id, ..cluster() };
        state.security.authorities.issuing = Some(ca.fingerprint());
        state.security.authorities.trusted = [(ca.fingerprint(), ca.certificate().to_vec())].into();
        let mut change = revise(&state, &RuleSet::default());
        if !is_by_command {
            change.note = ChangeNote::automatic(&name("d1"), ChangeSource::File);
        }
        state.apply_at(&Command::Revise(change.into()), unix_s).unwrap();
        state
    }

    fn replacing(node: &str, mut state: ClusterState) -> ClusterState {
        state.nodes.get_mut(&name::<NodeName>(node)).unwrap().id = NodeId(9);
        state
    }

    /// Whether d1 and d2 give way.
    fn losers(first: &ClusterState, second: &ClusterState) -> [bool; 2] {
        let d1 = (first, &first.nodes[&name::<NodeName>("d1")]);
        let d2 = (second, &second.nodes[&name::<NodeName>("d2")]);
        [(d1, d2), (d2, d1)].map(|((ours, me), (theirs, other))| {
            Standing::new(theirs, other.id, me.addr).supersedes(other.addr, ours, me.id)
        })
    }

    #[test]
    fn second_cluster_wins_only_by_a_later_command() {
        assert_eq!(losers(&state("a", 1, false), &state("b", 2, false)), [false, true]);
        assert_eq!(losers(&state("a", 1, true), &state("b", 2, false)), [false, true]);
        assert_eq!(losers(&state("a", 1, true), &state("b", 2, true)), [true, false]);
        let mut drained = ClusterState { cluster_id: "b".repeat(16), ..cluster() };
        let of = "http/r1".parse().unwrap();
        let change = lvs_model::MaintenanceChange::Drain;
        drained.apply(&Command::Maintenance { of, change, at_unix_s: 2 }).unwrap();
        assert_eq!(losers(&state("a", 1, true), &drained), [true, false]);
    }

    #[test]
    fn cluster_with_real_servers_outranks_a_later_command() {
        let mut founded = state("b", 2, true);
        founded.nodes.retain(|_, node| node.roles.has(lvs_model::Role::Director));
        assert_eq!(losers(&state("a", 1, true), &founded), [false, true]);
    }

    #[test]
    fn only_one_of_two_members_of_different_clusters_gives_way() {
        let old = state("a", 1, true);
        let rotated = state("a", 2, true);
        assert_eq!(losers(&old, &old), [false, false]);
        assert_eq!(losers(&old, &rotated), [true, false]);
        assert_eq!(losers(&rotated, &replacing("d1", old.clone())), [true, false]);
        assert_eq!(losers(&replacing("d2", rotated), &replacing("d1", old)), [false, true]);
    }
}
