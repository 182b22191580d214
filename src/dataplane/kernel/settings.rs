//! The kernel settings that the agent maintains while it needs them (ip-sysctl.rst,
//! ipvs-sysctl.rst). No I/O.

pub mod director;
pub mod forwarding;
pub mod source_nat;

use super::{family::Family, sync_daemon::SyncDaemon};
use lvs_model::{ConnectionSync, Tunnel, TunnelChecksum, ipvs::TIMEOUTS, verdict::stable_hash};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// A required kernel setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// A sysctl path under `/proc/sys`, or a pseudo-setting such as `link/tunl0` ([`LINKS`]),
    /// `tunnel/gre/10.0.0.21` ([`OwnTunnel`]), `gue/6080` ([`GUE_PORTS`]), `source-nat/ipv4`
    /// ([`source_nat`]), `segments/ipv4/eth0` ([`MSS_CLAMP`]), `ipvs-alone/ipv4` ([`IPVS_ONLY`]) or
    /// `sync/master` ([`SYNC_DAEMONS`]).
    pub name: Cow<'static, str>,
    /// The value to set if the current one is not acceptable. Numbers are separated by single
    /// spaces.
    pub value: Cow<'static, str>,
    /// Other acceptable values.
    pub also: Also,
    /// A sysctl that makes this setting harmful. While it is on, the setting is left alone.
    pub unless: Option<&'static str>,
    /// If true, a setting that has not been observed counts as not in force.
    pub must_be: bool,
}

/// The name prefix for interface states.
pub const LINKS: &str = "link/";
/// The value for an interface that is up.
pub const UP: &str = "up";
/// The name prefixes for GUE ports, by family.
pub const GUE_PORTS: [(Family, &str); 2] = [(Family::V4, "gue/"), (Family::V6, "gue6/")];
/// The value for a port that decapsulates GUE.
pub const TAKEN: &str = "taken";
/// The value for a port that does not.
pub const NOT_TAKEN: &str = "not-taken";

/// A tunnel device that the agent creates at a local address, for traffic that the kernel's
/// fallback devices do not accept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OwnTunnel {
    /// IPv4 or IPv6 inside IPv6. `ip6tnl0` accepts only IPv6 payloads (`ip6_fb_tnl_dev_init` in
    /// net/ipv6/ip6_tunnel.c).
    InIpv6,
    /// GRE with checksums. A device accepts packets either with or without them, and `gre0` does
    /// the latter (`ip_tunnel_rcv` in net/ipv4/ip_tunnel.c, `__ip6_tnl_rcv`).
    CheckedGre,
}

impl OwnTunnel {
    /// The name prefixes of these settings, followed by the address. The value is the link state,
    /// such as [`UP`].
    pub const ALL: [(Self, &str); 2] = [(Self::InIpv6, "tunnel/ip6tnl/"), (Self::CheckedGre, "tunnel/gre/")];

    /// The device name for this address. It uses all 15 bytes.
    pub fn device(self, at: &IpAddr) -> String {
        let kind = match self {
            OwnTunnel::InIpv6 => "ip6",
            OwnTunnel::CheckedGre => "gre",
        };
        format!("lvs-{kind}-{:07x}", stable_hash(at.to_string().as_bytes()) & 0xfff_ffff)
    }

    fn setting(self, at: &IpAddr) -> Setting {
        let prefix = Self::ALL.into_iter().find(|(tunnel, _)| *tunnel == self).map_or("", |(_, prefix)| prefix);
        Setting::needed(format!("{prefix}{at}"), UP)
    }
}

/// The name prefixes for MSS clamping, by family, followed by the interface. The value lists the
/// tunnelled VIPs.
pub const SEGMENTS: [(Family, &str); 2] = [(Family::V4, "segments/ipv4/"), (Family::V6, "segments/ipv6/")];

/// The settings that list the VIPs whose packets only IPVS may take, by family.
pub const IPVS_ALONE: [(Family, &str); 2] = [(Family::V4, "ipvs-alone/ipv4"), (Family::V6, "ipvs-alone/ipv6")];

