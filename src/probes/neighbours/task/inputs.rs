//! The inputs that both neighbour tasks share.

use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    tasks::sleep_until_some,
};
use lvs_cluster::gossip::ClusterView;
use lvs_model::{NeighbourReport, NodeName, state::ClusterState};
use lvs_vip::guard::GuardHandle;
use std::{future::pending, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

/// Debounce interval, since gossip arrives in bursts.
const DEBOUNCE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct NeighbourInputs {
    pub me: NodeName,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// Used to re-announce VIPs.
    pub guard: GuardHandle,
}

impl NeighbourInputs {
    /// The current state and view, marked as seen.
    pub fn snapshot(&mut self) -> (Arc<ClusterState>, Arc<ClusterView>) {
        (self.state.borrow_and_update().clone(), self.view.borrow_and_update().clone())
    }

    /// Waits for a change, or forever once the inputs are closed. Cancel-safe.
    async fn changed(&mut self) {
        let changed = tokio::select! {
            changed = self.state.changed() => changed,
            changed = self.view.changed() => changed,
        };
        match changed {
            Ok(()) => sleep(DEBOUNCE).await,
            Err(_stopping) => pending().await,
        }
    }

    /// Waits until `next` or a change.
    pub async fn wait(&mut self, next: Option<BootInstant>) {
        let at = next.map(|next| Instant::now() + (next - BootClock.now()));
        // Both arms are cancel-safe: the caller rereads the inputs anyway.
        tokio::select! {
            () = self.changed() => {}
            () = sleep_until_some(at) => {}
        }
    }
}

/// Updates the report, and notifies receivers only if it changed.
pub fn update_report(
    out: &watch::Sender<Arc<NeighbourReport>>,
    change: impl FnOnce(&mut NeighbourReport),
) {
    out.send_if_modified(|last| {
        let mut report = NeighbourReport::clone(last);
        change(&mut report);
        let differs = **last != report;
        if differs {
            *last = Arc::new(report);
        }
        differs
    });
}
