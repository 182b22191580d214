//! Reads what `doctor` needs to know about this machine. Changes nothing.

use crate::{CommandFailure, Exit};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
    io::{clock_sync, local_users::ProcessOwner, systemctl, write_failures},
};
use lvs_config::{AgentConfig, value::DEFAULT_PORT};
use lvs_host::names_in;
use lvs_kernel::{
    DataPlaneError,
    io::{
        Firewall, Ipvs, Modules, Ruleset,
        address::{Addresses, InstalledAddress},
        cards_with_lro, changes,
        changes::{LinkState, NetworkChange},
        cpu_deadline::{CpuDeadline, TIME_LIMIT},
        host_network, ipvs_uses_conntrack, process_control,
        process_control::ListedProcess,
        read_proc_table, table_size,
    },
    own_address::{ChosenAddress, WantedAddress, choose},
    table_size::LoadedTable,
};
use lvs_model::{NodeName, Roles, Track, TrackKind, state::RuleSet};
use lvs_vip::{guard, vrrp};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::{IpAddr, SocketAddr, TcpListener, UdpSocket},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

/// Services that would program IPVS or addresses at the next boot.
const RIVAL_UNITS: [&str; 5] = ["keepalived", "ldirectord", "heartbeat", "pacemaker", "ipvsadm"];
const SYSTEMCTL_LIMIT: Duration = Duration::from_secs(10);

/// The planned use of the machine.
#[derive(Clone, Debug)]
pub(in crate::commands) struct Intent {
    pub(in crate::commands) roles: Roles,
    pub(in crate::commands) address: Option<SocketAddr>,
    /// The interfaces for VIPs.
    pub(in crate::commands) interfaces: BTreeSet<String>,
    pub(in crate::commands) data_dir: PathBuf,
    /// False if the cluster only moves addresses.
    pub(in crate::commands) uses_ipvs: bool,
    pub(in crate::commands) deployment: Deployment,
}

/// The node's name, listeners, peer and cluster configuration, where they are known.
#[derive(Clone, Debug, Default)]
pub(in crate::commands) struct Deployment {
    pub(in crate::commands) rules: Option<RuleSet>,
    /// The address of some other node.
    pub(in crate::commands) peer: Option<IpAddr>,
    pub(super) node: Option<NodeName>,
    /// The remote API and the web page.
    pub(super) listeners: Vec<SocketAddr>,
    /// The interfaces that have a track.
    pub(super) tracked: BTreeSet<String>,
    /// The local name of each interface that `rules` names.
    pub(super) local_names: BTreeMap<String, String>,
}

impl Deployment {
    pub(in crate::commands) fn without_config(rules: Option<RuleSet>) -> Self {
        Self { rules, ..Self::default() }
    }

    pub(in crate::commands) fn new(config: &AgentConfig, rules: Option<RuleSet>) -> Self {
        let http = config.http.as_ref().map(|http| http.listen);
        let tracked = |track: &Track| match &track.kind {
            TrackKind::Interface(name) => Some(name.to_string()),
            _ => None,
        };
        Self {
            local_names: rules.iter().flat_map(|rules| names_in(rules, config)).collect(),
            rules,
            peer: config.seeds.iter().map(SocketAddr::ip).find(|ip| *ip != config.address.ip()),
            node: Some(config.node.clone()),
            listeners: config.api_listen.into_iter().chain(http).collect(),
            tracked: config.tracks.iter().filter_map(tracked).collect(),
        }
    }
}

/// A port that the agent listens on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct AgentPort {
    pub(super) is_tcp: bool,
    pub(super) number: u16,
}

/// Whether the kernel has IPVS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum IpvsSupport {
    Loaded,
    /// Loaded, but the kernel refuses the requests of this process.
    Refused,
    Loadable,
    Missing,
}

