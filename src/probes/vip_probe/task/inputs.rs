//! The channels that both tasks use.

use crate::vip_probe::roster::Rosters;
use lvs_cluster::gossip::ClusterView;
use lvs_host::HostFacts;
use lvs_model::{NodeName, VipProbeReport, state::ClusterState};
use std::sync::Arc;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// The inputs and the output of the tasks.
#[derive(Clone)]
pub struct ProbeInputs {
    pub me: NodeName,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub host: watch::Receiver<Arc<HostFacts>>,
    /// This node's report, for gossip and for its fitness.
    pub report: watch::Sender<VipProbeReport>,
}

impl ProbeInputs {
    pub(super) fn latest(&mut self) -> (Arc<ClusterState>, Arc<ClusterView>) {
        let state = self.state.borrow_and_update().clone();
        (state, self.view.borrow_and_update().clone())
    }

    /// Waits for a change, but at least until `not_before`. Cancel-safe.
    pub(super) async fn changed(&mut self, not_before: Instant) {
        sleep_until(not_before).await;
        tokio::select! {
            Ok(()) = self.state.changed() => {}
            Ok(()) = self.view.changed() => {}
            // The member is stopping.
            else => std::future::pending().await,
        }
    }
}

/// The rosters of the latest configuration.
#[derive(Default)]
pub(super) struct CachedRosters(Option<(u64, Arc<Rosters>)>);

impl CachedRosters {
    pub fn get(&mut self, state: &ClusterState) -> Arc<Rosters> {
        self.0.take_if(|(version, _)| *version != state.rules_version());
        self.0
            .get_or_insert_with(|| {
                (state.rules_version(), Arc::new(Rosters::from_rules(&state.rules)))
            })
            .1
            .clone()
    }
}
