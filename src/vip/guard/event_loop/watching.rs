//! Reacts to interface and address changes: informs the leases and removes VIPs that other programs
//! added.

use super::EventLoop;
use lvs_base::clock::{BootClock, BootInstant, Clock};
use crate::guard::{clock_report::Clocks, leases::LeaseEvent, protocol::{AddressDrift, GroupOrder, ToWorker}, strays::{Stray, Strays}};
use lvs_model::Obstacles;

impl EventLoop {
    /// Evaluates the interfaces and acts on the result. Does nothing until all netlink events are
    /// read, or if nothing changed, as after an address refresh.
    pub(super) fn look(&mut self) {
        let (now, is_busy) = (BootClock.now(), self.executor.is_busy());
        let is_all = self.watch.catch_up(now);
        if self.watch.begins_list(now) {
            self.executor.list();
        }
        if !is_all || !self.watch.sightings.has_news(is_busy, now) {
            return;
        }
        self.stirred = true;
        let Some(leases) = &self.leases else { return };
        let judgement = self.watch.sightings.judge(&leases.claims(), is_busy, now);
        if *leases.barred() != judgement.barred {
            log_links(leases.barred(), &judgement.barred);
            self.lease_event(LeaseEvent::Links(judgement.barred));
        }
        for group in judgement.disturbed {
            self.lease_event(LeaseEvent::Disturbed(group));
        }
        for stray in judgement.strays {
            self.executor.take_off_stray(stray);
        }
        self.tell_vrrp_sources();
    }

    pub(super) fn look_when_due(&mut self, now: BootInstant) {
        if self.watch.deadline(self.executor.is_busy()).is_some_and(|deadline| deadline <= now) {
            self.look();
        }
    }

    /// Call before the leases get the groups. Their startup removal would otherwise delete an
    /// unexpected address without reporting it.
    pub(super) fn watch_for(&mut self, orders: &[GroupOrder]) {
        let Some(identity) = &self.identity else { return };
        self.watch.sightings.set_groups(orders, identity.id);
        self.look();
    }

    /// Handles the result of removing an unexpected address.
    pub(super) fn taken_off(&mut self, stray: &Stray, result: Result<(), String>) {
        let Stray { group, address, interface } = stray;
        let attempts = self.watch.sightings.taken_off(stray, result.clone(), BootClock.now());
        let is_contest = Strays::is_contest(attempts);
        if result.is_ok() {
            let (step, found) = (format!("remove {address} from {interface}"), format!("{address} on {interface}"));
            self.tell_drift(AddressDrift { step, found });
        }
        match result {
            Err(why) => {
                tracing::error!(vip = %group, %address, interface, error = why, attempts, "cannot remove a VIP that another program added; retrying");
            }
            Ok(()) if is_contest => {
                tracing::error!(vip = %group, %address, interface, attempts, "another program keeps adding the VIP; removed it and backing off");
            }
            Ok(()) => {
                tracing::warn!(vip = %group, %address, interface, attempts, "removed a VIP that another program added");
            }
        }
    }

    /// Sent on every change and after `Hello`.
    pub(super) fn tell_remarks(&mut self) {
        let clocks = self.clocks.as_ref().map(Clocks::problems).unwrap_or_default();
        let routers = self.leases.iter().flat_map(|leases| leases.unsent().chain(leases.strangers()));
        let notes = self.other_routers.notes(BootClock.now());
        let machine = self.watch.sightings.problems().into_iter().chain(self.executor.fence_fallback.clone());
        let remarks: Vec<_> = clocks.into_iter().chain(machine).chain(routers).chain(notes).collect();
        if self.greeted && self.watch.told.as_ref() != Some(&remarks) {
            self.watch.told = Some(remarks.clone());
            self.tell(ToWorker::Remarks(remarks));
        }
    }
}

fn log_links(before: &Obstacles, now: &Obstacles) {
    for (group, why) in now.iter().filter(|(group, why)| before.get(*group) != Some(why)) {
        tracing::warn!(vip = %group, why, "interface unusable; leaving the VIP to other directors");
    }
    for group in before.keys().filter(|group| !now.contains_key(*group)) {
        tracing::info!(vip = %group, "VIP interface is usable again");
    }
}
