//! Ends a destination's connections when its forwarding method changes.
//!
//! A connection keeps the method with which it began, but all connections of a destination share
//! one cached route, which the first packet looks up. Only a lookup for direct routing names the
//! server as the next hop (`IP_VS_RT_MODE_KNOWN_NH` in net/netfilter/ipvs/ip_vs_xmit.c). After any
//! other, directly routed packets wait for the MAC address of the VIP, and never leave.

use super::client::Ipvs;
use crate::kernel::{Dest, DestKey, IpvsService, IpvsStep, ServiceKey};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::sleep;

/// How long a destination stays out in each round. With `expire_nodest_conn` the kernel sweeps its
/// table in the background, which takes longer the more connections there are.
const SWEEPS_MS: [u64; 6] = [20, 40, 80, 160, 320, 640];

/// Destinations with their new method and weight 0, by service.
type Paused = BTreeMap<ServiceKey, BTreeMap<DestKey, Dest>>;

/// Prepares those of `steps` that change a method in `tables`: their destinations are left with
/// weight 0 and without connections. Returns the steps that it took. A failure is not reported,
/// because the caller's step for that destination meets it too.
pub async fn end_old_connections(
    ipvs: &mut Ipvs,
    steps: &[&IpvsStep],
    tables: &BTreeMap<ServiceKey, IpvsService>,
) -> Vec<IpvsStep> {
    let mut paused = changing(steps, tables);
    let mut taken = change(ipvs, &paused, IpvsStep::EditDest).await;
    for sweep in SWEEPS_MS {
        keep_connected(ipvs, &mut paused).await;
        if paused.is_empty() {
            return taken;
        }
        taken.extend(change(ipvs, &paused, IpvsStep::RemoveDest).await);
        sleep(Duration::from_millis(sweep)).await;
        // The kernel revives the removed object, with the connections that the sweep has missed.
        taken.extend(change(ipvs, &paused, IpvsStep::AddDest).await);
    }
    keep_connected(ipvs, &mut paused).await;
    for (service, dests) in paused {
        tracing::warn!(
            %service,
            servers = dests.len(),
            "new connections may hang, because IPVS keeps some with the old forwarding method: \
             check that net.ipv4.vs.expire_nodest_conn is 1, then disable and enable the servers"
        );
    }
    taken
}

/// The destinations whose method `steps` change. The type of a tunnel is not part of a connection.
fn changing(steps: &[&IpvsStep], tables: &BTreeMap<ServiceKey, IpvsService>) -> Paused {
    let mut paused = Paused::new();
    for step in steps {
        let IpvsStep::EditDest(service, dest, new) = step else { continue };
        let old = tables.get(service).and_then(|service| service.dests.get(dest));
        if old.is_some_and(|old| old.forward.number() != new.forward.number()) {
            paused.entry(*service).or_default().insert(*dest, Dest { weight: 0, ..*new });
        }
    }
    paused
}

/// Takes this step for each destination, and returns the steps.
async fn change(
    ipvs: &mut Ipvs,
    paused: &Paused,
    step: fn(ServiceKey, DestKey, Dest) -> IpvsStep,
) -> Vec<IpvsStep> {
    let steps: Vec<IpvsStep> = paused
        .iter()
        .flat_map(|(service, dests)| dests.iter().map(|(dest, to)| step(*service, *dest, *to)))
        .collect();
    if !steps.is_empty() {
        ipvs.change(&steps.iter().collect::<Vec<_>>()).await;
    }
    steps
}

/// Keeps the destinations that still have connections, unless the kernel refused their new method.
async fn keep_connected(ipvs: &mut Ipvs, paused: &mut Paused) {
    for (service, dests) in paused.iter_mut() {
        let listed = ipvs.list_dests(service).await.unwrap_or_default();
        let connected = listed.iter().filter(|listed| listed.active > 0 || listed.inactive > 0);
        *dests = connected
            .filter_map(|listed| {
                let to = dests.get(&listed.key)?;
                (listed.dest.forward == to.forward).then_some((listed.key, *to))
            })
            .collect();
    }
    paused.retain(|_, dests| !dests.is_empty());
}
