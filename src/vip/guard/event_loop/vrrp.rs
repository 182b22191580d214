//! Passes VRRP advertisements, listener state and source addresses to the leases.

use super::EventLoop;
use lvs_model::Problem;
use lvs_base::clock::{BootClock, Clock};
use crate::guard::leases::LeaseEvent;

impl EventLoop {
    /// Reads pending advertisements and updates the listener state.
    pub(super) fn hear_routers(&mut self) {
        let all_heard = self.executor.vrrp.take();
        // A router whose socket just failed must not declare the Master down.
        self.tell_vrrp_ears();
        if !self.executor.vrrp.is_open() {
            return;
        }
        for heard in all_heard {
            let Some(leases) = &self.leases else { break };
            // Any host on the network can flood these, so filter before stepping the leases.
            if leases.is_concerned(&heard) {
                self.stirred = true;
                self.lease_event(LeaseEvent::Advertised(heard));
            } else if !leases.has_vrid(&heard.interface, heard.vrid) {
                self.stirred |= self.other_routers.hear(heard, BootClock.now());
            }
        }
        if let Some(leases) = &self.leases {
            self.executor.vrrp.tell_of(leases.strangers().map(|problem| problem.line()));
        }
    }

    /// Reports changed listeners. A socket counts only once it has joined the multicast group.
    pub(super) fn tell_vrrp_ears(&mut self) {
        let ears = self.executor.vrrp.ears();
        if self.leases.as_ref().is_some_and(|leases| *leases.vrrp_ears() != ears) {
            self.stirred = true;
            self.lease_event(LeaseEvent::VrrpEars(ears));
        }
    }

    pub(super) fn tell_vrrp_sources(&mut self) {
        let sources = self.watch.sightings.vrrp_sources();
        if self.leases.as_ref().is_some_and(|leases| *leases.vrrp_sources() != sources) {
            self.lease_event(LeaseEvent::VrrpSources(sources));
        }
    }
}
