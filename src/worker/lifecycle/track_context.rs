//! Answers the tracks' questions about the cluster.

use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_health::TrackContext;
use lvs_model::{NodeName, Track, state::ClusterState};
use std::{future::pending, net::IpAddr, sync::Arc};
use tokio::sync::watch;

pub(super) struct ClusterContext {
    pub(super) me: NodeName,
    pub(super) state: watch::Receiver<Arc<ClusterState>>,
    pub(super) view: watch::Receiver<Arc<ClusterView>>,
}

impl TrackContext for ClusterContext {
    fn is_shared(&self, track: &Track) -> bool {
        let state = self.state.borrow().clone();
        let view = self.view.borrow().clone();
        Directors::new(&state, &view).all_share_fault(&self.me, track)
    }

    fn is_holder(&self, track: &Track) -> bool {
        let state = self.state.borrow().clone();
        let view = self.view.borrow().clone();
        Directors::new(&state, &view).holds_tracked_group(&self.me, track)
    }

    fn latest_round(&self, track: &Track) -> u64 {
        let state = self.state.borrow().clone();
        let view = self.view.borrow().clone();
        Directors::new(&state, &view).latest_round(&self.me, track)
    }

    async fn round_after(&self, track: &Track, round: u64) {
        let mut view = self.view.clone();
        while self.latest_round(track) <= round {
            if view.changed().await.is_err() {
                // The member is stopping.
                pending::<()>().await;
            }
        }
    }

    fn own_vips(&self, track: &Track) -> Vec<IpAddr> {
        let state = self.state.borrow().clone();
        let view = self.view.borrow().clone();
        let groups = state
            .rules
            .groups_without_services()
            .filter(|group| track.applies_to(&group.name) && view.holds(&self.me, &group.name));
        groups.flat_map(|group| group.routable_addresses()).collect()
    }
}
