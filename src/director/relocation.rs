//! Decides which VIP groups move automatically.

use lvs_base::clock::BootInstant;
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_model::{
    Holding, NodeName, Preference, Rebalance, VipGroup, VipName, VrrpInstance, state::ClusterState,
    vrrp_router::OWNER,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A MASTER that stays degraded this long yields to a healthy director. Its fitness has already
/// passed its own hysteresis.
const DEGRADED_MASTER_DELAY: Duration = Duration::from_secs(10);

/// A VIP group held by lease, and the directors that could take it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupLocation {
    pub group: VipName,
    pub preference: Preference,
    pub holder: NodeName,
    /// The healthy directors that could take it now; true if an administrator moved it away from
    /// one.
    pub others: BTreeMap<NodeName, bool>,
}

/// A move of a VIP group between two directors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    pub group: VipName,
    pub from: NodeName,
    pub to: NodeName,
}

/// A move that happens once it has been wanted continuously for `after`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WantedMove {
    pub what: Move,
    pub after: Duration,
    /// The placement that must stay unchanged meanwhile; empty if it does not matter.
    pub unless_moved: BTreeMap<VipName, NodeName>,
}

/// The groups that may move automatically.
pub fn placements(state: &ClusterState, view: &ClusterView) -> Vec<GroupLocation> {
    let all = state.rules.rebalance.after.is_some();
    let groups =
        state.rules.vips.values().filter(|group| all || group.preference.preempt_after.is_some());
    let placement = groups.filter_map(|group| {
        let holder = Directors::new(state, view).latest_holder(&group.name)?;
        let holding = view.nodes.get(holder)?.holding.get(&group.name)?;
        let is_healthy = |name: &NodeName| {
            view.nodes.get(name).is_some_and(|node| !node.degraded.contains_key(&group.name))
        };
        let others = Directors::new(state, view).standbys(group).filter(|name| is_healthy(name));
        let is_moved_off = |name: &NodeName| {
            view.nodes.get(name).is_some_and(|node| node.moved_off.contains(&group.name))
        };
        matches!(holding, Holding::Held { .. }).then(|| GroupLocation {
            group: group.name.clone(),
            preference: group.preference.clone(),
            holder: holder.clone(),
            others: others.map(|name| (name.clone(), is_moved_off(name))).collect(),
        })
    });
    placement.collect()
}

/// The moves to make. Each brings a group to a more preferred director, or evens out the groups
/// without choosing a less preferred one. So they terminate, as long as the set of directors is
/// stable.
pub fn wanted_moves(placements: &[GroupLocation], rebalance: Rebalance) -> Vec<WantedMove> {
    placements
        .iter()
        .filter_map(preemption)
        .chain(rebalancing_move(placements, rebalance))
        .collect()
}

/// Moves from a degraded VRRP MASTER to a healthy director. VRRP does this itself through
/// priorities, unless `preempt` is off or delayed.
pub fn degraded_master_moves(state: &ClusterState, view: &ClusterView) -> Vec<WantedMove> {
    // Usually no director is degraded, and no group needs checking.
    if view.nodes.values().all(|node| node.degraded.is_empty()) {
        return Vec::new();
    }
    state.rules.vips.values().filter_map(|group| degraded_master_move(state, view, group)).collect()
}

fn degraded_master_move(
    state: &ClusterState,
    view: &ClusterView,
    group: &VipGroup,
) -> Option<WantedMove> {
    let instance = group.vrrp.as_ref()?;
    let together: Vec<(&VipName, &VrrpInstance)> = match &instance.sync {
        None => vec![(&group.name, instance)],
        Some(_) => {
            let by_vrrp = state
                .rules
                .vips
                .values()
                .filter_map(|other| Some((&other.name, other.vrrp.as_ref()?)));
            by_vrrp.filter(|(_, other)| other.sync == instance.sync).collect()
        }
    };
    // The first group of a sync group takes the others along.
    let is_first = together.first().is_some_and(|(name, _)| **name == group.name);
    let holder = Directors::new(state, view).latest_holder(&group.name).filter(|_| is_first)?;
    let holding = |name: &NodeName| view.nodes.get(name)?.holding.get(&group.name);
    let is_healthy = |name: &NodeName| {
        let degraded = view.nodes.get(name).map(|node| &node.degraded);
        degraded.is_some_and(|degraded| {
            !together.iter().any(|(group, _)| degraded.contains_key(*group))
        })
    };
    let Some(Holding::Master { priority, .. }) = holding(holder) else { return None };
    if *priority == OWNER || is_healthy(holder) {
        return None;
    }
    let others = Directors::new(state, view).standbys(group).filter(|name| is_healthy(name));
    let backups = others.filter_map(|name| match holding(name)? {
        Holding::Backup { priority, .. } => Some((*priority, name)),
        Holding::Held { .. }
        | Holding::Fallback { .. }
        | Holding::Master { .. }
        | Holding::NotHeld => None,
    });
    // The BACKUP with the highest priority takes over first.
    let (_, to) = backups.max()?;
    if together.iter().all(|(_, instance)| instance.preemption_of(to) == Some(Duration::ZERO)) {
        return None;
    }
    let what = Move { group: group.name.clone(), from: holder.clone(), to: to.clone() };
    Some(WantedMove { what, after: DEGRADED_MASTER_DELAY, unless_moved: BTreeMap::new() })
}

