//! Accessors for the simulation.

use super::{GroupState, HolderState, LeaseTiming, Leases, Placement};
use lvs_base::clock::BootInstant;
use lvs_model::VipName;

impl Leases {
    /// Changes the ttl of future requests.
    #[doc(hidden)]
    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.timing = timing;
        self.groups.values_mut().for_each(|state| state.holder_mut().set_timing(timing));
        self.update_removal_reserve();
        // An immediate tick recomputes the deadlines.
        self.deadline = Some(BootInstant::default());
        self.deadlines_changed = true;
    }

    /// Expiry of the lease under which this node has `place` for `group`, if any.
    #[doc(hidden)]
    pub fn lease_on(&self, group: &VipName, place: &Placement) -> Option<BootInstant> {
        let state = self
            .groups
            .get(group)
            .filter(|state| state.placed().contains(place) && state.leased().contains(&place.1))?;
        match state.state() {
            HolderState::Holding { until, .. } => Some(until),
            HolderState::Idle
            | HolderState::Requesting
            | HolderState::Removing
            | HolderState::Retired => None,
        }
    }

    #[doc(hidden)]
    pub fn states(&self) -> impl Iterator<Item = (&VipName, &GroupState)> {
        self.groups.iter()
    }
}