/// The settings for the sync daemons: the master, which sends connections, and the backup, which
/// receives them.
pub const SYNC_DAEMONS: [&str; 2] = ["sync/master", "sync/backup"];

/// Acceptable values besides the agent's own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Also {
    Nothing,
    Values(&'static [&'static str]),
    /// Any value with this bit set.
    Bit(i64),
}

impl Setting {
    const fn new(name: &'static str, value: &'static str, also: Also) -> Self {
        Self { name: Cow::Borrowed(name), value: Cow::Borrowed(value), also, unless: None, must_be: false }
    }

    const fn unless(mut self, switch: &'static str) -> Self {
        self.unless = Some(switch);
        self
    }

    /// A setting that is read only on demand, and so is not in force until it has been observed.
    fn needed(name: String, value: &'static str) -> Self {
        Self { name: Cow::Owned(name), value: Cow::Borrowed(value), also: Also::Nothing, unless: None, must_be: true }
    }

    /// Returns true if the current values satisfy this setting. An optional setting that the kernel
    /// lacks counts as satisfied.
    pub fn is_in_force(&self, present: &BTreeMap<String, String>) -> bool {
        let Some(value) = present.get(&*self.name) else { return !self.must_be };
        let serves = match self.also {
            Also::Nothing => is_alike(&self.name, value, &self.value),
            Also::Values(values) => values.contains(&value.as_str()),
            Also::Bit(bit) => value.parse::<i64>().is_ok_and(|value| value & bit != 0),
        };
        let is_spared = || self.unless.is_some_and(|switch| present.get(switch).is_some_and(|value| value != "0"));
        *value == self.value || serves || is_spared()
    }
}

/// ARP suppression on a real server: addresses on `lo` are neither answered for nor announced. The
/// kernel uses the maximum of `all` and the interface's value, so `all` does the work. `lo` is set
/// because operators and traditional scripts expect it. A stricter `arp_ignore` (2 or 8) is left
/// alone. The value 3 is not enough, since it hides only addresses of host scope.
pub static ARP_SILENCE: [Setting; 4] = [
    Setting::new("net/ipv4/conf/all/arp_ignore", "1", Also::Values(&["2", "8"])),
    Setting::new("net/ipv4/conf/lo/arp_ignore", "1", Also::Values(&["2", "8"])),
    Setting::new("net/ipv4/conf/all/arp_announce", "2", Also::Nothing),
    Setting::new("net/ipv4/conf/lo/arp_announce", "2", Also::Nothing),
];

/// ARP suppression on the parent of a virtual MAC link. The parent must neither reply for the VIPs
/// nor use them as the source of its requests, or neighbours would learn its MAC address for them.
pub fn silent_below(interface: &str) -> [Setting; 2] {
    let silent = Setting::needed(format!("net/ipv4/conf/{interface}/arp_ignore"), "1");
    let nameless = Setting::needed(format!("net/ipv4/conf/{interface}/arp_announce"), "2");
    [Setting { also: Also::Values(&["2", "8"]), ..silent }, nameless]
}

/// Makes IPVS reschedule a client whose connection entry points to a removed destination or has
/// finished (`ip_vs_in()` in `net/netfilter/ipvs/ip_vs_core.c`). By default it drops the packets or
/// sends them to the same server, for the two minutes that a finished direct-routing connection
/// stays in the table. That hits clients that reuse ports, such as NAT gateways.
///
/// With conntrack, rescheduling drops the first SYN and so costs a second even when all servers are
/// up. In that case only `expire_nodest_conn` is set.
pub static RESCHEDULING: [Setting; 2] = [
    Setting::new("net/ipv4/vs/expire_nodest_conn", "1", Also::Nothing),
    Setting::new("net/ipv4/vs/conn_reuse_mode", "3", Also::Bit(2)).unless(source_nat::CONNTRACK),
];

/// Stops a NAT server from accepting ICMPv6 redirects that would bypass the director
/// (`rt6_do_redirect` in net/ipv6/route.c).
pub fn unredirected(interface: &str) -> Setting {
    Setting::needed(format!("net/ipv6/conf/{interface}/accept_redirects"), "0")
}

