//! Encodes connections as IPVS sync entries, version 1 (`net/netfilter/ipvs/ip_vs_sync.c`). No
//! I/O.

use super::listing::Connection;
use crate::{
    family::Family,
    state::{DestKey, Forward, IpvsService, ServiceKey},
};
use lvs_base::clock::BootInstant;
use lvs_model::Protocol;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

/// The size of a connection without its addresses.
pub(super) const CONNECTION_BYTES: usize = 24;
/// `IP_VS_CONN_F_NOOUTPUT`: responses bypass the director.
const FLAG_NO_OUTPUT: u32 = 0x80;
/// `IP_VS_CONN_F_INACTIVE`
pub(super) const FLAG_INACTIVE: u32 = 0x100;
/// `IP_VS_CONN_F_TEMPLATE`: a persistence template.
pub(super) const FLAG_TEMPLATE: u32 = 0x1000;

/// `ip_vs_check_template` gives this server port to a template whose server is unavailable.
const INVALID_PORT: u16 = 0xffff;

/// `IP_VS_TCP_S_FIN_WAIT`, and the kernel's default timeout in that state.
const TCP_FIN_WAIT: u16 = 4;
const FIN_WAIT_TIMEOUT_S: u32 = 120;

/// The long-lived states, with the kernel's names and numbers. A connection in any other state soon
/// ends, or enters one of these and is then synced by the kernel.
const STATES: [(Protocol, &str, u16); 5] = [
    (Protocol::Tcp, "ESTABLISHED", 1),
    (Protocol::Tcp, "FIN_WAIT", TCP_FIN_WAIT),
    (Protocol::Tcp, "CLOSE_WAIT", 7),
    (Protocol::Udp, "UDP", 0),
    (Protocol::Sctp, "ESTABLISHED", 8),
];

/// The states of a handshake. The kernel does not sync them, but a VIP may move in the middle of
/// one.
const HANDSHAKE_STATES: [(Protocol, &str, u16); 7] = [
    (Protocol::Tcp, "SYN_RECV", 3),
    (Protocol::Sctp, "INIT1", 1),
    (Protocol::Sctp, "INIT", 2),
    (Protocol::Sctp, "C-SENT", 3),
    (Protocol::Sctp, "C-REPLIED", 4),
    (Protocol::Sctp, "COOKIE", 6),
    (Protocol::Sctp, "C-ECHOED", 7),
];

/// The virtual address under which the kernel keeps the templates of a service by firewall mark.
pub fn mark_address(mark: u32, family: Family) -> IpAddr {
    match family {
        Family::V4 => Ipv4Addr::from_bits(mark).into(),
        Family::V6 => Ipv6Addr::from_bits(u128::from(mark) << 96).into(),
    }
}

/// The part of a sync message that the kernel's list lacks, and that the receiver's tables supply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SyncRoute {
    /// The destination's forwarding method.
    pub forward: Forward,
    /// The service's firewall mark, or 0.
    pub mark: u32,
}

/// The reason for importing connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ImportMode {
    /// Sync has missed some. Existing entries stay.
    Resync,
    /// The sender still forwards for these virtual addresses, so its entries replace those here.
    /// Starts the private daemon if no other runs.
    BeforeMove(BTreeSet<IpAddr>),
    /// This director already forwards, so its entries stay unless they are
    /// [superseded](SyncedConnection::supersedes). Also starts the private daemon.
    AfterMove {
        /// Later, the entry here may be the newer one: its client has had time to reuse the port
        /// and to close its own half.
        replaces_until: BootInstant,
    },
    /// The connections have ended, so they replace the entries here. Also starts the private daemon.
    Closed,
}

/// A connection entry, as sent to another director.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SyncedConnection {
    /// TCP stands in for the template of a mark service, which has no protocol.
    pub protocol: Protocol,
    /// The client, the virtual service and the real server. A template has client port 0.
    pub ends: [SocketAddr; 3],
    /// The kernel's state number.
    pub state: u16,
    pub is_active: bool,
    /// Seconds until the entry expires.
    pub expires_s: u32,
}

