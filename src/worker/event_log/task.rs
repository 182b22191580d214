//! Records the events that this node observes.

use super::{
    observer::EventDetector,
    takeovers::{Takeover, TakeoverInput, Takeovers},
};
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_cluster::{gossip::ClusterView, raft::RaftView};
use lvs_events::EventLog;
use lvs_model::{Event, HoldBlockers, NodeId, NodeName, Ownership, state::ClusterState};
use lvs_reconcile::ReconcileReport;
use lvs_vip::guard::protocol::AddressDrift;
use std::sync::Arc;
use tokio::{
    sync::{
        broadcast::{self, error::RecvError},
        watch,
    },
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// The inputs of the task.
pub struct EventSources {
    pub me: NodeName,
    pub id: NodeId,
    /// Events from applied Raft log entries.
    pub log: broadcast::Receiver<Arc<Vec<Event>>>,
    pub raft: watch::Receiver<RaftView>,
    pub state: watch::Receiver<Arc<ClusterState>>,
    /// The gossip view.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// The groups that this node's guard holds.
    pub ownership: watch::Receiver<Ownership>,
    /// The groups that it cannot take.
    pub blockers: watch::Receiver<HoldBlockers>,
    /// Outside changes to VIP addresses that the guard reverted.
    pub drifts: broadcast::Receiver<AddressDrift>,
    /// The reconciler's latest report.
    pub report: watch::Receiver<ReconcileReport>,
}

/// Records events until `shutdown`.
pub async fn run(sources: EventSources, record: EventLog, shutdown: CancellationToken) {
    let EventSources {
        me,
        id,
        mut log,
        mut raft,
        state,
        mut view,
        mut ownership,
        mut blockers,
        mut drifts,
        mut report,
    } = sources;
    let mut detector = EventDetector::new(me.clone());
    let mut reverted = None::<AddressDrift>;
    let mut takeovers = Takeovers::new(unix_ms(BootClock.unix_now()));
    loop {
        let now = BootClock.now();
        let unix_ms = unix_ms(BootClock.unix_now());
        let gossip = view.borrow_and_update().clone();
        let held = ownership.borrow_and_update().clone();
        let taken = {
            let state = &state.borrow().clone();
            takeovers.step(TakeoverInput { me: &me, ownership: &held, view: &gossip, state, now })
        };
        for Takeover { vip, from, cause: why, .. } in &taken {
            if let Some(from) = from {
                tracing::info!(%vip, %from, to = %me, why, "active director changed");
            }
        }
        let mut events: Vec<Event> = taken.iter().filter_map(|taken| taken.event(&me)).collect();
        events.extend(detector.on_ownership(&held, &gossip, unix_ms));
        events.extend(detector.on_blockers(&blockers.borrow_and_update(), now, unix_ms));
        {
            let report = report.borrow_and_update();
            events.extend(detector.drift_repeats(&report.recent_drift, now, unix_ms));
            events.extend(detector.on_report(&report, now, unix_ms));
        }
        events.extend(
            reverted
                .take()
                .and_then(|drift| detector.on_revert(&drift.step, &drift.found, now, unix_ms)),
        );
        let leader_term = Some(raft.borrow_and_update())
            .filter(|raft| raft.quorum && raft.leader == Some(id))
            .map(|raft| raft.term);
        events.extend(detector.on_leadership(leader_term, unix_ms));
        events.into_iter().for_each(|event| record.add(event));
        let due = detector.next_due(now).into_iter().chain(takeovers.next_due(now)).min();
        // Watches and channels keep unseen values, so all arms are cancel-safe.
        let is_open = tokio::select! {
            () = shutdown.cancelled() => return,
            events = log.recv() => match events {
                Ok(events) => {
                    Arc::unwrap_or_clone(events).into_iter().for_each(|event| record.add(event));
                    true
                }
                Err(RecvError::Lagged(missed)) => {
                    tracing::warn!(missed, "dropped events: the Raft log is changing too fast");
                    true
                }
                Err(RecvError::Closed) => false,
            },
            drift = drifts.recv() => match drift {
                Ok(drift) => {
                    reverted = Some(drift);
                    true
                }
                Err(RecvError::Lagged(_)) => true,
                Err(RecvError::Closed) => false,
            },
            changed = raft.changed() => changed.is_ok(),
            changed = view.changed() => changed.is_ok(),
            changed = ownership.changed() => changed.is_ok(),
            changed = blockers.changed() => changed.is_ok(),
            changed = report.changed() => changed.is_ok(),
            () = sleep(due.unwrap_or_default()), if due.is_some() => true,
        };
        if !is_open {
            // A sender is gone: either shutdown has begun, or that task reports its own failure.
            return shutdown.cancelled().await;
        }
    }
}
