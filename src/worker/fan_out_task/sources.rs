//! The inputs of the fan-out, and their change detection.

use crate::{
    director::sync_restarts::SyncRestarts, monitors::condition_board::LocalConditions,
    replication::replica_task::Replica,
};
use lvs_cluster::{
    gossip::{ClusterView, KeyInventory},
    raft::RaftView,
};
use lvs_dataplane::reconcile::ReconcileReport;
use lvs_health::{SelfReports, TrackStates};
use lvs_model::{
    HoldBlockers, NeighbourReport, NodeNetwork, Ownership, VipName, VipProbeReport,
    state::{ClusterState, Target},
    verdict::Observation,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;

/// The outputs of the other tasks.
pub struct Sources {
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub raft: watch::Receiver<RaftView>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// This node's health check results.
    pub observations: watch::Receiver<Arc<BTreeMap<Target, Observation>>>,
    /// The state of the servers on this machine.
    pub self_reports: watch::Receiver<SelfReports>,
    /// True while this node's probes start late.
    pub runs_late: watch::Receiver<bool>,
    pub ownership: watch::Receiver<Ownership>,
    /// The groups that local problems keep this node from taking.
    pub blockers: watch::Receiver<HoldBlockers>,
    /// This node's interfaces and addresses; `None` before the first poll.
    pub network: watch::Receiver<Option<NodeNetwork>>,
    /// This node's MAC addresses, and the MACs that answer for VIPs.
    pub neighbours: watch::Receiver<Arc<NeighbourReport>>,
    pub report: watch::Receiver<ReconcileReport>,
    /// The failing tracks.
    pub tracks: watch::Receiver<Arc<TrackStates>>,
    /// The sync restarts up to which other directors' connections have been copied.
    pub resynced: watch::Receiver<SyncRestarts>,
    /// The groups that an administrator has moved away from this director.
    pub moved_off: watch::Receiver<BTreeSet<VipName>>,
    /// This node's keys and certificates.
    pub key_inventory: watch::Receiver<KeyInventory>,
    /// Whether this node's replica of the state is current.
    pub replica: watch::Receiver<Replica>,
    /// This node's results of probing services through their VIPs.
    pub vip_probes: watch::Receiver<VipProbeReport>,
    /// The problems that local tasks have posted.
    pub conditions: watch::Receiver<LocalConditions>,
    /// True while an administrator has withdrawn this node.
    pub withdrawn: watch::Receiver<bool>,
}

/// The inputs that have changed.
pub(super) struct Changes {
    pub(super) state: bool,
    pub(super) view: bool,
    /// Any other input of this node's gossiped state.
    pub(super) node_state: bool,
}

impl Sources {
    pub(super) fn changes(&self, is_first: bool) -> Changes {
        fn is_new<T>(source: &watch::Receiver<T>) -> bool {
            source.has_changed().unwrap_or(true)
        }
        let Self {
            state,
            raft: _,
            view,
            observations: own,
            self_reports: own_services,
            runs_late: _,
            ownership,
            blockers: refused,
            network,
            neighbours,
            report,
            tracks: _,
            resynced: _,
            moved_off,
            key_inventory: holds,
            replica,
            vip_probes,
            conditions,
            withdrawn,
        } = self;
        let of_guard = is_new(ownership) || is_new(refused);
        let of_others = is_new(network)
            || is_new(neighbours)
            || is_new(report)
            || is_new(holds)
            || is_new(withdrawn)
            || is_new(conditions);
        let node_state = is_new(own)
            || is_new(own_services)
            || is_new(moved_off)
            || is_new(replica)
            || of_guard
            || of_others;
        Changes {
            state: is_first || is_new(state),
            view: is_first || is_new(view),
            node_state: is_first || node_state || is_new(vip_probes),
        }
    }
}
