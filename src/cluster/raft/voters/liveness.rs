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
const MOST_DOUBLINGS: u32 = 5;
/// Earlier failures are forgotten after this much uptime.
const FORGIVEN_AFTER: Duration = Duration::from_secs(3 * 3600);

/// The members' liveness, as observed by this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Liveness {
    nodes: BTreeMap<NodeName, Spell>,
}

/// A member's current state and its start time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Spell {
    live: bool,
    since: BootInstant,
    /// It has been reachable at least once.
    heard: bool,
    /// Number of returns after being unreachable for [`DEAD_AFTER`].
    deaths: u32,
}

impl Liveness {
    /// Records the currently reachable members and drops non-members. Returns true if anything
    /// changed.
    pub fn look<'a>(&mut self, members: impl Iterator<Item = &'a NodeName>, live: &BTreeSet<NodeName>, now: BootInstant) -> bool {
        let next: BTreeMap<NodeName, Spell> = members
            .map(|name| {
                let is_live = live.contains(name);
                let spell = self.nodes.get(name).map_or_else(|| Spell::first(is_live, now), |spell| spell.next(is_live, now));
                (name.clone(), spell)
            })
            .collect();
        let differs = next != self.nodes;
        self.nodes = next;
        differs
    }

    /// The unreachable members, and for how long.
    pub fn silent_for(&self, now: BootInstant) -> BTreeMap<NodeName, Duration> {
        let silent = self.nodes.iter().filter(|(_, spell)| !spell.live);
        silent.map(|(name, spell)| (name.clone(), now.saturating_since(spell.since))).collect()
    }

    /// When a previously reachable member became unreachable.
    pub fn fell_silent(&self, name: &NodeName) -> Option<BootInstant> {
        self.nodes.get(name).filter(|spell| spell.heard && !spell.live).map(|spell| spell.since)
    }

    /// Members that recently returned from being dead, or failed again soon after.
    pub fn lately_back(&self, now: BootInstant) -> BTreeSet<NodeName> {
        self.nodes.iter().filter(|(_, spell)| spell.is_lately_back(now)).map(|(name, _)| name.clone()).collect()
    }
}

impl Spell {
    fn first(live: bool, now: BootInstant) -> Self {
        Self { live, since: now, heard: live, deaths: 0 }
    }

    fn next(self, live: bool, now: BootInstant) -> Self {
        let lasted = now.saturating_since(self.since);
        match (self.live, live) {
            (true, true) if lasted >= FORGIVEN_AFTER => Self { deaths: 0, ..self },
            (true, true) | (false, false) => self,
            (true, false) => Self { live, since: now, ..self },
            (false, true) if lasted >= DEAD_AFTER => {
                Self { live, since: now, heard: true, deaths: self.deaths.saturating_add(1) }
            }
            // A short outage does not count as a death.
            (false, true) => Self { live, since: now, heard: true, ..self },
        }
    }

    fn is_lately_back(&self, now: BootInstant) -> bool {
        let Some(doublings) = self.deaths.checked_sub(1) else { return false };
        let probation = PROBATION * 2_u32.pow(doublings.min(MOST_DOUBLINGS));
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

    fn look(liveness: &mut Liveness, live: bool, seconds: u64) -> bool {
        let live = if live { BTreeSet::from([name()]) } else { BTreeSet::new() };
        liveness.look([name()].iter(), &live, at(seconds))
    }

    #[test]
    fn unreachable_time_starts_at_first_observation() {
        let mut liveness = Liveness::default();
        assert!(look(&mut liveness, true, 10));
        assert!(!look(&mut liveness, true, 11));
        assert_eq!(liveness.silent_for(at(12)), BTreeMap::new());
        assert!(look(&mut liveness, false, 13));
        look(&mut liveness, false, 40);
        assert_eq!(liveness.silent_for(at(43)), BTreeMap::from([(name(), Duration::from_secs(30))]));
        let mut listener = Liveness::default();
        look(&mut listener, false, 43);
        assert_eq!(listener.silent_for(at(44)), BTreeMap::from([(name(), Duration::from_secs(1))]));
        assert!(liveness.look(std::iter::empty(), &BTreeSet::new(), at(50)));
        assert_eq!(liveness.silent_for(at(50)), BTreeMap::new());
    }

    #[test]
    fn never_reachable_member_has_no_loss_time() {
        let mut liveness = Liveness::default();
        look(&mut liveness, false, 10);
        assert_eq!(liveness.fell_silent(&name()), None);
        look(&mut liveness, true, 11);
        assert_eq!(liveness.fell_silent(&name()), None);
        look(&mut liveness, false, 12);
        look(&mut liveness, false, 13);
        assert_eq!(liveness.fell_silent(&name()), Some(at(12)));
    }

    #[test]
    fn probation_doubles_and_is_eventually_reset() {
        let mut liveness = Liveness::default();
        look(&mut liveness, true, 0);
        look(&mut liveness, false, 10);
        look(&mut liveness, true, 69);
        assert!(liveness.lately_back(at(69)).is_empty(), "59 s do not count as dead");
        look(&mut liveness, false, 100);
        look(&mut liveness, true, 160);
        assert_eq!(liveness.lately_back(at(219)), BTreeSet::from([name()]));
        assert!(liveness.lately_back(at(220)).is_empty());
        look(&mut liveness, false, 300);
        assert_eq!(liveness.lately_back(at(300)), BTreeSet::from([name()]), "it is unreachable again");
        look(&mut liveness, true, 360);
        assert_eq!(liveness.lately_back(at(479)), BTreeSet::from([name()]));
        assert!(liveness.lately_back(at(480)).is_empty());
        look(&mut liveness, true, 20_000);
        look(&mut liveness, false, 20_001);
        look(&mut liveness, true, 20_061);
        assert!(liveness.lately_back(at(20_121)).is_empty(), "the probation was reset");
    }
}
