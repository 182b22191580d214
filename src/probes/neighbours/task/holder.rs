//! Checks the gateways' caches for this node's VIPs, re-announces the VIPs while neighbours
//! disagree, logs disagreements, and tells the guard of duplicate hosts.

use super::inputs::{NeighbourInputs, update_report};
use crate::neighbours::{
    disagreement::{self, Disagreement, DisagreementKind},
    duplicate_hosts,
    gateway_caches::{BatchResults, CacheEntry, GatewayCaches, HeldVips, VipBatch},
    io::echo,
    partitions::Partitions,
    reannounce::Reannouncer,
};
use futures_util::StreamExt as _;
use lvs_base::clock::{BootClock, Clock};
use lvs_cluster::{directors::HolderClaim, gossip::ClusterView};
use lvs_kernel::io::{gateways, own_ipv6_addresses};
use lvs_model::{NeighbourReport, NodeName, VipGroup, VipName, state::ClusterState};
use lvs_vip::guard::GuardGone;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Maximum echo requests in flight, since gateways rate-limit their replies.
const MAX_ECHOES: usize = 8;

/// Runs until `shutdown`. Fails if the guard is gone.
pub async fn run(
    inputs: NeighbourInputs,
    out: watch::Sender<Arc<NeighbourReport>>,
    shutdown: CancellationToken,
) -> Result<(), GuardGone> {
    // The next worker makes any announcement that is cancelled here.
    tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        ended = run_loop(inputs, out) => ended,
    }
}

async fn run_loop(
    mut inputs: NeighbourInputs,
    out: watch::Sender<Arc<NeighbourReport>>,
) -> Result<(), GuardGone> {
    let mut reannouncer = Reannouncer::default();
    let mut caches = GatewayCaches::default();
    let mut logged = BTreeMap::new();
    let mut partitions = Partitions::default();
    let mut known_duplicate_hosts = BTreeSet::new();
    // The guard may still have those of an earlier worker.
    inputs.guard.duplicate_hosts(BTreeSet::new())?;
    loop {
        let (state, view) = inputs.snapshot();
        let held = held(&inputs.me, &state, &view);
        let is_held: BTreeSet<VipName> = held.keys().cloned().collect();
        let rejoined = partitions.ended(&inputs.me, &is_held, &state, &view);
        if !rejoined.is_empty() {
            inputs.guard.announce(rejoined)?;
        }
        caches.set_held(held, BootClock.now());
        if let Some(batch) = caches.due(BootClock.now()) {
            let found = check_gateways(&batch).await;
            caches.record(&batch, &found, BootClock.now());
        }
        update_report(&out, |report| report.stale = caches.reported());
        let found = disagreement::reported(&state, &view);
        let duplicate_hosts =
            duplicate_hosts::updated(&known_duplicate_hosts, &found, &state, &view);
        if duplicate_hosts != known_duplicate_hosts {
            inputs.guard.duplicate_hosts(duplicate_hosts.clone())?;
            known_duplicate_hosts = duplicate_hosts;
        }
        let found = found.into_iter().filter(|found| is_held.contains(&found.group));
        let found: Vec<Disagreement> = found.filter(|found| found.holder == inputs.me).collect();
        let disputed: BTreeSet<VipName> =
            found.iter().map(|found| found.group.clone()).chain(caches.stale_groups()).collect();
        log(&mut logged, found, &is_held);
        let due: BTreeSet<VipName> =
            reannouncer.due(&disputed, BootClock.now()).intersection(&is_held).cloned().collect();
        if !due.is_empty() {
            tracing::info!(
                vips = %names(&due),
                "re-announcing VIPs that neighbours resolve to another machine"
            );
            inputs.guard.announce(due)?;
        }
        inputs
            .wait(caches.deadline().into_iter().chain(reannouncer.deadline(&disputed)).min())
            .await;
    }
}

/// The groups that this node holds, with their local interfaces.
fn held(me: &NodeName, state: &ClusterState, view: &ClusterView) -> BTreeMap<VipName, HeldVips> {
    let Some(own) = view.nodes.get(me) else { return BTreeMap::new() };
    let Some(network) = &own.network else { return BTreeMap::new() };
    let one_interface = state.rules.is_on_one_interface();
    let held = |group: &VipGroup| {
        let tenure = HolderClaim::from_holding(me, own.holding.get(&group.name)?)?.tenure();
        let interface = network.local_interface(&group.interface, one_interface).to_owned();
        // A cached virtual MAC is correct on whichever director holds the group.
        let virtual_mac = group.virtual_mac();
        let has_it = |vip: &IpAddr| {
            group
                .vrrp
                .as_ref()
                .is_some_and(|instance| virtual_mac == Some(instance.mac(vip.is_ipv4())))
        };
        // Addresses on other interfaces are the real servers' return path; no gateway sends to
        // them, nor to a link-local one.
        let vips = group.addresses_on(&group.interface);
        let vips = vips.filter(|vip| !has_it(vip) && !lvs_model::is_link_scoped(vip)).collect();
        Some((group.name.clone(), HeldVips { tenure, interface, vips }))
    };
    state
        .rules
        .vips
        .values()
        .filter(|group| group.placements().next().is_some())
        .filter_map(held)
        .collect()
}

