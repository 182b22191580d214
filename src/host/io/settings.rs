//! Reads the settings of the interfaces that carry VIPs.

use crate::facts::{InterfaceObstacle, local_names};
use lvs_config::AgentConfig;
use lvs_kernel::{
    Family,
    io::{bonds::bond_members, lans::lans},
};
use lvs_model::{Lan, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
};

/// `IFF_BROADCAST | IFF_NOARP | IFF_MULTICAST` in netdevice(7). Dummy interfaces and tunnels need
/// no ARP, and lack one of the other two flags.
const LAN_WITHOUT_ARP: u32 = 0x2 | 0x80 | 0x1000;
/// The value of `arp_ignore` that answers no request (Documentation/networking/ip-sysctl.rst).
const IGNORE_ALL: &str = "8";

/// The interfaces that carry VIPs or have a network, and their bond members.
pub fn relevant_lans(
    state: &ClusterState,
    config: &AgentConfig,
) -> io::Result<BTreeMap<String, Lan>> {
    let mut all = lans()?;
    let mut wanted: BTreeSet<String> = local_names(state, config).into_values().collect();
    wanted.extend(
        all.iter().filter(|(_, lan)| !lan.networks.is_empty()).map(|(name, _)| name.clone()),
    );
    let below: Vec<String> = wanted.iter().flat_map(|interface| bond_members(interface)).collect();
    wanted.extend(below);
    all.retain(|interface, _| wanted.contains(interface));
    Ok(all)
}

/// The obstacles on the VIP interfaces, for the address families that their VIPs have.
pub fn obstacles(
    state: &ClusterState,
    config: &AgentConfig,
) -> BTreeMap<(String, Family), InterfaceObstacle> {
    let names = local_names(state, config);
    let read = |path: String| Some(fs::read_to_string(path).ok()?.trim_end().to_owned());
    let placements = state.rules.vips.values().flat_map(|group| group.placements());
    let used: BTreeSet<(&String, Family)> = placements
        .filter_map(|(on, vip)| Some((names.get(on)?, Family::from_address(&vip))))
        .collect();
    let found = |(interface, family): (&String, Family)| {
        Some(((interface.clone(), family), obstacle(interface, family == Family::V4, read)?))
    };
    used.into_iter().filter_map(found).collect()
}

/// Finds what keeps VIPs of one family from working on an interface. `read` returns a file's text.
fn obstacle(
    interface: &str,
    is_ipv4: bool,
    read: impl Fn(String) -> Option<String>,
) -> Option<InterfaceObstacle> {
    let arp_ignore = |of: &str| read(format!("/proc/sys/net/ipv4/conf/{of}/arp_ignore"));
    // An interface that is missing, or named by an alternative name, has no settings.
    let own = arp_ignore(interface)?;
    let flags = read(format!("/sys/class/net/{interface}/flags"));
    let flags = flags.and_then(|text| u32::from_str_radix(text.strip_prefix("0x")?, 16).ok());
    if flags.is_some_and(|flags| flags & LAN_WITHOUT_ARP == LAN_WITHOUT_ARP) {
        Some(InterfaceObstacle::NoArp)
    } else if is_ipv4 {
        let values = [Some(own), arp_ignore("all")];
        values.iter().flatten().any(|of| of == IGNORE_ALL).then_some(InterfaceObstacle::IgnoresArp)
    } else {
        let disabled = read(format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6"));
        disabled.is_none_or(|value| value != "0").then_some(InterfaceObstacle::NoIpv6)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_block_their_own_family() {
        use InterfaceObstacle::{IgnoresArp, NoArp, NoIpv6};
        for (file, value, expected) in [
            ("eth0/flags", Some("0x1003"), [None, None]),
            ("eth0/flags", Some("0x1083"), [Some(NoArp), Some(NoArp)]),
            ("eth0/flags", Some("0x83"), [None, None]),
            ("all/arp_ignore", Some("8"), [Some(IgnoresArp), None]),
            ("eth0/arp_ignore", Some("1"), [None, None]),
            ("eth0/arp_ignore", None, [None, None]),
            ("eth0/disable_ipv6", Some("1"), [None, Some(NoIpv6)]),
            ("eth0/disable_ipv6", None, [None, Some(NoIpv6)]),
        ] {
            let read = |path: String| {
                if path.ends_with(file) { value } else { Some("0") }.map(str::to_owned)
            };
            let found = [true, false].map(|is_ipv4| obstacle("eth0", is_ipv4, read));
            assert_eq!(found, expected, "{file} {value:?}");
        }
    }
}
