//! The sysctls that let a director forward translated responses, and a server accept clients. Pure.

use super::{AlsoAccepts, Setting};
use crate::Family;
use std::collections::BTreeSet;

/// The switches for forwarding. The kernel rewrites other sysctls when one of them is written.
pub const FORWARDING: [(Family, &str); 2] =
    [(Family::V4, "net/ipv4/ip_forward"), (Family::V6, "net/ipv6/conf/all/forwarding")];

/// The kernel otherwise looks up a packet's socket before IPVS has translated it. The response to a
/// director's own call then goes to a health probe in TIME_WAIT that had the same port.
pub static LATE_SOCKET_LOOKUP: Setting =
    Setting::new("net/ipv4/tcp_early_demux", "0", AlsoAccepts::Nothing);

/// A NAT director forwards responses. It must not redirect servers on `interfaces` to a shorter
/// path, which would bypass the translation.
pub fn nat_forwarding(families: &BTreeSet<Family>, interfaces: &BTreeSet<&str>) -> Vec<Setting> {
    let switches = FORWARDING.into_iter().filter(|(family, _)| families.contains(family));
    let mut settings: Vec<Setting> =
        switches.map(|(_, name)| Setting::on_demand(name.to_owned(), "1")).collect();
    if families.contains(&Family::V4) {
        let all = ["all"].iter().chain(interfaces);
        settings.extend(all.map(|interface| {
            Setting::on_demand(format!("net/ipv4/conf/{interface}/send_redirects"), "0")
        }));
    }
    settings
}

/// The interface accepts packets from any source that is reachable by some interface (RFC 3704
/// §2.4).
pub fn loose_rp_filter(interface: &str) -> Setting {
    Setting::on_demand(format!("net/ipv4/conf/{interface}/rp_filter"), "2")
}
