//! Keeps addresses that move to another group on this node until that group holds them.

use super::{GroupState, Placement};
use crate::guard::protocol::GroupSpec;
use std::{collections::BTreeSet, net::IpAddr};

impl GroupState {
    /// Returns true if a majority reports that another node holds the group.
    pub fn is_held_elsewhere(&self) -> bool {
        self.holder_mut.is_held_elsewhere()
    }

    /// Returns true if this state can continue under a changed configuration of the same name.
    pub fn is_compatible(&self, spec: &GroupSpec) -> bool {
        let (before, now) = (&self.spec.group, &spec.group);
        let same_kind = before.vrrp.is_some() == now.vrrp.is_some()
            && before.addresses.is_empty() == now.addresses.is_empty();
        same_kind && before.virtual_mac() == now.virtual_mac()
    }

    /// Marks the group as deleted, or as changed too much to continue.
    pub fn mark_leaving(&mut self) {
        self.is_leaving = true;
    }

    pub fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// The addresses to request: the configured ones, plus any still installed.
    pub fn requested_addresses(&self) -> BTreeSet<IpAddr> {
        let configured = self.spec.group.addresses.iter().copied().filter(|_| !self.is_leaving);
        configured.chain(self.placed.iter().map(|(_, address)| *address)).collect()
    }

    /// Sets the installed addresses that are about to move to another group on this node.
    pub fn keep_for_transfer(&mut self, kept: BTreeSet<IpAddr>) {
        if self.transferring != kept {
            self.transferring = kept;
            self.schedule_stale_removal();
        }
    }

    /// Drops addresses that another group on this node now holds. Returns true if there were any.
    pub fn cede(&mut self, places: &BTreeSet<Placement>) -> bool {
        let before = self.placed.len();
        self.placed.retain(|place| !places.contains(place));
        self.transferring.retain(|address| !places.iter().any(|(_, ceded)| ceded == address));
        self.placed.len() < before
    }

    /// Returns true if it keeps addresses for another group.
    pub fn is_transferring(&self) -> bool {
        !self.transferring.is_empty()
    }

    /// Returns true if this group has installed `place` and will keep it.
    pub fn keeps(&self, place: &Placement) -> bool {
        (self.held.is_some() || self.installing.is_some())
            && self.removing.is_none()
            && self.placed.contains(place)
    }

    /// Makes the next renewal refresh the lifetimes, which another group may have overwritten.
    pub fn refresh_soon(&mut self) {
        self.valid_until = None;
        self.needs_install |= self.installing.is_some();
    }
}
