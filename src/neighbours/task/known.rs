//! What both tasks go by, and how they wait.

use crate::{
    clock::{BootClock, BootInstant, Clock},
    gossip::ClusterView,
    guard::GuardHandle,
    model::{NeighbourReport, NodeName},
    rules::ClusterState,
    tasks::sleep_until_some,
};
use std::{future::pending, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

/// What is gossiped comes in bursts, which are taken together.
const SETTLES: Duration = Duration::from_millis(100);

/// What this node's part is worked out from.
#[derive(Clone)]
pub struct NeighbourInputs {
    /// This node.
    pub me: NodeName,
    /// The replicated state.
    pub state: watch::Receiver<Arc<ClusterState>>,
    /// What gossip brings.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// To have VIPs announced again.
    pub guard: GuardHandle,
}

impl NeighbourInputs {
    /// What is known now.
    pub fn known(&mut self) -> (Arc<ClusterState>, Arc<ClusterView>) {
        (self.state.borrow_and_update().clone(), self.view.borrow_and_update().clone())
    }

    /// Waits until something else is known; for ever when that cannot be. Cancel-safe.
    async fn changed(&mut self) {
        let changed = tokio::select! {
            changed = self.state.changed() => changed,
            changed = self.view.changed() => changed,
        };
        match changed {
            Ok(()) => sleep(SETTLES).await,
            Err(_stopping) => pending().await,
        }
    }

    /// Waits until then, or until something else is known.
    pub async fn until(&mut self, next: Option<BootInstant>) {
        let at = next.map(|next| Instant::now() + (next - BootClock.now()));
        // Both are cancel-safe: what has changed is looked at in any case.
        tokio::select! {
            () = self.changed() => {}
            () = sleep_until_some(at) => {}
        }
    }
}

/// Says it if it is something else than what was said last.
pub fn say(out: &watch::Sender<Arc<NeighbourReport>>, change: impl FnOnce(&mut NeighbourReport)) {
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
