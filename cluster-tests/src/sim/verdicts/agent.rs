//! One member's agent, which runs the real observers and abstention logic.

use super::{
    Millis,
    gossip::{Observations, Said, Word, Words},
    pools::Director,
    surroundings::Surroundings,
};
use lvs_base::clock::{BootInstant, BothClocks};
use lvs_health::{Alarm, Assignment, Assignments, assignments, hysteresis::Grade, lateness::Lateness, observer::{Observer, ObserverEffect, ObserverEvent, ProbeResult}, own_vote::{OwnFindings, OwnVote}, peer_alarms};
use lvs_model::{CheckKind, NodeName, Weight, state::{ClusterState, Target}, verdict::{Damping, KnownObservers, Numbering, TargetObservers, Witnesses, most_observers, observers_of_targets, others_suffice, tries_on}};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Per mille of probes to a healthy server that are lost.
const LOST: u64 = 30;
/// No probe is lost for this many after a loss, so two failures in a row are never accidental.
const SPARED: u8 = 3;
/// Maximum response time of a server.
const ANSWER: Millis = 40;
/// A response read this long after the timeout still counts.
const GRACE: Millis = 50;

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
    /// The probe's timeout.
    until: Millis,
    result: ProbeResult,
}

/// The agent process, which loses all state when it exits.
pub(super) struct Agent {
    pub words: Words,
    /// Counts changes to the received gossip.
    pub news: u64,
    pub damping: Damping,
    /// The process is stalled until this time.
    pub wakes: Millis,
    me: NodeName,
    pub state: Arc<ClusterState>,
    known: KnownObservers,
    most_observers: usize,
    assignments: Assignments,
    watched: BTreeMap<Target, Watched>,
    probes: Vec<Probe>,
    probes_begun: u64,
    pub own: Observations,
    pub director: Director,
    /// The agent's own results, or their validity, have changed.
    pub has_found: bool,
    alarms: BTreeMap<Target, BTreeSet<Alarm>>,
    live: BTreeSet<NodeName>,
    /// No server responds to it.
    pub is_blind: bool,
    /// File checks cannot run here.
    pub lacks_files: bool,
    lateness: Lateness,
    runs_late: bool,
    vote: OwnVote,
    /// An input to its assignments or its abstention has changed.
    is_stale: bool,
    /// Its last published report, and when to resend it.
    pub said: Arc<Said>,
    pub repeats: Millis,
}

impl Agent {
    pub fn new(me: NodeName, state: Arc<ClusterState>) -> Self {
        Self {
            words: Words::default(),
            news: 0,
            damping: Damping::default(),
            wakes: 0,
            me,
            state,
            known: KnownObservers::default(),
            most_observers: 0,
            assignments: BTreeMap::new(),
            watched: BTreeMap::new(),
            probes: Vec::new(),
            probes_begun: 0,
            own: Observations::new(),
            director: Director::default(),
            has_found: true,
            alarms: BTreeMap::new(),
            live: BTreeSet::new(),
            is_blind: false,
            lacks_files: false,
            lateness: Lateness::default(),
            runs_late: false,
            vote: OwnVote::default(),
            is_stale: true,
            said: Arc::default(),
            repeats: 0,
        }
    }

    /// Receives a member's report.
    pub fn hear(&mut self, from: &NodeName, word: Word) {
        if self.words.hear(from, word) {
            self.news += 1;
            self.is_stale = true;
        }
    }

    /// Updates the agent's copy of the replicated state.
    pub fn take_state(&mut self, state: Arc<ClusterState>, now: BootInstant) {
        self.is_stale |= self.state.revision != state.revision;
        self.state = state;
        let numberings = &mut self.words.numberings;
        if !numberings.is_of(self.state.revision) {
            numberings.note(self.state.revision, Numbering::of(&self.state.rules), now);
        }
        self.has_found |= numberings.step(now);
    }

    /// Reacts to received gossip, as the real dispatch and health tasks do.
    pub fn look(&mut self, now: BothClocks, around: &mut Surroundings) {
        let live = self.words.live(around.now);
        let is_due = self.vote.deadline().is_some_and(|at| at <= now.boot);
        if !self.is_stale && !is_due && live == self.live {
            return;
        }
        self.is_stale = false;
        let (words, state) = (self.words.clone(), self.state.clone());
        let heard = words.reports(around.now);
        let witnesses = Witnesses::heard(&state, &heard);
        if self.known.get(&state, &witnesses).is_none() {
            let observers = self.known.put(&state, &witnesses, observers_of_targets(&state, &witnesses));
            self.most_observers = most_observers(&observers);
            self.take_observers(&witnesses, TargetObservers::clone(&observers), now);
        }
        let alarms = peer_alarms(&self.me, &heard, &self.assignments);
        let is_known =
            |target: &Target, alarms: &BTreeSet<Alarm>| self.alarms.get(target).is_some_and(|known| alarms.is_subset(known));
        let alarmed: Vec<Target> =
            alarms.iter().filter(|(target, alarms)| !is_known(target, alarms)).map(|(target, _)| target.clone()).collect();
        self.alarms = alarms;
        alarmed.iter().for_each(|target| self.step(target, ObserverEvent::Alarm, now, around));
        let fallen: BTreeSet<NodeName> = self.live.difference(&live).cloned().collect();
        self.live = live;
        let is_on_them = |assignment: &Assignment| assignment.node.as_ref().is_some_and(|node| fallen.contains(node));
        let silent: Vec<Target> =
            self.assignments.iter().filter(|(_, on)| is_on_them(on)).map(|(target, _)| target.clone()).collect();
        silent.iter().for_each(|target| self.step(target, ObserverEvent::NodeSilent, now, around));
        let others_suffice = others_suffice(&self.me, &state.nodes, &heard, self.most_observers);
        let (me, own, assignments, runs_late) = (&self.me, &self.own, &self.assignments, self.runs_late);
        let findings = OwnFindings { me, own, assignments, heard: &heard, runs_late, others_suffice };
        self.has_found |= self.vote.step(&findings, now);
    }

