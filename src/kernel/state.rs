//! Kernel state in the kernel's own terms. It can represent any IPVS service, including foreign
//! ones.

use super::{
    family::Family,
    nftables::state::NftState,
    routes::route::{ReplyRoute, ReturnPathState},
    sysctls::settings::Setting,
};
use lvs_model::{
    ForwardMethod, Persistence, PersistenceEngine, Protocol, Scheduler, SchedulerFlags, Thresholds,
    Tunnel, TunnelChecksum, Weight, is_same_network, shared::Shared,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Identifies an IPVS virtual service.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
pub enum ServiceKey {
    /// Matches a protocol, address and port.
    Address {
        protocol: Protocol,
        address: IpAddr,
        /// 0 means all ports, for a persistent service.
        port: u16,
    },
    /// Matches a firewall mark.
    Mark {
        /// Never 0.
        mark: u32,
        /// Each family has its own services.
        family: Family,
    },
}

impl ServiceKey {
    /// The virtual address, or `None` for a mark service.
    pub fn address(&self) -> Option<IpAddr> {
        match self {
            ServiceKey::Address { address, .. } => Some(*address),
            ServiceKey::Mark { .. } => None,
        }
    }

    /// The virtual port. 0 for all ports and for a mark service.
    pub fn port(&self) -> u16 {
        match self {
            ServiceKey::Address { port, .. } => *port,
            ServiceKey::Mark { .. } => 0,
        }
    }

    pub fn family(&self) -> Family {
        match self {
            ServiceKey::Address { address, .. } => Family::from_address(address),
            ServiceKey::Mark { family, .. } => *family,
        }
    }
}

impl fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServiceKey::Address { protocol, address, port } => {
                write!(f, "{protocol} {}", SocketAddr::new(*address, *port))
            }
            ServiceKey::Mark { mark, family: Family::V4 } => write!(f, "mark {mark}"),
            ServiceKey::Mark { mark, family: Family::V6 } => write!(f, "mark {mark} of IPv6"),
        }
    }
}

/// Identifies a destination within its service.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
pub struct DestKey {
    pub address: IpAddr,
    pub port: u16,
}

impl fmt::Display for DestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", SocketAddr::new(self.address, self.port))
    }
}

/// The properties of a service that can be edited without touching its destinations.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServiceOptions {
    /// The kernel's name for the scheduler, possibly one unknown to the agent.
    pub scheduler: String,
    /// `IP_VS_SVC_F_*` without the internal `HASHED`.
    pub flags: u32,
    /// Persistence timeout in seconds.
    pub timeout_s: u32,
    /// Persistence granularity: an IPv4 netmask in network byte order, or an IPv6 prefix length.
    pub netmask: u32,
    /// Name of the persistence engine (`ipvsadm --pe`).
    pub persistence_engine: Option<String>,
}

/// `IP_VS_SVC_F_PERSISTENT`
pub const FLAG_PERSISTENT: u32 = 0x1;
/// `IP_VS_SVC_F_ONEPACKET`
pub const FLAG_ONE_PACKET: u32 = 0x4;
/// The lowest bit of `IP_VS_SVC_F_SCHED1` to `3`.
const FIRST_SCHEDULER_FLAG: u32 = 3;

impl ServiceOptions {
    /// The options that `ipvsadm -A … -s scheduler` sets.
    pub fn plain(scheduler: &Scheduler, family: Family) -> Self {
        let netmask = netmask(family, 32, 128);
        Self {
            scheduler: scheduler.kernel_name().to_owned(),
            flags: 0,
            timeout_s: 0,
            netmask,
            persistence_engine: None,
        }
    }

    /// Adds scheduler flags and one-packet scheduling.
    pub fn with_flags(mut self, flags: SchedulerFlags, one_packet: bool) -> Self {
        self.flags |= u32::from(flags.bits()) << FIRST_SCHEDULER_FLAG
            | if one_packet { FLAG_ONE_PACKET } else { 0 };
        self
    }

    /// Adds persistence.
    pub fn persistent(mut self, persistence: &Persistence, family: Family) -> Self {
        self.flags |= FLAG_PERSISTENT;
        self.timeout_s = u32::try_from(persistence.timeout.as_secs()).unwrap_or(u32::MAX);
        self.netmask = netmask(family, persistence.ipv4_prefix, persistence.ipv6_prefix);
        self.persistence_engine =
            persistence.engine.as_ref().map(|engine| engine.kernel_name().to_owned());
        self
    }

    pub fn scheduler_flags(&self) -> SchedulerFlags {
        SchedulerFlags::new((self.flags >> FIRST_SCHEDULER_FLAG & 7) as u8)
    }

