//! The results of probing services through their VIPs, as nodes gossip them.

use super::{
    fitness::Fitness,
    listener::Protocol,
    name::{NodeName, ServerName, ServiceName, VipName},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

/// The sources of the probe of a NAT return path. No network uses these benchmarking addresses
/// (RFC 2544, RFC 5180), so replies to them take the default route.
pub const RETURN_PATH_SOURCE: (Ipv4Addr, Ipv6Addr) =
    (Ipv4Addr::new(198, 18, 0, 1), Ipv6Addr::new(0x2001, 2, 0, 0, 0, 0, 0, 1));

/// One node's part in VIP probes. It changes only when a result does.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VipProbeReport {
    /// As a prober: the VIP groups that it probes.
    pub groups: BTreeMap<VipName, GroupProbes>,
    /// As a prober: services that fail.
    pub failures: BTreeMap<ServiceName, ProbeFailure>,
    /// As a prober: services that keep failing for some of its connections.
    pub partial: BTreeMap<ServiceName, ProbeFailure>,
    /// As a prober: services that it cannot probe, or not at every address and port.
    pub obstacles: BTreeMap<ServiceName, ProbeObstacle>,
    /// As the active director: its own view of services that probers find failing.
    pub evidence: BTreeMap<ServiceName, HolderEvidence>,
    /// As a director: groups with a service that failed while it held them.
    pub suspicions: BTreeMap<VipName, Suspicion>,
    /// As a director: servers that accept its clients' connections, but not those of its checks.
    pub serving: BTreeMap<ServiceName, BTreeSet<ServerName>>,
}

/// A prober's summary of one VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupProbes {
    /// The director that the probes went through.
    pub holder: NodeName,
    /// Distinguishes this period of ownership from an earlier one of the same director.
    pub tenure: u64,
    /// A hash of the list of services that `passing` refers to.
    pub roster: u64,
    /// One bit for each service of that list, in base64.
    pub passing: String,
    /// How much of the group still works, while a service fails.
    pub working: WorkingShare,
}

/// The share of a group's probes that pass. It is coarse, so that directors which fail alike tie.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkingShare {
    Nothing,
    /// Less than half.
    Few,
    /// Half or more.
    Most,
}

/// A service fails through its VIP.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProbeFailure {
    /// The VIP and port.
    pub address: SocketAddr,
    pub protocol: Protocol,
    /// The prober's address.
    pub source: IpAddr,
    /// How the last attempt failed.
    pub symptom: Symptom,
    /// Where the fault is. `None`: the failure is not confirmed yet.
    pub layer: Option<Layer>,
    /// The reason why this probe may fail although clients are served.
    pub caveat: Option<Caveat>,
    /// This prober has seen the same probe pass.
    pub passed_before: bool,
    /// The start of the first failed attempt, in Unix milliseconds.
    pub since_unix_ms: u64,
}

/// `tcp 192.0.2.100:80: no response`
impl fmt::Display for ProbeFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.protocol, self.address, self.symptom)
    }
}

/// How an attempt failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// The connection was refused.
    Refused,
    /// The connection attempt timed out.
    Silent,
    /// The address is unreachable.
    Unreachable,
    /// The handshake succeeded, but the next packet was never acknowledged.
    Stalled,
    /// The service's check failed, with the check's rendered reason.
    Check(String),
    /// The same, but with a response that refuses this one client, such as HTTP 403 or 429.
    TurnedAway(String),
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Refused => "connection refused",
            Self::Silent => "no response",
            Self::Unreachable => "unreachable",
            Self::Stalled => "connections stall after the handshake",
            Self::Check(reason) | Self::TurnedAway(reason) => reason,
        })
    }
}

/// Where a confirmed failure is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Layer {
    /// Packets do not get through the VIP, although the servers respond directly.
    Forwarding,
    /// Connections get through the VIP, but the check fails over them.
    Response,
    /// The servers fail in the same way without the VIP, and no health check notices.
    Servers,
}

/// A difference between a probe and real clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Caveat {
    /// Clients may not use this port.
    Port,
    /// The prober is on another network than the VIP, or than servers that respond directly.
    Route,
}

/// The reason why a prober cannot probe a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeObstacle {
    /// The VIP is one of its own addresses.
    HasVip,
    /// It has no route to the VIP, or no host of the VIP's network answers its ARP requests.
    NoRoute,
    /// NAT servers without an agent would respond to it directly, bypassing the director.
    BesideServers,
    /// The servers do not listen on the port, and the probe has never passed.
    UnusedPort,
    /// Its nftables refuses the rules that take probes past its own IPVS.
    NoBypass,
    /// It cannot open a socket, or lacks a file that the check needs.
    Local,
}

impl fmt::Display for ProbeObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HasVip => "has the VIP itself",
            Self::NoRoute => "has no route to the VIP, or gets no ARP reply on its network",
            Self::BesideServers => {
                "shares a network with agentless NAT servers, which would respond to it directly"
            }
            Self::UnusedPort => "finds no server listening on the port",
            Self::NoBypass => {
                "cannot install the nftables rules that take probes past its own IPVS"
            }
            Self::Local => "cannot open a socket or a file for the probe",
        })
    }
}

/// The active director's own view of a service that a prober finds failing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct HolderEvidence {
    /// The clients in its connection table.
    pub clients: Clients,
    /// IPVS schedules the probes, so no firewall or mark rule keeps them out.
    pub probes_arrive: bool,
    /// It has seen the service pass, through any director.
    pub passed_before: bool,
    /// No server has a weight above 0.
    pub is_pool_empty: bool,
}

/// Completed connections of real clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Clients {
    /// There are none.
    #[default]
    Absent,
    /// There are some, which may be older than the failure.
    Earlier,
    /// New ones have completed while the probe was failing.
    Served,
    /// Clients that were served keep trying in vain, and no other gets through.
    Failing,
}

/// A service failed through a director, which is presumed broken.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Suspicion {
    /// The service.
    pub service: ServiceName,
    /// How much of the group still worked.
    pub working: WorkingShare,
    /// The director lowers its fitness. A holder does not if the others have failed as badly.
    pub yields: bool,
    /// It got the group back while suspected, and has failed again.
    pub failed_retest: bool,
}

impl Suspicion {
    /// The director's fitness while it yields.
    pub fn fitness(&self) -> Fitness {
        let base = match self.working {
            WorkingShare::Nothing => 100,
            WorkingShare::Few => 200,
            WorkingShare::Most => 300,
        };
        // After a switchover, the former holder takes a group back only if the fitness has fallen.
        Fitness(base - u16::from(self.failed_retest))
    }
}
