//! Tells a director that runs from one whose heartbeats another member forges.

use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::{ClusterView, ReplicaInfo};
use lvs_model::{NodeId, NodeName, state::ClusterState};
use std::collections::{BTreeMap, BTreeSet};

/// Pulses that a reachable director may miss.
const MISSED: u32 = 3;

/// Each director's latest pulse, and when it arrived.
#[derive(Default)]
pub(super) struct Pulses(BTreeMap<NodeId, (u64, BootInstant)>);

impl Pulses {
    /// The other directors that run. This needs no timer, because a director's own pulse changes
    /// its view.
    pub fn living(
        &mut self,
        me: &NodeName,
        state: &ClusterState,
        view: &ClusterView,
        now: BootInstant,
    ) -> BTreeSet<NodeId> {
        let reachable = state.directors().filter(|node| node.name != *me).filter_map(|node| {
            let peer = view.nodes.get(&node.name).filter(|peer| peer.live)?;
            let info = peer.info.as_ref().filter(|_| !peer.is_direct);
            Some((node.id, info.and_then(|info| info.replica.pulse)))
        });
        self.0.retain(|id, _| state.node_by_id(*id).is_some());
        reachable.filter(|(id, pulse)| self.beats(*id, *pulse, now)).map(|(id, _)| id).collect()
    }

    fn beats(&mut self, node: NodeId, pulse: Option<u64>, now: BootInstant) -> bool {
        // Direct contact needs none.
        let Some(pulse) = pulse else {
            self.0.remove(&node);
            return true;
        };
        let latest = self.0.entry(node).or_insert((pulse, now));
        if latest.0 != pulse {
            *latest = (pulse, now);
        }
        now < latest.1 + ReplicaInfo::PULSE * MISSED
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn forged_heartbeats_do_not_keep_a_director_alive() {
        let mut pulses = Pulses::default();
        let seen =
            [(Some(1), 0), (Some(1), 29), (Some(1), 30), (Some(2), 31), (None, 99), (Some(2), 100)];
        let beats = seen.map(|(pulse, second)| {
            pulses.beats(NodeId(1), pulse, BootInstant::from_boot(Duration::from_secs(second)))
        });
        assert_eq!(beats, [true, true, false, true, true, true]);
    }
}
