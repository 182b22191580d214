//! Decides which VIP groups go to another director by themselves, and says why one is not where it prefers to be. Pure.

use super::conditions::note::Note;
use super::{StatusInput, switchover::hindrance, unheld::could_hold, warnings::holder};
use crate::{
    api::status::{VipMode, VipStatus},
    clock::BootInstant,
    gossip::ClusterView,
    model::{DurationText, Holding, NodeName, Preference, Rebalance, VipGroup, VipName, VrrpInstance},
    rules::ClusterState,
    vrrp::OWNER,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A MASTER that is less fit for so long makes way for one that is well. What it is held against has stood the test before (`agent::fitness`).
const RELIEVED_AFTER: Duration = Duration::from_secs(10);

/// A VIP group that a director holds by a lease, and who else could.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seat {
    /// Which group.
    pub group: VipName,
    /// Which directors it prefers.
    pub preference: Preference,
    /// Who holds it.
    pub holder: NodeName,
    /// The other directors that could take it now, and that nothing speaks against. `true`: an administrator has moved it away from there.
    pub others: BTreeMap<NodeName, bool>,
}

/// A VIP group that is to go from one director to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// Which group.
    pub group: VipName,
    /// Its holder.
    pub from: NodeName,
    /// Who is to hold it.
    pub to: NodeName,
}

/// A move that is made once it has been wanted for `after` without a break.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WantedMove {
    /// The move.
    pub what: Move,
    /// For how long.
    pub after: Duration,
    /// Who holds what must not change meanwhile. Empty: it may.
    pub unless_moved: BTreeMap<VipName, NodeName>,
}

/// The groups that may go to another director by themselves.
pub fn seats(state: &ClusterState, view: &ClusterView) -> Vec<Seat> {
    let all = state.rules.rebalance.after.is_some();
    let groups = state.rules.vips.values().filter(|group| all || group.preference.preempt_after.is_some());
    let seat = groups.filter_map(|group| {
        let holder = holder(state, view, group)?;
        let holding = view.nodes.get(holder)?.holding.get(&group.name)?;
        let is_well = |name: &NodeName| view.nodes.get(name).is_some_and(|node| !node.less_fit.contains_key(&group.name));
        let others = could_hold(state, view, group).into_iter();
        let others = others.filter(|name| name != holder && is_well(name) && !state.is_in_maintenance(name));
        let is_moved_off = |name: &NodeName| view.nodes.get(name).is_some_and(|node| node.moved_off.contains(&group.name));
        matches!(holding, Holding::Held { .. }).then(|| Seat {
            group: group.name.clone(),
            preference: group.preference.clone(),
            holder: holder.clone(),
            others: others.map(|name| (name.clone(), is_moved_off(&name))).collect(),
        })
    });
    seat.collect()
}

/// The moves that are wanted. Each brings a group to a director that it prefers to its holder, or, without any that it prefers less, evens out how many
/// groups directors hold. So there is an end to them, as long as directors neither come nor go.
pub fn wanted_moves(seats: &[Seat], rebalance: Rebalance) -> Vec<WantedMove> {
    seats.iter().filter_map(way_back).chain(evens_out(seats, rebalance)).collect()
}

/// By VRRP a director that is less fit has a lower priority, and a fitter one takes over from it. These are the moves to fitter ones that do not do so by
/// themselves, since `preempt` is off or delayed.
pub fn reliefs(state: &ClusterState, view: &ClusterView) -> Vec<WantedMove> {
    // Mostly all directors are well, so that no group has to be looked at.
    if view.nodes.values().all(|node| node.less_fit.is_empty()) {
        return Vec::new();
    }
    state.rules.vips.values().filter_map(|group| relief(state, view, group)).collect()
}

