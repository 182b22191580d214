//! The IPVS services, and the addresses on `lo`, that belong to the cluster. No I/O.

use lvs_kernel::ServiceKey;
use lvs_model::{Listener, VipGroup, state::RuleSet};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::IpAddr};

/// Services on these addresses or marks belong to the cluster, regardless of who created them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Claims {
    /// Addresses of the VIP groups that have services.
    pub vips: BTreeSet<IpAddr>,
    /// Firewall marks of services.
    #[serde(default)]
    pub marks: BTreeSet<u32>,
    /// The VIPs that the agent has added to `lo`. `Owned` stores them.
    #[serde(skip)]
    pub added_to_lo: BTreeSet<IpAddr>,
}

impl Claims {
    /// The VIPs and marks in a configuration. A group without services claims nothing, because
    /// another program, such as kube-proxy, may serve its addresses.
    pub fn from_rules(rules: &RuleSet) -> Self {
        let marks = rules.services.values().filter_map(|service| match service.listener {
            Listener::Mark(mark) => Some(mark),
            Listener::Ports(..) => None,
        });
        let served: BTreeSet<_> = rules.services.values().map(|service| &service.vip).collect();
        let groups = served.into_iter().filter_map(|name| rules.vips.get(name));
        Self {
            vips: groups.flat_map(VipGroup::routable_addresses).collect(),
            marks: marks.collect(),
            added_to_lo: BTreeSet::new(),
        }
    }

    /// Returns true if the service belongs to the cluster.
    pub fn contains(&self, key: &ServiceKey) -> bool {
        match key {
            ServiceKey::Address { address, .. } => self.vips.contains(address),
            ServiceKey::Mark { mark, .. } => self.marks.contains(mark),
        }
    }

    pub fn union(&self, others: &Self) -> Self {
        Self {
            vips: &self.vips | &others.vips,
            marks: &self.marks | &others.marks,
            added_to_lo: &self.added_to_lo | &others.added_to_lo,
        }
    }

    /// Keeps the VIPs and marks that match the predicates.
    pub fn retain(&mut self, vip: impl FnMut(&IpAddr) -> bool, mark: impl FnMut(&u32) -> bool) {
        self.vips.retain(vip);
        self.marks.retain(mark);
    }
}
