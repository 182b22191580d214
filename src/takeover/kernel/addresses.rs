//! Gives VIPs the form in which keepalived adds them.

use lvs_kernel::io::{
    ALL_INTERFACES,
    address::{AddressError, Addresses},
    select_addresses,
};
use lvs_model::host_prefix;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_REPLACE},
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressAttribute, AddressFlags, AddressMessage, AddressProtocol},
    },
};
use std::{collections::BTreeMap, net::IpAddr};

/// The prefix length and flags that keepalived gives an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AddressForm {
    pub prefix: u8,
    flags: AddressFlags,
}

impl AddressForm {
    /// `options` are the words after the address, in keepalived.conf(5) or in keepalived's dump.
    pub fn new(address: IpAddr, prefix: Option<u8>, options: &[&str]) -> Self {
        let has = |option| options.contains(&option);
        let prefix = prefix.unwrap_or(host_prefix(&address));
        let is_deprecated = has("deprecated") || (prefix == 128 && !has("preferred_lft"));
        let flags = [
            (AddressFlags::NoDad, !has("-nodad")),
            (AddressFlags::Deprecated, is_deprecated),
            (AddressFlags::NoPrefixRoute, has("noprefixroute")),
            (AddressFlags::HomeAddress, has("home")),
            (AddressFlags::ManageTempAddr, has("mngtmpaddr")),
        ];
        let flags = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag));
        Self { prefix, flags: flags.collect() }
    }

    pub fn has_prefix_route(self) -> bool {
        !self.flags.contains(AddressFlags::NoPrefixRoute)
    }

    /// The kernel changes the flags only of an IPv6 address. It then adds the route to the
    /// address's network (`inet6_addr_modify` in net/ipv6/addrconf.c).
    fn apply(self, message: &mut AddressMessage, is_ipv6: bool) {
        let is_deprecated = is_ipv6 && self.flags.contains(AddressFlags::Deprecated);
        message.header.prefix_len = self.prefix;
        for attribute in &mut message.attributes {
            match attribute {
                AddressAttribute::Protocol(mark) => *mark = AddressProtocol::from(0),
                AddressAttribute::Flags(flags) if is_ipv6 => *flags = self.flags,
                AddressAttribute::CacheInfo(cache) => {
                    cache.ifa_valid = u32::MAX;
                    cache.ifa_preferred = if is_deprecated { 0 } else { u32::MAX };
                }
                _ => {}
            }
        }
    }
}

/// Removes the lifetime and the agent's mark from those of `vips` that are installed, and gives
/// them their form. The keys are interface indexes and addresses. Before Linux 6.4 an IPv4 address
/// keeps its mark.
pub async fn make_permanent(
    netlink: &Addresses,
    vips: &BTreeMap<(u32, IpAddr), AddressForm>,
) -> Result<(), AddressError> {
    let installed = select_addresses(ALL_INTERFACES, |own, message| {
        Some((vips.get_key_value(&(own.index, own.address))?, message))
    })?;
    for ((&(index, vip), form), found) in installed {
        let mut wanted = found.clone();
        form.apply(&mut wanted, vip.is_ipv6());
        let add = (RouteNetlinkMessage::NewAddress(wanted), NLM_F_CREATE | NLM_F_REPLACE);
        // keepalived would never remove a copy with another prefix length. IPv6 allows only one.
        let is_copy = found.header.prefix_len != form.prefix;
        let remove = is_copy.then_some((RouteNetlinkMessage::DelAddress(found), 0));
        let steps = if vip.is_ipv6() { [remove, Some(add)] } else { [Some(add), remove] };
        for (request, flags) in steps.into_iter().flatten() {
            netlink.request(request, flags).await.map_err(|source| AddressError::Kernel {
                what: format!("make {vip} permanent"),
                interface: format!("number {index}"),
                source,
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rtnetlink::packet_route::address::AddressCacheInfo;

    #[test]
    fn agents_ipv6_flags_give_way_to_keepaliveds() {
        let restored = |prefix, options: &[&str]| {
            let mut message = AddressMessage::default();
            message.attributes = vec![
                AddressAttribute::Flags(AddressFlags::NoDad | AddressFlags::NoPrefixRoute),
                AddressAttribute::CacheInfo(AddressCacheInfo::default()),
            ];
            let form = AddressForm::new("2001:db8::1".parse().unwrap(), prefix, options);
            form.apply(&mut message, true);
            let [AddressAttribute::Flags(flags), AddressAttribute::CacheInfo(cache)] =
                message.attributes[..]
            else {
                panic!("{message:?}")
            };
            (flags - AddressFlags::Deprecated, cache.ifa_preferred, cache.ifa_valid)
        };
        let nodad = AddressFlags::NoDad;
        let forever = u32::MAX;
        assert_eq!(restored(Some(64), &[]), (nodad, forever, forever));
        assert_eq!(restored(None, &[]), (nodad, 0, forever));
        assert_eq!(restored(None, &["preferred_lft", "forever"]), (nodad, forever, forever));
        assert_eq!(
            restored(Some(64), &["-nodad", "noprefixroute", "deprecated"]),
            (AddressFlags::NoPrefixRoute, 0, forever)
        );
    }
}
