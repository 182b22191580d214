//! Tracks this director's fitness for each VIP group. Fitness falls once a fault is confirmed, and
//! rises after the fault has been absent for a while. As with tracks, the holder falls last and
//! rises first.

use lvs_base::{clock::BootInstant, debounce::debounce_interval};
use lvs_model::{
    Check, Degraded, DegradedGroups, Fitness, Holding, Ownership, Penalties, Penalty, ServiceName,
    TimingProfile, VipName, state::ClusterState,
};
use lvs_reconcile::UnreachablePool;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A standby's fitness rises only after this long without a worse result, so that a flapping fault
/// does not move VIPs back and forth. A new worker also waits this long before reporting full
/// fitness, because its predecessor may have known of a fault.
pub const RISE_DELAY: Duration = Duration::from_secs(5);
/// Time from one observer's first failed probe to the others' first, excluding gossip latency.
const PEER_PROBE_DELAY: Duration = Duration::from_millis(100);
/// Debounce intervals on that round trip: health, gossip and dispatch, in each direction.
const DEBOUNCE_HOPS: u32 = 6;

/// The current evidence against this director.
#[derive(Clone, Copy, Debug)]
pub struct FitnessEvidence<'a> {
    pub state: &'a ClusterState,
    /// The pools in which most servers are unreachable from this director only.
    pub lost: &'a BTreeMap<ServiceName, UnreachablePool>,
    /// The pools in which this director finds most servers down, regardless of other observers.
    pub down: &'a BTreeSet<ServiceName>,
    /// The penalties other than those of pools.
    pub penalties: &'a [(VipName, Penalty)],
    /// True if another node is reachable.
    pub has_peers: bool,
    pub ownership: &'a Ownership,
}

impl FitnessEvidence<'_> {
    fn holds(&self, vip: &VipName) -> bool {
        self.ownership.get(vip).is_some_and(Holding::is_held)
    }
}

/// Applies hysteresis to this director's fitness. Each pool and each group has a state:
///
/// ```text
/// pool:   ok ── lost ──▶ suspect ── settling time ──▶ settled ── reached for 5 s ──▶ ok
/// group:  full ── penalty ──▶ degraded ── better ──▶ rising ── 5 s ──▶ worst value in that time
/// ```
///
/// Only a settled pool is a penalty. A suspect pool does not settle while its probes pass, and is
/// forgotten as soon as it is reached. A rising group that gets as bad again is degraded anew. A
/// held group skips `rising`.
#[derive(Clone, Debug)]
pub struct FitnessTracker {
    settle: Duration,
    /// Extra settling time, which grows with the number of servers.
    debounce: Duration,
    started: BootInstant,
    pools: BTreeMap<ServiceName, PoolLoss>,
    /// Since when most servers of each pool have been found down.
    down_since: BTreeMap<ServiceName, BootInstant>,
    /// Since when another node has been reachable.
    has_peers_since: Option<BootInstant>,
    groups: BTreeMap<VipName, DegradedGroup>,
    /// For the groups with a penalty that [`may_be_shared`]: the time from which it counts, or
    /// `None` once it does.
    deferred: BTreeMap<VipName, Option<BootInstant>>,
    /// True once the fitness may be reported.
    is_known: bool,
}

/// A pool that is mostly unreachable, or recently was.
#[derive(Clone, Copy, Debug)]
struct PoolLoss {
    /// The most recent counts.
    pool: UnreachablePool,
    since: BootInstant,
    /// Extra settling time: see [`settling_lag`].
    lag: Duration,
    /// True once other observers would have noticed too, had the servers really failed.
    is_settled: bool,
    ended: Option<BootInstant>,
    /// It was reached, and lost again before it was forgotten.
    has_relapsed: bool,
}

/// A group for which this director is degraded.
#[derive(Clone, PartialEq, Eq, Debug)]
struct DegradedGroup {
    reported: Degraded,
    rising: Option<Rise>,
}

/// A period in which the actual fitness has been above the reported one.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Rise {
    since: BootInstant,
    /// The worst result in this period; `None` for full fitness.
    worst: Option<Degraded>,
}

impl FitnessTracker {
    pub fn new(timing: TimingProfile, now: BootInstant) -> Self {
        // A failed probe is gossiped to another observer, which probes and gossips its result back.
        let settle = timing.gossip_interval() * 2 + PEER_PROBE_DELAY;
        Self {
            settle,
            debounce: Duration::ZERO,
            started: now,
            pools: BTreeMap::new(),
            down_since: BTreeMap::new(),
            has_peers_since: None,
            groups: BTreeMap::new(),
            deferred: BTreeMap::new(),
            is_known: false,
        }
    }

