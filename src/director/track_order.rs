//! Decides when the change of a track takes effect for a group: the holder falls last and rises
//! first. A fault that all directors share thus never makes a standby look better than the holder.
//!
//! Directors gossip their tracks without this delay, so no two can wait for each other.
//!
//! In a group that waits for a silent holder, a failure that a silence explains waits as long.

use lvs_base::clock::BootInstant;
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_health::{TrackStates, TrackStatus};
use lvs_model::{
    Holding, NodeName, Ownership, Track, TrackHealth, TrackKind, TrackName, TrackReport, TrackTest,
    Trend, VipGroup, VipName, state::ClusterState,
};
use std::{cmp::Ordering, collections::BTreeMap, net::IpAddr, time::Duration};

/// The time for another director's answer, besides its test. It covers lost gossip.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// A VRRP router that leaves FAULT becomes MASTER within this many intervals.
const ELECTION_INTERVALS: u32 = 4;

/// The states of the tracks that are in effect for each group.
pub type GroupTracks = BTreeMap<VipName, TrackStates>;

/// What a director knows about tracks and holders.
#[derive(Clone, Copy)]
pub struct TrackSituation<'a> {
    pub me: &'a NodeName,
    pub tracks: &'a [Track],
    pub states: &'a TrackStates,
    pub state: &'a ClusterState,
    pub view: &'a ClusterView,
    pub ownership: &'a Ownership,
}

/// What a change waits for, the weakest reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Wait {
    Nothing,
    /// Another director's next step or the end of a silence, for this long at most.
    Answer(Duration),
    /// A track that is counting to its `fall` or `rise`.
    Hysteresis,
}

#[derive(Debug, Default)]
pub struct TrackOrder {
    groups: BTreeMap<VipName, GroupOrder>,
}

#[derive(Debug, Default)]
struct GroupOrder {
    /// The holder, or the last one while there is none.
    holder: Option<NodeName>,
    /// This director was the last holder, and is cut off from the others or has lost the group.
    is_silent: bool,
    /// The last time at which that was true.
    silent_at: Option<BootInstant>,
    in_effect: TrackStates,
    /// The start and the limit of each [`Wait::Answer`].
    waits: BTreeMap<TrackName, (BootInstant, Duration)>,
}

impl TrackOrder {
    pub fn step(&mut self, situation: TrackSituation<'_>, now: BootInstant) -> GroupTracks {
        let mut in_effect = GroupTracks::new();
        if situation.tracks.is_empty() {
            self.groups.clear();
            return in_effect;
        }
        let groups = &situation.state.rules.vips;
        self.groups.retain(|vip, _| groups.contains_key(vip));
        for (vip, rules) in groups {
            let group = self.groups.entry(vip.clone()).or_default();
            group.step(situation, rules, now);
            in_effect.insert(vip.clone(), group.in_effect.clone());
        }
        in_effect
    }

    /// The time at which [`Self::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        let waits = self.groups.values().flat_map(|group| group.waits.values());
        waits.map(|(since, limit)| *since + *limit).min()
    }
}

impl GroupOrder {
    fn step(&mut self, situation: TrackSituation<'_>, rules: &VipGroup, now: BootInstant) {
        let me = situation.me;
        let is_held = situation.ownership.get(&rules.name).is_some_and(Holding::is_held);
        if is_held {
            self.holder = Some(me.clone());
        } else if let Some(holder) = situation.directors().latest_holder_besides(me, &rules.name) {
            self.holder = Some(holder.clone());
        }
        let other_holder = self.holder.as_ref().filter(|holder| *holder != me);
        let is_last_holder = self.holder.as_ref() == Some(me);
        let is_silent = is_last_holder && !(is_held && situation.hears_another_director());
        if std::mem::replace(&mut self.is_silent, is_silent) || is_silent {
            self.silent_at = Some(now);
        }
        // A reload may have removed tracks.
        let exists = |name: &TrackName| situation.tracks.iter().any(|track| track.name == *name);
        self.in_effect.retain(|name, _| exists(name));
        self.waits.retain(|name, _| exists(name));
        for track in situation.tracks {
            let Some(own) = situation.states.get(&track.name) else { continue };
            let before = self.in_effect.get(&track.name).unwrap_or(own);
            let since = self.waits.remove(&track.name).map_or(now, |(since, _)| since);
            let wait = match (own.state.rank().cmp(&before.state.rank()), other_holder) {
                (Ordering::Less, _) if is_last_holder => {
                    let was_silent = self.silent_at.is_some_and(|at| since <= at + track.timeout);
                    let for_silence = situation.wait_for_silence(rules, track, own, was_silent);
                    if is_held {
                        for_silence.max(situation.wait_to_fall(rules, track, own))
                    } else {
                        for_silence
                    }
                }
                (Ordering::Greater, Some(holder)) => {
                    situation.wait_to_rise(rules, track, own, holder)
                }
                _ => Wait::Nothing,
            };
            match wait {
                Wait::Hysteresis => {}
                Wait::Answer(limit) if now < since + limit => {
                    self.waits.insert(track.name.clone(), (since, limit));
                }
                Wait::Answer(_) | Wait::Nothing => {
                    self.in_effect.insert(track.name.clone(), own.clone());
                }
            }
        }
    }
}