/// Returns true if a director should keep remembering that an administrator moved a group away from
/// it: while the configuration could move the group back, and until the director `holds` it again
/// or enters maintenance. An agent restart forgets it too.
pub fn remembers_move(
    state: &ClusterState,
    director: &NodeName,
    group: &VipName,
    holds: bool,
) -> bool {
    let spreads = state.rules.rebalance.after.is_some();
    let is_ranked = |instance: &VrrpInstance| {
        let listed = state.directors().map(|node| instance.priorities.get(&node.name));
        listed.collect::<BTreeSet<_>>().len() > 1
    };
    let comes_back = state.rules.vips.get(group).is_some_and(|group| {
        spreads
            || group.preference.preempt_after.is_some()
            || group.vrrp.as_ref().is_some_and(is_ranked)
    });
    comes_back && !holds && !state.is_in_maintenance(director)
}

/// The preemption for a group, if any. Only the best available director preempts. If an
/// administrator moved the group away from that one, no other does.
fn preemption(placement: &GroupLocation) -> Option<WantedMove> {
    let after = placement.preference.preempt_after?;
    let rank = |name: &NodeName| placement.preference.rank(name);
    let (best, is_moved_off) = placement.others.iter().min_by_key(|(name, _)| rank(name))?;
    (!is_moved_off && rank(best) < rank(&placement.holder)).then(|| WantedMove {
        what: Move {
            group: placement.group.clone(),
            from: placement.holder.clone(),
            to: best.clone(),
        },
        after,
        unless_moved: BTreeMap::new(),
    })
}

/// Moves one group from the director with the most to the eligible one with the fewest, if they
/// differ by at least two. Groups with `preempt` count but stay. So does a group that an
/// administrator moved, and the director it was moved from takes none.
fn rebalancing_move(placements: &[GroupLocation], rebalance: Rebalance) -> Option<WantedMove> {
    let after = rebalance.after?;
    let mut holds = BTreeMap::<&NodeName, usize>::new();
    placements.iter().for_each(|placement| *holds.entry(&placement.holder).or_default() += 1);
    let count = |name: &NodeName| holds.get(name).copied().unwrap_or_default();
    let moved_off = placements
        .iter()
        .flat_map(|placement| &placement.others)
        .filter(|(_, is_moved_off)| **is_moved_off);
    let left_alone: BTreeSet<&NodeName> = moved_off.map(|(name, _)| name).collect();
    let may_go = |placement: &&GroupLocation| {
        placement.preference.preempt_after.is_none()
            && !placement.others.values().any(|is_moved_off| *is_moved_off)
    };
    let mut moves = Vec::new();
    for GroupLocation { group, preference, holder, others } in placements.iter().filter(may_go) {
        let takes = |to: &&NodeName| {
            let is_as_good = preference.rank(to) <= preference.rank(holder);
            is_as_good && count(holder) >= count(to) + 2 && !left_alone.contains(*to)
        };
        moves.extend(
            others
                .keys()
                .filter(takes)
                .map(|to| (Reverse(count(holder)), count(to), group, to, holder)),
        );
    }
    let (_, _, group, to, from) = moves.into_iter().min()?;
    Some(WantedMove {
        what: Move { group: group.clone(), from: from.clone(), to: to.clone() },
        after,
        unless_moved: placements
            .iter()
            .map(|placement| (placement.group.clone(), placement.holder.clone()))
            .collect(),
    })
}

/// The pending moves, each with the time since which it has been wanted.
#[derive(Clone, Debug, Default)]
pub struct PendingMoves(BTreeMap<VipName, (WantedMove, BootInstant)>);

impl PendingMoves {
    /// Updates the wanted moves, and returns one that is due. Its delay then starts again.
    pub fn step(&mut self, wanted: Vec<WantedMove>, now: BootInstant) -> Option<Move> {
        let since = |candidate: &WantedMove| {
            let before = self.0.get(&candidate.what.group);
            let is_same = |before: &WantedMove| {
                before.what.to == candidate.what.to && before.unless_moved == candidate.unless_moved
            };
            before.filter(|(before, _)| is_same(before)).map_or(now, |(_, since)| *since)
        };
        let all = wanted.into_iter().map(|candidate| {
            let since = since(&candidate);
            (candidate.what.group.clone(), (candidate, since))
        });
        let mut all: BTreeMap<VipName, (WantedMove, BootInstant)> = all.collect();
        let due = all.values_mut().find(|(candidate, since)| now >= *since + candidate.after).map(
            |(candidate, since)| {
                *since = now;
                candidate.what.clone()
            },
        );
        self.0 = all;
        due
    }

    /// The time at which [`PendingMoves::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().map(|(candidate, since)| *since + candidate.after).min()
    }
}

#[cfg(test)]
mod tests;
