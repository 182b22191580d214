//! Periodic upkeep: repairs forged or oversized node states and tracks this node's counters.

use super::Gossip;
use crate::gossip::validation::{KEY_BYTES, hear_anew};
use lvs_model::NodeName;
use chitchat::{Chitchat, ChitchatId, Deserializable, Heartbeat};
use std::collections::{BTreeMap, BTreeSet};

impl Gossip {
    /// Republishes this node's state if it was overwritten, and refetches states that stay
    /// unverifiable.
    pub(super) async fn report(&mut self) {
        if !self.handle.with_chitchat(|chitchat| self.said.is_intact(chitchat)).await {
            tracing::warn!("another member overwrote this node's gossip state, republishing it");
            self.say(self.said.entries().clone()).await;
        }
        let shared = self.handle.chitchat();
        let mut chitchat = shared.lock().await;
        let live: BTreeSet<ChitchatId> = chitchat.live_nodes().cloned().collect();
        for id in self.words.overdue(|id| live.contains(id)) {
            tracing::warn!(node = %id.node_id, "a node's gossip state has had no valid signature for a while, keeping the last valid one");
            self.transport.validation().distrust(&id);
            hear_anew(&mut chitchat, &id);
        }
        self.weigh(&mut chitchat);
    }

    /// Measures each node's state and clears those above the size limit.
    fn weigh(&mut self, chitchat: &mut Chitchat) {
        let mut validation = self.transport.validation();
        let (mut held, mut overgrown, share) = (BTreeMap::<String, usize>::new(), Vec::new(), validation.share());
        for (id, state) in chitchat.node_states() {
            let weights = state.key_values_including_deleted().map(|(key, entry)| key.len() + entry.value.len() + KEY_BYTES);
            let weight: usize = weights.sum();
            if weight > share && *id.node_id != *self.settings.node.as_str() {
                overgrown.push(id.clone());
            }
            *held.entry(id.node_id.to_string()).or_default() += weight;
        }
        let found: BTreeSet<NodeName> = validation.weighed(&held).iter().filter_map(|name| name.parse().ok()).collect();
        drop(validation);
        if self.overgrown.look(&found) {
            self.shown = None;
        }
        for id in overgrown {
            tracing::warn!(node = %id.node_id, "a node's gossip state exceeds the size limit, fetching it again");
            hear_anew(chitchat, &id);
        }
    }

    /// Gives the validator this node's counters, and advances the heartbeat if peers report a
    /// higher one.
    pub(super) async fn keep_count(&mut self) {
        let shared = self.handle.chitchat();
        let mut chitchat = shared.lock().await;
        let mut validation = self.transport.validation();
        let own = chitchat.self_node_state();
        if let Some(heartbeat) =
            validation.overtaken().and_then(|count| Heartbeat::deserialize(&mut &count.to_le_bytes()[..]).ok())
        {
            own.try_set_heartbeat(heartbeat);
        }
        validation.own_numbers(self.said.version(), own.heartbeat().into());
    }
}
