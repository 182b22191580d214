//! VIP groups, timing profiles, and the ownership state that the guard reports.

use super::{
    address_options::AddressOptions,
    duration::DurationText,
    level::is_default,
    mac::Mac,
    name::VipName,
    preference::Preference,
    prefix::is_link_scoped,
    vip_routing::{VipRoute, VipRouting},
    vrrp::VrrpInstance,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
    str::FromStr,
    time::Duration,
};

/// Virtual IP addresses that directors serve together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VipGroup {
    pub name: VipName,
    /// May be empty: the group then has a holder but no kernel state, and only triggers notify
    /// scripts.
    pub addresses: BTreeSet<IpAddr>,
    /// The default interface for the addresses and for VRRP; empty if neither needs one.
    pub interface: String,
    /// Addresses that go on a different interface.
    #[serde(default)]
    pub elsewhere: BTreeMap<IpAddr, String>,
    #[serde(default)]
    pub on_quorum_loss: OnQuorumLoss,
    /// If set, VRRP elects the holder instead of a lease.
    #[serde(default)]
    pub vrrp: Option<VrrpInstance>,
    /// Routes and rules that the holder installs with the addresses.
    #[serde(default)]
    pub routing: VipRouting,
    /// Placement of a leased group.
    #[serde(default)]
    pub preference: Preference,
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: GroupMode,
    /// Options of the addresses that are not plain host addresses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address_options: BTreeMap<IpAddr, AddressOptions>,
    /// How long the standbys wait for a silent lease holder. `None` leaves that to
    /// [`ClusterState::failover_wait`](crate::state::ClusterState::failover_wait).
    #[serde(default, skip_serializing_if = "is_default")]
    pub failover_wait: Option<Duration>,
}

impl VipGroup {
    /// A leased group with default settings.
    pub fn new(name: VipName, interface: impl Into<String>, addresses: BTreeSet<IpAddr>) -> Self {
        Self {
            name,
            addresses,
            interface: interface.into(),
            elsewhere: BTreeMap::new(),
            on_quorum_loss: OnQuorumLoss::default(),
            vrrp: None,
            routing: VipRouting::default(),
            preference: Preference::default(),
            mode: GroupMode::default(),
            address_options: BTreeMap::new(),
            failover_wait: None,
        }
    }

    /// True if something else manages the addresses.
    pub fn is_external(&self) -> bool {
        self.mode == GroupMode::External
    }

    /// True if the group is served only while a member holds its lease.
    pub fn needs_lease(&self) -> bool {
        self.vrrp.is_none() && matches!(self.mode, GroupMode::Failover | GroupMode::Routed)
    }

    /// The addresses that services use by default: all but the link-local ones.
    pub fn routable_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().copied().filter(|address| !is_link_scoped(address))
    }

    pub fn interface_of(&self, address: IpAddr) -> &str {
        self.elsewhere.get(&address).unwrap_or(&self.interface)
    }

    /// Each address with its interface. The agent puts those of other modes on no LAN.
    pub fn placements(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        let on_lan = self.addresses.iter().filter(|_| self.mode == GroupMode::Failover);
        on_lan.map(|address| (self.interface_of(*address), *address))
    }

    pub fn addresses_on(&self, interface: &str) -> impl Iterator<Item = IpAddr> {
        self.placements().filter(move |(on, _)| *on == interface).map(|(_, address)| address)
    }

    pub fn interfaces(&self) -> BTreeSet<&str> {
        // VRRP needs its interface even if no address is on it.
        let for_vrrp = self.vrrp.as_ref().filter(|instance| instance.advertises_nothing);
        let for_vrrp = for_vrrp.map(|_| self.interface.as_str());
        self.placements().map(|(interface, _)| interface).chain(for_vrrp).collect()
    }

    /// The virtual MAC for addresses of the advertised family on the group's default interface;
    /// `None` if they use the holder's own MAC.
    pub fn virtual_mac(&self) -> Option<Mac> {
        let instance = self.vrrp.as_ref().filter(|instance| instance.virtual_mac)?;
        let is_elsewhere = |address: &IpAddr| self.elsewhere.contains_key(address);
        let advertised = self
            .addresses
            .iter()
            .find(|address| instance.advertises(address, is_elsewhere(address)))?;
        let uses_virtual_mac =
            |address: &IpAddr| !is_elsewhere(address) && address.is_ipv4() == advertised.is_ipv4();
        self.addresses.iter().any(uses_virtual_mac).then(|| instance.mac(advertised.is_ipv4()))
    }

    /// Returns a copy with interface names mapped by `rename`.
    pub fn with_interfaces(&self, rename: impl Fn(&str) -> String) -> Self {
        let elsewhere = self
            .elsewhere
            .iter()
            .map(|(address, interface)| (*address, rename(interface)))
            .collect();
        let mut group = Self { interface: rename(&self.interface), elsewhere, ..self.clone() };
        let route = |route: VipRoute| VipRoute {
            interface: route.interface.as_deref().map(&rename),
            ..route
        };
        group.routing.routes =
            std::mem::take(&mut group.routing.routes).into_iter().map(route).collect();
        group
    }
}

