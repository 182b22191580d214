//! The addresses on a simulated node's interface. The kernel counts lifetimes in whole seconds, so
//! an address can outlast its lease.

use super::Nanos;
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use std::{collections::BTreeMap, net::IpAddr};

#[derive(Clone, Debug)]
pub struct InstalledAddress {
    /// The guard incarnation that added it.
    pub by: u64,
    pub group: VipName,
    /// The group's last known lease expiry, on the node's clock.
    pub lease_until: BootInstant,
    /// When the kernel expires the address.
    pub expires_at: BootInstant,
    /// When the kernel last refused to remove it.
    pub refused_at: Option<BootInstant>,
    /// When the fence closed for a handover, which stops the node from answering for it.
    pub closed_at: Option<BootInstant>,
}

impl InstalledAddress {
    /// True if the node answers for the address under a lease that is unexpired on its clock.
    pub fn is_leased(&self, now: BootInstant) -> bool {
        now < self.lease_until && now < self.expires_at && self.closed_at.is_none()
    }
}

#[derive(Clone, Debug, Default)]
pub struct Kernel {
    /// Extra latency per address in a request.
    pub per_address_latency: Nanos,
    addresses: BTreeMap<IpAddr, InstalledAddress>,
}

impl Kernel {
    /// Adds or refreshes an address. Returns true if it was absent.
    pub fn add(&mut self, address: IpAddr, entry: InstalledAddress, now: BootInstant) -> bool {
        self.addresses.insert(address, entry).is_none_or(|before| before.expires_at <= now)
    }

    pub fn remove(&mut self, address: &IpAddr) {
        self.addresses.remove(address);
    }

    /// Stops answering for the group's addresses until they are added again.
    pub fn close(&mut self, group: &VipName, now: BootInstant) {
        self.addresses
            .values_mut()
            .filter(|entry| entry.group == *group)
            .for_each(|entry| entry.closed_at = Some(now));
    }

    /// Records a refused removal.
    pub fn refuse(&mut self, address: &IpAddr, now: BootInstant) {
        if let Some(entry) = self.addresses.get_mut(address) {
            entry.refused_at = Some(now);
        }
    }

    pub fn clear(&mut self) {
        self.addresses.clear();
    }

    /// The unexpired addresses.
    pub fn addresses(
        &self,
        now: BootInstant,
    ) -> impl Iterator<Item = (&IpAddr, &InstalledAddress)> {
        self.addresses.iter().filter(move |(_, entry)| now < entry.expires_at)
    }

    pub fn addresses_mut(&mut self) -> impl Iterator<Item = (&IpAddr, &mut InstalledAddress)> {
        self.addresses.iter_mut()
    }

    pub fn get(&self, address: &IpAddr, now: BootInstant) -> Option<&InstalledAddress> {
        self.addresses.get(address).filter(|entry| now < entry.expires_at)
    }
}
