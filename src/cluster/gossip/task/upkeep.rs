//! Periodic upkeep: repairs forged or oversized node states and tracks this node's counters.

use super::Gossip;
use crate::gossip::validation::{KEY_BYTES, clear_node_state};
use chitchat::{Chitchat, ChitchatId, Deserializable, Heartbeat};
use lvs_model::NodeName;
use std::collections::{BTreeMap, BTreeSet};

impl Gossip {
    /// Republishes this node's state if it was overwritten, and refetches states that stay
    /// unverifiable.
    pub(super) async fn repair_states(&mut self) {
        if !self.handle.with_chitchat(|chitchat| self.local.is_intact(chitchat)).await {
            tracing::warn!("another member overwrote this node's gossip state, republishing it");
            self.publish_entries(self.local.entries().clone()).await;
        }
        let shared = self.handle.chitchat();
        let mut chitchat = shared.lock().await;
        let live: BTreeSet<ChitchatId> = chitchat.live_nodes().cloned().collect();
        for id in self.states.overdue(|id| live.contains(id)) {
            tracing::warn!(node = %id.node_id, "a node's gossip state has had no valid signature for a while, keeping the last valid one");
            self.transport.validator().distrust(&id);
            clear_node_state(&mut chitchat, &id);
        }
        self.enforce_size_limits(&mut chitchat);
    }

    /// Measures each node's state and clears those above the size limit.
    fn enforce_size_limits(&mut self, chitchat: &mut Chitchat) {
        let mut validation = self.transport.validator();
        let (mut held, mut oversized, share) =
            (BTreeMap::<String, usize>::new(), Vec::new(), validation.state_budget());
        for (id, state) in chitchat.node_states() {
            let sizes = state
                .key_values_including_deleted()
                .map(|(key, entry)| key.len() + entry.value.len() + KEY_BYTES);
            let size: usize = sizes.sum();
            if size > share && *id.node_id != *self.settings.node.as_str() {
                oversized.push(id.clone());
            }
            *held.entry(id.node_id.to_string()).or_default() += size;
        }
        let found: BTreeSet<NodeName> =
            validation.record_sizes(&held).iter().filter_map(|name| name.parse().ok()).collect();
        drop(validation);
        if self.oversized.poll(&found) {
            self.last_view_inputs = None;
        }
        for id in oversized {
            tracing::warn!(node = %id.node_id, "a node's gossip state exceeds the size limit, fetching it again");
            clear_node_state(chitchat, &id);
        }
    }

    /// Gives the validator this node's counters, and advances the heartbeat if peers report a
    /// higher one.
    pub(super) async fn sync_counters(&mut self) {
        let shared = self.handle.chitchat();
        let mut chitchat = shared.lock().await;
        let mut validation = self.transport.validator();
        let own = chitchat.self_node_state();
        if let Some(heartbeat) = validation
            .overtaken()
            .and_then(|count| Heartbeat::deserialize(&mut &count.to_le_bytes()[..]).ok())
        {
            own.try_set_heartbeat(heartbeat);
        }
        validation.set_own_counters(self.local.version(), own.heartbeat().into());
    }
}
