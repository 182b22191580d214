//! Schedules a prober's endpoints, keeps their latest results and builds the report for gossip.

use super::{
    diagnosis::{Conclusion, tick_of},
    misses::Misses,
    plan::{self, Endpoint, MIN_INTERVAL, ProbeMode},
    probers::{Duties, may_probe},
    roster::{Bits, Rosters},
};
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    GroupProbes, NodeName, ProbeFailure, ProbeObstacle, Protocol, ServiceName, VipProbeReport,
    WorkingShare, state::ClusterState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::Bound,
    sync::Arc,
    time::Duration,
};

/// Minimum time between two probes, which caps the rate at 50 a second.
const SHORTEST_GAP: Duration = Duration::from_millis(20);
/// Maximum failures, and maximum obstacles, in a report.
const MAX_REPORTED: usize = 32;
/// The first pause after an inconclusive diagnosis, in intervals.
const SHORTEST_PAUSE: u32 = 2;
/// The pause that it grows to, and the pause after a confirmed failure.
const LONGEST_PAUSE: u32 = 30;
/// A pass this soon after another endpoint's first failure may be from before the fault.
const FAULT_SPREADS: Duration = Duration::from_millis(200);

/// Identifies an endpoint.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EndpointKey {
    pub service: ServiceName,
    address: SocketAddr,
    protocol: Protocol,
    shape: u64,
}

impl EndpointKey {
    pub fn new(endpoint: &Endpoint, shape: u64) -> Self {
        Self {
            service: endpoint.service.name.clone(),
            address: endpoint.address,
            protocol: endpoint.protocol,
            shape,
        }
    }
}

/// The endpoints that this node probes continuously.
#[derive(Clone, Debug, Default)]
pub struct ProbePlan {
    duties: Duties,
    rosters: Arc<Rosters>,
    endpoints: BTreeMap<EndpointKey, Endpoint>,
}

impl ProbePlan {
    pub fn build(
        me: &NodeName,
        state: &ClusterState,
        view: &ClusterView,
        duties: Duties,
        rosters: Arc<Rosters>,
    ) -> Self {
        let mut endpoints = BTreeMap::new();
        for (name, shape) in
            duties.keys().filter_map(|vip| rosters.group(vip)).flat_map(|roster| &roster.services)
        {
            let service = &state.rules.services[name];
            if state.nodes.get(me).is_some_and(|node| may_probe(state, node, service)) {
                let planned = plan::endpoints(state, view, service, ProbeMode::Continuous)
                    .unwrap_or_default();
                endpoints.extend(
                    planned
                        .into_iter()
                        .map(|endpoint| (EndpointKey::new(&endpoint, *shape), endpoint)),
                );
            }
        }
        Self { duties, rosters, endpoints }
    }
}

/// A probe to run.
#[derive(Clone, Debug)]
pub struct Job {
    pub key: EndpointKey,
    /// Results of a job that was superseded are ignored.
    pub serial: u64,
    pub endpoint: Arc<Endpoint>,
    /// The time between the attempts of a diagnosis.
    pub tick: Duration,
    /// This node has abstained, so it tests its link before it probes again.
    pub was_cut_off: bool,
    /// Whether a failure is to be diagnosed.
    pub diagnoses: bool,
    /// The failure is already confirmed, so the diagnosis is not urgent.
    pub is_confirmed: bool,
    /// For how long the endpoint has been failing.
    pub age: Duration,
    pub passed_before: bool,
}

#[derive(Clone, Debug)]
enum Latest {
    Unknown,
    Passed(BootInstant),
    Failed(ProbeFailure),
    Unable(ProbeObstacle),
}

#[derive(Clone, Debug)]
struct TrackedEndpoint {
    endpoint: Arc<Endpoint>,
    latest: Latest,
    /// The serial and start of the running job.
    running: Option<(u64, BootInstant)>,
    failing_since: Option<BootInstant>,
    /// No diagnosis starts before this.
    paused_until: Option<BootInstant>,
    started_at: Option<BootInstant>,
    misses: Misses,
}

impl TrackedEndpoint {
    fn confirmed(&self) -> Option<&ProbeFailure> {
        if let Latest::Failed(failure) = &self.latest {
            failure.layer.map(|_| failure)
        } else {
            None
        }
    }
}

/// The endpoints that this node probes, in round-robin order.
#[derive(Debug, Default)]
pub struct EndpointTracker {
    duties: Duties,
    rosters: Arc<Rosters>,
    entries: BTreeMap<EndpointKey, TrackedEndpoint>,
    /// Endpoints that have passed, through any director.
    passed: BTreeSet<EndpointKey>,
    /// Endpoints that jump the queue, because another prober finds them failing.
    urgent: BTreeSet<EndpointKey>,
    alarms: BTreeSet<ServiceName>,
    cursor: Option<EndpointKey>,
    serial: u64,
}

