//! The health task: schedules this node's observers, feeds them probe results and publishes their
//! observations.

use super::{
    assign::{Assignment, HealthInputs, TargetCheck},
    combine::CheckObservations,
    deadlines::DeadlineQueue,
    in_path::ServerInPath,
    io::{
        follow_ups::FollowUps,
        probe_queue::ProbeQueue,
        prober::{ProbedTarget, Prober},
    },
    schedule::short_timeout,
    sharing::SharedProbes,
    state_machine::{Observer, ObserverEffect, ObserverEvent},
};
use crate::{
    local::io::file_watch::FileWatch,
    result::{ProbeOutcome, ProbeResult},
};
use lvs_base::{
    clock::{BootInstant, BothClocks, Clock},
    debounce::debounce_interval,
};
use lvs_model::{
    CheckKind,
    check::server_file_path,
    shared::Shared,
    state::{FailureKind, Target},
    verdict::{HealthState, Observation, second_opinion},
};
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
const MAX_LOGGED_CHANGES: usize = 20;
/// Extra debounce intervals when only the reason text changed. Every recovering server has such a
/// change before it is up.
const REASON_DEBOUNCE_FACTOR: u32 = 10;

/// Observes the targets that `inputs` assigns, until `shutdown` or until the sender of `inputs` is
/// dropped.
///
/// `out` is updated when a state or reason changes, but never for latency alone.
pub async fn run<P: Prober>(
    prober: P,
    mut inputs: watch::Receiver<HealthInputs>,
    out: watch::Sender<Arc<BTreeMap<Target, Observation>>>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    let mut health = HealthTask::new(prober, out, clock);
    let first = inputs.borrow_and_update().clone();
    health.set_inputs(first);
    let mut timer = pin!(sleep(Duration::ZERO));
    let mut set_for = None;
    loop {
        let next = health.due.next().into_iter().chain(health.publish_at).min();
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
                health.set_inputs(current);
            }
            results = health.probes.next_results() => health.on_results(results),
            check = health.follow_ups.next_answered() => {
                health.read_clocks();
                health.reclassify(&check);
            }
            changed = health.files.changed() => health.on_files_changed(&changed),
            () = timer.as_mut(), if next.is_some() => {
                set_for = None;
                health.read_clocks();
            }
        }
        health.wake_due();
        health.start_probes();
        health.publish();
    }
}

struct ObserverEntry {
    /// Results of probes with a lower number are stale, including those of a previous observer.
    first_valid_probe: u64,
    observer: Observer,
}

/// A probe that an observer has requested.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ProbeRequest {
    timeout: Duration,
    replaces: bool,
}

struct HealthTask<P> {
    out: watch::Sender<Arc<BTreeMap<Target, Observation>>>,
    clock: Arc<dyn Clock>,
    /// The time of the last event.
    now: BothClocks,
    inputs: HealthInputs,
    /// An observer for each check of each target.
    observers: BTreeMap<TargetCheck, ObserverEntry>,
    shared_probes: SharedProbes,
    /// The probes to start.
    wanted: BTreeMap<TargetCheck, ProbeRequest>,
    due: DeadlineQueue,
    probes: ProbeQueue<P>,
    follow_ups: FollowUps<P>,
    /// The files that `file` checks read.
    files: FileWatch,
    by_check: CheckObservations,
    /// Shared with the last published value until something changes.
    observations: Arc<BTreeMap<Target, Observation>>,
    /// When to publish next. `None` if nothing has changed.
    publish_at: Option<BootInstant>,
    /// End of the current debounce interval.
    debounce_until: BootInstant,
    /// State changes since the last publication.
    state_changes: usize,
    last_probe_number: u64,
}

