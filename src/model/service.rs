//! Virtual services, in ipvsadm(8)'s terms.

use super::{
    check::{Check, describe_checks},
    definitions::{Selection, WrittenService},
    duration::DurationText,
    level::is_default,
    listener::Listener,
    name::{ServerName, ServiceName, VipName},
    pool::WhenDown,
    scheduler::{Persistence, Scheduler, SchedulerFlags},
    server::RealServer,
    shared::Shared,
};
use serde::{Deserialize, Deserializer, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// A virtual service on addresses of one VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Service {
    /// Unique in the cluster.
    pub name: ServiceName,
    pub vip: VipName,
    /// A subset of the group's addresses; empty means all.
    pub addresses: BTreeSet<IpAddr>,
    pub listener: Listener,
    pub scheduler: Scheduler,
    pub scheduler_flags: SchedulerFlags,
    pub persistence: Option<Persistence>,
    /// Schedules each datagram separately (`ipvsadm --ops`).
    pub one_packet: bool,
    /// The check for servers that have none of their own. Unchecked servers count as up.
    pub check: Option<Check>,
    /// Additional checks, only if `check` is set. A server must pass all of them.
    pub further_checks: Vec<Check>,
    pub when_down: WhenDown,
    #[serde(deserialize_with = "read_servers")]
    pub servers: BTreeMap<ServerName, RealServer>,
    /// Disables probing through the VIP (`vip_probe = false`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_vip_probe: bool,
    /// The form that `export` prints, if it cannot derive one from the other fields.
    #[serde(default, skip_serializing_if = "is_default")]
    pub written: Option<Shared<WrittenService>>,
    /// How long a removed server keeps all its clients. By default it only finishes its connections.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drain_removed: Option<Duration>,
}

/// Makes each server's name share its allocation with the map key.
fn read_servers<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<ServerName, RealServer>, D::Error> {
    let mut servers: BTreeMap<ServerName, RealServer> = BTreeMap::deserialize(deserializer)?;
    servers
        .iter_mut()
        .filter(|(name, server)| **name == server.name)
        .for_each(|(name, server)| server.name = name.clone());
    Ok(servers)
}

impl Service {
    /// A service with default settings and no servers.
    pub fn new(name: ServiceName, vip: VipName, listener: Listener) -> Self {
        Self {
            name,
            vip,
            addresses: BTreeSet::new(),
            listener,
            scheduler: Scheduler::Wlc,
            scheduler_flags: SchedulerFlags::default(),
            persistence: None,
            one_packet: false,
            check: None,
            further_checks: Vec::new(),
            when_down: WhenDown::default(),
            servers: BTreeMap::new(),
            no_vip_probe: false,
            written: None,
            drain_removed: None,
        }
    }

    /// The server's address for checks and display. The port is 0 if neither the server nor the
    /// listener provides one.
    pub fn endpoint(&self, server: &RealServer) -> SocketAddr {
        SocketAddr::new(server.address, server.port.or(self.listener.first_port()).unwrap_or(0))
    }

    /// The checks for servers that have none of their own.
    pub fn common_checks(&self) -> impl Iterator<Item = &Check> {
        self.check.iter().chain(&self.further_checks)
    }

    /// The service's checks and those of all its servers.
    pub fn all_checks(&self) -> impl Iterator<Item = &Check> {
        self.common_checks().chain(self.servers.values().flat_map(|server| &server.checks))
    }

    /// Redacts the inline credentials of all its checks.
    pub fn redact_checks(&mut self) {
        let servers = self.servers.values_mut().chain(&mut self.when_down.sorry_server);
        let own = servers.flat_map(|server| &mut server.checks);
        self.check.iter_mut().chain(&mut self.further_checks).chain(own).for_each(Check::redact);
        self.written.iter_mut().for_each(|written| written.hide_secrets());
    }

    /// The members that its pool selects by label, if any.
    pub fn selection(&self) -> Option<&Selection> {
        self.written.as_ref()?.selection.as_ref()
    }

    /// The checks that a server must pass: its own, or else the common ones.
    pub fn checks_of<'a>(&'a self, server: &'a RealServer) -> impl Iterator<Item = &'a Check> {
        server.checks.iter().chain(self.common_checks().filter(move |_| server.checks.is_empty()))
    }

    pub fn is_checked(&self, server: &RealServer) -> bool {
        self.check.is_some() || !server.checks.is_empty()
    }

    pub fn checked_servers(&self) -> impl Iterator<Item = &RealServer> {
        self.servers.values().filter(move |server| self.is_checked(server))
    }

    /// True if a check of the server selects a role.
    pub fn selects_role(&self, server: &RealServer) -> bool {
        self.checks_of(server).any(|check| check.selects_role)
    }

    /// True if the server has a process check, which its local agent evaluates.
    pub fn needs_process(&self, server: &RealServer) -> bool {
        self.checks_of(server).any(|check| check.kind.process().is_some())
    }
}

/// The settings in one line, as `plan` shows them. Servers get their own lines.
impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // No `..`: `plan` misses changes to any field that is not shown here.
        let Self {
            name: _,
            vip,
            addresses,
            listener,
            scheduler,
            scheduler_flags,
            persistence,
            one_packet,
            check: _,
            further_checks: _,
            when_down,
            servers: _,
            no_vip_probe,
            written: _,
            drain_removed,
        } = self;
        write!(f, "{listener} on vip {vip}")?;
        if !addresses.is_empty() {
            let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            write!(f, " ({})", addresses.join(", "))?;
        }
        write!(f, ", {scheduler}")?;
        for flag in scheduler_flags.to_names(scheduler) {
            write!(f, " {flag}")?;
        }
        if *one_packet {
            f.write_str(", one-packet scheduling")?;
        }
        if *no_vip_probe {
            f.write_str(", not probed through the VIP")?;
        }
        if let Some(time) = drain_removed {
            write!(f, ", removed servers drain for {}", DurationText(*time))?;
        }
        if let Some(persistence) = persistence {
            write!(f, ", {persistence}")?;
        }
        write!(f, "{when_down}")?;
        match describe_checks(self.common_checks()) {
            None => f.write_str(", no check"),
            Some(checks) => write!(f, ", check {checks}"),
        }
    }
}
