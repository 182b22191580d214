//! Estimates the removal reserve: the time needed to remove all of this node's addresses before
//! their leases expire.

use super::Leases;
use lvs_base::clock::BootInstant;
use crate::guard::effect::Effect;
use std::time::Duration;

/// Removal times vary, so twice the estimate is reserved.
const SAFETY: u32 = 2;
/// The reserve is at most ttl divided by this, to leave time for renewals.
const LARGEST_PART: u32 = 6;
/// The estimate decays by an eighth with each faster removal.
const FORGETS: u32 = 8;

/// Measures removal time per address, over each run of overlapping removals.
#[derive(Clone, Debug, Default)]
pub(super) struct Removals {
    each: Duration,
    under_way: Option<UnderWay>,
}

#[derive(Clone, Copy, Debug)]
struct UnderWay {
    begun: BootInstant,
    groups: usize,
    addresses: u32,
}

impl Removals {
    /// Records the start of a group's removal.
    fn begin(&mut self, addresses: usize, now: BootInstant) {
        let under_way = self.under_way.get_or_insert(UnderWay { begun: now, groups: 0, addresses: 0 });
        under_way.groups += 1;
        under_way.addresses = under_way.addresses.saturating_add(u32::try_from(addresses).unwrap_or(u32::MAX));
    }

    /// Records the end of a group's removal, successful or not.
    pub fn end(&mut self, now: BootInstant) {
        let Some(under_way) = &mut self.under_way else { return };
        under_way.groups -= 1;
        if under_way.groups == 0 {
            let each = (now - under_way.begun) / under_way.addresses.max(1);
            self.each = each.max(self.each - self.each / FORGETS);
            self.under_way = None;
        }
    }

    /// The reserve for this many addresses, at least `min`.
    fn reserve(&self, addresses: usize, least: Duration, ttl: Duration) -> Duration {
        let addresses = u32::try_from(addresses).unwrap_or(u32::MAX);
        let wanted = self.each.saturating_mul(addresses).saturating_mul(SAFETY);
        wanted.clamp(least, least.max(ttl / LARGEST_PART))
    }
}

impl Leases {
    /// Starts timing if the effect is a removal.
    pub(super) fn note_removal(&mut self, act: &Effect, now: BootInstant) {
        if let Effect::Remove { places, .. } = act {
            self.removals.begin(places.len(), now);
        }
    }

    /// Updates all holders after the address count or the estimate changed.
    pub(super) fn keep_time_for_removals(&mut self) {
        let addresses = self.groups_here.values().map(|state| state.placed().len()).sum();
        let learned = if self.toggles.learned_reserve {
            self.removals.reserve(addresses, self.timing.removal, self.timing.ttl)
        } else {
            self.timing.removal
        };
        self.groups_here.values_mut().for_each(|state| state.holder().keep_free(learned));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAST: Duration = Duration::from_millis(15);
    const TTL: Duration = Duration::from_millis(300);

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(ms))
    }

    #[test]
    fn reserve_grows_with_removal_time_and_addresses() {
        let mut removals = Removals::default();
        assert_eq!(removals.reserve(64, LEAST, TTL), LEAST);
        removals.begin(6, at(100));
        removals.begin(2, at(100));
        removals.end(at(103));
        assert_eq!(removals.reserve(64, LEAST, TTL), LEAST, "a removal is still pending");
        removals.end(at(104));
        assert_eq!(removals.reserve(4, LEAST, TTL), LEAST);
        assert_eq!(removals.reserve(20, LEAST, TTL), Duration::from_millis(20), "twice 0.5 ms per address");
        assert_eq!(removals.reserve(1000, LEAST, TTL), Duration::from_millis(50), "capped at a sixth of the lease");
    }

    #[test]
    fn slow_removal_decays() {
        let mut removals = Removals::default();
        removals.begin(1, at(0));
        removals.end(at(8));
        let reserve = |removals: &Removals| removals.reserve(2, LEAST, TTL);
        assert_eq!(reserve(&removals), Duration::from_millis(32));
        for n in 1..=10 {
            removals.begin(1, at(100 * n));
            removals.end(at(100 * n));
        }
        assert_eq!(reserve(&removals), LEAST);
    }
}
