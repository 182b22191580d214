//! Watches, on the active director, for services whose servers are at their `upper_threshold`.
//!
//! IPVS then refuses new clients although every health check passes. A VIP probe notices that only
//! by chance, since it takes the place of any connection that has just ended.

use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use lvs_kernel::{DestKey, ListedDest, ListedService, ServiceKey};
use lvs_model::{Code, Fault, Service, ServiceName, Subject};
use lvs_reconcile::{listed_services, service_keys};
use std::{collections::BTreeSet, time::Duration};

fn service_full(service: &ServiceName) -> Fault {
    Fault::critical(
        Code::ServiceFull,
        Subject::Service(service.clone()),
        format!(
            "service {service} refuses new clients: its servers have reached `upper_threshold`"
        ),
        "add servers or raise `upper_threshold`; `lvs-agent ipvs list` shows the connections, of \
         which closed ones count until `tcp_fin_timeout`",
    )
}

#[derive(Default)]
pub(super) struct ThresholdMonitor(Full);

impl Monitor for ThresholdMonitor {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(3));
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::View];

    fn applies(facts: &Facts) -> bool {
        limited(facts).next().is_some()
    }

    fn needs(&self, facts: &Facts, _: &Readings) -> Vec<Reading> {
        let keys = limited(facts).flat_map(|service| service_keys(&facts.state, service));
        vec![Reading::Servers(keys.collect())]
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        let before = std::mem::take(&mut self.0);
        let Some(table) = &readings.servers else { return Vec::new() };
        let mut refusing = Vec::new();
        for service in limited(facts) {
            let is_hashed = service.scheduler.rejects_clients_at_weight_zero();
            let mut refuses = false;
            for listed in listed_services(&facts.state, service, table) {
                refuses |= self.0.record(listed, is_hashed, &before);
            }
            refusing.extend(refuses.then(|| service_full(&service.name)));
        }
        refusing
    }
}

fn limited(facts: &Facts) -> impl Iterator<Item = &Service> {
    let has_threshold =
        |service: &&Service| service.servers.values().any(|server| server.thresholds.upper != 0);
    facts.active_services().filter(has_threshold)
}

/// The destinations that get no new connections. The kernel does not show its own flag for that.
#[derive(Default)]
struct Full(BTreeSet<(ServiceKey, DestKey)>);

impl Full {
    /// Adds the full destinations of `service`, and returns true if it refuses clients. A hash
    /// without a fallback refuses the clients of each full destination.
    fn record(&mut self, service: &ListedService, is_hashed: bool, before: &Self) -> bool {
        let mut full = 0;
        let mut free = 0;
        for dest in service.dests.iter().filter(|dest| dest.dest.weight > 0) {
            let key = (service.key, dest.key);
            if is_full(dest, before.0.contains(&key)) {
                self.0.insert(key);
                full += 1;
            } else {
                free += 1;
            }
        }
        full > 0 && (free == 0 || is_hashed)
    }
}

/// Follows `ip_vs_bind_dest` and `ip_vs_unbind_dest` in `net/netfilter/ipvs/ip_vs_conn.c`.
pub(super) fn is_full(listed: &ListedDest, was_full: bool) -> bool {
    let connections = u64::from(listed.active) + u64::from(listed.inactive);
    let upper = u64::from(listed.dest.upper_threshold);
    let resumes = match listed.dest.lower_threshold {
        0 => connections * 4 < upper * 3,
        lower => connections < u64::from(lower),
    };
    upper != 0 && (connections >= upper || (was_full && !resumes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_kernel::{Counters, Dest, Family, ServiceOptions};
    use lvs_model::{ForwardMethod, Protocol, Scheduler, Thresholds, Weight};

    /// Each server is its weight, its upper and lower threshold, and its connections.
    fn service(servers: &[(u16, u32, u32, u32)]) -> ListedService {
        let dests =
            servers.iter().zip(21..).map(|(&(weight, upper, lower, open), host)| ListedDest {
                key: DestKey { address: [10, 0, 0, host].into(), port: 80 },
                dest: Dest::plain(Weight(weight), ForwardMethod::Dr)
                    .with_thresholds(Thresholds { upper, lower }),
                active: open / 2,
                inactive: open - open / 2,
                persistent: 0,
                counters: Counters::default(),
            });
        let address = [10, 0, 0, 100].into();
        ListedService {
            key: ServiceKey::Address { protocol: Protocol::Tcp, address, port: 80 },
            options: ServiceOptions::plain(&Scheduler::Wlc, Family::from_address(&address)),
            counters: Counters::default(),
            dests: dests.collect(),
        }
    }

    #[test]
    fn service_is_full_when_no_server_with_a_weight_has_room() {
        for (servers, is_hashed, expected) in [
            (&[(1, 8, 0, 8), (1, 8, 0, 9)][..], false, true),
            (&[(1, 8, 0, 8), (0, 8, 0, 0)], false, true),
            (&[(1, 8, 0, 8), (1, 8, 0, 7)], false, false),
            (&[(1, 8, 0, 8), (1, 8, 0, 7)], true, true),
            (&[(1, 8, 0, 8), (1, 0, 0, 99)], false, false),
            (&[(0, 8, 0, 8)], true, false),
        ] {
            let refuses = Full::default().record(&service(servers), is_hashed, &Full::default());
            assert_eq!(refuses, expected, "{servers:?}, hashed: {is_hashed}");
        }
    }

    #[test]
    fn server_stays_full_down_to_its_lower_threshold() {
        for (lower, counts) in [(0, [7, 8, 6, 5, 7]), (3, [7, 8, 3, 2, 7])] {
            let mut full = Full::default();
            let refused = counts.map(|open| {
                let before = std::mem::take(&mut full);
                full.record(&service(&[(1, 8, lower, open)]), false, &before)
            });
            assert_eq!(refused, [false, true, true, false, false]);
        }
    }
}
