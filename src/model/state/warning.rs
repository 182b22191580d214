//! Warnings from `plan` and `apply` about valid settings that are probably mistakes.

use crate::{
    NodeName, Roles, Scheduler, ServerName, ServiceName, VipName, network::MODULE_PACKAGES,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, net::IpAddr};

/// Maximum names listed in one line.
const MAX_LISTED: usize = 8;

/// A problem that an operator should review before applying a configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "warning", rename_all = "kebab-case")]
pub enum Warning {
    /// No member has a server's address, and the server is not marked as agentless.
    ServerIsNoMember { service: ServiceName, server: ServerName, address: IpAddr },
    /// The member at a server's address lacks the real-server role.
    ServerHasOtherRoles { service: ServiceName, server: ServerName, node: NodeName, roles: Roles },
    /// No reachable director has a group's interface.
    NoDirectorHasInterface {
        vip: VipName,
        /// The current holder, which will release the group.
        holder: Option<NodeName>,
        /// All reachable directors.
        directors: Vec<MissingInterface>,
        /// Directors that have not reported their interfaces.
        unknown: Vec<NodeName>,
    },
    /// Some directors cannot take a group over.
    SomeDirectorsLackInterface {
        vip: VipName,
        /// The current holder, if it will have to hand the group over.
        holder: Option<NodeName>,
        directors: Vec<MissingInterface>,
    },
    /// `prefer` or `only` names nodes that are not directors.
    VipNamesNoDirectors {
        vip: VipName,
        nodes: Vec<NodeName>,
        /// `only` excludes all actual directors.
        nobody: bool,
    },
    /// Connection sync is on, but some directors cannot infer its interface.
    DirectorsLackSyncInterface {
        /// Directors whose agent address has no on-link network.
        nodes: Vec<NodeName>,
    },
    /// Some nodes lack a required kernel module.
    NodesLackModule {
        /// The kernel module, for example `ip_vs_mh`.
        module: String,
        /// A service that needs it.
        service: ServiceName,
        nodes: Vec<NodeName>,
    },
    /// Some directors lack a configured IPVS sysctl.
    DirectorsLackSysctl {
        /// Its name in `net.ipv4.vs`.
        sysctl: String,
        /// A similar name that exists.
        near: Option<String>,
        nodes: Vec<NodeName>,
    },
    /// `[ipvs.node.NAME]` names no director.
    IpvsNamesNoDirector {
        node: NodeName,
        /// A director with a similar name.
        near: Option<String>,
    },
    /// Some observers cannot run a service's check script.
    ObserversLackScripts {
        service: ServiceName,
        /// Observers without `[scripts]` in their agent.toml.
        nodes: Vec<NodeName>,
        /// False if some server has no observer that can run it, and so never gets a verdict.
        decided: bool,
    },
    /// Some directors lack the interface that a service's check must use.
    ObserversLackInterface { service: ServiceName, interface: String, nodes: Vec<NodeName> },
    /// Some observers lack the source address that a service's check needs.
    ObserversLackAddress {
        service: ServiceName,
        /// For example `an IPv6 address` or `10.1.0.0/24`.
        from: String,
        /// The directors, and other observers that have no substitute.
        nodes: Vec<NodeName>,
    },
    /// Tunnelled packets may exceed a server's MTU.
    TunnelIsNarrow {
        service: ServiceName,
        server: ServerName,
        node: NodeName,
        mtu: u32,
        /// A director with a larger MTU.
        director: NodeName,
        directors_mtu: u32,
    },
    /// A VIP is outside all networks of its interface.
    VipIsOutside {
        vip: VipName,
        address: IpAddr,
        /// A director.
        node: NodeName,
        interface: String,
        /// The networks of that interface.
        networks: Vec<String>,
    },
    /// A VIP is a member's own address.
    VipIsAHostsAddress { vip: VipName, address: IpAddr, node: NodeName },
    /// A non-member answers for a VIP.
    VipAnswers {
        vip: VipName,
        address: IpAddr,
        /// The MAC address that answered, for example `02:00:0a:00:00:0a`.
        hardware_address: String,
        /// The interface on which the answer came.
        interface: String,
        /// The director that got the answer.
        seen_by: NodeName,
    },
    /// IPVS cannot translate the responses of a service with `one_packet`.
    OnePacketWithNat { service: ServiceName },
    /// A director is a real server of a BGP group, and so does not announce it.
    BgpDirectorIsServer { vip: VipName, node: NodeName },
    /// An address of a BGP group is in a director's network, where no one answers ARP for it.
    BgpVipIsOnLink { vip: VipName, address: IpAddr, node: NodeName, network: String },
    /// A check connects to MySQL's port without logging in.
    MysqlCheckWithoutUser { service: ServiceName },
    /// A check is aimed at a VIP.
    CheckOfVip { service: ServiceName, address: IpAddr },
    /// A server has an `upper_threshold`, against which IPVS also counts closed connections.
    ThresholdCountsClosed {
        service: ServiceName,
        /// The lowest of the service.
        threshold: u32,
        is_udp: bool,
    },
    /// The scheduler sends a returning server most new connections, whatever its weight.
    SlowStartFloods { service: ServiceName, scheduler: Scheduler },
    /// A VIP is in a VRF, and a server is on none of the director's networks.
    ServerIsBeyondVrf {
        service: ServiceName,
        /// The first such server.
        server: IpAddr,
        /// A director.
        node: NodeName,
        /// Its interface in the VRF.
        interface: String,
    },
    /// Services that have servers now are missing from the file.
    ServicesAreRemoved { services: Vec<ServiceName> },
    /// A service is new or has servers now, and has none in the file.
    ServiceHasNoServers { service: ServiceName },
    /// A VIP group has services now, and has none in the file.
    VipHasNoServices { vip: VipName },
    /// The file lacks a single edit that was made since the last `apply`.
    UndoesEdit {
        /// For example `server http/r4`.
        what: String,
        revision: u64,
        author: String,
    },
    /// A director's ARP limit left no time to finish the probes for these new VIPs.
    VipsAreNotProbed { addresses: Vec<IpAddr>, node: NodeName },
    /// A list in `[vip.vrrp]` differs from the directors that may hold the group.
    VrrpListDiffers {
        vip: VipName,
        /// `priorities` or `peers`.
        key: String,
        omitted: Vec<NodeName>,
        /// Names or addresses of no director.
        unknown: Vec<String>,
    },
    /// Clients and a server with source NAT are behind one bridge, which calls the firewall.
    SourceNatOnBridge {
        service: ServiceName,
        /// A director.
        node: NodeName,
        interface: String,
        /// `iptables` or `ip6tables`.
        tables: String,
    },
}

