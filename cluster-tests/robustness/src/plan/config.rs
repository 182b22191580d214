//! The cluster configurations of a plan, changed by settings such as `web.forward=nat`.

use super::topology::{Host, Topology};
use anyhow::{Context, Result, anyhow, bail};
use clap::ValueEnum;
use std::{
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

/// A VIP group with one service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Group {
    Web,
    Aux,
}

impl Group {
    pub const ALL: [Self; 2] = [Self::Web, Self::Aux];

    pub fn name(self) -> &'static str {
        ["web", "aux"][self as usize]
    }

    pub fn service(self) -> &'static str {
        ["http", "alt"][self as usize]
    }

    /// True if the group has no service after all, so that its holder answers the clients itself.
    pub fn is_floating(self, topology: Topology) -> bool {
        self == Self::Web && topology == Topology::Floating
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    Lease,
    /// A lease with `on_quorum_loss = "release"`.
    Release,
    Vrrp,
    Anycast,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Forward {
    Dr,
    Nat,
    Snat,
    Ipip,
    Gre,
    Gue,
}

impl Forward {
    pub fn is_tunnel(self) -> bool {
        matches!(self, Self::Ipip | Self::Gre | Self::Gue)
    }

    pub fn needs_vip_on_server(self) -> bool {
        self == Self::Dr || self.is_tunnel()
    }

    fn keys(self) -> &'static str {
        match self {
            Self::Dr => "forward = 'dr'",
            Self::Nat => "forward = 'nat'",
            Self::Snat => "forward = 'nat'\nsource_nat = true",
            Self::Ipip => "forward = 'tun'",
            Self::Gre => "forward = 'tun'\ntunnel = 'gre'",
            Self::Gue => "forward = 'tun'\ntunnel = 'gue'",
        }
    }
}

/// One more key of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Extra {
    None,
    Inhibit,
    Drain,
    NoFloor,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    pub on: bool,
    pub ipv6: bool,
    pub port: u16,
    pub mode: Mode,
    pub prefer: Option<Host>,
    pub forward: Forward,
    pub scheduler: String,
    pub extra: Extra,
    pub persistent: bool,
    /// True if the service has the pool that selects every real server by its label.
    pub pool: bool,
    /// By host. 0 means that the server is not listed.
    weights: [u16; 6],
}

impl GroupConfig {
    fn new(on: bool) -> Self {
        Self {
            on,
            ipv6: false,
            port: 80,
            mode: Mode::Lease,
            prefer: None,
            forward: Forward::Dr,
            scheduler: "rr".into(),
            extra: Extra::None,
            persistent: false,
            pool: false,
            weights: [1; 6],
        }
    }

    /// The server's weight, or 0 if the service does not have it.
    pub fn weight(&self, server: Host) -> u16 {
        if self.on { self.weights[server as usize].max(self.pool.into()) } else { 0 }
    }

    pub fn scheduler(&self) -> &str {
        if self.mode == Mode::Anycast { "mh" } else { &self.scheduler }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<()> {
        match (key, Host::named(key)) {
            (_, Some(server)) => self.weights[server as usize] = value.parse()?,
            ("on", _) => self.on = value.parse()?,
            ("ipv6", _) => self.ipv6 = value.parse()?,
            ("port", _) => self.port = value.parse()?,
            ("mode", _) => self.mode = choice(value)?,
            ("prefer", _) => self.prefer = (value != "none").then(|| choice(value)).transpose()?,
            ("forward", _) => self.forward = choice(value)?,
            ("scheduler", _) => self.scheduler = value.into(),
            ("extra", _) => self.extra = choice(value)?,
            ("persistent", _) => self.persistent = value.parse()?,
            ("pool", _) => self.pool = value.parse()?,
            _ => bail!("a group has no key {key}"),
        }
        Ok(())
    }
}

fn choice<T: ValueEnum>(word: &str) -> Result<T> {
    T::from_str(word, false).map_err(|error| anyhow!(error))
}

/// Something without traffic that the single edits add and remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Spare {
    Vip,
    Service,
    Pool,
}

impl Spare {
    pub const VIP: &str = "10.0.0.102";
    pub const SERVICE: &str = "10.0.0.102:81";

