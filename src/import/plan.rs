//! The configuration that an importer builds, in lvs-agent's terms.
//!
//! Fields are typed where a later stage decides something by them. All other settings are already
//! TOML keys. Directors are known by their position, since they are named last.

use crate::{
    Source,
    command::ImportedCommand,
    ledger::{At, Found, Ledger},
    table::{OutputTable, OutputValue},
};
use lvs_model::{DurationText, ForwardMethod, Protocol};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    net::IpAddr,
    ops::RangeInclusive,
    time::Duration,
};

const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_hours(1);
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_hours(1);
const MAX_FALL: i64 = 255;

#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    pub hosts: Vec<Host>,
    pub groups: Vec<Group>,
    pub services: Vec<Service>,
    /// The keys of `[ipvs]`.
    pub timeouts: OutputTable,
    pub sysctls: OutputTable,
    pub sync: Option<OutputTable>,
    /// The commands of script checks, by name.
    pub commands: Vec<(String, Found<ImportedCommand>)>,
    /// Whether addresses outside all groups get a leased group, rather than an external one.
    pub leases_other_addresses: bool,
}

/// A director, with the parts of its agent.toml that belong to no group or service.
#[derive(Clone, Debug, Default)]
pub(crate) struct Host {
    /// The user's choice, or the original's name for it, until `layout` settles the name.
    pub name: Option<String>,
    pub is_named_by_user: bool,
    pub address: Option<IpAddr>,
    pub keys: OutputTable,
    /// Its own names for the interfaces in the cluster file.
    pub interfaces: OutputTable,
    /// The keys of `[vrrp]`.
    pub vrrp: OutputTable,
    /// `[[notify]]` tables.
    pub receivers: Vec<OutputTable>,
    /// The contents of password files, by file name.
    pub secrets: BTreeMap<String, String>,
}

impl Host {
    pub fn from_source(source: &Source) -> Self {
        Self {
            name: source.node.as_ref().map(ToString::to_string),
            is_named_by_user: source.node.is_some(),
            address: source.address,
            ..Self::default()
        }
    }

    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    pub at: At,
    pub name: String,
    pub interface: Option<String>,
    pub addresses: Vec<Address>,
    pub election: ElectionDraft,
    /// The directors that have the group, if not all do.
    pub only: Vec<usize>,
    pub routes: Vec<OutputTable>,
    pub rules: Vec<OutputTable>,
    pub tracks: Vec<Track>,
    pub hooks: Vec<Hook>,
    /// systemd units, in the order in which they start.
    pub units: Vec<Found<String>>,
}

impl Group {
    pub fn vrrp(&self) -> Option<&Vrrp> {
        if let ElectionDraft::Vrrp(vrrp) = &self.election { Some(vrrp) } else { None }
    }

    pub fn vrrp_mut(&mut self) -> Option<&mut Vrrp> {
        if let ElectionDraft::Vrrp(vrrp) = &mut self.election { Some(vrrp) } else { None }
    }

