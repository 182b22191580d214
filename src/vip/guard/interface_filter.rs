//! Limits what the guard remembers of a machine with thousands of interfaces or addresses, since
//! its memory is locked. No I/O.

use super::{placement::VirtualLink, protocol::GroupSpec};
use lvs_kernel::io::{changes::NetworkChange, parent_index};
use lvs_model::{Mac, is_link_scoped, is_same_network};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Up to this many links are all followed, so that a new group needs no new listing.
const SPARE_LINKS: usize = 64;
/// Other programs' addresses of each [`SourceKind`] that are followed on a link.
const SPARE_ADDRESSES: usize = 64;
/// The guard's spare heap has room for these.
const MAX_MACS: usize = 4096;

/// The interfaces and addresses that the groups name.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Interest {
    interfaces: BTreeSet<String>,
    /// VIPs, and the possible sources of advertisements.
    addresses: BTreeSet<IpAddr>,
}

impl Interest {
    /// `own` is this node's address.
    pub fn new(specs: &[GroupSpec], own: IpAddr) -> Self {
        let mut interfaces = BTreeSet::new();
        let mut addresses = BTreeSet::from([own]);
        for GroupSpec { group, .. } in specs {
            interfaces.insert(group.interface.clone());
            interfaces.extend(group.interfaces().into_iter().map(str::to_owned));
            interfaces.extend(VirtualLink::for_group(group).and_then(|link| link.name));
            addresses.extend(&group.addresses);
            addresses.extend(group.vrrp.iter().flat_map(|instance| &instance.peers));
        }
        Self { interfaces, addresses }
    }

    fn is_on_network(&self, address: IpAddr, prefix: u8) -> bool {
        let below = self.addresses.range(..address).next_back();
        let above = self.addresses.range(address..).next();
        !is_link_scoped(&address)
            && below.into_iter().chain(above).any(|near| is_same_network(address, *near, prefix))
    }
}

/// The filter's decision about a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FilterDecision {
    Keep,
    Skip,
    /// It makes something matter that was skipped earlier.
    KeepAndRelist,
}

/// The guard may need a source address of each kind.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum SourceKind {
    Ipv4,
    Ipv6,
    LinkLocal,
}

type SpareAddresses = BTreeMap<SourceKind, BTreeSet<(IpAddr, u8)>>;

/// Selects from one listing, and from the events that follow it.
#[derive(Clone, Default, Debug)]
pub struct InterfaceFilter {
    interest: Interest,
    /// The links that are followed, by index.
    links: BTreeMap<u32, SpareAddresses>,
    /// Also of skipped links: any of them may be on a VIP's LAN and answer for it.
    macs: BTreeMap<u32, Mac>,
    has_skipped: bool,
}

impl InterfaceFilter {
    pub fn new(interest: Interest) -> Self {
        Self { interest, ..Self::default() }
    }

    /// Returns false if that needs a new listing.
    pub fn set_interest(&mut self, interest: &Interest) -> bool {
        let is_covered = !self.has_skipped || self.interest == *interest;
        self.interest.clone_from(interest);
        is_covered
    }

    pub const fn has_skipped(&self) -> bool {
        self.has_skipped
    }

    pub fn macs(&self) -> impl Iterator<Item = Mac> {
        self.macs.values().copied()
    }

    /// Follows the link of an address on a VIP's network. Call this before the links are listed.
    pub fn preview(&mut self, change: &NetworkChange) {
        if let NetworkChange::Address { index, address, prefix, .. } = *change
            && self.interest.is_on_network(address, prefix)
        {
            self.links.entry(index).or_default();
        }
    }

    pub fn admit(&mut self, change: &NetworkChange) -> FilterDecision {
        let admission = match change {
            NetworkChange::Link { index, name, alt_names, has_arp, mac, .. } => {
                self.macs.remove(index);
                if *has_arp && self.macs.len() < MAX_MACS {
                    self.macs.extend(mac.map(|mac| (*index, Mac(mac))));
                }
                self.admit_link(*index, name, alt_names)
            }
            NetworkChange::LinkGone { index } => {
                self.macs.remove(index);
                self.links.remove(index).map_or(FilterDecision::Skip, |_| FilterDecision::Keep)
            }
            &NetworkChange::Address { index, address, prefix, gone } => {
                self.admit_address(index, address, prefix, gone)
            }
        };
        let is_removal = matches!(
            change,
            NetworkChange::LinkGone { .. } | NetworkChange::Address { gone: true, .. }
        );
        self.has_skipped |= admission == FilterDecision::Skip && !is_removal;
        admission
    }

