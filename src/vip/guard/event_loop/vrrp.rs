//! Passes VRRP advertisements, listener state and source addresses to the leases.

use super::EventLoop;
use crate::guard::leases::LeaseEvent;
use lvs_base::clock::{BootClock, Clock};
use lvs_model::Problem;

impl EventLoop {
    /// Reads pending advertisements and updates the listener state.
    pub(super) fn receive_vrrp(&mut self) {
        let adverts = self.executor.vrrp.take();
        // A router whose socket just failed must not declare the Master down.
        self.sync_vrrp_listeners();
        if !self.executor.vrrp.is_open() {
            return;
        }
        for advert in adverts {
            let Some(leases) = &self.leases else { break };
            // Any host on the network can flood these, so filter before stepping the leases.
            if leases.wants_advert(&advert) {
                self.dirty = true;
                self.lease_event(LeaseEvent::VrrpReceived(advert));
            } else if !leases.has_vrid(&advert.interface, advert.vrid) {
                self.dirty |= self.other_routers.record(advert, BootClock.now());
            }
        }
        if let Some(leases) = &self.leases {
            self.executor
                .vrrp
                .log_mismatches(leases.vrrp_mismatches().map(|problem| problem.line()));
        }
    }

    /// Reports changed listeners. A socket counts only once it has joined the multicast group.
    pub(super) fn sync_vrrp_listeners(&mut self) {
        let listeners = self.executor.vrrp.listeners();
        if self.leases.as_ref().is_some_and(|leases| *leases.vrrp_listeners() != listeners) {
            self.dirty = true;
            self.lease_event(LeaseEvent::VrrpListeners(listeners));
        }
    }

    pub(super) fn sync_vrrp_sources(&mut self) {
        let sources = self.watch.monitor.vrrp_sources();
        if self.leases.as_ref().is_some_and(|leases| *leases.vrrp_sources() != sources) {
            self.lease_event(LeaseEvent::VrrpSources(sources));
        }
    }
}
