//! The health task: schedules this node's observers, feeds them probe results and publishes their
//! observations.

use super::{
    Assignment, HealthInputs,
    assign::TargetCheck,
    deadlines::Deadlines,
    hysteresis::Grade,
    in_path::ServerInPath,
    io::{
        file_watch::FileWatch,
        probe_queue::ProbeQueue,
        prober::{ProbedTarget, Prober},
    },
    lateness::Lateness,
    observer::{Observer, ObserverEffect, ObserverEvent, ProbeResult},
    reasons::Reasons,
    several::FoundByCheck,
    sharing::ProbeSharers,
};
use lvs_base::{rest::rest, clock::{BootInstant, BothClocks, Clock, QuickClocks}, tasks::send_news};
use lvs_model::{shared::Shared, CheckKind, NodeName, check::file_of, tables::fill, state::Target, verdict::{Finding, Observation}};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    path::PathBuf,
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

/// Maximum state changes per batch that are logged individually.
const LOGGED: usize = 20;
/// Extra debounce intervals when only the reason text changed. Every recovering server has such a
/// change before it is up.
const WORDS_REST: u32 = 10;

/// Observes the targets that `inputs` assigns, until `shutdown` or until the sender of `inputs` is
/// dropped.
///
/// `out` is updated when a state or reason changes, but never for latency alone. `runs_late`
/// reports whether probes start late.
pub async fn run<P: Prober>(
    prober: P,
    mut inputs: watch::Receiver<HealthInputs>,
    out: watch::Sender<Arc<BTreeMap<Target, Observation>>>,
    runs_late: watch::Sender<bool>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    let (mut health, mut lateness) = (Health::new(prober, out, clock), Lateness::default());
    let first = inputs.borrow_and_update().clone();
    health.take_inputs(first);
    let mut timer = pin!(sleep(Duration::ZERO));
    let mut set_for = None;
    loop {
        let next = health.due.next().into_iter().chain(health.tells_at).min();
        // Most results leave the next deadline unchanged.
        if let Some(at) = next.filter(|_| next != set_for) {
            timer.as_mut().reset(Instant::now() + (at - health.now.boot));
        }
        set_for = next;
        // All arms are cancel-safe.
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = inputs.changed() => {
                if changed.is_err() {
                    return;
                }
                let current = inputs.borrow_and_update().clone();
                health.take_inputs(current);
            }
            answers = health.probes.ended() => health.take_answers(answers),
            changed = health.files.changed() => health.take_changed_files(&changed),
            () = timer.as_mut(), if next.is_some() => {
                set_for = None;
                health.look_at_clocks();
            }
        }
        if let Some(late_by) = health.wake_due() {
            send_news(&runs_late, lateness.started(late_by, health.now.boot));
        }
        health.start_probes();
        health.publish();
    }
}

struct Watched {
    /// Results of probes with a lower number are stale, including those of a previous observer.
    first: u64,
    observer: Observer,
}

/// A probe that an observer has requested.
#[derive(Clone, Copy, PartialEq, Eq)]
struct WantedProbe {
    patience: Duration,
    replaces: bool,
}

struct Health<P> {
    out: watch::Sender<Arc<BTreeMap<Target, Observation>>>,
    clocks: QuickClocks,
    /// The time of the last event.
    now: BothClocks,
    inputs: HealthInputs,
    /// An observer for each check of each target.
    watched: BTreeMap<TargetCheck, Watched>,
    sharers: ProbeSharers,
    /// The probes to start.
    wanted: BTreeMap<TargetCheck, WantedProbe>,
    due: Deadlines,
    probes: ProbeQueue<P>,
    /// The files that `file` checks read.
    files: FileWatch,
    by_check: FoundByCheck,
    reasons: Reasons,
    /// Shared with the last published value until something changes.
    observations: Arc<BTreeMap<Target, Observation>>,
    /// Number of observations at the last publication.
    filled: usize,
    /// When to publish next. `None` if nothing has changed.
    tells_at: Option<BootInstant>,
    /// End of the current debounce interval.
    rests_until: BootInstant,
    /// State changes since the last publication.
    findings: usize,
    numbers: u64,
}

