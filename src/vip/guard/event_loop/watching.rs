//! Reacts to interface and address changes: informs the leases and removes VIPs that other programs
//! added.

use super::EventLoop;
use crate::guard::{
    clock_report::ClockMonitor,
    leases::LeaseEvent,
    protocol::{AddressDrift, GroupSpec, ToWorker},
    unexpected_addresses::{UnexpectedAddress, UnexpectedAddresses},
};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_model::HoldBlockers;

impl EventLoop {
    /// Evaluates the interfaces and acts on the result. Does nothing until all netlink events are
    /// read, or if nothing changed, as after an address refresh.
    pub(super) fn check_interfaces(&mut self) {
        let (now, is_busy) = (BootClock.now(), self.executor.is_busy());
        let is_current = self.watch.catch_up(now);
        if self.watch.start_dump(now) {
            self.executor.list();
        }
        if !is_current || !self.watch.monitor.has_changes(is_busy, now) {
            return;
        }
        self.dirty = true;
        let Some(leases) = &self.leases else { return };
        let assessment = self.watch.monitor.assess(&leases.claims(), is_busy, now);
        if *leases.blocked_links() != assessment.blocked {
            log_links(leases.blocked_links(), &assessment.blocked);
            self.lease_event(LeaseEvent::Links(assessment.blocked));
        }
        for group in assessment.to_restore {
            self.lease_event(LeaseEvent::NeedsRestore(group));
        }
        for unexpected in assessment.unexpected {
            self.executor.remove_unexpected(unexpected);
        }
        self.sync_vrrp_sources();
    }

    pub(super) fn check_interfaces_if_due(&mut self, now: BootInstant) {
        if self.watch.deadline(self.executor.is_busy()).is_some_and(|deadline| deadline <= now) {
            self.check_interfaces();
        }
    }

    /// Call before the leases get the groups. Their startup removal would otherwise delete an
    /// unexpected address without reporting it.
    pub(super) fn monitor_groups(&mut self, specs: &[GroupSpec]) {
        let Some(identity) = &self.identity else { return };
        self.watch.monitor.set_groups(specs, identity.id);
        self.check_interfaces();
    }

    /// Handles the result of removing an unexpected address.
    pub(super) fn on_unexpected_removed(
        &mut self,
        unexpected: &UnexpectedAddress,
        result: Result<(), String>,
    ) {
        let UnexpectedAddress { group, address, interface } = unexpected;
        let attempts =
            self.watch.monitor.record_removal(unexpected, result.clone(), BootClock.now());
        let is_recurring = UnexpectedAddresses::is_recurring(attempts);
        if result.is_ok() {
            let (step, found) =
                (format!("remove {address} from {interface}"), format!("{address} on {interface}"));
            self.send_drift(AddressDrift { step, found });
        }
        match result {
            Err(why) => {
                tracing::error!(vip = %group, %address, interface, error = why, attempts, "cannot remove a VIP that another program added; retrying");
            }
            Ok(()) if is_recurring => {
                tracing::error!(vip = %group, %address, interface, attempts, "another program keeps adding the VIP; removed it and backing off");
            }
            Ok(()) => {
                tracing::warn!(vip = %group, %address, interface, attempts, "removed a VIP that another program added");
            }
        }
    }

    /// Sent on every change and after `Hello`.
    pub(super) fn send_problems(&mut self) {
        let clocks = self.clocks.as_ref().map(ClockMonitor::problems).unwrap_or_default();
        let routers = self
            .leases
            .iter()
            .flat_map(|leases| leases.vrrp_send_problems().chain(leases.vrrp_mismatches()));
        let notes = self.other_routers.notes(BootClock.now());
        let machine =
            self.watch.monitor.problems().into_iter().chain(self.executor.fence_fallback.clone());
        let problems: Vec<_> =
            clocks.into_iter().chain(machine).chain(routers).chain(notes).collect();
        if self.greeted && self.watch.last_sent.as_ref() != Some(&problems) {
            self.watch.last_sent = Some(problems.clone());
            self.send(ToWorker::Problems(problems));
        }
    }
}

fn log_links(before: &HoldBlockers, now: &HoldBlockers) {
    for (group, why) in now.iter().filter(|(group, why)| before.get(*group) != Some(why)) {
        tracing::warn!(vip = %group, why, "interface unusable; leaving the VIP to other directors");
    }
    for group in before.keys().filter(|group| !now.contains_key(*group)) {
        tracing::info!(vip = %group, "VIP interface is usable again");
    }
}
