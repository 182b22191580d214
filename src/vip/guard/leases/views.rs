//! Read-only views of the leases.

use super::{GroupState, Leases, Placement};
use crate::guard::sightings::Claims;
use lvs_model::{Holding, Obstacles, Ownership, VipName};
use std::collections::BTreeSet;

impl Leases {
    /// The state of every group, as reported to the worker.
    pub fn ownership(&self) -> Ownership {
        let holding = |group| self.groups_here.get(group).map_or(Holding::NotHeld, GroupState::holding);
        self.orders.keys().map(|group| (group.clone(), holding(group))).collect()
    }

    /// Reasons why this node cannot hold groups: kernel errors, its clock, VRRP faults and
    /// interfaces.
    pub fn obstacles(&self) -> Obstacles {
        let refused = self.groups_here.iter().filter_map(|(group, state)| Some((group.clone(), state.refused()?.to_owned())));
        let clock = self.clock.trouble().into_iter();
        let clock = clock.flat_map(|why| self.groups_here.keys().map(move |group| (group.clone(), why.clone())));
        let of_routers = self.faulty_routers().chain(self.mute_routers());
        self.of_all_together(refused.chain(clock).chain(of_routers).chain(self.barred.clone()).collect())
    }

    /// The last value of `LeaseEvent::Links`.
    pub fn barred(&self) -> &Obstacles {
        &self.barred
    }

    /// The addresses that the leases have on interfaces.
    pub fn claims(&self) -> Claims {
        let held = |(group, state): (&VipName, &GroupState)| Some((group.clone(), state.stays_at()?.clone()));
        Claims {
            ours: self.groups_here.values().flat_map(GroupState::claims).collect(),
            held: self.groups_here.iter().filter_map(held).collect(),
        }
    }

    /// Every address that this node has installed or may install.
    pub fn places(&self) -> BTreeSet<Placement> {
        self.groups_here.values().flat_map(GroupState::places).collect()
    }

    /// Returns true once everything is released after `LeaseEvent::RetireAll`.
    pub fn all_retired(&self) -> bool {
        self.groups_here.values().all(GroupState::is_retired)
    }
}
