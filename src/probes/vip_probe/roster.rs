//! Numbers the probed services of each VIP group, so that a pass costs one bit in gossip. Pure.

use data_encoding::BASE64_NOPAD;
use lvs_model::{Service, ServiceName, VipName, state::RuleSet, verdict::stable_hash};
use std::collections::{BTreeMap, BTreeSet};

/// Bounds the memory of probers, and keeps a group's bits within one gossip value.
pub const MAX_SERVICES: usize = 4096;

/// The services that are probed continuously.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rosters {
    groups: BTreeMap<VipName, Roster>,
}

/// The probed services of one group, sorted by name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Roster {
    pub hash: u64,
    /// Each with its shape: a hash of the keys that define its probe. A pass counts for one shape.
    pub services: Vec<(ServiceName, u64)>,
}

impl Rosters {
    pub fn from_rules(rules: &RuleSet) -> Self {
        let mut groups = BTreeMap::<VipName, Roster>::new();
        for service in
            rules.services.values().filter(|service| !service.no_vip_probe).take(MAX_SERVICES)
        {
            let roster = groups.entry(service.vip.clone()).or_default();
            let shape = shape(rules, service);
            roster.hash = stable_hash(&[roster.hash.to_be_bytes(), shape.to_be_bytes()].concat());
            roster.services.push((service.name.clone(), shape));
        }
        Self { groups }
    }

    pub(super) fn group(&self, vip: &VipName) -> Option<&Roster> {
        self.groups.get(vip)
    }

    pub(super) fn shapes(&self) -> BTreeSet<u64> {
        self.groups.values().flat_map(|roster| &roster.services).map(|(_, shape)| *shape).collect()
    }

    /// The roster of a service, its position there, and its shape.
    pub(super) fn find(&self, service: &Service) -> Option<(&Roster, usize, u64)> {
        let roster = self.group(&service.vip)?;
        let position =
            roster.services.binary_search_by(|(name, _)| name.cmp(&service.name)).ok()?;
        Some((roster, position, roster.services[position].1))
    }
}

pub(super) fn shape(rules: &RuleSet, service: &Service) -> u64 {
    let addresses = rules.addresses_of(service).into_iter().map(|address| address.to_string());
    let checks =
        service.common_checks().map(|check| format!("{} {}", check.kind, check.port.unwrap_or(0)));
    let parts: Vec<String> = [format!("{} {}", service.name, service.listener)]
        .into_iter()
        .chain(addresses)
        .chain(checks)
        .collect();
    stable_hash(parts.join(" ").as_bytes())
}

/// One bit for each service of a roster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Bits(Vec<u8>);

impl Bits {
    pub fn set(&mut self, position: usize) {
        self.0.resize(self.0.len().max(position / 8 + 1), 0);
        self.0[position / 8] |= 1 << (position % 8);
    }

    pub fn get(&self, position: usize) -> bool {
        self.0.get(position / 8).is_some_and(|byte| byte & (1 << (position % 8)) != 0)
    }

    pub fn encode(&self) -> String {
        BASE64_NOPAD.encode(&self.0)
    }

    /// Invalid text has no bit set.
    pub fn decode(text: &str) -> Self {
        Self(BASE64_NOPAD.decode(text.as_bytes()).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Listener, Weight,
        state::fixture::{server_of, service, web},
    };

    #[test]
    fn roster_ignores_servers_but_not_the_listener() {
        let mut rules = web();
        server_of(&mut rules, "r1").weight = Weight(5);
        assert_eq!(Rosters::from_rules(&rules), Rosters::from_rules(&web()));
        service(&mut rules).listener = Listener::Mark(1);
        assert_ne!(Rosters::from_rules(&rules), Rosters::from_rules(&web()));
    }

    #[test]
    fn largest_roster_fits_a_gossip_value() {
        let mut bits = Bits::default();
        [9, MAX_SERVICES - 1].into_iter().for_each(|position| bits.set(position));
        let text = bits.encode();
        let read = Bits::decode(&text);
        assert_eq!(
            (0..2 * MAX_SERVICES).filter(|position| read.get(*position)).collect::<Vec<_>>(),
            [9, MAX_SERVICES - 1]
        );
        assert!(text.len() < 1024);
    }
}
