//! The kernel settings that the agent maintains while it needs them (ip-sysctl.rst,
//! ipvs-sysctl.rst). No I/O.

pub mod director;
pub mod forwarding;

use crate::{family::Family, ipvs::sync_daemon::SyncDaemon};
use lvs_model::{ConnectionSync, Tunnel, TunnelChecksum, ipvs::TIMEOUTS, verdict::stable_hash};
use serde::{Deserialize, Serialize};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{AddrParseError, IpAddr, SocketAddr},
    str::FromStr,
};

/// A required kernel setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// A sysctl path under `/proc/sys`, or a pseudo-setting such as `link/tunl0` ([`LINKS`]),
    /// `tunnel/gre/10.0.0.21` ([`OwnTunnel`]), `gue/6080` ([`GUE_PORTS`]) or
    /// `sync/master` ([`SYNC_DAEMONS`]).
    pub name: Cow<'static, str>,
    /// The value to set if the current one is not acceptable. Numbers are separated by single
    /// spaces.
    pub value: Cow<'static, str>,
    /// Other acceptable values.
    pub also: AlsoAccepts,
    /// A sysctl that makes this setting harmful. While it is on, the setting is left alone.
    pub unless: Option<&'static str>,
    /// If true, a setting that has not been observed counts as not in force.
    pub required: bool,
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
    ChecksummedGre,
}

impl OwnTunnel {
    /// The name prefixes of these settings, followed by the address. The value is the link state,
    /// such as [`UP`].
    pub const ALL: [(Self, &str); 2] =
        [(Self::InIpv6, "tunnel/ip6tnl/"), (Self::ChecksummedGre, "tunnel/gre/")];

    /// The device name for this address. It uses all 15 bytes.
    pub fn device(self, at: &IpAddr) -> String {
        let kind = match self {
            OwnTunnel::InIpv6 => "ip6",
            OwnTunnel::ChecksummedGre => "gre",
        };
        format!("lvs-{kind}-{:07x}", stable_hash(at.to_string().as_bytes()) & 0xfff_ffff)
    }

    fn setting(self, at: &IpAddr) -> Setting {
        let prefix = Self::ALL
            .into_iter()
            .find(|(tunnel, _)| *tunnel == self)
            .map_or("", |(_, prefix)| prefix);
        Setting::on_demand(format!("{prefix}{at}"), UP)
    }
}

/// The sysctl that makes IPVS keep conntrack entries for all services.
pub const CONNTRACK: &str = "net/ipv4/vs/conntrack";

/// The settings for the sync daemons: the master, which sends connections, and the backup, which
/// receives them.
pub const SYNC_DAEMONS: [&str; 2] = ["sync/master", "sync/backup"];

/// Acceptable values besides the agent's own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlsoAccepts {
    Nothing,
    Values(&'static [&'static str]),
}

impl Setting {
    const fn new(name: &'static str, value: &'static str, also: AlsoAccepts) -> Self {
        Self {
            name: Cow::Borrowed(name),
            value: Cow::Borrowed(value),
            also,
            unless: None,
            required: false,
        }
    }

    const fn unless(mut self, switch: &'static str) -> Self {
        self.unless = Some(switch);
        self
    }

    /// A setting that is read only on demand, and so is not in force until it has been observed.
    fn on_demand(name: String, value: &'static str) -> Self {
        Self {
            name: Cow::Owned(name),
            value: Cow::Borrowed(value),
            also: AlsoAccepts::Nothing,
            unless: None,
            required: true,
        }
    }

    /// Returns true if the current values satisfy this setting. An optional setting that the kernel
    /// lacks counts as satisfied.
    pub fn is_in_force(&self, present: &BTreeMap<String, String>) -> bool {
        let Some(value) = present.get(&*self.name) else { return !self.required };
        let is_acceptable = match self.also {
            AlsoAccepts::Nothing => is_equivalent(&self.name, value, &self.value),
            AlsoAccepts::Values(values) => values.contains(&value.as_str()),
        };
        let is_skipped = || {
            self.unless.is_some_and(|switch| present.get(switch).is_some_and(|value| value != "0"))
        };
        *value == self.value || is_acceptable || is_skipped()
    }
}

