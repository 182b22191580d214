//! Configuration deltas for the Raft log. Changing one server costs one server's worth of bytes,
//! however large the configuration is.

use super::{definitions_edit::DefinitionsEdit, rule_set::RuleSet};
use crate::{
    IpvsSettings, RealServer, Rebalance, ServerName, Service, ServiceName, VipGroup, VipName,
    level::is_default, shared::Shared,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Maximum services named in an edit's summary.
const MAX_SUMMARY_SERVICES: usize = 8;

/// The changed parts of a rule set. Valid only against the rule set that it was computed from.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RulesEdit {
    /// All VIP groups if any changed, since there are few.
    vips: Option<BTreeMap<VipName, VipGroup>>,
    ipvs: Option<IpvsSettings>,
    #[serde(default)]
    rebalance: Option<Rebalance>,
    /// Added, removed and changed services.
    services: BTreeMap<ServiceName, ServiceEdit>,
    #[serde(default, skip_serializing_if = "is_default")]
    remove_servers_after: Option<Option<Duration>>,
    #[serde(default, skip_serializing_if = "is_default")]
    definitions: DefinitionsEdit,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum ServiceEdit {
    Removed,
    /// The service is new, or more than its servers changed.
    Whole(Shared<Service>),
    /// Only servers changed.
    Servers {
        /// Added and changed servers.
        put: BTreeMap<ServerName, RealServer>,
        removed: BTreeSet<ServerName>,
    },
}

impl RulesEdit {
    /// The edit from `old` to `new`; empty exactly when they are equal.
    pub fn between(old: &RuleSet, new: &RuleSet) -> Self {
        let gone = old.services.keys().filter(|name| !new.services.contains_key(*name));
        let gone = gone.map(|name| (name.clone(), ServiceEdit::Removed));
        let others =
            new.services.iter().filter_map(|(name, service)| match old.services.get(name) {
                Some(previous) if previous == service => None,
                previous => Some((name.clone(), ServiceEdit::between(previous, service))),
            });
        Self {
            vips: (old.vips != new.vips).then(|| new.vips.clone()),
            ipvs: (old.ipvs != new.ipvs).then(|| new.ipvs.clone()),
            rebalance: (old.rebalance != new.rebalance).then_some(new.rebalance),
            services: gone.chain(others).collect(),
            remove_servers_after: (old.remove_servers_after != new.remove_servers_after)
                .then_some(new.remove_servers_after),
            definitions: DefinitionsEdit::between(&old.definitions, &new.definitions),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// True if it adds, changes or removes this service.
    pub fn changes_service(&self, name: &ServiceName) -> bool {
        self.services.contains_key(name)
    }

    /// True if it would change or remove this VIP group.
    pub fn changes_group(&self, group: &VipGroup) -> bool {
        self.vips.as_ref().is_some_and(|vips| vips.get(&group.name) != Some(group))
    }

    /// Applies the edit. Unchanged services stay shared with other copies of the rule set.
    pub fn apply_to(&self, rules: &mut RuleSet) {
        let Self { vips, ipvs, rebalance, services, remove_servers_after, definitions } = self;
        definitions.apply_to(&mut rules.definitions);
        rules.vips = vips.clone().unwrap_or_else(|| std::mem::take(&mut rules.vips));
        rules.ipvs = ipvs.clone().unwrap_or_else(|| std::mem::take(&mut rules.ipvs));
        rules.rebalance = rebalance.unwrap_or(rules.rebalance);
        rules.remove_servers_after = remove_servers_after.unwrap_or(rules.remove_servers_after);
        for (name, edit) in services {
            match edit {
                ServiceEdit::Removed => drop(rules.services.remove(name)),
                ServiceEdit::Whole(service) => {
                    drop(rules.services.insert(name.clone(), service.clone()))
                }
                ServiceEdit::Servers { put, removed } => {
                    let Some(service) = rules.services.get_mut(name) else { continue };
                    service.servers.retain(|server, _| !removed.contains(server));
                    service.servers.extend(put.clone());
                }
            }
        }
    }

    /// True if applying the edit to `rules` would change nothing.
    pub fn is_applied_in(&self, rules: &RuleSet) -> bool {
        let mut after = rules.clone();
        self.apply_to(&mut after);
        after == *rules
    }

    /// A one-line summary such as `services http, mail and 3 more; VIP groups`. It becomes part of
    /// the replicated state, so every release must word it alike.
    pub(super) fn summary(&self) -> String {
        let names: Vec<&str> =
            self.services.keys().take(MAX_SUMMARY_SERVICES).map(ServiceName::as_str).collect();
        let more = self.services.len() - names.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let services = (!names.is_empty()).then(|| format!("services {}{more}", names.join(", ")));
        let vips = self.vips.is_some().then(|| "VIP groups".to_owned());
        let ipvs = self.ipvs.is_some().then(|| "IPVS settings".to_owned());
        let rebalance = self.rebalance.is_some().then(|| "VIP rebalancing".to_owned());
        let nodes = self
            .remove_servers_after
            .is_some()
            .then(|| "removal of unreachable servers".to_owned());
        [services, self.definitions.summary(), vips, ipvs, rebalance, nodes]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("; ")
    }
}

impl ServiceEdit {
    fn between(previous: Option<&Shared<Service>>, service: &Shared<Service>) -> Self {
        let Some(previous) = previous.filter(|previous| differ_in_servers_only(previous, service))
        else {
            return Self::Whole(service.clone());
        };
        let is_new = |(name, server): &(&ServerName, &RealServer)| {
            previous.servers.get(*name) != Some(*server)
        };
        let put = service
            .servers
            .iter()
            .filter(is_new)
            .map(|(name, server)| (name.clone(), server.clone()));
        let removed = previous.servers.keys().filter(|name| !service.servers.contains_key(*name));
        Self::Servers { put: put.collect(), removed: removed.cloned().collect() }
    }
}

pub(super) fn differ_in_servers_only(one: &Service, other: &Service) -> bool {
    let settings = |service: &Service| Service { servers: BTreeMap::new(), ..service.clone() };
    settings(one) == settings(other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Weight,
        state::{
            fixture::{name, server_of, web},
            strategies::arb_rules,
        },
    };
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn edit_transforms_old_into_new(old in arb_rules(), new in arb_rules()) {
            let edit = RulesEdit::between(&old, &new);
            prop_assert_eq!(edit.is_empty(), old == new);
            prop_assert_eq!(edit.is_applied_in(&old), old == new);
            let mut rules = old;
            edit.apply_to(&mut rules);
            prop_assert_eq!(&rules, &new);
            prop_assert!(edit.is_applied_in(&rules));
        }
    }

    #[test]
    fn weight_change_carries_one_server() {
        let mut old = web();
        let other = Service { name: name("other"), ..Service::clone(&old.services[&name("http")]) };
        old.services.insert(name("other"), other.into());
        let mut new = old.clone();
        server_of(&mut new, "r2").weight = Weight(7);
        let edit = RulesEdit::between(&old, &new);
        let expected = ServiceEdit::Servers {
            put: [(name("r2"), server_of(&mut new, "r2").clone())].into(),
            removed: [].into(),
        };
        assert_eq!(
            edit,
            RulesEdit { services: [(name("http"), expected)].into(), ..RulesEdit::default() }
        );
        let mut rules = old.clone();
        edit.apply_to(&mut rules);
        assert!(rules.services[&name("other")].is_same(&old.services[&name("other")]));
    }
}
