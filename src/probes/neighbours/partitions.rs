//! Notices when neighbours may have kept another director's MAC address through a partition.
//!
//! A member that returns has missed the announcements. And of two VRRP masters, the loser may hear
//! the winner first and yield in silence, so that the winner has no reason to announce.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{Holding, NodeName, VipName, state::ClusterState};
use std::collections::BTreeSet;

/// The signs of a partition at the last call.
#[derive(Debug, Default)]
pub struct Partitions {
    absent: BTreeSet<NodeName>,
    /// The groups that have this node and another as their VRRP masters.
    contested: BTreeSet<VipName>,
}

impl Partitions {
    /// Returns those of the `held` groups that need an announcement, because a partition has ended.
    pub fn ended(
        &mut self,
        me: &NodeName,
        held: &BTreeSet<VipName>,
        state: &ClusterState,
        view: &ClusterView,
    ) -> BTreeSet<VipName> {
        let is_live = |node: &NodeName| view.nodes.get(node).is_some_and(|peer| peer.live);
        let has_rival = |group: &&VipName| {
            view.others(me)
                .any(|(_, peer)| matches!(peer.holding.get(*group), Some(Holding::Master { .. })))
        };
        let now = Self {
            absent: state.nodes.keys().filter(|node| !is_live(node)).cloned().collect(),
            contested: held.iter().filter(has_rival).cloned().collect(),
        };
        let before = std::mem::replace(self, now);
        let has_returned = before.absent.iter().any(is_live);
        let is_due = |group: &&VipName| {
            (has_returned || before.contested.contains(*group)) && !self.contested.contains(*group)
        };
        held.iter().filter(is_due).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::probers::tests::{holds, world},
        *,
    };
    use lvs_model::state::fixture::name;

    #[test]
    fn holder_announces_once_its_partner_is_back_and_no_master() {
        let (state, mut view) = world();
        let mut partitions = Partitions::default();
        let master = || Holding::Master { since_unix_ms: 0, priority: 100, rivals: 0 };
        let backup = || Holding::Backup { priority: 90, master: None };
        holds(&mut view, "d1", master());
        let steps = [
            (true, backup()),
            (false, backup()),
            (true, master()),
            (true, backup()),
            (true, backup()),
            (false, backup()),
            (true, backup()),
        ];
        let ended = steps.map(|(is_live, holding)| {
            view.nodes.get_mut(&name::<NodeName>("d2")).unwrap().live = is_live;
            holds(&mut view, "d2", holding);
            partitions.ended(&name("d1"), &[name("front")].into(), &state, &view).len()
        });
        assert_eq!(ended, [0, 0, 0, 1, 0, 0, 1]);
    }
}
