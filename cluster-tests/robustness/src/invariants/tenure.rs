//! Tenure: a VIP does not leave a running, fit holder unless a command or the configuration says so.
//!
//! A tenure begins in a cluster without faults. The first step that may move the VIP ends it, and
//! the next one begins only after `heal`, so the late effects of such a step are never judged.

use crate::{
    lab::{
        client::{Answers, ROUND},
        http::{self, items},
        system::now,
    },
    plan::{
        config::{Group, Mode},
        step::{Fault, Invariant, Lifecycle, Operation, Step, Who},
        topology::Host,
    },
    run::{absence, state::Run},
};
use anyhow::Result;
use std::{collections::BTreeMap, time::Duration};

/// A move that was under way during `heal` is over by then.
pub const SETTLING: Duration = Duration::from_secs(3);
/// A returned director is fit by then, and has preempted.
const STEADY: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(500);

struct Tenure {
    holder: Host,
    start: Duration,
    /// An earlier move ends the tenure without a violation.
    judged_from: Duration,
}

#[derive(Default)]
pub struct Tenures(BTreeMap<Group, Tenure>);

impl Tenures {
    /// Begins the tenure of each fit holder. The cluster must have no fault.
    pub fn begin(&mut self, run: &Run, settling: Duration) {
        for group in judged_groups(run) {
            if !self.0.contains_key(&group)
                && let Some(holder) = steady_holder(run, group)
            {
                let start = now();
                self.0.insert(group, Tenure { holder, start, judged_from: start + settling });
            }
        }
    }

    /// Waits until every group is judged. Gives up on one that a switchover keeps from its
    /// preferred director.
    pub fn await_all(&mut self, run: &mut Run) -> Result<()> {
        // A standby learns the holder from a majority's refusals. Of two voters, one ends its round.
        run.wait(STEADY, POLL, |run| Ok(has_three_voters_or_two_nodes(run)))?;
        run.sleep(POLL)?;
        let all_have_begun = |run: &mut Run| {
            self.judge(run);
            self.begin(run, SETTLING);
            Ok(self.0.len() == judged_groups(run).len())
        };
        run.wait(STEADY, POLL, all_have_begun)?;
        let last = self.0.values().map(|tenure| tenure.judged_from).max();
        run.sleep(last.unwrap_or_default().saturating_sub(now()))
    }

    /// Judges what the client has seen so far.
    pub fn judge(&mut self, run: &mut Run) {
        let directors = run.topology.directors();
        self.0.retain(|&group, tenure| {
            if configuration_may_move(run, group, tenure.holder) {
                return false;
            }
            let seen = run.client.seen(group);
            let Some(loss) = tenure.first_loss(&seen.history, &directors, now()) else {
                return true;
            };
            if loss.since >= tenure.judged_from {
                let text = format!(
                    "{} left {} without a reason: at {:.2?}, {:?} answered",
                    group.name(),
                    tenure.holder,
                    loss.since,
                    loss.hosts
                );
                run.report.violation(Invariant::Tenure, text);
            }
            false
        });
    }

    /// Ends the tenures of the groups that the coming step may move.
    pub fn allow_for(&mut self, run: &mut Run, step: &Step) {
        if self.0.is_empty() {
            return;
        }
        let reach = reach(run, step);
        self.0.retain(|&group, tenure| !reach.includes(run, group, tenure.holder));
        if matches!(step, Step::Absent { .. }) && !self.0.is_empty() {
            run.report.count("absences");
        }
    }
}

impl Tenure {
    /// Finds the first time that another director answered, or the holder missed two rounds. One
    /// frame may be lost when the lab changes a link's delay.
    fn first_loss<'a>(
        &self,
        history: &'a [Answers],
        directors: &[Host],
        now: Duration,
    ) -> Option<&'a Answers> {
        let is_rival = |host: &Host| *host != self.holder && directors.contains(host);
        for (index, answers) in history.iter().enumerate() {
            let end = history.get(index + 1).map_or(now, |next| next.since);
            let is_silent =
                !answers.hosts.contains(&self.holder) && end > answers.since + ROUND * 3 / 2;
            if end > self.start && (is_silent || answers.hosts.iter().any(is_rival)) {
                return Some(answers);
            }
        }
        None
    }
}

/// The groups that have one holder.
fn judged_groups(run: &Run) -> Vec<Group> {
    let groups = run.ledger.believed.groups();
    groups.filter(|(_, config)| config.mode != Mode::Anycast).map(|(group, _)| group).collect()
}

fn has_three_voters_or_two_nodes(run: &Run) -> bool {
    let status = http::api(run.director(None).unwrap_or(Host::D1), "status");
    items(&status["cluster"]["voters"]).len() >= 3 || items(&status["nodes"]).len() < 3
}

/// Returns the group's only holder, if it is fit and has no reason to hand over.
fn steady_holder(run: &Run, group: Group) -> Option<Host> {
    let holders = run.client.seen(group).holders.clone();
    let holder = *holders.first()?;
    if holders.len() > 1
        || run.may_be_set_aside(holder)
        || configuration_may_move(run, group, holder)
    {
        return None;
    }
    let status = http::api(holder, "status");
    let vip = http::named(&status["vips"], group.name());
    let is_fit = items(&vip["less_fit"]).iter().all(|director| director["node"] != holder.name());
    (vip["holder"] == holder.name() && is_fit).then_some(holder)
}

