//! Assembles the state that this node gossips from the output of its tasks.

use super::{checks_task::CheckResults, director_task::VipReport, wait::debounced};
use lvs_anycast::BgpReport;
use lvs_base::tasks::send_if_changed;
use lvs_cluster::{
    gossip::{KeyInventory, NodeInfo, NodeState},
    replica::Replica,
};
use lvs_config::AgentConfig;
use lvs_director::UnitStates;
use lvs_events::ClaimTimes;
use lvs_health::{SelfReports, TrackStates, track_reports};
use lvs_host::{HostFacts, LocalConditions};
use lvs_model::{NeighbourReport, NodeNetwork, VipName, VipProbeReport, state::ClusterState};
use std::{collections::BTreeSet, sync::Arc};
use tokio::sync::watch::{self, error::RecvError};
use tokio_util::sync::CancellationToken;

pub struct NodeStateTask {
    pub config: watch::Receiver<Arc<AgentConfig>>,
    /// The information that does not change while this worker runs.
    pub node_info: NodeInfo,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub vip_report: watch::Receiver<Option<VipReport>>,
    pub check_results: watch::Receiver<CheckResults>,
    /// The state of the servers on this machine.
    pub self_reports: watch::Receiver<SelfReports>,
    pub host: watch::Receiver<Arc<HostFacts>>,
    pub silent_interfaces: watch::Receiver<BTreeSet<String>>,
    pub neighbours: watch::Receiver<Arc<NeighbourReport>>,
    /// The groups that an administrator has moved away from this director.
    pub moved_off: watch::Receiver<BTreeSet<VipName>>,
    pub claims: watch::Receiver<ClaimTimes>,
    pub key_inventory: watch::Receiver<KeyInventory>,
    pub replica: watch::Receiver<Replica>,
    pub vip_probes: watch::Receiver<VipProbeReport>,
    pub bgp: watch::Receiver<BgpReport>,
    pub tracks: watch::Receiver<Arc<TrackStates>>,
    pub conditions: watch::Receiver<LocalConditions>,
    pub units: watch::Receiver<UnitStates>,
    pub withdrawn: watch::Receiver<bool>,
}

impl NodeStateTask {
    /// Publishes on `out` until `shutdown`, or until the sender of an input is dropped.
    pub async fn run(mut self, out: watch::Sender<Arc<NodeState>>, shutdown: CancellationToken) {
        loop {
            if let Some(node_state) = self.assemble() {
                send_if_changed(&out, Arc::new(node_state));
            }
            if !matches!(shutdown.run_until_cancelled(self.changed()).await, Some(Ok(()))) {
                return;
            }
        }
    }

    /// Returns `None` until the director task has reported.
    fn assemble(&mut self) -> Option<NodeState> {
        let config = self.config.borrow_and_update().clone();
        let vips = self.vip_report.borrow_and_update().clone()?;
        let results = self.check_results.borrow_and_update();
        let mut observations = results.records.clone();
        self.self_reports.borrow_and_update().add_to(&mut observations);
        let host = self.host.borrow_and_update().clone();
        let silent = self.silent_interfaces.borrow_and_update().clone();
        let started = self.units.borrow_and_update().started.clone();
        let with_units = config.resources.iter().map(|resource| resource.vip.clone());
        let mut claims = self.claims.borrow_and_update().clone();
        claims.retain(|vip, _| vips.holding.contains_key(vip));
        let node_state = NodeState {
            info: NodeInfo {
                roles: vips.roles,
                lacks_scripts: config.scripts.is_none() && config.commands.is_empty(),
                unstarted_units: with_units.filter(|vip| !started.contains(vip)).collect(),
                key_inventory: self.key_inventory.borrow_and_update().clone(),
                replica: self.replica.borrow_and_update().info,
                ..self.node_info.clone()
            },
            observations,
            up_bitmap: results.up_bitmap.clone(),
            in_place: vips.vips_ready,
            holding: vips.holding,
            hold_blockers: vips.hold_blockers,
            degraded: vips.degraded,
            moved_off: self.moved_off.borrow_and_update().clone(),
            claims,
            network: host
                .network
                .clone()
                .map(|network| NodeNetwork { silent, ..network }.for_gossip()),
            neighbours: NeighbourReport {
                lans: host.lans.clone(),
                ..NeighbourReport::clone(&self.neighbours.borrow_and_update())
            },
            vip_probes: self.vip_probes.borrow_and_update().clone(),
            announcements: self.bgp.borrow_and_update().announcements.clone(),
            tracks: track_reports(&config.tracks, &self.tracks.borrow_and_update()),
            primaries: vips.primaries,
            conditions: self.conditions.borrow_and_update().values().flatten().cloned().collect(),
            revision: vips.applied_revision,
            informed: vips.has_server_state,
        };
        if *self.withdrawn.borrow_and_update() {
            let state = self.state.borrow_and_update().clone();
            return Some(lvs_director::withdrawn(node_state, &state, &config));
        }
        Some(node_state)
    }

    /// Waits for a change. The tasks that report per server have debounced already. Cancel-safe.
    async fn changed(&mut self) -> Result<(), RecvError> {
        let is_withdrawn = *self.withdrawn.borrow();
        let servers = self.state.borrow().verdicts.len();
        tokio::select! {
            changed = self.config.changed() => changed,
            changed = self.vip_report.changed() => changed,
            changed = self.check_results.changed() => changed,
            changed = self.self_reports.changed() => changed,
            changed = self.host.changed() => changed,
            changed = self.silent_interfaces.changed() => changed,
            changed = self.neighbours.changed() => changed,
            changed = self.moved_off.changed() => changed,
            changed = self.claims.changed() => changed,
            changed = self.key_inventory.changed() => changed,
            changed = self.replica.changed() => changed,
            changed = self.vip_probes.changed() => changed,
            changed = self.bgp.changed() => changed,
            changed = self.units.changed() => changed,
            changed = self.tracks.changed() => changed,
            changed = self.conditions.changed() => changed,
            changed = self.withdrawn.changed() => changed,
            changed = debounced(servers, self.state.changed()), if is_withdrawn => changed,
        }
    }
}
