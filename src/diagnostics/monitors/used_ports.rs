//! Finds the TCP ports whose clients still reach this director, but no longer IPVS or the program
//! behind a floating address. Pure.
//!
//! This needs no knowledge of the cause, which may be any firewall or a missing mark. Only addresses
//! that the port has served count, since others may be strangers whom a firewall rightly refuses.

use crate::clients::{Attempt, ConnectionEntry, ConnectionSample, Fate};
use lvs_base::clock::BootInstant;
use lvs_dataplane::kernel::{Family, ServiceKey};
use lvs_health::path_probe::Opening;
use lvs_model::Protocol;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    mem,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// A port is watched after this time without a new connection. Samples are 10 s apart.
const SILENT_AFTER: Duration = Duration::from_secs(12);
/// Watching costs every packet something, so it ends when no client has tried for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(10);
/// A port is reported until this long after the last lost attempt.
const REPORTED_FOR: Duration = Duration::from_secs(10);
/// A retransmitted SYN counts again.
const MIN_ATTEMPTS: usize = 5;
/// Samples of a large table that should have had this many attempts did not miss all by chance.
const MIN_EXPECTED: u64 = 20;
/// An entry's expiry seems to move by this much, since it is rounded and a listing takes time.
const EXPIRY_JITTER: Duration = Duration::from_secs(2);
/// This many clients that have tried are enough on any port. Fewer may have been banned.
const MANY_CLIENTS: usize = 8;
const MAX_CLIENTS: usize = 1024;
const MAX_PORTS: usize = 256;
const MAX_WATCHED: usize = 32;

/// The evidence of lost attempts. It is reset whenever a client of the port gets through.
#[derive(Default)]
struct Silence {
    /// The known clients that have tried.
    clients: BTreeSet<IpAddr>,
    /// The attempts that a complete table lacked.
    lost: usize,
    /// The sources of the attempts that a sample of a large table lacked.
    unseen: BTreeSet<SocketAddr>,
    /// The new connections of all services, and those of them that the samples had.
    counted: u64,
    sampled: u64,
    /// The new connections of the services that may take the port's clients, since it fell silent.
    own_counted: u64,
    /// The verdict follows the attempts by one check, because IPVS's counters lag.
    is_proven: bool,
}

impl Silence {
    fn shows_loss(&self) -> bool {
        let unseen = self.unseen.len() as u64;
        let exceeds_counters = unseen > 2 * self.own_counted;
        let is_missed_by_samples = unseen * self.sampled >= MIN_EXPECTED * self.counted;
        // The counters stand still while `run_estimation` is off.
        let is_comparable = self.unseen.len() >= MIN_ATTEMPTS && self.counted > 0;
        self.lost >= MIN_ATTEMPTS || (is_comparable && (exceeds_counters || is_missed_by_samples))
    }
}

struct UsedPort<Owner> {
    owner: Owner,
    /// The addresses that it has served, with the time at which they last had a connection.
    clients: BTreeMap<IpAddr, BootInstant>,
    connected_at: BootInstant,
    tried_at: BootInstant,
    silence: Silence,
}

impl<Owner> UsedPort<Owner> {
    fn new(owner: Owner, now: BootInstant) -> Self {
        Self {
            owner,
            clients: BTreeMap::new(),
            connected_at: now,
            tried_at: now,
            silence: Silence::default(),
        }
    }

    fn is_silent(&self, now: BootInstant) -> bool {
        now >= self.connected_at + SILENT_AFTER
    }
}

/// A port's `Owner` is its service, or its VIP group if that has none.
pub(super) struct UsedPorts<Owner> {
    ports: BTreeMap<SocketAddr, UsedPort<Owner>>,
    /// The connections in the previous sample, with the expiry of those that were closed.
    known: BTreeMap<Opening, Option<BootInstant>>,
}

impl<Owner> Default for UsedPorts<Owner> {
    fn default() -> Self {
        Self { ports: BTreeMap::new(), known: BTreeMap::new() }
    }
}

impl<Owner: Clone + Ord> UsedPorts<Owner> {
    /// Begins a check, with the connections that each IPVS service has counted since the previous one.
    pub fn count(&mut self, connections: &BTreeMap<ServiceKey, u64>, now: BootInstant) {
        let total: u64 = connections.values().sum();
        for (address, port) in &mut self.ports {
            port.silence.counted += total;
            if port.is_silent(now) {
                port.silence.own_counted += counted_for(*address, connections);
            }
        }
        self.judge(|clients| clients.div_ceil(2), now);
    }

    /// Decides on the attempts so far. `share` says how many of a port's clients must have tried.
    pub fn judge(&mut self, share: fn(usize) -> usize, now: BootInstant) {
        self.ports.retain(|_, port| now < port.tried_at + FORGOTTEN_AFTER);
        for port in self.ports.values_mut() {
            let enough = share(port.clients.len()).min(MANY_CLIENTS);
            port.silence.is_proven |=
                port.silence.clients.len() >= enough && port.silence.shows_loss();
        }
    }

