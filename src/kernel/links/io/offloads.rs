//! Finds the network cards that merge received packets by large receive offload (LRO).
//!
//! IPVS drops a merged packet above the MTU unless the driver has recorded its segment size. The
//! kernel turns LRO off only for forwarding and bridging, and direct routing needs neither.

use crate::io::ioctl_socket;
use std::{collections::BTreeSet, fs, mem, os::fd::AsRawFd, path::Path};

// From linux/ethtool.h.
const ETHTOOL_GFLAGS: u32 = 0x25;
const ETH_FLAG_LRO: u32 = 1 << 15;

/// The cards with LRO among `interface` and those below it, as below a VLAN or a bond.
pub fn cards_with_lro(interface: &str) -> BTreeSet<String> {
    let mut cards = cards(Path::new("/sys/class/net"), interface);
    cards.retain(|card| flags(card).is_some_and(|flags| flags & ETH_FLAG_LRO != 0));
    cards
}

/// Leaves out stacked interfaces, since a bond shows the feature even if no member has it. Hyper-V's
/// card is a device, and can also have another below it.
fn cards(sysfs: &Path, interface: &str) -> BTreeSet<String> {
    let directory = sysfs.join(interface);
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
        if let Some(lower) = entry.file_name().to_string_lossy().strip_prefix("lower_") {
            found.extend(cards(sysfs, lower));
        }
    }
    if found.is_empty() || directory.join("device").exists() {
        found.insert(interface.to_owned());
    }
    found
}

fn flags(interface: &str) -> Option<u32> {
    if interface.len() >= libc::IFNAMSIZ {
        return None;
    }
    let socket = ioctl_socket().ok()?;
    // A `struct ethtool_value`: the command, and its result.
    let mut value = [ETHTOOL_GFLAGS, 0];
    // SAFETY: `ifreq` is plain data, for which zeros are valid.
    let mut request: libc::ifreq = unsafe { mem::zeroed() };
    for (slot, byte) in request.ifr_name.iter_mut().zip(interface.bytes()) {
        *slot = libc::c_char::from_ne_bytes([byte]);
    }
    request.ifr_ifru.ifru_data = value.as_mut_ptr().cast();
    // SAFETY: the name ends with a zero, and this command writes only the eight bytes of `value`.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request) };
    (result == 0).then_some(value[1])
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;

    #[test]
    fn cards_are_found_below_a_vlan_on_a_bond() {
        let sysfs = Scratch::new();
        for path in [
            "vlan7/lower_bond0",
            "bond0/lower_eth0",
            "bond0/lower_eth1",
            "eth1/device",
            "eth1/lower_vf0",
        ] {
            fs::create_dir_all(sysfs.path().join(path)).unwrap();
        }
        assert_eq!(Vec::from_iter(cards(sysfs.path(), "vlan7")), ["eth0", "eth1", "vf0"]);
    }

    #[test]
    fn loopback_has_flags_but_no_lro() {
        assert!(flags("lo").is_some() && cards_with_lro("lo").is_empty());
        assert_eq!(flags("no-such-if"), None);
    }
}
