//! The canonical state of services with a hash scheduler, so that all directors map a client to
//! the same server. Pure.
//!
//! `sh`, `dh` and `mh` fill their lookup tables by walking the destination list, and the kernel
//! inserts each new destination at its head. `mh` also remembers the last weight above 0 of each
//! destination. Both depend on a director's history unless the agent resets them.

use crate::state::{DestKey, ServiceKey};
use std::collections::BTreeMap;

/// The cluster's hashed services. Each has the weights that `mh` must remember for its
/// destinations of weight 0.
pub type HashedServices = BTreeMap<ServiceKey, BTreeMap<DestKey, u32>>;

/// Whether the scheduler with this kernel name depends on the order of destinations.
pub fn depends_on_order(scheduler: &str) -> bool {
    matches!(scheduler, "sh" | "dh" | "mh")
}

/// The destinations to remove and add again, in this order, to make `listed` canonical.
///
/// The canonical list descends, as it does after a service was created in one pass.
pub fn to_reinsert(listed: &[DestKey]) -> Vec<DestKey> {
    let mut ascending = listed.to_vec();
    ascending.sort_unstable();
    let mut oldest_first = listed.iter().rev();
    let in_place =
        ascending.iter().take_while(|wanted| oldest_first.any(|dest| dest == *wanted)).count();
    ascending.split_off(in_place)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn dests(hosts: &[u8]) -> Vec<DestKey> {
        hosts.iter().map(|host| DestKey { address: [10, 0, 0, *host].into(), port: 80 }).collect()
    }

    #[test]
    fn only_servers_above_the_returned_one_move() {
        assert_eq!(to_reinsert(&dests(&[4, 3, 2, 1])), []);
        assert_eq!(to_reinsert(&dests(&[3, 4, 2, 1])), dests(&[4]));
        assert_eq!(to_reinsert(&dests(&[1, 4, 3, 2])), dests(&[2, 3, 4]));
    }

    proptest! {
        #[test]
        fn any_order_becomes_canonical(hosts in Just((1..12).collect::<Vec<u8>>()).prop_shuffle()) {
            let mut listed = dests(&hosts);
            for moved in to_reinsert(&listed) {
                listed.retain(|dest| *dest != moved);
                listed.insert(0, moved);
            }
            prop_assert_eq!(listed, dests(&(1..12).rev().collect::<Vec<u8>>()));
        }
    }
}