impl SyncedConnection {
    /// Returns `None` if the entry is not worth syncing or cannot be synced. The list omits part of
    /// a persistence engine's data.
    pub fn from_listed(connection: &Connection) -> Option<Self> {
        let Connection { expires_s, state, ends, engine, .. } = connection;
        let (protocol, ..) = Self::key_of_listed(connection)?;
        let is_template = ends[0].port() == 0;
        let state =
            match STATES.iter().chain(&HANDSHAKE_STATES).find(|(known_protocol, name, _)| {
                (*known_protocol, *name) == (protocol, state.as_str())
            }) {
                // A sync message has one family for all three addresses.
                _ if engine.is_some() || ends[0].is_ipv4() != ends[2].is_ipv4() => return None,
                _ if is_template => u16::from(state == "ASSURED"),
                Some((_, _, number)) => *number,
                None => return None,
            };
        let is_active =
            !is_template && protocol != Protocol::Udp && connection.state == "ESTABLISHED";
        Some(Self { protocol, ends: *ends, state, is_active, expires_s: *expires_s })
    }

    /// The message that makes a listed entry expire in a second, whatever its state.
    pub fn expiring(connection: &Connection) -> Option<Self> {
        let protocol = Self::key_of_listed(connection)?.0;
        let ends = connection.ends;
        let is_expressible = connection.engine.is_none() && ends[0].is_ipv4() == ends[2].is_ipv4();
        is_expressible.then_some(Self { protocol, ends, state: 0, is_active: false, expires_s: 1 })
    }

    /// This connection as if the client had closed it. It no longer counts as active. No packet
    /// undoes that, so a connection that is still in use ends at its first pause of two minutes.
    #[must_use]
    pub fn closed(self) -> Self {
        let state = if self.protocol == Protocol::Tcp { TCP_FIN_WAIT } else { self.state };
        Self { state, is_active: false, expires_s: self.expires_s.min(FIN_WAIT_TIMEOUT_S), ..self }
    }

    /// Returns true if the handshake is incomplete.
    pub fn is_opening(&self) -> bool {
        !self.is_template()
            && HANDSHAKE_STATES
                .iter()
                .any(|(protocol, _, state)| (*protocol, *state) == (self.protocol, self.state))
    }

    /// Returns true if one end has closed the connection.
    pub fn is_closing(&self) -> bool {
        !self.is_open() && !self.is_opening()
    }

    /// Returns true for an established connection, a UDP flow or a template.
    pub fn is_open(&self) -> bool {
        self.is_active || self.protocol == Protocol::Udp || self.is_template()
    }

    /// Returns true if `listed`, which has the same key, is left from an earlier TCP connection to
    /// another server. Its client has reused the port.
    pub fn supersedes(&self, listed: &Connection) -> bool {
        self.protocol == Protocol::Tcp
            && !self.is_template()
            && !self.is_closing()
            && self.ends[2] != listed.ends[2]
            && !matches!(listed.state.as_str(), "ESTABLISHED" | "SYN_RECV")
    }

    /// Protocol, client and service, which identify the entry.
    pub fn key(&self) -> (Protocol, SocketAddr, SocketAddr) {
        (self.protocol, self.ends[0], self.ends[1])
    }

    /// The [`key`](Self::key) of a listed entry, even one that is not worth syncing. `None` for
    /// other protocols, and for an invalidated template, which stays listed beside its replacement.
    pub fn key_of_listed(connection: &Connection) -> Option<(Protocol, SocketAddr, SocketAddr)> {
        let [client, service, server] = connection.ends;
        let is_invalidated = client.port() == 0 && server.port() == INVALID_PORT;
        (!is_invalidated).then_some((parse_protocol(&connection.protocol)?, client, service))
    }

    /// Returns true for a persistence template.
    pub fn is_template(&self) -> bool {
        self.ends[0].port() == 0
    }

    /// The route by which these tables would forward the connection, and the service's persistence
    /// timeout. `None` if the service or server is missing.
    ///
    /// The kernel lists no marks, so a connection goes to the first mark service that has its
    /// server.
    pub fn route_in(&self, tables: &BTreeMap<ServiceKey, IpvsService>) -> Option<(SyncRoute, u32)> {
        let [_, service, server] = self.ends;
        let through = |IpvsService { options, dests }: &IpvsService, mark| {
            let at_port = |port| dests.get(&DestKey { address: server.ip(), port });
            Some((
                SyncRoute { forward: at_port(server.port()).or_else(|| at_port(0))?.forward, mark },
                options.timeout_s,
            ))
        };
        let service_at = |port| {
            tables.get(&ServiceKey::Address {
                protocol: self.protocol,
                address: service.ip(),
                port,
            })
        };
        if let Some(found) = service_at(service.port()).or_else(|| service_at(0)) {
            return through(found, 0);
        }
        tables.range(ServiceKey::Mark { mark: 0, family: Family::V4 }..).find_map(|(key, found)| {
            let ServiceKey::Mark { mark, family } = *key else { return None };
            let fits = if self.is_template() {
                mark_address(mark, family) == service.ip()
            } else {
                family == Family::from_address(&service.ip())
            };
            fits.then(|| through(found, mark))?
        })
    }

