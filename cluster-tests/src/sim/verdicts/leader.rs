//! The leader's verdict task on top of a simulated Raft. Disabled rules take effect here.

use super::{Cluster, Millis, gossip::Words, liar::Conduct, member::Member, pools::all_in_place};
use lvs_model::{shared::Shared, NodeName, state::{Command, Target, VerdictChange}, verdict::{Ballot, ChosenObservers, Finding, KnownObservers, LostObservers, ObserverReports, TargetObservers, ToldWeights, Witnesses, asked_if_checked, ballots, observers_of_targets, told_weights, verdict_changes}};
use lvs_base::clock::BootInstant;
use lvs_dataplane::reconcile::short_pools;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The window of changes that damping considers.
const MEMORY: Millis = 60_000;

/// The current leader and its state.
pub(super) struct Leadership {
    /// The leader's index.
    pub leader: Option<usize>,
    /// When it was elected, or the earliest time of the next election.
    pub since: Millis,
    /// Each target's observers and since when, excluding those that cannot run the check.
    pub observers: BTreeMap<Target, BTreeMap<NodeName, Millis>>,
    known: KnownObservers,
    lost: LostObservers,
    /// The pending proposal and its commit time.
    proposed: Option<(Millis, Vec<VerdictChange>)>,
    /// The inputs at the last evaluation: gossip changes, live members, revision and verdict
    /// changes.
    seen: Option<(u64, BTreeSet<NodeName>, u64, u64)>,
    /// When a held-back change is due.
    again: Option<BootInstant>,
}

impl Leadership {
    pub fn new(now: Millis) -> Self {
        Self {
            leader: None,
            since: now,
            observers: BTreeMap::new(),
            known: KnownObservers::default(),
            lost: LostObservers::default(),
            proposed: None,
            seen: None,
            again: None,
        }
    }
}

/// Liars are never elected: Raft tolerates crashes, not Byzantine faults.
fn can_lead(member: &Member) -> bool {
    member.is_there() && !matches!(member.conduct, Conduct::Lies(_))
}

impl Cluster {
    /// Runs the leader for one step, or elects one.
    pub(super) fn lead(&mut self) {
        let now = self.around.now;
        let lacks_majority = || self.crashes_only && self.able_voters().len() * 2 <= self.voters();
        if self.leadership.leader.is_some_and(|leader| !can_lead(&self.members[leader]) || lacks_majority()) {
            self.depose();
        }
        let Some(leader) = self.leadership.leader else { return self.elect() };
        if let Some((at, changes)) = self.leadership.proposed.take() {
            if at <= now {
                self.commit(changes);
            } else {
                self.leadership.proposed = Some((at, changes));
            }
            return;
        }
        let clock = self.members[leader].clocks(now).boot;
        let Some(agent) = self.members[leader].agent.as_ref().filter(|agent| agent.wakes <= now) else { return };
        let seen = (agent.news, agent.words.live(now), self.state.revision, self.findings.changes);
        let is_due = self.leadership.again.is_some_and(|at| at <= clock);
        if !is_due && self.leadership.seen.as_ref() == Some(&seen) {
            return;
        }
        self.leadership.seen = Some(seen);
        let words = agent.words.clone();
        self.leadership.lost.update(&self.state, &words.reports(now), self.rules.lost_observers, clock);
        self.note_observers(&words);
        let due = self.decide(&self.falsified(words));
        due.iter().for_each(|change| self.prove(change));
        self.members[leader].note_verdicts(&self.state, now);
        let Some(agent) = self.members[leader].agent.as_mut() else { return };
        let short = short_pools(&self.state, &due, &agent.damping, all_in_place(&self.state), &ToldWeights::default());
        for change in due.iter().filter(|change| agent.damping.delays(change) && short.contains(&change.target.service)) {
            self.history.forget(&change.target);
        }
        let (admitted, again) =
            if self.rules.damping { agent.damping.admit(due, &self.state.verdicts, &short, clock) } else { (due, None) };
        self.leadership.again = again.into_iter().chain(self.leadership.lost.deadline()).min();
        if !admitted.is_empty() {
            self.leadership.proposed = Some((now + self.around.dice.between(5, 60), admitted));
        }
    }

    /// Ends the leadership. A pending proposal may still commit.
    pub(super) fn depose(&mut self) {
        self.leadership.leader = None;
        self.leadership.since = self.around.now + self.around.dice.between(300, 1_500);
        if let Some((_, changes)) = self.leadership.proposed.take().filter(|_| self.around.dice.chance(500)) {
            self.commit(changes);
        }
    }

    /// In a two-member cluster only the first votes.
    fn voters(&self) -> usize {
        if self.members.len() == 2 { 1 } else { self.members.len() }
    }

    fn able_voters(&self) -> Vec<usize> {
        (0..self.voters()).filter(|member| can_lead(&self.members[*member])).collect()
    }

    fn elect(&mut self) {
        let now = self.around.now;
        let able = self.able_voters();
        if now < self.leadership.since || able.len() * 2 <= self.voters() {
            return;
        }
        let Some(leader) = self.around.dice.pick(&able) else { return };
        self.leadership = Leadership { leader: Some(leader), ..Leadership::new(now) };
        // A leader that started within the last minute does not know about earlier changes.
        if now - self.members[leader].there_since < MEMORY {
            self.history.forget_all();
        }
    }

