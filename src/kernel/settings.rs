//! The settings that the agent holds, in groups, for as long as it needs them (Linux's ip-sysctl.rst, ipvs-sysctl.rst). Pure.

pub mod director;
pub mod forwarding;
pub mod source_nat;

use super::{family::Family, sync_daemon::SyncDaemon};
use crate::{
    model::{ConnectionSync, Tunnel, TunnelChecksum, ipvs::TIMEOUTS},
    verdict::stable_hash,
};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// One setting that shall have an effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// That of a sysctl below `/proc/sys`; `link/tunl0` for whether an interface is up; `tunnel/gre/10.0.0.21`, see [`OwnTunnel`]; `gue/6080` and `gue6/6080`, see
    /// [`GUE_PORTS`]; `source-nat/ipv4`, see [`source_nat`]; `segments/ipv4/eth0`, see
    /// [`SEGMENTS`]; `ipvs-alone/ipv4`, see [`IPVS_ALONE`]; `sync/master`, see
    /// [`SYNC_DAEMONS`].
    pub name: Cow<'static, str>,
    /// The value that the agent sets if the present one does not have the effect; several numbers with single spaces between them.
    pub value: Cow<'static, str>,
    /// Which other values have the effect, too.
    pub also: Also,
    /// A sysctl that makes this setting harmful: while it is on, the setting is left as it is.
    pub unless: Option<&'static str>,
    /// It must be there: what is not known of it yet is not in force.
    pub must_be: bool,
}

/// What the names of interfaces begin with, and the value of one that is up.
pub const LINKS: &str = "link/";
/// See [`LINKS`].
pub const UP: &str = "up";
/// What the names of UDP ports for GUE begin with, by family, and their two values.
pub const GUE_PORTS: [(Family, &str); 2] = [(Family::V4, "gue/"), (Family::V6, "gue6/")];
/// See [`GUE_PORTS`].
pub const TAKEN: &str = "taken";
/// See [`GUE_PORTS`].
pub const NOT_TAKEN: &str = "not-taken";

/// A tunnel device of the agent's own, which takes packets at one address of this machine that the kernel's devices for all others take none of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OwnTunnel {
    /// What is in packets of IPv6, of either family: `ip6tnl0` takes IPv6 alone (`ip6_fb_tnl_dev_init` in net/ipv6/ip6_tunnel.c).
    InIpv6,
    /// GRE with checksums: a device takes either those or packets without (`ip_tunnel_rcv` in net/ipv4/ip_tunnel.c, `__ip6_tnl_rcv`), `gre0` the latter.
    CheckedGre,
}

impl OwnTunnel {
    /// What the names of their settings begin with; the address follows. A value is [`UP`], or that of an interface that is not.
    pub const ALL: [(Self, &str); 2] = [(Self::InIpv6, "tunnel/ip6tnl/"), (Self::CheckedGre, "tunnel/gre/")];

    /// The device's name at this address: as long as a name can be.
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

/// What the names of settings begin with whose values are the VIPs that come by a tunnel, by family and interface: clients are told to send segments that fit
/// into it.
pub const SEGMENTS: [(Family, &str); 2] = [(Family::V4, "segments/ipv4/"), (Family::V6, "segments/ipv6/")];

/// The settings whose values are the VIPs for which this machine itself takes no packets, by family: they are for IPVS alone.
pub const IPVS_ALONE: [(Family, &str); 2] = [(Family::V4, "ipvs-alone/ipv4"), (Family::V6, "ipvs-alone/ipv6")];

/// The settings whose values are IPVS's sync daemons: the one that tells other directors of connections, and the one that hears of theirs.
pub const SYNC_DAEMONS: [&str; 2] = ["sync/master", "sync/backup"];

/// Which values have the effect besides the agent's own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Also {
    /// None.
    Nothing,
    /// These.
    Values(&'static [&'static str]),
    /// Those that have this bit.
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

    /// One that is not among those that are always looked at.
    fn needed(name: String, value: &'static str) -> Self {
        Self { name: Cow::Owned(name), value: Cow::Borrowed(value), also: Also::Nothing, unless: None, must_be: true }
    }

    /// Whether it has the effect by these present values. One that the kernel does not have is of no use and no harm.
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

