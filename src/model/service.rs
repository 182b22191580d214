//! Virtual services, in ipvsadm(8)'s terms.

use super::{
    check::Check,
    level::is_default,
    listener::Listener,
    name::{ServerName, ServiceName, VipName},
    pool::WhenDown,
    scheduler::{Persistence, Scheduler, SchedulerFlags},
    server::RealServer,
    tables::read_full,
};
use serde::{Deserialize, Deserializer, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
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
}

/// Makes each server's name share its allocation with the map key.
fn read_servers<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<ServerName, RealServer>, D::Error> {
    let mut servers: BTreeMap<ServerName, RealServer> = read_full(deserializer)?;
    servers
        .iter_mut()
        .filter(|(name, server)| **name == server.name)
        .for_each(|(name, server)| server.name = name.clone());
    Ok(servers)
}

impl Service {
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

    /// True if the server has a process check, which its local agent evaluates.
    pub fn needs_process(&self, server: &RealServer) -> bool {
        self.checks_of(server).any(|check| check.kind.process().is_some())
    }
}
