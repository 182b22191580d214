//! Compares a group's wanted addresses with the installed ones.

use super::{GroupState, Placement};
use lvs_base::clock::BootInstant;
use std::net::IpAddr;

impl GroupState {
    /// Returns true if the lease, if there is one, covers the address.
    pub(super) fn may_have(&self, address: IpAddr) -> bool {
        !self.holds() || self.holder.leased().contains(&address)
    }

    /// Returns true if the installed `place` should stay.
    fn has(&self, place: &Placement) -> bool {
        ((!self.is_leaving && self.is_of_the_rules(place)) || self.kept.contains(&place.1)) && self.may_have(place.1)
    }

    /// Returns true if an installed address has left the group.
    pub(super) fn has_stale(&self) -> bool {
        self.placed.iter().any(|place| !self.has(place))
    }

    /// Schedules an immediate removal of addresses that have left the group.
    pub(super) fn look_for_stale(&mut self) {
        self.stale_due = (self.held.is_some() && self.has_stale()).then(BootInstant::default);
    }

    pub(in crate::guard) fn is_of_the_rules(&self, (interface, address): &Placement) -> bool {
        let group = &self.order.group;
        group.addresses.contains(address) && group.interface_of(*address) == interface
    }

    pub(super) fn of_the_rules(&self) -> impl Iterator<Item = Placement> + '_ {
        self.order.group.places().map(|(interface, address)| (interface.to_owned(), address))
    }

    /// The configured and transferring addresses that the lease covers.
    pub(super) fn wanted(&self) -> impl Iterator<Item = Placement> + '_ {
        let kept =
            self.placed.iter().filter(|place| self.kept.contains(&place.1) && (self.is_leaving || !self.is_of_the_rules(place)));
        self.of_the_rules().filter(|_| !self.is_leaving).chain(kept.cloned()).filter(|(_, address)| self.may_have(*address))
    }

    /// Returns true if the address lifetimes outlast a lease ending at `until`, so that the renewal
    /// needs no kernel request. Lifetimes are whole seconds, and leases are usually shorter.
    pub(super) fn outlasts(&self, until: BootInstant) -> bool {
        let kept = self.lasts.is_some_and(|lasts| lasts >= until);
        kept && self.held.is_some() && !self.has_stale() && self.has_placed_all()
    }

    /// Cheaper variant of `outlasts` for a renewal of the same addresses. Any address change has
    /// already been requested.
    pub(super) fn rests_until(&self, until: BootInstant) -> bool {
        let is_settled = self.held.is_some() && !self.again && self.stale_due.is_none() && !self.is_under_way();
        is_settled && self.lasts.is_some_and(|lasts| lasts >= until)
    }

    /// Returns true if every configured address that the lease covers is installed.
    fn has_placed_all(&self) -> bool {
        let placed = self.placed.iter().filter(|place| self.is_of_the_rules(place) && self.may_have(place.1)).count();
        self.is_leaving || placed == self.order.group.addresses.iter().filter(|address| self.may_have(**address)).count()
    }
}
