//! Ends a destination's connections when its forwarding method changes.
//!
//! A connection keeps the method with which it began, but all connections of a destination share
//! one cached route, which the first packet looks up. Only a lookup for direct routing names the
//! server as the next hop (`IP_VS_RT_MODE_KNOWN_NH` in net/netfilter/ipvs/ip_vs_xmit.c). After any
//! other, directly routed packets wait for the MAC address of the VIP, and never leave.

use super::{client::Ipvs, orphans::Orphans};
use crate::{Dest, DestKey, Forward, IpvsService, IpvsStep, ServiceKey, StepFailure};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::sleep;
use tracing::warn;

/// How long a destination stays out in each round. With `expire_nodest_conn` the kernel sweeps its
/// table in the background, which takes longer the more connections there are.
const SWEEPS_MS: [u64; 6] = [20, 40, 80, 160, 320, 640];

/// Destinations with their new method and weight 0, by service.
type Paused = BTreeMap<ServiceKey, BTreeMap<DestKey, Dest>>;

/// Carries out changes of method, and remembers those that may make new connections hang.
#[derive(Default)]
pub struct MethodChanges {
    /// Directly routed destinations that may have kept connections with another method. The cached
    /// route outlives those connections, so only a removal or another method clears an entry.
    mixed: BTreeSet<(ServiceKey, DestKey)>,
}

impl MethodChanges {
    /// Prepares those of `steps` that change a method: their destinations are left with weight 0
    /// and without connections. Returns the steps that it took. A rejected step is not reported,
    /// because the caller's step for that destination is rejected too.
    pub async fn end_old_connections(
        &mut self,
        ipvs: &mut Ipvs,
        steps: &[&IpvsStep],
        cached: Option<&BTreeMap<ServiceKey, IpvsService>>,
    ) -> Vec<IpvsStep> {
        let paused = changing(ipvs, steps, cached).await;
        self.end_connections(ipvs, paused).await
    }

    /// Leaves these destinations with weight 0 and without connections, and resets idle clients.
    /// Returns the steps that it took.
    pub async fn end_connections(&mut self, ipvs: &mut Ipvs, mut paused: Paused) -> Vec<IpvsStep> {
        let mut taken = change(ipvs, &paused, IpvsStep::EditDest).await;
        self.keep_connected(ipvs, &mut paused).await;
        let removals = steps_for(&paused, IpvsStep::RemoveDest);
        let orphans = Orphans::left_by(&removals.iter().collect::<Vec<_>>()).await;
        for sweep in SWEEPS_MS {
            if paused.is_empty() {
                break;
            }
            taken.extend(change(ipvs, &paused, IpvsStep::RemoveDest).await);
            sleep(Duration::from_millis(sweep)).await;
            // The kernel revives the removed object, with the connections that the sweep missed.
            taken.extend(change(ipvs, &paused, IpvsStep::AddDest).await);
            self.keep_connected(ipvs, &mut paused).await;
        }
        orphans.reset().await;
        paused.iter().for_each(|(service, dests)| self.give_up(service, dests));
        taken
    }

    /// Forgets the destinations that the successful `steps` remove, add after another program
    /// removed them, or take off direct routing.
    pub fn record(&mut self, steps: &[&IpvsStep], failed: &[StepFailure]) {
        for step in StepFailure::successful(steps, failed) {
            match step {
                IpvsStep::EditDest(service, dest, to) if to.forward != Forward::Direct => {
                    self.mixed.remove(&(*service, *dest));
                }
                IpvsStep::RemoveDest(service, dest, _) | IpvsStep::AddDest(service, dest, _) => {
                    self.mixed.remove(&(*service, *dest));
                }
                IpvsStep::RemoveService(service) => self.mixed.retain(|(key, _)| key != service),
                IpvsStep::AddService(..) | IpvsStep::EditService(..) | IpvsStep::EditDest(..) => {}
            }
        }
    }

    /// Tells the operator where new connections may hang.
    pub fn fault(&self) -> Option<String> {
        let (service, dest) = self.mixed.first()?;
        let others = match self.mixed.len() - 1 {
            0 => String::new(),
            others => format!(" and {others} more"),
        };
        Some(format!(
            "new connections to {dest} in {service}{others} may hang, because those with the old \
             forwarding method could not be ended"
        ))
    }

    /// Keeps the destinations that still have connections, unless the kernel refused their new
    /// method.
    async fn keep_connected(&mut self, ipvs: &mut Ipvs, paused: &mut Paused) {
        for (service, dests) in paused.iter_mut() {
            let listed = ipvs.list_dests(service).await.unwrap_or_else(|_| {
                // Another round could lose a destination whose new method the kernel refuses.
                self.give_up(service, dests);
                Vec::new()
            });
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

    fn give_up(&mut self, service: &ServiceKey, dests: &BTreeMap<DestKey, Dest>) {
        let direct = dests.iter().filter(|(_, to)| to.forward == Forward::Direct);
        for (dest, _) in direct {
            warn!(%service, %dest, "new connections may hang: some with the old method remain");
            self.mixed.insert((*service, *dest));
        }
    }
}

/// The destinations whose method `steps` change. The type of a tunnel is not part of a connection.
async fn changing(
    ipvs: &mut Ipvs,
    steps: &[&IpvsStep],
    cached: Option<&BTreeMap<ServiceKey, IpvsService>>,
) -> Paused {
    let mut edited = Paused::new();
    for step in steps {
        if let IpvsStep::EditDest(service, dest, new) = step {
            edited.entry(*service).or_default().insert(*dest, Dest { weight: 0, ..*new });
        }
    }
    for (service, dests) in &mut edited {
        let mut listed = BTreeMap::new();
        if cached.is_none() {
            let all = ipvs.list_dests(service).await.unwrap_or_default();
            listed.extend(all.into_iter().map(|listed| (listed.key, listed.dest)));
        }
        let known = cached.and_then(|tables| tables.get(service));
        dests.retain(|dest, new| {
            let old = known.map_or_else(|| listed.get(dest), |known| known.dests.get(dest));
            old.is_some_and(|old| old.forward.number() != new.forward.number())
        });
    }
    edited.retain(|_, dests| !dests.is_empty());
    edited
}

/// Takes this step for each destination, and returns the steps.
async fn change(
    ipvs: &mut Ipvs,
    paused: &Paused,
    step: fn(ServiceKey, DestKey, Dest) -> IpvsStep,
) -> Vec<IpvsStep> {
    let steps = steps_for(paused, step);
    if !steps.is_empty() {
        ipvs.change(&steps.iter().collect::<Vec<_>>()).await;
    }
    steps
}

fn steps_for(paused: &Paused, step: fn(ServiceKey, DestKey, Dest) -> IpvsStep) -> Vec<IpvsStep> {
    paused
        .iter()
        .flat_map(|(service, dests)| dests.iter().map(move |(dest, to)| step(*service, *dest, *to)))
        .collect()
}
