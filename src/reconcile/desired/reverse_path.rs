//! Relaxes routing restrictions that would drop client packets between director and server: a VRF
//! on a director, and strict `rp_filter` on a real server. No I/O.

mod vrf;

use super::{DesiredInput, local_servers};
use lvs_kernel::sysctls::settings::{ALL_RP_FILTER, Setting, forwarding::loose_rp_filter};
use lvs_model::{ForwardMethod, Role};
use std::collections::BTreeSet;

/// The settings for both roles.
pub(super) fn settings(input: &DesiredInput<'_>) -> Vec<Setting> {
    [vrf::settings(input), rp_filters(input)].concat()
}

/// With direct routing and NAT, packets keep the client's source address and arrive from the
/// director, while the route to the client may use another interface. Strict mode drops them, so
/// the receiving interface gets loose mode. The kernel takes the greater of `all` and the
/// interface's own value, so other interfaces stay strict.
fn rp_filters(input: &DesiredInput<'_>) -> Vec<Setting> {
    let services =
        input.state.rules.services.values().filter(|_| input.roles.has(Role::RealServer));
    let own = services.flat_map(|service| local_servers(input, service));
    let own = own.filter(|own| {
        own.address.is_ipv4() && matches!(own.forward, ForwardMethod::Dr | ForwardMethod::Nat)
    });
    let interfaces: BTreeSet<&str> =
        own.filter_map(|own| input.observed.interface_with(own.address)).collect();
    let mode = |name: &str| input.observed.original_setting(name).unwrap_or("0");
    interfaces
        .into_iter()
        .map(loose_rp_filter)
        .filter(|own| mode(&own.name).max(mode(ALL_RP_FILTER)) == "1")
        .collect()
}
