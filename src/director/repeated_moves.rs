//! Reports groups that this director keeps losing to the same fault.
//!
//! The director that loses a group counts, since only it knows the cause. A crash or a power loss
//! thus never counts, and no setting would prevent that move.

use crate::track_order::TrackSituation;
use lvs_base::clock::BootInstant;
use lvs_cluster::directors::Unable;
use lvs_health::TrackState;
use lvs_model::{
    Code, Degraded, DegradedGroups, Fault, Holding, NodeName, Penalty, ServiceName, Subject,
    TimingProfile, TrackName, VipGroup, VipName,
};
use std::{collections::BTreeMap, time::Duration};

/// Losses count for this long.
const WINDOW: Duration = Duration::from_mins(10);
/// The group came back between two losses, so they are at least three moves.
const REPEATED: usize = 2;
/// A loss is judged once gossip has had this long to show the successor.
const GOSSIP_TIME: Duration = Duration::from_secs(1);
/// A fault explains a loss for this long after its end, since a release takes a moment.
const RELEASE_TIME: Duration = Duration::from_secs(1);
/// A loss is planned for this long after a change of the group.
const CHANGE_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
enum MoveCause {
    #[error("track {0} failed")]
    Track(TrackName),
    #[error("it could not reach the servers of {0}")]
    Path(ServiceName),
    #[error("VRRP advertisements were missed")]
    MissedAdvertisements,
    #[error("its lease was not renewed")]
    MissedRenewals(TimingProfile),
}

fn keeps_moving(group: &VipName, node: &NodeName, losses: usize, cause: &MoveCause) -> Fault {
    let minutes = WINDOW.as_secs() / 60;
    let message = format!(
        "VIP {group} keeps moving, which can break connections: {node} lost it {losses} times in \
         {minutes} minutes because {cause}"
    );
    let fix = match cause {
        MoveCause::Track(_) => "raise the track's `fall` in agent.toml, or repair what it watches",
        MoveCause::Path(_) => "raise `fall` of the service's check, or repair that network path",
        MoveCause::MissedAdvertisements => {
            "raise `interval` in [vip.vrrp] to half of the longest pause of a machine or the \
             network"
        }
        MoveCause::MissedRenewals(TimingProfile::Fast | TimingProfile::Lan) => {
            "run `lvs-agent timing wan` to tolerate longer pauses of a machine or the network"
        }
        MoveCause::MissedRenewals(TimingProfile::Wan) => {
            "look for pauses of the machine or the network; [vip.vrrp] with a long `interval` \
             tolerates more"
        }
    };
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
    /// The latest fault of a track or a path, and its end.
    fault: Option<(MoveCause, Option<BootInstant>)>,
    /// The holder before this director.
    predecessor: Option<OtherHolder>,
    pending: Option<Loss>,
    /// Each with the time at which it stops counting.
    losses: Vec<(BootInstant, MoveCause)>,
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
    held: Holding,
    cause: MoveCause,
    predecessor: Option<OtherHolder>,
    successor: Option<OtherHolder>,
}