impl<P: Prober> Health<P> {
    fn new(prober: P, out: watch::Sender<Arc<BTreeMap<Target, Observation>>>, clock: Arc<dyn Clock>) -> Self {
        let mut clocks = QuickClocks::new(clock);
        Self {
            out,
            now: clocks.look(),
            clocks,
            inputs: HealthInputs::default(),
            watched: BTreeMap::new(),
            sharers: ProbeSharers::default(),
            wanted: BTreeMap::new(),
            due: Deadlines::default(),
            probes: ProbeQueue::new(prober),
            files: FileWatch::default(),
            by_check: FoundByCheck::default(),
            reasons: Reasons::default(),
            observations: Arc::default(),
            filled: 0,
            tells_at: None,
            rests_until: BootInstant::default(),
            findings: 0,
            numbers: 0,
        }
    }

    /// Reads the clocks once per event.
    fn look_at_clocks(&mut self) {
        self.now = self.clocks.look();
    }

    /// Applies new inputs. Observers of removed targets stop, those with a new fingerprint restart,
    /// and the rest keep their state.
    fn take_inputs(&mut self, inputs: HealthInputs) {
        self.look_at_clocks();
        let former = std::mem::replace(&mut self.inputs, inputs.clone());
        if !Arc::ptr_eq(&former.assignments, &inputs.assignments) {
            self.take_assignments(&former, &inputs);
            self.watch_files();
        }
        let none = BTreeSet::new();
        for (target, alarms) in &inputs.peer_alarms {
            if !alarms.is_subset(former.peer_alarms.get(target).unwrap_or(&none)) {
                self.step_each(target, &ObserverEvent::Alarm);
            }
        }
        let fallen: BTreeSet<&NodeName> = inputs.silent.difference(&former.silent).collect();
        if !fallen.is_empty() {
            let on_them = inputs.assignments.iter().filter(|(_, on)| on.node.as_ref().is_some_and(|node| fallen.contains(node)));
            on_them.for_each(|(target, _)| self.step_each(target, &ObserverEvent::NodeSilent));
        }
    }

    fn take_assignments(&mut self, former: &HealthInputs, inputs: &HealthInputs) {
        let is_gone = |(asked, watched): &(&TargetCheck, &Watched)| {
            inputs.assigned(asked).is_none_or(|now| now.fingerprint != watched.observer.assignment().fingerprint)
        };
        let gone: Vec<TargetCheck> = self.watched.iter().filter(is_gone).map(|(asked, _)| asked.clone()).collect();
        gone.iter().for_each(|asked| self.stop(asked));
        let changed = inputs.assignments.iter().filter(|(target, now)| former.assignments.get(*target) != Some(*now));
        for (target, assignment) in changed {
            for (nth, check) in Assignment::each(assignment).enumerate() {
                self.assign(TargetCheck { target: target.clone(), nth }, check.clone());
            }
            // The configured weight may have changed.
            self.by_check.told(target, assignment).into_iter().for_each(|told| self.tell(target, told));
        }
        fill(&mut self.watched);
        self.list_deadlines();
        self.sharers = ProbeSharers::among(self.watched.iter().map(|(asked, watched)| (asked, &**watched.observer.assignment())));
    }

    /// Rebuilds the deadline queue without superseded entries.
    fn list_deadlines(&mut self) {
        self.due = Deadlines::of(self.watched.iter().filter_map(|(asked, it)| Some((it.observer.deadline()?, asked.clone()))));
    }

