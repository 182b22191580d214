//! Starts a switchover and reports its ARP gap to the worker.

use super::EventLoop;
use crate::{
    guard::{leases::LeaseEvent, protocol::ToWorker, switchover::SwitchoverTimer},
    lease::ArpKind,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_model::{NodeId, VipName};

impl EventLoop {
    /// Only the latest switchover is timed.
    pub(super) fn switch_over(&mut self, group: VipName, to: NodeId) {
        tracing::info!(vip = %group, %to, "switchover started");
        let held = self
            .leases
            .as_ref()
            .and_then(|leases| leases.claims().held.remove(&group))
            .unwrap_or_default();
        self.switchover = Some(SwitchoverTimer::new(&group, held, BootClock.now()));
        self.lease_event(LeaseEvent::SwitchOver { group, to });
    }

    /// Completes the switchover if this frame is another machine's claim of the VIP.
    pub(super) fn check_switchover_done(&mut self, group: &VipName, kind: ArpKind) {
        let seen = self
            .switchover
            .as_ref()
            .and_then(|switchover| switchover.gap(group, kind, BootClock.now()));
        if let Some(gap) = seen {
            self.switchover = None;
            // Close the socket now. Unread frames would keep waking the loop.
            if let Some(leases) = &self.leases {
                self.executor.arp.listen(&leases.arp_interest());
            }
            tracing::info!(vip = %group, micros = gap.as_micros(), "switchover complete: another host announced the VIP");
            self.send(ToWorker::SwitchedOver { group: group.clone(), gap });
        }
    }
}
