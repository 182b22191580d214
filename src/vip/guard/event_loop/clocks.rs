//! Compares the local clock with other guards' clocks and reports the result to the leases.

use super::EventLoop;
use crate::guard::{io::socket::Incoming, leases::LeaseEvent};
use lvs_model::LeaseMembership;

impl EventLoop {
    /// Call before handling the datagram's messages.
    pub(super) fn compare_clocks(&mut self, incoming: &Incoming) {
        let Some(clocks) = &mut self.clocks else { return };
        let Incoming { from, session, stamp, at, .. } = incoming;
        if clocks.rates.record(*from, *session, *stamp, *at) {
            self.dirty = true;
            if let Some(own) = clocks.log_changes() {
                self.lease_event(LeaseEvent::Clock(own));
            }
        }
    }

    pub(super) fn set_clock_voters(&mut self, membership: &LeaseMembership) {
        if let Some(clocks) = &mut self.clocks {
            clocks.rates.set_voters(membership.all_voters().collect());
        }
    }
}