    pub fn is_external(&self) -> bool {
        matches!(self.election, ElectionDraft::External)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Address {
    pub at: At,
    pub ip: IpAddr,
    /// The text after the address, such as `/24 dev eth1`.
    pub options: String,
}

#[derive(Clone, Debug, Default)]
pub(crate) enum ElectionDraft {
    /// Something else manages the addresses.
    #[default]
    External,
    Lease {
        prefer: Vec<usize>,
        preempt: bool,
    },
    Vrrp(Vrrp),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Vrrp {
    /// The keys on which all directors must agree.
    pub keys: OutputTable,
    pub priorities: BTreeMap<usize, u8>,
    pub preemptions: BTreeMap<usize, lvs_model::Preemption>,
    pub sync: Option<String>,
    pub peers: BTreeSet<IpAddr>,
    /// True if `peers` may lack the director's own address.
    pub lacks_own_peer: bool,
}

/// A `[[track]]`, without `name` and `vips`.
#[derive(Clone, Debug)]
pub(crate) struct Track {
    /// `None` for all directors.
    pub director: Option<usize>,
    pub name: String,
    pub keys: OutputTable,
}

/// One command of a `[[hook]]`.
#[derive(Clone, Debug)]
pub(crate) struct Hook {
    pub at: At,
    /// `None` for all directors.
    pub director: Option<usize>,
    /// The key, such as `on_master`.
    pub event: &'static str,
    pub command: ImportedCommand,
    /// It belongs to the sync group of the group that has it.
    pub is_for_sync: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Listener {
    /// Every port on every address. Port 0 stands for all ports.
    Ports {
        protocol: Protocol,
        addresses: Vec<IpAddr>,
        ports: Vec<u16>,
    },
    Mark {
        mark: u32,
        is_ipv6: bool,
    },
}

impl Listener {
    /// The port, if there is exactly one.
    pub fn port(&self) -> Option<u16> {
        match self {
            Listener::Ports { ports, .. } if ports.len() == 1 && ports[0] != 0 => Some(ports[0]),
            Listener::Ports { .. } | Listener::Mark { .. } => None,
        }
    }

    pub fn is_ipv6(&self) -> bool {
        match self {
            Listener::Ports { addresses, .. } => addresses.iter().any(IpAddr::is_ipv6),
            Listener::Mark { is_ipv6, .. } => *is_ipv6,
        }
    }

    pub fn is_udp(&self) -> bool {
        matches!(self, Listener::Ports { protocol: Protocol::Udp, .. })
    }

    /// Renders `tcp-80` or `mark-1`.
    pub fn label(&self) -> String {
        match self {
            Listener::Ports { protocol, ports, .. } => match ports.first() {
                Some(0) | None => format!("{protocol}-all"),
                Some(port) => format!("{protocol}-{port}"),
            },
            Listener::Mark { mark, is_ipv6: false } => format!("mark-{mark}"),
            Listener::Mark { mark, is_ipv6: true } => format!("mark-{mark}-ipv6"),
        }
    }

    pub fn first_address(&self) -> Option<IpAddr> {
        match self {
            Listener::Ports { addresses, .. } => addresses.first().copied(),
            Listener::Mark { .. } => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub at: At,
    /// Empty if the original has none, until `layout` chooses one.
    pub name: String,
    /// The index of its group, which `layout` chooses.
    pub group: usize,
    pub listener: Listener,
    pub keys: OutputTable,
    pub persistence: Option<OutputTable>,
    /// The line that asks to keep failed servers at weight 0.
    pub inhibit: Option<At>,
    pub sorry: Option<Server>,
    pub servers: Vec<Server>,
    pub hooks: Vec<Hook>,
}

impl Service {
    pub fn new(at: At, listener: Listener) -> Self {
        Self {
            at,
            name: String::new(),
            group: 0,
            listener,
            keys: OutputTable::new(at),
            persistence: None,
            inhibit: None,
            sorry: None,
            servers: Vec::new(),
            hooks: Vec::new(),
        }
    }

    /// Adds servers as IPVS would. Servers that it cannot tell apart become one.
    pub fn add_servers(&mut self, servers: impl IntoIterator<Item = Server>, ledger: &Ledger) {
        let endpoints = self.servers.iter().map(Server::endpoint);
        let mut known: BTreeMap<_, _> = endpoints.zip(0_usize..).collect();
        for mut server in servers {
            server.settle_port(&self.listener, ledger);
            match known.entry(server.endpoint()) {
                Entry::Vacant(entry) => {
                    entry.insert(self.servers.len());
                    self.servers.push(server);
                }
                Entry::Occupied(entry) => self.servers[*entry.get()].absorb(server, ledger),
            }
        }
    }

    pub fn set_sorry_server(&mut self, mut server: Server, ledger: &Ledger) {
        if server.address.is_loopback() && server.forward != ForwardMethod::Dr {
            server.forward = ForwardMethod::Dr;
            ledger.change(server.at, "the director itself is always reached by direct routing");
            if server.port.is_some() && server.port != self.listener.port() {
                let note = "a sorry server on a loopback address gets the service's port: listen \
                    there, or name another address";
                return ledger.refuse(server.at, note);
            }
        }
        server.settle_port(&self.listener, ledger);
        self.sorry = Some(server);
    }

    pub fn checks(&self) -> impl Iterator<Item = &Check> {
        self.servers.iter().flat_map(|server| &server.checks)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub at: At,
    /// Empty if the original has none, until `layout` chooses one.
    pub name: String,
    pub address: IpAddr,
    /// `None` for the service's.
    pub port: Option<u16>,
    pub forward: ForwardMethod,
    pub keys: OutputTable,
    pub checks: Vec<Check>,
    pub hooks: Vec<Hook>,
}

impl Server {
    /// Port 0 stands for the service's.
    pub fn new(at: At, address: IpAddr, port: u16, forward: ForwardMethod) -> Self {
        Self {
            at,
            name: String::new(),
            address,
            port: (port != 0).then_some(port),
            forward,
            keys: OutputTable::new(at),
            checks: Vec::new(),
            hooks: Vec::new(),
        }
    }

    pub fn endpoint(&self) -> (IpAddr, Option<u16>) {
        (self.address, self.port)
    }

    fn settle_port(&mut self, listener: &Listener, ledger: &Ledger) {
        if self.port == listener.port() {
            self.port = None;
        } else if !self.forward.is_nat() && self.port.take().is_some() {
            let note = "the port is left out: only NAT changes ports, so packets keep the client's";
            ledger.change(self.at, note);
        }
    }

    fn absorb(&mut self, mut twin: Server, ledger: &Ledger) {
        let note = format!(
            "IPVS has one destination for this server and the one at {}, so they are merged: it \
             must pass the checks of both",
            ledger.place(self.at)
        );
        ledger.change(twin.at, note);
        twin.checks
            .retain(|check| self.checks.iter().all(|own| own.to_value() != check.to_value()));
        self.checks.append(&mut twin.checks);
        self.hooks.append(&mut twin.hooks);
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Check {
    pub keys: OutputTable,
    /// `None` for the server's.
    pub port: Option<u16>,
    /// For the type `script`, until `layout` names it.
    pub command: Option<ImportedCommand>,
}

impl Check {
    pub fn new(at: At, kind: &str, port: Option<u16>) -> Self {
        let mut keys = OutputTable::new(at);
        keys.set("type", kind);
        Self { keys, port, command: None }
    }

    pub fn running(at: At, command: ImportedCommand, port: Option<u16>) -> Self {
        let mut check = Self::new(at, "script", port);
        check.keys.set("script", command.program());
        Self { command: Some(command), ..check }
    }

    /// Sets the timing. As in keepalived and ldirectord, one success brings a server back.
    pub fn set_timing(&mut self, timing: CheckTiming, ledger: &Ledger) {
        let at = self.keys.at;
        let within = |key: &str, time: Duration, range: RangeInclusive<Duration>| {
            let allowed = time.clamp(*range.start(), *range.end());
            if allowed != time {
                let allowed = DurationText(allowed);
                let note = format!("the check's `{key}` is {allowed}, the nearest allowed");
                // The lower limits add at most a tenth of a second.
                if time < *range.start() {
                    ledger.change(at, note);
                } else {
                    ledger.refuse(at.first_line(), note);
                }
            }
            allowed
        };
        self.keys.set("interval", within("interval", timing.interval, INTERVALS));
        self.keys.set("timeout", within("timeout", timing.timeout, TIMEOUTS));
        if timing.fall > 1 {
            self.keys.set("retry", within("retry", timing.retry, TIMEOUTS));
        }
        if timing.fall > MAX_FALL {
            let note = format!("the check's `fall` is {MAX_FALL}, the highest allowed");
            ledger.refuse(at.first_line(), note);
        }
        self.keys.set("fall", timing.fall.clamp(1, MAX_FALL)).set("rise", 1);
    }

    /// The content, for comparisons.
    pub fn to_value(&self) -> OutputValue {
        let mut keys = self.keys.clone();
        if let Some(port) = self.port {
            keys.set("port", port);
        }
        if let Some(command) = &self.command {
            command.set_environment(keys.set("command", &command.line));
        }
        keys.to_value()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckTiming {
    pub interval: Duration,
    pub timeout: Duration,
    /// The pause after a failure.
    pub retry: Duration,
    /// The consecutive failures that take a server out.
    pub fall: i64,
}

/// Percent-encodes the characters that a check's `path` cannot have.
pub(crate) fn url_path(path: &str) -> String {
    let encode = |c: char| match c {
        '#' => "%23".to_owned(),
        '!'..='~' | char::REPLACEMENT_CHARACTER => c.to_string(),
        _ => c.to_string().bytes().map(|byte| format!("%{byte:02X}")).collect(),
    };
    path.chars().map(encode).collect()
}

/// Builds a `[[notify]]` table for mail. A local user's name is completed as a mail server would.
pub(crate) fn mail_receiver(
    server: Found<String>,
    from: Option<Found<&str>>,
    to: Found<Vec<&str>>,
    kinds: Vec<&str>,
) -> OutputTable {
    let complete =
        |name: &str| if name.contains('@') { name.to_owned() } else { format!("{name}@localhost") };
    let from = from.unwrap_or(Found { value: "lvs-agent", at: server.at });
    let mut table = OutputTable::new(server.at);
    table.set("smtp", server.value).put("from", Some(from.map(complete)));
    table.put("to", Some(to.map(|to| to.into_iter().map(complete).collect::<Vec<_>>())));
    table.set("kinds", kinds);
    table
}

/// Returns the length of a netmask such as 255.255.255.0.
pub(crate) fn mask_length(text: &str) -> Option<u32> {
    let bits = text.parse::<std::net::Ipv4Addr>().ok()?.to_bits();
    (bits != 0 && bits.leading_ones() == bits.count_ones()).then(|| bits.count_ones())
}

/// Lists the addresses from `first` to `last`, if there are at most `limit`.
pub(crate) fn address_range(first: IpAddr, last: IpAddr, limit: usize) -> Option<Vec<IpAddr>> {
    let all: Vec<IpAddr> = match (first, last) {
        (IpAddr::V4(first), IpAddr::V4(last)) => {
            (first..=last).take(limit + 1).map(IpAddr::V4).collect()
        }
        (IpAddr::V6(first), IpAddr::V6(last)) => {
            (first..=last).take(limit + 1).map(IpAddr::V6).collect()
        }
        _ => Vec::new(),
    };
    (all.len() <= limit).then_some(all)
}