impl EndpointTracker {
    /// Adopts a new plan. Results count only for the director that they went through.
    pub fn replan(&mut self, ProbePlan { duties, rosters, endpoints }: ProbePlan) {
        let mut previous = std::mem::take(&mut self.entries);
        for (key, endpoint) in endpoints {
            let duty = &duties[&endpoint.service.vip];
            let same_holder = self
                .duties
                .get(&endpoint.service.vip)
                .is_some_and(|old| (&old.holder, old.tenure) == (&duty.holder, duty.tenure));
            let known = previous.remove(&key).filter(|_| same_holder);
            // A change of the pool repeats only a probe that has not passed.
            let has_passed = |entry: &&TrackedEndpoint| matches!(entry.latest, Latest::Passed(_));
            let started_at = known.as_ref().filter(has_passed).and_then(|entry| entry.started_at);
            let (latest, failing_since) = match known {
                Some(entry) if *entry.endpoint == endpoint => {
                    self.entries.insert(key, entry);
                    continue;
                }
                Some(entry) => (entry.latest.clone(), entry.confirmed().and(entry.failing_since)),
                None if duty.is_ready => (Latest::Unknown, None),
                None => continue,
            };
            let entry = TrackedEndpoint {
                endpoint: Arc::new(endpoint),
                latest,
                running: None,
                failing_since,
                paused_until: None,
                started_at,
                misses: Misses::default(),
            };
            self.entries.insert(key, entry);
        }
        if !Arc::ptr_eq(&self.rosters, &rosters) {
            let shapes = rosters.shapes();
            self.passed.retain(|key| shapes.contains(&key.shape));
        }
        self.duties = duties;
        self.rosters = rosters;
    }

    /// Records the services that other probers find failing.
    pub fn alarms(&mut self, alarms: BTreeSet<ServiceName>) {
        if !alarms.is_subset(&self.alarms) {
            let is_new = |key: &&EndpointKey| {
                alarms.contains(&key.service) && !self.alarms.contains(&key.service)
            };
            self.urgent.extend(self.entries.keys().filter(is_new).cloned());
        }
        self.alarms = alarms;
    }