/// ARP suppression on a real server: addresses on `lo` are neither answered for nor announced. The
/// kernel uses the maximum of `all` and the interface's value, so `all` does the work. `lo` is set
/// because operators and traditional scripts expect it. A stricter `arp_ignore` (2 or 8) is left
/// alone. The value 3 is not enough, since it hides only addresses of host scope.
pub static ARP_SILENCE: [Setting; 4] = [
    Setting::new("net/ipv4/conf/all/arp_ignore", "1", AlsoAccepts::Values(&["2", "8"])),
    Setting::new("net/ipv4/conf/lo/arp_ignore", "1", AlsoAccepts::Values(&["2", "8"])),
    Setting::new("net/ipv4/conf/all/arp_announce", "2", AlsoAccepts::Nothing),
    Setting::new("net/ipv4/conf/lo/arp_announce", "2", AlsoAccepts::Nothing),
];

/// The name of the setting of [`refuse_calls`].
pub const REFUSED_CALLS: &str = "refused-calls";

/// The TCP connections to one port of a VIP that arrive on one interface.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Calls {
    pub to: SocketAddr,
    pub interface: String,
}

impl Calls {
    pub fn on(interface: &str, to: SocketAddr) -> Self {
        Self { to, interface: interface.to_owned() }
    }

    /// Those of this machine's programs.
    pub fn own(to: SocketAddr) -> Self {
        Self::on("lo", to)
    }
}

impl fmt::Display for Calls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.to, self.interface)
    }
}

impl FromStr for Calls {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<Self, AddrParseError> {
        let (to, interface) = text.split_once('/').unwrap_or_default();
        Ok(Self::on(interface, to.parse()?))
    }
}

pub fn refuse_calls(calls: &BTreeSet<Calls>) -> Option<Setting> {
    let value = calls.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    (!value.is_empty()).then(|| Setting {
        value: Cow::Owned(value),
        ..Setting::on_demand(REFUSED_CALLS.to_owned(), "")
    })
}

/// The name of the sysctl `arp_ignore` of an interface, or of `all`.
pub fn arp_ignore_name(interface: &str) -> String {
    format!("net/ipv4/conf/{interface}/arp_ignore")
}

/// ARP suppression on the parent of a virtual MAC link. The parent must neither reply for the VIPs
/// nor use them as the source of its requests, or neighbours would learn its MAC address for them.
pub fn virtual_mac_parent(interface: &str) -> [Setting; 2] {
    let silent = Setting::on_demand(arp_ignore_name(interface), "1");
    let announce = Setting::on_demand(format!("net/ipv4/conf/{interface}/arp_announce"), "2");
    [Setting { also: AlsoAccepts::Values(&["2", "8"]), ..silent }, announce]
}

/// For a director with IPv4 VIPs that have a prefix length. Removing the first address of a network
/// would otherwise remove the others, which may be the host's own or another group's.
pub fn promote_secondaries() -> Setting {
    Setting::on_demand("net/ipv4/conf/all/promote_secondaries".to_owned(), "1")
}

/// Makes IPVS reschedule a client whose connection entry points to a removed destination, or to one
/// with weight 0 (`ip_vs_in()` in `net/netfilter/ipvs/ip_vs_core.c`). By default it drops the
/// packets or sends them to the same server, for the two minutes that a finished direct-routing
/// connection stays in the table. That hits clients that reuse ports, such as NAT gateways.
///
/// `conn_reuse_mode` gets the kernel's default. Mode 3 would reschedule every reused port, and the
/// old entry can then survive beside the new one and take its packets. With conntrack,
/// rescheduling drops the first SYN, so an operator's mode 0 is left alone.
pub static RESCHEDULING: [Setting; 2] = [
    Setting::new("net/ipv4/vs/expire_nodest_conn", "1", AlsoAccepts::Nothing),
    Setting::new("net/ipv4/vs/conn_reuse_mode", "1", AlsoAccepts::Values(&["2", "3"]))
        .unless(CONNTRACK),
];

/// The name of [`expire_templates`] in `net.ipv4.vs`.
pub const EXPIRE_TEMPLATES: &str = "expire_quiescent_template";

/// Moves a persistent client whose server has weight 0 when it next connects. This applies to all
/// services and to drained servers too, so it is set only while a failed server needs it.
pub fn expire_templates() -> Setting {
    Setting::on_demand(format!("{IPVS_SYSCTLS}/{EXPIRE_TEMPLATES}"), "1")
}

