//! Reports groups that this director keeps losing. The events of the moves have the causes.
//!
//! The director that loses a group counts, since only it knows whether that was planned. A crash or
//! a power loss thus never counts.

use crate::track_order::TrackSituation;
use lvs_base::clock::BootInstant;
use lvs_cluster::directors::Unable;
use lvs_health::TrackState;
use lvs_model::{Code, Fault, Holding, NodeName, Subject, TimingProfile, VipGroup, VipName};
use std::{collections::BTreeMap, time::Duration};

/// Losses count for this long.
const WINDOW: Duration = Duration::from_mins(10);
/// The group came back between two losses, so they are at least three moves.
const REPEATED: usize = 2;
/// A loss is judged once gossip has had this long to show the successor.
const GOSSIP_TIME: Duration = Duration::from_secs(1);
/// A loss is planned for this long after a change of the group.
const CHANGE_TIME: Duration = Duration::from_secs(2);

fn keeps_moving(group: &VipName, node: &NodeName, losses: usize) -> Fault {
    let minutes = WINDOW.as_secs() / 60;
    let message = format!(
        "VIP {group} keeps moving, which can break connections: {node} lost it {losses} times in \
         {minutes} minutes"
    );
    let fix = format!("find the causes with `lvs-agent events --kind vip --since {minutes}m`");
    Fault::warning(Code::VipFlapping, Subject::Vip(group.clone()), message, fix)
}

#[derive(Debug, Default)]
pub struct RepeatedMoves {
    groups: BTreeMap<VipName, MoveHistory>,
    deadline: Option<BootInstant>,
}

/// The history of a group under its present settings.
#[derive(Debug)]
struct MoveHistory {
    rules: VipGroup,
    timing: TimingProfile,
    configured_at: BootInstant,
    own: Holding,
    /// The VRRP priority with which this director last took the group.
    priority: Option<u8>,
    /// The holder before this director.
    predecessor: Option<OtherHolder>,
    pending: Option<Loss>,
    /// The times at which they stop counting.
    losses: Vec<BootInstant>,
}

/// Another machine that holds the group.
#[derive(Clone, PartialEq, Eq, Debug)]
enum OtherHolder {
    Director(NodeName, Holding),
    NonMember,
}

/// A loss that is not yet known to be an unplanned move.
#[derive(Debug)]
struct Loss {
    at: BootInstant,
    /// The priority with which it had taken the group.
    priority: Option<u8>,
    /// It became BACKUP, and its priority had not fallen.
    was_outranked: bool,
    predecessor: Option<OtherHolder>,
    successor: Option<OtherHolder>,
}

impl RepeatedMoves {
    /// Returns at most one problem, since a fault often moves all groups. This director is
    /// handing groups over on request until `planned_until`.
    pub fn step(
        &mut self,
        situation: TrackSituation<'_>,
        planned_until: BootInstant,
        now: BootInstant,
    ) -> Vec<Fault> {
        let state = situation.state;
        self.groups.retain(|vip, group| {
            state.rules.vips.get(vip) == Some(&group.rules) && state.timing == group.timing
        });
        for (vip, rules) in &state.rules.vips {
            let new = || MoveHistory::new(rules.clone(), state.timing, now);
            let group = self.groups.entry(vip.clone()).or_insert_with(new);
            group.step(situation, planned_until, now);
        }
        let deadlines = self.groups.values().flat_map(MoveHistory::deadlines);
        self.deadline = deadlines.filter(|deadline| *deadline > now).min();
        let counts = self.groups.iter().map(|(vip, group)| (vip, group.losses.len()));
        let worst = counts.filter(|(_, losses)| *losses >= REPEATED).max_by_key(|(_, n)| *n);
        Vec::from_iter(worst.map(|(vip, losses)| keeps_moving(vip, situation.me, losses)))
    }

    /// The time at which [`Self::step`] must run even if nothing changes.
    pub const fn deadline(&self) -> Option<BootInstant> {
        self.deadline
    }
}

impl MoveHistory {
    fn new(rules: VipGroup, timing: TimingProfile, now: BootInstant) -> Self {
        Self {
            rules,
            timing,
            configured_at: now,
            own: Holding::NotHeld,
            priority: None,
            predecessor: None,
            pending: None,
            losses: Vec::new(),
        }
    }

