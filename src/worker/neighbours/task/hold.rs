//! Checks the gateways' caches for this node's VIPs, re-announces the VIPs while neighbours
//! disagree, and logs disagreements.

use super::known::{NeighbourInputs, say};
use lvs_base::clock::{BootClock, Clock};
use lvs_cluster::gossip::ClusterView;
use lvs_vip::guard::GuardGone;
use lvs_dataplane::kernel::io::ipv6_tables::own_ipv6_addresses;
use lvs_model::{NeighbourReport, NodeName, VipGroup, VipName, state::ClusterState};
use crate::neighbours::{again::Again, caches::{Cache, Caches, Found, Held, Look}, disagreement::{Disagreement, Mistaken, disagreements}, io::{echo, gateways::gateways}, seen::tenure};
use futures_util::StreamExt as _;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Maximum echo requests in flight, since gateways rate-limit their replies.
const ECHOES: usize = 8;

/// Runs until `shutdown`. Fails if the guard is gone.
pub async fn run(
    inputs: NeighbourInputs,
    out: watch::Sender<Arc<NeighbourReport>>,
    shutdown: CancellationToken,
) -> Result<(), GuardGone> {
    // The next worker makes any announcement that is cancelled here.
    tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        ended = look(inputs, out) => ended,
    }
}

async fn look(mut inputs: NeighbourInputs, out: watch::Sender<Arc<NeighbourReport>>) -> Result<(), GuardGone> {
    let (mut again, mut caches, mut logged) = (Again::default(), Caches::default(), BTreeMap::new());
    loop {
        let (state, view) = inputs.known();
        let held = held(&inputs.me, &state, &view);
        let is_held: BTreeSet<VipName> = held.keys().cloned().collect();
        caches.held_are(held, BootClock.now());
        if let Some(look) = caches.due(BootClock.now()) {
            let found = ask_gateways(&look).await;
            caches.found(&look, &found, BootClock.now());
        }
        say(&out, |report| report.stale = caches.told());
        let found = disagreements(&state, &view).into_iter().filter(|found| is_held.contains(&found.group));
        let found: Vec<Disagreement> = found.filter(|found| found.holder == inputs.me).collect();
        let amiss: BTreeSet<VipName> = found.iter().map(|found| found.group.clone()).chain(caches.amiss()).collect();
        log(&mut logged, found, &is_held);
        let due: BTreeSet<VipName> = again.due(&amiss, BootClock.now()).intersection(&is_held).cloned().collect();
        if !due.is_empty() {
            tracing::info!(vips = %names(&due), "re-announcing VIPs that neighbours resolve to another machine");
            inputs.guard.announce(due)?;
        }
        inputs.until(caches.deadline().into_iter().chain(again.deadline(&amiss)).min()).await;
    }
}

/// The groups that this node holds, with their local interfaces.
fn held(me: &NodeName, state: &ClusterState, view: &ClusterView) -> BTreeMap<VipName, Held> {
    let Some(own) = view.nodes.get(me) else { return BTreeMap::new() };
    let Some(network) = &own.network else { return BTreeMap::new() };
    let one_interface = state.rules.is_on_one_interface();
    let held = |group: &VipGroup| {
        let tenure = tenure(own.holding.get(&group.name)?)?;
        let interface = network.places(&group.interface, one_interface).to_owned();
        // A cached virtual MAC is correct on whichever director holds the group.
        let virtual_mac = group.virtual_mac();
        let has_it = |vip: &IpAddr| group.vrrp.as_ref().is_some_and(|instance| virtual_mac == Some(instance.mac(vip.is_ipv4())));
        // Addresses on other interfaces are the real servers' return path; no gateway sends to
        // them.
        let vips = group.addresses_on(&group.interface).filter(|vip| !has_it(vip)).collect();
        Some((group.name.clone(), Held { tenure, interface, vips }))
    };
    state.rules.vips.values().filter(|group| !group.addresses.is_empty()).filter_map(held).collect()
}

async fn ask_gateways(look: &Look) -> Found {
    let mut found = Found::new();
    for gateway in gateways(&look.interface, &look.vips).unwrap_or_default() {
        let vips: Vec<IpAddr> = look.vips.iter().copied().filter(|vip| vip.is_ipv4() == gateway.is_ipv4()).collect();
        let own = own_address(&look.interface, gateway);
        let answers = || async { echo::answers(&look.interface, own, gateway).await.unwrap_or(false) };
        let mut caches: Vec<(IpAddr, Cache)> = match answers().await {
            true => {
                let asked = vips.iter().copied().map(|vip| cache(&look.interface, vip, gateway));
                futures_util::stream::iter(asked).buffer_unordered(ECHOES).collect().await
            }
            false => vips.iter().map(|vip| (*vip, Cache::Unknown)).collect(),
        };
        if caches.iter().any(|(_, cache)| *cache == Cache::Stale) && !answers().await {
            // The gateway has become unreachable.
            caches = vips.iter().map(|vip| (*vip, Cache::Unknown)).collect();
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

async fn cache(interface: &str, vip: IpAddr, gateway: IpAddr) -> (IpAddr, Cache) {
    let cache = match echo::answers(interface, Some(vip), gateway).await {
        Ok(true) => Cache::Right,
        Ok(false) => Cache::Stale,
        Err(error) => {
            tracing::debug!(interface, %vip, %gateway, %error, "cannot ping a gateway from a VIP");
            Cache::Unknown
        }
    };
    (vip, cache)
}

/// Logs each disagreement when it starts, and its end if the group is still held.
fn log(logged: &mut BTreeMap<(VipName, Mistaken), BTreeSet<IpAddr>>, found: Vec<Disagreement>, held: &BTreeSet<VipName>) {
    let mut before = std::mem::take(logged);
    for Disagreement { group, mistaken, addresses, seen_by, .. } in found {
        let about = (group, mistaken);
        if before.remove(&about).as_ref() != Some(&addresses) {
            let ((vip, mistaken), places, seen_by) = (&about, names(&addresses), names(&seen_by));
            match mistaken {
                Mistaken::Answers { mac, owner: Some((node, interface)), .. } => {
                    tracing::warn!(%vip, places, %mac, owner = %node, interface, seen_by, "address conflict: another member answers for the VIP");
                }
                Mistaken::Answers { mac, owner: None, .. } => {
                    tracing::warn!(%vip, places, %mac, seen_by, "address conflict: a non-member answers for the VIP");
                }
                Mistaken::Nobody => tracing::warn!(%vip, places, seen_by, "no host answers for the VIP"),
                Mistaken::Gateway(gateway) => {
                    tracing::warn!(%vip, places, %gateway, "a gateway still has a stale entry for the VIP after re-announcing");
                }
            }
        }
        logged.insert(about, addresses);
    }
    let lasts: BTreeSet<&VipName> = logged.keys().map(|(vip, _)| vip).collect();
    let over: BTreeSet<&VipName> = before.keys().map(|(vip, _)| vip).filter(|vip| held.contains(*vip)).collect();
    for vip in over.difference(&lasts) {
        tracing::info!(%vip, "neighbours resolve the VIP correctly again");
    }
}

fn names<T: ToString>(all: &BTreeSet<T>) -> String {
    all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
