//! IPVS runtime data: counters, connections and timeouts.

use super::sync_daemon::SyncDaemon;
use crate::{
    family::Family,
    state::{Dest, DestKey, ServiceKey, ServiceOptions},
};
use lvs_model::Protocol;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

/// A snapshot of the IPVS tables with their counters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Listing {
    /// `NVERSION`: major, minor, patch in a byte each.
    pub version: u32,
    /// Buckets of the connection table.
    pub table_size: u32,
    /// All services, ordered by [`sort_key`].
    pub services: Vec<ListedService>,
    /// `run_estimation` is off, so counters and rates are frozen. The estimator thread also sums
    /// the per-CPU counters.
    #[serde(default)]
    #[serde(rename = "stands_still")]
    pub counters_frozen: bool,
}

/// ipvsadm's order: address services before mark services, IPv4 before IPv6, then by protocol.
pub fn sort_key(key: &ServiceKey) -> (u32, Family, Option<(Protocol, IpAddr, u16)>) {
    match key {
        ServiceKey::Address { protocol, address, port } => {
            (0, key.family(), Some((*protocol, *address, *port)))
        }
        ServiceKey::Mark { mark, family } => (*mark, *family, None),
    }
}

/// A service with its counters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListedService {
    pub key: ServiceKey,
    pub options: ServiceOptions,
    /// Counted since it was added or last zeroed.
    pub counters: Counters,
    /// Sorted by address.
    pub dests: Vec<ListedDest>,
}

/// A destination with its counters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListedDest {
    pub key: DestKey,
    pub dest: Dest,
    /// Established connections, as far as the director can tell.
    pub active: u32,
    /// All other connections.
    pub inactive: u32,
    /// Persistence templates.
    pub persistent: u32,
    /// Counted since it was added or last zeroed.
    pub counters: Counters,
}

/// `IPVS_STATS_ATTR_*`: totals and per-second rates, from clients (in) and to them (out). The
/// kernel updates both every 2 s (`net/netfilter/ipvs/ip_vs_est.c`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[expect(
    missing_docs,
    reason = "the names say it: connections, packets and bytes from clients (in) and to them (out)"
)]
pub struct Counters {
    pub connections: u64,
    pub in_packets: u64,
    pub out_packets: u64,
    pub in_bytes: u64,
    pub out_bytes: u64,
    pub connections_per_s: u64,
    pub in_packets_per_s: u64,
    pub out_packets_per_s: u64,
    pub in_bytes_per_s: u64,
    pub out_bytes_per_s: u64,
}

impl Counters {
    fn plus(&self, other: &Counters) -> Self {
        Self {
            connections: self.connections.saturating_add(other.connections),
            in_packets: self.in_packets.saturating_add(other.in_packets),
            out_packets: self.out_packets.saturating_add(other.out_packets),
            in_bytes: self.in_bytes.saturating_add(other.in_bytes),
            out_bytes: self.out_bytes.saturating_add(other.out_bytes),
            connections_per_s: self.connections_per_s.saturating_add(other.connections_per_s),
            in_packets_per_s: self.in_packets_per_s.saturating_add(other.in_packets_per_s),
            out_packets_per_s: self.out_packets_per_s.saturating_add(other.out_packets_per_s),
            in_bytes_per_s: self.in_bytes_per_s.saturating_add(other.in_bytes_per_s),
            out_bytes_per_s: self.out_bytes_per_s.saturating_add(other.out_bytes_per_s),
        }
    }
}

impl Listing {
    /// Merges the listings of several directors and sums their counters. Other properties come from
    /// the first listing that has the entry. `None` if there are no listings.
    pub fn merge(tables: impl IntoIterator<Item = Listing>) -> Option<Listing> {
        let mut tables = tables.into_iter();
        let mut all = tables.next()?;
        let mut services: BTreeMap<_, ListedService> = BTreeMap::new();
        let mut counters_frozen = all.counters_frozen;
        let others = tables.flat_map(|table| {
            counters_frozen |= table.counters_frozen;
            table.services
        });
        for service in std::mem::take(&mut all.services).into_iter().chain(others) {
            match services.entry(sort_key(&service.key)) {
                Entry::Vacant(vacant) => drop(vacant.insert(service)),
                Entry::Occupied(mut known) => known.get_mut().add(service),
            }
        }
        Some(Listing { services: services.into_values().collect(), counters_frozen, ..all })
    }
}

