//! Compares a group's wanted addresses with the installed ones.

use super::{GroupState, Placement};
use lvs_base::clock::BootInstant;
use std::net::IpAddr;

impl GroupState {
    /// Returns true if the lease, if there is one, covers the address.
    pub(super) fn may_have(&self, address: IpAddr) -> bool {
        !self.holds() || self.holder_mut.leased().contains(&address)
    }

    /// Returns true if the installed `place` should stay.
    fn should_keep(&self, place: &Placement) -> bool {
        ((!self.is_leaving && self.is_configured(place)) || self.transferring.contains(&place.1))
            && self.may_have(place.1)
    }

    /// Returns true if an installed address has left the group.
    pub(super) fn has_stale(&self) -> bool {
        self.placed.iter().any(|place| !self.should_keep(place))
    }

    /// Schedules an immediate removal of addresses that have left the group.
    pub(super) fn schedule_stale_removal(&mut self) {
        self.stale_due = (self.held.is_some() && self.has_stale()).then(BootInstant::default);
    }

    pub(in crate::guard) fn is_configured(&self, (interface, address): &Placement) -> bool {
        let group = &self.spec.group;
        group.addresses.contains(address) && group.interface_of(*address) == interface
    }

    pub(super) fn configured_places(&self) -> impl Iterator<Item = Placement> + '_ {
        self.spec.group.placements().map(|(interface, address)| (interface.to_owned(), address))
    }

    /// The configured and transferring addresses that the lease covers.
    pub(super) fn wanted(&self) -> impl Iterator<Item = Placement> + '_ {
        let kept = self.placed.iter().filter(|place| {
            self.transferring.contains(&place.1) && (self.is_leaving || !self.is_configured(place))
        });
        self.configured_places()
            .filter(|_| !self.is_leaving)
            .chain(kept.cloned())
            .filter(|(_, address)| self.may_have(*address))
    }

    /// Returns true if the address lifetimes outlast a lease ending at `until`, so that the renewal
    /// needs no kernel request. Lifetimes are whole seconds, and leases are usually shorter.
    pub(super) fn outlasts(&self, until: BootInstant) -> bool {
        let kept = self.valid_until.is_some_and(|valid_until| valid_until >= until);
        kept && self.held.is_some() && !self.has_stale() && self.has_placed_all()
    }

    /// Cheaper variant of `outlasts` for a renewal of the same addresses. Any address change has
    /// already been requested.
    pub(super) fn is_settled_until(&self, until: BootInstant) -> bool {
        let is_settled = self.held.is_some()
            && !self.needs_install
            && self.stale_due.is_none()
            && !self.is_pending();
        is_settled && self.valid_until.is_some_and(|valid_until| valid_until >= until)
    }

    /// Returns true if every configured address that the lease covers is installed.
    fn has_placed_all(&self) -> bool {
        let placed = self
            .placed
            .iter()
            .filter(|place| self.is_configured(place) && self.may_have(place.1))
            .count();
        self.is_leaving
            || placed
                == self
                    .spec
                    .group
                    .addresses
                    .iter()
                    .filter(|address| self.may_have(**address))
                    .count()
    }
}
