//! Interprets a sample of IPVS's connection table: who is a client, how far it got, and when. Pure.

use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_health::path_probe::SOURCE_PORT;
use lvs_kernel::Connection;
use lvs_model::{Protocol, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// The addresses that probes may come from.
#[derive(Clone, Debug, Default)]
pub struct Members(BTreeSet<IpAddr>);

impl Members {
    pub fn collect(state: &ClusterState, view: &ClusterView) -> Self {
        let networks = view.nodes.values().filter_map(|peer| peer.network.as_ref());
        let others = networks.flat_map(|network| network.addresses.iter().copied());
        Self(state.nodes.values().map(|node| node.addr.ip()).chain(others).collect())
    }

    /// Whether a connection from this source is a real client's. A member's may be a probe, which
    /// can pass where clients fail. Probers of 0.6.0 also send from unused addresses, by one port.
    fn is_client(&self, source: SocketAddr) -> bool {
        !self.0.contains(&source.ip()) && source.port() != SOURCE_PORT
    }
}

impl<const N: usize> From<[IpAddr; N]> for Members {
    fn from(addresses: [IpAddr; N]) -> Self {
        Self(addresses.into())
    }
}

/// How far a connection has got (net/netfilter/ipvs/ip_vs_proto_tcp.c and _sctp.c).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Progress {
    HalfOpen,
    /// It is open, or was closed in order.
    Completed,
    Reset,
}

/// One TCP connection or SCTP association. UDP has no handshake, so its entries prove nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionEntry {
    pub client: SocketAddr,
    /// The VIP and port.
    pub service: SocketAddr,
    pub server: SocketAddr,
    pub protocol: Protocol,
    /// The first sample that had it. `None` if it may be older than the sample before that one, or
    /// if another director has sent it by connection sync.
    pub appeared_at: Option<BootInstant>,
    pub(super) expires_s: u32,
    is_synced: bool,
    progress: Progress,
}

impl ConnectionEntry {
    fn new(connection: &Connection, is_synced: bool) -> Option<Self> {
        let protocol = match connection.protocol.as_str() {
            "TCP" => Protocol::Tcp,
            "SCTP" => Protocol::Sctp,
            _ => return None,
        };
        let progress = match connection.state.as_str() {
            "ESTABLISHED" | "FIN_WAIT" | "CLOSE_WAIT" | "LAST_ACK" | "TIME_WAIT" => {
                Progress::Completed
            }
            other if other.starts_with("SHUTDOWN") => Progress::Completed,
            "CLOSE" => Progress::Reset,
            _ => Progress::HalfOpen,
        };
        let [client, service, server] = connection.ends;
        // A persistence template has no client port.
        (client.port() != 0).then_some(Self {
            client,
            service,
            server,
            protocol,
            appeared_at: None,
            expires_s: connection.expires_s,
            is_synced,
            progress,
        })
    }

    /// Whether it got past the handshake. Proxies and many TLS clients end by a reset.
    pub(super) fn is_completed(&self) -> bool {
        self.progress != Progress::HalfOpen
    }

    /// With NAT, the reset may also be a server's refusal.
    pub fn is_reset(&self) -> bool {
        self.progress == Progress::Reset
    }
}

/// The start of IPVS's connection table.
#[derive(Clone, Debug, Default)]
pub struct ConnectionSample {
    pub at: BootInstant,
    pub entries: Vec<ConnectionEntry>,
    /// There may be more entries than the sample has.
    pub is_partial: bool,
}

impl ConnectionSample {
    /// Takes the kernel's entries, each with whether it was synced.
    pub(super) fn new(listed: Vec<(Connection, bool)>, at: BootInstant) -> Self {
        let mut entries = Vec::new();
        for (connection, is_synced) in &listed {
            entries.extend(ConnectionEntry::new(connection, *is_synced));
        }
        Self { at, entries, is_partial: false }
    }

    /// The entries of real clients.
    pub fn clients(&self, members: &Members) -> impl Iterator<Item = &ConnectionEntry> {
        self.entries.iter().filter(|entry| members.is_client(entry.client))
    }
}

/// Dates entries by comparing each sample with the one before. The table itself shows only the time
/// of the last packet, so an old connection would look like a new one.
#[derive(Debug, Default)]
pub struct TableHistory {
    known: BTreeMap<(SocketAddr, SocketAddr), Option<BootInstant>>,
    /// The previous sample covered this many positions. An entry further on may have been beyond
    /// its end.
    covered: usize,
}

impl TableHistory {
    /// Sets `appeared_at` of all entries.
    pub fn date(&mut self, mut sample: ConnectionSample) -> ConnectionSample {
        let previous = std::mem::take(&mut self.known);
        for (position, entry) in sample.entries.iter_mut().enumerate() {
            let key = (entry.client, entry.service);
            let if_new = (position < self.covered && !entry.is_synced).then_some(sample.at);
            entry.appeared_at = previous.get(&key).copied().unwrap_or(if_new);
            self.known.insert(key, entry.appeared_at);
        }
        // Entries move forward as others expire.
        self.covered = if sample.is_partial { sample.entries.len() / 2 } else { usize::MAX };
        sample
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Table, connection};

    #[test]
    fn only_local_entries_within_the_previous_sample_are_new() {
        let open = |port| connection(10, port, "ESTABLISHED");
        let new_ports = |is_partial, before: &[u16]| {
            let mut history = TableHistory::default();
            let listed = before.iter().map(|port| (open(*port), false)).collect();
            let first = ConnectionSample::new(listed, BootInstant::default());
            history.date(ConnectionSample { is_partial, ..first });
            let listed = [1, 2, 3, 4].map(|port| (open(port), port == 4)).into();
            let mut entries =
                history.date(ConnectionSample::new(listed, BootInstant::default())).entries;
            entries.retain(|entry| entry.appeared_at.is_some());
            Vec::from_iter(entries.iter().map(|entry| entry.client.port()))
        };
        assert_eq!(new_ports(false, &[2, 9]), [1, 3]);
        assert_eq!(new_ports(true, &[2, 9]), [1]);
        assert_eq!(new_ports(true, &[]), [0; 0], "the table could not be read");
    }

    #[test]
    fn templates_and_probes_are_no_clients() {
        let mut table = Table::default();
        table.connections.extend([0, SOURCE_PORT].map(|port| connection(10, port, "CLOSE")));
        let sample = table.second("m");
        assert_eq!(sample.clients(&Table::members()).count(), 0);
    }
}