/// The settings in one line, as `plan` shows them.
impl fmt::Display for VipGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name: _,
            addresses,
            interface,
            elsewhere,
            on_quorum_loss,
            vrrp,
            routing,
            preference,
            mode,
            address_options,
            failover_wait,
        } = self;
        let describe = |address: &IpAddr| {
            let options = address_options.get(address).cloned().unwrap_or_default();
            let on = elsewhere.get(address).map_or_default(|on| format!(" on {on}"));
            format!("{address}{options}{on}")
        };
        let addresses: Vec<String> = addresses.iter().map(describe).collect();
        match addresses.as_slice() {
            [] if vrrp.is_some() => write!(f, "no address on {interface}")?,
            [] if *mode == GroupMode::External => write!(f, "no address, {mode}")?,
            [] => f.write_str("no address")?,
            addresses if *mode != GroupMode::Failover => {
                write!(f, "{}, {mode}", addresses.join(", "))?
            }
            addresses => write!(f, "{} on {interface}", addresses.join(", "))?,
        }
        if *on_quorum_loss == OnQuorumLoss::Release {
            f.write_str(", released on quorum loss")?;
        }
        if let Some(wait) = failover_wait {
            write!(f, ", failover wait {}", DurationText(*wait))?;
        }
        if let Some(instance) = vrrp {
            write!(f, ", by {instance}")?;
        }
        write!(f, "{preference}{routing}")
    }
}

/// Formats an address, with its interface if that is not the group's default.
pub fn describe_address(address: &IpAddr, elsewhere: &BTreeMap<IpAddr, String>) -> String {
    match elsewhere.get(address) {
        Some(interface) => format!("{address} on {interface}"),
        None => address.to_string(),
    }
}

/// The way in which a group's traffic finds its directors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupMode {
    /// One director answers ARP and neighbour discovery for the addresses.
    #[default]
    Failover,
    /// Every eligible director announces the addresses by BGP.
    Anycast,
    /// The lease holder announces the addresses by BGP.
    Routed,
    /// Something else manages the addresses. Every director has the services, and none is elected.
    External,
}

impl GroupMode {
    pub const ALL: &[Self] = &[Self::Failover, Self::Anycast, Self::Routed, Self::External];

    pub const fn uses_bgp(self) -> bool {
        matches!(self, Self::Anycast | Self::Routed)
    }
}

impl fmt::Display for GroupMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Failover => "failover",
            Self::Anycast => "anycast",
            Self::Routed => "routed",
            Self::External => "external",
        })
    }
}

/// A director's behaviour when no majority of voters responds, so that it cannot get a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnQuorumLoss {
    /// Directors that can reach each other elect a holder without the voters, as VRRP routers do.
    #[default]
    Fallback,
    /// No director holds the group.
    Release,
}

