//! Lists this machine's MAC addresses without taking `rtnl_lock`, which getifaddrs(3) may wait for.

use lvs_dataplane::kernel::io::{
    PacketSocket, address::interface_index, hardware_address, link_address,
};
use lvs_model::Mac;
use std::{collections::BTreeSet, fs, io};

pub fn own_macs() -> io::Result<BTreeSet<Mac>> {
    let listed = fs::read_to_string("/proc/thread-self/net/dev")?;
    let socket = PacketSocket::open()?;
    let mac = |name: &str| {
        socket.bind(&link_address(interface_index(name).ok()?, 0).ok()?).ok()?;
        hardware_address(&socket).ok()
    };
    // Skip two header lines, and interfaces that just vanished or have no MAC.
    let names = listed.lines().skip(2).filter_map(|line| line.split_once(':'));
    Ok(names.filter_map(|(name, _)| mac(name.trim_start())).collect())
}