    fn is_ipv6(&self) -> bool {
        self.ends[0].is_ipv6()
    }

    fn length(&self) -> usize {
        CONNECTION_BYTES + if self.is_ipv6() { 3 * 16 } else { 3 * 4 }
    }

    /// `struct ip_vs_sync_v4` or `ip_vs_sync_v6`.
    fn write(&self, SyncRoute { forward, mark }: SyncRoute, message: &mut Vec<u8>) {
        let protocol = match self.protocol {
            _ if self.is_template() && mark != 0 => 0,
            Protocol::Tcp => 6,
            Protocol::Udp => 17,
            Protocol::Sctp => 132,
        };
        let flags = [
            forward.number() & 7,
            if forward == Forward::Masquerade { 0 } else { FLAG_NO_OUTPUT },
            if self.is_active { 0 } else { FLAG_INACTIVE },
            if self.is_template() { FLAG_TEMPLATE } else { 0 },
        ];
        let length = u16::try_from(self.length()).expect("72 bytes at most");
        message.extend([u8::from(self.is_ipv6()), protocol]);
        message.extend(length.to_be_bytes());
        message.extend(flags.into_iter().sum::<u32>().to_be_bytes());
        message.extend(self.state.to_be_bytes());
        message.extend(self.ends.iter().flat_map(|end| end.port().to_be_bytes()));
        message.extend(mark.to_be_bytes());
        message.extend(self.expires_s.to_be_bytes());
        for end in self.ends {
            match end.ip() {
                IpAddr::V4(address) => message.extend(address.octets()),
                IpAddr::V6(address) => message.extend(address.octets()),
            }
        }
    }
}

/// Parses the kernel's protocol name.
fn parse_protocol(name: &str) -> Option<Protocol> {
    match name {
        "TCP" | "IP" => Some(Protocol::Tcp),
        "UDP" => Some(Protocol::Udp),
        "SCTP" => Some(Protocol::Sctp),
        _ => None,
    }
}

