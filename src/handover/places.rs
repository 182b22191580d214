//! Tracks where each VIP group is, and when to look at the connections that end here. No I/O.

use super::transits::GroupNames;
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_model::{Holding, NodeName, Ownership, VipGroup, VipName, state::ClusterState};
use std::{collections::BTreeMap, time::Duration};

/// Nothing is ended for this long after a move, in case the VIP comes straight back.
pub const GRACE: Duration = Duration::from_secs(2);
/// A preemption counts as coming straight back if it takes at most this long.
const PREEMPTION_LIMIT: Duration = Duration::from_secs(4);
/// A VRRP backup takes over within this many intervals.
const TAKEOVER_INTERVALS: u32 = 4;
/// Groups that move within this time share their listings.
const BATCH: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    Here,
    /// No holder is known, as while this director is cut off.
    Unknown,
    Elsewhere,
}

/// What is known about a group now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sighting {
    place: Place,
    /// The time that a director needs to take it back by preemption, if one is about to.
    preemption: Option<Duration>,
}

/// The groups that have addresses on a LAN, as the director `me` sees them.
pub fn sightings(
    state: &ClusterState,
    view: &ClusterView,
    me: &NodeName,
    ownership: &Ownership,
) -> BTreeMap<VipName, Sighting> {
    let mut found = BTreeMap::new();
    if !state.is_director(me) {
        return found;
    }
    let others: Vec<&NodeName> =
        state.directors().map(|record| &record.name).filter(|name| *name != me).collect();
    for group in state.rules.vips.values().filter(|group| group.placements().next().is_some()) {
        let own = ownership.get(&group.name);
        let reported = |node: &NodeName| view.nodes.get(node)?.holding.get(&group.name);
        let is_live = |node: &NodeName| view.nodes.get(node).is_some_and(|peer| peer.live);
        let holder = others
            .iter()
            .filter(|node| is_live(node))
            .find_map(|node| reported(node).filter(|holding| holding.is_held()));
        let (place, preemption) = if own.is_some_and(Holding::is_held) {
            (
                Place::Here,
                others.iter().find_map(|node| preemption(group, node, reported(node), own)),
            )
        } else if holder.is_some() || matches!(own, Some(Holding::Backup { master: Some(_), .. })) {
            (Place::Elsewhere, preemption(group, me, own, holder))
        } else {
            (Place::Unknown, None)
        };
        found.insert(group.name.clone(), Sighting { place, preemption });
    }
    found
}

/// The time that `node` needs to preempt. A holder that reports nothing may have any priority.
fn preemption(
    group: &VipGroup,
    node: &NodeName,
    standing: Option<&Holding>,
    holder: Option<&Holding>,
) -> Option<Duration> {
    let priority = |holding: Option<&Holding>| match *holding? {
        Holding::Master { priority, .. } | Holding::Backup { priority, .. } => Some(priority),
        Holding::Held { .. } | Holding::Fallback { .. } | Holding::NotHeld => None,
    };
    let instance = group.vrrp.as_ref()?;
    let time = instance.preemption_of(node)? + instance.interval * TAKEOVER_INTERVALS;
    (priority(standing) > priority(holder) && time <= PREEMPTION_LIMIT).then_some(time)
}

#[derive(Clone, Copy, Debug)]
struct Stay {
    sighting: Sighting,
    since: BootInstant,
    /// When to look at its connections, unless that has begun.
    due: Option<BootInstant>,
    /// Until then, the former holder may take it back together with its connections.
    preemptible_until: Option<BootInstant>,
}

impl Stay {
    fn new(sighting: Sighting, now: BootInstant) -> Self {
        let Sighting { place, preemption } = sighting;
        let (delay, window) = match place {
            // The longer a takeover takes, the longer clients have waited already.
            Place::Here => {
                (Some(BATCH), preemption.map(|time| PREEMPTION_LIMIT.saturating_sub(time)))
            }
            Place::Unknown => (None, None),
            Place::Elsewhere => {
                (Some(BATCH + preemption.unwrap_or_default().saturating_sub(GRACE)), None)
            }
        };
        Self {
            sighting,
            since: now,
            due: delay.map(|delay| now + delay),
            preemptible_until: window.map(|window| now + window),
        }
    }

