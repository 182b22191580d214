//! The leader's verdict task on top of a simulated Raft. Disabled rules take effect here.

use super::{
    Cluster, Millis, gossip::GossipView, leadership::Leadership, liar::Behaviour, member::Member,
    pools::all_in_place,
};
use lvs_dataplane::reconcile::short_pools;
use lvs_model::{
    NodeName,
    shared::Shared,
    state::{Command, Target, VerdictChange},
    verdict::{
        Ballot, ChosenObservers, DynamicWeights, HealthState, ObserverPool, ObserverReports,
        TargetObservers, ballots, dynamic_weights, fingerprint_or_zero, observers_of_targets,
        verdict_changes,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The window of changes that damping considers.
const DAMPING_WINDOW: Millis = 60_000;

/// Liars are never elected: Raft tolerates crashes, not Byzantine faults.
fn can_lead(member: &Member) -> bool {
    member.is_up() && !matches!(member.behaviour, Behaviour::Lies(_))
}

impl Cluster {
    /// Runs the leader for one step, or elects one.
    pub(super) fn lead(&mut self) {
        let now = self.env.now;
        let lacks_majority = || self.crashes_only && self.able_voters().len() * 2 <= self.voters();
        if self
            .leadership
            .leader
            .is_some_and(|leader| !can_lead(&self.members[leader]) || lacks_majority())
        {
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
        let Some(agent) =
            self.members[leader].agent.as_ref().filter(|agent| agent.stalled_until <= now)
        else {
            return;
        };
        let seen =
            (agent.gossip_changes, agent.gossip.live(now), self.state.revision, self.stats.changes);
        let is_due = self.leadership.recheck_at.is_some_and(|at| at <= clock);
        if !is_due && self.leadership.last_inputs.as_ref() == Some(&seen) {
            return;
        }
        self.leadership.last_inputs = Some(seen);
        let gossip = agent.gossip.clone();
        self.leadership.lost.update(
            &self.state,
            &gossip.reports(now),
            self.rules.lost_observers,
            clock,
        );
        self.record_observers(&gossip);
        let due = self.decide(&self.falsified(gossip));
        due.iter().for_each(|change| self.check_decision(change));
        self.members[leader].record_verdicts(&self.state, now);
        let Some(agent) = self.members[leader].agent.as_mut() else { return };
        let short = short_pools(
            &self.state,
            &due,
            &agent.damping,
            all_in_place(&self.state),
            &DynamicWeights::default(),
        );
        for change in due
            .iter()
            .filter(|change| agent.damping.delays(change) && short.contains(&change.target.service))
        {
            self.history.forget(&change.target);
        }
        let (admitted, again) = if self.rules.damping {
            agent.damping.admit(due, &self.state.verdicts, &short, clock)
        } else {
            (due, None)
        };
        self.leadership.recheck_at = again.into_iter().chain(self.leadership.lost.deadline()).min();
        if !admitted.is_empty() {
            self.leadership.proposed = Some((now + self.env.rng.between(5, 60), admitted));
        }
    }

    /// Ends the leadership. A pending proposal may still commit.
    pub(super) fn depose(&mut self) {
        self.leadership.leader = None;
        self.leadership.since = self.env.now + self.env.rng.between(300, 1_500);
        if let Some((_, changes)) =
            self.leadership.proposed.take().filter(|_| self.env.rng.chance(500))
        {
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
        let now = self.env.now;
        let able = self.able_voters();
        if now < self.leadership.since || able.len() * 2 <= self.voters() {
            return;
        }
        let Some(leader) = self.env.rng.pick(&able) else { return };
        self.leadership = Leadership { leader: Some(leader), ..Leadership::new(now) };
        // A leader that started within the last minute does not know about earlier changes.
        if now - self.members[leader].up_since < DAMPING_WINDOW {
            self.history.forget_all();
        }
    }

    /// Records each target's observers, from the unfalsified reports.
    fn record_observers(&mut self, gossip: &GossipView) {
        let (now, reports) = (self.env.now, gossip.reports(self.env.now));
        let witnesses = ObserverPool::from_reports(&self.state, &reports);
        let known = self.leadership.known.get(&self.state, &witnesses);
        let chosen = known.unwrap_or_else(|| {
            let observers = observers_of_targets(&self.state, &witnesses);
            self.leadership.known.put(&self.state, &witnesses, observers)
        });
        let counted = |target: &Target| -> BTreeMap<NodeName, Millis> {
            let ballots =
                ballots(&self.state, &reports, &chosen, target).into_iter().filter(Ballot::counts);
            let observers: Vec<NodeName> = ballots
                .map(|ballot| ballot.observer)
                .filter(|name| !self.leadership.lost.names().contains(name))
                .collect();
            let former = self.leadership.observers.get(target);
            // With fewer observers, the honest ones may only now form a majority.
            let fewer = former.filter(|former| observers.len() < former.len());
            let earliest =
                fewer.map_or(0, |former| self.honest_majority_since(target, former).unwrap_or(now));
            let known = |observer: &NodeName| former?.get(observer).copied();
            let since: Vec<Millis> = observers
                .iter()
                .map(|observer| known(observer).map_or(now, |at| at.max(earliest)))
                .collect();
            observers.into_iter().zip(since).collect()
        };
        let counted = chosen.keys().map(|target| (target.clone(), counted(target))).collect();
        self.leadership.observers = counted;
    }

    /// Falsifies the leader's input to undo the disabled rules.
    fn falsified(&self, mut gossip: GossipView) -> GossipView {
        let fingerprint_of = |target: &Target| {
            let service = self.state.rules.services.get(&target.service)?;
            Some(fingerprint_or_zero(service, service.servers.get(&target.server)?))
        };
        let is_unmodified = self.rules.fingerprint && self.rules.suspicion && self.rules.able_only;
        gossip.uses_full_records = !is_unmodified;
        for message in gossip.all_mut() {
            if !self.rules.silence {
                message.received_at = Millis::MAX;
            }
            if is_unmodified {
                continue;
            }
            for (target, observation) in &mut Arc::make_mut(&mut message.report).all {
                if !self.rules.fingerprint {
                    observation.fingerprint =
                        fingerprint_of(target).unwrap_or(observation.fingerprint);
                }
                if !self.rules.suspicion && observation.state == HealthState::Suspect {
                    observation.state = HealthState::Down;
                }
                if !self.rules.able_only && observation.state == HealthState::Unable {
                    observation.state = HealthState::Late;
                }
            }
        }
        gossip
    }

    fn observers(&self, reports: &ObserverReports<'_>) -> TargetObservers {
        let witnesses = ObserverPool::from_reports(&self.state, reports);
        let known = self.leadership.known.get(&self.state, &witnesses);
        known.map_or_else(
            || observers_of_targets(&self.state, &witnesses),
            |known| TargetObservers::clone(&known),
        )
    }

    /// The verdicts on which a majority of the observers disagrees with the state.
    fn decide(&self, gossip: &GossipView) -> Vec<VerdictChange> {
        let reports = gossip.reports(self.env.now);
        let observers = self.observers(&reports);
        if self.rules.majority {
            return verdict_changes(
                &self.state,
                &reports,
                &observers,
                self.leadership.lost.names(),
            );
        }
        let mut changes = BTreeMap::new();
        for node in self.state.nodes.keys() {
            for change in
                verdict_changes(&self.state, &reports, &alone(node, &observers), &BTreeSet::new())
            {
                changes.entry(change.target.clone()).or_insert(change);
            }
        }
        changes.into_values().collect()
    }

    /// The weights that a director would compute from the leader's gossip view.
    pub(super) fn weights(&self, gossip: &GossipView) -> DynamicWeights {
        let reports = gossip.reports(self.env.now);
        let mut observers = self.observers(&reports);
        if !self.rules.observers_only {
            observers
                .values_mut()
                .for_each(|chosen| chosen.names.extend(self.state.nodes.keys().cloned()));
        }
        if !self.rules.median {
            for (target, chosen) in &mut observers {
                let finds_up = |observer: &&NodeName| {
                    let report = reports.get(*observer).filter(|report| report.live);
                    let observation = report.and_then(|report| report.observations.get(target));
                    observation.is_some_and(|observation| observation.state == HealthState::Up)
                };
                let one: BTreeSet<NodeName> =
                    chosen.names.iter().find(finds_up).cloned().into_iter().collect();
                chosen.names = one.into();
            }
        }
        dynamic_weights(&self.state, &reports, &observers)
    }

    fn commit(&mut self, changes: Vec<VerdictChange>) {
        let (now, state) = (self.env.now, Arc::make_mut(&mut self.state));
        for VerdictChange { target, to, .. } in &changes {
            if state.verdicts.get(target).is_some_and(|(verdict, _)| verdict != to) {
                self.history.record_change(target, now);
            }
        }
        self.stats.changes += changes.len() as u64;
        state.apply(&Command::Verdicts(changes)).expect("verdicts are never refused");
        self.members.iter_mut().for_each(|member| member.record_verdicts(&self.state, now));
        self.check_changes();
    }
}

/// Makes `node` the only observer of everything that it observes.
fn alone(node: &NodeName, observers: &TargetObservers) -> TargetObservers {
    let its = observers.iter().filter(|(_, chosen)| chosen.names.contains(node));
    let names = Shared::from(BTreeSet::from([node.clone()]));
    its.map(|(target, chosen)| {
        (target.clone(), ChosenObservers { fingerprint: chosen.fingerprint, names: names.clone() })
    })
    .collect()
}