impl ListedService {
    fn add(&mut self, other: ListedService) {
        self.counters = self.counters.plus(&other.counters);
        for dest in other.dests {
            match self.dests.binary_search_by_key(&dest.key, |known| known.key) {
                Err(at) => self.dests.insert(at, dest),
                Ok(at) => {
                    let known = &mut self.dests[at];
                    known.active = known.active.saturating_add(dest.active);
                    known.inactive = known.inactive.saturating_add(dest.inactive);
                    known.persistent = known.persistent.saturating_add(dest.persistent);
                    known.counters = known.counters.plus(&dest.counters);
                }
            }
        }
    }
}

/// Idle timeouts of connection table entries, in seconds (`ipvsadm --set`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the kernel's own names")]
pub struct Timeouts {
    pub tcp: u32,
    pub tcp_fin: u32,
    pub udp: u32,
}

/// IPVS state other than services, as returned to a remote caller.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct IpvsState {
    /// `None` if IPVS is not loaded.
    pub timeouts: Option<Timeouts>,
    pub daemons: Vec<SyncDaemon>,
    /// The first matching connections, if any were requested.
    pub connections: Vec<Connection>,
    /// True if `connections` is truncated.
    pub has_more: bool,
}

/// Selects the connections to list.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum WantedConnections {
    #[default]
    None,
    All,
    /// Connections to one virtual service.
    To {
        protocol: Protocol,
        /// Port 0 matches every port of the address.
        service: SocketAddr,
    },
}

impl WantedConnections {
    pub fn matches(&self, connection: &Connection) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::To { protocol, service } => {
                let [_, to, _] = connection.ends;
                let is_same_service =
                    to.ip() == service.ip() && [0, to.port()].contains(&service.port());
                is_same_service && connection.protocol.eq_ignore_ascii_case(&protocol.to_string())
            }
        }
    }
}

/// A line of `/proc/net/ip_vs_conn`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Connection {
    /// `TCP`, `UDP`, `SCTP`, or `IP` for a persistence template.
    pub protocol: String,
    /// Seconds until the entry expires.
    pub expires_s: u32,
    /// The kernel's name for the state.
    pub state: String,
    /// The client, the virtual service, and the real server.
    pub ends: [SocketAddr; 3],
    /// The persistence engine and its data, if any.
    pub engine: Option<(String, String)>,
}

/// The line is not a connection entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ParseConnectionError;

impl fmt::Display for ParseConnectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not an IPVS connection entry")
    }
}

impl std::str::FromStr for Connection {
    type Err = ParseConnectionError;
    /// Parses `Pro FromIP FPrt ToIP TPrt DestIP DPrt State Expires [PEName PEData]`
    /// (`ip_vs_conn_seq_show`).
    fn from_str(line: &str) -> Result<Self, ParseConnectionError> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [protocol, ip1, port1, ip2, port2, ip3, port3, state, expires, engine @ ..] =
            &fields[..]
        else {
            return Err(ParseConnectionError);
        };
        let ends =
            [(ip1, port1), (ip2, port2), (ip3, port3)].map(|(ip, port)| parse_endpoint(ip, port));
        let [Some(client), Some(service), Some(server)] = ends else {
            return Err(ParseConnectionError);
        };
        Ok(Self {
            protocol: (*protocol).to_owned(),
            expires_s: expires.parse().map_err(|_| ParseConnectionError)?,
            state: (*state).to_owned(),
            ends: [client, service, server],
            engine: engine.first().map(|name| ((*name).to_owned(), engine[1..].join(" "))),
        })
    }
}

