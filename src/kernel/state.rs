//! What the kernel has, in its own terms: any IPVS service, also one that this agent would never make.

use super::{
    family::Family,
    route::{ReplyRoute, ReturnPathState},
    settings::Setting,
};
use crate::base::shared::Shared;
use crate::model::{
    ForwardMethod, Persistence, PersistenceEngine, Protocol, Scheduler, SchedulerFlags, Thresholds, Tunnel, TunnelChecksum,
    Weight, is_one_network,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// What identifies a virtual service in the kernel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum ServiceKey {
    /// Packets of a protocol to an address and port.
    Address {
        /// Transport protocol.
        protocol: Protocol,
        /// The virtual address.
        address: IpAddr,
        /// The virtual port; 0 for all ports of a persistent service.
        port: u16,
    },
    /// Packets that have a firewall mark.
    Mark {
        /// The mark, never 0.
        mark: u32,
        /// IPv4 or IPv6: each has its own services.
        family: Family,
    },
}

impl ServiceKey {
    /// The virtual address; `None` for a service by mark.
    pub fn address(&self) -> Option<IpAddr> {
        match self {
            ServiceKey::Address { address, .. } => Some(*address),
            ServiceKey::Mark { .. } => None,
        }
    }

    /// The virtual port; 0 for all ports, and for a service by mark.
    pub fn port(&self) -> u16 {
        match self {
            ServiceKey::Address { port, .. } => *port,
            ServiceKey::Mark { .. } => 0,
        }
    }

    /// The family of its packets.
    pub fn family(&self) -> Family {
        match self {
            ServiceKey::Address { address, .. } => Family::of(address),
            ServiceKey::Mark { family, .. } => *family,
        }
    }
}

impl fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServiceKey::Address { protocol, address, port } => write!(f, "{protocol} {}", SocketAddr::new(*address, *port)),
            ServiceKey::Mark { mark, family: Family::V4 } => write!(f, "mark {mark}"),
            ServiceKey::Mark { mark, family: Family::V6 } => write!(f, "mark {mark} of IPv6"),
        }
    }
}

/// What identifies a destination within its service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct DestKey {
    /// The real server's address.
    pub address: IpAddr,
    /// The real server's port.
    pub port: u16,
}

impl fmt::Display for DestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", SocketAddr::new(self.address, self.port))
    }
}

/// The properties of a service that can be edited without touching its destinations.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ServiceOptions {
    /// The scheduler's kernel name, which may be one that this agent does not know.
    pub scheduler: String,
    /// `IP_VS_SVC_F_*` without the kernel's own `HASHED`.
    pub flags: u32,
    /// Persistence timeout in seconds.
    pub timeout_s: u32,
    /// Persistence granularity: an IPv4 netmask as it lies in memory, or an IPv6 prefix length.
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
    /// A plain service of a family, as `ipvsadm -A … -s scheduler` makes it.
    pub fn plain(scheduler: &Scheduler, family: Family) -> Self {
        let netmask = netmask(family, 32, 128);
        Self { scheduler: scheduler.kernel_name().to_owned(), flags: 0, timeout_s: 0, netmask, persistence_engine: None }
    }

    /// The same with flags of the scheduler.
    pub fn with_flags(mut self, flags: SchedulerFlags, one_packet: bool) -> Self {
        self.flags |= u32::from(flags.bits()) << FIRST_SCHEDULER_FLAG | if one_packet { FLAG_ONE_PACKET } else { 0 };
        self
    }

    /// The same with persistence.
    pub fn persistent(mut self, persistence: &Persistence, family: Family) -> Self {
        self.flags |= FLAG_PERSISTENT;
        self.timeout_s = u32::try_from(persistence.timeout.as_secs()).unwrap_or(u32::MAX);
        self.netmask = netmask(family, persistence.ipv4_prefix, persistence.ipv6_prefix);
        self.persistence_engine = persistence.engine.as_ref().map(|engine| engine.kernel_name().to_owned());
        self
    }

    /// The flags of the scheduler.
    pub fn scheduler_flags(&self) -> SchedulerFlags {
        SchedulerFlags::new((self.flags >> FIRST_SCHEDULER_FLAG & 7) as u8)
    }

    /// Whether each datagram is scheduled by itself.
    pub fn is_one_packet(&self) -> bool {
        self.flags & FLAG_ONE_PACKET != 0
    }

    /// Whether it is persistent, and how; the prefix length of the other family is that of single addresses.
    pub fn persistence(&self, family: Family) -> Option<Persistence> {
        let prefix = match family {
            Family::V4 => u32::from_be(self.netmask).leading_ones(),
            Family::V6 => self.netmask,
        };
        let prefix = u8::try_from(prefix).unwrap_or(128);
        let (ipv4_prefix, ipv6_prefix) = if family == Family::V4 { (prefix, 128) } else { (32, prefix) };
        (self.flags & FLAG_PERSISTENT != 0).then(|| Persistence {
            timeout: Duration::from_secs(self.timeout_s.into()),
            ipv4_prefix,
            ipv6_prefix,
            engine: self.persistence_engine.as_deref().and_then(PersistenceEngine::of_kernel),
        })
    }
}

