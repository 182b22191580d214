//! The inputs of the fan-out, and which of them have changed.

use crate::{
    agent::{hearings::Hearings, replica_task::Replica},
    gossip::{ClusterView, KeyInventory},
    health::{own_services::OwnWords, track::TrackFindings},
    model::{NeighbourReport, NodeNetwork, Obstacles, Ownership, VipName, VipProbeReport},
    raft::RaftView,
    reconcile::ReconcileReport,
    rules::{ClusterState, Target},
    tasks::LocalConditions,
    verdict::Observation,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;

/// The outputs of the other tasks.
pub struct Sources {
    /// The replicated state.
    pub state: watch::Receiver<Arc<ClusterState>>,
    /// Raft's own state.
    pub raft: watch::Receiver<RaftView>,
    /// The gossip view.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// This node's health check results.
    pub own: watch::Receiver<Arc<BTreeMap<Target, Observation>>>,
    /// The state of the servers on this machine.
    pub own_services: watch::Receiver<OwnWords>,
    /// Its probes start late.
    pub runs_late: watch::Receiver<bool>,
    /// The VIP groups that this node's guard holds.
    pub ownership: watch::Receiver<Ownership>,
    /// The groups that its kernel prevents it from taking.
    pub refused: watch::Receiver<Obstacles>,
    /// Its interfaces and addresses; `None` before they were looked at.
    pub network: watch::Receiver<Option<NodeNetwork>>,
    /// Its Ethernet addresses, and whom neighbours take for the holders of VIPs.
    pub neighbours: watch::Receiver<Arc<NeighbourReport>>,
    /// The last result of reconciling.
    pub report: watch::Receiver<ReconcileReport>,
    /// Its failing tracks.
    pub tracks: watch::Receiver<Arc<TrackFindings>>,
    /// The hearings up to which it knows the connections that other directors had before.
    pub refilled: watch::Receiver<Hearings>,
    /// The groups that an administrator has moved away from this director.
    pub moved_off: watch::Receiver<BTreeSet<VipName>>,
    /// This node's keys and certificates.
    pub holds: watch::Receiver<KeyInventory>,
    /// Whether its replica of the state is current.
    pub replica: watch::Receiver<Replica>,
    /// Its part in probing services through their VIPs.
    pub vip_probes: watch::Receiver<VipProbeReport>,
    /// The problems that its tasks have found.
    pub conditions: watch::Receiver<LocalConditions>,
    /// An administrator has taken this node out of service.
    pub withdrawn: watch::Receiver<bool>,
}

/// The inputs that have changed.
pub(super) struct News {
    /// The replicated state.
    pub(super) state: bool,
    /// The gossip view.
    pub(super) view: bool,
    /// Any other input of this node's gossiped state.
    pub(super) word: bool,
}

impl Sources {
    pub(super) fn news(&self, is_first: bool) -> News {
        fn is_new<T>(source: &watch::Receiver<T>) -> bool {
            source.has_changed().unwrap_or(true)
        }
        let Self {
            state,
            raft: _,
            view,
            own,
            own_services,
            runs_late: _,
            ownership,
            refused,
            network,
            neighbours,
            report,
            tracks: _,
            refilled: _,
            moved_off,
            holds,
            replica,
            vip_probes,
            conditions,
            withdrawn,
        } = self;
        let of_guard = is_new(ownership) || is_new(refused);
        let of_others =
            is_new(network) || is_new(neighbours) || is_new(report) || is_new(holds) || is_new(withdrawn) || is_new(conditions);
        let word = is_new(own) || is_new(own_services) || is_new(moved_off) || is_new(replica) || of_guard || of_others;
        News { state: is_first || is_new(state), view: is_first || is_new(view), word: is_first || word || is_new(vip_probes) }
    }
}