/// A director that lacks a group's interface.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MissingInterface {
    pub node: NodeName,
    pub interface: String,
    /// True if the name comes from its agent.toml rather than the cluster file.
    pub configured: bool,
    /// Its actual interfaces, except `lo`.
    pub has: Vec<String>,
}

impl fmt::Display for MissingInterface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = if self.configured { " (set in its agent.toml)" } else { "" };
        write!(f, "{} has no {}{origin}", self.node, self.interface)?;
        match self.has.as_slice() {
            [] => Ok(()),
            has => write!(f, ", only {}", join_abbreviated(has)),
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_fault(f)?;
        self.fix().map_or(Ok(()), |fix| write!(f, "; {fix}"))
    }
}

impl Warning {
    /// The next step, for warnings that `status` also reports. The others include it in their text.
    pub fn fix(&self) -> Option<String> {
        Some(match self {
            Warning::NoDirectorHasInterface { .. } => {
                "correct `interface`, or create that interface".to_owned()
            }
            Warning::SomeDirectorsLackInterface { .. } => {
                "correct `interface`, create that interface, or map it in that node's agent.toml"
                    .to_owned()
            }
            Warning::DirectorsLackSyncInterface { .. } => {
                "set `interface` in [ipvs.sync]".to_owned()
            }
            Warning::NodesLackModule { module, .. } => {
                let limit = match module.as_str() {
                    "ip_vs_twos" => "; before Linux 5.12, use another scheduler",
                    "fou" => "; RHEL has no fou, so use another tunnel there",
                    _ => "",
                };
                format!("install the kernel modules package there ({MODULE_PACKAGES}){limit}")
            }
            Warning::DirectorsLackSysctl { near, .. } => {
                format!(
                    "correct the name{}, or use a newer kernel there",
                    suggestion(near.as_deref())
                )
            }
            Warning::VipIsAHostsAddress { .. } => "use an unused address; to take it over from a \
                 script on a director, name that director in `only` at first"
                .to_owned(),
            Warning::VrrpListDiffers { key, omitted, .. } if omitted.is_empty() => {
                format!("correct `{key}`, unless that router runs keepalived or is still to join")
            }
            Warning::VrrpListDiffers { key, .. } => {
                format!("list every director in `{key}`; `lvs-agent node list` shows them")
            }
            _ => return None,
        })
    }

