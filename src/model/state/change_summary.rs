//! Describes a change of the configuration in one line, for events and the history.

use super::{edit::differ_in_servers_only, rule_set::RuleSet, warning::join_abbreviated};
use std::collections::BTreeMap;

/// For example `added VIP web, service http; removed server mail/web3`. Empty if nothing differs.
pub fn summarise_change(old: &RuleSet, new: &RuleSet) -> String {
    let mut parts = SummaryParts::default();
    parts.compare(&old.vips, &new.vips, |name| format!("VIP {name}"));
    parts.compare_names(&old.services, &new.services, |name| format!("service {name}"));
    for (name, after) in &new.services {
        let Some(before) = old.services.get(name).filter(|before| *before != after) else {
            continue;
        };
        let listed = parts.count();
        parts.compare(&before.servers, &after.servers, |server| format!("server {name}/{server}"));
        if parts.count() == listed || !differ_in_servers_only(before, after) {
            parts.changed.push(format!("service {name}"));
        }
    }
    let before = &old.definitions;
    let after = &new.definitions;
    parts.compare(&before.pools, &after.pools, |name| format!("pool {name}"));
    parts.compare(&before.checks, &after.checks, |name| format!("check {name}"));
    parts.setting(old.ipvs.sync.as_ref(), new.ipvs.sync.as_ref(), "connection sync");
    parts.setting(old.ipvs.no_sync.then_some(&()), new.ipvs.no_sync.then_some(&()), "sync = false");
    let changed = [
        (before.defaults != after.defaults, "service defaults"),
        ((&old.ipvs.all, &old.ipvs.nodes) != (&new.ipvs.all, &new.ipvs.nodes), "IPVS settings"),
        (old.rebalance != new.rebalance, "VIP rebalancing"),
        (old.remove_servers_after != new.remove_servers_after, "removal of unreachable servers"),
    ];
    parts
        .changed
        .extend(changed.iter().filter(|(differs, _)| *differs).map(|(_, what)| (*what).to_owned()));
    let lists = [("added", parts.added), ("removed", parts.removed), ("changed", parts.changed)];
    let lists = lists.iter().filter(|(_, list)| !list.is_empty());
    lists
        .map(|(verb, list)| format!("{verb} {}", join_abbreviated(list)))
        .collect::<Vec<_>>()
        .join("; ")
}

#[derive(Default)]
struct SummaryParts {
    added: Vec<String>,
    removed: Vec<String>,
    changed: Vec<String>,
}

impl SummaryParts {
    fn count(&self) -> usize {
        self.added.len() + self.removed.len() + self.changed.len()
    }

    fn compare_names<K: Ord, V>(
        &mut self,
        old: &BTreeMap<K, V>,
        new: &BTreeMap<K, V>,
        named: impl Fn(&K) -> String,
    ) {
        self.added.extend(new.keys().filter(|name| !old.contains_key(name)).map(&named));
        self.removed.extend(old.keys().filter(|name| !new.contains_key(name)).map(&named));
    }

    fn compare<K: Ord, V: PartialEq>(
        &mut self,
        old: &BTreeMap<K, V>,
        new: &BTreeMap<K, V>,
        named: impl Fn(&K) -> String,
    ) {
        self.compare_names(old, new, &named);
        let changed =
            new.iter().filter(|(name, after)| old.get(name).is_some_and(|before| before != *after));
        self.changed.extend(changed.map(|(name, _)| named(name)));
    }

    fn setting<T: PartialEq>(&mut self, old: Option<&T>, new: Option<&T>, what: &str) {
        let list = match (old, new) {
            _ if old == new => return,
            (None, _) => &mut self.added,
            (_, None) => &mut self.removed,
            (Some(_), Some(_)) => &mut self.changed,
        };
        list.push(what.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Scheduler, Weight,
        state::{
            fixture::{name, server_of, service, web},
            strategies::arb_rules,
        },
    };
    use proptest::prelude::*;

    #[test]
    fn summary_has_the_verb_and_the_smallest_part() {
        assert_eq!(summarise_change(&RuleSet::default(), &web()), "added VIP front, service http");
        let mut new = web();
        service(&mut new).servers.remove(&name("r1"));
        assert_eq!(summarise_change(&web(), &new), "removed server http/r1");
        assert_eq!(summarise_change(&new, &web()), "added server http/r1");
        server_of(&mut new, "r2").weight = Weight(7);
        service(&mut new).scheduler = Scheduler::Twos;
        assert_eq!(
            summarise_change(&web(), &new),
            "removed server http/r1; changed server http/r2, service http"
        );
    }

    proptest! {
        #[test]
        fn summary_is_empty_only_without_a_change(old in arb_rules(), new in arb_rules()) {
            prop_assert_eq!(summarise_change(&old, &new).is_empty(), old == new);
        }
    }
}
