//! Probes the assigned VIPs by ARP or neighbour discovery, and reports this node's LANs.

use super::inputs::{NeighbourInputs, update_report};
use crate::neighbours::{
    arp_probes::{ArpProbes, Replies},
    probers::{Assignment, GroupPart, assignments},
};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::kernel::io::lans::{bond_members, has_carrier, lans};
use lvs_model::{Lan, NeighbourReport, NodeName, state::ClusterState};
use lvs_vip::guard::arp_probe;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The poll interval for this node's interfaces.
const LAN_POLL: Duration = Duration::from_secs(5);

/// Runs until `shutdown`.
pub async fn run(
    inputs: NeighbourInputs,
    out: watch::Sender<Arc<NeighbourReport>>,
    shutdown: CancellationToken,
) {
    // Probes change nothing, so they can be cancelled anywhere.
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = probe_loop(inputs, out) => {}
    }
}

async fn probe_loop(mut inputs: NeighbourInputs, out: watch::Sender<Arc<NeighbourReport>>) {
    let (mut probes, mut poll_at) = (ArpProbes::default(), BootInstant::default());
    loop {
        let now = BootClock.now();
        let (state, view) = inputs.snapshot();
        if poll_at <= now {
            update_report(&out, |report| report.lans = own_lans(&inputs.me, &state, &view));
            poll_at = now + LAN_POLL;
        }
        probes.set_assignments(assignments(&inputs.me, &state, &view), now);
        for (interface, parts) in probes.due(now) {
            probe(&mut probes, &interface, parts).await;
        }
        update_report(&out, |report| report.answers = probes.reported());
        let next = probes.deadline().into_iter().chain([poll_at]).min().unwrap_or(poll_at);
        inputs.wait(Some(next)).await;
    }
}

async fn probe(probes: &mut ArpProbes, interface: &str, parts: BTreeMap<GroupPart, Assignment>) {
    let addresses: BTreeSet<_> =
        parts.values().flat_map(|assignment| &assignment.addresses).copied().collect();
    // A node without carrier reports nothing about others.
    let replies = if has_carrier(interface) {
        arp_probe::resolve_owners(interface, &addresses).await
    } else {
        Ok(Replies::new())
    };
    let replies = replies.unwrap_or_default();
    for (part, assignment) in parts {
        probes.record(&part, &assignment, &replies, BootClock.now());
    }
}

/// This node's relevant interfaces: those that carry VIPs or have a network, and their bond
/// members.
fn own_lans(me: &NodeName, state: &ClusterState, view: &ClusterView) -> BTreeMap<String, Lan> {
    let Ok(mut all) = lans() else { return BTreeMap::new() };
    let (network, one) = (
        view.nodes.get(me).and_then(|node| node.network.as_ref()),
        state.rules.is_on_one_interface(),
    );
    let here = |configured| {
        network.map_or(configured, |network| network.local_interface(configured, one)).to_owned()
    };
    let mut wanted: BTreeSet<String> = state.rules.interfaces().into_iter().map(here).collect();
    wanted.extend(
        all.iter().filter(|(_, lan)| !lan.networks.is_empty()).map(|(name, _)| name.clone()),
    );
    let below: Vec<String> = wanted.iter().flat_map(|interface| bond_members(interface)).collect();
    wanted.extend(below);
    all.retain(|interface, _| wanted.contains(interface));
    all
}
