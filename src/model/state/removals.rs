//! Warns about changes that a truncated cluster file would cause: services that stop serving.

use super::{RuleSet, Warning};
use crate::{Service, VipName};
use std::collections::BTreeSet;

/// The services that are removed or left without servers when `wanted` replaces `present`, and the
/// VIP groups that are left without services.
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
    let is_emptied = |service: &Service| match present.services.get(&service.name) {
        Some(before) if !before.servers.is_empty() => service.servers.is_empty(),
        // Members may join later.
        _ if service.selection().is_some() => false,
        before => !serves(service) && before.is_none_or(|before| serves(before)),
    };
    let emptied = wanted.services.values().filter(|service| is_emptied(service));
    let emptied =
        emptied.map(|service| Warning::ServiceHasNoServers { service: service.name.clone() });
    // The warning about removed services covers their groups.
    let covered = gone.iter().map(|name| &present.services[name].vip);
    let covered: BTreeSet<&VipName> =
        wanted.services.values().map(|service| &service.vip).chain(covered).collect();
    let idle: BTreeSet<&VipName> = present.services.values().map(|service| &service.vip).collect();
    let idle = idle.difference(&covered).filter(|vip| wanted.vips.contains_key(**vip));
    let idle: Vec<_> = idle.map(|vip| Warning::VipHasNoServices { vip: (*vip).clone() }).collect();
    (!gone.is_empty())
        .then_some(Warning::ServicesAreRemoved { services: gone })
        .into_iter()
        .chain(emptied)
        .chain(idle)
        .collect()
}

fn addresses<'r>(rules: &'r RuleSet, service: &'r Service) -> &'r BTreeSet<std::net::IpAddr> {
    let group = rules.vips.get(&service.vip).filter(|_| service.addresses.is_empty());
    group.map_or(&service.addresses, |group| &group.addresses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::fixture::{host, name, service, vip, web};
    use crate::{ForwardMethod, RealServer};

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

    #[test]
    fn sorry_server_does_not_replace_lost_servers() {
        let mut empty = web();
        service(&mut empty).servers.clear();
        service(&mut empty).when_down.sorry_server =
            Some(RealServer::sorry(host(9), None, ForwardMethod::Dr));
        assert_eq!(
            removals(&web(), &empty),
            [Warning::ServiceHasNoServers { service: name("http") }]
        );
        assert_eq!(removals(&RuleSet::default(), &empty), []);
    }

    #[test]
    fn group_whose_services_move_away_is_named() {
        let mut moved = web();
        moved.vips.insert(name("back"), vip("back", 101));
        assert_eq!(removals(&web(), &moved), []);
        service(&mut moved).vip = name("back");
        assert_eq!(removals(&web(), &moved), [Warning::VipHasNoServices { vip: name("front") }]);
    }
}
