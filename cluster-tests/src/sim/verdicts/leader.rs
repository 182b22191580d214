//! The leader's verdict task on top of a simulated Raft. Disabled rules take effect here.

use super::{
    Cluster, Millis,
    gossip::GossipView,
    invariant::{check_changes, check_decision, honest_majority_since},
    leadership::Leadership,
    liar::Behaviour,
    member::Member,
    pools::all_in_place,
};
use lvs_model::{
    NodeName,
    shared::Shared,
    state::{Command, Target, VerdictChange},
    verdict::{
        Ballot, ChosenObservers, DynamicWeights, HealthState, ObserverPool, TargetObservers,
        ballots, fingerprint_or_zero, observers_of_targets, verdict_changes,
    },
};
use lvs_reconcile::short_pools;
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

/// Runs the leader for one step, or elects one.
pub(super) fn lead(cluster: &mut Cluster) {
    let now = cluster.env.now;
    let lacks_majority =
        || cluster.crashes_only && able_voters(cluster).len() * 2 <= voters(cluster);
    if cluster
        .leadership
        .leader
        .is_some_and(|leader| !can_lead(&cluster.members[leader]) || lacks_majority())
    {
        depose(cluster);
    }
    let Some(leader) = cluster.leadership.leader else { return elect(cluster) };
    if let Some((at, changes)) = cluster.leadership.proposed.take() {
        if at <= now {
            commit(cluster, changes);
        } else {
            cluster.leadership.proposed = Some((at, changes));
        }
        return;
    }
    let clock = cluster.members[leader].clocks(now).boot;
    let Some(agent) =
        cluster.members[leader].agent.as_ref().filter(|agent| agent.stalled_until <= now)
    else {
        return;
    };
    let seen = (
        agent.gossip_changes,
        agent.gossip.live(now),
        cluster.state.revision,
        cluster.stats.changes,
    );
    let is_due = cluster.leadership.recheck_at.is_some_and(|at| at <= clock);
    if !is_due && cluster.leadership.last_inputs.as_ref() == Some(&seen) {
        return;
    }
    cluster.leadership.last_inputs = Some(seen);
    let gossip = agent.gossip.clone();
    cluster.leadership.lost.update(
        &cluster.state,
        &gossip.reports(now),
        cluster.rules.lost_observers,
        clock,
    );
    record_observers(cluster, &gossip);
    let due = decide(cluster, &falsified(cluster, gossip));
    due.iter().for_each(|change| check_decision(cluster, change));
    cluster.members[leader].record_verdicts(&cluster.state, now);
    let Some(agent) = cluster.members[leader].agent.as_mut() else { return };
    let short = short_pools(
        &cluster.state,
        &due,
        &agent.damping,
        &all_in_place(&cluster.state),
        &DynamicWeights::default(),
    );
    for change in due
        .iter()
        .filter(|change| agent.damping.delays(change) && short.contains(&change.target.service))
    {
        cluster.history.forget(&change.target);
    }
    let (admitted, again) = if cluster.rules.damping {
        agent.damping.admit(due, &cluster.state.verdicts, &short, clock)
    } else {
        (due, None)
    };
    cluster.leadership.recheck_at =
        again.into_iter().chain(cluster.leadership.lost.deadline()).min();
    if !admitted.is_empty() {
        cluster.leadership.proposed = Some((now + cluster.env.rng.between(5, 60), admitted));
    }
}

/// Ends the leadership. A pending proposal may still commit.
pub(super) fn depose(cluster: &mut Cluster) {
    cluster.leadership.leader = None;
    cluster.leadership.since = cluster.env.now + cluster.env.rng.between(300, 1_500);
    if let Some((_, changes)) =
        cluster.leadership.proposed.take().filter(|_| cluster.env.rng.chance(500))
    {
        commit(cluster, changes);
    }
}

/// In a two-member cluster only the first votes.
fn voters(cluster: &Cluster) -> usize {
    if cluster.members.len() == 2 { 1 } else { cluster.members.len() }
}

fn able_voters(cluster: &Cluster) -> Vec<usize> {
    (0..voters(cluster)).filter(|member| can_lead(&cluster.members[*member])).collect()
}

fn elect(cluster: &mut Cluster) {
    let now = cluster.env.now;
    let able = able_voters(cluster);
    if now < cluster.leadership.since || able.len() * 2 <= voters(cluster) {
        return;
    }
    let Some(leader) = cluster.env.rng.pick(&able) else { return };
    cluster.leadership = Leadership { leader: Some(leader), ..Leadership::new(now) };
    // A leader that started within the last minute does not know about earlier changes.
    if now - cluster.members[leader].up_since < DAMPING_WINDOW {
        cluster.history.forget_all();
    }
}