/// Lets a director schedule a flow that began on another one, and an ICMP error about such a flow
/// (`tcp_conn_schedule` and `ip_vs_in_icmp` in net/netfilter/ipvs).
pub static ANYCAST: [Setting; 3] = [
    Setting::new("net/ipv4/vs/sloppy_tcp", "1", AlsoAccepts::Nothing),
    Setting::new("net/ipv4/vs/sloppy_sctp", "1", AlsoAccepts::Nothing),
    Setting::new("net/ipv4/vs/schedule_icmp", "1", AlsoAccepts::Nothing),
];

/// Stops a NAT server from accepting ICMPv6 redirects that would bypass the director
/// (`rt6_do_redirect` in net/ipv6/route.c).
pub fn no_redirects(interface: &str) -> Setting {
    Setting::on_demand(format!("net/ipv6/conf/{interface}/accept_redirects"), "0")
}

/// The device that decapsulates `inner` packets from a tunnel that ends at the local address `at`.
pub fn tunnel_device(tunnel: Tunnel, at: &IpAddr, inner: Family) -> String {
    decapsulator(tunnel, at, inner).0
}

/// That device, and the setting that brings it up.
fn decapsulator(tunnel: Tunnel, at: &IpAddr, inner: Family) -> (String, Setting) {
    let fallback_device =
        |device: &str| (device.to_owned(), Setting::on_demand(format!("{LINKS}{device}"), UP));
    let own = |tunnel: OwnTunnel| (tunnel.device(at), tunnel.setting(at));
    match (tunnel, Family::from_address(at), inner) {
        (Tunnel::Gre(TunnelChecksum::Full | TunnelChecksum::Remote), ..) => {
            own(OwnTunnel::ChecksummedGre)
        }
        (Tunnel::Gre(TunnelChecksum::None), Family::V4, _) => fallback_device("gre0"),
        (Tunnel::Gre(TunnelChecksum::None), Family::V6, _) => fallback_device("ip6gre0"),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V6, Family::V4) => own(OwnTunnel::InIpv6),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V6, Family::V6) => fallback_device("ip6tnl0"),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V4, Family::V4) => fallback_device("tunl0"),
        (Tunnel::Ipip | Tunnel::Gue { .. }, Family::V4, Family::V6) => fallback_device("sit0"),
    }
}

/// The settings for decapsulating `inner` packets from a tunnel that ends at the local address
/// `at`.
pub fn decapsulation(tunnel: Tunnel, at: &IpAddr, inner: Family) -> Vec<Setting> {
    let outer = Family::from_address(at);
    let (device, device_up) = decapsulator(tunnel, at, inner);
    let mut settings = vec![device_up];
    if inner == Family::V4 {
        settings.push(Setting::on_demand(format!("net/ipv4/conf/{device}/rp_filter"), "0"));
    }
    if let Tunnel::Gue { port, .. } = tunnel {
        let of_family = GUE_PORTS.into_iter().filter(|(family, _)| *family == outer);
        settings.extend(
            of_family.map(|(_, prefix)| Setting::on_demand(format!("{prefix}{port}"), TAKEN)),
        );
    }
    settings
}

/// Turns [`CONNTRACK`] on.
pub fn track_all_services() -> Setting {
    Setting::on_demand(CONNTRACK.to_owned(), "1")
}

/// Disables `rp_filter` for tunnel devices. They have no address and responses leave another way,
/// so any `rp_filter` drops their packets (`__fib_validate_source` in net/ipv4/fib_frontend.c). The
/// kernel uses the maximum of `all` and the interface's value, so the other interfaces first get
/// the value of `all`, and then `all` is set to 0.
pub fn disable_rp_filter(all: &str, interfaces: impl Iterator<Item = String>) -> Vec<Setting> {
    let (value, also) = match all {
        "0" => return vec![Setting::on_demand(ALL_RP_FILTER.to_owned(), "0")],
        "1" => ("1", AlsoAccepts::Values(&["2"])),
        _ => ("2", AlsoAccepts::Nothing),
    };
    let kept = |interface| Setting {
        also,
        ..Setting::on_demand(format!("net/ipv4/conf/{interface}/rp_filter"), value)
    };
    interfaces.map(kept).chain([Setting::on_demand(ALL_RP_FILTER.to_owned(), "0")]).collect()
}