/// An IPv4 netmask as it lies in memory, or an IPv6 prefix length.
fn netmask(family: Family, ipv4_prefix: u8, ipv6_prefix: u8) -> u32 {
    match family {
        Family::V4 => u32::MAX.checked_shl(32 - u32::from(ipv4_prefix.min(32))).unwrap_or(0).to_be(),
        Family::V6 => ipv6_prefix.into(),
    }
}

impl fmt::Display for ServiceOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "scheduler {}", self.scheduler)?;
        if self.flags != 0 || self.timeout_s != 0 {
            write!(f, ", flags {:#x}, persistent {} s, netmask {:#x}", self.flags, self.timeout_s, u32::from_be(self.netmask))?;
        }
        match &self.persistence_engine {
            Some(engine) => write!(f, ", persistence engine {engine}"),
            None => Ok(()),
        }
    }
}

/// How the kernel forwards to a destination (`IP_VS_CONN_F_FWD_MASK`). Some may have been set by hand only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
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
    /// A method that this agent does not know.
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
    /// The method with the kernel's number. `tunnel`: what the kernel says of its tunnel, if it is one.
    pub fn of_kernel(number: u32, tunnel: Tunnel) -> Self {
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

/// The kernel's numbers of a tunnel: type (`IP_VS_CONN_F_TUNNEL_TYPE_*`), UDP port, flags (`IP_VS_TUNNEL_ENCAP_FLAG_*`).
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

/// The tunnel with these numbers; `None`: this agent does not know it.
pub const fn tunnel_of_numbers(kind: u8, port: u16, flags: u16) -> Option<Tunnel> {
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
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Dest {
    /// Its weight; 0 means no new connections.
    pub weight: u32,
    /// How it is reached.
    pub forward: Forward,
    /// No new connections above so many; 0 for no limit.
    pub upper_threshold: u32,
    /// New connections again below so many.
    pub lower_threshold: u32,
    /// Its connections keep their conntrack entry, which source NAT needs. IPv4 only; listings do not show it.
    #[serde(skip)]
    pub conntrack: bool,
}

impl Dest {
    /// A destination without connection limits.
    pub fn plain(weight: Weight, forward: ForwardMethod) -> Self {
        Self { weight: u32::from(weight.0), forward: forward.into(), upper_threshold: 0, lower_threshold: 0, conntrack: false }
    }

    /// The same with limits.
    pub fn limited(self, Thresholds { upper, lower }: Thresholds) -> Self {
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
    /// Properties of the service itself.
    pub options: ServiceOptions,
    /// Its destinations.
    pub dests: BTreeMap<DestKey, Dest>,
}

/// All that the agent reads from the kernel, in its network namespace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KernelState {
    /// All virtual services.
    pub services: Shared<BTreeMap<ServiceKey, IpvsService>>,
    /// Addresses with a host prefix on `lo`, without loopback addresses.
    pub lo_addresses: BTreeSet<IpAddr>,
    /// IPv4 addresses on `lo` with a shorter prefix, by which the machine takes the whole network for its own.
    pub lo_networks: BTreeSet<IpAddr>,
    /// The networks that this machine is in: an address of its own in each with the length of its prefix, and the interface.
    pub networks: BTreeMap<(IpAddr, u8), String>,
    /// The routes that the agent has set for answers of real servers.
    pub reply_routes: BTreeSet<ReplyRoute>,
    /// The filters that mark responses for those routes, and the facts that they depend on.
    pub return_path: ReturnPathState,
    /// The settings that the agent may hold, by name (see [`Setting`]), as far as this kernel has them.
    pub settings: BTreeMap<String, String>,
    /// What they were before the agent changed them.
    pub former_settings: BTreeMap<String, String>,
}

impl KernelState {
    /// The interface by which an address is reached without a router; `None`: there is none, or an interface of this machine has the address. `lo` does not
    /// count: a VIP may be there still, and not be meant to.
    pub fn interface_to(&self, address: IpAddr) -> Option<&str> {
        if self.networks.keys().any(|(own, _)| *own == address) {
            return None;
        }
        let network = self.networks.iter().find(|((own, prefix), _)| is_one_network(*own, address, *prefix));
        network.map(|(_, interface)| interface.as_str())
    }

    /// The interface that has this address of this machine.
    pub fn interface_with(&self, address: IpAddr) -> Option<&str> {
        self.networks.iter().find(|((own, _), _)| *own == address).map(|(_, interface)| interface.as_str())
    }

    /// The value that a setting would have without the agent.
    pub fn original_setting(&self, name: &str) -> Option<&str> {
        self.former_settings.get(name).or_else(|| self.settings.get(name)).map(String::as_str)
    }

    /// Whether these settings have the effect that the agent needs, whoever set them. One that the kernel does not have hinders nothing.
    pub fn has(&self, settings: &[Setting]) -> bool {
        settings.iter().all(|setting| setting.is_in_force(&self.settings))
    }
}
