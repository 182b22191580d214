//! Publishes the guard's state to the worker, the service manager and the VIP file.

use super::EventLoop;
use lvs_base::clock::{BootClock, Clock};
use crate::guard::{leases::Leases, protocol::{AddressDrift, ToWorker}, report::Standing};
use lvs_model::{Obstacles, Ownership, VipName};
use std::collections::BTreeSet;

impl EventLoop {
    /// Publishes whatever has changed.
    pub(super) fn tell_all(&mut self) {
        self.note_places();
        self.log_fallbacks();
        let (ownership, obstacles) =
            self.leases.as_ref().map(|leases| (leases.ownership(), leases.obstacles())).unwrap_or_default();
        let stand = (ownership, obstacles, self.executor.has_no_fence());
        self.tell_manager(&stand.0);
        self.tell_ownership(stand);
        self.tell_remarks();
    }

    /// Sent on every change and after `Hello`.
    fn tell_ownership(&mut self, stand: (Ownership, Obstacles, Option<String>)) {
        if self.greeted && self.told.as_ref() != Some(&stand) {
            self.told = Some(stand.clone());
            self.tell(ToWorker::Ownership(stand.0, stand.1, stand.2));
        }
    }

    /// Best effort: drift is also logged, in case the worker is not ready or is backlogged.
    pub(super) fn tell_drift(&mut self, drift: AddressDrift) {
        if let Some(worker) = self.workers.running().filter(|_| self.greeted) {
            worker.mention(ToWorker::PutBack(drift));
        }
    }

    /// Sends status changes and watchdog pings.
    fn tell_manager(&mut self, held: &Ownership) {
        let now = BootClock.now();
        let waits_for = self.not_started.clone().or_else(|| self.executor.waits_for());
        let standing = Standing {
            served: self.supervisor.has_served(),
            tended: self.supervisor.is_tended(now),
            worker: self.supervisor.is_running(),
            other_build: self.other_build,
            withdrawn: self.withdrawn,
            node: self.identity.as_ref().map(|identity| (identity.id, identity.cluster_id.as_str())),
            not_started: waits_for.as_deref(),
            held,
        };
        let words = self.report.step(standing, now);
        self.manager.tell(&words);
    }

    pub(super) fn tell(&mut self, what: ToWorker) {
        let Some(worker) = self.workers.running() else { return };
        if let Err(error) = worker.tell(what) {
            tracing::error!(%error, "killing the worker");
            worker.kill();
        }
    }

    /// Queues another announcement of these groups, if held, for the loop's next turn.
    pub(super) fn announce_again(&mut self, groups: &BTreeSet<VipName>) {
        let held = self.leases.as_ref().map(|leases| leases.claims().held).unwrap_or_default();
        let places = held.iter().filter(|(group, _)| groups.contains(*group)).flat_map(|(_, places)| places);
        self.executor.announcer.waiting.put(places);
    }

    fn note_places(&mut self) {
        // Until the startup sweep, the file must keep listing the previous run's addresses.
        if self.executor.waits_for().is_none() {
            let places = self.leases.as_ref().map(Leases::places).unwrap_or_default();
            self.vip_file.set(&places);
        }
    }
}
