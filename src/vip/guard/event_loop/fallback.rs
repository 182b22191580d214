//! Passes ARP frames to groups in fallback mode, and logs quorum loss.

use super::EventLoop;
use crate::guard::{
    group_state::FallbackRole,
    leases::{LeaseEvent, Leases},
    switchover::arp_interest,
};

impl EventLoop {
    /// Reads pending ARP and neighbour discovery frames.
    pub(super) fn receive_arp(&mut self) {
        let Some(leases) = &self.leases else { return };
        let lease_interest = leases.arp_interest();
        let seen = self.executor.arp.take(&arp_interest(leases, self.switchover.as_ref()));
        for (group, kind) in seen {
            self.check_switchover_done(&group, kind);
            if lease_interest
                .values()
                .flat_map(|vips| vips.values())
                .any(|concerned| *concerned == group)
            {
                self.lease_event(LeaseEvent::Arp(group, kind));
            }
        }
    }

    /// Logs groups that enter or leave fallback mode. The address thread logs the address changes.
    pub(super) fn log_fallbacks(&mut self) {
        let now = self.leases.as_ref().map(Leases::fallbacks).unwrap_or_default();
        let before = std::mem::take(&mut self.fallbacks);
        for (group, _) in now.iter().filter(|(group, _)| !before.contains_key(*group)) {
            tracing::warn!(vip = %group, "lease quorum lost; electing the active director in fallback mode");
        }
        for (group, was) in before.iter().filter(|(group, _)| !now.contains_key(*group)) {
            match was {
                FallbackRole::Holding => {
                    tracing::info!(vip = %group, "fallback mode ended; this node was active")
                }
                FallbackRole::Electing => tracing::info!(vip = %group, "fallback mode ended"),
            }
        }
        self.fallbacks = now;
    }
}
