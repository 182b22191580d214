//! Tracks the VIP groups that are moving to or from this director.

use lvs_base::clock::BootInstant;
use lvs_model::{NodeName, VipName};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    mem::take,
    time::Duration,
};

/// An announced move happens within this time or not at all.
const EXPECTED_FOR: Duration = Duration::from_secs(6);
/// After a takeover, unknown connections stall for at most this long before they are reset.
const ARRIVING_FOR: Duration = Duration::from_secs(10);
/// Connections pause for at most this long after an announced takeover, so that TCP's second
/// retransmission passes even if the copy is slow.
const PAUSED_FOR: Duration = Duration::from_millis(500);
/// A former holder keeps its entries for its successor for at most this long, and the successor
/// waits no longer. After an absence of 3 s, ARP and TCP may each need a second to retry.
pub const LEAVING_FOR: Duration = Duration::from_secs(6);
/// IPVS and conntrack keep a closed connection for this long.
const RECENT_FOR: Duration = Duration::from_mins(2);

pub type GroupNames = BTreeSet<VipName>;

/// The state of each group on this director. Each transit ends at its deadline at the latest.
///
/// ```text
///    ┌── announced or taken ──▶ arriving ── copied ──▶ held
/// standby                                               │ released
///    └◀──── table collected ─── leaving ◀───────────────┘
/// ```
/// A held group arrives again if it is contested: another director may have held it unnoticed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transits {
    held: GroupNames,
    /// The last known holder of each group that is not held here.
    holders: BTreeMap<VipName, NodeName>,
    arriving: BTreeMap<VipName, BootInstant>,
    /// The arriving groups whose move was announced.
    paused: BTreeMap<VipName, BootInstant>,
    leaving: BTreeMap<VipName, BootInstant>,
    /// The held groups that have lately come from another director.
    recent: BTreeMap<VipName, BootInstant>,
    /// The contested groups about which the other directors have yet to be asked.
    contested: GroupNames,
    /// The groups that have gone from one other director to another.
    passed_by: GroupNames,
}

impl Transits {
    /// `from` has announced a move of these groups to this director.
    pub fn expect(&mut self, from: &NodeName, groups: &GroupNames, now: BootInstant) {
        for group in groups.difference(&self.held) {
            self.holders.insert(group.clone(), from.clone());
            self.arriving.insert(group.clone(), now + EXPECTED_FOR);
            self.paused.insert(group.clone(), now + EXPECTED_FOR);
        }
    }

    /// An earlier agent held these groups when it ended.
    pub fn inherit(&mut self, groups: &GroupNames, now: BootInstant) {
        for group in groups.difference(&self.held) {
            self.leaving.insert(group.clone(), now + LEAVING_FOR);
        }
    }

