//! chitchat's configuration.

use super::settings::GossipSettings;
use chitchat::{ChitchatConfig, ChitchatId, FailureDetectorConfig};
use std::time::Duration;

/// Retention of a dead incarnation in chitchat, which gossips it for half as long. Short, because
/// every agent start adds one and the digest of all must fit in a message, even if an agent crashes
/// every second. The cluster view keeps last states instead.
const DEAD_INCARNATION_KEPT: Duration = Duration::from_secs(120);
/// Retention of deleted keys, so that the deletion reaches every peer.
const TOMBSTONE_KEPT: Duration = Duration::from_secs(60);
/// Failure detector threshold, in mean heartbeat intervals. It amounts to four or five gossip
/// intervals (measured with 2 to 12 nodes and redundant SYNs skipped). A higher value would keep
/// stale votes longer; a lower one would mark slow nodes dead.
const PHI: f64 = 6.0;
/// Number of heartbeat intervals that the failure detector averages.
const PHI_WINDOW: usize = 100;
/// Longer gaps, in gossip intervals, are excluded from the average.
const MAX_HEARTBEAT_GAP: u32 = 20;

/// This node's chitchat ID.
pub(super) fn own_id(settings: &GossipSettings) -> ChitchatId {
    ChitchatId::new(settings.node.as_str(), settings.generation, settings.listen)
}

/// Upper bound on how long chitchat keeps an incarnation after its last heartbeat.
pub(super) fn incarnation_retention(settings: &GossipSettings) -> Duration {
    DEAD_INCARNATION_KEPT
        + settings.interval * (MAX_HEARTBEAT_GAP * PHI.ceil() as u32 + MAX_HEARTBEAT_GAP)
}

pub(super) fn config(settings: &GossipSettings) -> ChitchatConfig {
    ChitchatConfig {
        chitchat_id: own_id(settings),
        cluster_id: settings.cluster_id.clone(),
        gossip_interval: settings.interval,
        listen_addr: settings.listen,
        // chitchat reads seeds only at startup. Ours change with the membership, so the task
        // contacts them itself.
        seed_nodes: Vec::new(),
        failure_detector_config: FailureDetectorConfig::new(
            PHI,
            PHI_WINDOW,
            settings.interval * MAX_HEARTBEAT_GAP,
            settings.interval,
            DEAD_INCARNATION_KEPT,
        ),
        marked_for_deletion_grace_period: TOMBSTONE_KEPT,
        catchup_callback: None,
        // Selects the states that chitchat copies to its live-nodes watcher on each change,
        // tombstones included. The watcher only wakes the task, so copy nothing.
        extra_liveness_predicate: Some(Box::new(|_| false)),
    }
}
