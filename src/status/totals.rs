//! Turns the counters of this director's IPVS table into totals that never fall. Pure.
//!
//! A service sums several kernel entries. Each can vanish, be zeroed, or return with its old
//! counts: the kernel keeps a removed destination in its trash (`ip_vs_add_dest` in
//! `net/netfilter/ipvs/ip_vs_ctl.c`). `rate()` would read any of those as a burst of traffic, so a
//! total only takes the growth of each entry.

use lvs_api::status::{ServiceStatus, Traffic};
use lvs_base::clock::BootInstant;
use lvs_kernel::{Counters, DestKey, Listing, ServiceKey};
use lvs_model::{ServerName, ServiceName, state::ClusterState};
use lvs_reconcile::{listed_dest, listed_services};
use std::{array, collections::BTreeMap, time::Duration};

/// A destination stays in the trash for as long as it has connections.
const ABSENT_MEMORY: Duration = Duration::from_hours(24);

/// Connections, packets in and out, and bytes in and out.
type Counts = [u64; 5];
/// A virtual service, or one of its destinations.
type CounterKey = (ServiceKey, Option<DestKey>);

/// The traffic since this worker started.
#[derive(Debug, Default)]
pub struct TrafficTotals {
    /// The last reading of each kernel entry, and its time.
    entries: BTreeMap<CounterKey, (Counts, BootInstant)>,
    totals: BTreeMap<(ServiceName, Option<ServerName>), Counts>,
}

impl TrafficTotals {
    /// Counts from the present values of `table`. An earlier worker's totals are lost, and the
    /// kernel's may be lower than those.
    pub fn starting_at(table: &Listing, now: BootInstant) -> Self {
        let mut totals = Self::default();
        for service in &table.services {
            totals.growth((service.key, None), &service.counters, now);
            for dest in &service.dests {
                totals.growth((service.key, Some(dest.key)), &dest.counters, now);
            }
        }
        totals
    }

    /// Adds the growth of `table`, and replaces the counters of `services` by the totals.
    pub fn apply(
        &mut self,
        services: &mut [ServiceStatus],
        state: &ClusterState,
        table: &Listing,
        now: BootInstant,
    ) {
        let mut before = std::mem::take(&mut self.totals);
        for status in services {
            let Some(service) = state.rules.services.get(&status.name) else { continue };
            let listed = listed_services(state, service, table);
            let key = (status.name.clone(), None);
            let entries = listed.iter().map(|of| ((of.key, None), &of.counters));
            let total = self.grown(before.remove(&key), entries, now);
            overwrite(&mut status.traffic, total);
            self.totals.insert(key, total);
            for server in &mut status.servers {
                let Some(real) = service.servers.get(&server.name) else { continue };
                let key = (status.name.clone(), Some(server.name.clone()));
                let entries = listed.iter().filter_map(|of| {
                    listed_dest(of, real).map(|dest| ((of.key, Some(dest.key)), &dest.counters))
                });
                let total = self.grown(before.remove(&key), entries, now);
                overwrite(&mut server.traffic, total);
                self.totals.insert(key, total);
            }
        }
        self.entries.retain(|_, (_, read)| now.saturating_since(*read) < ABSENT_MEMORY);
    }

    fn grown<'a>(
        &mut self,
        total: Option<Counts>,
        entries: impl Iterator<Item = (CounterKey, &'a Counters)>,
        now: BootInstant,
    ) -> Counts {
        entries.fold(total.unwrap_or_default(), |total, (entry, counters)| {
            let growth = self.growth(entry, counters, now);
            array::from_fn(|n| total[n].saturating_add(growth[n]))
        })
    }

    /// Records a reading, and returns the traffic since the last one.
    fn growth(&mut self, entry: CounterKey, of: &Counters, now: BootInstant) -> Counts {
        let counts = [of.connections, of.in_packets, of.out_packets, of.in_bytes, of.out_bytes];
        let (last, _) = self.entries.insert(entry, (counts, now)).unwrap_or_default();
        let was_zeroed = counts.iter().zip(&last).any(|(count, last)| count < last);
        if was_zeroed { counts } else { array::from_fn(|n| counts[n] - last[n]) }
    }
}

fn overwrite(traffic: &mut Option<Traffic>, total: Counts) {
    let [connections, in_packets, out_packets, in_bytes, out_bytes] = total;
    let rest = traffic.unwrap_or_default();
    *traffic = Some(Traffic { connections, in_packets, out_packets, in_bytes, out_bytes, ..rest });
}

#[cfg(test)]
mod tests;