    /// Updates the fitness from the evidence at `now`.
    pub fn step(&mut self, evidence: &FitnessEvidence<'_>, now: BootInstant) {
        self.debounce = debounce_interval(evidence.state.verdicts.len()) * DEBOUNCE_HOPS;
        self.update_pools(evidence, now);
        self.update_deferred(evidence, now);
        let current = self.current(evidence);
        self.groups.retain(|vip, _| evidence.state.rules.vips.contains_key(vip));
        let vips: BTreeSet<VipName> = self.groups.keys().chain(current.keys()).cloned().collect();
        for vip in vips {
            // VRRP's FAULT ends with its cause, as in keepalived, and so does being a standby. A
            // track has its own `rise`, and a delay would prolong the outage when no director can
            // hold the group.
            let uses_vrrp = evidence.state.rules.vips.get(&vip).is_some_and(|of| of.vrrp.is_some());
            let ends_at_once = |DegradedGroup { reported, .. }: &DegradedGroup| {
                let is_standby = |penalty: &Penalty| matches!(penalty, Penalty::Standby(_));
                reported.fitness == Fitness::NONE
                    && (uses_vrrp || reported.penalties.iter().any(is_standby))
            };
            let rises_first = evidence.holds(&vip) && !self.has_flapping_path(&vip, evidence.state);
            if rises_first || self.groups.get(&vip).is_some_and(ends_at_once) {
                self.groups.remove(&vip);
            }
            self.update_group(&vip, current.get(&vip), now);
        }
        self.is_known |= !self.groups.is_empty() || now >= self.started + RISE_DELAY;
    }

    /// The groups for which this director is degraded; `None` until that is known.
    pub fn degraded(&self) -> Option<DegradedGroups> {
        self.is_known.then(|| {
            self.groups.iter().map(|(vip, group)| (vip.clone(), group.reported.clone())).collect()
        })
    }

    /// The pools that are mostly unreachable from this director only, or recently were.
    pub fn lost(&self) -> impl Iterator<Item = (&ServiceName, UnreachablePool)> {
        self.pools.iter().map(|(service, loss)| (service, loss.pool))
    }