#[derive(Clone, Debug)]
pub(in crate::commands) struct DoctorFacts {
    pub(super) intent: Intent,
    pub(super) is_root: bool,
    /// The kernel refuses to list nftables and IPVS, for lack of CAP_NET_ADMIN.
    pub(super) is_network_hidden: bool,
    /// As `uname -r` prints it.
    pub(super) kernel: String,
    pub(super) ipvs: IpvsSupport,
    pub(super) missing_modules: BTreeSet<String>,
    pub(super) table: Option<LoadedTable>,
    /// The connection table size that suits this machine's memory.
    pub(super) wanted_bits: u32,
    /// The number of conntrack entries, and their limit.
    pub(super) conntrack: Option<(u64, u64)>,
    pub(super) address: Result<ChosenAddress, String>,
    pub(super) mtu: Option<u32>,
    /// By name and alternative name.
    pub(super) links: BTreeMap<String, LinkState>,
    /// The ports of each VIP interface that is a bridge.
    pub(super) bridges: BTreeMap<String, BTreeSet<String>>,
    /// The VIP interfaces that answer ARP for other hosts of their own network.
    pub(super) proxies_arp: BTreeSet<String>,
    /// The cards that receive clients' packets, and merge them by large receive offload.
    pub(super) cards_with_lro: BTreeSet<String>,
    pub(super) unix_s: u64,
    pub(super) is_clock_synchronised: Option<bool>,
    /// The disk of `data_dir` is full or read-only.
    pub(super) is_disk_unwritable: bool,
    pub(super) firewall: Result<(Firewall, Ruleset), String>,
    /// `net.ipv4.vs.conntrack`
    pub(super) ipvs_uses_conntrack: bool,
    /// The addresses of all interfaces.
    pub(super) networks: Vec<InstalledAddress>,
    pub(super) busy_ports: Vec<AgentPort>,
    pub(super) is_agent_running: bool,
    pub(super) processes: Vec<ListedProcess>,
    /// The processes that have a VRRP socket.
    pub(super) vrrp_pids: BTreeSet<u32>,
    pub(super) ipvs_services: usize,
    pub(super) enabled_units: Vec<&'static str>,
}

/// Returns a bridge with its ports, or `None` for any other interface.
fn bridge(name: &str) -> Option<(String, BTreeSet<String>)> {
    let ports = fs::read_dir(format!("/sys/class/net/{name}/brif")).ok()?.flatten();
    Some((name.to_owned(), ports.filter_map(|port| port.file_name().into_string().ok()).collect()))
}

fn proxies_arp(interface: &str) -> bool {
    let path = format!("/proc/sys/net/ipv4/conf/{interface}/proxy_arp_pvlan");
    fs::read_to_string(path).is_ok_and(|value| value.trim() != "0")
}

impl Intent {
    /// The interfaces on which clients arrive. Until one is known, that of the node's address.
    fn vip_interfaces<'a>(
        &'a self,
        own: Option<&'a ChosenAddress>,
    ) -> impl Iterator<Item = &'a str> {
        let mut names: Vec<&String> =
            self.interfaces.iter().chain(self.deployment.local_names.values()).collect();
        if names.is_empty() {
            names.extend(own.and_then(|own| own.interface.as_ref()));
        }
        names.into_iter().map(String::as_str)
    }

    pub(super) fn ports(&self) -> [AgentPort; 3] {
        let number = self.address.map_or(DEFAULT_PORT, |address| address.port());
        [(true, number), (false, number), (false, number.saturating_add(1))]
            .map(|(is_tcp, number)| AgentPort { is_tcp, number })
    }
}

impl DoctorFacts {
    pub(in crate::commands) async fn gather(intent: Intent) -> Result<Self, CommandFailure> {
        let failed = |error| CommandFailure::new(Exit::Failed, with_sources(&error));
        let netlink = Addresses::open().map_err(failed)?;
        let wanted = WantedAddress {
            address: intent.address.map(|address| address.ip()),
            ..WantedAddress::default()
        };
        let address = choose(&host_network().map_err(failed)?, &wanted);
        let own = address.as_ref().ok().map(|chosen| chosen.address);
        let mtu = match own {
            Some(own) => netlink.mtu_at(own).await.map_err(failed)?,
            None => None,
        };
        let is_busy =
            |port: &AgentPort| own.is_some_and(|own| port.is_busy((own, port.number).into()));
        let firewall = Firewall::read().and_then(|summary| Ok((summary, Ruleset::read()?)));
        let mut processes = process_control::list()?;
        processes.retain(|process| process.pid != std::process::id());
        let vrrp_pids = vrrp_pids(&processes);
        // Any user can name a process after another program, but a VRRP socket takes a privilege.
        processes.retain(|ListedProcess { pid, .. }| {
            vrrp_pids.contains(pid) || ProcessOwner::read(*pid) == Some(ProcessOwner::Service)
        });
        let services = Ipvs::default().list_services().await.ok().flatten();
        let cards_with_lro =
            intent.vip_interfaces(address.as_ref().ok()).flat_map(cards_with_lro).collect();
        Ok(Self {
            is_root: rustix::process::geteuid().is_root(),
            is_network_hidden: firewall.as_ref().is_err_and(|error| {
                error.errno().map(i32::abs) == Some(rustix::io::Errno::PERM.raw_os_error())
            }),
            kernel: rustix::system::uname().release().to_string_lossy().into_owned(),
            ipvs: ipvs_support().await,
            missing_modules: Modules::default().missing().clone(),
            table: table_size::loaded(),
            wanted_bits: table_size::machine_bits(),
            conntrack: table_size::conntrack(),
            address: address.map_err(|none| none.reason),
            mtu,
            links: links()?,
            bridges: intent.interfaces.iter().filter_map(|name| bridge(name)).collect(),
            proxies_arp: intent.interfaces.iter().filter(|it| proxies_arp(it)).cloned().collect(),
            cards_with_lro,
            unix_s: BootClock.unix_now().as_secs(),
            is_clock_synchronised: clock_sync::is_synchronised(),
            is_disk_unwritable: write_failures::looks_unwritable(&intent.data_dir),
            firewall: firewall.map_err(|error| with_sources(&error)),
            ipvs_uses_conntrack: ipvs_uses_conntrack(),
            networks: netlink.list().await.map_err(failed)?,
            busy_ports: intent.ports().into_iter().filter(is_busy).collect(),
            is_agent_running: guard::lock_holder(&intent.data_dir).is_some(),
            vrrp_pids,
            processes,
            ipvs_services: services.map_or(0, |services| services.len()),
            enabled_units: enabled_units().await,
            intent,
        })
    }
}