    pub fn kind(self) -> &'static str {
        ["vip", "service", "pool"][self as usize]
    }

    /// Its keys, which are valid both in TOML and as arguments of `add`.
    pub fn keys(self) -> &'static [&'static str] {
        match self {
            Self::Vip => &["addresses=['10.0.0.102']", "interface='eth0'"],
            Self::Service => &["vip='spare'", "port=81", "pool='unchecked'", "vip_probe=false"],
            Self::Pool => &["select.role='spare'"],
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    groups: [GroupConfig; 2],
    /// Sync by multicast, in place of the default.
    pub sync: bool,
    spares: [bool; 3],
    /// The weight of a server without clients, which makes a configuration differ from all others.
    mark: u16,
    /// True if the VRRP groups name an interface that no director has.
    pub unusable: bool,
}

impl Default for Config {
    fn default() -> Self {
        let groups = [GroupConfig::new(true), GroupConfig::new(false)];
        Self { groups, sync: false, spares: [false; 3], mark: 1, unusable: false }
    }
}

const POOLS: &str = "\
[[pool]]
name = 'labelled'
select = { role = 'web' }
[[pool]]
name = 'unchecked'
forward = 'nat'
source_nat = true
[[pool.server]]
name = 'nobody'
address = '10.0.0.250'
agentless = true";

/// The keys of the check and the track in docs/two-nodes.md.
pub const PROXY_CHECK: [&str; 4] =
    ["type = 'http'", "port = 8080", "path = '/alive'", "interval = '250ms'"];

impl Config {
    /// The configuration to which the settings of a plan's first line apply.
    pub fn first(topology: Topology) -> Self {
        let mut config = Self::default();
        for group in &mut config.groups {
            if topology.has_files() {
                group.mode = Mode::Vrrp;
            }
            if topology == Topology::Ports {
                group.scheduler = "fo".into();
                group.weights[Host::D1 as usize] = 2;
            }
        }
        config
    }

    pub fn group(&self, group: Group) -> &GroupConfig {
        &self.groups[group as usize]
    }

    /// The groups that exist.
    pub fn groups(&self) -> impl Iterator<Item = (Group, &GroupConfig)> {
        Group::ALL.into_iter().zip(&self.groups).filter(|(_, config)| config.on)
    }

    pub fn has(&self, spare: Spare) -> bool {
        self.spares[spare as usize] || (spare == Spare::Vip && self.has(Spare::Service))
    }

    /// The directors that take the group from any later or unlisted one.
    pub fn preemptors(&self, group: Group, topology: Topology) -> Vec<Host> {
        match self.group(group).mode {
            Mode::Lease | Mode::Release => self.group(group).prefer.into_iter().collect(),
            // Only this file ranks its routers.
            Mode::Vrrp if topology == Topology::Ports => topology.directors(),
            Mode::Vrrp | Mode::Anycast => Vec::new(),
        }
    }

    pub fn uses_anycast(&self) -> bool {
        self.groups.iter().any(|config| config.mode == Mode::Anycast)
    }

    pub fn uses_ipv6(&self) -> bool {
        self.groups.iter().any(|config| config.ipv6)
    }

    /// The address and port of the group's service. An anycast VIP is outside the LAN.
    pub fn endpoint(&self, group: Group) -> SocketAddr {
        let config = self.group(group);
        let prefix = match (config.mode == Mode::Anycast, config.ipv6) {
            (false, false) => "10.0.0.",
            (false, true) => "2001:db8::",
            (true, false) => "198.51.100.",
            (true, true) => "2001:db8:100::",
        };
        let vip: IpAddr = format!("{prefix}{}", 100 + group as u8).parse().expect("a valid VIP");
        SocketAddr::new(vip, config.port)
    }

    pub fn with(&self, settings: &[Setting]) -> Self {
        let mut changed = self.clone();
        for Setting(text) in settings {
            changed.set(text).expect("checked when the setting was parsed");
        }
        changed
    }

    fn set(&mut self, setting: &str) -> Result<()> {
        let (key, value) = setting.split_once('=').context("expected KEY=VALUE")?;
        match key.split_once('.') {
            None if key == "sync" => self.sync = value.parse()?,
            None if key == "mark" => self.mark = value.parse()?,
            None if key == "unusable" => self.unusable = value.parse()?,
            None => bail!("there is no key {key}"),
            Some(("spare", kind)) => {
                self.spares[choice::<Spare>(kind)? as usize] = value.parse()?
            }
            Some((group, key)) => self.groups[choice::<Group>(group)? as usize].set(key, value)?,
        }
        Ok(())
    }

    pub fn cluster_file(&self, topology: Topology) -> String {
        let mut lines = vec![POOLS.to_owned(), format!("weight = {}", self.mark)];
        lines.extend(self.sync.then(|| "[ipvs.sync]\nid = 7".into()));
        if self.groups().any(|(_, config)| config.persistent && config.extra == Extra::Inhibit) {
            lines.push("[ipvs.sysctl]\nexpire_quiescent_template = 1".into());
        }
        for (group, _) in self.groups() {
            lines.extend(self.vip_table(group, topology));
            if !group.is_floating(topology) {
                lines.extend(self.service_table(group, topology));
            }
        }
        for &spare in Spare::value_variants().iter().filter(|&&spare| self.has(spare)) {
            lines.push(format!(
                "[[{}]]\nname = 'spare'\n{}",
                spare.kind(),
                spare.keys().join("\n")
            ));
        }
        lines.join("\n") + "\n"
    }

    fn vip_table(&self, group: Group, topology: Topology) -> Vec<String> {
        let config = self.group(group);
        let vip = self.endpoint(group).ip();
        let mut lines = vec![format!("[[vip]]\nname = '{}'\naddresses = ['{vip}']", group.name())];
        if let (Mode::Lease | Mode::Release, Some(first)) = (config.mode, config.prefer) {
            lines.push(format!("prefer = ['{first}']\npreempt = true\npreempt_delay = '5s'"));
        }
        let vrid = 51 + group as u8;
        lines.push(match config.mode {
            Mode::Lease => "interface = 'eth0'".into(),
            Mode::Release => "interface = 'eth0'\non_quorum_loss = 'release'".into(),
            Mode::Vrrp => {
                // A pair has the interval of its guide.
                let interval = if topology.nodes().len() == 2 { 100 } else { 300 };
let interface = if self.unusable { "eth9" } else { "eth0" };
                format!("interface = '{interface}'\n[vip.vrrp]\nvrid = {vrid}\ninterval = '{interval}ms'")
            }
            Mode::Anycast => "mode = 'anycast'".into(),
        });
        if config.mode == Mode::Vrrp && topology.has_files() {
            let first = if topology == Topology::Ports { 120 } else { 100 };
            lines.push(format!("priorities = {{ d1 = {first}, d2 = 100 }}"));
        }
        lines
    }

    fn service_table(&self, group: Group, topology: Topology) -> Vec<String> {
        let config = self.group(group);
        let check = if topology == Topology::Ports {
            PROXY_CHECK.join(", ")
        } else {
            "type = 'http'".into()
        };
        let mut lines = vec![
            format!("[[service]]\nname = '{}'\nvip = '{}'", group.service(), group.name()),
            format!("port = {}\n{}\ncheck = {{ {check} }}", config.port, config.forward.keys()),
        ];
        let optional = [
            (config.mode != Mode::Anycast, &*format!("scheduler = '{}'", config.scheduler)),
            (config.extra == Extra::Inhibit, "inhibit = true"),
            (config.extra == Extra::Drain, "drain_removed = '3s'"),
            (config.extra == Extra::NoFloor, "floor = 0"),
            (config.persistent, "persistence = { timeout = '1m' }"),
            (config.pool, "pool = 'labelled'"),
        ];
        lines.extend(optional.into_iter().filter(|(is_set, _)| *is_set).map(|(_, key)| key.into()));
        for server in topology.servers() {
            let weight = config.weights[server as usize];
            if weight > u16::from(config.pool) {
                let address = server.address(config.ipv6);
                lines.push(format!("[[service.server]]\nname = '{server}'\naddress = '{address}'"));
                lines.push(format!("weight = {weight}"));
                lines.extend(self.server_key(group, server, topology));
            }
        }
        lines
    }

    /// The key that ties a server to its node, if its address does not.
    pub fn server_key(&self, group: Group, server: Host, topology: Topology) -> Option<String> {
        if !topology.has_agent(server) {
            return Some("agentless=true".into());
        }
        self.group(group).ipv6.then(|| format!("node='{server}'"))
    }
}

/// A valid `KEY=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting(String);

impl FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Config::default().set(text).map(|()| Self(text.into())).map_err(|error| error.to_string())
    }
}