    /// Returns true if each datagram is scheduled separately.
    pub fn is_one_packet(&self) -> bool {
        self.flags & FLAG_ONE_PACKET != 0
    }

    /// The persistence settings, if any. The other family gets a host prefix.
    pub fn persistence(&self, family: Family) -> Option<Persistence> {
        let prefix = match family {
            Family::V4 => u32::from_be(self.netmask).leading_ones(),
            Family::V6 => self.netmask,
        };
        let prefix = u8::try_from(prefix).unwrap_or(128);
        let (ipv4_prefix, ipv6_prefix) =
            if family == Family::V4 { (prefix, 128) } else { (32, prefix) };
        (self.flags & FLAG_PERSISTENT != 0).then(|| Persistence {
            timeout: Duration::from_secs(self.timeout_s.into()),
            ipv4_prefix,
            ipv6_prefix,
            engine: self
                .persistence_engine
                .as_deref()
                .and_then(PersistenceEngine::from_kernel_name),
        })
    }
}

/// An IPv4 netmask in network byte order, or an IPv6 prefix length.
fn netmask(family: Family, ipv4_prefix: u8, ipv6_prefix: u8) -> u32 {
    match family {
        Family::V4 => {
            u32::MAX.checked_shl(32 - u32::from(ipv4_prefix.min(32))).unwrap_or(0).to_be()
        }
        Family::V6 => ipv6_prefix.into(),
    }
}

impl fmt::Display for ServiceOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "scheduler {}", self.scheduler)?;
        if self.flags != 0 || self.timeout_s != 0 {
            write!(
                f,
                ", flags {:#x}, persistent {} s, netmask {:#x}",
                self.flags,
                self.timeout_s,
                u32::from_be(self.netmask)
            )?;
        }
        match &self.persistence_engine {
            Some(engine) => write!(f, ", persistence engine {engine}"),
            None => Ok(()),
        }
    }
}

/// A destination's forwarding method (`IP_VS_CONN_F_FWD_MASK`). The agent never sets some of these.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
pub enum Forward {
    /// NAT (`ipvsadm -m`).
    Masquerade,
    /// The director itself.
    Local,
    /// Encapsulation (`ipvsadm -i`).
    Tunnel(Tunnel),
    /// Direct routing (`ipvsadm -g`).
    Direct,
    /// Cache bypass.
    Bypass,
    /// A method unknown to the agent.
    Other(u32),
}

impl Forward {
    /// The kernel's number.
    pub const fn number(self) -> u32 {
        match self {
            Forward::Masquerade => 0,
            Forward::Local => 1,
            Forward::Tunnel(_) => 2,
            Forward::Direct => 3,
            Forward::Bypass => 4,
            Forward::Other(number) => number,
        }
    }
}

impl Forward {
    /// Converts the kernel's number. `tunnel` is used only for the tunnel method.
    pub fn from_kernel(number: u32, tunnel: Tunnel) -> Self {
        match number {
            0 => Forward::Masquerade,
            1 => Forward::Local,
            2 => Forward::Tunnel(tunnel),
            3 => Forward::Direct,
            4 => Forward::Bypass,
            other => Forward::Other(other),
        }
    }
}

impl From<ForwardMethod> for Forward {
    fn from(method: ForwardMethod) -> Self {
        match method {
            ForwardMethod::Dr => Forward::Direct,
            ForwardMethod::Nat | ForwardMethod::SourceNat => Forward::Masquerade,
            ForwardMethod::Tun(tunnel) => Forward::Tunnel(tunnel),
        }
    }
}

/// Encodes a tunnel as type (`IP_VS_CONN_F_TUNNEL_TYPE_*`), UDP port and flags
/// (`IP_VS_TUNNEL_ENCAP_FLAG_*`).
pub const fn tunnel_numbers(tunnel: Tunnel) -> (u8, u16, u16) {
    let flags = match tunnel.checksum() {
        TunnelChecksum::None => 0,
        TunnelChecksum::Full => 1,
        TunnelChecksum::Remote => 2,
    };
    match tunnel {
        Tunnel::Ipip => (0, 0, flags),
        Tunnel::Gue { port, .. } => (1, port, flags),
        Tunnel::Gre(_) => (2, 0, flags),
    }
}

/// The inverse of [`tunnel_numbers`]. `None` for an unknown tunnel.
pub const fn tunnel_from_numbers(kind: u8, port: u16, flags: u16) -> Option<Tunnel> {
    let checksum = match flags {
        0 => TunnelChecksum::None,
        1 => TunnelChecksum::Full,
        2 => TunnelChecksum::Remote,
        _ => return None,
    };
    match kind {
        0 => Some(Tunnel::Ipip),
        1 => Some(Tunnel::Gue { port, checksum }),
        2 => Some(Tunnel::Gre(checksum)),
        _ => None,
    }
}