/// True if another director may preempt, or a change may recreate the group or degrade its holder.
fn configuration_may_move(run: &Run, group: Group, holder: Host) -> bool {
    let believed = &run.ledger.believed;
    run.ledger.possible.iter().any(|possible| {
        let config = possible.group(group);
        !config.on
            || run.may_be_preempted(possible, group, holder)
            || config.mode != believed.group(group).mode
            || config.forward != believed.group(group).forward
            || possible.sync != believed.sync
    })
}

/// The VIPs that a step may move.
enum Reach {
    Nothing,
    Group(Group),
    /// Those that these hosts hold.
    HeldBy(Vec<Host>),
    /// Those too that are released if these hosts were needed for the quorum.
    DependentOn(Vec<Host>),
    Everything,
}

impl Reach {
    fn includes(&self, run: &Run, group: Group, holder: Host) -> bool {
        match self {
            Self::Nothing => false,
            Self::Group(moved) => *moved == group,
            Self::HeldBy(hosts) => hosts.contains(&holder),
            Self::DependentOn(hosts) => {
                let needs_quorum = run.ledger.may(group, |config| config.mode == Mode::Release);
                let may_vote = hosts.iter().any(|&host| run.topology.has_agent(host));
                hosts.contains(&holder) || (needs_quorum && may_vote)
            }
            Self::Everything => true,
        }
    }
}

fn reach(run: &mut Run, step: &Step) -> Reach {
    match step {
        Step::Fault(fault) => reach_of_fault(run, fault),
        Step::Absent { nodes, .. } => Reach::DependentOn(absence::absentees(run, nodes)),
        // A director that stops being a server starts to sync, and is degraded meanwhile.
        Step::Change(_) | Step::File(_) => Reach::HeldBy(run.topology.servers()),
        Step::Operation(operation) => match *operation {
            Operation::Switchover { group, .. } => Reach::Group(group),
            Operation::MaintenanceOn { node } => Reach::HeldBy(vec![run.resolve(node)]),
            // A node that misses one of these is cut off when it returns.
            Operation::RotateKeys | Operation::RotateCa => Reach::Everything,
            _ => Reach::Nothing,
        },
        Step::Lifecycle(
            Lifecycle::Restart { node }
            | Lifecycle::Stop { node }
            | Lifecycle::Start { node }
            | Lifecycle::Withdraw { node },
        ) => Reach::DependentOn(vec![run.resolve(*node)]),
        Step::Lifecycle(Lifecycle::Reload { .. }) => Reach::Nothing,
        Step::Lifecycle(_) | Step::Disk(_) | Step::Dismantle | Step::Crash | Step::Noise { .. } => {
            Reach::Everything
        }
        _ => Reach::Nothing,
    }
}

fn reach_of_fault(run: &mut Run, fault: &Fault) -> Reach {
    match *fault {
        Fault::PowerOn { .. }
        | Fault::Uncut
        | Fault::LinkUp { .. }
        | Fault::StartWeb { .. }
        | Fault::Starve { .. }
        | Fault::FreeDisk { .. } => Reach::Nothing,
        Fault::CrashWeb { host } | Fault::FreezeWeb { host, .. } => Reach::HeldBy(vec![host]),
        Fault::PowerOff { host }
        | Fault::Kill { host, .. }
        | Fault::Freeze { host, .. }
        | Fault::FillDisk { host } => Reach::DependentOn(vec![run.resolve(host)]),
        Fault::LinkDown { host } => reach_of_isolation(run, host),
        Fault::Cut { host, ref from, deaf: false, mute: false } if from.is_empty() => {
            reach_of_isolation(run, host)
        }
        // These can hit the holder's renewals, checks or VIP probes, and spare those of a standby.
        Fault::Cut { .. } | Fault::Loss { .. } | Fault::Tamper { .. } | Fault::Clock { .. } => {
            Reach::Everything
        }
    }
}

/// A director that runs while it is cut off may return as a rival.
fn reach_of_isolation(run: &mut Run, who: Who) -> Reach {
    let host = run.resolve(who);
    if run.topology.directors().contains(&host) {
        Reach::Everything
    } else {
        Reach::DependentOn(vec![host])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Host::{D1, D2, R1};

    /// Judges a tenure of d1 from round 10 to round 20.
    fn is_lost(changes: &[(u32, &[Host])]) -> bool {
        let mut history = Vec::new();
        for &(round, hosts) in changes {
            history.push(Answers { since: ROUND * round, hosts: hosts.iter().copied().collect() });
        }
        let tenure = Tenure { holder: D1, start: ROUND * 10, judged_from: ROUND * 10 };
        tenure.first_loss(&history, &[D1, D2], ROUND * 20).is_some()
    }

    #[test]
    fn gap_or_rival_is_a_loss() {
        assert!(is_lost(&[(0, &[D1]), (12, &[]), (14, &[D1])]));
        assert!(is_lost(&[(0, &[D1]), (12, &[])]));
        assert!(is_lost(&[(0, &[D1]), (12, &[D1, D2]), (13, &[D1])]));
    }

    #[test]
    fn earlier_move_lost_frame_or_server_is_no_loss() {
        assert!(!is_lost(&[(0, &[D2]), (9, &[D1])]));
        assert!(!is_lost(&[(0, &[D1]), (12, &[]), (13, &[D1])]));
        assert!(!is_lost(&[(0, &[D1]), (12, &[D1, R1])]));
    }
}
