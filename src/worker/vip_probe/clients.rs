//! Finds out from samples of IPVS's connection table whether real clients get through where a
//! probe does not, as behind a firewall that admits only clients. Pure.

use lvs_dataplane::kernel::Connection;
use lvs_model::{Clients, Protocol};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

/// The sample size, in entries from the start of the table.
pub const SAMPLE: usize = 4096;
/// Samples that are compared before there is a result.
const FIRST_SAMPLES: u32 = 3;
/// States that follow a completed handshake (net/netfilter/ipvs/ip_vs_proto_tcp.c and _sctp.c).
const COMPLETED: [&str; 6] =
    ["ESTABLISHED", "FIN_WAIT", "TIME_WAIT", "CLOSE_WAIT", "LAST_ACK", "SHUTDOWN"];

/// Selects the relevant connections.
#[derive(Clone, Debug)]
pub struct Filter {
    pub address: SocketAddr,
    pub protocol: Protocol,
    pub probers: BTreeSet<IpAddr>,
    /// Set if clients of other ports count too, except for these ports of other services.
    pub any_port_but: Option<BTreeSet<u16>>,
}

/// Tracks the clients of one failing service.
#[derive(Clone, Debug, Default)]
pub struct ClientWatch {
    samples: u32,
    /// The sources of probes and of completed connections in the previous sample.
    known: BTreeSet<SocketAddr>,
    clients: Clients,
    probes_arrive: bool,
}

impl ClientWatch {
    pub fn observe(&mut self, filter: &Filter, sample: &[Connection]) {
        let (protocol, mut known) = (filter.protocol.to_string(), BTreeSet::new());
        let (mut completes, mut sends) = (false, false);
        for (position, connection) in sample.iter().enumerate() {
            let [client, service, _] = connection.ends;
            let is_probed =
                service == filter.address && connection.protocol.eq_ignore_ascii_case(&protocol);
            let is_related = filter.any_port_but.as_ref().is_some_and(|taken| {
                service.ip() == filter.address.ip() && !taken.contains(&service.port())
            });
            // A persistence template has no client port.
            if client.port() == 0 || !(is_probed || is_related) {
                continue;
            }
            let (is_probe, is_udp) =
                (filter.probers.contains(&client.ip()), connection.protocol == "UDP");
            if !is_probe
                && !is_udp
                && !COMPLETED.iter().any(|state| connection.state.starts_with(state))
            {
                continue;
            }
            known.insert(client);
            // An entry near the end of a sample may merely have been beyond the previous one.
            let is_new = self.samples > 0 && position < SAMPLE / 2 && !self.known.contains(&client);
            if is_probe {
                self.probes_arrive |= is_new;
            } else {
                self.clients = self.clients.max(Clients::Earlier);
                *(if is_udp { &mut sends } else { &mut completes }) |= is_new;
            }
        }
        // A UDP entry shows only that a client is admitted, which tells nothing if probes are too.
        if completes || (sends && !self.probes_arrive && self.samples + 1 >= FIRST_SAMPLES) {
            self.clients = Clients::Served;
        } else if known.iter().all(|source| filter.probers.contains(&source.ip()))
            && self.clients == Clients::Earlier
        {
            self.clients = Clients::Absent;
        }
        (self.known, self.samples) = (known, self.samples.saturating_add(1));
    }

    /// The clients, and whether probes reach IPVS. `None` before there are enough samples.
    pub fn result(&self) -> Option<(Clients, bool)> {
        (self.samples >= FIRST_SAMPLES).then_some((self.clients, self.probes_arrive))
    }

    /// Whether further samples can change the outcome.
    pub fn is_open(&self) -> bool {
        self.result().is_none_or(|(clients, _)| clients != Clients::Served)
    }

    /// The failure is new, so samples should follow each other quickly.
    pub fn is_young(&self) -> bool {
        self.samples < 3 * FIRST_SAMPLES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::host;

    /// Entries are `(last byte of the client, its port, state)`. The prober is 12.
    fn watch(protocol: Protocol, samples: [&[(u8, u16, &str)]; 3]) -> (Clients, bool) {
        let address = SocketAddr::new(host(100), 80);
        let filter = Filter { address, protocol, probers: [host(12)].into(), any_port_but: None };
        let entry = |(client, port, state): &(u8, u16, &str)| Connection {
            protocol: protocol.to_string().to_uppercase(),
            expires_s: 60,
            state: (*state).to_owned(),
            ends: [SocketAddr::new(host(*client), *port), address, SocketAddr::new(host(21), 80)],
            engine: None,
        };
        let mut watch = ClientWatch::default();
        for sample in samples {
            assert_eq!(watch.result(), None);
            watch.observe(&filter, &sample.iter().map(entry).collect::<Vec<_>>());
        }
        watch.result().unwrap()
    }

    #[test]
    fn only_new_completed_connections_are_served_clients() {
        let old = (10, 1, "ESTABLISHED");
        assert_eq!(
            watch(Protocol::Tcp, [&[old], &[old], &[old, (10, 2, "FIN_WAIT")]]),
            (Clients::Served, false)
        );
        assert_eq!(
            watch(Protocol::Tcp, [&[old], &[old], &[old, (10, 2, "SYN_RECV")]]),
            (Clients::Earlier, false)
        );
        assert_eq!(
            watch(Protocol::Tcp, [&[old], &[], &[(12, 2, "ESTABLISHED")]]),
            (Clients::Absent, true)
        );
    }

    #[test]
    fn udp_clients_count_only_where_probes_are_kept_out() {
        assert_eq!(watch(Protocol::Udp, [&[], &[], &[(10, 1, "UDP")]]), (Clients::Served, false));
        assert_eq!(
            watch(Protocol::Udp, [&[], &[(12, 1, "UDP")], &[(10, 1, "UDP")]]),
            (Clients::Earlier, true)
        );
    }
}