    fn admit_link(
        &mut self,
        index: u32,
        name: &str,
        alt_names: &BTreeSet<String>,
    ) -> FilterDecision {
        let named = &self.interest.interfaces;
        let is_spare = !self.has_skipped && self.links.len() < SPARE_LINKS;
        let admission =
            if self.links.contains_key(&index) || is_spare || parent_index(name).is_some() {
                FilterDecision::Keep
            } else if named.contains(name) || !named.is_disjoint(alt_names) {
                // It may have got its addresses under another name.
                FilterDecision::KeepAndRelist
            } else {
                return FilterDecision::Skip;
            };
        self.links.entry(index).or_default();
        admission
    }

    fn admit_address(
        &mut self,
        index: u32,
        address: IpAddr,
        prefix: u8,
        gone: bool,
    ) -> FilterDecision {
        let Some(link) = self.links.get_mut(&index) else {
            let matters = !self.has_skipped || self.interest.is_on_network(address, prefix);
            return if matters && !gone {
                FilterDecision::KeepAndRelist
            } else {
                FilterDecision::Skip
            };
        };
        let kind = match address {
            IpAddr::V4(_) => SourceKind::Ipv4,
            IpAddr::V6(_) if is_link_scoped(&address) => SourceKind::LinkLocal,
            IpAddr::V6(_) => SourceKind::Ipv6,
        };
        let spare = link.entry(kind).or_default();
        if gone {
            let was_last = spare.remove(&(address, prefix)) && spare.is_empty();
            if was_last && self.has_skipped {
                FilterDecision::KeepAndRelist
            } else {
                FilterDecision::Keep
            }
        } else if self.interest.addresses.contains(&address) {
            FilterDecision::Keep
        } else if spare.len() < SPARE_ADDRESSES || spare.contains(&(address, prefix)) {
            spare.insert((address, prefix));
            FilterDecision::Keep
        } else {
            FilterDecision::Skip
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_kernel::io::changes::LinkState;

    const VIP: [u8; 4] = [192, 0, 2, 10];

    fn link(index: u32, name: &str) -> NetworkChange {
        NetworkChange::Link {
            index,
            name: name.to_owned(),
            alt_names: BTreeSet::new(),
            state: LinkState::Up,
            has_arp: true,
            mac: Some([2; 6]),
        }
    }

    fn address(index: u32, address: [u8; 4]) -> NetworkChange {
        NetworkChange::Address { index, address: address.into(), prefix: 24, gone: false }
    }

    fn interest() -> Interest {
        Interest { interfaces: ["eth0".to_owned()].into(), addresses: [VIP.into()].into() }
    }

    fn kept(filter: &mut InterfaceFilter, changes: impl Iterator<Item = NetworkChange>) -> usize {
        changes.filter(|change| filter.admit(change) != FilterDecision::Skip).count()
    }

    #[test]
    fn crowded_machine_keeps_what_the_groups_need() {
        let filter = &mut InterfaceFilter::new(interest());
        filter.preview(&address(2000, [192, 0, 2, 1]));
        assert_eq!(kept(filter, (1..=1000).map(|index| link(index, "veth"))), SPARE_LINKS - 1);
        assert_eq!(filter.macs().count(), 1000);
        assert_eq!(
            kept(filter, (0..=255).map(|host| address(1, [10, 0, 0, host]))),
            SPARE_ADDRESSES
        );
        for (change, admission) in [
            (link(2000, "eth1"), FilterDecision::Keep),
            (link(2001, "vip4-51-3"), FilterDecision::Keep),
            (link(999, "eth0"), FilterDecision::KeepAndRelist),
            (address(1, [10, 0, 0, 0]), FilterDecision::Keep),
            (address(1, VIP), FilterDecision::Keep),
            (address(500, VIP), FilterDecision::KeepAndRelist),
            (address(500, [10, 0, 0, 1]), FilterDecision::Skip),
        ] {
            assert_eq!(filter.admit(&change), admission, "{change:?}");
        }
    }

    #[test]
    fn new_group_needs_a_listing_only_on_a_crowded_machine() {
        for (links, is_covered) in [(10, true), (100, false)] {
            let filter = &mut InterfaceFilter::default();
            kept(filter, (1..=links).map(|index| link(index, "veth")));
            assert_eq!(filter.set_interest(&interest()), is_covered);
            assert!(filter.set_interest(&interest()));
        }
    }
}