    fn watch_files(&mut self) {
        let mut files = BTreeMap::<PathBuf, BTreeSet<Target>>::new();
        for (target, assignment) in self.inputs.assignments.iter() {
            for assigned in Assignment::each(assignment) {
                if let CheckKind::File { path } = &assigned.check.kind {
                    files.entry(file_of(path, &target.server)).or_default().insert(target.clone());
                }
            }
        }
        self.files.set(files);
    }

    fn stop(&mut self, asked: &TargetCheck) {
        self.watched.remove(asked);
        self.by_check.forget(asked);
        if self.observations.contains_key(&asked.target) {
            Arc::make_mut(&mut self.observations).remove(&asked.target);
            self.tell_at(self.rests_until);
        }
    }

    fn assign(&mut self, asked: TargetCheck, assignment: Shared<Assignment>) {
        match self.watched.entry(asked) {
            Entry::Occupied(known) => known.into_mut().observer.reassign(assignment, self.now),
            Entry::Vacant(new) => {
                new.insert(Watched { first: self.numbers + 1, observer: Observer::new(assignment, self.now) });
            }
        }
    }

    /// Sends an event to all observers of a target.
    fn step_each(&mut self, target: &Target, event: &ObserverEvent) {
        let checks = self.inputs.assignments.get(target).map_or(0, |assignment| Assignment::each(assignment).count());
        (0..checks).for_each(|nth| self.step(&TargetCheck { target: target.clone(), nth }, event.clone()));
    }

    fn step(&mut self, asked: &TargetCheck, event: ObserverEvent) {
        let Some(Watched { observer, .. }) = self.watched.get_mut(asked) else { return };
        let before = observer.deadline();
        let effects = observer.step(event, self.now);
        if let Some(at) = observer.deadline().filter(|at| Some(*at) != before) {
            self.due.add(at, asked.clone());
        }
        for effect in effects {
            match effect {
                ObserverEffect::Probe { patience, replaces } => {
                    self.wanted.insert(asked.clone(), WantedProbe { patience, replaces });
                }
                ObserverEffect::Publish(found) => {
                    let assignment = self.inputs.assignments.get(&asked.target);
                    let told = assignment.and_then(|assignment| self.by_check.take(asked, found, assignment));
                    told.into_iter().for_each(|told| self.tell(&asked.target, told));
                }
            }
        }
    }

    /// Wakes the observers that are due. Returns how late the earliest one was, or `None` if none
    /// was due.
    fn wake_due(&mut self) -> Option<Duration> {
        let now = self.now.boot;
        if self.due.are_mostly_former(self.watched.len()) {
            self.list_deadlines();
        }
        let late_by = self.due.next().filter(|at| *at <= now).map(|at| now - at);
        while let Some(asked) = self.due.take_due(now) {
            self.step(&asked, ObserverEvent::Due);
        }
        late_by
    }

    /// Starts the requested probes, one for each group of identical checks. Members of a group that
    /// are not due yet join in, which aligns their slots from then on.
    fn start_probes(&mut self) {
        while let Some((asked, wanted)) = self.wanted.pop_first() {
            let Some(watched) = self.watched.get(&asked) else { continue };
            let mut assignment = watched.observer.assignment().clone();
            let others = self.sharers.others(&asked, &assignment, |other| Some(self.watched.get(other)?.observer.assignment()));
            // An unreachable node only concerns targets that were up, and those are already in
            // `wanted`.
            if !wanted.replaces {
                others.iter().for_each(|other| self.step(other, ObserverEvent::Shared));
            }
            let mut together: Vec<ProbedTarget> = self.probed(asked, wanted).into_iter().collect();
            for other in others {
                if self.wanted.get(&other) == Some(&wanted) {
                    self.wanted.remove(&other);
                    together.extend(self.probed(other, wanted));
                }
            }
            // Writing would unshare the check, so do it only for the rare shortened timeout.
            if assignment.check.timeout != wanted.patience {
                assignment.check.timeout = wanted.patience;
            }
            self.probes.add(assignment, together);
        }
    }

