//! Decides whether servers serve clients at the addresses where their probes fail. Pure.

use lvs_base::clock::BootInstant;
use lvs_host::{ClientWatch, ConnectionEntry};
use lvs_model::{Clients, ForwardMethod, RealServer};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// A client's connection is evidence for this long, unless others fail.
const VALIDITY: Duration = Duration::from_secs(30);

/// Tracks the clients of one server whose checks get no connection.
#[derive(Clone, Debug)]
pub struct ServerWatch {
    server: IpAddr,
    forward: ForwardMethod,
    /// The VIPs and ports of its service.
    vips: BTreeSet<SocketAddr>,
    /// The addresses that refuse the latest checks. Each is a VIP or the server's own.
    blocked: Vec<SocketAddr>,
    /// For every address that has refused one: its clients, and whether some of them fail.
    clients: BTreeMap<SocketAddr, (ClientWatch, bool)>,
    has_begun: bool,
}

impl ServerWatch {
    pub fn new(server: &RealServer, vips: BTreeSet<SocketAddr>) -> Self {
        Self {
            server: server.address,
            forward: server.forward,
            vips,
            blocked: Vec::new(),
            clients: BTreeMap::new(),
            has_begun: false,
        }
    }

    /// Sets the addresses at which the latest checks failed.
    pub fn set_blocked(&mut self, addresses: Vec<SocketAddr>) {
        for address in &addresses {
            self.clients.entry(*address).or_default();
        }
        self.blocked = addresses;
    }

    pub const fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Takes the clients' TCP connections in the sample of this time.
    pub fn observe(&mut self, entries: &[&ConnectionEntry], now: BootInstant) {
        self.has_begun = true;
        for (address, (watch, some_fail)) in &mut self.clients {
            let mut own = entries.to_vec();
            own.retain(|entry| {
                // A crashed NAT server resets every client, and must not count as up for that.
                let may_be_refused = entry.is_reset() && self.forward.is_nat();
                entry.server.ip() == self.server
                    && self.vips.contains(&entry.service)
                    && [entry.server, entry.service].contains(address)
                    && !may_be_refused
            });
            watch.observe(&own, now);
            *some_fail = watch.fail_in_part(&own);
        }
    }

    pub fn is_serving(&self, now: BootInstant) -> bool {
        self.blocked.iter().all(|address| {
            let (watch, some_fail) = &self.clients[address];
            let is_recent = watch.served_at().is_some_and(|at| now < at + VALIDITY);
            watch.clients() == Clients::Served && is_recent && !some_fail
        })
    }
}

/// Tracks the clients of those NAT servers of one service that do not answer the probe of their
/// return path. A client that one of them serves shows that a firewall keeps out only the probe. That
/// excuses all of them, since the scheduler may send the others no client.
#[derive(Clone, Debug, Default)]
pub struct ReturnPathWatch {
    /// The addresses and ports that were probed.
    pub servers: BTreeSet<SocketAddr>,
    pub vips: BTreeSet<IpAddr>,
    clients: ClientWatch,
    has_begun: bool,
}

impl ReturnPathWatch {
    pub const fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Takes the clients' TCP connections in the sample of this time.
    pub fn observe(&mut self, entries: &[&ConnectionEntry], now: BootInstant) {
        self.has_begun = true;
        let mut own = entries.to_vec();
        own.retain(|entry| {
            self.servers.contains(&entry.server) && self.vips.contains(&entry.service.ip())
        });
        self.clients.observe(&own, now);
    }

    pub fn is_excused(&self) -> bool {
        self.clients.clients() == Clients::Served
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_host::fixture::Table;
    use lvs_model::state::fixture::{host, server_of, web};

    /// Whether r1 serves after these seconds, in the letters of [`Table::second`].
    fn is_serving(forward: ForwardMethod, blocked: (u8, u16), seconds: &str) -> bool {
        let server = RealServer { forward, ..server_of(&mut web(), "r1").clone() };
        let mut watch = ServerWatch::new(&server, [(host(100), 80).into()].into());
        watch.set_blocked(vec![(host(blocked.0), blocked.1).into()]);
        let mut table = Table::default();
        let mut now = BootInstant::default();
        for letters in seconds.split(' ') {
            let sample = table.second(letters);
            now = sample.at;
            watch.observe(&Vec::from_iter(sample.clients(&Table::members())), now);
        }
        watch.is_serving(now)
    }

    #[test]
    fn clients_excuse_only_the_address_that_they_use() {
        let blocked = [(21, 80), (100, 80), (21, 8080), (101, 80)];
        let excused = blocked.map(|to| is_serving(ForwardMethod::Dr, to, " a"));
        assert_eq!(excused, [true, true, false, false]);
    }

    #[test]
    fn earlier_own_and_outnumbered_connections_are_no_evidence() {
        let is_serving = |seconds: &str| is_serving(ForwardMethod::Dr, (21, 80), seconds);
        let stale = format!(" a{}", " ".repeat(30));
        for seconds in ["a ", " m", " 2a", " aaA a", " aaaaaaaaa A", &stale] {
            assert!(!is_serving(seconds), "{seconds}");
        }
        assert!(is_serving(" aaaaaA") && is_serving(" ab BBB BBB aBBB"));
    }

    #[test]
    fn server_is_not_excused_by_clients_from_before_its_failure() {
        let is_serving = |seconds: &str| is_serving(ForwardMethod::Dr, (21, 80), seconds);
        assert!(!is_serving(" aaaaaaaaA "));
        assert!(is_serving(" aaaaaaaaA aaaaa"));
    }

    #[test]
    fn reset_excuses_a_server_unless_it_may_be_its_refusal() {
        let methods = [ForwardMethod::Dr, ForwardMethod::Nat];
        assert_eq!(methods.map(|forward| is_serving(forward, (21, 80), " r")), [true, false]);
    }

    #[test]
    fn return_path_is_excused_by_a_client_of_a_silent_server() {
        for (seconds, expected) in [(" a", true), (" r", true), ("a ", false), (" A2a", false)] {
            let servers = [21, 23].map(|last| (host(last), 80).into()).into();
            let mut watch =
                ReturnPathWatch { servers, vips: [host(100)].into(), ..Default::default() };
            let mut table = Table::default();
            for letters in seconds.split(' ') {
                let sample = table.second(letters);
                watch.observe(&Vec::from_iter(&sample.entries), sample.at);
            }
            assert_eq!(watch.is_excused(), expected, "{seconds}");
        }
    }
}
