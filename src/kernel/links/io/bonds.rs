//! Reads the members of bonds from sysfs (Documentation/networking/bonding.rst).

use std::fs;

/// The member interfaces of a bond, which may send ARP replies with their own MAC addresses
/// (`balance-alb`). `interface` is the bond itself or sits
/// on it, like a VLAN.
pub fn bond_members(interface: &str) -> Vec<String> {
    let listed = fs::read_dir(format!("/sys/class/net/{interface}")).into_iter().flatten();
    let lower = listed.filter_map(|entry| {
        Some(entry.ok()?.file_name().to_str()?.strip_prefix("lower_")?.to_owned())
    });
    let slaves = |bond: String| {
        fs::read_to_string(format!("/sys/class/net/{bond}/bonding/slaves")).unwrap_or_default()
    };
    let slaves: Vec<String> = lower.chain([interface.to_owned()]).map(slaves).collect();
    slaves.iter().flat_map(|names| names.split_whitespace()).map(str::to_owned).collect()
}
