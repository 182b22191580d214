//! Chooses the source address for VRRP advertisements.

use super::{InterfaceMonitor, VrrpBinding};
use crate::guard::protocol::GroupSpec;
use lvs_model::{VipName, vrrp_router::advertised};
use std::{collections::BTreeMap, net::IpAddr};

impl InterfaceMonitor {
    /// Returns `None` for a leased group.
    pub(super) fn vrrp_binding(spec: &GroupSpec) -> Option<(VipName, VrrpBinding)> {
        let peers = spec.group.vrrp.as_ref()?.peers.clone();
        let is_ipv4 = advertised(&spec.group).first()?.is_ipv4();
        Some((
            spec.group.name.clone(),
            VrrpBinding { interface: spec.group.interface.clone(), is_ipv4, peers },
        ))
    }

    /// Chooses a non-VIP address on each VRRP group's interface. Prefers one listed in `peers`,
    /// since peers accept no other; then this node's own; then the lowest. For IPv6 it must be
    /// link-local (RFC 9568 §5.1.2.1) unless listed in `peers`.
    pub fn vrrp_sources(&self) -> BTreeMap<VipName, IpAddr> {
        self.vrrp_bindings
            .iter()
            .filter_map(|(group, binding)| Some((group.clone(), self.source_on(binding)?)))
            .collect()
    }

    fn source_on(&self, VrrpBinding { interface, is_ipv4, peers }: &VrrpBinding) -> Option<IpAddr> {
        let index = self.links.index(interface)?;
        let fits = |address: &IpAddr| match address {
            IpAddr::V4(_) => *is_ipv4,
            IpAddr::V6(own) => !is_ipv4 && (own.is_unicast_link_local() || peers.contains(address)),
        };
        let here =
            self.addresses.iter().filter(|(on, ..)| *on == index).map(|(_, address, _)| *address);
        here.filter(|address| fits(address) && !self.groups.contains_key(address))
            .min_by_key(|address| (!peers.contains(address), *address != self.own, *address))
    }
}