    fn continues(&self, sighting: Sighting) -> bool {
        self.sighting == sighting
            || (self.sighting.place == Place::Here && sighting.place == Place::Here)
    }
}

#[derive(Debug, Default)]
pub struct Places(BTreeMap<VipName, Stay>);

impl Places {
    pub fn step(&mut self, sightings: BTreeMap<VipName, Sighting>, now: BootInstant) {
        self.0.retain(|group, stay| {
            sightings.get(group).is_some_and(|sighting| stay.continues(*sighting))
        });
        for (group, sighting) in sightings {
            let stay = self.0.entry(group).or_insert_with(|| Stay::new(sighting, now));
            stay.preemptible_until.take_if(|until| *until <= now);
        }
    }

    /// Returns the groups whose connections should be looked at now, once for each stay.
    pub fn take_due(&mut self, now: BootInstant) -> GroupNames {
        let mut groups = GroupNames::new();
        if self.0.values().filter_map(|stay| stay.due).any(|due| due <= now) {
            for (group, stay) in &mut self.0 {
                if stay.due.take_if(|due| *due <= now + BATCH).is_some() {
                    groups.insert(group.clone());
                }
            }
        }
        groups
    }

    /// The groups that have been at `place` without a break since `time`.
    pub fn stayed(&self, place: Place, time: BootInstant) -> GroupNames {
        self.select(|stay| stay.sighting.place == place && stay.since <= time)
    }

    /// The held groups whose unknown connections must not be reset yet.
    pub fn preemptible(&self) -> GroupNames {
        self.select(|stay| stay.preemptible_until.is_some())
    }

    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().flat_map(|stay| [stay.due, stay.preemptible_until]).flatten().min()
    }

    fn select(&self, is_wanted: impl Fn(&Stay) -> bool) -> GroupNames {
        self.0.iter().filter(|(_, stay)| is_wanted(stay)).map(|(group, _)| group.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::name;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    /// Returns whether the group is due.
    fn step(places: &mut Places, place: Place, preemption_ms: Option<u64>, seconds: u64) -> bool {
        let sighting = Sighting { place, preemption: preemption_ms.map(Duration::from_millis) };
        places.step([(name("web"), sighting)].into(), at(seconds));
        !places.take_due(at(seconds)).is_empty()
    }

    #[test]
    fn group_is_due_once_when_another_node_has_it() {
        let mut places = Places::default();
        assert_eq!([1, 9].map(|time| step(&mut places, Place::Unknown, None, time)), [false; 2]);
        let due = [10, 11, 12].map(|time| step(&mut places, Place::Elsewhere, None, time));
        assert_eq!((due, places.deadline()), ([false, true, false], None));
    }

    #[test]
    fn return_cancels_the_cleanup_of_an_earlier_move() {
        let mut places = Places::default();
        step(&mut places, Place::Elsewhere, None, 1);
        assert_eq!(places.stayed(Place::Elsewhere, at(1)).len(), 1);
        step(&mut places, Place::Here, None, 2);
        step(&mut places, Place::Elsewhere, None, 3);
        assert_eq!(places.stayed(Place::Elsewhere, at(1)), GroupNames::new());
    }

    #[test]
    fn slow_preemption_delays_the_cleanup() {
        let mut places = Places::default();
        let due = [0, 2, 3].map(|time| step(&mut places, Place::Elsewhere, Some(4000), time));
        assert_eq!(due, [false, false, true]);
    }

    #[test]
    fn only_a_quick_takeover_withholds_resets() {
        for (preemption_ms, preemptible) in [(Some(400), 1), (Some(4000), 0), (None, 0)] {
            let mut places = Places::default();
            step(&mut places, Place::Here, preemption_ms, 0);
            step(&mut places, Place::Here, None, 3);
            assert_eq!(places.preemptible().len(), preemptible);
            step(&mut places, Place::Here, preemption_ms, 4);
            assert_eq!(places.preemptible(), GroupNames::new());
        }
    }
}
