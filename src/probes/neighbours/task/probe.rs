//! Probes the assigned VIPs by ARP or neighbour discovery.

use super::inputs::{NeighbourInputs, update_report};
use crate::neighbours::{
    arp_probes::{ArpProbes, Replies},
    probers::{ArpAssignment, GroupPart, assignments},
    remove_network_replies,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_kernel::io::lans::has_carrier;
use lvs_model::NeighbourReport;
use lvs_vip::guard::arp_probe::{self, Targets};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Enough for a full batch under the lowest ARP limit.
const ARP_PATIENCE: Duration = Duration::from_mins(4);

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
    let mut probes = ArpProbes::default();
    loop {
        let now = BootClock.now();
        let (state, view) = inputs.snapshot();
        probes.set_assignments(assignments(&inputs.me, &state, &view), now);
        for (interface, parts) in probes.due(now) {
            probe(&mut probes, &interface, parts).await;
        }
        update_report(&out, |report| report.answers = probes.reported());
        inputs.wait(probes.deadline()).await;
    }
}

async fn probe(probes: &mut ArpProbes, interface: &str, parts: BTreeMap<GroupPart, ArpAssignment>) {
    let addresses: BTreeSet<_> =
        parts.values().flat_map(|assignment| &assignment.addresses).copied().collect();
    // A node without carrier reports nothing about others.
    let replies = if has_carrier(interface) {
        arp_probe::resolve_owners(interface, &addresses, Targets::Vips, ARP_PATIENCE).await
    } else {
        Ok(Replies::new())
    };
    let replies = replies.unwrap_or_default();
    for (part, assignment) in parts {
        let ArpAssignment { holder_address, expected, .. } = &assignment;
        let mut own = replies.clone();
        own.retain(|vip, _| assignment.addresses.contains(vip));
        remove_network_replies(&mut own, interface, *holder_address, expected).await;
        probes.record(&part, &assignment, &own, BootClock.now());
    }
}