impl fmt::Display for OnQuorumLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            OnQuorumLoss::Fallback => "fallback",
            OnQuorumLoss::Release => "release",
        })
    }
}

/// The cluster-wide timing profile: lease duration and the gossip and Raft intervals.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum TimingProfile {
    /// 100 ms lease, for dedicated machines on one lightly loaded switch.
    Fast,
    /// 300 ms lease, for one site.
    #[default]
    Lan,
    /// 2 s lease, for several sites.
    Wan,
}

impl TimingProfile {
    /// The lease duration that a holder requests, and the longest that a voter grants
    /// (docs/internals/lease.md).
    pub const fn ttl(self) -> Duration {
        match self {
            TimingProfile::Fast => Duration::from_millis(100),
            TimingProfile::Lan => Duration::from_millis(300),
            TimingProfile::Wan => Duration::from_secs(2),
        }
    }

    /// The default wait for a silent holder, where a move would break connections. It outlasts a
    /// gap of 2 s, the renewal interval before it, and the holder's return.
    pub const fn failover_wait(self) -> Duration {
        match self {
            TimingProfile::Fast => Duration::ZERO,
            TimingProfile::Lan => Duration::from_millis(2600),
            TimingProfile::Wan => Duration::from_secs(5),
        }
    }

    /// Time between two gossip rounds of a node.
    pub const fn gossip_interval(self) -> Duration {
        match self {
            TimingProfile::Fast => Duration::from_millis(50),
            TimingProfile::Lan => Duration::from_millis(100),
            TimingProfile::Wan => Duration::from_millis(500),
        }
    }
}

impl fmt::Display for TimingProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            TimingProfile::Fast => "fast",
            TimingProfile::Lan => "lan",
            TimingProfile::Wan => "wan",
        })
    }
}

impl FromStr for TimingProfile {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        [TimingProfile::Fast, TimingProfile::Lan, TimingProfile::Wan]
            .into_iter()
            .find(|profile| profile.to_string().eq_ignore_ascii_case(text))
            .ok_or_else(|| format!("`{text}` is not a timing profile: use fast, lan or wan"))
    }
}

/// This node's state for a VIP group, as reported by the guard. The worker knows nothing else about
/// the lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Holding {
    /// Held under a lease.
    Held {
        /// Counts changes of holder. For display only.
        epoch: u64,
        /// Acquisition time in Unix milliseconds, for display only.
        since_unix_ms: u64,
    },
    /// Held in fallback mode, without a lease, because no majority of voters responds.
    Fallback {
        /// Acquisition time in Unix milliseconds, for display only.
        since_unix_ms: u64,
    },
    /// Held as VRRP MASTER.
    Master {
        /// Acquisition time in Unix milliseconds, for display only.
        since_unix_ms: u64,
        priority: u8,
        /// Number of times a second MASTER with lower priority was detected. Known only locally.
        rivals: u32,
    },
    /// Not held; the virtual router is BACKUP.
    Backup {
        priority: u8,
        /// The source of the advertisements being received, if any.
        master: Option<IpAddr>,
    },
    NotHeld,
}

impl Holding {
    /// True if the VIP is configured on this node, with or without a lease.
    pub const fn is_held(&self) -> bool {
        matches!(self, Holding::Held { .. } | Holding::Fallback { .. } | Holding::Master { .. })
    }

    /// The lease epoch, if held under a lease.
    pub const fn epoch(&self) -> Option<u64> {
        match self {
            Holding::Held { epoch, .. } => Some(*epoch),
            Holding::Fallback { .. }
            | Holding::Master { .. }
            | Holding::Backup { .. }
            | Holding::NotHeld => None,
        }
    }
}

/// This node's state for each VIP group that the guard knows.
pub type Ownership = BTreeMap<VipName, Holding>;

/// A one-line reason for each VIP group that this node cannot acquire. Absent groups are held or
/// can be acquired.
pub type HoldBlockers = BTreeMap<VipName, String>;