    /// `service_at` names the service that this director now has at an address and port.
    pub fn add_sample<'a>(
        &mut self,
        table: &ConnectionSample,
        is_client: impl Fn(SocketAddr) -> bool,
        service_at: impl Fn(SocketAddr) -> Option<&'a Owner>,
        now: BootInstant,
    ) where
        Owner: 'a,
    {
        self.keep_owned(&service_at);
        let openings = table
            .entries
            .iter()
            .map(|entry| (entry.opening, is_closed(entry).then(|| expiry(entry, now))));
        let known = mem::replace(&mut self.known, openings.collect());
        let mut new: Vec<&ConnectionEntry> = table.entries.iter().collect();
        new.retain(|entry| {
            (entry.is_early || !table.is_partial) && !known.contains_key(&entry.opening)
        });
        let sampled = new.iter().filter(|entry| !entry.is_synced).count() as u64;
        for port in self.ports.values_mut() {
            port.silence.sampled += sampled;
        }
        // A new connection from a reused port only prolongs the old entry. One that is due stays at
        // 0 s until the kernel's coarse timer removes it.
        let is_reused = |entry: &&ConnectionEntry| match known.get(&entry.opening) {
            Some(Some(before)) => {
                entry.expires_s > 0 && expiry(entry, now) > *before + EXPIRY_JITTER
            }
            Some(None) | None => false,
        };
        for entry in new.into_iter().chain(table.entries.iter().filter(is_reused)) {
            let Opening { client, service: address, protocol } = entry.opening;
            if protocol == Protocol::Tcp
                && is_client(client)
                && let Some(service) = service_at(address)
            {
                self.add_connection(entry, service, now);
            }
        }
        self.keep_connected_clients(table, now);
        self.forget_old();
    }

    /// A client with an open connection is not old.
    fn keep_connected_clients(&mut self, table: &ConnectionSample, now: BootInstant) {
        for entry in table.entries.iter().filter(|entry| !is_closed(entry)) {
            let port = self.ports.get_mut(&entry.opening.service);
            if let Some(served_at) =
                port.and_then(|port| port.clients.get_mut(&entry.opening.client.ip()))
            {
                *served_at = now;
            }
        }
    }

    /// Forgets the ports whose owner has changed.
    pub fn keep_owned<'a>(&mut self, owner_at: impl Fn(SocketAddr) -> Option<&'a Owner>)
    where
        Owner: 'a,
    {
        self.ports.retain(|address, port| owner_at(*address) == Some(&port.owner));
    }

    /// Forgets old clients, and the ports and clients beyond the limits.
    pub fn forget_old(&mut self) {
        keep_newest(&mut self.ports, MAX_PORTS, |port| port.tried_at);
        for port in self.ports.values_mut() {
            port.clients.retain(|_, served_at| port.connected_at < *served_at + FORGOTTEN_AFTER);
            keep_newest(&mut port.clients, MAX_CLIENTS, |served_at| *served_at);
        }
    }

    fn add_connection(&mut self, entry: &ConnectionEntry, service: &Owner, now: BootInstant) {
        let Opening { client, service: address, .. } = entry.opening;
        if entry.is_completed() {
            self.add_client(address, client.ip(), service, now);
        }
        // An entry in any state shows that packets reach IPVS, unless another director made it.
        if !entry.is_synced {
            self.end_silence(address, now);
        }
    }

    /// Some director has served `client` at `address`.
    pub fn add_client(
        &mut self,
        address: SocketAddr,
        client: IpAddr,
        owner: &Owner,
        now: BootInstant,
    ) {
        let port = self.ports.entry(address).or_insert_with(|| UsedPort::new(owner.clone(), now));
        port.clients.insert(client, now);
    }

    /// A client has got through to `address` on this director.
    pub fn end_silence(&mut self, address: SocketAddr, now: BootInstant) {
        if let Some(port) = self.ports.get_mut(&address) {
            port.connected_at = now;
            port.tried_at = now;
            port.silence = Silence::default();
        }
    }

    /// IPVS itself may refuse the clients of the `refusing` ports.
    pub fn add_attempts(
        &mut self,
        attempts: &[Attempt],
        refusing: &BTreeSet<SocketAddr>,
        now: BootInstant,
    ) {
        for Attempt { opening, fate, .. } in attempts {
            let Some(port) = self.ports.get_mut(&opening.service) else { continue };
            // An attempt can outlast the silence in which it began, and is then not counted.
            if !port.is_silent(now) || !port.clients.contains_key(&opening.client.ip()) {
                continue;
            }
            port.tried_at = now;
            port.silence.clients.insert(opening.client.ip());
            match fate {
                _ if refusing.contains(&opening.service) => port.silence = Silence::default(),
                Fate::Unanswered(None) => port.silence.lost += 1,
                Fate::Unseen if port.silence.is_proven => {}
                Fate::Unseen => drop(port.silence.unseen.insert(opening.client)),
                Fate::Unanswered(Some(_)) | Fate::Completed(_) => port.silence = Silence::default(),
            }
        }
    }

    /// The ports whose attempts to connect are needed.
    pub fn watched(&self, now: BootInstant) -> impl Iterator<Item = (SocketAddr, &Owner)> {
        let mut silent: Vec<_> = self.ports.iter().collect();
        silent.retain(|(_, port)| port.is_silent(now));
        // Ports that open on demand, as in passive FTP, have high numbers.
        silent.sort_by_key(|(address, _)| address.port());
        silent.into_iter().take(MAX_WATCHED).map(|(address, port)| (*address, &port.owner))
    }

    /// One port of each owner whose clients are lost.
    pub fn failing(&self, now: BootInstant) -> BTreeMap<&Owner, SocketAddr> {
        let mut failing = BTreeMap::new();
        for (address, port) in &self.ports {
            if port.silence.is_proven && now <= port.tried_at + REPORTED_FOR {
                failing.entry(&port.owner).or_insert(*address);
            }
        }
        failing
    }
}