/// ARP silence of a real server: ARP requests for the addresses on `lo` stay unanswered, and they are never announced. Of `all` and an interface's own
/// the kernel takes the greater, so `all` does the work; `lo` is what operators look at, and what the scripts of old have set. An operator's stricter
/// value (`arp_ignore` 2 or 8) keeps silence too, and is left alone; `arp_ignore` 3 does not: it hides only addresses of host scope.
pub static ARP_SILENCE: [Setting; 4] = [
    Setting::new("net/ipv4/conf/all/arp_ignore", "1", Also::Values(&["2", "8"])),
    Setting::new("net/ipv4/conf/lo/arp_ignore", "1", Also::Values(&["2", "8"])),
    Setting::new("net/ipv4/conf/all/arp_announce", "2", Also::Nothing),
    Setting::new("net/ipv4/conf/lo/arp_announce", "2", Also::Nothing),
];

/// VIPs of this interface are on a link over it, which has the virtual router's Ethernet address. The interface answers for none of them, and never asks who a
/// neighbour is in their name: neighbours would learn its own Ethernet address for them.
pub fn silent_below(interface: &str) -> [Setting; 2] {
    let silent = Setting::needed(format!("net/ipv4/conf/{interface}/arp_ignore"), "1");
    let nameless = Setting::needed(format!("net/ipv4/conf/{interface}/arp_announce"), "2");
    [Setting { also: Also::Values(&["2", "8"]), ..silent }, nameless]
}

/// What a director's IPVS does with a client whose entry of the connection table is of a destination that is gone, or of a connection that has ended
/// (`ip_vs_in()` in `net/netfilter/ipvs/ip_vs_core.c`): it schedules the client anew. By default it drops what the client sends, or sends it to the same
/// server, for the two minutes that a finished connection stays in the table with direct routing.
///
/// With connection tracking, rescheduling costs the client its first SYN and so a second, also with all servers up: there the removal of entries along
/// with their destination must do.
pub static RESCHEDULING: [Setting; 2] = [
    Setting::new("net/ipv4/vs/expire_nodest_conn", "1", Also::Nothing),
    Setting::new("net/ipv4/vs/conn_reuse_mode", "3", Also::Bit(2)).unless(source_nat::CONNTRACK),
];

/// A real server behind address translation learns of no shorter way to clients on this interface (`rt6_do_redirect` in net/ipv6/route.c).
pub fn unredirected(interface: &str) -> Setting {
    Setting::needed(format!("net/ipv6/conf/{interface}/accept_redirects"), "0")
}

/// A real server takes packets of this family out of such a tunnel, which ends at its address `at`.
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

/// Packets for these VIPs come by a tunnel that ends at this interface.
pub fn fitting(vips: &BTreeSet<IpAddr>, interface: &str) -> Vec<Setting> {
    SEGMENTS.into_iter().filter_map(|(family, prefix)| of_vips(format!("{prefix}{interface}"), family, vips)).collect()
}

/// Packets for these VIPs are for IPVS alone.
pub fn for_ipvs_alone(vips: &BTreeSet<IpAddr>) -> Vec<Setting> {
    IPVS_ALONE.into_iter().filter_map(|(family, name)| of_vips(name.to_owned(), family, vips)).collect()
}

/// One whose value is those of the VIPs that are of the family; `None`: there are none.
fn of_vips(name: String, family: Family, vips: &BTreeSet<IpAddr>) -> Option<Setting> {
    let vips: Vec<String> = vips.iter().filter(|vip| Family::of(vip) == family).map(ToString::to_string).collect();
    (!vips.is_empty()).then(|| Setting { value: Cow::Owned(vips.join(" ")), ..Setting::needed(name, "") })
}

/// What comes out of a tunnel has come another way than answers go, and the tunnel has no address of its own, so that any `rp_filter` drops it
/// (`__fib_validate_source` in net/ipv4/fib_frontend.c). Of `all` and an interface's own the kernel takes the greater: the interfaces get what `all` was, and then
/// `all` is let go.
pub fn unfiltered(all: &str, interfaces: impl Iterator<Item = String>) -> Vec<Setting> {
    let (value, also) = match all {
        "0" => return vec![Setting::needed(ALL_RP_FILTER.to_owned(), "0")],
        "1" => ("1", Also::Values(&["2"])),
        _ => ("2", Also::Nothing),
    };
    let kept = |interface| Setting { also, ..Setting::needed(format!("net/ipv4/conf/{interface}/rp_filter"), value) };
    interfaces.map(kept).chain([Setting::needed(ALL_RP_FILTER.to_owned(), "0")]).collect()
}

