//! The differences between two rule sets, for `lvs-agent plan`.

use crate::changed_keys::ItemKeys;
use lvs_model::{
    DurationText, IpvsSettings, IpvsValues, Keys, NodeName, RealServer, ServerName, Service,
    ServiceName, VipGroup,
    state::{Difference, KeyChange, RuleSet},
};
use std::collections::{BTreeMap, BTreeSet};

/// Items of one kind beyond this number are compared without listing their keys, which is slow.
const MAX_WITH_KEYS: usize = 2000;

/// The differences from `old` to `new`: VIP groups, definitions, services, servers, then settings.
/// Empty exactly when both are equal. Services and servers are compared in their resolved form.
///
/// Unchanged items are compared but never formatted, since there may be 250,000 servers.
pub fn diff(old: &RuleSet, new: &RuleSet) -> Vec<Difference> {
    let mut differences = diff_maps(
        &old.vips,
        &new.vips,
        |name| format!("vip {name}"),
        VipGroup::to_string,
        |old, new| ItemKeys::of_vip(old).changes_to(&ItemKeys::of_vip(new)),
        |old, new| old != new,
    );
    if old.definitions != new.definitions {
        differences.extend(diff_maps(
            &definitions(old, new),
            &definitions(new, old),
            Clone::clone,
            |keys| ItemKeys::of_written(keys).to_string(),
            |old, new| ItemKeys::of_written(old).changes_to(&ItemKeys::of_written(new)),
            |old, new| old.text != new.text,
        ));
    }
    differences.extend(diff_maps(
        &old.services,
        &new.services,
        |name| format!("service {name}"),
        |service| service.to_string(),
        |old, new| ItemKeys::of_service(old).changes_to(&ItemKeys::of_service(new)),
        |old, new| own_settings(old) != own_settings(new),
    ));
    let (old_servers, new_servers) = changed_servers(old, new);
    differences.extend(diff_maps(
        &old_servers,
        &new_servers,
        |(service, server)| format!("server {service}/{server}"),
        ToString::to_string,
        |old, new| ItemKeys::of_server(old).changes_to(&ItemKeys::of_server(new)),
        |old, new| RealServer { origin: new.origin, ..(*old).clone() } != **new,
    ));
    differences.extend(diff_maps(
        &settings(old),
        &settings(new),
        Clone::clone,
        Clone::clone,
        |_, _| Vec::new(),
        |old, new| old != new,
    ));
    if differences.is_empty() && old != new {
        differences.push(Difference::Change {
            what: "export".to_owned(),
            from: "as written before".to_owned(),
            to: "the same settings, written differently".to_owned(),
            keys: Vec::new(),
        });
    }
    differences
}

/// A service without its servers, which are listed apart, and without the way it was written.
fn own_settings(service: &Service) -> Service {
    Service { servers: BTreeMap::new(), written: None, ..service.clone() }
}

/// The shared definitions of `rules`, each under its title. The servers of a pool are left out if
/// they appear as those of a service, here or in `other`.
fn definitions<'a>(rules: &'a RuleSet, other: &RuleSet) -> BTreeMap<String, &'a Keys> {
    let services = rules.services.values().chain(other.services.values());
    let used: BTreeSet<_> =
        services.filter_map(|service| service.written.as_ref()?.pool.as_ref()).collect();
    let definitions = &rules.definitions;
    let mut all = BTreeMap::new();
    if !definitions.defaults.is_empty() {
        all.insert("defaults".to_owned(), &definitions.defaults);
    }
    all.extend(definitions.checks.iter().map(|(name, keys)| (format!("check {name}"), keys)));
    for (name, pool) in &definitions.pools {
        all.insert(format!("pool {name}"), &pool.keys);
        let servers = pool.servers.iter().filter(|_| !used.contains(name));
        all.extend(servers.map(|(server, keys)| (format!("pool {name} server {server}"), keys)));
    }
    all
}

/// Lists removals, then additions and changes, each sorted by name. `differs` decides whether an item
/// has changed, since its line may hide a secret.
fn diff_maps<K: Ord, V: PartialEq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
    named: impl Fn(&K) -> String,
    line: impl Fn(&V) -> String,
    changed_keys: impl Fn(&V, &V) -> Vec<KeyChange>,
    differs: impl Fn(&V, &V) -> bool,
) -> Vec<Difference> {
    let removed = old
        .keys()
        .filter(|key| !new.contains_key(key))
        .map(|key| Difference::Remove { what: named(key) });
    let mut changed = 0;
    let others = new.iter().filter_map(|(key, value)| match old.get(key) {
        None => Some(Difference::Add { what: named(key), details: line(value) }),
        Some(before) if before == value || !differs(before, value) => None,
        Some(before) => {
            let from = line(before);
            let mut to = line(value);
            if from == to {
                to += " (a redacted value changes)";
            }
            changed += 1;
            let keys =
                if changed <= MAX_WITH_KEYS { changed_keys(before, value) } else { Vec::new() };
            Some(Difference::Change { what: named(key), from, to, keys })
        }
    });
    removed.chain(others).collect()
}

type Servers<'a> = BTreeMap<(&'a ServiceName, &'a ServerName), &'a RealServer>;

/// The servers of all changed services, before and after.
fn changed_servers<'a>(old: &'a RuleSet, new: &'a RuleSet) -> (Servers<'a>, Servers<'a>) {
    let servers = |rules: &'a RuleSet, others: &RuleSet| {
        let changed = rules
            .services
            .values()
            .filter(|service| others.services.get(&service.name) != Some(*service));
        changed
            .flat_map(|service| {
                service.servers.values().map(|server| ((&service.name, &server.name), server))
            })
            .collect()
    };
    (servers(old, new), servers(new, old))
}

fn settings(rules: &RuleSet) -> BTreeMap<String, String> {
    let rebalance = rules
        .rebalance
        .after
        .map(|after| ("placement rebalance".to_owned(), DurationText(after).to_string()));
    let expiry = rules
        .remove_servers_after
        .map(|after| ("nodes remove_servers_after".to_owned(), DurationText(after).to_string()));
    ipvs_lines(&rules.ipvs).into_iter().chain(rebalance).chain(expiry).collect()
}

fn ipvs_lines(settings: &IpvsSettings) -> BTreeMap<String, String> {
    let all = settings.all.iter().map(|(name, value)| (format!("ipvs {name}"), value.clone()));
    let of_node = |(node, values): (&NodeName, &IpvsValues)| {
        values
            .iter()
            .map(|(name, value)| (format!("ipvs {name} on {node}"), value.clone()))
            .collect::<Vec<_>>()
    };
    let sync = settings.sync.as_ref().map(ToString::to_string);
    let sync = sync.or_else(|| settings.no_sync.then(|| "off".to_owned()));
    let sync = sync.map(|sync| ("ipvs sync".to_owned(), sync));
    all.chain(settings.nodes.iter().flat_map(of_node)).chain(sync).collect()
}

#[cfg(test)]
mod tests;
