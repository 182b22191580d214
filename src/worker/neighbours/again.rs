//! Schedules the re-announcement of VIPs that neighbours resolve to another machine.

use super::turn::pause;
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Maximum re-announcements. A neighbour that has not learnt by then ignores announcements.
const MOST: u32 = 6;
/// A disagreement that returns after this long is new, and gets a full series of announcements.
const OVER_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
struct Announced {
    times: u32,
    next: BootInstant,
    /// The last time that neighbours disagreed.
    amiss: BootInstant,
    /// True until they agree again.
    lasts: bool,
}

/// The re-announcement state of each group.
#[derive(Clone, Default, Debug)]
pub struct Again(BTreeMap<VipName, Announced>);

impl Again {
    /// Returns the groups to announce now, and records them as announced. A group is announced once
    /// more when its disagreement ends, since neighbours may have cached the other machine's reply.
    pub fn due(&mut self, amiss: &BTreeSet<VipName>, now: BootInstant) -> BTreeSet<VipName> {
        self.0.retain(|_, announced| now < announced.amiss + OVER_AFTER);
        let over = self.0.iter_mut().filter(|(group, announced)| announced.lasts && !amiss.contains(*group));
        let mut due: BTreeSet<VipName> = over
            .map(|(group, announced)| {
                announced.lasts = false;
                group.clone()
            })
            .collect();
        for group in amiss {
            let fresh = Announced { times: 0, next: now, amiss: now, lasts: true };
            let announced = self.0.entry(group.clone()).or_insert(fresh);
            (announced.amiss, announced.lasts) = (now, true);
            if announced.times < MOST && announced.next <= now {
                announced.next = now + pause(announced.times);
                announced.times += 1;
                due.insert(group.clone());
            }
        }
        due
    }

    /// The time of the next announcement for any of these groups.
    pub fn deadline(&self, amiss: &BTreeSet<VipName>) -> Option<BootInstant> {
        let left = amiss.iter().filter_map(|group| self.0.get(group)).filter(|announced| announced.times < MOST);
        left.map(|announced| announced.next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announces_six_times_then_once_on_recovery() {
        let at = |millis| BootInstant::from_boot(Duration::from_millis(millis));
        let (mut again, amiss, well) = (Again::default(), BTreeSet::from(["web".parse().unwrap()]), BTreeSet::new());
        let mut announced = Vec::new();
        for millis in (0..100_000).step_by(100) {
            let is_amiss = millis < 30_000 || (35_000..40_000).contains(&millis);
            if !again.due(if is_amiss { &amiss } else { &well }, at(millis)).is_empty() {
                announced.push(millis);
            }
        }
        assert_eq!(announced, [0, 500, 1500, 3500, 7500, 11_500, 30_000, 40_000]);
        assert_eq!((again.deadline(&amiss), again.due(&amiss, at(100_000))), (None, amiss.clone()));
        assert_eq!((again.deadline(&amiss), again.deadline(&well)), (Some(at(100_500)), None));
    }
}