/// The settings for decapsulating `inner` packets from a tunnel that ends at the local address
/// `at`.
pub fn decapsulating(tunnel: Tunnel, at: &IpAddr, inner: Family) -> Vec<Setting> {
    let of_kernel = |device: &str| (device.to_owned(), Setting::needed(format!("{LINKS}{device}"), UP));
    let own = |tunnel: OwnTunnel| (tunnel.device(at), tunnel.setting(at));
    let outer = Family::of(at);
    let (device, is_there) = match (tunnel, outer, inner) {
        (Tunnel::Gre(TunnelChecksum::Full | TunnelChecksum::Remote), ..) => own(OwnTunnel::CheckedGre),
        (Tunnel::Gre(TunnelChecksum::None), Family::V4, _) => of_kernel("gre0"),
        (Tunnel::Gre(TunnelChecksum::None), Family::V6, _) => of_kernel("ip6gre0"),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V6, Family::V4) => own(OwnTunnel::InIpv6),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V6, Family::V6) => of_kernel("ip6tnl0"),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V4, Family::V4) => of_kernel("tunl0"),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V4, Family::V6) => of_kernel("sit0"),
    };
    let mut settings = vec![is_there];
    if inner == Family::V4 {
        settings.push(Setting::needed(format!("net/ipv4/conf/{device}/rp_filter"), "0"));
    }
    if let Tunnel::Gue { port, .. } = tunnel {
        let of_family = GUE_PORTS.into_iter().filter(|(family, _)| *family == outer);
        settings.extend(of_family.map(|(_, prefix)| Setting::needed(format!("{prefix}{port}"), TAKEN)));
    }
    settings
}

/// Clamps the MSS for VIPs whose packets arrive through a tunnel on this interface.
pub fn fitting(vips: &BTreeSet<IpAddr>, interface: &str) -> Vec<Setting> {
    SEGMENTS.into_iter().filter_map(|(family, prefix)| of_vips(format!("{prefix}{interface}"), family, vips)).collect()
}

/// Restricts packets for these VIPs to IPVS.
pub fn for_ipvs_alone(vips: &BTreeSet<IpAddr>) -> Vec<Setting> {
    IPVS_ALONE.into_iter().filter_map(|(family, name)| of_vips(name.to_owned(), family, vips)).collect()
}

/// A setting that lists the VIPs of one family, or `None` if there are none.
fn of_vips(name: String, family: Family, vips: &BTreeSet<IpAddr>) -> Option<Setting> {
    let vips: Vec<String> = vips.iter().filter(|vip| Family::of(vip) == family).map(ToString::to_string).collect();
    (!vips.is_empty()).then(|| Setting { value: Cow::Owned(vips.join(" ")), ..Setting::needed(name, "") })
}

/// Disables `rp_filter` for tunnel devices. They have no address and responses leave another way,
/// so any `rp_filter` drops their packets (`__fib_validate_source` in net/ipv4/fib_frontend.c). The
/// kernel uses the maximum of `all` and the interface's value, so the other interfaces first get
/// the value of `all`, and then `all` is set to 0.
pub fn unfiltered(all: &str, interfaces: impl Iterator<Item = String>) -> Vec<Setting> {
    let (value, also) = match all {
        "0" => return vec![Setting::needed(ALL_RP_FILTER.to_owned(), "0")],
        "1" => ("1", Also::Values(&["2"])),
        _ => ("2", Also::Nothing),
    };
    let kept = |interface| Setting { also, ..Setting::needed(format!("net/ipv4/conf/{interface}/rp_filter"), value) };
    interfaces.map(kept).chain([Setting::needed(ALL_RP_FILTER.to_owned(), "0")]).collect()
}

/// The ephemeral port range, as `first last`. The agent only reads it.
pub const LOCAL_PORTS: &str = "net/ipv4/ip_local_port_range";

pub const ALL_RP_FILTER: &str = "net/ipv4/conf/all/rp_filter";