    /// The time at which [`FitnessTracker::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        let pools = self.pools.values().filter_map(|loss| match loss.ended {
            Some(ended) => Some(ended + RISE_DELAY),
            None if loss.is_settled || loss.pool.is_recovering => None,
            None => Some(loss.since + self.settle + self.debounce + loss.lag),
        });
        let groups = self
            .groups
            .values()
            .filter_map(|group| Some(group.rising.as_ref()?.since + RISE_DELAY));
        let start = (!self.is_known).then(|| self.started + RISE_DELAY);
        pools.chain(groups).chain(start).chain(self.deferred.values().flatten().copied()).min()
    }

    /// Such a fault is this director's alone and has not ended. VRRP would never move the group if
    /// the priority kept returning.
    fn has_flapping_path(&self, vip: &VipName, state: &ClusterState) -> bool {
        let relapsed = self.pools.iter().filter(|(_, loss)| loss.has_relapsed);
        let mut services = relapsed.filter_map(|(name, _)| state.rules.services.get(name));
        services.any(|service| service.vip == *vip)
    }

    fn update_deferred(&mut self, evidence: &FitnessEvidence<'_>, now: BootInstant) {
        let before = std::mem::take(&mut self.deferred);
        for (vip, _) in evidence.penalties.iter().filter(|(_, penalty)| may_be_shared(penalty)) {
            let until = before.get(vip).copied().unwrap_or(Some(now + self.settle));
            let until = until.filter(|until| now < *until && evidence.holds(vip));
            self.deferred.insert(vip.clone(), until);
        }
    }

    fn update_pools(&mut self, evidence: &FitnessEvidence<'_>, now: BootInstant) {
        self.has_peers_since = evidence.has_peers.then(|| self.has_peers_since.unwrap_or(now));
        self.down_since.retain(|service, _| evidence.down.contains(service));
        for service in evidence.down {
            self.down_since.entry(service.clone()).or_insert(now);
        }
        for (service, pool) in evidence.lost {
            let was_alone = |since: BootInstant| {
                self.has_peers_since.is_some_and(|peers_since| since < peers_since)
            };
            let was_down = self
                .down_since
                .get(service)
                .is_some_and(|since| *since + self.settle < now || was_alone(*since));
            let loss = self.pools.entry(service.clone()).or_insert_with(|| {
                let lag = settling_lag(evidence.state, service, was_down);
                PoolLoss {
                    pool: *pool,
                    since: now,
                    lag,
                    is_settled: false,
                    ended: None,
                    has_relapsed: false,
                }
            });
            let is_due = now >= loss.since + self.settle + self.debounce + loss.lag;
            loss.is_settled |= is_due && !pool.is_recovering;
            loss.has_relapsed |= loss.ended.is_some();
            loss.pool = *pool;
            loss.ended = None;
        }
        for (service, loss) in &mut self.pools {
            if !evidence.lost.contains_key(service) {
                loss.ended.get_or_insert(now);
            }
        }
        self.pools.retain(|_, loss| {
            loss.ended.is_none_or(|ended| loss.is_settled && now < ended + RISE_DELAY)
        });
    }

    /// The current penalties per group. The worst sets the fitness; all reasons are listed, worst
    /// first.
    fn current(&self, evidence: &FitnessEvidence<'_>) -> DegradedGroups {
        let settled = evidence
            .lost
            .iter()
            .filter(|(service, _)| self.pools.get(service).is_some_and(|loss| loss.is_settled));
        let of_pools = settled.filter_map(|(name, &UnreachablePool { reached, servers, .. })| {
            let vip = evidence.state.rules.services.get(name)?.vip.clone();
            Some((vip, Penalty::Unreachable { service: name.clone(), reached, servers }))
        });
        let mut all: Penalties = of_pools.chain(evidence.penalties.iter().cloned()).collect();
        all.retain(|(vip, penalty)| {
            let is_deferred =
                may_be_shared(penalty) && self.deferred.get(vip).is_some_and(Option::is_some);
            !is_deferred
                && penalty.fitness() < Fitness::FULL
                && evidence.state.rules.vips.contains_key(vip)
        });
        all.sort_by_key(|(_, penalty)| penalty.fitness());
        let mut current = DegradedGroups::new();
        for (vip, penalty) in all {
            let first = Degraded { fitness: penalty.fitness(), penalties: Vec::new() };
            current.entry(vip).or_insert(first).penalties.push(penalty);
        }
        current
    }

    fn update_group(&mut self, vip: &VipName, current: Option<&Degraded>, now: BootInstant) {
        let fitness = |entry: Option<&Degraded>| entry.map_or(Fitness::FULL, |entry| entry.fitness);
        let Some(group) = self.groups.get_mut(vip) else {
            self.groups.extend(current.map(|current| {
                (vip.clone(), DegradedGroup { reported: current.clone(), rising: None })
            }));
            return;
        };
        if let Some(current) = current.filter(|current| current.fitness <= group.reported.fitness) {
            *group = DegradedGroup { reported: current.clone(), rising: None };
            return;
        }
        let rise = group.rising.get_or_insert_with(|| Rise { since: now, worst: current.cloned() });
        if fitness(current) <= fitness(rise.worst.as_ref()) {
            rise.worst = current.cloned();
        }
        if now < rise.since + RISE_DELAY {
            return;
        }
        match rise.worst.take() {
            Some(worst) => {
                // A further improvement must last a full period of its own.
                let rising = (fitness(current) > worst.fitness)
                    .then(|| Rise { since: now, worst: current.cloned() });
                *group = DegradedGroup { reported: worst, rising };
            }
            None => drop(self.groups.remove(vip)),
        }
    }
}

/// True for the faults that one change can cause on all directors, and that each finds by itself at
/// about the same moment. The holder lets the others fall first.
const fn may_be_shared(penalty: &Penalty) -> bool {
    matches!(
        penalty,
        Penalty::Unprogrammed { .. } | Penalty::Interface { .. } | Penalty::NoDefaultRoute
    )
}

/// The extra time for which a pool must stay lost. A gap of this director's link loses every pool,
/// so a group that waits for a silent holder also waits here, and then for the next probe.
fn settling_lag(state: &ClusterState, service: &ServiceName, was_down: bool) -> Duration {
    let Some(service) = state.rules.services.get(service) else { return Duration::ZERO };
    let wait = state.failover_wait(&service.vip);
    let lags = service.all_checks().map(|check| observer_lag(check, was_down || !wait.is_zero()));
    wait + lags.max().unwrap_or_default()
}

/// How long this director's result may differ from the others' without a fault of its path.
///
/// After a real outage, the last observer notices the recovery up to one interval after the first.
/// The same applies if this node probed before its network was up. When a server falls silent, the
/// others' probes must time out first, which a second probe of its own would have waited for.
fn observer_lag(check: &Check, was_down: bool) -> Duration {
    if was_down {
        check.interval.max(check.timeout)
    } else if check.fall == 1 {
        check.timeout
    } else {
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests;