fn relief(state: &ClusterState, view: &ClusterView, group: &VipGroup) -> Option<WantedMove> {
    let instance = group.vrrp.as_ref()?;
    let together: Vec<(&VipName, &VrrpInstance)> = match &instance.sync {
        None => vec![(&group.name, instance)],
        Some(_) => {
            let by_vrrp = state.rules.vips.values().filter_map(|other| Some((&other.name, other.vrrp.as_ref()?)));
            by_vrrp.filter(|(_, other)| other.sync == instance.sync).collect()
        }
    };
    // The first of them takes the others along.
    let is_first = together.first().is_some_and(|(name, _)| **name == group.name);
    let is_left_alone = together.iter().any(|(_, instance)| !instance.preempt || !instance.preempt_delay.is_zero());
    let holder = holder(state, view, group).filter(|_| is_first && is_left_alone)?;
    let holding = |name: &NodeName| view.nodes.get(name)?.holding.get(&group.name);
    let is_well = |name: &NodeName| {
        let less_fit = view.nodes.get(name).map(|node| &node.less_fit);
        less_fit.is_some_and(|less_fit| !together.iter().any(|(group, _)| less_fit.contains_key(*group)))
    };
    let makes_way = matches!(holding(holder), Some(Holding::Master { priority, .. }) if *priority != OWNER) && !is_well(holder);
    if !makes_way {
        return None;
    }
    let others = could_hold(state, view, group).into_iter().filter(|name| is_well(name) && !state.is_in_maintenance(name));
    let backups = others.filter_map(|name| match holding(&name)? {
        Holding::Backup { priority, .. } => Some((*priority, name)),
        Holding::Held { .. } | Holding::Fallback { .. } | Holding::Master { .. } | Holding::NotHeld => None,
    });
    // Whoever has the highest priority is the first to follow.
    let (_, to) = backups.max()?;
    let what = Move { group: group.name.clone(), from: holder.clone(), to };
    Some(WantedMove { what, after: RELIEVED_AFTER, unless_moved: BTreeMap::new() })
}

/// Whether a director is to remember that an administrator has moved a group away from it: as long as the rules could bring the group back, and until the
/// director `holds` it again or is emptied. (A restart of its agent forgets all.)
pub fn remembers_move(state: &ClusterState, director: &NodeName, group: &VipName, holds: bool) -> bool {
    let spreads = state.rules.rebalance.after.is_some();
    let comes_back = state.rules.vips.get(group).is_some_and(|group| spreads || group.preference.preempt_after.is_some());
    comes_back && !holds && !state.is_in_maintenance(director)
}

/// Only the best director that could have a group gets it back, and not where an administrator has moved it away from there: then he wants it elsewhere, and
/// the next best does not take it either.
fn way_back(seat: &Seat) -> Option<WantedMove> {
    let (after, rank) = (seat.preference.preempt_after?, |name: &NodeName| seat.preference.rank(name));
    let (best, is_moved_off) = seat.others.iter().min_by_key(|(name, _)| rank(name))?;
    (!is_moved_off && rank(best) < rank(&seat.holder)).then(|| WantedMove {
        what: Move { group: seat.group.clone(), from: seat.holder.clone(), to: best.clone() },
        after,
        unless_moved: BTreeMap::new(),
    })
}

/// One group goes from the director with the most to the one with the fewest of those that could take it, if that one has at least two fewer. Groups that go
/// back by themselves count, and stay. So does a group that an administrator has moved, and the director that he has moved it away from takes none.
fn evens_out(seats: &[Seat], rebalance: Rebalance) -> Option<WantedMove> {
    let after = rebalance.after?;
    let mut holds = BTreeMap::<&NodeName, usize>::new();
    seats.iter().for_each(|seat| *holds.entry(&seat.holder).or_default() += 1);
    let count = |name: &NodeName| holds.get(name).copied().unwrap_or_default();
    let moved_off = seats.iter().flat_map(|seat| &seat.others).filter(|(_, is_moved_off)| **is_moved_off);
    let left_alone: BTreeSet<&NodeName> = moved_off.map(|(name, _)| name).collect();
    let may_go =
        |seat: &&Seat| seat.preference.preempt_after.is_none() && !seat.others.values().any(|is_moved_off| *is_moved_off);
    let mut moves = Vec::new();
    for Seat { group, preference, holder, others } in seats.iter().filter(may_go) {
        let takes = |to: &&NodeName| {
            let is_as_good = preference.rank(to) <= preference.rank(holder);
            is_as_good && count(holder) >= count(to) + 2 && !left_alone.contains(*to)
        };
        moves.extend(others.keys().filter(takes).map(|to| (Reverse(count(holder)), count(to), group, to, holder)));
    }
    let (_, _, group, to, from) = moves.into_iter().min()?;
    Some(WantedMove {
        what: Move { group: group.clone(), from: from.clone(), to: to.clone() },
        after,
        unless_moved: seats.iter().map(|seat| (seat.group.clone(), seat.holder.clone())).collect(),
    })
}