/// Records each target's observers, from the unfalsified reports.
fn record_observers(cluster: &mut Cluster, gossip: &GossipView) {
    let now = cluster.env.now;
    let reports = gossip.reports(cluster.env.now);
    let witnesses = ObserverPool::from_reports(&cluster.state, &reports);
    let known = cluster.leadership.known.get(&cluster.state, &witnesses);
    let chosen = known.unwrap_or_else(|| {
        let observers = observers_of_targets(&cluster.state, &witnesses);
        cluster.leadership.known.put(&cluster.state, &witnesses, observers)
    });
    let counted = |target: &Target| -> BTreeMap<NodeName, Millis> {
        let ballots =
            ballots(&cluster.state, &reports, &chosen, target).into_iter().filter(Ballot::counts);
        let observers: Vec<NodeName> = ballots
            .map(|ballot| ballot.observer)
            .filter(|name| !cluster.leadership.lost.names().contains(name))
            .collect();
        let former = cluster.leadership.observers.get(target);
        // With fewer observers, the honest ones may only now form a majority.
        let fewer = former.filter(|former| observers.len() < former.len());
        let earliest =
            fewer.map_or(0, |former| honest_majority_since(cluster, target, former).unwrap_or(now));
        let known = |observer: &NodeName| former?.get(observer).copied();
        let since: Vec<Millis> = observers
            .iter()
            .map(|observer| known(observer).map_or(now, |at| at.max(earliest)))
            .collect();
        observers.into_iter().zip(since).collect()
    };
    let counted = chosen.keys().map(|target| (target.clone(), counted(target))).collect();
    cluster.leadership.observers = counted;
}

/// Falsifies the leader's input to undo the disabled rules.
fn falsified(cluster: &Cluster, mut gossip: GossipView) -> GossipView {
    let fingerprint_of = |target: &Target| {
        let service = cluster.state.rules.services.get(&target.service)?;
        Some(fingerprint_or_zero(service, service.servers.get(&target.server)?))
    };
    let is_unmodified =
        cluster.rules.fingerprint && cluster.rules.suspicion && cluster.rules.able_only;
    gossip.uses_full_records = !is_unmodified;
    for message in gossip.all_mut() {
        if !cluster.rules.silence {
            message.received_at = Millis::MAX;
        }
        if is_unmodified {
            continue;
        }
        for (target, observation) in &mut Arc::make_mut(&mut message.report).all {
            if !cluster.rules.fingerprint {
                observation.fingerprint = fingerprint_of(target).unwrap_or(observation.fingerprint);
            }
            if !cluster.rules.suspicion && observation.state == HealthState::Suspect {
                observation.state = HealthState::Down;
            }
            if !cluster.rules.able_only && observation.state == HealthState::Unable {
                observation.state = HealthState::Late;
            }
        }
    }
    gossip
}

/// The verdicts on which a majority of the observers disagrees with the state.
fn decide(cluster: &Cluster, gossip: &GossipView) -> Vec<VerdictChange> {
    let reports = gossip.reports(cluster.env.now);
    let observers = cluster.observers(&reports);
    if cluster.rules.majority {
        return verdict_changes(
            &cluster.state,
            &reports,
            &observers,
            cluster.leadership.lost.names(),
        );
    }
    let mut changes = BTreeMap::new();
    for node in cluster.state.nodes.keys() {
        for change in
            verdict_changes(&cluster.state, &reports, &alone(node, &observers), &BTreeSet::new())
        {
            changes.entry(change.target.clone()).or_insert(change);
        }
    }
    changes.into_values().collect()
}

fn commit(cluster: &mut Cluster, changes: Vec<VerdictChange>) {
    let now = cluster.env.now;
    let state = Arc::make_mut(&mut cluster.state);
    for VerdictChange { target, to, .. } in &changes {
        if state.verdicts.get(target).is_some_and(|(verdict, _)| verdict != to) {
            cluster.history.record_change(target, now);
        }
    }
    cluster.stats.changes += changes.len() as u64;
    state.apply(&Command::Verdicts(changes)).expect("verdicts are never refused");
    cluster.members.iter_mut().for_each(|member| member.record_verdicts(&cluster.state, now));
    check_changes(cluster);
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
