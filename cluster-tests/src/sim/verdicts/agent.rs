//! One member's agent, which runs the real observers and abstention logic.

use super::{
    Millis,
    environment::Environment,
    gossip::{GossipView, Message, Observations, Report},
};
use lvs_base::clock::{BootInstant, BothClocks};
use lvs_health::{
    Abstention, AbstentionInputs, Alarm, Assignment, Assignments, ProbeOutcome, ProbeResult,
    assignments, peer_alarms,
    testing::{Observer, ObserverEffect, ObserverEvent},
};
use lvs_kernel::KernelState;
use lvs_model::{
    CheckKind, NodeName, Weight,
    state::{ClusterState, Target},
    verdict::{
        Damping, Leaderless, ObserverCache, ObserverPool, TargetIndex, TargetObservers,
        is_replaced, max_observers, observers_of_targets, others_suffice,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Per mille of probes to a healthy server that are lost.
const LOSS_PER_MILLE: u64 = 30;
/// No probe is lost for this many after a loss, so two failures in a row are never accidental.
const SPARED: u8 = 3;
/// Maximum response time of a server.
const MAX_RESPONSE_TIME: Millis = 40;

struct Watched {
    /// The number of the first probe that counts.
    first: u64,
    observer: Observer,
    /// Remaining probes that cannot be lost.
    spared: u8,
}

struct Probe {
    target: Target,
    number: u64,
    ends: Millis,
    result: ProbeResult,
}

/// The forwarding state of one director since its agent started.
#[derive(Default)]
pub(super) struct Director {
    pub started: Option<Millis>,
    pub leaderless: Leaderless,
    /// The last replicated state that reached it.
    pub state: Option<Arc<ClusterState>>,
    pub kernel: KernelState,
}

/// The agent process, which loses all state when it exits.
pub(super) struct Agent {
    pub gossip: GossipView,
    /// Counts changes to the received gossip.
    pub gossip_changes: u64,
    pub damping: Damping,
    /// The process is stalled until this time.
    pub stalled_until: Millis,
    me: NodeName,
    pub state: Arc<ClusterState>,
    known: ObserverCache,
    max_observers: usize,
    assignments: Assignments,
    watched: BTreeMap<Target, Watched>,
    probes: Vec<Probe>,
    probes_begun: u64,
    pub own: Observations,
    pub director: Director,
    /// The agent's own results, or their validity, have changed.
    pub has_new_results: bool,
    alarms: BTreeMap<Target, BTreeSet<Alarm>>,
    live: BTreeSet<NodeName>,
    /// No server responds to it.
    pub is_blind: bool,
    /// File checks cannot run here.
    pub lacks_files: bool,
    vote: Abstention,
    /// An input to its assignments or its abstention has changed.
    is_stale: bool,
    /// Its last published report, and when to resend it.
    pub published: Arc<Report>,
    pub resend_at: Millis,
}

impl Agent {
    pub fn new(me: NodeName, state: Arc<ClusterState>) -> Self {
        Self {
            gossip: GossipView::default(),
            gossip_changes: 0,
            damping: Damping::default(),
            stalled_until: 0,
            me,
            state,
            known: ObserverCache::default(),
            max_observers: 0,
            assignments: BTreeMap::new(),
            watched: BTreeMap::new(),
            probes: Vec::new(),
            probes_begun: 0,
            own: Observations::new(),
            director: Director::default(),
            has_new_results: true,
            alarms: BTreeMap::new(),
            live: BTreeSet::new(),
            is_blind: false,
            lacks_files: false,
            vote: Abstention::default(),
            is_stale: true,
            published: Arc::default(),
            resend_at: 0,
        }
    }

    /// Receives a member's report.
    pub fn receive(&mut self, from: &NodeName, message: Message) {
        if self.gossip.receive(from, message) {
            self.gossip_changes += 1;
            self.is_stale = true;
        }
    }

    /// Updates the agent's copy of the replicated state.
    pub fn take_state(&mut self, state: Arc<ClusterState>, now: BootInstant) {
        self.is_stale |= self.state.revision != state.revision;
        self.state = state;
        let numberings = &mut self.gossip.numberings;
        if !numberings.is_for_version(self.state.rules_version()) {
            numberings.record(
                self.state.rules_version(),
                TargetIndex::from_rules(&self.state.rules),
                now,
            );
        }
        self.has_new_results |= numberings.step(now);
    }

    /// Reacts to received gossip, as the real dispatch and health tasks do.
    pub fn poll(&mut self, now: BothClocks, env: &mut Environment) {
        let live = self.gossip.live(env.now);
        let is_due = self.vote.deadline().is_some_and(|at| at <= now.boot);
        if !self.is_stale && !is_due && live == self.live {
            return;
        }
        self.is_stale = false;
        let gossip = self.gossip.clone();
        let state = self.state.clone();
        let reports = gossip.reports(env.now);
        let witnesses = ObserverPool::from_reports(&state, &reports);
        if self.known.get(&state, &witnesses).is_none() {
            let observers =
                self.known.put(&state, &witnesses, observers_of_targets(&state, &witnesses));
            self.max_observers = max_observers(&observers);
            self.take_observers(&witnesses, TargetObservers::clone(&observers), now);
        }
        let alarms = peer_alarms(&self.me, &reports, &self.assignments);
        let is_known = |target: &Target, alarms: &BTreeSet<Alarm>| {
            self.alarms.get(target).is_some_and(|known| alarms.is_subset(known))
        };
        let alarmed: Vec<Target> = alarms
            .iter()
            .filter(|(target, alarms)| !is_known(target, alarms))
            .map(|(target, _)| target.clone())
            .collect();
        self.alarms = alarms;
        alarmed.iter().for_each(|target| self.step(target, ObserverEvent::Alarm, now, env));
        let newly_dead: BTreeSet<NodeName> = self.live.difference(&live).cloned().collect();
        self.live = live;
        let is_on_them = |assignment: &Assignment| {
            assignment.node.as_ref().is_some_and(|node| newly_dead.contains(node))
        };
        let silent: Vec<Target> = self
            .assignments
            .iter()
            .filter(|(_, on)| is_on_them(on))
            .map(|(target, _)| target.clone())
            .collect();
        silent
            .iter()
            .for_each(|target| self.step(target, ObserverEvent::NodeUnreachable, now, env));
        let others_suffice = others_suffice(&self.me, &state.nodes, &reports, self.max_observers);
        let findings =
            AbstentionInputs { me: &self.me, own: &self.own, reports: &reports, others_suffice };
        self.has_new_results |= self.vote.step(&findings, now);
    }

    /// Its results as published to other members.
    pub fn reported(&self) -> Observations {
        self.vote.apply(&self.own).collect()
    }

    fn take_observers(
        &mut self,
        witnesses: &ObserverPool,
        mut observers: TargetObservers,
        now: BothClocks,
    ) {
        let unable = witnesses
            .unable
            .iter()
            .filter(|(_, unable)| unable.contains(&self.me))
            .map(|(target, _)| target);
        let tried: Vec<&Target> = unable
            .filter(|target| is_replaced(&self.state, witnesses, &observers, target, &self.me))
            .collect();
        for target in tried {
            if let Some(chosen) = observers.get_mut(target) {
                chosen.names.insert(self.me.clone());
            }
        }
        self.assignments = assignments(&self.me, &self.state, &observers);
        let assigned = &self.assignments;
        self.watched.retain(|target, watched| {
            assigned
                .get(target)
                .is_some_and(|new| new.fingerprint == watched.observer.assignment().fingerprint)
        });
        self.own.retain(|target, _| self.watched.contains_key(target));
        self.has_new_results = true;
        for (target, assignment) in &self.assignments {
            match self.watched.get_mut(target) {
                Some(watched) if watched.observer.assignment() == assignment => {}
                Some(watched) => watched.observer.reassign(assignment.clone(), now),
                None => {
                    let observer = Observer::new(assignment.clone(), now);
                    self.watched.insert(
                        target.clone(),
                        Watched { first: self.probes_begun + 1, observer, spared: 0 },
                    );
                }
            }
        }
    }

    /// Starts the probes that are due.
    pub fn probe(&mut self, now: BothClocks, env: &mut Environment) {
        let deadlines = self
            .watched
            .iter()
            .filter_map(|(target, watched)| Some((watched.observer.deadline()?, target)));
        let due: Vec<(BootInstant, Target)> = deadlines
            .filter(|(at, _)| *at <= now.boot)
            .map(|(at, target)| (at, target.clone()))
            .collect();
        due.iter().for_each(|(_, target)| self.step(target, ObserverEvent::Due, now, env));
    }

    /// Processes finished probes.
    pub fn finish_probes(&mut self, now: BothClocks, env: &mut Environment) {
        let ended: Vec<Probe> = self.probes.extract_if(.., |probe| probe.ends <= env.now).collect();
        for Probe { target, number, result, .. } in ended {
            if self.watched.get(&target).is_none_or(|watched| watched.first > number) {
                continue;
            }
            self.step(&target, ObserverEvent::Finished(result), now, env);
        }
    }

    fn step(
        &mut self,
        target: &Target,
        event: ObserverEvent,
        now: BothClocks,
        env: &mut Environment,
    ) {
        let Some(watched) = self.watched.get_mut(target) else { return };
        for effect in watched.observer.step(event, now) {
            match effect {
                ObserverEffect::Publish(observation) => {
                    self.own.insert(target.clone(), observation);
                    self.has_new_results = true;
                    self.is_stale = true;
                }
                ObserverEffect::Probe { timeout, replaces } => {
                    self.probes_begun += 1;
                    if replaces {
                        watched.first = self.probes_begun;
                    }
                    let reads_file =
                        matches!(watched.observer.assignment().check.kind, CheckKind::File { .. });
                    let result = if reads_file && self.lacks_files {
                        ProbeResult {
                            outcome: ProbeOutcome::Unable,
                            ..failed("there is no such file", Duration::from_millis(1))
                        }
                    } else {
                        watched.run_probe(timeout, replaces, self.is_blind, env)
                    };
                    let ends = env.now + millis(result.took);
                    self.probes.push(Probe {
                        target: target.clone(),
                        number: self.probes_begun,
                        ends,
                        result,
                    });
                }
            }
        }
    }
}

impl Watched {
    /// The result of a probe that starts now.
    fn run_probe(
        &mut self,
        timeout: Duration,
        replaces: bool,
        is_blind: bool,
        env: &mut Environment,
    ) -> ProbeResult {
        let Assignment { address, check, .. } = &**self.observer.assignment();
        let server = &env.servers[address];
        let mut answers = server.is_up && !is_blind;
        // After a server's agent dies, one failure suffices by design, so a lost packet could eject
        // the server.
        if answers && !replaces {
            answers = self.spared > 0 || !env.rng.chance(LOSS_PER_MILLE);
            self.spared = if answers { self.spared.saturating_sub(1) } else { SPARED };
        }
        if answers {
            let weight = check.kind.reports_weight().then_some(Weight(server.weight));
            let what =
                weight.map_or("connected".to_owned(), |weight| format!("weight {}", weight.0));
            let took = Duration::from_millis(env.rng.between(1, MAX_RESPONSE_TIME));
            ProbeResult { outcome: ProbeOutcome::Passed, reason: what.into(), weight, took }
        } else if env.rng.chance(500) {
            failed("refused", Duration::from_millis(1))
        } else {
            failed("timeout", timeout)
        }
    }
}

fn failed(what: &str, took: Duration) -> ProbeResult {
    ProbeResult { outcome: ProbeOutcome::Failed, reason: what.into(), weight: None, took }
}

fn millis(duration: Duration) -> Millis {
    u64::try_from(duration.as_millis()).unwrap_or(Millis::MAX)
}
