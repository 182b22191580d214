//! The timeouts that a renewal packet can select. No I/O.
//!
//! A rule that updates a set element has a constant timeout, so the fence has one rule for each
//! step of a scale. A renewal selects the longest step that ends before the lease does.

use lvs_base::clock::BootInstant;
use std::{iter::successors, time::Duration};

/// One tick of the slowest kernel (`CONFIG_HZ=100`). The kernel rounds timeouts down to ticks.
pub const TICK: Duration = Duration::from_millis(10);
/// The kernel accepts a renewal for this long after its ticket. Two ticks leave at least one.
pub const TICKET_LIFETIME: Duration = Duration::from_millis(20);
/// Packets pass for this long after the lease ends. Their senders still have the old ARP entry, and
/// IPVS forwards them to the same servers as the new holder does.
const LINGER: Duration = Duration::from_secs(1);
/// From 80 ms on, a step is at most an eighth longer than the one before.
const STEPS_PER_DOUBLING: u32 = 8;

/// The traffic that a table of the fence stops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stops {
    /// ARP and neighbour discovery that name the VIP as this node's.
    Claims,
    /// Packets to the VIP.
    Packets,
}

impl Stops {
    /// When the table has to close, for a lease that ends at `until`.
    pub fn deadline(self, until: BootInstant) -> BootInstant {
        until + self.linger()
    }

    fn linger(self) -> Duration {
        match self {
            Stops::Claims => Duration::ZERO,
            Stops::Packets => LINGER,
        }
    }
}

/// The range of timeouts in the renewal rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FenceTimeouts {
    longest_lease: Duration,
    longest_lifetime: Duration,
}

impl FenceTimeouts {
    /// Makes room for a lease and an address that last this long. Growth costs a transaction, so
    /// it leaves headroom.
    pub fn cover(&mut self, lease: Duration, lifetime: Duration) {
        if lease > self.longest_lease {
            self.longest_lease = lease + lease / 8;
        }
        if lifetime > self.longest_lifetime {
            self.longest_lifetime = Duration::from_secs(lifetime.as_secs() + 1);
        }
    }

    /// The fence stays armed for this long after a renewal: longer than any address lasts.
    pub fn armed(self) -> Duration {
        self.longest_lifetime + Duration::from_secs(1)
    }

    /// No step of a table is longer than this.
    pub fn longest(self, stops: Stops) -> Duration {
        self.longest_lease + stops.linger()
    }

    /// The steps of a table, in ascending order. Packets need none for a lease that is long over.
    pub fn steps(self, stops: Stops) -> impl Iterator<Item = Duration> {
        let next =
            |ticks: &u32| ticks.checked_add(((1 << ticks.ilog2()) / STEPS_PER_DOUBLING).max(1));
        let shortest = stops.linger() / 2;
        let longest = self.longest(stops);
        let scale = successors(Some(1), next).map(|ticks| TICK * ticks);
        scale.skip_while(move |step| *step < shortest).take_while(move |step| *step <= longest)
    }

    /// The longest step that ends within `remaining` even if the kernel applies it at the last
    /// moment of its ticket. `remaining` must be measured after the kernel has issued the ticket.
    pub fn step_within(self, stops: Stops, remaining: Duration) -> Option<Duration> {
        self.steps(stops).take_while(|step| *step + TICKET_LIFETIME <= remaining).last()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn covering(lease: u64) -> FenceTimeouts {
        let mut timeouts = FenceTimeouts::default();
        timeouts.cover(ms(lease), ms(lease + 4500));
        timeouts
    }

    #[test]
    fn steps_end_before_the_lease_and_lose_little() {
        for lease in [98, 294, 1960, 765_000] {
            let timeouts = covering(lease);
            for remaining in (30..=lease).step_by(7).map(ms) {
                for (stops, remaining) in
                    [(Stops::Claims, remaining), (Stops::Packets, remaining + LINGER)]
                {
                    let step = timeouts.step_within(stops, remaining).unwrap();
                    let usable = remaining - TICKET_LIFETIME;
                    assert!(
                        step <= usable && usable - step < TICK.max(step / 8),
                        "{step:?} for {remaining:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn no_step_at_the_end_of_a_lease() {
        assert_eq!(
            [0, 29, 30].map(|remaining| covering(294).step_within(Stops::Claims, ms(remaining))),
            [None, None, Some(ms(10))]
        );
    }

    #[test]
    fn jitter_does_not_change_the_rules() {
        let mut timeouts = covering(280);
        timeouts.cover(ms(294), ms(4794));
        assert_eq!(timeouts, covering(280));
        assert_eq!(timeouts.armed(), ms(6000));
        assert_eq!(
            [Stops::Claims, Stops::Packets].map(|stops| timeouts.steps(stops).count()),
            [23, 12]
        );
    }
}