impl AgentPort {
    fn is_busy(self, address: SocketAddr) -> bool {
        let error = if self.is_tcp {
            TcpListener::bind(address).err()
        } else {
            UdpSocket::bind(address).err()
        };
        error.is_some_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    }
}

async fn ipvs_support() -> IpvsSupport {
    let can_load = |modprobe: &&str| {
        let mut command = Command::new(modprobe);
        command.args(["--dry-run", "ip_vs"]).stdin(Stdio::null());
        command.output().is_ok_and(|output| output.status.success())
    };
    if matches!(Ipvs::default().info().await, Err(DataPlaneError::NotPermitted)) {
        IpvsSupport::Refused
    } else if Path::new("/proc/net/ip_vs").exists() {
        IpvsSupport::Loaded
    } else if ["/sbin/modprobe", "modprobe"].iter().any(can_load) {
        IpvsSupport::Loadable
    } else {
        IpvsSupport::Missing
    }
}

fn links() -> Result<BTreeMap<String, LinkState>, CommandFailure> {
    let mut links = BTreeMap::new();
    for change in changes::list()? {
        if let NetworkChange::Link { name, alt_names, state, .. } = change {
            links.extend(alt_names.into_iter().chain([name]).map(|name| (name, state)));
        }
    }
    Ok(links)
}

fn vrrp_pids(processes: &[ListedProcess]) -> BTreeSet<u32> {
    let tables = ["/proc/net/raw", "/proc/net/raw6"].map(|path| read_proc_table(path, |_| true));
    let sockets: BTreeSet<PathBuf> =
        tables.iter().flatten().flat_map(|table| vrrp_sockets(table)).collect();
    let deadline = CpuDeadline::after(TIME_LIMIT);
    let has_one = |process: &&ListedProcess| {
        let files = fs::read_dir(format!("/proc/{}/fd", process.pid)).into_iter().flatten();
        let files = files.flatten().take_while(|_| !deadline.has_passed());
        files.flat_map(|file| fs::read_link(file.path())).any(|to| sockets.contains(&to))
    };
    processes
        .iter()
        .filter(|_| !sockets.is_empty())
        .filter(has_one)
        .map(|found| found.pid)
        .collect()
}

/// Finds VRRP sockets in /proc/net/raw, where the local port is the IP protocol. Returns them as
/// /proc/PID/fd names them.
fn vrrp_sockets(table: &str) -> impl Iterator<Item = PathBuf> {
    table.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let protocol = i64::from_str_radix(fields.get(1)?.rsplit_once(':')?.1, 16).ok()?;
        let inode = fields.get(9).filter(|_| protocol == i64::from(vrrp::PROTOCOL))?;
        Some(format!("socket:[{inode}]").into())
    })
}

async fn enabled_units() -> Vec<&'static str> {
    let mut enabled = Vec::new();
    for unit in RIVAL_UNITS.into_iter().filter(|_| systemctl::has_systemd()) {
        let output = systemctl::run(&["is-enabled", unit], SYSTEMCTL_LIMIT).await;
        enabled.extend(output.is_ok_and(|out| out.stdout.starts_with(b"enabled")).then_some(unit));
    }
    enabled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_raw_sockets_of_protocol_112_count() {
        let table = "sl local_address rem_address st tx_queue rx_queue tr tm->when retrnsmt uid\n\
            112: 00000000:0070 00000000:0000 07 0:0 00:0 0 0 0 4711 2\n\
            1: 00000000:0001 00000000:0000 07 0:0 00:0 0 0 0 4712 2\n";
        assert_eq!(vrrp_sockets(table).collect::<Vec<_>>(), [PathBuf::from("socket:[4711]")]);
    }
}