    fn step(
        &mut self,
        situation: TrackSituation<'_>,
        planned_until: BootInstant,
        now: BootInstant,
    ) {
        let own = situation.ownership.get(&self.rules.name).copied().unwrap_or(Holding::NotHeld);
        let before = std::mem::replace(&mut self.own, own);
        let is_planned = now < planned_until || now < self.configured_at + CHANGE_TIME;
        if !before.is_held() && own.is_held() {
            self.priority = priority(own);
        }
        if before.is_held() && !own.is_held() && !is_planned && !self.has_lost_role(situation) {
            self.pending = Some(Loss {
                at: now,
                priority: self.priority,
                was_outranked: matches!(own, Holding::Backup { priority, .. }
                    if Some(priority) >= self.priority),
                predecessor: self.predecessor.take(),
                successor: None,
            });
        }
        if !own.is_held() {
            self.note_holder(situation);
        }
        if self.pending.is_some() && self.is_out_of_service(situation) {
            self.pending = None;
        }
        let is_decided = |loss: &mut Loss| {
            own.is_held() || loss.successor.is_some() && now >= loss.at + GOSSIP_TIME
        };
        if let Some(loss) = self.pending.take_if(is_decided)
            && loss.is_unplanned_move(&self.rules)
        {
            self.losses.push(loss.at + WINDOW);
        }
        self.losses.retain(|until| now < *until);
    }

    fn note_holder(&mut self, situation: TrackSituation<'_>) {
        let vip = &self.rules.name;
        let director = situation.directors().latest_holder_besides(situation.me, vip);
        let holder = director.and_then(|node| {
            let holding = situation.view.nodes.get(node)?.holding.get(vip)?;
            Some(OtherHolder::Director(node.clone(), *holding))
        });
        if let Some(loss) = &mut self.pending {
            if holder.is_some() {
                loss.successor.clone_from(&holder);
            } else if matches!(self.own, Holding::Backup { master: Some(_), .. }) {
                loss.successor.get_or_insert(OtherHolder::NonMember);
            }
        }
        if holder.is_some() {
            self.predecessor = holder;
        }
    }

    fn is_out_of_service(&self, situation: TrackSituation<'_>) -> bool {
        let unable = situation.directors().unable(situation.me, &self.rules);
        !matches!(unable, None | Some(Unable::Blocked(_)))
    }

    /// Whether the group follows a role, such as a database's primary, that is no longer here.
    fn has_lost_role(&self, situation: TrackSituation<'_>) -> bool {
        let is_tied = self.rules.vrrp.as_ref().is_some_and(|instance| instance.sync.is_some());
        situation.tracks.iter().any(|track| {
            let state = situation.states.get(&track.name).map(|status| &status.state);
            track.selects_role
                && (is_tied || track.applies_to(&self.rules.name))
                && matches!(state, Some(TrackState::Fails { .. }))
        })
    }

    fn deadlines(&self) -> impl Iterator<Item = BootInstant> {
        let judgement = self.pending.as_ref().map(|loss| loss.at + GOSSIP_TIME);
        self.losses.iter().copied().chain(judgement)
    }
}

impl Loss {
    fn is_unplanned_move(&self, rules: &VipGroup) -> bool {
        match &self.successor {
            None => false,
            // Its priority is unknown, so this may be a failback.
            Some(OtherHolder::NonMember) => !self.was_outranked,
            // It was MASTER all along, so this director had taken over needlessly.
            Some(OtherHolder::Director(..)) if self.successor == self.predecessor => true,
            Some(OtherHolder::Director(node, holding)) => {
                let preemption = rules.vrrp.as_ref().and_then(|vrrp| vrrp.preemption_of(node));
                let is_failback = preemption.is_some() && priority(*holding) > self.priority;
                !is_failback
            }
        }
    }
}

const fn priority(holding: Holding) -> Option<u8> {
    if let Holding::Master { priority, .. } = holding { Some(priority) } else { None }
}

#[cfg(test)]
mod tests;
