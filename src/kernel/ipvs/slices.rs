//! Selects the services that a drift check reads in full, in rotation. No I/O.

use crate::{IpvsService, ServiceKey};
use std::{collections::BTreeMap, ops::Bound};

/// Every service is read within this many checks. Slices stay small so that most of a check goes to
/// /proc/net/ip_vs, which reveals most changes.
const CHECKS_PER_ROUND: usize = 40;
/// The minimum number of services and destinations per slice, about 4 ms of reading. Smaller tables
/// are read in full at every check.
pub const MIN_SLICE: usize = 250;

/// Counts services plus destinations.
pub fn size(tables: &BTreeMap<ServiceKey, IpvsService>) -> usize {
    tables.len() + tables.values().map(|service| service.dests.len()).sum::<usize>()
}

/// The position in the rotation.
#[derive(Clone, Copy, Default)]
pub struct Slices {
    /// The last service read. `None` starts a new round.
    last: Option<ServiceKey>,
}

impl Slices {
    /// Returns the services to read next.
    pub fn next(&mut self, tables: &BTreeMap<ServiceKey, IpvsService>) -> Vec<ServiceKey> {
        let share = size(tables).div_ceil(CHECKS_PER_ROUND).max(MIN_SLICE);
        let after = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let mut rest = tables.range((after, Bound::Unbounded)).peekable();
        let mut slice = Vec::new();
        let mut entries = 0;
        while entries < share
            && let Some((key, service)) = rest.next()
        {
            slice.push(*key);
            entries += 1 + service.dests.len();
        }
        self.last = rest.peek().and(slice.last().copied());
        slice
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Dest, DestKey, Family, ServiceOptions};
    use lvs_model::{ForwardMethod, Scheduler, Weight};
    use std::collections::BTreeSet;

    fn key(mark: u32) -> ServiceKey {
        ServiceKey::Mark { mark, family: Family::V4 }
    }

    fn tables(services: u32, dests: u16) -> BTreeMap<ServiceKey, IpvsService> {
        let dest = |port| {
            (
                DestKey { address: [192, 0, 2, 21].into(), port },
                Dest::plain(Weight(1), ForwardMethod::Dr),
            )
        };
        let options = ServiceOptions::plain(&Scheduler::Wlc, Family::V4);
        let service = IpvsService { options, dests: (0..dests).map(dest).collect() };
        (1..=services).map(|mark| (key(mark), service.clone())).collect()
    }

    #[test]
    fn round_covers_every_service_within_forty_checks() {
        for (services, dests, checks) in
            [(1, 0, 1), (100, 4, 2), (200, 4, 4), (1000, 10, 40), (7, 1000, 7), (999, 0, 4)]
        {
            let tables = tables(services, dests);
            let mut slices = Slices::default();
            for _ in 0..3 {
                let round: Vec<ServiceKey> =
                    (0..checks).flat_map(|_| slices.next(&tables)).collect();
                assert_eq!(
                    round,
                    tables.keys().copied().collect::<Vec<_>>(),
                    "{services} services of {dests} servers"
                );
            }
        }
        assert!(Slices::default().next(&BTreeMap::new()).is_empty());
    }

    #[test]
    fn round_survives_added_and_removed_services() {
        let mut tables = tables(200, 4);
        let mut slices = Slices::default();
        let first = slices.next(&tables);
        tables.remove(first.last().unwrap());
        tables.insert(key(1000), tables[&key(1)].clone());
        let seen: BTreeSet<ServiceKey> =
            first.into_iter().chain((0..4).flat_map(|_| slices.next(&tables))).collect();
        assert!(tables.keys().all(|key| seen.contains(key)));
    }
}