/// Encodes the connections as a sequence of [entries](super::sync_entry::SyncEntry).
pub fn encode(connections: &[(SyncedConnection, SyncRoute)]) -> Vec<u8> {
    let mut entries = Vec::new();
    connections.iter().for_each(|(connection, route)| connection.write(*route, &mut entries));
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ipvs::{sync_entry, sync_entry::SyncEntry};

    fn messages(id: u8, max_bytes: usize, all: &[(SyncedConnection, SyncRoute)]) -> Vec<Vec<u8>> {
        sync_entry::messages(id, max_bytes, &SyncEntry::all(&encode(all)).collect::<Vec<_>>())
    }
    use crate::{Dest, Family, ServiceOptions};
    use lvs_model::{ForwardMethod, Scheduler, Weight};

    /// The UDP payload that Linux 7.3 sends for the connections in `LISTED`.
    const MESSAGE: &str = "\
        00070098030100000006002400001183000000000050005000000000000001680a0000090a0000640a000015000600240000008300010fa000500050\
        00000000000003840a0000090a0000640a000015011100480000018300000fa100350035000000000000012c20010db8000000000000000000000009\
        20010db800000000000000000000010020010db8000000000000000000000021";
    /// `/proc/net/ip_vs_conn`
    const LISTED: [&str; 3] = [
        "TCP 0A000009 0000 0A000064 0050 0A000015 0050 NONE          360",
        "TCP 0A000009 0FA0 0A000064 0050 0A000015 0050 ESTABLISHED     900",
        "UDP 2001:0db8:0000:0000:0000:0000:0000:0009 0FA1 2001:0db8:0000:0000:0000:0000:0000:0100 0035 2001:0db8:0000:0000:0000:0000:0000:0021 0035 UDP             300",
    ];

    const DIRECT: SyncRoute = SyncRoute { forward: Forward::Direct, mark: 0 };

    fn synced(line: &str) -> Option<SyncedConnection> {
        SyncedConnection::from_listed(&line.parse().unwrap())
    }

    #[test]
    fn encoding_matches_the_kernel() {
        let connections = LISTED.map(|line| (synced(line).unwrap(), DIRECT));
        let [message] = &messages(7, 1472, &connections)[..] else {
            panic!("more than one message")
        };
        let hex: String = message.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, MESSAGE);
    }

    #[test]
    fn messages_respect_the_size_limit() {
        let connections = vec![(synced(LISTED[1]).unwrap(), DIRECT); 1000];
        for (max_bytes, count) in [(1472, 25), (65487, 4)] {
            let messages = messages(1, max_bytes, &connections);
            assert!(messages.iter().all(|message| message.len() <= max_bytes));
            assert_eq!(
                (
                    messages.len(),
                    messages.iter().map(|message| usize::from(message[4])).sum::<usize>()
                ),
                (count, 1000)
            );
        }
    }

    #[test]
    fn closed_connections_are_not_synced() {
        let tcp = |state: &str| {
            synced(&format!("TCP 0A000009 0FA0 0A000064 0050 0A000015 0050 {state} 60"))
        };
        assert_eq!(["TIME_WAIT", "CLOSE"].map(tcp), [None, None]);
        assert_eq!(
            ["SYN_RECV", "FIN_WAIT"].map(|state| tcp(state).unwrap().is_opening()),
            [true, false]
        );
        let closed = LISTED[1].replace("ESTABLISHED", "CLOSE").parse().unwrap();
        let key = SyncedConnection::key_of_listed(&closed);
        assert_eq!(key, synced(LISTED[1]).map(|connection| connection.key()), "it still has a key");
        assert_eq!(
            tcp("CLOSE_WAIT").map(|connection| (connection.state, connection.is_active)),
            Some((7, false))
        );
        assert_eq!(
            tcp("ESTABLISHED").map(|connection| (connection.state, connection.is_active)),
            Some((1, true))
        );
    }

    #[test]
    fn route_needs_a_matching_service_and_server() {
        let connection = synced(LISTED[1]).unwrap();
        let options =
            ServiceOptions { timeout_s: 360, ..ServiceOptions::plain(&Scheduler::Wlc, Family::V4) };
        let with = |service_port, dest_port| {
            let dest = DestKey { address: [10, 0, 0, 21].into(), port: dest_port };
            let dests = [(dest, Dest::plain(Weight(1), ForwardMethod::Dr))].into();
            let key = ServiceKey::Address {
                protocol: Protocol::Tcp,
                address: [10, 0, 0, 100].into(),
                port: service_port,
            };
            connection.route_in(&[(key, IpvsService { options: options.clone(), dests })].into())
        };
        assert_eq!(
            [with(80, 80), with(0, 0), with(80, 81), with(81, 80)],
            [Some((DIRECT, 360)), Some((DIRECT, 360)), None, None]
        );
    }

    #[test]
    fn entries_of_a_marked_service_get_its_mark() {
        let service = || {
            let dest = (
                DestKey { address: [10, 0, 0, 21].into(), port: 0 },
                Dest::plain(Weight(1), ForwardMethod::Dr),
            );
            IpvsService {
                options: ServiceOptions::plain(&Scheduler::Rr, Family::V4),
                dests: [dest].into(),
            }
        };
        let tables =
            [7, 9].map(|mark| (ServiceKey::Mark { mark, family: Family::V4 }, service())).into();
        let template = synced("IP 0A000009 0000 00000009 0000 0A000015 0000 ASSURED 300").unwrap();
        let route = |connection: &SyncedConnection| connection.route_in(&tables).unwrap().0;
        assert_eq!([route(&synced(LISTED[1]).unwrap()).mark, route(&template).mark], [7, 9]);
        let message = messages(1, 1472, &[(template.clone(), route(&template))]).remove(0);
        assert_eq!((message[9], &message[24..28]), (0, &[0, 0, 0, 9][..]), "protocol and mark");
    }

    #[test]
    fn invalidated_template_is_left_out() {
        assert_eq!(synced("TCP 0A000009 0000 0A000064 0050 0A000015 FFFF ASSURED 300"), None);
    }

    #[test]
    fn server_of_another_family_is_left_out() {
        assert_eq!(
            synced(
                "TCP 0A000009 0FA0 0A000064 0050 2001:0db8:0000:0000:0000:0000:0000:0021 \
                 0050 ESTABLISHED 900"
            ),
            None
        );
    }
}
