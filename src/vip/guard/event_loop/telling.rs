//! Publishes the guard's state to the worker, the service manager and the VIP file.

use super::EventLoop;
use crate::guard::{
    leases::Leases,
    protocol::{AddressDrift, ToWorker},
    report::GuardStatus,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_model::{HoldBlockers, Ownership, VipName};
use std::collections::BTreeSet;

impl EventLoop {
    /// Publishes whatever has changed.
    pub(super) fn publish_state(&mut self) {
        self.record_placements();
        self.log_fallbacks();
        let (ownership, obstacles) = self
            .leases
            .as_ref()
            .map(|leases| (leases.ownership(), leases.blockers()))
            .unwrap_or_default();
        let state = (ownership, obstacles, self.executor.fence_error());
        self.notify_manager(&state.0);
        self.send_ownership(state);
        self.send_problems();
    }

    /// Sent on every change and after `Hello`.
    fn send_ownership(&mut self, state: (Ownership, HoldBlockers, Option<String>)) {
        if self.greeted && self.last_sent.as_ref() != Some(&state) {
            self.last_sent = Some(state.clone());
            self.send(ToWorker::Ownership(state.0, state.1, state.2));
        }
    }

    /// Best effort: drift is also logged, in case the worker is not ready or is backlogged.
    pub(super) fn send_drift(&mut self, drift: AddressDrift) {
        if let Some(worker) = self.workers.running().filter(|_| self.greeted) {
            worker.send_if_room(ToWorker::Drift(drift));
        }
    }

    /// Sends status changes and watchdog pings.
    fn notify_manager(&mut self, held: &Ownership) {
        let now = BootClock.now();
        let waits_for = self.not_started.clone().or_else(|| self.executor.waits_for());
        let status = GuardStatus {
            served: self.supervisor.has_served(),
            worker_alive: self.supervisor.is_worker_alive(now),
            worker: self.supervisor.is_running(),
            other_build: self.other_build,
            withdrawn: self.withdrawn,
            node: self
                .identity
                .as_ref()
                .map(|identity| (identity.id, identity.cluster_id.as_str())),
            not_started: waits_for.as_deref(),
            held,
        };
        let notifications = self.report.step(status, now);
        self.manager.notify(&notifications);
    }

    pub(super) fn send(&mut self, message: ToWorker) {
        let Some(worker) = self.workers.running() else { return };
        if let Err(error) = worker.send(message) {
            tracing::error!(%error, "killing the worker");
            worker.kill();
        }
    }

    /// Queues another announcement of these groups, if held, for the loop's next turn.
    pub(super) fn announce_again(&mut self, groups: &BTreeSet<VipName>) {
        let held = self.leases.as_ref().map(|leases| leases.claims().held).unwrap_or_default();
        let places =
            held.iter().filter(|(group, _)| groups.contains(*group)).flat_map(|(_, places)| places);
        self.executor.announcer.queue.push(places);
    }

    fn record_placements(&mut self) {
        // Until the startup sweep, the file must keep listing the previous run's addresses.
        if self.executor.waits_for().is_none() {
            let places = self.leases.as_ref().map(Leases::places).unwrap_or_default();
            self.vip_file.set(&places);
        }
    }
}
