//! The safety invariants, checked at every step.
//!
//! **Mutual exclusion:** at most one node answers for an address under an unexpired lease. A node
//! counts if the address is on its interface, the fence is not closed for a handover, and the
//! group's lease has not expired by the node's own clock. Paused and dead guards count too.
//!
//! **Timely removal:** an unhindered guard has removed an address by the time its lease expires. A
//! guard is hindered while it is paused or dead, while its kernel is slower than the reserve, and
//! from a refused removal until the retry. Expiry applies only while the group has that address. A
//! handed-over address must go [`LINGER_TIME`] after the fence closed.

use super::{Nanos, TTL, kernel::InstalledAddress, node::Node, rules::placement};
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use lvs_vip::guard::LINGER_TIME;
use std::{net::IpAddr, time::Duration};

/// The retry delay after a refused removal, plus the time that the retry takes.
const RETRY_DELAY: Duration = Duration::from_millis(65);
/// The reserve of the shortest simulated lease, a fifth of the usual one.
const SHORTEST_RESERVE: Duration = Duration::from_millis(10);
/// The largest reserve of the usual lease, reached when removals are slow.
const LONGEST_RESERVE: Duration = Duration::from_nanos(TTL / 6);

/// Records the lease expiries of `node` after a step, and returns the renewed addresses. A conflict
/// can only begin with a renewal or when an address is added.
pub(super) fn record_leases(node: &mut Node) -> Vec<IpAddr> {
    let Some(guard) = &node.guard else { return Vec::new() };
    let mut renewed = Vec::new();
    for (address, entry) in
        node.kernel.addresses_mut().filter(|(_, entry)| entry.by == guard.incarnation)
    {
        if let Some(until) = guard
            .leases
            .lease_on(&entry.group, &placement(*address))
            .filter(|until| *until > entry.lease_until)
        {
            entry.lease_until = until;
            renewed.push(*address);
        }
    }
    renewed
}

/// An address of `node` that violates timely removal at simulator time `at`.
pub(super) fn overdue_address(node: &Node, at: Nanos) -> Option<IpAddr> {
    let now = node.clock.now(at);
    let guard = node.guard.as_ref().filter(|guard| !guard.paused)?;
    if guard.in_progress.as_ref().is_some_and(|doing| doing.is_slow) {
        return None;
    }
    // A slow kernel also delays the retry.
    let is_slow = node.kernel.per_address_latency > 0;
    let (reserve, next_try) = if is_slow {
        (LONGEST_RESERVE, RETRY_DELAY + LONGEST_RESERVE)
    } else {
        (SHORTEST_RESERVE, RETRY_DELAY)
    };
    let was_hindered = |until: BootInstant| guard.steady_since > until.saturating_sub(reserve);
    // An address that moves between two groups of this node needs only one of their leases. The
    // next group has its lease before the kernel has confirmed its installation.
    let has_another = |address: &IpAddr, group: &VipName| {
        let mut others = guard.leases.states().filter(|(name, _)| *name != group);
        others.any(|(name, _)| {
            let until = guard.leases.lease_on(name, &placement(*address));
            until.is_some_and(|until| now < until || was_hindered(until))
        })
    };
    let is_late = |entry: &InstalledAddress| match entry.closed_at {
        // The guard counts from when it learns that the fence is closed.
        Some(at) => now >= at + LINGER_TIME + LONGEST_RESERVE && guard.steady_since <= at,
        None => now >= entry.lease_until && !was_hindered(entry.lease_until),
    };
    let left = node.kernel.addresses(now).find(|(address, entry)| {
        let refused = entry.refused_at.is_some_and(|at| now < at + next_try);
        entry.by == guard.incarnation
            && is_late(entry)
            && !refused
            && !has_another(address, &entry.group)
    });
    left.map(|(address, _)| *address)
}

/// The nodes that have `address` under an unexpired lease. Mutual exclusion allows one.
pub(super) fn holders_of(nodes: &[Node], address: IpAddr, at: Nanos) -> Vec<usize> {
    let has = |node: &usize| {
        let now = nodes[*node].clock.now(at);
        nodes[*node].kernel.get(&address, now).is_some_and(|entry| entry.is_leased(now))
    };
    (0..nodes.len()).filter(has).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_vip::lease::LeaseTiming;

    #[test]
    fn shortest_reserve_matches_the_agent() {
        assert_eq!(LeaseTiming::from_ttl(Duration::from_nanos(TTL / 5)).removal, SHORTEST_RESERVE);
    }
}
