//! chitchat's configuration.

use super::settings::GossipSettings;
use chitchat::{ChitchatConfig, ChitchatId, FailureDetectorConfig};
use std::time::Duration;

/// Retention of a dead incarnation in chitchat, which gossips it for half as long. Short, because
/// every agent start adds one and the digest of all must fit in a message, even if an agent crashes
/// every second. The cluster view keeps last states instead.
const DEAD_INCARNATION_KEPT: Duration = Duration::from_secs(100);
/// Retention of deleted keys, so that the deletion reaches every peer.
const TOMBSTONE_KEPT: Duration = Duration::from_secs(60);
/// The interval of chitchat's own rounds. They only keep it from forgetting live nodes; the task
/// starts all other exchanges.
const BACKGROUND_INTERVAL: Duration = Duration::from_secs(20);
/// chitchat takes a node for dead after a weighted mean of this (five parts) and of the last gap
/// between its heartbeats (one part): 30 to 47 s.
const EXPECTED_GAP: Duration = Duration::from_secs(36);

/// This node's chitchat ID.
pub(super) fn own_id(settings: &GossipSettings) -> ChitchatId {
    ChitchatId::new(settings.node.as_str(), settings.generation, settings.listen)
}

/// Upper bound on how long chitchat keeps an incarnation after its last heartbeat.
pub(super) fn incarnation_retention() -> Duration {
    let timeout = (EXPECTED_GAP * 5 + DEAD_INCARNATION_KEPT) / 6;
    timeout + DEAD_INCARNATION_KEPT + BACKGROUND_INTERVAL * 2
}

pub(super) fn config(settings: &GossipSettings) -> ChitchatConfig {
    ChitchatConfig {
        chitchat_id: own_id(settings),
        cluster_id: settings.cluster_id.clone(),
        gossip_interval: BACKGROUND_INTERVAL,
        listen_addr: settings.listen,
        // chitchat reads seeds only at startup. Ours change with the membership, so the task
        // contacts them itself.
        seed_nodes: Vec::new(),
        failure_detector_config: FailureDetectorConfig::new(
            1.0,
            1,
            DEAD_INCARNATION_KEPT,
            EXPECTED_GAP,
            DEAD_INCARNATION_KEPT,
        ),
        marked_for_deletion_grace_period: TOMBSTONE_KEPT,
        catchup_callback: None,
        // Selects the states that chitchat copies to its live-nodes watcher on each change,
        // tombstones included. Nothing reads that watcher.
        extra_liveness_predicate: Some(Box::new(|_| false)),
    }
}