/// Sync each connection as soon as it is established, and every 30 s while it carries packets
/// (`ip_vs_sync_conn_needed` in `net/netfilter/ipvs/ip_vs_sync.c`). The kernel's default counts
/// packets, so other directors would forget a quiet connection.
static TELLING: [Setting; 5] = [
    Setting::new("net/ipv4/vs/sync_threshold", "3 0", Also::Nothing),
    Setting::new("net/ipv4/vs/sync_refresh_period", "30", Also::Nothing),
    // Repeat after 4 s, since a datagram may be lost.
    Setting::new("net/ipv4/vs/sync_retries", "1", Also::Nothing),
    // Every director runs a backup daemon, and the active one must still forward.
    Setting::new("net/ipv4/vs/backup_only", "0", Also::Nothing),
    // Version 0 cannot carry IPv6, marks or persistence timeouts.
    Setting::new("net/ipv4/vs/sync_version", "1", Also::Nothing),
];

/// The settings for sending and receiving connection sync on `interface`.
pub fn synchronising(sync: &ConnectionSync, interface: &str) -> Vec<Setting> {
    let daemon = |(name, is_master): (&str, bool)| Setting {
        value: Cow::Owned(SyncDaemon::wanted(is_master, sync, interface).to_string()),
        ..Setting::needed(name.to_owned(), "")
    };
    let daemons = SYNC_DAEMONS.into_iter().zip([true, false]).map(daemon);
    TELLING.iter().cloned().chain(daemons).collect()
}

/// The name prefix for IPVS timeouts (`ipvsadm --set`). Values are in seconds.
pub const IPVS_TIMEOUTS: &str = "ipvs/";

/// An IPVS sysctl or timeout from the cluster configuration. A sysctl that the kernel lacks is
/// skipped.
pub fn chosen(name: &str, value: &str) -> Setting {
    let is_timeout = TIMEOUTS.contains(&name);
    let place = if is_timeout { IPVS_TIMEOUTS.to_owned() } else { format!("{IPVS_SYSCTLS}/") };
    Setting { value: Cow::Owned(value.to_owned()), must_be: is_timeout, ..Setting::needed(place + name, "") }
}

/// Returns true if the kernel treats the two values as equal. It normalises CPU lists, and switches
/// the IPVS defence modes between 1 and 2 depending on free memory (`update_defense_level` in
/// `net/netfilter/ipvs/ip_vs_ctl.c`).
pub fn is_alike(name: &str, one: &str, other: &str) -> bool {
    let of_ipvs = name.strip_prefix(IPVS_SYSCTLS).and_then(|name| name.strip_prefix('/'));
    one == other
        || match of_ipvs {
            Some("drop_entry" | "drop_packet" | "secure_tcp") => [one, other].iter().all(|value| matches!(*value, "1" | "2")),
            Some("est_cpulist") => processors(one).is_some_and(|listed| processors(other) == Some(listed)),
            Some(_) | None => false,
        }
}

/// Parses a CPU list like `0,1,4-7` into sorted, merged ranges. `None` for any other syntax.
fn processors(list: &str) -> Option<Vec<(u32, u32)>> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some((first.trim().parse::<u32>().ok()?, last.trim().parse::<u32>().ok()?))
    };
    let mut ranges = list.split(',').map(range).collect::<Option<Vec<_>>>()?;
    ranges.sort_unstable();
    let mut joined = Vec::<(u32, u32)>::new();
    for (first, last) in ranges {
        match joined.last_mut() {
            Some((_, end)) if first <= end.saturating_add(1) => *end = last.max(*end),
            Some(_) | None => joined.push((first, last)),
        }
    }
    Some(joined)
}

/// The directory of IPVS sysctls under `/proc/sys`.
pub const IPVS_SYSCTLS: &str = "net/ipv4/vs";

/// Returns true for the sysctls in [`ARP_SILENCE`].
pub fn silences(name: &str) -> bool {
    ARP_SILENCE.iter().any(|setting| setting.name == name)
}

/// Returns true for settings that are applied after the services and restored before they are
/// removed. Early 7.1 kernels crash if a sync daemon receives connections while there are no
/// services.
pub fn follows_services(name: &str) -> bool {
    silences(name) || SYNC_DAEMONS.contains(&name)
}

#[cfg(test)]
mod tests;