/// The connections of the IPVS services that may take the clients of `address`.
fn counted_for(address: SocketAddr, connections: &BTreeMap<ServiceKey, u64>) -> u64 {
    let may_take = |key: &ServiceKey| match *key {
        ServiceKey::Address { protocol, address: vip, port } => {
            protocol == Protocol::Tcp && vip == address.ip() && [0, address.port()].contains(&port)
        }
        ServiceKey::Mark { family, .. } => family == Family::from_address(&address.ip()),
    };
    connections.iter().filter(|(key, _)| may_take(key)).map(|(_, count)| count).sum()
}

fn is_closed(entry: &ConnectionEntry) -> bool {
    entry.is_closing() || !entry.is_completed()
}

fn expiry(entry: &ConnectionEntry, now: BootInstant) -> BootInstant {
    now + Duration::from_secs(entry.expires_s.into())
}

fn keep_newest<K: Ord, V>(
    map: &mut BTreeMap<K, V>,
    limit: usize,
    time: impl Fn(&V) -> BootInstant,
) {
    if map.len() > limit {
        let mut entries: Vec<(K, V)> = mem::take(map).into_iter().collect();
        entries.sort_by_key(|(_, value)| Reverse(time(value)));
        map.extend(entries.into_iter().take(limit));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_dataplane::kernel::Connection;
    use lvs_model::{
        ServiceName,
        state::fixture::{host, name},
    };
    use std::ops::Range;

    const REGULAR: u8 = 200;
    const STRANGER: u8 = 201;
    const LOST: Fate = Fate::Unanswered(None);

    /// A director whose port 443 has served one client.
    struct Site {
        used: UsedPorts<ServiceName>,
        service: ServiceName,
        has_server: bool,
        now: BootInstant,
        next_port: u16,
        /// The source of the next sample's connections.
        client: u8,
        expires_s: u32,
    }

    impl Site {
        fn new() -> Self {
            let mut site = Self {
                used: UsedPorts::default(),
                service: name("web"),
                has_server: true,
                now: BootInstant::default(),
                next_port: 1,
                client: REGULAR,
                expires_s: 60,
            };
            site.sample(443, "FIN_WAIT", 1);
            site.now = site.now + SILENT_AFTER;
            site
        }

        fn ports(&mut self, count: u16) -> Range<u16> {
            self.next_port += count;
            self.next_port - count..self.next_port
        }

        /// A sample with this many new connections.
        fn sample(&mut self, port: u16, state: &str, count: u16) {
            let sources = self.ports(count);
            let entry = |source| Connection {
                protocol: "TCP".to_owned(),
                expires_s: self.expires_s,
                state: state.to_owned(),
                ends: [
                    (host(self.client), source).into(),
                    (host(100), port).into(),
                    (host(21), port).into(),
                ],
                engine: None,
            };
            let table = ConnectionSample::new(sources.map(|from| (entry(from), false)));
            self.used.add_sample(&table, |_| true, |_| Some(&self.service), self.now);
        }

        fn attempts(&mut self, client: u8, fate: Fate, count: u16) {
            let mut attempts = Vec::new();
            for source in self.ports(count) {
                let client = (host(client), source).into();
                let service = (host(100), 443).into();
                let opening = Opening { client, service, protocol: Protocol::Tcp };
                attempts.push(Attempt { opening, after: self.now, fate });
            }
            let refusing = BTreeSet::from_iter((!self.has_server).then(|| (host(100), 443).into()));
            self.used.add_attempts(&attempts, &refusing, self.now);
        }

        fn fails_after(&mut self, seconds: u64, connections: u64) -> bool {
            self.fails_beside(
                ServiceKey::Mark { mark: 1, family: Family::V4 },
                seconds,
                connections,
            )
        }

        fn fails_beside(&mut self, busy: ServiceKey, seconds: u64, connections: u64) -> bool {
            self.now = self.now + Duration::from_secs(seconds);
            self.used.count(&[(busy, connections)].into(), self.now);
            !self.used.failing(self.now).is_empty()
        }
    }

    #[test]
    fn only_five_attempts_of_a_known_client_count() {
        for (client, count, fails) in
            [(REGULAR, 5, true), (REGULAR, 4, false), (STRANGER, 99, false)]
        {
            let mut site = Site::new();
            site.attempts(client, LOST, count);
            assert_eq!(site.fails_after(2, 0), fails, "{client} {count}");
        }
    }

    #[test]
    fn banned_minority_is_no_fault() {
        for (others, shut_out, fails) in
            [(8, 4, false), (8, 5, true), (99, 7, false), (99, 8, true)]
        {
            let mut site = Site::new();
            for client in 0..others {
                site.client = client;
                site.sample(443, "FIN_WAIT", 1);
            }
            site.now = site.now + SILENT_AFTER;
            for client in 0..shut_out {
                site.attempts(client, LOST, 5);
            }
            assert_eq!(site.fails_after(2, 0), fails, "{shut_out} of {others}");
        }
    }

    #[test]
    fn report_ends_with_its_cause() {
        let ends: [fn(&mut Site); 4] = [
            |site| site.sample(443, "CLOSE", 1),
            |site| site.now = site.now + REPORTED_FOR,
            |site| {
                site.has_server = false;
                site.attempts(REGULAR, LOST, 5);
            },
            |site| {
                site.service = name("other");
                site.sample(80, "FIN_WAIT", 0);
            },
        ];
        for (index, end) in ends.into_iter().enumerate() {
            let mut site = Site::new();
            site.attempts(REGULAR, LOST, 5);
            site.sample(80, "FIN_WAIT", 9);
            assert!(site.fails_after(2, 9));
            end(&mut site);
            assert!(!site.fails_after(2, 0), "{index}");
        }
    }

    #[test]
    fn large_table_needs_more_attempts_than_chance_explains() {
        for (unseen, counted, sampled, fails) in [
            (199, 1000, 100, false),
            (200, 1000, 100, true),
            (8, 4, 0, false),
            (9, 4, 0, true),
            (999, 0, 100, false),
        ] {
            let mut site = Site::new();
            site.sample(80, "FIN_WAIT", sampled);
            site.attempts(REGULAR, Fate::Unseen, unseen);
            assert_eq!(site.fails_after(2, counted), fails, "{unseen} {counted} {sampled}");
            assert_eq!(site.fails_after(2, 9999), fails, "the verdict stays");
        }
    }

    #[test]
    fn busy_neighbour_does_not_hide_a_quiet_port() {
        for (vip, port, fails) in
            [(100, 80, true), (101, 443, true), (100, 443, false), (100, 0, false)]
        {
            let mut site = Site::new();
            site.attempts(REGULAR, Fate::Unseen, 5);
            let busy = ServiceKey::Address { protocol: Protocol::Tcp, address: host(vip), port };
            assert_eq!(site.fails_beside(busy, 2, 1000), fails, "{busy}");
        }
    }

    #[test]
    fn rest_of_a_served_burst_is_no_loss() {
        let mut site = Site::new();
        site.sample(443, "FIN_WAIT", 1);
        site.attempts(REGULAR, Fate::Unseen, 9);
        assert!(!site.fails_after(2, 1000));
    }

    #[test]
    fn reused_port_is_a_new_connection() {
        for (state, expires_s, is_watched) in
            [("FIN_WAIT", 60, false), ("FIN_WAIT", 0, true), ("ESTABLISHED", 60, true)]
        {
            let mut site = Site { expires_s, ..Site::new() };
            site.sample(443, state, 1);
            site.fails_after(12, 0);
            site.next_port -= 1;
            site.sample(443, state, 1);
            assert_eq!(site.used.watched(site.now).next().is_some(), is_watched, "{state}");
        }
    }

    #[test]
    fn silent_port_is_watched_for_a_while() {
        let mut site = Site::new();
        site.sample(80, "FIN_WAIT", 1);
        site.sample(22, "SYN_RECV", 1);
        for (seconds, expected) in [(0, vec![443]), (12, vec![80, 443]), (600, vec![])] {
            site.fails_after(seconds, 0);
            let watched = site.used.watched(site.now).map(|(address, _)| address.port());
            assert_eq!(Vec::from_iter(watched), expected);
        }
    }
}
