//! Reports VRRP groups whose advertisements cannot reach this director.

use super::monitor::{Fact, Facts, Monitor, Readings};
use lvs_host::{local_names, peer_on_other_interface};
use lvs_model::{Fault, VipGroup};
use std::time::Duration;

#[derive(Default)]
pub(super) struct PeerInterfaces;

impl Monitor for PeerInterfaces {
    const PERIOD: Option<Duration> = None;
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::Host];

    fn applies(facts: &Facts) -> bool {
        facts.is_director() && unicast_groups(facts).next().is_some()
    }

    fn check(&mut self, facts: &Facts, _: &Readings) -> Vec<Fault> {
        let names = local_names(&facts.state, &facts.config);
        let fault = |group: &VipGroup| {
            peer_on_other_interface(group, names.get(&group.interface)?, &facts.host.addresses)
        };
        unicast_groups(facts).filter_map(fault).collect()
    }
}

fn unicast_groups(facts: &Facts) -> impl Iterator<Item = &VipGroup> {
    facts.state.rules.vips.values().filter(|group| {
        group.preference.allows(&facts.config.node)
            && group.vrrp.as_ref().is_some_and(|instance| !instance.peers.is_empty())
    })
}