async fn check_gateways(batch: &VipBatch) -> BatchResults {
    let mut found = BatchResults::new();
    for gateway in gateways(&batch.interface, &batch.vips).unwrap_or_default().entries {
        let vips: Vec<IpAddr> =
            batch.vips.iter().copied().filter(|vip| vip.is_ipv4() == gateway.is_ipv4()).collect();
        let own = own_address(&batch.interface, gateway);
        let replies =
            || async { echo::ping(&batch.interface, own, gateway).await.unwrap_or(false) };
        let mut caches: Vec<(IpAddr, CacheEntry)> = if replies().await {
            let checks = vips.iter().copied().map(|vip| cache(&batch.interface, vip, gateway));
            futures_util::stream::iter(checks).buffer_unordered(MAX_ECHOES).collect().await
        } else {
            vips.iter().map(|vip| (*vip, CacheEntry::Unknown)).collect()
        };
        if caches.iter().any(|(_, cache)| *cache == CacheEntry::Stale) && !replies().await {
            // The gateway has become unreachable.
            caches = vips.iter().map(|vip| (*vip, CacheEntry::Unknown)).collect();
        }
        found.extend(caches.into_iter().map(|(vip, cache)| ((vip, gateway), cache)));
    }
    found
}

/// The source address for testing that a gateway replies at all; `None` lets the kernel choose. For
/// IPv6 it would choose the link-local address, which a gateway may answer even if it answers no
/// global one.
fn own_address(interface: &str, gateway: IpAddr) -> Option<IpAddr> {
    if gateway.is_ipv4() {
        return None;
    }
    let own = own_ipv6_addresses(interface).ok()?;
    own.into_iter().find(|own| !own.is_unicast_link_local()).map(IpAddr::V6)
}

async fn cache(interface: &str, vip: IpAddr, gateway: IpAddr) -> (IpAddr, CacheEntry) {
    let cache = match echo::ping(interface, Some(vip), gateway).await {
        Ok(true) => CacheEntry::Correct,
        Ok(false) => CacheEntry::Stale,
        Err(error) => {
            tracing::debug!(interface, %vip, %gateway, %error, "cannot ping a gateway from a VIP");
            CacheEntry::Unknown
        }
    };
    (vip, cache)
}

/// Logs each disagreement when it starts, and its end if the group is still held.
fn log(
    logged: &mut BTreeMap<(VipName, DisagreementKind), BTreeSet<IpAddr>>,
    found: Vec<Disagreement>,
    held: &BTreeSet<VipName>,
) {
    let mut before = std::mem::take(logged);
    for Disagreement { group, kind, addresses, seen_by, .. } in found {
        let about = (group, kind);
        if before.remove(&about).as_ref() != Some(&addresses) {
            let (vip, kind) = &about;
            let places = names(&addresses);
            let seen_by = names(&seen_by);
            match kind {
                DisagreementKind::OtherHost { mac, owner: Some((node, interface)), .. } => {
                    tracing::warn!(
                        %vip,
                        places,
                        %mac,
                        owner = %node,
                        interface,
                        seen_by,
                        "address conflict: another member answers for the VIP"
                    );
                }
                DisagreementKind::OtherHost { mac, owner: None, .. } => {
                    tracing::warn!(
                        %vip,
                        places,
                        %mac,
                        seen_by,
                        "address conflict: a non-member answers for the VIP"
                    );
                }
                DisagreementKind::Unanswered => {
                    tracing::warn!(%vip, places, seen_by, "no host answers for the VIP")
                }
                DisagreementKind::StaleGateway(gateway) => {
                    tracing::warn!(
                        %vip,
                        places,
                        %gateway,
                        "a gateway still has a stale entry for the VIP after re-announcing"
                    );
                }
            }
        }
        logged.insert(about, addresses);
    }
    let ongoing: BTreeSet<&VipName> = logged.keys().map(|(vip, _)| vip).collect();
    let resolved: BTreeSet<&VipName> =
        before.keys().map(|(vip, _)| vip).filter(|vip| held.contains(*vip)).collect();
    for vip in resolved.difference(&ongoing) {
        tracing::info!(%vip, "neighbours resolve the VIP correctly again");
    }
}

fn names<T: ToString>(all: &BTreeSet<T>) -> String {
    all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
