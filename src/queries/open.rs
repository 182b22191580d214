//! Counts a director's open connections per VIP group, with a fixed-size sample from which their
//! overlap with another director's can be estimated.
//!
//! Counts alone would not do: the other director also has entries for closed connections, which
//! would hide the missing ones.

use lvs_kernel::{Connection, SyncedConnection};
use lvs_model::{NodeName, VipGroup, VipName, state::ClusterState, verdict::stable_hash};
use lvs_reconcile::group_entries::SourceNatPaths;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The total sample size across all groups.
const SAMPLE_SIZE: usize = 8192;
/// The minimum sample size per group.
const MIN_SAMPLE_SIZE: usize = 64;
/// Prefixes of the TCP and SCTP handshake states (`net/netfilter/ipvs/ip_vs_proto_tcp.c`,
/// `ip_vs_proto_sctp.c`).
const OPENING: [&str; 4] = ["SYN", "INIT", "COOKIE", "C-"];

/// A director's connections to one VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct OpenConnections {
    /// The number of established connections.
    pub open: u64,
    /// Connections in their handshake, which the kernel does not sync yet.
    pub opening: u64,
    /// The lowest hashes of the established connections.
    sample: BTreeSet<u64>,
}

impl OpenConnections {
    /// Whether the sample lacks some connections, so that a comparison is an estimate.
    pub fn is_sampled(&self) -> bool {
        count(self.sample.len()) != self.open
    }

    /// The number of these established connections that `other` has too. Estimated if the samples
    /// are partial; `None` if their ranges do not overlap.
    pub fn known_by(&self, other: &Self) -> Option<u64> {
        if self.open == 0 {
            return Some(0);
        }
        // A partial sample says nothing about hashes above its last.
        let last = if other.is_sampled() { *other.sample.last()? } else { u64::MAX };
        let compared = self.sample.range(..=last);
        let known = compared.clone().filter(|number| other.sample.contains(*number)).count();
        (self.open * count(known)).checked_div(count(compared.count()))
    }
}

/// Accumulates the connection counts of VIP groups.
#[derive(Clone, Debug)]
pub struct OpenCount {
    group_of: BTreeMap<IpAddr, VipName>,
    groups: BTreeMap<VipName, OpenConnections>,
    /// The sample size per group.
    sample_size: usize,
    me: NodeName,
    source_nat: SourceNatPaths,
}

impl OpenCount {
    pub fn new(state: &ClusterState, me: NodeName) -> Self {
        let vips = &state.rules.vips;
        let addresses = |group: &VipGroup| {
            group.addresses.iter().map(|address| (*address, group.name.clone())).collect::<Vec<_>>()
        };
        Self {
            group_of: vips.values().flat_map(addresses).collect(),
            groups: vips.keys().map(|group| (group.clone(), OpenConnections::default())).collect(),
            sample_size: (SAMPLE_SIZE / vips.len().max(1)).max(MIN_SAMPLE_SIZE),
            me,
            source_nat: SourceNatPaths::new(state, &vips.keys().cloned().collect()),
        }
    }

    /// Counts one connection.
    pub fn add(&mut self, connection: &Connection) {
        let Connection { protocol, state, ends: [client, service, server], .. } = connection;
        let group = self.group_of.get(&service.ip()).and_then(|group| self.groups.get_mut(group));
        // An entry without a client port is a persistence template.
        let Some(group) = group.filter(|_| client.port() != 0) else { return };
        if state == "ESTABLISHED" {
            group.open += 1;
            // With source NAT the director is an end of the connection, so another director's entry
            // must not match.
            let is_bound =
                SyncedConnection::key_of_listed(connection).is_some_and(|(protocol, ..)| {
                    self.source_nat.contains(protocol, *service, server.ip())
                });
            let via = if is_bound { self.me.as_str() } else { "" };
            let ends = format!("{protocol} {client} {service}{via}");
            group.sample.insert(stable_hash(ends.as_bytes()));
            if group.sample.len() > self.sample_size {
                group.sample.pop_last();
            }
        } else if OPENING.iter().any(|begin| state.starts_with(begin)) {
            group.opening += 1;
        }
    }

    pub fn into_groups(self) -> BTreeMap<VipName, OpenConnections> {
        self.groups
    }
}

fn count(of: usize) -> u64 {
    u64::try_from(of).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        ForwardMethod,
        state::fixture::{cluster, name, server_of},
    };

    /// Counts connections from these client ports to the VIP group `front` at 192.0.2.100.
    fn counted(ports: impl IntoIterator<Item = u16>, state: &str) -> OpenConnections {
        let mut count = OpenCount::new(&cluster(), name("d1"));
        for port in ports {
            for service in ["C0000264", "C0000265"] {
                let line =
                    format!("TCP 0A000009 {port:04X} {service} 0050 0A000015 0050 {state} 900");
                count.add(&line.parse().unwrap());
            }
        }
        count.into_groups().remove(&name("front")).unwrap()
    }

    #[test]
    fn small_tables_are_compared_exactly() {
        let here = counted(1000..1820, "ESTABLISHED");
        assert_eq!((here.open, here.opening), (820, 0), "connections to another VIP are ignored");
        assert_eq!(
            here.known_by(&counted((900..1500).chain(1502..1900), "ESTABLISHED")),
            Some(818)
        );
        assert_eq!(here.known_by(&OpenConnections::default()), Some(0));
        assert_eq!(OpenConnections::default().known_by(&here), Some(0));
    }

    #[test]
    fn source_nat_connections_are_never_known_elsewhere() {
        let mut state = cluster();
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
        let [here, there] = ["d1", "d2"].map(|director| {
            let mut count = OpenCount::new(&state, name(director));
            for (port, server) in [(1000, "C0000215"), (1001, "C0000216"), (1002, "C0000216")] {
                let line =
                    format!("TCP 0A000009 {port:04X} C0000264 0050 {server} 0050 ESTABLISHED 900");
                count.add(&line.parse().unwrap());
            }
            count.into_groups().remove(&name("front")).unwrap()
        });
        assert_eq!((here.open, here.known_by(&there)), (3, Some(1)));
    }

    #[test]
    fn large_tables_are_estimated_from_samples() {
        let here = counted(1000..41_000, "ESTABLISHED");
        assert_eq!((here.open, here.sample.len()), (40_000, SAMPLE_SIZE));
        assert_eq!(here.known_by(&here), Some(40_000));
        let half = here.known_by(&counted(21_000..61_000, "ESTABLISHED")).unwrap();
        assert!((18_000..22_000).contains(&half), "{half}");
    }

    #[test]
    fn handshakes_count_separately_and_closed_do_not() {
        let counts = |state| {
            let counted = counted([1000, 1001, 0], state);
            (counted.open, counted.opening)
        };
        assert_eq!(
            ["SYN_RECV", "C-ECHOED", "FIN_WAIT", "ESTABLISHED"].map(counts),
            [(0, 2), (0, 2), (0, 0), (2, 0)]
        );
    }
}
