//! What the guard's loop does for virtual routers: it hands on what others advertise, where they are heard, and from which address this node may speak.

use super::EventLoop;
use crate::model::Problem;
use crate::{
    clock::{BootClock, Clock},
    guard::leases::LeaseEvent,
};

impl EventLoop {
    /// Other routers have advertised, or may have; or they are heard from now on.
    pub(super) fn hear_routers(&mut self) {
        let all_heard = self.executor.vrrp.take();
        // A socket that has just failed hears nobody, and its router is not to take a master for dead.
        self.tell_vrrp_ears();
        if !self.executor.vrrp.is_open() {
            return;
        }
        for heard in all_heard {
            let Some(leases) = &self.leases else { break };
            // Whoever is on the network can send any number of them.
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

    /// At each change: a socket is opened or closed by what the leases want, and hears only once the kernel has taken it in.
    pub(super) fn tell_vrrp_ears(&mut self) {
        let ears = self.executor.vrrp.ears();
        if self.leases.as_ref().is_some_and(|leases| *leases.vrrp_ears() != ears) {
            self.stirred = true;
            self.lease_event(LeaseEvent::VrrpEars(ears));
        }
    }

    /// At each change.
    pub(super) fn tell_vrrp_sources(&mut self) {
        let sources = self.watch.sightings.vrrp_sources();
        if self.leases.as_ref().is_some_and(|leases| *leases.vrrp_sources() != sources) {
            self.lease_event(LeaseEvent::VrrpSources(sources));
        }
    }
}
