//! Warns about changes that a truncated cluster file would cause: services that stop serving.

use super::{RuleSet, Warning};
use crate::Service;
use std::collections::BTreeSet;

/// The services that are removed or left without servers when `wanted` replaces `present`.
pub fn removals(present: &RuleSet, wanted: &RuleSet) -> Vec<Warning> {
    let serves =
        |service: &Service| !service.servers.is_empty() || service.when_down.sorry_server.is_some();
    let added =
        wanted.services.values().filter(|service| !present.services.contains_key(&service.name));
    let added: BTreeSet<_> =
        added.map(|service| (addresses(wanted, service), &service.listener)).collect();
    let is_renamed =
        |service: &Service| added.contains(&(addresses(present, service), &service.listener));
    let gone =
        present.services.values().filter(|service| !wanted.services.contains_key(&service.name));
    let gone: Vec<_> = gone
        .filter(|service| serves(service) && !is_renamed(service))
        .map(|service| service.name.clone())
        .collect();
    let emptied = wanted.services.values().filter(|service| !serves(service));
    let emptied = emptied
        .filter(|service| present.services.get(&service.name).is_none_or(|before| serves(before)));
    let emptied =
        emptied.map(|service| Warning::ServiceHasNoServers { service: service.name.clone() });
    (!gone.is_empty())
        .then_some(Warning::ServicesAreRemoved { services: gone })
        .into_iter()
        .chain(emptied)
        .collect()
}

fn addresses<'r>(rules: &'r RuleSet, service: &'r Service) -> &'r BTreeSet<std::net::IpAddr> {
    let group = rules.vips.get(&service.vip).filter(|_| service.addresses.is_empty());
    group.map_or(&service.addresses, |group| &group.addresses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::fixture::{name, service, web};

    #[test]
    fn removed_service_is_named_unless_renamed() {
        let without = RuleSet { services: Default::default(), ..web() };
        assert_eq!(
            removals(&web(), &without),
            [Warning::ServicesAreRemoved { services: vec![name("http")] }]
        );
        let renamed = Service { name: name("www"), ..service(&mut web()).clone() };
        let renamed =
            RuleSet { services: [(name("www"), renamed.into())].into_iter().collect(), ..web() };
        assert_eq!(removals(&web(), &renamed), []);
    }

    #[test]
    fn service_without_servers_is_named_once() {
        let mut empty = web();
        service(&mut empty).servers.clear();
        for before in [web(), RuleSet::default()] {
            assert_eq!(
                removals(&before, &empty),
                [Warning::ServiceHasNoServers { service: name("http") }]
            );
        }
        assert_eq!(removals(&empty, &empty), []);
    }
}