    /// The text without [`Warning::fix`].
    pub fn fault(&self) -> impl fmt::Display {
        fmt::from_fn(|f| self.write_fault(f))
    }

    fn write_fault(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::ServerIsNoMember { service, server, address } => write!(
                f,
                "server {service}/{server}: no cluster member has the address {address}, so no \
                 agent configures the VIP there and it gets no traffic; correct the address, join \
                 that machine to the cluster, or set `agentless = true` if you configure it by hand"
            ),
            Warning::ServerHasOtherRoles { service, server, node, roles } => write!(
                f,
                "server {service}/{server}: {node} is not a real server ({roles}), so it does not \
                 configure the VIP and gets no traffic; correct the address, or add the role in its \
                 agent.toml and run `lvs-agent node set-roles {node} --roles {},real-server`",
                roles.to_string().replace(' ', "")
            ),
            Warning::NoDirectorHasInterface { vip, holder, directors, unknown } => {
                write!(
                    f,
                    "vip {vip}: no reachable director has its interface: {}",
                    describe_missing(directors)
                )?;
                if !unknown.is_empty() {
                    write!(f, "; unknown for {}", join_abbreviated(unknown))?;
                }
                match holder {
                    Some(holder) => {
                        write!(f, "; {holder} will release it, leaving no active director")?
                    }
                    None => write!(f, "; no director can hold it")?,
                }
                Ok(())
            }
            Warning::SomeDirectorsLackInterface { vip, holder, directors } => {
                write!(f, "vip {vip}: {}", describe_missing(directors))?;
                match holder {
                    Some(holder) => write!(f, "; {holder} is active and will release it")?,
                    None => write!(f, "; it cannot fail over there")?,
                }
                Ok(())
            }
            Warning::VipNamesNoDirectors { vip, nodes, nobody: no_candidate } => {
                let then = if *no_candidate { ", and no other director may hold it" } else { "" };
                let nodes = join_abbreviated(nodes);
                write!(
                    f,
                    "vip {vip}: the cluster has no director {nodes}{then}; correct `prefer` or \
                     `only`, or join it as a director"
                )
            }
            Warning::VrrpListDiffers { vip, key, omitted, unknown } => {
                let mut faults = Vec::new();
                if !omitted.is_empty() {
                    faults.push(format!("omits director {}", join_abbreviated(omitted)));
                }
                if !unknown.is_empty() {
                    faults.push(format!(
                        "lists {}, which matches no director",
                        join_abbreviated(unknown)
                    ));
                }
                write!(
                    f,
                    "vip {vip} may not fail over as intended: `{key}` {}",
                    faults.join(", and ")
                )
            }
            Warning::DirectorsLackSyncInterface { nodes } => write!(
                f,
                "[ipvs.sync] has no effect on {}: the agent's address there is a /32 or /128, or \
                 on lo, so the sync interface cannot be inferred",
                join_abbreviated(nodes)
            ),
            Warning::NodesLackModule { module, service, nodes } => {
                write!(
                    f,
                    "service {service}: needs the kernel module {module}, which {} cannot load",
                    join_abbreviated(nodes)
                )
            }
            Warning::DirectorsLackSysctl { sysctl, nodes, .. } => {
                write!(
                    f,
                    "ipvs: the kernel of {} has no sysctl net.ipv4.vs.{sysctl}, so it is ignored \
                     there",
                    join_abbreviated(nodes)
                )
            }
            Warning::IpvsNamesNoDirector { node, near } => write!(
                f,
                "ipvs: the cluster has no director {node}, so [ipvs.node.{node}] has no effect; \
                 correct the name{}, or join it as a director",
                suggestion(near.as_deref())
            ),
            Warning::ObserversLackScripts { service, nodes, decided: true } => write!(
                f,
                "service {service}: {} cannot run its check script, so the other checkers decide \
                 alone; set [scripts] in agent.toml there",
                join_abbreviated(nodes)
            ),
            Warning::ObserversLackScripts { service, nodes, decided: false } => write!(
                f,
                "service {service}: some server has no checker that can run its check script, so \
                 that server's health stays unknown; set [scripts] in agent.toml on {}",
                join_abbreviated(nodes)
            ),
            Warning::ObserversLackInterface { service, interface, nodes } => write!(
                f,
                "service {service}: its check uses interface {interface}, which is missing on {}; \
                 correct the check's `interface`, or create that interface",
                join_abbreviated(nodes)
            ),
            Warning::ObserversLackAddress { service, from, nodes } => write!(
                f,
                "service {service}: its check needs a source address ({from}), which is missing \
                 on {}; add one there, or correct the check",
                join_abbreviated(nodes)
            ),
            Warning::TunnelIsNarrow { service, server, node, mtu, director, directors_mtu } => {
                write!(
                    f,
                    "server {service}/{server}: large tunnelled packets will be dropped: the MTU \
                     is {directors_mtu} on {director} but {mtu} on {node}; give both interfaces \
                     the same MTU (`ip link`)"
                )
            }
            Warning::BgpVipIsOnLink { vip, address, node, network } => write!(
                f,
                "vip {vip}: clients in {network}, a network of {node}, cannot reach {address}: \
                 they bypass the router, and no director answers ARP or neighbour discovery for \
                 it; choose an address outside that network"
            ),
            Warning::BgpDirectorIsServer { vip, node } => write!(
                f,
                "vip {vip}: {node} will not announce it, because it is also one of its real \
                 servers; use `source_nat` for that server, or separate the two roles"
            ),
            Warning::OnePacketWithNat { service } => write!(
                f,
                "service {service}: with `one_packet` the kernel does not translate responses, so \
                 clients get none; remove `one_packet`, or forward by \"dr\" or \"tun\", unless \
                 clients expect no response"
            ),
            Warning::MysqlCheckWithoutUser { service } => write!(
                f,
                "service {service}: MySQL logs, delays or blocks a checker that does not log in; \
                 use a check of type \"mysql\" with `user` and `password_file`"
            ),
            Warning::CheckOfVip { service, address } => write!(
                f,
                "service {service}: a failed server would keep its clients, because the check \
                 tests the load balancer at {address} instead; check each server at its own \
                 address, which a script finds in $LVS_ADDRESS"
            ),
            Warning::ThresholdCountsClosed { service, threshold, is_udp } => {
                let (entry, time, key) = if *is_udp {
                    ("flow", "5 minutes after its last packet", "udp_timeout")
                } else {
                    ("connection", "2 minutes after it has closed", "tcp_fin_timeout")
                };
                write!(
                    f,
                    "service {service}: an idle server may refuse clients, because IPVS counts a \
                     {entry} against `upper_threshold` for {time}; allow for that in the limit \
                     of {threshold}, or shorten `{key}` in [ipvs]"
                )
            }
            Warning::SlowStartFloods { service, scheduler } => write!(
                f,
                "service {service}: despite `slow_start`, a returning server gets most new \
                 connections until it has caught up, because {scheduler} prefers the server with \
                 the fewest; use scheduler = \"wrr\""
            ),
            Warning::ServerIsBeyondVrf { service, server, node, interface } => write!(
                f,
                "service {service}: {interface} of {node} is in a VRF, but IPVS looks for the \
                 route to {server} in the main table; make sure that there is one (`ip route get \
                 {server}` on each director)"
            ),
            Warning::SourceNatOnBridge { service, node, interface, tables } => write!(
                f,
                "service {service}: clients get no response, because source NAT fails on a bridge \
                 that calls the firewall, as {interface} of {node} does; set \
                 net.bridge.bridge-nf-call-{tables} and the bridge's own nf_call_{tables} to 0, \
                 unless Docker or a hypervisor's firewall needs them, or forward by \"dr\""
            ),
            Warning::ServicesAreRemoved { services } => {
                write!(
                    f,
                    "service {} would be removed; check that the file is complete, or pass --prune",
                    join_abbreviated(services)
                )
            }
            Warning::UndoesEdit { what, revision, author } => write!(
                f,
                "the file would undo the edit of {what} by {author} in revision {revision}; to keep \
                 it, copy it from `lvs-agent export`"
            ),
            Warning::VipHasNoServices { vip } => write!(
                f,
                "vip {vip}: none of its services remain, so it forwards nothing; check that the \
                 file is complete, or pass --prune"
            ),
            Warning::ServiceHasNoServers { service } => {
                write!(
                    f,
                    "service {service} would have no servers; check that the file is complete, or \
                     pass --prune"
                )
            }
            Warning::VipIsOutside { vip, address, node, interface, networks } => {
                let none = if address.is_ipv4() { "no IPv4 network" } else { "no IPv6 network" };
                let networks =
                    if networks.is_empty() { none.to_owned() } else { join_abbreviated(networks) };
                write!(
                    f,
                    "vip {vip}: {address} is outside the networks of {interface} on {node} \
                     ({networks}), so neighbours will not find it; correct the address or the \
                     interface, or route it to that network"
                )
            }
            Warning::VipIsAHostsAddress { vip, address, node } => {
                write!(
                    f,
                    "vip {vip}: {address} is the address of {node}, which would lose its traffic \
                     to the active director"
                )
            }
            Warning::VipsAreNotProbed { addresses, node } => write!(
                f,
                "new VIPs were not probed fully within the ARP limit of {node}: {}; make sure that \
                 no other machine uses them",
                join_abbreviated(addresses)
            ),
            Warning::VipAnswers { vip, address, hardware_address, interface, seen_by } => {
                let by = if address.is_ipv4() { "ARP" } else { "neighbour discovery" };
                write!(
                    f,
                    "vip {vip}: {address} is in use: {hardware_address} answers for it by {by} on \
                     {interface} of {seen_by}; use an unused address, or remove it from that \
                     machine"
                )
            }
        }
    }
}

fn suggestion(near: Option<&str>) -> String {
    near.map_or_default(|near| format!(" (did you mean `{near}`?)"))
}

fn describe_missing(directors: &[MissingInterface]) -> String {
    let shown: Vec<String> = directors.iter().take(MAX_LISTED).map(ToString::to_string).collect();
    let more = directors.len() - shown.len();
    if more == 0 { shown.join("; ") } else { format!("{}; and {more} more", shown.join("; ")) }
}

/// Joins names with commas, abbreviating a long list to `… and N more`.
pub fn join_abbreviated<T: ToString>(names: &[T]) -> String {
    let shown: Vec<String> = names.iter().take(MAX_LISTED).map(ToString::to_string).collect();
    let more = names.len() - shown.len();
    if more == 0 { shown.join(", ") } else { format!("{} and {more} more", shown.join(", ")) }
}

/// Maximum services, and servers per service, whose observers are computed. Each costs one hash per
/// member.
pub const MAX_EXAMINED: usize = 20;