impl<P: Prober> HealthTask<P> {
    fn new(
        prober: P,
        out: watch::Sender<Arc<BTreeMap<Target, Observation>>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            out,
            now: BothClocks { boot: clock.now(), unix: clock.unix_now() },
            clock,
            inputs: HealthInputs::default(),
            observers: BTreeMap::new(),
            shared_probes: SharedProbes::default(),
            wanted: BTreeMap::new(),
            due: DeadlineQueue::default(),
            probes: ProbeQueue::new(prober.clone()),
            follow_ups: FollowUps::new(prober),
            files: FileWatch::default(),
            by_check: CheckObservations::default(),
            observations: Arc::default(),
            publish_at: None,
            debounce_until: BootInstant::default(),
            state_changes: 0,
            last_probe_number: 0,
        }
    }

    /// Reads the clocks once per event.
    fn read_clocks(&mut self) {
        self.now = BothClocks { boot: self.clock.now(), unix: self.clock.unix_now() };
    }

    /// Applies new inputs. Observers of removed targets stop, those with a new fingerprint restart,
    /// and the rest keep their state.
    fn set_inputs(&mut self, inputs: HealthInputs) {
        self.read_clocks();
        let previous = std::mem::replace(&mut self.inputs, inputs.clone());
        if !Arc::ptr_eq(&previous.assignments, &inputs.assignments) {
            self.set_assignments(&previous, &inputs);
            self.watch_files();
        }
        let none = BTreeSet::new();
        for (target, alarms) in &inputs.peer_alarms {
            if !alarms.is_subset(previous.peer_alarms.get(target).unwrap_or(&none)) {
                self.step_each(target, &ObserverEvent::Alarm);
            }
        }
        for (target, alarms) in &previous.peer_alarms {
            if inputs.peer_alarms.get(target).unwrap_or(&none).len() < alarms.len() {
                self.step_each(target, &ObserverEvent::AlarmEnded);
            }
        }
        if inputs.unreachable == previous.unreachable {
            return;
        }
        for (target, assignment) in inputs.assignments.iter() {
            let Some(node) = &assignment.node else { continue };
            match (previous.unreachable.contains(node), inputs.unreachable.contains(node)) {
                (false, true) => self.step_each(target, &ObserverEvent::NodeUnreachable),
                // Its sticky clients move unless its return is noticed soon.
                (true, false) => self.step_each(target, &ObserverEvent::Recheck),
                (false, false) | (true, true) => {}
            }
        }
    }

    fn set_assignments(&mut self, previous: &HealthInputs, inputs: &HealthInputs) {
        let is_gone = |(check_key, entry): &(&TargetCheck, &ObserverEntry)| {
            inputs
                .assigned(check_key)
                .is_none_or(|now| now.fingerprint != entry.observer.assignment().fingerprint)
        };
        let gone: Vec<TargetCheck> =
            self.observers.iter().filter(is_gone).map(|(check_key, _)| check_key.clone()).collect();
        gone.iter().for_each(|check_key| self.stop(check_key));
        let changed = inputs
            .assignments
            .iter()
            .filter(|(target, now)| previous.assignments.get(*target) != Some(*now));
        for (target, assignment) in changed {
            for (nth, check) in Assignment::all_checks(assignment).enumerate() {
                self.assign(TargetCheck { target: target.clone(), nth }, check.clone());
            }
            // The configured weight may have changed.
            self.by_check
                .combined(target, assignment)
                .into_iter()
                .for_each(|combined| self.record(target, combined));
        }
        self.rebuild_deadlines();
        self.shared_probes = SharedProbes::new(
            self.observers
                .iter()
                .map(|(check_key, entry)| (check_key, &**entry.observer.assignment())),
        );
    }

    /// Rebuilds the deadline queue without superseded entries.
    fn rebuild_deadlines(&mut self) {
        self.due = DeadlineQueue::new(
            self.observers
                .iter()
                .filter_map(|(check_key, it)| Some((it.observer.deadline()?, check_key.clone()))),
        );
    }

    fn watch_files(&mut self) {
        let mut files = BTreeMap::<PathBuf, BTreeSet<Target>>::new();
        for (target, assignment) in self.inputs.assignments.iter() {
            for assigned in Assignment::all_checks(assignment) {
                if let CheckKind::File { path } = &assigned.check.kind {
                    files
                        .entry(server_file_path(path, &target.server))
                        .or_default()
                        .insert(target.clone());
                }
            }
        }
        self.files.set(files);
    }

    fn stop(&mut self, check_key: &TargetCheck) {
        self.observers.remove(check_key);
        self.by_check.forget(check_key);
        self.follow_ups.forget(check_key);
        if self.observations.contains_key(&check_key.target) {
            Arc::make_mut(&mut self.observations).remove(&check_key.target);
            self.schedule_publish(self.debounce_until);
        }
    }

    fn assign(&mut self, check_key: TargetCheck, assignment: Shared<Assignment>) {
        match self.observers.entry(check_key) {
            Entry::Occupied(known) => known.into_mut().observer.reassign(assignment, self.now),
            Entry::Vacant(new) => {
                new.insert(ObserverEntry {
                    first_valid_probe: self.last_probe_number + 1,
                    observer: Observer::new(assignment, self.now),
                });
            }
        }
    }

    /// Sends an event to all observers of a target.
    fn step_each(&mut self, target: &Target, event: &ObserverEvent) {
        let checks = self
            .inputs
            .assignments
            .get(target)
            .map_or(0, |assignment| Assignment::all_checks(assignment).count());
        (0..checks)
            .for_each(|nth| self.step(&TargetCheck { target: target.clone(), nth }, event.clone()));
    }

    fn step(&mut self, check_key: &TargetCheck, event: ObserverEvent) {
        let Some(ObserverEntry { observer, .. }) = self.observers.get_mut(check_key) else {
            return;
        };
        let before = observer.deadline();
        let effects = observer.step(event, self.now);
        self.follow_ups.set_overloaded(check_key, observer.is_overloaded());
        if let Some(at) = observer.deadline().filter(|at| Some(*at) != before) {
            self.due.add(at, check_key.clone());
        }
        for effect in effects {
            match effect {
                ObserverEffect::Probe { timeout, replaces } => {
                    let timeout = self.follow_ups.extended_timeout(check_key).unwrap_or(timeout);
                    self.wanted.insert(check_key.clone(), ProbeRequest { timeout, replaces });
                }
                ObserverEffect::Publish(found) => {
                    let found = self.follow_ups.classify(check_key, found);
                    self.record_check(check_key, found);
                }
            }
        }
    }

    /// Publishes a down vote again if the kind of its failure has changed.
    fn reclassify(&mut self, check_key: &TargetCheck) {
        // Only that probe tells a slow server from a hung one, and the interval may be long.
        if self.follow_ups.becomes_extended(check_key) {
            self.step(check_key, ObserverEvent::Recheck);
        }
        if let Some(found) = self.follow_ups.current(check_key) {
            self.record_check(check_key, found);
        }
    }

    fn record_check(&mut self, check_key: &TargetCheck, found: Observation) {
        let Some(assignment) = self.inputs.assignments.get(&check_key.target) else { return };
        if let Some(combined) = self.by_check.record(check_key, found, assignment) {
            self.record(&check_key.target, combined);
        }
    }

    /// Wakes the observers that are due.
    fn wake_due(&mut self) {
        let now = self.now.boot;
        if self.due.is_mostly_stale(self.observers.len()) {
            self.rebuild_deadlines();
        }
        while let Some(check_key) = self.due.pop_due(now) {
            self.step(&check_key, ObserverEvent::Due);
        }
    }

    /// Starts the requested probes, one for each group of identical checks. Members of a group that
    /// are not due yet join in, which aligns their slots from then on.
    fn start_probes(&mut self) {
        while let Some((check_key, wanted)) = self.wanted.pop_first() {
            let Some(entry) = self.observers.get(&check_key) else { continue };
            let mut assignment = entry.observer.assignment().clone();
            let others = self.shared_probes.others(&check_key, &assignment, |other| {
                Some(self.observers.get(other)?.observer.assignment())
            });
            // An unreachable node only concerns targets that were up, and those are already in
            // `wanted`.
            if !wanted.replaces {
                others.iter().for_each(|other| self.step(other, ObserverEvent::Shared));
            }
            let mut granted = wanted;
            if !self.probes.has_room_for_extended() {
                granted.timeout = wanted.timeout.min(assignment.check.timeout);
            }
            let mut together: Vec<ProbedTarget> =
                self.number_probe(check_key, granted).into_iter().collect();
            for other in others {
                if self.wanted.get(&other) == Some(&wanted) {
                    self.wanted.remove(&other);
                    together.extend(self.number_probe(other, granted));
                }
            }
            // Writing would unshare the check, so do it only for the rare other timeout.
            if assignment.check.timeout != granted.timeout {
                assignment.check.timeout = granted.timeout;
            }
            self.probes.add(assignment, together);
        }
    }

    /// Assigns a probe number. Returns `None` if this node no longer runs the check.
    fn number_probe(
        &mut self,
        check_key: TargetCheck,
        wanted: ProbeRequest,
    ) -> Option<ProbedTarget> {
        let entry = self.observers.get_mut(&check_key)?;
        self.last_probe_number += 1;
        if wanted.replaces {
            entry.first_valid_probe = self.last_probe_number;
        }
        let in_path = entry.observer.assignment().in_path.clone();
        let in_path = in_path
            .filter(|(_, in_path)| in_path.can_run(&self.inputs.vips_ready, &self.inputs.held));
        let timeout = entry.observer.assignment().check.timeout;
        let usual_timeout = (wanted.timeout > timeout).then_some(timeout);
        Some(ProbedTarget {
            check: check_key,
            number: self.last_probe_number,
            in_path,
            usual_timeout,
        })
    }

    fn on_files_changed(&mut self, of: &BTreeSet<Target>) {
        self.read_clocks();
        of.iter().for_each(|target| self.step_each(target, &ObserverEvent::Recheck));
    }

    fn on_results(&mut self, results: Vec<(ProbedTarget, ProbeResult)>) {
        self.read_clocks();
        results.into_iter().for_each(|(probed, result)| self.on_result(probed, result));
    }

    fn on_result(&mut self, probed: ProbedTarget, mut result: ProbeResult) {
        let Some(entry) = self
            .observers
            .get(&probed.check)
            .filter(|entry| entry.first_valid_probe <= probed.number)
        else {
            return;
        };
        // A failure means nothing if the in-path check changed or the VIP was removed during the
        // probe.
        let still_applies = |in_path: &ServerInPath| {
            entry.observer.assignment().in_path.as_ref() == Some(in_path)
                && in_path.1.can_run(&self.inputs.vips_ready, &self.inputs.held)
        };
        if result.outcome == ProbeOutcome::Failed
            && !probed.in_path.as_ref().is_none_or(still_applies)
        {
            result.outcome = ProbeOutcome::Skipped;
        }
        let observer = &entry.observer;
        if observer.is_up() {
            result.pass_if_full();
        } else if observer.is_down() && result.outcome == ProbeOutcome::Failed && result.is_full() {
            // A full standby stays a standby.
            result.outcome = ProbeOutcome::Skipped;
        }
        result.label_if_shortened(short_timeout(observer.assignment().check.timeout));
        let late_failure = probed.late_failure(&result);
        let counted = late_failure.as_ref().unwrap_or(&result);
        self.follow_ups.record(&probed.check, observer.assignment(), observer.is_up(), counted);
        if probed.usual_timeout.is_some() {
            self.follow_ups.record_extended(&probed.check, &result);
        }
        self.step(&probed.check, ObserverEvent::Finished(late_failure.unwrap_or(result)));
        self.reclassify(&probed.check);
    }

    fn record(&mut self, target: &Target, observation: Observation) {
        if self.observations.get(target) == Some(&observation) {
            return;
        }
        let previous =
            Arc::make_mut(&mut self.observations).insert(target.clone(), observation.clone());
        let vote = |found: &Observation| {
            let notes = found.reason.notes();
            (found.state, found.weight, found.fingerprint, notes.failure, notes.is_busy)
        };
        let only_reason_changed =
            previous.as_ref().is_some_and(|previous| vote(previous) == vote(&observation));
        self.schedule_publish(
            self.debounce_until
                + debounce_interval(self.observations.len())
                    * if only_reason_changed { REASON_DEBOUNCE_FACTOR } else { 0 },
        );
        let from = previous.map(|observation| observation.state);
        let Observation { state: to, reason: why, .. } = observation;
        self.state_changes += usize::from(from != Some(to));
        match to {
            _ if from == Some(to) || self.state_changes > MAX_LOGGED_CHANGES => {}
            HealthState::Unable => {
                tracing::warn!(
                    service = %target.service,
                    real_server = %target.server,
                    why = why.to_string(),
                    "cannot run a health check on this node"
                );
            }
            HealthState::Down if why.notes().failure != Some(FailureKind::Standby) => {
                tracing::warn!(
                    service = %target.service,
                    real_server = %target.server,
                    why = why.to_string(),
                    "a server fails its health check"
                );
            }
            HealthState::Up | HealthState::Suspect | HealthState::Down | HealthState::Late => {
                tracing::info!(
                    service = %target.service,
                    real_server = %target.server,
                    from = from.map(tracing::field::display),
                    %to,
                    why = why.to_string(),
                    "health check state changed"
                );
            }
        }
    }

    fn schedule_publish(&mut self, at: BootInstant) {
        self.publish_at = Some(self.publish_at.map_or(at, |before| before.min(at)));
    }

    fn publish(&mut self) {
        let now = self.now.boot;
        if self.publish_at.is_none_or(|at| now < at) {
            return;
        }
        let unlogged = std::mem::take(&mut self.state_changes).saturating_sub(MAX_LOGGED_CHANGES);
        if unlogged > 0 {
            tracing::info!(servers = unlogged, "health check state changed for more servers");
        }
        self.publish_at = None;
        // Receivers rescan all observations on every update.
        self.debounce_until = now + debounce_interval(self.observations.len());
        let mut published = self.observations.clone();
        for target in &self.inputs.second_opinions {
            let results = Arc::make_mut(&mut published);
            if let Some(result) = results.remove(target).and_then(second_opinion::reported) {
                results.insert(target.clone(), result);
            }
        }
        self.out.send_replace(published);
    }
}

#[cfg(test)]
mod tests;