/// Parses an address and port from /proc. An IPv4 address is eight hex digits, and a port is four.
pub(super) fn parse_endpoint(ip: &str, port: &str) -> Option<SocketAddr> {
    let ip = match u32::from_str_radix(ip, 16) {
        Ok(bits) if ip.len() == 8 => Ipv4Addr::from_bits(bits).into(),
        _ => ip.trim_matches(['[', ']']).parse().ok()?,
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{ForwardMethod, Scheduler, Weight};

    #[test]
    fn parses_connection_lines() {
        let line = "TCP 0A00000A C5A4 0A000064 0050 0A000015 0050 SYN_RECV         59";
        let read: Connection = line.parse().unwrap();
        assert_eq!(
            read.ends.map(|parse_endpoint| parse_endpoint.to_string()),
            ["10.0.0.10:50596", "10.0.0.100:80", "10.0.0.21:80"]
        );
        assert_eq!((read.state.as_str(), read.expires_s, read.engine), ("SYN_RECV", 59, None));
        let line = "UDP 2001:0db8:0000:0000:0000:0000:0000:0010 13C4 2001:0db8:0000:0000:0000:0000:0000:0100 13C4 2001:0db8:0000:0000:0000:0000:0000:0021 13C4 UDP             299 sip a b";
        let read: Connection = line.parse().unwrap();
        assert_eq!(
            (read.ends[1].to_string().as_str(), read.engine),
            ("[2001:db8::100]:5060", Some(("sip".into(), "a b".into())))
        );
        for other in [
            "",
            "Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData",
            "TCP x 1 y 2 z 3 S 4",
        ] {
            assert_eq!(other.parse::<Connection>(), Err(ParseConnectionError), "{other}");
        }
    }

    #[test]
    fn filters_connections_by_service() {
        let connection: Connection =
            "TCP 0A00000A C5A4 0A000064 0050 0A000015 0050 ESTABLISHED 59".parse().unwrap();
        let to = |protocol, service: &str| WantedConnections::To {
            protocol,
            service: service.parse().unwrap(),
        };
        for (wanted, expected) in [
            (WantedConnections::All, true),
            (WantedConnections::None, false),
            (to(Protocol::Tcp, "10.0.0.100:80"), true),
            (to(Protocol::Tcp, "10.0.0.100:0"), true),
            (to(Protocol::Tcp, "10.0.0.100:443"), false),
            (to(Protocol::Tcp, "10.0.0.21:80"), false),
            (to(Protocol::Udp, "10.0.0.100:80"), false),
        ] {
            assert_eq!(wanted.matches(&connection), expected, "{wanted:?}");
        }
    }

    /// A TCP service with a connection total. Each server is its last address byte, its active
    /// connections and its total.
    fn service(address: &str, connections: u64, servers: &[(u8, u32, u64)]) -> ListedService {
        let address: IpAddr = address.parse().unwrap();
        let counted = |connections| Counters {
            connections,
            in_bytes_per_s: connections * 100,
            ..Counters::default()
        };
        let dests = servers.iter().map(|(server, active, connections)| ListedDest {
            key: DestKey { address: [10, 0, 0, *server].into(), port: 80 },
            dest: Dest::plain(Weight(1), ForwardMethod::Dr),
            active: *active,
            inactive: 1,
            persistent: 0,
            counters: counted(*connections),
        });
        ListedService {
            key: ServiceKey::Address { protocol: Protocol::Tcp, address, port: 80 },
            options: ServiceOptions::plain(&Scheduler::Wlc, Family::from_address(&address)),
            counters: counted(connections),
            dests: dests.collect(),
        }
    }

    fn table(services: Vec<ListedService>) -> Listing {
        Listing { version: 0x0001_0201, table_size: 4096, services, counters_frozen: false }
    }

    #[test]
    fn merge_sums_counters_across_directors() {
        let dns = ServiceKey::Address {
            protocol: Protocol::Udp,
            address: [10, 0, 0, 100].into(),
            port: 53,
        };
        let dns = ListedService { key: dns, ..service("10.0.0.100", 1, &[]) };
        let one = table(vec![service("10.0.0.100", 7, &[(21, 2, 3), (23, 1, 4)]), dns.clone()]);
        let other = table(vec![
            service("10.0.0.100", 5, &[(21, 10, 2), (22, 3, 3)]),
            service("2001:db8::100", 9, &[]),
        ]);
        let mut sum = service("10.0.0.100", 12, &[(21, 12, 5), (22, 3, 3), (23, 1, 4)]);
        sum.dests[0].inactive = 2;
        let all = table(vec![sum, dns, service("2001:db8::100", 9, &[])]);
        assert_eq!(
            Listing::merge([one.clone(), other.clone()]),
            Some(all.clone()),
            "ipvsadm lists IPv4 before IPv6"
        );
        assert_eq!(Listing::merge([other.clone(), one.clone()]), Some(all.clone()));
        let frozen = Listing { counters_frozen: true, ..one };
        assert_eq!(Listing::merge([other, frozen]), Some(Listing { counters_frozen: true, ..all }));
        assert_eq!(Listing::merge([]), None);
    }
}
