//! Notes on surprising consequences of a configuration. `plan` and `apply` print them but never
//! fail because of them.

use super::{RuleSet, join_abbreviated};
use crate::{Listener, Protocol, Service};

impl RuleSet {
    /// One line per note.
    pub fn notes(&self) -> Vec<String> {
        self.persistence_note().into_iter().chain(self.local_clients_note()).collect()
    }

    /// Services that programs on the active director cannot use. The kernel gives their connections
    /// the VIP as the source, and the agent corrects that only for TCP and UDP on named ports.
    fn local_clients_note(&self) -> Option<String> {
        let is_covered = |listener: &Listener| match listener {
            Listener::Ports(protocol, ports) => {
                *protocol != Protocol::Sctp && ports.iter().next() != Some(0)
            }
            Listener::Mark(_) => false,
        };
        let uncovered = self.services.values().filter(|service| !is_covered(&service.listener));
        let affected = uncovered
            .filter(|service| service.servers.values().any(|server| server.forward.needs_vip()));
        let names: Vec<_> = affected.map(|service| &service.name).collect();
        (!names.is_empty()).then(|| {
            format!("service {}: programs on the active director cannot use it, since the kernel gives their connections the VIP as the source", join_abbreviated(&names))
        })
    }

    /// Services with persistence on several ports. IPVS tracks persistence per port.
    fn persistence_note(&self) -> Option<String> {
        let spans_ports =
            |service: &&Service| service.persistence.is_some() && service.listener.count() > 1;
        let names: Vec<_> = self
            .services
            .values()
            .map(|service| &**service)
            .filter(spans_ports)
            .map(|service| &service.name)
            .collect();
        (!names.is_empty()).then(|| {
            format!(
                "service {}: each port is a separate IPVS service, so persistence may send a client to different servers on different ports; use `mark` instead of `port` to keep it on one server",
                join_abbreviated(&names)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        Listener, Persistence, PortRange, Ports, Protocol,
        state::fixture::{service, web},
    };
    use std::time::Duration;

    #[test]
    fn note_on_services_that_the_director_cannot_use() {
        let mut rules = web();
        assert_eq!(rules.notes(), [""; 0]);
        for listener in [
            Listener::Mark(1),
            Listener::Ports(Protocol::Sctp, Ports::one(80)),
            Listener::Ports(Protocol::Tcp, Ports::all()),
        ] {
            service(&mut rules).listener = listener;
            assert!(
                rules.notes()[0]
                    .starts_with("service http: programs on the active director cannot use it")
            );
        }
    }

    #[test]
    fn note_on_persistence_across_ports() {
        let two = Ports::new([80, 443].map(|port| PortRange { first: port, last: port }).into());
        let mut rules = web();
        service(&mut rules).listener = Listener::Ports(Protocol::Tcp, two);
        assert_eq!(rules.persistence_note(), None, "no note without persistence");
        let timeout = Duration::from_secs(300);
        service(&mut rules).persistence =
            Some(Persistence { timeout, ipv4_prefix: 32, ipv6_prefix: 128, engine: None });
        assert!(
            rules
                .persistence_note()
                .unwrap()
                .starts_with("service http: each port is a separate IPVS service, so")
        );
        let of_tcp = |ports| Listener::Ports(Protocol::Tcp, ports);
        for one in [of_tcp(Ports::one(443)), of_tcp(Ports::all()), Listener::Mark(1)] {
            service(&mut rules).listener = one;
            assert_eq!(rules.persistence_note(), None);
        }
    }
}