/// The ports of connections that this machine opens, with a space between the first and the last. The agent only reads it.
pub const LOCAL_PORTS: &str = "net/ipv4/ip_local_port_range";

/// See [`unfiltered`].
pub const ALL_RP_FILTER: &str = "net/ipv4/conf/all/rp_filter";

/// Of which connections directors tell each other, and how often (`ip_vs_sync_conn_needed` in `net/netfilter/ipvs/ip_vs_sync.c`): of each as soon as it is
/// established, and of each that still carries packets every 30 s. By default the kernel counts packets, and the others forget a connection that says little.
static TELLING: [Setting; 5] = [
    Setting::new("net/ipv4/vs/sync_threshold", "3 0", Also::Nothing),
    Setting::new("net/ipv4/vs/sync_refresh_period", "30", Also::Nothing),
    // Once more after 4 s, since a datagram may be lost.
    Setting::new("net/ipv4/vs/sync_retries", "1", Also::Nothing),
    // Every director hears, the holder of a VIP too: it must forward nevertheless.
    Setting::new("net/ipv4/vs/backup_only", "0", Also::Nothing),
    // Messages of version 0 have no place for IPv6, for marks, or for how long an entry of a persistent service lasts.
    Setting::new("net/ipv4/vs/sync_version", "1", Also::Nothing),
];

/// This director tells the others of its connections by `interface`, and hears of theirs.
pub fn synchronising(sync: &ConnectionSync, interface: &str) -> Vec<Setting> {
    let daemon = |(name, is_master): (&str, bool)| Setting {
        value: Cow::Owned(SyncDaemon::wanted(is_master, sync, interface).to_string()),
        ..Setting::needed(name.to_owned(), "")
    };
    let daemons = SYNC_DAEMONS.into_iter().zip([true, false]).map(daemon);
    TELLING.iter().cloned().chain(daemons).collect()
}

/// What the names of IPVS's own timeouts begin with (`ipvsadm --set`); a value is in seconds.
pub const IPVS_TIMEOUTS: &str = "ipvs/";

/// What the rules say of IPVS itself: a sysctl of its, or a timeout. A kernel without such a sysctl does without: the others hold all the same.
pub fn chosen(name: &str, value: &str) -> Setting {
    let is_timeout = TIMEOUTS.contains(&name);
    let place = if is_timeout { IPVS_TIMEOUTS.to_owned() } else { format!("{IPVS_SYSCTLS}/") };
    Setting { value: Cow::Owned(value.to_owned()), must_be: is_timeout, ..Setting::needed(place + name, "") }
}

/// Whether two values of a setting are the same to the kernel, which writes a list of processors in its own way, and switches between the values 1 and 2 of IPVS's
/// defences itself, as memory runs short or not (`update_defense_level` in `net/netfilter/ipvs/ip_vs_ctl.c`).
pub fn is_alike(name: &str, one: &str, other: &str) -> bool {
    let of_ipvs = name.strip_prefix(IPVS_SYSCTLS).and_then(|name| name.strip_prefix('/'));
    one == other
        || match of_ipvs {
            Some("drop_entry" | "drop_packet" | "secure_tcp") => [one, other].iter().all(|value| matches!(*value, "1" | "2")),
            Some("est_cpulist") => processors(one).is_some_and(|listed| processors(other) == Some(listed)),
            Some(_) | None => false,
        }
}

/// The ranges of a list of processors like `0,1,4-7`, in order and joined where they touch; `None`: it is written in another way.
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

/// The directory of IPVS's own sysctls below `/proc/sys`.
pub const IPVS_SYSCTLS: &str = "net/ipv4/vs";

/// Whether a sysctl is one that keeps addresses on `lo` from being answered for.
pub fn silences(name: &str) -> bool {
    ARP_SILENCE.iter().any(|setting| setting.name == name)
}

/// Whether a setting rests on services: it is set after them, and given back before they go. Early kernels of 7.1 crash where a sync daemon hears of connections
/// and there are no services.
pub fn follows_services(name: &str) -> bool {
    silences(name) || SYNC_DAEMONS.contains(&name)
}

#[cfg(test)]
mod tests;
