//! Validates the NAT return path. A NAT server routes responses through an address of the VIP
//! group, so it must not have all of them on `lo`.

use super::{Draft, DraftServer, UsableAddresses, addresses_of};
use crate::problem::ProblemCollector;
use lvs_model::ForwardMethod;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The VIPs that each server has on `lo`.
type OnLo = BTreeMap<IpAddr, BTreeSet<IpAddr>>;

pub(super) fn check(
    draft: &Draft,
    groups: &UsableAddresses<'_>,
    problems: &mut ProblemCollector<'_>,
) {
    let is_nat =
        |server: &&DraftServer| server.forward == Some(ForwardMethod::Nat) && !server.agentless;
    if !draft.services.iter().flat_map(|service| &service.servers).any(|server| is_nat(&server)) {
        return;
    }
    let mut on_lo = OnLo::new();
    // Only these have been counted against the limit of destinations.
    for service in draft.services.iter().filter(|service| service.listener.is_some()) {
        let vips = addresses_of(service, groups);
        for server in service
            .servers
            .iter()
            .filter(|server| server.forward.is_some_and(ForwardMethod::needs_vip))
        {
            let Some(address) = &server.address else { continue };
            on_lo.entry(address.value).or_default().extend(&vips);
        }
    }
    for service in &draft.services {
        let Some((group, vips)) =
            service.vip.as_ref().and_then(|vip| Some((&vip.value, groups.get(&vip.value)?)))
        else {
            continue;
        };
        for server in service.servers.iter().filter(is_nat) {
            let Some(address) = &server.address else { continue };
            let Some(own) = on_lo.get(&address.value) else { continue };
            let mut gateways = vips.iter().filter(|vip| vip.is_ipv4() == address.value.is_ipv4());
            if let Some(vip) =
                gateways.clone().next().filter(|_| gateways.all(|vip| own.contains(vip)))
            {
                problems.add(
                    address.at,
                    format!(
                        "NAT responses from {} return through {vip}, which this server has on \
                         `lo` for another service: add an address to VIP group `{group}` that \
                         none of its services uses",
                        address.value
                    ),
                );
            }
        }
    }
}