    /// The time from one job to the next. `None`: there is nothing to probe.
    pub fn gap(&self) -> Option<Duration> {
        let gap =
            MIN_INTERVAL.checked_div(u32::try_from(self.entries.len()).unwrap_or(u32::MAX))?;
        Some(if self.urgent.is_empty() { gap.max(SHORTEST_GAP) } else { SHORTEST_GAP })
    }

    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.entries.keys().map(|key| key.address)
    }

    pub fn has_passed(&self, key: &EndpointKey) -> bool {
        self.passed.contains(key)
    }

    pub fn is_running(&self, key: &EndpointKey, serial: u64) -> bool {
        self.entries
            .get(key)
            .and_then(|entry| entry.running)
            .is_some_and(|(running, _)| running == serial)
    }

    /// The next job, or `None` if that endpoint is not due or its previous job is still running.
    pub fn next(&mut self, now: BootInstant) -> Option<Job> {
        let is_urgent = !self.urgent.is_empty();
        let key = match self.urgent.pop_first() {
            Some(key) => key,
            None => {
                let after = self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
                let (key, _) =
                    self.entries.range((after, Bound::Unbounded)).chain(&self.entries).next()?;
                self.cursor.insert(key.clone()).clone()
            }
        };
        let entry = self.entries.get_mut(&key).filter(|entry| entry.running.is_none())?;
        let interval = entry.endpoint.interval();
        // Turns come once in the shortest interval, a little early or late.
        let is_due = interval == MIN_INTERVAL
            || entry.started_at.is_none_or(|at| now + MIN_INTERVAL / 10 >= at + interval);
        if !is_due && !is_urgent {
            return None;
        }
        self.serial += 1;
        entry.running = Some((self.serial, now));
        entry.started_at = Some(now);
        Some(Job {
            tick: tick_of(&entry.endpoint),
            was_cut_off: matches!(entry.latest, Latest::Unable(ProbeObstacle::NoRoute)),
            serial: self.serial,
            endpoint: entry.endpoint.clone(),
            diagnoses: entry.paused_until.is_none_or(|until| now >= until),
            is_confirmed: entry.confirmed().is_some(),
            age: entry.failing_since.map_or(Duration::ZERO, |since| now.saturating_since(since)),
            passed_before: self.passed.contains(&key),
            key,
        })
    }

    /// A running job finds a failure likely.
    pub fn suspect(&mut self, key: &EndpointKey, serial: u64, failure: ProbeFailure) {
        if self.is_running(key, serial)
            && let Some(entry) =
                self.entries.get_mut(key).filter(|entry| entry.confirmed().is_none())
        {
            entry.latest = Latest::Failed(failure);
        }
    }

    /// A job has ended; `None`: it failed without a diagnosis. Returns whether the report may
    /// change.
    pub fn finish(
        &mut self,
        key: &EndpointKey,
        serial: u64,
        conclusion: Option<Conclusion>,
        now: BootInstant,
    ) -> bool {
        let Some(entry) = self.entries.get_mut(key) else { return false };
        let Some((_, started)) = entry.running.take_if(|(running, _)| *running == serial) else {
            return false;
        };
        let since = *entry.failing_since.get_or_insert(started);
        let Some(conclusion) = conclusion else { return false };
        let is_news = match &conclusion {
            Conclusion::Passed => entry.misses.record(None),
            Conclusion::PassedOnRetry(missed) => entry.misses.record(Some(missed)),
            Conclusion::Throttled { .. }
            | Conclusion::Failed(_)
            | Conclusion::Inconclusive(_)
            | Conclusion::Unable(_) => true,
        };
        let changed = is_news || !matches!(entry.latest, Latest::Passed(_));
        let usual = entry.endpoint.interval();
        let shortest = usual * SHORTEST_PAUSE;
        let longest = usual * LONGEST_PAUSE;
        (entry.latest, entry.paused_until) = match conclusion {
            Conclusion::Passed
            | Conclusion::PassedOnRetry(_)
            | Conclusion::Throttled { has_passed: true } => {
                entry.failing_since = None;
                self.passed.insert(key.clone());
                (Latest::Passed(started), None)
            }
            Conclusion::Failed(failure) => {
                let since_unix_ms = entry.confirmed().unwrap_or(&failure).since_unix_ms;
                let failure = ProbeFailure { since_unix_ms, ..failure };
                (Latest::Failed(failure), Some(now + longest))
            }
            Conclusion::Inconclusive(_) | Conclusion::Throttled { has_passed: false } => (
                Latest::Unknown,
                Some(now + (now.saturating_since(since) / 2).clamp(shortest, longest)),
            ),
            Conclusion::Unable(obstacle) => {
                entry.failing_since = None;
                (
                    Latest::Unable(obstacle),
                    (obstacle == ProbeObstacle::UnusedPort).then(|| now + longest),
                )
            }
        };
        changed
    }

    /// The prober's part of this node's report.
    pub fn report(&self) -> VipProbeReport {
        let mut report = VipProbeReport::default();
        let mut services = BTreeMap::<&ServiceName, Vec<&TrackedEndpoint>>::new();
        self.entries
            .iter()
            .for_each(|(key, entry)| services.entry(&key.service).or_default().push(entry));
        let mut failures = Vec::new();
        for (vip, duty) in &self.duties {
            let Some(roster) = self.rosters.group(vip) else { continue };
            let mut passing = Bits::default();
            let mut of_group = Vec::new();
            for (position, (name, _)) in roster.services.iter().enumerate() {
                let Some(entries) = services.get(name) else { continue };
                of_group.extend(entries);
                let mut passes = false;
                let mut is_open = false;
                for entry in entries {
                    match &entry.latest {
                        Latest::Passed(_) => passes = true,
                        Latest::Unknown => is_open = true,
                        Latest::Failed(failure) => {
                            is_open = true;
                            failures.push((name, failure));
                        }
                        Latest::Unable(obstacle) if report.obstacles.len() < MAX_REPORTED => {
                            report.obstacles.insert(name.clone(), *obstacle);
                        }
                        Latest::Unable(_) => {}
                    }
                }
                if passes && !is_open {
                    passing.set(position);
                }
            }
            let holder = duty.holder.clone();
            let tenure = duty.tenure;
            let working = working(&of_group);
            let summary = GroupProbes {
                holder,
                tenure,
                roster: roster.hash,
                passing: passing.encode(),
                working,
            };
            report.groups.extend((!of_group.is_empty()).then(|| (vip.clone(), summary)));
        }
        let entries = self.entries.iter();
        let partial = entries
            .filter_map(|(key, entry)| Some((key.service.clone(), entry.misses.fault()?.clone())));
        report.partial = partial.take(MAX_REPORTED).collect();
        // The most certain first, and among those the oldest, so that the list is stable.
        failures.sort_by_key(|(_, failure)| {
            (
                failure.layer.is_none(),
                !failure.passed_before,
                failure.caveat.is_some(),
                failure.since_unix_ms,
            )
        });
        for (name, failure) in failures {
            if report.failures.len() < MAX_REPORTED {
                report.failures.entry(name.clone()).or_insert_with(|| failure.clone());
            }
        }
        report
    }
}

/// Counts only passes since the latest confirmed fault began; older ones say nothing about it.
fn working(entries: &[&TrackedEndpoint]) -> WorkingShare {
    let began = entries
        .iter()
        .filter(|entry| entry.confirmed().is_some())
        .filter_map(|entry| entry.failing_since)
        .max();
    let Some(began) = began else { return WorkingShare::Most };
    let passing = entries
        .iter()
        .filter(|entry| matches!(entry.latest, Latest::Passed(at) if at > began + FAULT_SPREADS))
        .count();
    let failing = entries.iter().filter(|entry| matches!(entry.latest, Latest::Failed(_))).count();
    match passing {
        0 => WorkingShare::Nothing,
        _ if passing < failing => WorkingShare::Few,
        _ => WorkingShare::Most,
    }
}

#[cfg(test)]
mod tests;
