//! Finds the networks of real servers that a director reaches only through a VRF. Pure.

use crate::desired::DesiredInput;
use lvs_kernel::sysctls::settings::{
    Setting,
    director::{VRF_TABLES, VrfNetwork, vrf_networks},
};
use lvs_model::{IpPrefix, Role, is_same_network};
use std::net::IpAddr;

/// The policy rules that IPVS needs for them.
pub(super) fn settings(input: &DesiredInput<'_>) -> Vec<Setting> {
    let kernel = input.observed;
    let table_of =
        |interface: &str| kernel.settings.get(&format!("{VRF_TABLES}{interface}"))?.parse().ok();
    if !input.roles.has(Role::Director)
        || !kernel.settings.keys().any(|name| name.starts_with(VRF_TABLES))
    {
        return Vec::new();
    }
    // A server that is also in a network outside the VRFs is reached there.
    let in_vrf = |server: IpAddr| {
        let networks = kernel
            .networks
            .iter()
            .filter(|((own, prefix), _)| is_same_network(*own, server, *prefix));
        let found = networks.map(|((own, prefix), interface)| {
            Some(VrfNetwork { network: IpPrefix::new(*own, *prefix)?, table: table_of(interface)? })
        });
        found.collect::<Option<Vec<_>>>()?.first().copied()
    };
    let servers =
        input.state.rules.services.values().flat_map(|service| input.state.destinations(service));
    vrf_networks(&servers.filter_map(|server| in_vrf(server.address)).collect())
}
