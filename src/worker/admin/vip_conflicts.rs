//! Probes this director's LAN for newly configured VIPs, which a non-member may already use.

use lvs_base::clock::{BootClock, Clock};
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_model::{
    NodeName, VipGroup, VipName,
    state::{ClusterState, RuleSet, Warning},
};
use lvs_vip::guard::arp_probe::{self, Targets};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Maximum number of addresses probed per request. Further new VIPs are not checked.
const MAX_PROBED: usize = 64;
/// Those for which the ARP limit has no room in this time are reported as not probed.
const ARP_PATIENCE: Duration = Duration::from_secs(3);

/// Returns a warning for each new VIP that some host answers for. Takes half a second if there are
/// new VIPs. Skips addresses that `found` already covers.
pub async fn vip_conflicts(
    me: &NodeName,
    rules: &RuleSet,
    state: &ClusterState,
    view: &ClusterView,
    found: &[Warning],
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut unprobed = Vec::new();
    let new = new_vips(me, rules, state, view, found);
    let targets = Targets::NewVips(new.values().flatten().filter(|(vip, _)| vip.is_ipv4()).count());
    let patience_ends = BootClock.now() + ARP_PATIENCE;
    for (interface, wanted) in new {
        let addresses: BTreeSet<IpAddr> = wanted.keys().copied().collect();
        let patience = patience_ends.saturating_since(BootClock.now());
        let answers =
            match arp_probe::resolve_owners(&interface, &addresses, targets, patience).await {
                Ok(answers) => answers,
                // The probe failed, so there is nothing to warn about.
                Err(error) => {
                    tracing::debug!(interface, %error, "cannot probe the LAN for new VIPs");
                    continue;
                }
            };
        for (address, vip) in wanted {
            match answers.get(&address).map(BTreeSet::first) {
                Some(Some(mac)) => warnings.push(Warning::VipAnswers {
                    vip,
                    address,
                    hardware_address: mac.to_string(),
                    interface: interface.clone(),
                    seen_by: me.clone(),
                }),
                None if address.is_ipv4() => unprobed.push(address),
                Some(None) | None => {}
            }
        }
    }
    if !unprobed.is_empty() {
        warnings.push(Warning::VipsAreNotProbed { addresses: unprobed, node: me.clone() });
    }
    warnings
}

/// The new VIPs, grouped by the local interface that would carry them.
fn new_vips(
    me: &NodeName,
    rules: &RuleSet,
    state: &ClusterState,
    view: &ClusterView,
    found: &[Warning],
) -> BTreeMap<String, BTreeMap<IpAddr, VipName>> {
    let mut wanted: BTreeMap<String, BTreeMap<IpAddr, VipName>> = BTreeMap::new();
    let network =
        view.nodes.get(me).and_then(|node| node.network.as_ref()).filter(|_| state.is_director(me));
    let Some(network) = network else { return wanted };
    let one_interface = rules.is_on_one_interface();
    let old: BTreeSet<&IpAddr> =
        state.rules.vips.values().flat_map(|group| &group.addresses).collect();
    let known = |address: &IpAddr| {
        let covers = |warning: &Warning| match warning {
            Warning::VipIsAHostsAddress { address: host, .. } => host == address,
            _ => false,
        };
        old.contains(address) || found.iter().any(covers)
    };
    // The MASTER of a VRRP group may be outside the cluster, unless a director is that already.
    let is_shared = |group: &VipGroup| {
        let is_ours = state.rules.vips.get(&group.name).is_some_and(|old| old.vrrp.is_some())
            && Directors::new(state, view).latest_holder(&group.name).is_some();
        group.mode.uses_bgp() || group.is_external() || group.vrrp.is_some() && !is_ours
    };
    let vips = rules
        .vips
        .values()
        .filter(|group| !is_shared(group))
        .flat_map(|group| group.addresses.iter().map(move |address| (group, address)));
    for (group, address) in vips.filter(|(_, address)| !known(address)).take(MAX_PROBED) {
        let interface = network.local_interface(group.interface_of(*address), one_interface);
        if !network.lacks(interface) {
            wanted.entry(interface.to_owned()).or_default().insert(*address, group.name.clone());
        }
    }
    wanted
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::{
        NodeNetwork,
        state::fixture::{cluster, host, name, vip, web},
    };

    #[test]
    fn director_probes_new_vips_on_its_interfaces() {
        let state = cluster();
        let mut rules = web();
        let v6: IpAddr = "2001:db8::100".parse().unwrap();
        rules.vips.insert(name("six"), VipGroup { addresses: [v6].into(), ..vip("six", 103) });
        for (group, number, interface) in
            [("new", 101, "eth0"), ("odd", 102, "eth9"), ("host", 21, "eth0")]
        {
            rules.vips.insert(
                name(group),
                VipGroup { interface: interface.to_owned(), ..vip(group, number) },
            );
        }
        let network =
            NodeNetwork { interfaces: ["eth0".to_owned()].into(), ..NodeNetwork::default() };
        let node = |at: &str| {
            (
                name(at),
                NodeView { live: true, network: Some(network.clone()), ..NodeView::default() },
            )
        };
        let view = ClusterView { nodes: [node("d1"), node("r1")].into() };
        let taken =
            Warning::VipIsAHostsAddress { vip: name("host"), address: host(21), node: name("r1") };
        let probed =
            |me: &str| new_vips(&name(me), &rules, &state, &view, std::slice::from_ref(&taken));
        assert_eq!(
            probed("d1"),
            [("eth0".to_owned(), [(host(101), name("new")), (v6, name("six"))].into())].into()
        );
        assert_eq!(probed("r1"), BTreeMap::new(), "r1 is not a director");
        assert_eq!(probed("d2"), BTreeMap::new(), "d2 has not listed its interfaces yet");
    }

    #[tokio::test]
    async fn no_new_vips_means_no_probes() {
        let state = cluster();
        let view = ClusterView::default();
        assert_eq!(vip_conflicts(&name("d1"), &web(), &state, &view, &[]).await, []);
    }
}
