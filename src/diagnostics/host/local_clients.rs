//! Remembers a few clients of each port that a program on this machine serves on a VIP. Pure.
//!
//! A group without services names no ports, so its clients show which ones a firewall must admit.

use lvs_base::clock::BootInstant;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// As long as IPVS keeps a closed connection. The next holder learns the ports in that time.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(2);
/// New clients do not replace the known ones, so that a busy port seldom changes the gossip.
const MAX_CLIENTS: usize = 4;
const MAX_PORTS: usize = 64;

/// By VIP and port, the clients with the time at which each was last seen.
#[derive(Default)]
pub(super) struct LocalClients(BTreeMap<SocketAddr, BTreeMap<IpAddr, BootInstant>>);

impl LocalClients {
    /// Takes the local end and the peer of each connection. A port without a listener is forgotten.
    pub fn record(
        &mut self,
        connections: Vec<(SocketAddr, IpAddr)>,
        listeners: &BTreeSet<SocketAddr>,
        now: BootInstant,
    ) {
        let listening: BTreeSet<u16> = listeners.iter().map(SocketAddr::port).collect();
        self.0.retain(|local, clients| {
            clients.retain(|_, seen_at| now < *seen_at + FORGOTTEN_AFTER);
            !clients.is_empty() && listening.contains(&local.port())
        });
        for (local, peer) in connections {
            if self.0.len() < MAX_PORTS || self.0.contains_key(&local) {
                let clients = self.0.entry(local).or_default();
                if clients.len() < MAX_CLIENTS || clients.contains_key(&peer) {
                    clients.insert(peer, now);
                }
            }
        }
    }

    pub fn by_port(&self) -> BTreeMap<SocketAddr, BTreeSet<IpAddr>> {
        self.0.iter().map(|(local, clients)| (*local, clients.keys().copied().collect())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::host;

    /// The clients of port 443 after these have connected.
    fn after(clients: &mut LocalClients, second: u64, peers: &[u8]) -> Vec<IpAddr> {
        let connections = peers.iter().map(|peer| ((host(100), 443).into(), host(*peer))).collect();
        let listeners = [([0, 0, 0, 0], 443).into()].into();
        clients.record(
            connections,
            &listeners,
            BootInstant::from_boot(Duration::from_secs(second)),
        );
        clients.by_port().into_values().flatten().collect()
    }

    #[test]
    fn known_clients_stay_until_they_are_gone() {
        let mut clients = LocalClients::default();
        assert_eq!(after(&mut clients, 0, &[5, 6, 7, 8, 9]), [5, 6, 7, 8].map(host));
        assert_eq!(after(&mut clients, 60, &[1, 5]), [5, 6, 7, 8].map(host));
        assert_eq!(after(&mut clients, 120, &[1]), [1, 5].map(host));
        assert_eq!(after(&mut clients, 240, &[]), Vec::<IpAddr>::new());
    }

    #[test]
    fn port_without_listener_is_forgotten() {
        let mut clients = LocalClients::default();
        assert_eq!(after(&mut clients, 0, &[5]), [host(5)]);
        clients.record(Vec::new(), &BTreeSet::new(), BootInstant::default());
        assert!(clients.by_port().is_empty());
    }
}
