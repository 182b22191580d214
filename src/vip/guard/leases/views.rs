//! Read-only views of the leases.

use super::{GroupState, Leases, Placement};
use crate::guard::interface_monitor::Claims;
use lvs_model::{HoldBlockers, Holding, Ownership, VipName};
use std::collections::BTreeSet;

impl Leases {
    /// The state of every group, as reported to the worker.
    pub fn ownership(&self) -> Ownership {
        let holding = |group| self.groups.get(group).map_or(Holding::NotHeld, GroupState::holding);
        self.specs.keys().map(|group| (group.clone(), holding(group))).collect()
    }

    /// Reasons why this node cannot hold groups: kernel errors, its clock, VRRP faults and
    /// interfaces.
    pub fn blockers(&self) -> HoldBlockers {
        let refused = self
            .groups
            .iter()
            .filter_map(|(group, state)| Some((group.clone(), state.install_error()?.to_owned())));
        let clock = self.clock.problem().into_iter();
        let clock =
            clock.flat_map(|why| self.groups.keys().map(move |group| (group.clone(), why.clone())));
        let of_routers = self.faulty_routers().chain(self.sourceless_routers());
        self.with_sync_blockers(
            refused.chain(clock).chain(of_routers).chain(self.blocked_links.clone()).collect(),
        )
    }

    /// The last value of `LeaseEvent::Links`.
    pub fn blocked_links(&self) -> &HoldBlockers {
        &self.blocked_links
    }

    /// The addresses that the leases have on interfaces.
    pub fn claims(&self) -> Claims {
        let held = |(group, state): (&VipName, &GroupState)| {
            Some((group.clone(), state.held_places()?.clone()))
        };
        Claims {
            ours: self.groups.values().flat_map(GroupState::claims).collect(),
            held: self.groups.iter().filter_map(held).collect(),
        }
    }

    /// Every address that this node has installed or may install.
    pub fn places(&self) -> BTreeSet<Placement> {
        self.groups.values().flat_map(GroupState::places).collect()
    }

    /// Returns true once everything is released after `LeaseEvent::RetireAll`.
    pub fn all_retired(&self) -> bool {
        self.groups.values().all(GroupState::is_retired)
    }
}
