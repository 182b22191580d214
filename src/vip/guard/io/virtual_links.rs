//! Manages the macvlan links for VRRP virtual MAC addresses. A link is created before its first VIP
//! and deleted after its last, because frames for that MAC then belong to another director.

use crate::guard::placement::{Placement, VirtualLink};
use lvs_base::errors::with_sources;
use lvs_kernel::{
    RoutingEntry,
    io::{
        address::{AddressError, Addresses},
        create_virtual_link, delete_virtual_link, is_virtual_link_intact, virtual_link,
    },
};
use lvs_model::is_link_scoped;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The virtual links and the VIPs on them.
#[derive(Debug, Default)]
pub struct VirtualLinks {
    /// The link of each VIP that may be on one. Other VIPs are directly on their interface.
    on: BTreeMap<Placement, String>,
    /// Links that were created and not yet deleted.
    created: BTreeSet<String>,
}

impl VirtualLinks {
    /// Maps placements to the devices that the kernel has them on.
    pub fn places<'a>(
        &'a self,
        places: impl IntoIterator<Item = &'a Placement>,
    ) -> impl Iterator<Item = (&'a str, IpAddr)> {
        places.into_iter().map(move |place| self.place(place))
    }

    fn place<'a>(&'a self, place: &'a Placement) -> (&'a str, IpAddr) {
        (self.on.get(place).unwrap_or(&place.0).as_str(), place.1)
    }

    /// Moves the route of a link-local VIP to the device that has the VIP. The kernel sends from
    /// such an address through no other.
    pub fn locate(&self, mut entry: RoutingEntry) -> RoutingEntry {
        if let RoutingEntry::Route { interface, route } = &mut entry
            && is_link_scoped(&route.source)
            && let Some(link) = self.on.get(&(interface.clone(), route.source))
        {
            interface.clone_from(link);
        }
        entry
    }

    /// Prepares to add these VIPs, using `link` for those on its interface. Removes any that
    /// another group left on a different device.
    ///
    /// # Errors
    /// Returns the kernel's error; the VIPs cannot be added then.
    pub async fn prepare(
        &mut self,
        places: &BTreeSet<Placement>,
        link: Option<&VirtualLink>,
        addresses: &Addresses,
    ) -> Result<(), AddressError> {
        let name = match link {
            Some(link) => Some(self.ensure_link(link, addresses).await?),
            None if self.on.is_empty() => return Ok(()),
            None => None,
        };
        for place in places {
            let to = name.as_ref().filter(|_| link.is_some_and(|link| link.carries(place)));
            if self.on.get(place) == to {
                continue;
            }
            let (interface, address) = self.place(place);
            addresses.remove(interface, address).await?;
            match to {
                Some(name) => drop(self.on.insert(place.clone(), name.clone())),
                None => drop(self.on.remove(place)),
            }
        }
        Ok(())
    }

    /// Creates or repairs the link. It may have been changed, or its parent interface replaced.
    async fn ensure_link(
        &mut self,
        VirtualLink { over, mac, name, .. }: &VirtualLink,
        addresses: &Addresses,
    ) -> Result<String, AddressError> {
        let name = name.clone().map_or_else(|| virtual_link(over, *mac), Ok)?;
        if !self.created.contains(&name) || !is_virtual_link_intact(&name, *mac) {
            create_virtual_link(addresses, over, *mac, &name).await?;
            self.created.insert(name.clone());
        }
        Ok(name)
    }

    /// Records that these VIPs were removed.
    pub fn forget(&mut self, places: &BTreeSet<Placement>) {
        self.on.retain(|place, _| !places.contains(place));
    }

    pub fn has_unused(&self) -> bool {
        self.unused().is_some()
    }

    /// Deletes one link without VIPs. This takes the kernel a few milliseconds, so call it only
    /// when no VIP is waiting.
    pub async fn delete_one(&mut self, addresses: &Addresses) {
        let Some(name) = self.unused().cloned() else { return };
        self.created.remove(&name);
        if let Err(error) = delete_virtual_link(addresses, &name).await {
            tracing::warn!(
                link = name,
                error = with_sources(&error),
                "cannot delete an unused virtual MAC link; it stays until the guard restarts"
            );
        }
    }

    fn unused(&self) -> Option<&String> {
        self.created.iter().find(|link| !self.on.values().any(|used| used == *link))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_unused_after_its_last_vip() {
        let place = |interface: &str, last| -> Placement {
            (interface.to_owned(), [192, 0, 2, last].into())
        };
        let one = place("eth0", 1);
        let two = place("eth0", 2);
        let other = place("eth1", 3);
        let on = [&one, &two].map(|place| (place.clone(), "vip4-51-2".to_owned())).into();
        let mut links = VirtualLinks { on, created: ["vip4-51-2".to_owned()].into() };
        let interfaces: Vec<&str> =
            links.places([&one, &other]).map(|(interface, _)| interface).collect();
        assert_eq!(interfaces, ["vip4-51-2", "eth1"]);
        links.forget(&[one.clone(), other].into());
        assert!(!links.has_unused());
        links.forget(&[two].into());
        assert!(links.has_unused());
        assert_eq!(links.places([&one]).next(), Some(("eth0", one.1)));
    }
}
