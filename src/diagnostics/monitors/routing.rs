//! Notices routes and reverse path filters with which a director loses distant clients only. Probes
//! come from the cluster's own networks, so they keep passing.

use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use lvs_health::path_probe::address_towards;
use lvs_host::{ReversePath, local_names};
use lvs_model::{Code, Fault, Penalties, Penalty, Subject, VipName};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

/// The filter must drop packets in this many polls in a row, which stray ones do not cause.
const DROPPING_POLLS: u32 = 3;

fn default_route_lost(vip: VipName) -> Fault {
    Fault::warning(
        Code::DefaultRouteLost,
        Subject::Vip(vip.clone()),
        format!(
            "NAT responses of VIP {vip} cannot reach other networks through this director: its \
             default route is gone"
        ),
        "restore it; if it is not needed, run `lvs-agent restart` there",
    )
}

fn clients_filtered(interface: &str) -> Fault {
    Fault::warning(
        Code::ClientsFiltered,
        Subject::ThisNode,
        format!(
            "clients that arrive on {interface} are dropped: rp_filter is strict, and the default \
             route uses another interface"
        ),
        format!("set net.ipv4.conf.{interface}.rp_filter to 2"),
    )
}

#[derive(Default)]
pub(super) struct DefaultRouteMonitor {
    /// Many directors never have a default route, and need none.
    had_route: bool,
}

impl DefaultRouteMonitor {
    /// The groups whose responses needed the default route, if it is gone.
    fn cut_off_groups(&self, facts: &Facts) -> Vec<VipName> {
        if !self.had_route || facts.host.has_default_route != Some(false) {
            return Vec::new();
        }
        let has_ipv4 = |name: &&VipName| {
            let group = facts.state.rules.vips.get(*name);
            group.is_some_and(|group| group.addresses.iter().any(IpAddr::is_ipv4))
        };
        let groups: BTreeSet<&VipName> = translated_groups(facts).collect();
        groups.into_iter().filter(has_ipv4).cloned().collect()
    }
}

impl Monitor for DefaultRouteMonitor {
    const PERIOD: Option<Duration> = None;
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::Host];

    fn applies(facts: &Facts) -> bool {
        // A route of a group itself exists only while the group is held.
        facts.is_director()
            && facts.state.rules.vips.values().all(|group| group.routing.routes.is_empty())
            && translated_groups(facts).next().is_some()
    }

    fn check(&mut self, facts: &Facts, _: &Readings) -> Vec<Fault> {
        self.had_route |= facts.host.has_default_route == Some(true);
        self.cut_off_groups(facts).into_iter().map(default_route_lost).collect()
    }

    fn penalties(&self, facts: &Facts) -> Penalties {
        self.cut_off_groups(facts).into_iter().map(|vip| (vip, Penalty::NoDefaultRoute)).collect()
    }
}

/// The group of each service whose responses pass the director.
fn translated_groups(facts: &Facts) -> impl Iterator<Item = &VipName> {
    let services = facts.state.rules.services.values();
    let translated =
        services.filter(|service| service.servers.values().any(|it| it.forward.is_nat()));
    translated.map(|service| &service.vip)
}

#[derive(Default)]
pub(super) struct ReversePathFilter {
    drops: Option<u64>,
    dropping_polls: u32,
}

impl ReversePathFilter {
    /// The number of polls in a row that have found new drops, with this one.
    fn dropping_polls_with(&self, drops: Option<u64>) -> u32 {
        let has_risen = self.drops.is_some() && drops > self.drops;
        if has_risen { self.dropping_polls.saturating_add(1) } else { 0 }
    }
}

impl Monitor for ReversePathFilter {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(2));
    const FOLLOWS: &[Fact] = &[Fact::State];

    fn applies(facts: &Facts) -> bool {
        facts.is_director() && !facts.state.rules.services.is_empty()
    }

    fn needs(&self, facts: &Facts, so_far: &Readings) -> Vec<Reading> {
        let keeps_dropping = self.dropping_polls_with(so_far.filter_drops) >= DROPPING_POLLS;
        let filters = keeps_dropping.then(|| Reading::Filters(entrances(facts)));
        [Reading::FilterDrops].into_iter().chain(filters).collect()
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        self.dropping_polls = self.dropping_polls_with(readings.filter_drops);
        self.drops = readings.filter_drops;
        let filtered = readings.filters.iter().filter(|(name, harm)| {
            **harm == ReversePath::DropsDistant && entrances(facts).contains(*name)
        });
        filtered.map(|(name, _)| clients_filtered(name)).collect()
    }
}

/// The interfaces on which clients arrive.
fn entrances(Facts { state, config, host, .. }: &Facts) -> BTreeSet<String> {
    let names = local_names(state, config);
    let placements = state.rules.vips.values().flat_map(|group| group.placements());
    let mut found: BTreeSet<String> =
        placements.filter_map(|(configured, _)| names.get(configured).cloned()).collect();
    if state.rules.vips.values().any(|group| group.mode.uses_bgp()) {
        let routers = config.bgp.iter().flat_map(|bgp| &bgp.neighbors).map(|router| router.address);
        let towards = routers.chain(config.bgp.is_none().then_some(config.address.ip()));
        found.extend(
            towards.filter_map(|to| Some(address_towards(&host.addresses, to)?.interface.clone())),
        );
    }
    found
}
