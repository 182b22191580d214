//! What leads from one rule set to another, as the log carries it: a change of one server is as long as that server, however many others there are.

use super::state::RuleSet;
use crate::base::shared::Shared;
use crate::model::{IpvsSettings, RealServer, Rebalance, ServerName, Service, ServiceName, VipGroup, VipName, level::is_default};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Services that are named where an edit is told in one line.
const SERVICES_NAMED: usize = 8;

/// The parts of a rule set that change. It is made for one rule set and means nothing on another.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RulesEdit {
    /// All VIP groups, where one of them changes: they are few.
    vips: Option<BTreeMap<VipName, VipGroup>>,
    /// Settings of IPVS itself, where one of them changes.
    ipvs: Option<IpvsSettings>,
    /// Whether VIP groups spread, where that changes.
    #[serde(default)]
    rebalance: Option<Rebalance>,
    /// Services that come, go or change.
    services: BTreeMap<ServiceName, ServiceEdit>,
    /// The new value, where that changes.
    #[serde(default, skip_serializing_if = "is_default")]
    remove_servers_after: Option<Option<Duration>>,
}

/// What becomes of one service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum ServiceEdit {
    /// It goes.
    Removed,
    /// It is new, or more of it changes than servers.
    Whole(Shared<Service>),
    /// Only some of its servers change.
    Servers {
        /// New ones, and those that are different now.
        put: BTreeMap<ServerName, RealServer>,
        /// Those that go.
        removed: BTreeSet<ServerName>,
    },
}

impl RulesEdit {
    /// What leads from `old` to `new`; empty exactly when they are equal.
    pub fn between(old: &RuleSet, new: &RuleSet) -> Self {
        let gone = old.services.keys().filter(|name| !new.services.contains_key(*name));
        let gone = gone.map(|name| (name.clone(), ServiceEdit::Removed));
        let others = new.services.iter().filter_map(|(name, service)| match old.services.get(name) {
            Some(former) if former == service => None,
            former => Some((name.clone(), ServiceEdit::between(former, service))),
        });
        Self {
            vips: (old.vips != new.vips).then(|| new.vips.clone()),
            ipvs: (old.ipvs != new.ipvs).then(|| new.ipvs.clone()),
            rebalance: (old.rebalance != new.rebalance).then_some(new.rebalance),
            services: gone.chain(others).collect(),
            remove_servers_after: (old.remove_servers_after != new.remove_servers_after).then_some(new.remove_servers_after),
        }
    }

    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Makes the rule set that it was made for into the new one. What does not change stays shared with all who have it.
    pub fn apply_to(&self, rules: &mut RuleSet) {
        let Self { vips, ipvs, rebalance, services, remove_servers_after } = self;
        rules.vips = vips.clone().unwrap_or_else(|| std::mem::take(&mut rules.vips));
        rules.ipvs = ipvs.clone().unwrap_or_else(|| std::mem::take(&mut rules.ipvs));
        rules.rebalance = rebalance.unwrap_or(rules.rebalance);
        rules.remove_servers_after = remove_servers_after.unwrap_or(rules.remove_servers_after);
        for (name, edit) in services {
            match edit {
                ServiceEdit::Removed => drop(rules.services.remove(name)),
                ServiceEdit::Whole(service) => drop(rules.services.insert(name.clone(), service.clone())),
                ServiceEdit::Servers { put, removed } => {
                    let Some(service) = rules.services.get_mut(name) else { continue };
                    service.servers.retain(|server, _| !removed.contains(server));
                    service.servers.extend(put.clone());
                }
            }
        }
    }

    /// Whether `rules` are as they would be after it.
    pub fn is_made_in(&self, rules: &RuleSet) -> bool {
        let mut after = rules.clone();
        self.apply_to(&mut after);
        after == *rules
    }

    /// What it changes, in one line for people: `services http, mail and 3 more; VIP groups`.
    pub(super) fn summary(&self) -> String {
        let names: Vec<&str> = self.services.keys().take(SERVICES_NAMED).map(ServiceName::as_str).collect();
        let more = self.services.len() - names.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let services = (!names.is_empty()).then(|| format!("services {}{more}", names.join(", ")));
        let vips = self.vips.is_some().then(|| "VIP groups".to_owned());
        let ipvs = self.ipvs.is_some().then(|| "settings of IPVS".to_owned());
        let rebalance = self.rebalance.is_some().then(|| "the spreading of VIP groups".to_owned());
        let nodes = self.remove_servers_after.is_some().then(|| "the removal of unreachable servers".to_owned());
        [services, vips, ipvs, rebalance, nodes].into_iter().flatten().collect::<Vec<_>>().join("; ")
    }

    /// The services that it touches.
    pub(super) fn touches(&self, service: &ServiceName) -> bool {
        self.services.contains_key(service)
    }
}

impl ServiceEdit {
    fn between(former: Option<&Shared<Service>>, service: &Shared<Service>) -> Self {
        let Some(former) = former.filter(|former| differ_in_servers_only(former, service)) else {
            return Self::Whole(service.clone());
        };
        let is_new = |(name, server): &(&ServerName, &RealServer)| former.servers.get(*name) != Some(*server);
        let put = service.servers.iter().filter(is_new).map(|(name, server)| (name.clone(), server.clone()));
        let removed = former.servers.keys().filter(|name| !service.servers.contains_key(*name));
        Self::Servers { put: put.collect(), removed: removed.cloned().collect() }
    }
}

fn differ_in_servers_only(one: &Service, other: &Service) -> bool {
    // Named one by one, so that the next field of a service is not forgotten here.
    let Service {
        name,
        vip,
        addresses,
        listener,
        scheduler,
        scheduler_flags,
        persistence,
        one_packet,
        check,
        further_checks,
        when_down,
        servers: _,
        no_vip_probe,
    } = one;
    *name == other.name
        && *vip == other.vip
        && *addresses == other.addresses
        && *listener == other.listener
        && *scheduler == other.scheduler
        && *scheduler_flags == other.scheduler_flags
        && *persistence == other.persistence
        && *one_packet == other.one_packet
        && *check == other.check
        && *further_checks == other.further_checks
        && *when_down == other.when_down
        && *no_vip_probe == other.no_vip_probe
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::Weight,
        rules::fixture::{name, server_of, some_rules, web},
    };
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_edit_leads_from_one_rule_set_to_the_other(old in some_rules(), new in some_rules()) {
            let edit = RulesEdit::between(&old, &new);
            prop_assert_eq!(edit.is_empty(), old == new);
            prop_assert_eq!(edit.is_made_in(&old), old == new);
            let mut rules = old;
            edit.apply_to(&mut rules);
            prop_assert_eq!(&rules, &new);
            prop_assert!(edit.is_made_in(&rules));
        }
    }

    #[test]
    fn another_weight_is_one_server_and_leaves_other_services_shared() {
        let mut old = web();
        let other = Service { name: name("other"), ..Service::clone(&old.services[&name("http")]) };
        old.services.insert(name("other"), other.into());
        let mut new = old.clone();
        server_of(&mut new, "r2").weight = Weight(7);
        let edit = RulesEdit::between(&old, &new);
        let expected = ServiceEdit::Servers { put: [(name("r2"), server_of(&mut new, "r2").clone())].into(), removed: [].into() };
        assert_eq!(edit, RulesEdit { services: [(name("http"), expected)].into(), ..RulesEdit::default() });
        let mut rules = old.clone();
        edit.apply_to(&mut rules);
        assert!(rules.services[&name("other")].is_same(&old.services[&name("other")]));
    }
}