impl<'a> TrackSituation<'a> {
    pub const fn directors(self) -> Directors<'a> {
        Directors::new(self.state, self.view)
    }

    /// A failure that a gap of the network would explain must outlast the group's failover wait,
    /// and the test after it. A program of this machine fails for a cause of its own, unless it may
    /// use the network and this director `was_silent` during the test.
    fn wait_for_silence(
        self,
        group: &VipGroup,
        track: &Track,
        own: &TrackStatus,
        was_silent: bool,
    ) -> Wait {
        let is_explained = match &track.kind {
            TrackKind::Ping(_) => true,
            TrackKind::Check { address, .. } => was_silent || !self.is_own(address.ip()),
            TrackKind::Script { .. } | TrackKind::Command(_) => was_silent,
            TrackKind::File { .. } | TrackKind::Interface(_) | TrackKind::Process(_) => false,
        };
        // The loss of a role is an explicit answer.
        if !is_explained || track.selects_role {
            return Wait::Nothing;
        }
        let wait = self.state.failover_wait(&group.name);
        if wait.is_zero() {
            Wait::Nothing
        } else if own.last_test.is_some_and(|test| test.trend == Trend::Rising) {
            Wait::Hysteresis
        } else {
            Wait::Answer(wait + track.interval)
        }
    }

    fn is_own(self, address: IpAddr) -> bool {
        let network = self.view.nodes.get(self.me).and_then(|node| node.network.as_ref());
        address.is_loopback()
            || self.state.node_at(address).is_some_and(|node| node.name == *self.me)
            || network.is_some_and(|network| network.addresses.contains(&address))
    }

    fn hears_another_director(self) -> bool {
        let mut others = self.view.others(self.me);
        others.any(|(name, _)| self.state.is_director(name))
    }

    /// The holder waits until a standby proves to be better, or all have fallen.
    fn wait_to_fall(self, group: &VipGroup, track: &Track, own: &TrackStatus) -> Wait {
        let Some(own_test) = own.last_test else { return Wait::Nothing };
        if own_test.trend == Trend::Rising {
            return Wait::Hysteresis;
        }
        let mut longest = Wait::Nothing;
        for standby in self.directors().able(group).filter(|node| *node != self.me) {
            let Some(report) = self.report(standby, track) else { return Wait::Nothing };
            let wait = wait_for(report, Trend::Falling, own_test, track);
            let is_better =
                report.state == TrackHealth::Passing && report.priority_change > own.state.rank();
            if wait == Wait::Nothing && is_better {
                return Wait::Nothing;
            }
            longest = longest.max(wait);
        }
        longest
    }

    /// A standby waits until the holder has risen, or proves to be still broken. If all were in
    /// FAULT, it also lets the former holder become MASTER.
    fn wait_to_rise(
        self,
        group: &VipGroup,
        track: &Track,
        own: &TrackStatus,
        holder: &NodeName,
    ) -> Wait {
        let Some(own_test) = own.last_test else { return Wait::Nothing };
        let Some(report) = self.report(holder, track) else { return Wait::Nothing };
        let wait = wait_for(report, Trend::Rising, own_test, track);
        let holding = self.view.nodes.get(holder).and_then(|peer| peer.holding.get(&group.name));
        let is_returning = report.state == TrackHealth::Passing
            && matches!(holding, Some(Holding::NotHeld | Holding::Backup { master: None, .. }));
        match &group.vrrp {
            Some(instance) if is_returning => {
                wait.max(Wait::Answer(instance.interval * ELECTION_INTERVALS + ANSWER_TIMEOUT))
            }
            Some(_) | None => wait,
        }
    }

    fn report(self, node: &NodeName, track: &Track) -> Option<&'a TrackReport> {
        self.view.nodes.get(node).filter(|peer| peer.live)?.tracks.get(&track.name)
    }
}

/// Waits for another director's result of the same round, and while that has this trend. Older
/// releases have no rounds.
fn wait_for(other: &TrackReport, trend: Trend, own: TrackTest, track: &Track) -> Wait {
    match other.last_test {
        Some(test) if test.round != own.round => Wait::Answer(track.timeout * 2 + ANSWER_TIMEOUT),
        Some(test) if test.trend == trend => Wait::Hysteresis,
        Some(_) | None => Wait::Nothing,
    }
}

#[cfg(test)]
mod tests;