    /// Its results as published to other members.
    pub fn told(&self) -> Observations {
        self.vote.told(&self.own).collect()
    }

    fn take_observers(&mut self, witnesses: &Witnesses, mut observers: TargetObservers, now: BothClocks) {
        let unable = witnesses.unable.iter().filter(|(_, unable)| unable.contains(&self.me)).map(|(target, _)| target);
        let tried: Vec<&Target> =
            unable.filter(|target| tries_on(&self.state, witnesses, &observers, target, &self.me)).collect();
        for target in tried {
            if let Some(chosen) = observers.get_mut(target) {
                chosen.names.insert(self.me.clone());
            }
        }
        self.assignments = assignments(&self.me, &self.state, &observers);
        let assigned = &self.assignments;
        self.watched.retain(|target, watched| {
            assigned.get(target).is_some_and(|new| new.fingerprint == watched.observer.assignment().fingerprint)
        });
        self.own.retain(|target, _| self.watched.contains_key(target));
        self.has_found = true;
        for (target, assignment) in &self.assignments {
            match self.watched.get_mut(target) {
                Some(watched) if watched.observer.assignment() == assignment => {}
                Some(watched) => watched.observer.reassign(assignment.clone(), now),
                None => {
                    let observer = Observer::new(assignment.clone(), now);
                    self.watched.insert(target.clone(), Watched { first: self.probes_begun + 1, observer, spared: 0 });
                }
            }
        }
    }

    /// Starts the probes that are due.
    pub fn probe(&mut self, now: BothClocks, around: &mut Surroundings) {
        let deadlines = self.watched.iter().filter_map(|(target, watched)| Some((watched.observer.deadline()?, target)));
        let due: Vec<(BootInstant, Target)> =
            deadlines.filter(|(at, _)| *at <= now.boot).map(|(at, target)| (at, target.clone())).collect();
        let Some(first) = due.iter().map(|(at, _)| *at).min() else { return };
        let runs_late = self.lateness.started(now.boot - first, now.boot);
        self.is_stale |= runs_late != self.runs_late;
        self.runs_late = runs_late;
        due.iter().for_each(|(_, target)| self.step(target, ObserverEvent::Due, now, around));
    }

    /// Processes finished probes.
    pub fn take_answers(&mut self, now: BothClocks, around: &mut Surroundings) {
        let ended: Vec<Probe> = self.probes.extract_if(.., |probe| probe.ends <= around.now).collect();
        for Probe { target, number, until, mut result, .. } in ended {
            if self.watched.get(&target).is_none_or(|watched| watched.first > number) {
                continue;
            }
            if around.now > until + GRACE {
                result = failed("timeout", result.took);
            }
            self.step(&target, ObserverEvent::Answered(result), now, around);
        }
    }

    fn step(&mut self, target: &Target, event: ObserverEvent, now: BothClocks, around: &mut Surroundings) {
        let Some(watched) = self.watched.get_mut(target) else { return };
        for effect in watched.observer.step(event, now) {
            match effect {
                ObserverEffect::Publish(observation) => {
                    self.own.insert(target.clone(), observation);
                    (self.has_found, self.is_stale) = (true, true);
                }
                ObserverEffect::Probe { patience, replaces } => {
                    self.probes_begun += 1;
                    if replaces {
                        watched.first = self.probes_begun;
                    }
                    let reads_file = matches!(watched.observer.assignment().check.kind, CheckKind::File { .. });
                    let result = if reads_file && self.lacks_files {
                        ProbeResult { grade: Grade::Unable, ..failed("there is no such file", Duration::from_millis(1)) }
                    } else {
                        watched.ask(patience, replaces, self.is_blind, around)
                    };
                    let until = around.now + millis(patience);
                    let ends = around.now + millis(result.took);
                    self.probes.push(Probe { target: target.clone(), number: self.probes_begun, ends, until, result });
                }
            }
        }
    }
}

impl Watched {
    /// The result of a probe that starts now.
    fn ask(&mut self, patience: Duration, replaces: bool, is_blind: bool, around: &mut Surroundings) -> ProbeResult {
        let Assignment { address, check, .. } = &**self.observer.assignment();
        let server = &around.servers[address];
        let mut answers = server.is_up && !is_blind;
        // After a server's agent dies, one failure suffices by design, so a lost packet could eject
        // the server.
        if answers && !replaces {
            answers = self.spared > 0 || !around.dice.chance(LOST);
            self.spared = if answers { self.spared.saturating_sub(1) } else { SPARED };
        }
        if answers {
            let weight = check.kind.tells_weight().then_some(Weight(server.weight));
            let what = weight.map_or("connected".to_owned(), |weight| format!("weight {}", weight.0));
            let took = Duration::from_millis(around.dice.between(1, ANSWER));
            ProbeResult { grade: Grade::Passed, what: what.into(), weight, took }
        } else if around.dice.chance(500) {
            failed("refused", Duration::from_millis(1))
        } else {
            failed("timeout", patience)
        }
    }
}

fn failed(what: &str, took: Duration) -> ProbeResult {
    ProbeResult { grade: Grade::Failed, what: what.into(), weight: None, took }
}

fn millis(duration: Duration) -> Millis {
    u64::try_from(duration.as_millis()).unwrap_or(Millis::MAX)
}