    /// Records each target's observers, from the unfalsified reports.
    fn note_observers(&mut self, words: &Words) {
        let (now, heard) = (self.around.now, words.reports(self.around.now));
        let witnesses = Witnesses::heard(&self.state, &heard);
        let known = self.leadership.known.get(&self.state, &witnesses);
        let chosen = known.unwrap_or_else(|| {
            let observers = observers_of_targets(&self.state, &witnesses);
            self.leadership.known.put(&self.state, &witnesses, observers)
        });
        let counted = |target: &Target| -> BTreeMap<NodeName, Millis> {
            let ballots = ballots(&self.state, &heard, &chosen, target).into_iter().filter(Ballot::counts);
            let observers: Vec<NodeName> =
                ballots.map(|ballot| ballot.observer).filter(|name| !self.leadership.lost.names().contains(name)).collect();
            let former = self.leadership.observers.get(target);
            // With fewer observers, the honest ones may only now form a majority.
            let fewer = former.filter(|former| observers.len() < former.len());
            let earliest = fewer.map_or(0, |former| self.honest_majority_since(target, former).unwrap_or(now));
            let known = |observer: &NodeName| former?.get(observer).copied();
            let since: Vec<Millis> =
                observers.iter().map(|observer| known(observer).map_or(now, |at| at.max(earliest))).collect();
            observers.into_iter().zip(since).collect()
        };
        let counted = chosen.keys().map(|target| (target.clone(), counted(target))).collect();
        self.leadership.observers = counted;
    }

    /// Falsifies the leader's input to undo the disabled rules.
    fn falsified(&self, mut words: Words) -> Words {
        let asked = |target: &Target| {
            let service = self.state.rules.services.get(&target.service)?;
            Some(asked_if_checked(service, service.servers.get(&target.server)?))
        };
        let is_as_said = self.rules.fingerprint && self.rules.suspicion && self.rules.able_only;
        words.is_spelt_out = !is_as_said;
        for word in words.all_mut() {
            if !self.rules.silence {
                word.heard = Millis::MAX;
            }
            if is_as_said {
                continue;
            }
            for (target, said) in &mut Arc::make_mut(&mut word.said).all {
                if !self.rules.fingerprint {
                    said.fingerprint = asked(target).unwrap_or(said.fingerprint);
                }
                if !self.rules.suspicion && said.seen == Finding::Suspect {
                    said.seen = Finding::Down;
                }
                if !self.rules.able_only && said.seen == Finding::Unable {
                    said.seen = Finding::Late;
                }
            }
        }
        words
    }

    fn observers(&self, heard: &ObserverReports<'_>) -> TargetObservers {
        let witnesses = Witnesses::heard(&self.state, heard);
        let known = self.leadership.known.get(&self.state, &witnesses);
        known.map_or_else(|| observers_of_targets(&self.state, &witnesses), |known| TargetObservers::clone(&known))
    }

    /// The verdicts on which a majority of the observers disagrees with the state.
    fn decide(&self, words: &Words) -> Vec<VerdictChange> {
        let heard = words.reports(self.around.now);
        let observers = self.observers(&heard);
        if self.rules.majority {
            return verdict_changes(&self.state, &heard, &observers, self.leadership.lost.names());
        }
        let mut changes = BTreeMap::new();
        for node in self.state.nodes.keys() {
            for change in verdict_changes(&self.state, &heard, &alone(node, &observers), &BTreeSet::new()) {
                changes.entry(change.target.clone()).or_insert(change);
            }
        }
        changes.into_values().collect()
    }

    /// The weights that a director would compute from the leader's gossip view.
    pub(super) fn weights(&self, words: &Words) -> ToldWeights {
        let heard = words.reports(self.around.now);
        let mut observers = self.observers(&heard);
        if !self.rules.observers_only {
            observers.values_mut().for_each(|chosen| chosen.names.extend(self.state.nodes.keys().cloned()));
        }
        if !self.rules.middle {
            for (target, chosen) in &mut observers {
                let finds_up = |observer: &&NodeName| {
                    let report = heard.get(*observer).filter(|report| report.live);
                    let said = report.and_then(|report| report.observations.get(target));
                    said.is_some_and(|said| said.seen == Finding::Up)
                };
                let one: BTreeSet<NodeName> = chosen.names.iter().find(finds_up).cloned().into_iter().collect();
                chosen.names = one.into();
            }
        }
        told_weights(&self.state, &heard, &observers)
    }

    fn commit(&mut self, changes: Vec<VerdictChange>) {
        let (now, state) = (self.around.now, Arc::make_mut(&mut self.state));
        for VerdictChange { target, to, .. } in &changes {
            if state.verdicts.get(target).is_some_and(|(verdict, _)| verdict != to) {
                self.history.changes(target, now);
            }
        }
        self.findings.changes += changes.len() as u64;
        state.apply(&Command::Verdicts(changes)).expect("verdicts are never refused");
        self.members.iter_mut().for_each(|member| member.note_verdicts(&self.state, now));
        self.check_changes();
    }
}

/// Makes `node` the only observer of everything that it observes.
fn alone(node: &NodeName, observers: &TargetObservers) -> TargetObservers {
    let its = observers.iter().filter(|(_, chosen)| chosen.names.contains(node));
    let names = Shared::from(BTreeSet::from([node.clone()]));
    its.map(|(target, chosen)| (target.clone(), ChosenObservers { asked: chosen.asked, names: names.clone() })).collect()
}
