//! Tracks how long each member has been reachable or unreachable, and which are on probation after
//! returning.

use super::next_change::DEAD_AFTER;
use lvs_base::clock::BootInstant;
use lvs_model::NodeName;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Time that a returned member must stay up before it displaces other voters. It doubles each
/// time, so a flapping node changes the voters only a few times.
const PROBATION: Duration = DEAD_AFTER;
/// Caps the probation at about half an hour.
const MAX_DOUBLINGS: u32 = 5;
/// Earlier failures are forgotten after this much uptime.
const RESET_AFTER: Duration = Duration::from_hours(3);

/// The members' liveness, as observed by this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberLiveness {
    nodes: BTreeMap<NodeName, LivenessPeriod>,
}

/// A member's current state and its start time.
///
/// ```text
///  reachable ──lost──▶ unreachable ──DEAD_AFTER──▶ dead
///    ▲   ▲                  │                       │ returns
///    │   └─────returns──────┘                       ▼
///    └────────PROBATION × 2^(deaths - 1)────── on probation
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LivenessPeriod {
    live: bool,
    since: BootInstant,
    /// It has been reachable at least once.
    was_reachable: bool,
    /// Number of returns after being unreachable for [`DEAD_AFTER`].
    deaths: u32,
}

impl MemberLiveness {
    /// Records the currently reachable members and drops non-members. Returns true if anything
    /// changed.
    pub fn update<'a>(
        &mut self,
        members: impl Iterator<Item = &'a NodeName>,
        live: &BTreeSet<NodeName>,
        now: BootInstant,
    ) -> bool {
        let next: BTreeMap<NodeName, LivenessPeriod> = members
            .map(|name| {
                let is_live = live.contains(name);
                let period = self.nodes.get(name).map_or_else(
                    || LivenessPeriod::first(is_live, now),
                    |period| period.next(is_live, now),
                );
                (name.clone(), period)
            })
            .collect();
        let differs = next != self.nodes;
        self.nodes = next;
        differs
    }

    /// The unreachable members, and for how long.
    pub fn unreachable_for(&self, now: BootInstant) -> BTreeMap<NodeName, Duration> {
        let unreachable = self.nodes.iter().filter(|(_, period)| !period.live);
        unreachable
            .map(|(name, period)| (name.clone(), now.saturating_since(period.since)))
            .collect()
    }

    /// When a previously reachable member became unreachable.
    pub fn lost_at(&self, name: &NodeName) -> Option<BootInstant> {
        self.nodes
            .get(name)
            .filter(|period| period.was_reachable && !period.live)
            .map(|period| period.since)
    }

    /// Members that recently returned from being dead, or failed again soon after.
    pub fn on_probation(&self, now: BootInstant) -> BTreeSet<NodeName> {
        self.nodes
            .iter()
            .filter(|(_, period)| period.is_on_probation(now))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl LivenessPeriod {
    fn first(live: bool, now: BootInstant) -> Self {
        Self { live, since: now, was_reachable: live, deaths: 0 }
    }

    fn next(self, live: bool, now: BootInstant) -> Self {
        let lasted = now.saturating_since(self.since);
        match (self.live, live) {
            (true, true) if lasted >= RESET_AFTER => Self { deaths: 0, ..self },
            (true, true) | (false, false) => self,
            (true, false) => Self { live, since: now, ..self },
            (false, true) if lasted >= DEAD_AFTER => Self {
                live,
                since: now,
                was_reachable: true,
                deaths: self.deaths.saturating_add(1),
            },
            // A short outage does not count as a death.
            (false, true) => Self { live, since: now, was_reachable: true, ..self },
        }
    }

    fn is_on_probation(&self, now: BootInstant) -> bool {
        let Some(doublings) = self.deaths.checked_sub(1) else { return false };
        let probation = PROBATION * 2_u32.pow(doublings.min(MAX_DOUBLINGS));
        now.saturating_since(self.since) < if self.live { probation } else { 2 * probation }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn name() -> NodeName {
        "a".parse().unwrap()
    }

    fn update(liveness: &mut MemberLiveness, live: bool, seconds: u64) -> bool {
        let live = if live { BTreeSet::from([name()]) } else { BTreeSet::new() };
        liveness.update([name()].iter(), &live, at(seconds))
    }

    #[test]
    fn unreachable_time_starts_at_first_observation() {
        let mut liveness = MemberLiveness::default();
        assert!(update(&mut liveness, true, 10));
        assert!(!update(&mut liveness, true, 11));
        assert_eq!(liveness.unreachable_for(at(12)), BTreeMap::new());
        assert!(update(&mut liveness, false, 13));
        update(&mut liveness, false, 40);
        assert_eq!(
            liveness.unreachable_for(at(43)),
            BTreeMap::from([(name(), Duration::from_secs(30))])
        );
        let mut new_observer = MemberLiveness::default();
        update(&mut new_observer, false, 43);
        assert_eq!(
            new_observer.unreachable_for(at(44)),
            BTreeMap::from([(name(), Duration::from_secs(1))])
        );
        assert!(liveness.update(std::iter::empty(), &BTreeSet::new(), at(50)));
        assert_eq!(liveness.unreachable_for(at(50)), BTreeMap::new());
    }

    #[test]
    fn never_reachable_member_has_no_loss_time() {
        let mut liveness = MemberLiveness::default();
        update(&mut liveness, false, 10);
        assert_eq!(liveness.lost_at(&name()), None);
        update(&mut liveness, true, 11);
        assert_eq!(liveness.lost_at(&name()), None);
        update(&mut liveness, false, 12);
        update(&mut liveness, false, 13);
        assert_eq!(liveness.lost_at(&name()), Some(at(12)));
    }

    #[test]
    fn probation_doubles_and_is_eventually_reset() {
        let mut liveness = MemberLiveness::default();
        update(&mut liveness, true, 0);
        update(&mut liveness, false, 10);
        update(&mut liveness, true, 69);
        assert!(liveness.on_probation(at(69)).is_empty(), "59 s do not count as dead");
        update(&mut liveness, false, 100);
        update(&mut liveness, true, 160);
        assert_eq!(liveness.on_probation(at(219)), BTreeSet::from([name()]));
        assert!(liveness.on_probation(at(220)).is_empty());
        update(&mut liveness, false, 300);
        assert_eq!(
            liveness.on_probation(at(300)),
            BTreeSet::from([name()]),
            "it is unreachable again"
        );
        update(&mut liveness, true, 360);
        assert_eq!(liveness.on_probation(at(479)), BTreeSet::from([name()]));
        assert!(liveness.on_probation(at(480)).is_empty());
        update(&mut liveness, true, 20_000);
        update(&mut liveness, false, 20_001);
        update(&mut liveness, true, 20_061);
        assert!(liveness.on_probation(at(20_121)).is_empty(), "the probation was reset");
    }
}
