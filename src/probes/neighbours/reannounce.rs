//! Schedules the re-announcement of VIPs that neighbours resolve to another machine.

use super::schedule::BACKOFF;
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Maximum re-announcements. A neighbour that has not learnt by then ignores announcements.
const MAX_ANNOUNCEMENTS: u32 = 6;
/// A disagreement that returns after this long is new, and gets a full series of announcements.
const RESET_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
struct Announced {
    times: u32,
    next: BootInstant,
    /// The last time that neighbours disagreed.
    last_disputed: BootInstant,
    /// True until they agree again.
    is_ongoing: bool,
}

/// The re-announcement state of each group.
#[derive(Clone, Default, Debug)]
pub struct Reannouncer(BTreeMap<VipName, Announced>);

impl Reannouncer {
    /// Returns the groups to announce now, and records them as announced. A group is announced once
    /// more when its disagreement ends, since neighbours may have cached the other machine's reply.
    pub fn due(&mut self, disputed: &BTreeSet<VipName>, now: BootInstant) -> BTreeSet<VipName> {
        self.0.retain(|_, announced| now < announced.last_disputed + RESET_AFTER);
        let resolved = self
            .0
            .iter_mut()
            .filter(|(group, announced)| announced.is_ongoing && !disputed.contains(*group));
        let mut due: BTreeSet<VipName> = resolved
            .map(|(group, announced)| {
                announced.is_ongoing = false;
                group.clone()
            })
            .collect();
        for group in disputed {
            let fresh = Announced { times: 0, next: now, last_disputed: now, is_ongoing: true };
            let announced = self.0.entry(group.clone()).or_insert(fresh);
            announced.last_disputed = now;
            announced.is_ongoing = true;
            if announced.times < MAX_ANNOUNCEMENTS && announced.next <= now {
                announced.next = now + BACKOFF.after(announced.times + 1);
                announced.times += 1;
                due.insert(group.clone());
            }
        }
        due
    }

    /// The time of the next announcement for any of these groups.
    pub fn deadline(&self, disputed: &BTreeSet<VipName>) -> Option<BootInstant> {
        let left = disputed
            .iter()
            .filter_map(|group| self.0.get(group))
            .filter(|announced| announced.times < MAX_ANNOUNCEMENTS);
        left.map(|announced| announced.next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announces_six_times_then_once_on_recovery() {
        let at = |millis| BootInstant::from_boot(Duration::from_millis(millis));
        let mut reannouncer = Reannouncer::default();
        let disputed = BTreeSet::from(["web".parse().unwrap()]);
        let none = BTreeSet::new();
        let mut announced = Vec::new();
        for millis in (0..100_000).step_by(100) {
            let is_disputed = millis < 30_000 || (35_000..40_000).contains(&millis);
            if !reannouncer.due(if is_disputed { &disputed } else { &none }, at(millis)).is_empty()
            {
                announced.push(millis);
            }
        }
        assert_eq!(announced, [0, 500, 1500, 3500, 7500, 11_500, 30_000, 40_000]);
        assert_eq!(
            (reannouncer.deadline(&disputed), reannouncer.due(&disputed, at(100_000))),
            (None, disputed.clone())
        );
        assert_eq!(
            (reannouncer.deadline(&disputed), reannouncer.deadline(&none)),
            (Some(at(100_500)), None)
        );
    }
}