    /// Takes the groups held here and elsewhere. Returns those just taken over, by former holder.
    pub fn step<'a>(
        &mut self,
        held: GroupNames,
        elsewhere: impl Iterator<Item = (&'a VipName, &'a NodeName)>,
        now: BootInstant,
    ) -> BTreeMap<NodeName, GroupNames> {
        let mut taken = BTreeMap::<NodeName, GroupNames>::new();
        for group in held.difference(&self.held) {
            self.leaving.remove(group);
            self.paused.entry(group.clone()).and_modify(|until| *until = now + PAUSED_FOR);
            self.arriving.insert(group.clone(), now + ARRIVING_FOR);
            if let Some(former) = self.holders.remove(group) {
                taken.entry(former).or_default().insert(group.clone());
                self.recent.insert(group.clone(), now + RECENT_FOR);
            } else {
                self.contested.insert(group.clone());
            }
        }
        for group in self.held.difference(&held) {
            self.arriving.remove(group);
            self.leaving.insert(group.clone(), now + LEAVING_FOR);
        }
        for (group, node) in elsewhere.filter(|(group, _)| !held.contains(*group)) {
            if self
                .holders
                .insert(group.clone(), node.clone())
                .is_some_and(|former| former != *node)
            {
                self.passed_by.insert(group.clone());
            }
        }
        self.held = held;
        self.arriving.retain(|_, until| now < *until);
        self.paused.retain(|group, until| now < *until && self.arriving.contains_key(group));
        self.leaving.retain(|_, until| now < *until);
        self.recent.retain(|group, until| now < *until && self.held.contains(group));
        taken
    }

    /// Another director may have accepted connections for those of the groups that are held here.
    pub fn contest(&mut self, groups: &GroupNames, now: BootInstant) {
        for group in groups.intersection(&self.held) {
            if let Entry::Vacant(arrival) = self.arriving.entry(group.clone()) {
                arrival.insert(now + ARRIVING_FOR);
                self.contested.insert(group.clone());
            }
        }
    }

    /// Returns the groups that were contested since the last call.
    pub fn take_contested(&mut self) -> GroupNames {
        take(&mut self.contested)
    }

    /// Returns the groups that have moved between other directors since the last call.
    pub fn take_passed_by(&mut self) -> GroupNames {
        take(&mut self.passed_by)
    }

    /// The copy after a takeover has ended. A group that is expected anew by now stays in transit.
    pub fn arrived(&mut self, groups: &GroupNames) {
        self.arriving.retain(|group, _| !(groups.contains(group) && self.held.contains(group)));
        self.paused.retain(|group, _| self.arriving.contains_key(group));
    }

    /// The successor has the final table of these groups.
    pub fn collected(&mut self, groups: &GroupNames) {
        self.leaving.retain(|group, _| !groups.contains(group));
    }

    pub const fn held(&self) -> &GroupNames {
        &self.held
    }

    pub fn leaving(&self) -> GroupNames {
        self.leaving.keys().cloned().collect()
    }

    /// The groups that are announced or just taken, and whose connections are not copied yet.
    pub fn arriving(&self) -> GroupNames {
        self.arriving.keys().cloned().collect()
    }

    /// The groups whose clients may meet entries from this director's previous period as holder.
    pub fn recent(&self) -> GroupNames {
        self.recent.keys().chain(self.arriving.keys()).cloned().collect()
    }

    /// The groups whose connections may wait for the copy. After a failover none may come.
    pub fn paused(&self) -> GroupNames {
        self.paused.keys().cloned().collect()
    }

    /// The groups for which this director's table matters: held, arriving or leaving.
    pub fn active(&self) -> GroupNames {
        self.held.iter().chain(self.arriving.keys()).chain(self.leaving.keys()).cloned().collect()
    }

    /// Whether no successor needs this director's table any more.
    pub fn is_relieved(&self) -> bool {
        self.held.is_empty() && self.leaving.is_empty()
    }

    pub fn deadline(&self) -> Option<BootInstant> {
        [&self.arriving, &self.paused, &self.leaving, &self.recent]
            .into_iter()
            .flat_map(BTreeMap::values)
            .min()
            .copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::name;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn web() -> GroupNames {
        [name("web")].into()
    }

    fn step(
        transits: &mut Transits,
        holder: Option<&str>,
        seconds: u64,
    ) -> BTreeMap<NodeName, GroupNames> {
        let group = name("web");
        let other = holder.filter(|holder| *holder != "me").map(name);
        let held = if holder == Some("me") { web() } else { GroupNames::new() };
        transits.step(held, other.iter().map(|node| (&group, node)), at(seconds))
    }

    #[test]
    fn takeover_copies_from_the_last_holder_once() {
        let mut transits = Transits::default();
        for holder in [Some("d1"), Some("d3"), None] {
            assert_eq!(step(&mut transits, holder, 1), [].into());
        }
        assert_eq!(step(&mut transits, Some("me"), 2), [(name("d3"), web())].into());
        assert_eq!((step(&mut transits, Some("me"), 3), transits.arriving()), ([].into(), web()));
        transits.arrived(&web());
        assert_eq!((transits.arriving(), transits.recent()), (GroupNames::new(), web()));
        assert_eq!(transits.deadline(), Some(at(2) + RECENT_FOR));
        step(&mut transits, Some("me"), 122);
        assert_eq!((transits.recent(), transits.deadline()), (GroupNames::new(), None));
    }

    #[test]
    fn move_between_two_other_directors_is_reported_once() {
        let mut transits = Transits::default();
        let passed = [Some("d1"), None, Some("d3"), Some("d3"), Some("me")].map(|holder| {
            step(&mut transits, holder, 1);
            transits.take_passed_by().len()
        });
        assert_eq!(passed, [0, 0, 1, 0, 0]);
    }

    #[test]
    fn restart_of_the_holder_is_not_a_recent_move() {
        let mut transits = Transits::default();
        step(&mut transits, Some("me"), 1);
        transits.arrived(&web());
        assert_eq!(transits.recent(), GroupNames::new());
    }

    #[test]
    fn only_an_announced_move_pauses_and_not_for_long() {
        let mut failover = Transits::default();
        step(&mut failover, Some("d1"), 1);
        let mut slow = failover.clone();
        slow.expect(&name("d1"), &web(), at(1));
        step(&mut failover, Some("me"), 2);
        step(&mut slow, Some("me"), 2);
        assert_eq!((failover.paused(), slow.paused()), (GroupNames::new(), web()));
        assert_eq!(slow.deadline(), Some(at(2) + PAUSED_FOR));
        let mut quick = slow.clone();
        quick.arrived(&web());
        step(&mut slow, Some("me"), 3);
        assert!(quick.paused().is_empty() && slow.paused().is_empty());
    }

    #[test]
    fn group_from_an_unknown_holder_is_contested_once() {
        let mut transits = Transits::default();
        assert_eq!(step(&mut transits, Some("me"), 1), [].into());
        assert_eq!((transits.take_contested(), transits.arriving()), (web(), web()));
        transits.contest(&web(), at(2));
        assert_eq!(transits.take_contested(), GroupNames::new());
        transits.arrived(&web());
        transits.contest(&web(), at(3));
        assert_eq!(transits.take_contested(), web());
    }

    #[test]
    fn move_that_never_happens_expires() {
        let mut transits = Transits::default();
        transits.expect(&name("d1"), &web(), at(1));
        transits.arrived(&web());
        assert_eq!((transits.active(), transits.deadline()), (web(), Some(at(7))));
        step(&mut transits, Some("d1"), 7);
        assert_eq!(transits.active(), GroupNames::new());
    }

    #[test]
    fn former_holder_waits_for_collection_or_deadline() {
        let mut transits = Transits::default();
        step(&mut transits, Some("me"), 1);
        step(&mut transits, Some("d2"), 2);
        assert_eq!((transits.is_relieved(), transits.active()), (false, web()));
        let mut uncollected = transits.clone();
        transits.collected(&web());
        step(&mut uncollected, Some("d2"), 6);
        assert_eq!(uncollected.leaving(), web(), "it may have been cut off until now");
        step(&mut uncollected, Some("d2"), 8);
        assert!(transits.is_relieved() && uncollected.is_relieved());
    }
}