    /// Assigns a probe number. Returns `None` if this node no longer runs the check.
    fn probed(&mut self, asked: TargetCheck, wanted: WantedProbe) -> Option<ProbedTarget> {
        let watched = self.watched.get_mut(&asked)?;
        self.numbers += 1;
        if wanted.replaces {
            watched.first = self.numbers;
        }
        let in_path = watched.observer.assignment().in_path.clone();
        let in_path = in_path.filter(|(_, in_path)| in_path.is_open(&self.inputs.in_place, &self.inputs.held));
        Some(ProbedTarget { asked, number: self.numbers, in_path })
    }

    fn take_changed_files(&mut self, of: &BTreeSet<Target>) {
        self.look_at_clocks();
        of.iter().for_each(|target| self.step_each(target, &ObserverEvent::FileChanged));
    }

    fn take_answers(&mut self, answers: Vec<(ProbedTarget, ProbeResult)>) {
        self.look_at_clocks();
        answers.into_iter().for_each(|(probed, answer)| self.take_answer(probed, answer));
    }

    fn take_answer(&mut self, probed: ProbedTarget, mut answer: ProbeResult) {
        let Some(watched) = self.watched.get(&probed.asked).filter(|watched| watched.first <= probed.number) else { return };
        // A failure means nothing if the in-path check changed or the VIP was removed during the
        // probe.
        let still_asked = |asked: &ServerInPath| {
            watched.observer.assignment().in_path.as_ref() == Some(asked)
                && asked.1.is_open(&self.inputs.in_place, &self.inputs.held)
        };
        if answer.grade == Grade::Failed && !probed.in_path.as_ref().is_none_or(still_asked) {
            answer.grade = Grade::NotAsked;
        }
        self.step(&probed.asked, ObserverEvent::Answered(answer));
    }

    fn tell(&mut self, target: &Target, mut observation: Observation) {
        observation.reason = self.reasons.share(observation.reason);
        if self.observations.get(target) == Some(&observation) {
            return;
        }
        let former = Arc::make_mut(&mut self.observations).insert(target.clone(), observation.clone());
        let by = |told: &Observation| (told.seen, told.weight, told.fingerprint);
        let are_words = former.as_ref().is_some_and(|former| by(former) == by(&observation));
        self.tell_at(self.rests_until + rest(self.observations.len()) * if are_words { WORDS_REST } else { 0 });
        let from = former.map(|observation| observation.seen);
        let Observation { seen: to, reason: why, .. } = observation;
        self.findings += usize::from(from != Some(to));
        match to {
            _ if from == Some(to) || self.findings > LOGGED => {}
            Finding::Unable => {
                tracing::warn!(service = %target.service, real_server = %target.server, why = why.to_string(), "cannot run a health check on this node");
            }
            Finding::Up | Finding::Suspect | Finding::Down | Finding::Late => {
                tracing::info!(service = %target.service, real_server = %target.server, ?from, ?to, why = why.to_string(), "health check state changed");
            }
        }
    }

    fn tell_at(&mut self, at: BootInstant) {
        self.tells_at = Some(self.tells_at.map_or(at, |before| before.min(at)));
    }

    fn publish(&mut self) {
        let now = self.now.boot;
        if self.tells_at.is_none_or(|at| now < at) {
            return;
        }
        let unlogged = std::mem::take(&mut self.findings).saturating_sub(LOGGED);
        if unlogged > 0 {
            tracing::info!(servers = unlogged, "health check state changed for more servers");
        }
        self.tells_at = None;
        if self.observations.len() > self.filled {
            fill(Arc::make_mut(&mut self.observations));
        }
        self.filled = self.observations.len();
        // Receivers rescan all observations on every update.
        self.rests_until = now + rest(self.observations.len());
        self.out.send_replace(self.observations.clone());
    }
}

#[cfg(test)]
mod tests;
