//! Probes the assigned VIPs by ARP or neighbour discovery, and reports this node's LANs.

use super::known::{NeighbourInputs, say};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_cluster::gossip::ClusterView;
use lvs_vip::guard::io::arp_probe;
use lvs_dataplane::kernel::io::lans::{below_bond, has_carrier, lans};
use lvs_model::{Lan, NeighbourReport, NodeName, state::ClusterState};
use crate::neighbours::{askers::{Duty, Part, duties}, asking::{Answers, Asking}};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The poll interval for this node's interfaces.
const LOOK: Duration = Duration::from_secs(5);

/// Runs until `shutdown`.
pub async fn run(inputs: NeighbourInputs, out: watch::Sender<Arc<NeighbourReport>>, shutdown: CancellationToken) {
    // Probes change nothing, so they can be cancelled anywhere.
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = ask(inputs, out) => {}
    }
}

async fn ask(mut inputs: NeighbourInputs, out: watch::Sender<Arc<NeighbourReport>>) {
    let (mut asking, mut look_at) = (Asking::default(), BootInstant::default());
    loop {
        let now = BootClock.now();
        let (state, view) = inputs.known();
        if look_at <= now {
            say(&out, |report| report.lans = own_lans(&inputs.me, &state, &view));
            look_at = now + LOOK;
        }
        asking.duties_are(duties(&inputs.me, &state, &view), now);
        for (interface, parts) in asking.due(now) {
            ask_for(&mut asking, &interface, parts).await;
        }
        say(&out, |report| report.answers = asking.told());
        let next = asking.deadline().into_iter().chain([look_at]).min().unwrap_or(look_at);
        inputs.until(Some(next)).await;
    }
}

async fn ask_for(asking: &mut Asking, interface: &str, parts: BTreeMap<Part, Duty>) {
    let addresses: BTreeSet<_> = parts.values().flat_map(|duty| &duty.addresses).copied().collect();
    // A node without carrier reports nothing about others.
    let answers = if has_carrier(interface) { arp_probe::answers(interface, &addresses).await } else { Ok(Answers::new()) };
    let answers = answers.unwrap_or_default();
    for (part, duty) in parts {
        asking.heard(&part, &duty, &answers, BootClock.now());
    }
}

/// This node's relevant interfaces: those that carry VIPs or have a network, and their bond
/// members.
fn own_lans(me: &NodeName, state: &ClusterState, view: &ClusterView) -> BTreeMap<String, Lan> {
    let Ok(mut all) = lans() else { return BTreeMap::new() };
    let (network, one) = (view.nodes.get(me).and_then(|node| node.network.as_ref()), state.rules.is_on_one_interface());
    let here = |called| network.map_or(called, |network| network.places(called, one)).to_owned();
    let mut wanted: BTreeSet<String> = state.rules.interfaces().into_iter().map(here).collect();
    wanted.extend(all.iter().filter(|(_, lan)| !lan.networks.is_empty()).map(|(name, _)| name.clone()));
    let below: Vec<String> = wanted.iter().flat_map(|interface| below_bond(interface)).collect();
    wanted.extend(below);
    all.retain(|interface, _| wanted.contains(interface));
    all
}