impl RepeatedMoves {
    /// Returns one problem for each cause, since a fault often moves all groups. This director is
    /// handing groups over on request until `planned_until`.
    pub fn step(
        &mut self,
        situation: TrackSituation<'_>,
        degraded: Option<&DegradedGroups>,
        planned_until: BootInstant,
        now: BootInstant,
    ) -> Vec<Fault> {
        let state = situation.state;
        self.groups.retain(|vip, group| {
            state.rules.vips.get(vip) == Some(&group.rules) && state.timing == group.timing
        });
        let mut problems = Vec::new();
        let mut reported_causes = Vec::<MoveCause>::new();
        for (vip, rules) in &state.rules.vips {
            let new = || MoveHistory::new(rules.clone(), state.timing, now);
            let group = self.groups.entry(vip.clone()).or_insert_with(new);
            group.step(situation, degraded.and_then(|groups| groups.get(vip)), planned_until, now);
            if let Some((cause, losses)) = group.repeated_cause()
                && !reported_causes.contains(cause)
            {
                reported_causes.push(cause.clone());
                problems.push(keeps_moving(&rules.name, situation.me, losses, cause));
            }
        }
        let deadlines = self.groups.values().flat_map(MoveHistory::deadlines);
        self.deadline = deadlines.filter(|deadline| *deadline > now).min();
        problems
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
            fault: None,
            predecessor: None,
            pending: None,
            losses: Vec::new(),
        }
    }

    fn step(
        &mut self,
        situation: TrackSituation<'_>,
        degraded: Option<&Degraded>,
        planned_until: BootInstant,
        now: BootInstant,
    ) {
        let own = situation.ownership.get(&self.rules.name).copied().unwrap_or(Holding::NotHeld);
        let before = std::mem::replace(&mut self.own, own);
        let is_planned = now < planned_until || now < self.configured_at + CHANGE_TIME;
        let cause = self.recent_cause(self.cause(situation, degraded), now);
        if before.is_held() && !own.is_held() && !is_planned {
            self.pending = cause.map(|cause| Loss {
                at: now,
                held: before,
                cause,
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
            self.losses.push((loss.at + WINDOW, loss.cause));
        }
        self.losses.retain(|(until, _)| now < *until);
    }

    /// Prefers a fault that has just ended to a pause.
    fn recent_cause(&mut self, present: Option<MoveCause>, now: BootInstant) -> Option<MoveCause> {
        if let Some(cause @ (MoveCause::Track(_) | MoveCause::Path(_))) = &present {
            self.fault = Some((cause.clone(), None));
        } else if let Some((cause, ended)) = &mut self.fault
            && now < *ended.get_or_insert(now) + RELEASE_TIME
        {
            return Some(cause.clone());
        }
        present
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

    /// `None` for a change of roles, and for faults that no setting tolerates. Those have their
    /// own conditions.
    fn cause(
        &self,
        situation: TrackSituation<'_>,
        degraded: Option<&Degraded>,
    ) -> Option<MoveCause> {
        let is_tied = self.rules.vrrp.as_ref().is_some_and(|instance| instance.sync.is_some());
        for track in situation.tracks {
            let state = situation.states.get(&track.name).map(|status| &status.state);
            let fails = matches!(state, Some(TrackState::Fails { cost, .. }) if *cost != Some(0));
            if fails && (is_tied || track.applies_to(&self.rules.name)) {
                return (!track.selects_role).then(|| MoveCause::Track(track.name.clone()));
            }
        }
        match degraded.and_then(|degraded| degraded.penalties.first()) {
            Some(Penalty::Unreachable { service, .. }) => Some(MoveCause::Path(service.clone())),
            Some(penalty) if *penalty != Penalty::Unsynced => None,
            _ if self.rules.vrrp.is_some() => Some(MoveCause::MissedAdvertisements),
            _ => Some(MoveCause::MissedRenewals(self.timing)),
        }
    }

    /// The latest cause that has repeated, and the number of its losses.
    fn repeated_cause(&self) -> Option<(&MoveCause, usize)> {
        for (_, cause) in self.losses.iter().rev() {
            let losses = self.losses.iter().filter(|(_, other)| other == cause).count();
            if losses >= REPEATED {
                return Some((cause, losses));
            }
        }
        None
    }

    fn deadlines(&self) -> impl Iterator<Item = BootInstant> {
        let judgement = self.pending.as_ref().map(|loss| loss.at + GOSSIP_TIME);
        self.losses.iter().map(|(until, _)| *until).chain(judgement)
    }
}

impl Loss {
    fn is_unplanned_move(&self, rules: &VipGroup) -> bool {
        match &self.successor {
            None => false,
            Some(_) if self.cause != MoveCause::MissedAdvertisements => true,
            // Its priority is unknown, so this may be a failback.
            Some(OtherHolder::NonMember) => false,
            // It was MASTER all along, so this director had taken over needlessly.
            Some(OtherHolder::Director(..)) if self.successor == self.predecessor => true,
            Some(OtherHolder::Director(node, holding)) => {
                let preemption = rules.vrrp.as_ref().and_then(|vrrp| vrrp.preemption_of(node));
                let is_failback = preemption.is_some() && priority(*holding) > priority(self.held);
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
