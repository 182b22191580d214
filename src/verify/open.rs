//! The open connections of VIP groups, as a director counts them for others: with a sample, by which one can tell how many of them another director knows. So the
//! answer is short, however long IPVS's table is. Pure.

use crate::{
    kernel::listing::Connection,
    model::{VipGroup, VipName},
    verdict::stable_hash,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// So many connections are in the samples of all groups together,
const SAMPLED: usize = 8192;
/// and so many of each at least.
const LEAST_SAMPLED: usize = 64;
/// What the names of states begin with in which a connection of TCP or SCTP is being opened (`net/netfilter/ipvs/ip_vs_proto_tcp.c`, `ip_vs_proto_sctp.c`).
const OPENING: [&str; 4] = ["SYN", "INIT", "COOKIE", "C-"];

/// What a director has of the connections to one VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct OpenConnections {
    /// So many are established.
    pub open: u64,
    /// Connections in their handshake, which the kernel does not sync yet.
    pub opening: u64,
    /// Numbers that stand for those that are established; of many, those with the lowest numbers.
    sample: BTreeSet<u64>,
}

impl OpenConnections {
    /// How many of those that are established another director knows. Where they are many, it is worked out from the samples; `None`: these have nothing in common.
    pub fn known_by(&self, other: &Self) -> Option<u64> {
        if self.open == 0 {
            return Some(0);
        }
        // Above the last number of a sample that is not whole, that director may know more than it says.
        let last = if count(other.sample.len()) == other.open { u64::MAX } else { *other.sample.last()? };
        let compared = self.sample.range(..=last);
        let known = compared.clone().filter(|number| other.sample.contains(*number)).count();
        (self.open * count(known)).checked_div(count(compared.count()))
    }
}

/// Counts the connections to VIP groups, one after the other.
#[derive(Clone, Debug)]
pub struct OpenCount {
    group_of: BTreeMap<IpAddr, VipName>,
    groups: BTreeMap<VipName, OpenConnections>,
    /// So many are in the sample of a group.
    sampled: usize,
}

impl OpenCount {
    /// None has been counted yet.
    pub fn of(vips: &BTreeMap<VipName, VipGroup>) -> Self {
        let addresses =
            |group: &VipGroup| group.addresses.iter().map(|address| (*address, group.name.clone())).collect::<Vec<_>>();
        Self {
            group_of: vips.values().flat_map(addresses).collect(),
            groups: vips.keys().map(|group| (group.clone(), OpenConnections::default())).collect(),
            sampled: (SAMPLED / vips.len().max(1)).max(LEAST_SAMPLED),
        }
    }

    /// The next one.
    pub fn take(&mut self, connection: &Connection) {
        let Connection { protocol, state, ends: [client, service, _], .. } = connection;
        let group = self.group_of.get(&service.ip()).and_then(|group| self.groups.get_mut(group));
        // An entry without a client's port says where a client's next connections go.
        let Some(group) = group.filter(|_| client.port() != 0) else { return };
        if state == "ESTABLISHED" {
            group.open += 1;
            group.sample.insert(stable_hash(format!("{protocol} {client} {service}").as_bytes()));
            if group.sample.len() > self.sampled {
                group.sample.pop_last();
            }
        } else if OPENING.iter().any(|begin| state.starts_with(begin)) {
            group.opening += 1;
        }
    }

    /// All that were counted.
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
    use crate::rules::fixture::{name, vip};

    /// Connections with these ports of one client, through the VIP group `web` at 192.0.2.100.
    fn counted(ports: impl IntoIterator<Item = u16>, state: &str) -> OpenConnections {
        let mut count = OpenCount::of(&[(name("web"), vip("web", 100))].into());
        for port in ports {
            for service in ["C0000264", "C0000265"] {
                let line = format!("TCP 0A000009 {port:04X} {service} 0050 0A000015 0050 {state} 900");
                count.take(&line.parse().unwrap());
            }
        }
        count.into_groups().remove(&name("web")).unwrap()
    }

    #[test]
    fn few_connections_are_compared_one_by_one_and_what_only_the_other_has_does_not_count() {
        let here = counted(1000..1820, "ESTABLISHED");
        assert_eq!((here.open, here.opening), (820, 0), "those of another VIP are left out");
        assert_eq!(here.known_by(&counted((900..1500).chain(1502..1900), "ESTABLISHED")), Some(818));
        assert_eq!(here.known_by(&OpenConnections::default()), Some(0));
        assert_eq!(OpenConnections::default().known_by(&here), Some(0));
    }

    #[test]
    fn of_many_connections_it_is_worked_out_from_a_sample() {
        let here = counted(1000..41_000, "ESTABLISHED");
        assert_eq!((here.open, here.sample.len()), (40_000, SAMPLED));
        assert_eq!(here.known_by(&here), Some(40_000));
        let half = here.known_by(&counted(21_000..61_000, "ESTABLISHED")).unwrap();
        assert!((18_000..22_000).contains(&half), "{half}");
    }

    #[test]
    fn what_is_being_opened_is_counted_apart_and_what_has_ended_is_not() {
        let counts = |state| {
            let counted = counted([1000, 1001, 0], state);
            (counted.open, counted.opening)
        };
        assert_eq!(["SYN_RECV", "C-ECHOED", "FIN_WAIT", "ESTABLISHED"].map(counts), [(0, 2), (0, 2), (0, 0), (2, 0)]);
    }
}
