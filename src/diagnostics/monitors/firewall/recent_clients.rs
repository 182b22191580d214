//! Remembers who has lately used each VIP and port, or tried to. Pure.

use crate::clients::{Attempt, Fate};
use lvs_base::clock::BootInstant;
use lvs_health::path_probe::Opening;
use lvs_model::Protocol;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The addresses that are kept for each port.
const MAX_CLIENTS: usize = 16;
/// Bounds the traces for a service on all ports.
const MAX_PORTS: usize = 32;
/// Fewer attempts may be a scanner's.
const MIN_ATTEMPTS: usize = 5;
/// A port's clients are forgotten when none has been seen for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

pub(super) type VipPort = (Protocol, SocketAddr);

#[derive(Clone, Debug, Default)]
struct PortClients {
    addresses: BTreeSet<IpAddr>,
    attempts: usize,
    /// The attempts that IPVS never saw, since the last one that it did.
    lost: usize,
    was_served: bool,
    seen_at: BootInstant,
}

impl PortClients {
    fn add(&mut self, client: IpAddr, attempts: usize, now: BootInstant) {
        self.addresses.extend((self.addresses.len() < MAX_CLIENTS).then_some(client));
        self.attempts = self.attempts.saturating_add(attempts);
        self.seen_at = now;
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct RecentClients(BTreeMap<VipPort, PortClients>);

impl RecentClients {
    /// Adds the clients that have `tried`. Those that are `served` replace all others of their port.
    pub fn record(
        &mut self,
        tried: impl Iterator<Item = Attempt>,
        served: impl Iterator<Item = Opening>,
        now: BootInstant,
    ) {
        self.0.retain(|_, clients| now < clients.seen_at + FORGOTTEN_AFTER);
        for Attempt { opening, fate, .. } in tried {
            let clients = self.0.entry((opening.protocol, opening.service)).or_default();
            clients.add(opening.client.ip(), 1, now);
            clients.was_served |= matches!(fate, Fate::Completed(_));
            match fate {
                Fate::Unanswered(None) => clients.lost += 1,
                Fate::Unanswered(Some(_)) | Fate::Completed(_) => clients.lost = 0,
                Fate::Unseen => {}
            }
        }
        let mut in_table = BTreeMap::<VipPort, PortClients>::new();
        for Opening { client, service, protocol } in served {
            in_table.entry((protocol, service)).or_default().add(client.ip(), MIN_ATTEMPTS, now);
        }
        for (port, clients) in in_table {
            let known = self.0.entry(port).or_default();
            *known = PortClients { lost: known.lost, was_served: true, ..clients };
        }
    }

    pub fn of(&self, port: VipPort) -> Option<&BTreeSet<IpAddr>> {
        let clients = self.0.get(&port).filter(|clients| clients.attempts >= MIN_ATTEMPTS)?;
        Some(&clients.addresses)
    }

    pub fn loses_attempts(&self, port: VipPort) -> bool {
        self.0.get(&port).is_some_and(|clients| clients.lost >= MIN_ATTEMPTS)
    }

    /// For each protocol, the lowest ports of `vip` that have served a client.
    pub fn served_ports(&self, vip: IpAddr) -> impl Iterator<Item = VipPort> {
        [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].into_iter().flat_map(move |protocol| {
            let all = (protocol, (vip, 0).into())..=(protocol, (vip, u16::MAX).into());
            let served = self.0.range(all).filter(|(_, clients)| clients.was_served);
            served.map(|(port, _)| *port).take(MAX_PORTS)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::host;

    #[test]
    fn stranger_counts_only_while_it_keeps_trying() {
        let service = SocketAddr::new(host(100), 80);
        let from =
            |last| Opening { client: (host(last), 4000).into(), service, protocol: Protocol::Tcp };
        let mut recent = RecentClients::default();
        let mut at = |second, tried: &[u8], served: &[u8]| {
            let now = BootInstant::from_boot(Duration::from_secs(second));
            let attempt = |opening| Attempt { opening, after: now, fate: Fate::Unanswered(None) };
            let tried = tried.iter().copied().map(from).map(attempt);
            recent.record(tried, served.iter().copied().map(from), now);
            recent.of((Protocol::Tcp, service)).cloned()
        };
        assert_eq!(at(0, &[66; 4], &[]), None);
        assert_eq!(at(50, &[66], &[]), Some([host(66)].into()));
        assert_eq!(at(110, &[], &[]), None);
        assert_eq!(at(120, &[66; 9], &[10]), Some([host(10)].into()));
    }
}