/// The ephemeral port range, as `first last`. The agent only reads it.
pub const LOCAL_PORTS: &str = "net/ipv4/ip_local_port_range";

pub const ALL_RP_FILTER: &str = "net/ipv4/conf/all/rp_filter";

/// Sync each connection as soon as it is established, and every 30 s while it carries packets
/// (`ip_vs_sync_conn_needed` in `net/netfilter/ipvs/ip_vs_sync.c`). The kernel's default counts
/// packets, so other directors would forget a quiet connection.
pub static SYNC_SYSCTLS: [Setting; 5] = [
    Setting::new("net/ipv4/vs/sync_threshold", "3 0", AlsoAccepts::Nothing),
    Setting::new("net/ipv4/vs/sync_refresh_period", "30", AlsoAccepts::Nothing),
    // Repeat after 4 s, since a datagram may be lost.
    Setting::new("net/ipv4/vs/sync_retries", "1", AlsoAccepts::Nothing),
    // Every director runs a backup daemon, and the active one must still forward.
    Setting::new("net/ipv4/vs/backup_only", "0", AlsoAccepts::Nothing),
    // Version 0 cannot carry IPv6, marks or persistence timeouts.
    Setting::new("net/ipv4/vs/sync_version", "1", AlsoAccepts::Nothing),
];

/// The settings for sending and receiving connection sync on `interface`.
pub fn connection_sync(sync: &ConnectionSync, interface: &str) -> Vec<Setting> {
    let daemon = |(name, is_master): (&str, bool)| Setting {
        value: Cow::Owned(SyncDaemon::wanted(is_master, sync, interface).to_string()),
        ..Setting::on_demand(name.to_owned(), "")
    };
    let daemons = SYNC_DAEMONS.into_iter().zip([true, false]).map(daemon);
    SYNC_SYSCTLS.iter().cloned().chain(daemons).collect()
}

/// The name prefix for IPVS timeouts (`ipvsadm --set`). Values are in seconds.
pub const IPVS_TIMEOUTS: &str = "ipvs/";

/// An IPVS sysctl or timeout from the cluster configuration. A sysctl that the kernel lacks is
/// skipped.
pub fn configured(name: &str, value: &str) -> Setting {
    let is_timeout = TIMEOUTS.contains(&name);
    let prefix = if is_timeout { IPVS_TIMEOUTS.to_owned() } else { format!("{IPVS_SYSCTLS}/") };
    Setting {
        value: Cow::Owned(value.to_owned()),
        required: is_timeout,
        ..Setting::on_demand(prefix + name, "")
    }
}

/// Returns true if the kernel treats the two values as equal. It normalises CPU lists, and switches
/// the IPVS defence modes between 1 and 2 depending on free memory (`update_defense_level` in
/// `net/netfilter/ipvs/ip_vs_ctl.c`).
pub fn is_equivalent(name: &str, one: &str, other: &str) -> bool {
    let ipvs_name = name.strip_prefix(IPVS_SYSCTLS).and_then(|name| name.strip_prefix('/'));
    one == other
        || match ipvs_name {
            Some("drop_entry" | "drop_packet" | "secure_tcp") => {
                [one, other].iter().all(|value| matches!(*value, "1" | "2"))
            }
            Some("est_cpulist") => {
                parse_cpu_list(one).is_some_and(|listed| parse_cpu_list(other) == Some(listed))
            }
            Some(_) | None => false,
        }
}

/// Parses a CPU list like `0,1,4-7` into sorted, merged ranges. `None` for any other syntax.
fn parse_cpu_list(list: &str) -> Option<Vec<(u32, u32)>> {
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
pub fn is_arp_silence(name: &str) -> bool {
    ARP_SILENCE.iter().any(|setting| setting.name == name)
}

/// Returns true for settings that are applied after the services and restored before they are
/// removed. Early 7.1 kernels crash if a sync daemon receives connections while there are no
/// services.
pub fn follows_services(name: &str) -> bool {
    is_arp_silence(name) || SYNC_DAEMONS.contains(&name)
}

#[cfg(test)]
mod tests;
