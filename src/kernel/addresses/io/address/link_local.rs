//! Lends a link-local address to interfaces whose own is still tentative.
//!
//! To forward a client's packet, Linux solicits the next hop from a link-local address, and sends
//! nothing without one (`ndisc_send_ns` in net/ipv6/ndisc.c). Duplicate address detection takes up
//! to 2 s after a link comes up. A random address needs none, and expires by itself.

use super::{Addresses, LeaseLifetime};
use crate::addresses::{
    error::AddressError,
    io::table::{first_ipv6_addresses, has_passed_dad, interface_index, select_addresses},
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    errors::with_sources,
};
use lvs_model::{AddressOptions, is_link_scoped};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv6Addr,
    sync::Mutex,
    time::Duration,
};

/// It sorts after the interface's own address, which therefore stays the source for VRRP.
const PREFIX: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xffff, 0, 0, 0);
const RANDOM_BITS: u32 = 48;
const LIFETIME: Duration = Duration::from_secs(5);
/// A failover of many groups must not list all addresses for each.
const CHECK_GAP: Duration = Duration::from_millis(200);
/// The interfaces towards the servers are looked for among this many addresses.
const SAMPLED_ADDRESSES: usize = 256;

/// Remembers the interfaces that were checked a moment ago.
#[derive(Debug, Default)]
pub(super) struct Lender(Mutex<BTreeMap<String, BootInstant>>);

impl Lender {
    /// Call this before an IPv6 VIP is added to `interface`. Nothing is requested after `until`.
    pub(super) async fn lend(&self, addresses: &Addresses, interface: &str, until: BootInstant) {
        if !self.is_due(interface, BootClock.now()) {
            return;
        }
        let plain = AddressOptions::default();
        let lifetime = LeaseLifetime { valid_lft: LIFETIME, until };
        for interface in awaiting_link_local(interface) {
            let address = PREFIX | Ipv6Addr::from_bits(rand::random_range(1..1 << RANDOM_BITS));
            if let Err(error) =
                addresses.install_for(&interface, address.into(), &plain, lifetime).await
            {
                tracing::debug!(error = with_sources(&error), "cannot lend a link-local address");
            }
        }
    }

    fn is_due(&self, interface: &str, now: BootInstant) -> bool {
        let mut checked = self.0.lock().expect("lock is not poisoned");
        checked.retain(|_, at| now < *at + CHECK_GAP);
        !checked.contains_key(interface) && checked.insert(interface.to_owned(), now).is_none()
    }
}

/// The interfaces whose link-local addresses are all still tentative, among `wanted` and those with
/// a global address.
fn awaiting_link_local(wanted: &str) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    let mut tentative = BTreeSet::new();
    for (own, is_usable) in first_ipv6_addresses(SAMPLED_ADDRESSES).unwrap_or_default().entries {
        if !is_link_scoped(&own.address) {
            used.insert(own.interface);
        } else if !is_usable {
            tentative.insert(own.interface);
        }
    }
    let mut awaiting = &used & &tentative;
    awaiting.insert(wanted.to_owned());
    awaiting.retain(|interface| has_only_tentative(interface).unwrap_or(false));
    awaiting
}

fn has_only_tentative(interface: &str) -> Result<bool, AddressError> {
    let usable = select_addresses(interface_index(interface)?, |own, message| {
        is_link_scoped(&own.address).then(|| has_passed_dad(&message))
    })?;
    Ok(!usable.is_empty() && !usable.contains(&true))
}