/// The moves that a director waits for, each since when.
#[derive(Clone, Debug, Default)]
pub struct AwaitedMoves(BTreeMap<VipName, (WantedMove, BootInstant)>);

impl AwaitedMoves {
    /// Takes in what is wanted at `now`. Returns a move that is due, if there is one; it has to be wanted as long again before it is returned again.
    pub fn step(&mut self, wanted: Vec<WantedMove>, now: BootInstant) -> Option<Move> {
        let since = |wish: &WantedMove| {
            let before = self.0.get(&wish.what.group);
            let is_same = |before: &WantedMove| before.what.to == wish.what.to && before.unless_moved == wish.unless_moved;
            before.filter(|(before, _)| is_same(before)).map_or(now, |(_, since)| *since)
        };
        let all = wanted.into_iter().map(|wish| {
            let since = since(&wish);
            (wish.what.group.clone(), (wish, since))
        });
        let mut all: BTreeMap<VipName, (WantedMove, BootInstant)> = all.collect();
        let due = all.values_mut().find(|(wish, since)| now >= *since + wish.after).map(|(wish, since)| {
            *since = now;
            wish.what.clone()
        });
        self.0 = all;
        due
    }

    /// When [`AwaitedMoves::step`] is due though nothing has changed.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().map(|(wish, since)| *since + wish.after).min()
    }
}

/// Why a group is not on a director that it prefers to its holder, in one line; `None` where it is.
pub(super) fn note(sources: &StatusInput<'_>, vip: &VipStatus) -> Option<Note> {
    let preference = &sources.state.rules.vips.get(&vip.name)?.preference;
    let holder = vip.holder.as_ref().filter(|_| vip.mode == VipMode::Lease)?;
    let mut better = Vec::new();
    for name in preference.prefer.iter().take(preference.rank(holder)) {
        let in_the_way = in_the_way(sources, vip, name);
        let is_next = in_the_way.is_none();
        better.push(format!("{name} ({})", in_the_way.unwrap_or_else(|| what_it_waits_for(sources, vip, preference, name))));
        if is_next {
            // Those after it do not get the group while it could have it.
            break;
        }
    }
    (!better.is_empty()).then(|| Note::VipNotOnPreferred { group: vip.name.clone(), holder: holder.clone(), preferred: better })
}

/// Why a preferred director could not take the group now; `None`: it could.
fn in_the_way(sources: &StatusInput<'_>, vip: &VipStatus, name: &NodeName) -> Option<String> {
    if !sources.state.is_director(name) {
        return Some("no director of this cluster".to_owned());
    }
    let could = vip.could_hold.iter().flatten().any(|could| could == name);
    (!could || vip.less_fit.iter().any(|less| less.node == *name)).then(|| hindrance(sources, vip, name))
}

/// Why a preferred director that could take the group does not have it.
fn what_it_waits_for(sources: &StatusInput<'_>, vip: &VipStatus, preference: &Preference, name: &NodeName) -> String {
    let is_moved_off = sources.view.nodes.get(name).is_some_and(|node| node.moved_off.contains(&vip.name));
    let by_hand = format!("`lvs-agent switchover {} --to {name}`", vip.name);
    match preference.preempt_after {
        Some(_) if is_moved_off => format!("an administrator has moved it away from there: {by_hand} moves it back"),
        Some(delay) => format!("gets it back once it has been able to hold it for {}", DurationText(delay)),
        None => format!("could take it: {by_hand}"),
    }
}

#[cfg(test)]
mod tests;