impl fmt::Display for Forward {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Forward::Masquerade => f.pad("nat"),
            Forward::Local => f.pad("local"),
            Forward::Tunnel(tunnel) => ForwardMethod::Tun(*tunnel).fmt(f),
            Forward::Direct => f.pad("dr"),
            Forward::Bypass => f.pad("bypass"),
            Forward::Other(number) => write!(f, "method {number}"),
        }
    }
}

/// A destination's properties.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
pub struct Dest {
    /// 0 means no new connections.
    pub weight: u32,
    pub forward: Forward,
    /// Stop scheduling above this many connections. 0 means no limit.
    pub upper_threshold: u32,
    /// Resume scheduling below this many connections.
    pub lower_threshold: u32,
    /// Its connections keep their conntrack entry, which source NAT needs. IPv4 only; listings do
    /// not show it.
    #[serde(skip)]
    pub conntrack: bool,
}

impl Dest {
    /// A destination without connection limits.
    pub fn plain(weight: Weight, forward: ForwardMethod) -> Self {
        Self {
            weight: u32::from(weight.0),
            forward: forward.into(),
            upper_threshold: 0,
            lower_threshold: 0,
            conntrack: false,
        }
    }

    /// Adds connection limits.
    pub fn with_thresholds(self, Thresholds { upper, lower }: Thresholds) -> Self {
        Self { upper_threshold: upper, lower_threshold: lower, ..self }
    }
}

impl fmt::Display for Dest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} weight {}", self.forward, self.weight)?;
        if self.upper_threshold != 0 || self.lower_threshold != 0 {
            write!(f, ", thresholds {}..{}", self.lower_threshold, self.upper_threshold)?;
        }
        if self.conntrack {
            f.write_str(", with conntrack")?;
        }
        Ok(())
    }
}

/// A virtual service with its destinations.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct IpvsService {
    pub options: ServiceOptions,
    pub dests: BTreeMap<DestKey, Dest>,
}

/// Everything that the agent reads from the kernel in its network namespace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KernelState {
    pub services: Shared<BTreeMap<ServiceKey, IpvsService>>,
    /// Host addresses on `lo`, excluding loopback addresses.
    pub lo_addresses: BTreeSet<IpAddr>,
    /// IPv4 addresses on `lo` with a shorter prefix, which make the whole network local.
    pub lo_networks: BTreeSet<IpAddr>,
    /// The addresses on `lo` that have the agent's mark, which needs Linux 5.18.
    pub lo_marked: BTreeSet<IpAddr>,
    /// Maps each local address and prefix length to its interface.
    pub networks: BTreeMap<(IpAddr, u8), String>,
    /// The agent's routes for NAT responses.
    pub reply_routes: BTreeSet<ReplyRoute>,
    /// The filters that mark responses for those routes, and the facts that they depend on.
    pub return_path: ReturnPathState,
    pub nftables: NftState,
    /// The current values of the settings that the agent may manage (see [`Setting`]). Omits any
    /// that this kernel lacks.
    pub settings: BTreeMap<String, String>,
    /// The original values of the settings that the agent has changed.
    pub original_settings: BTreeMap<String, String>,
}

impl KernelState {
    /// The interface on whose subnet `address` lies. `None` if there is none or the address is
    /// local. `lo` is ignored, since it may hold a stale VIP.
    pub fn interface_to(&self, address: IpAddr) -> Option<&str> {
        if self.networks.keys().any(|(own, _)| *own == address) {
            return None;
        }
        let network =
            self.networks.iter().find(|((own, prefix), _)| is_same_network(*own, address, *prefix));
        network.map(|(_, interface)| interface.as_str())
    }

    /// The interface that has this local address.
    pub fn interface_with(&self, address: IpAddr) -> Option<&str> {
        self.networks
            .iter()
            .find(|((own, _), _)| *own == address)
            .map(|(_, interface)| interface.as_str())
    }

    /// The value that a setting would have without the agent.
    pub fn original_setting(&self, name: &str) -> Option<&str> {
        self.original_settings.get(name).or_else(|| self.settings.get(name)).map(String::as_str)
    }

    /// Returns true if all these settings are in force, regardless of who set them.
    pub fn satisfies(&self, settings: &[Setting]) -> bool {
        settings.iter().all(|setting| setting.is_in_force(&self.settings))
    }
}
