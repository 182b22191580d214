//! Tracks this director's fitness for each VIP group. Fitness falls once a fault is confirmed, and
//! rises after the fault has been absent for a while.

use lvs_base::{rest::rest, clock::BootInstant};
use lvs_model::{Fitness, LessFit, LessFitGroups, ServiceName, TimingProfile, VipName, state::ClusterState};
use lvs_dataplane::reconcile::LostPool;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Fitness rises only after this long without a worse result, so that a flapping fault does not
/// move VIPs back and forth. A new worker also waits this long before reporting full fitness,
/// because its predecessor may have known of a fault.
pub const STEADY: Duration = Duration::from_secs(5);
/// Time from one observer's first failed probe to the others' first, excluding gossip latency.
const ALARM: Duration = Duration::from_millis(100);
/// Debounce intervals on that round trip: health, gossip and fan-out, in each direction.
const RESTS: u32 = 6;

/// The current evidence against this director.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    pub state: &'a ClusterState,
    /// The pools in which most servers are unreachable from this director only.
    pub lost: &'a BTreeMap<ServiceName, LostPool>,
    /// The pools in which this director finds most servers down, regardless of other observers.
    pub down: &'a BTreeSet<ServiceName>,
    /// Other penalties, each with the fitness that it leaves.
    pub against: &'a [(VipName, Fitness, String)],
    /// True if another node is reachable.
    pub hears_others: bool,
}

/// Applies hysteresis to this director's fitness.
#[derive(Clone, Debug)]
pub struct OwnFitness {
    settle: Duration,
    /// Extra settling time, which grows with the number of servers.
    rests: Duration,
    started: BootInstant,
    pools: BTreeMap<ServiceName, Loss>,
    /// Since when most servers of each pool have been found down.
    down_since: BTreeMap<ServiceName, BootInstant>,
    /// Since when another node has been reachable.
    heard_since: Option<BootInstant>,
    groups: BTreeMap<VipName, Group>,
    /// True once the fitness may be reported.
    is_known: bool,
}

/// A pool that is mostly unreachable, or recently was.
#[derive(Clone, Copy, Debug)]
struct Loss {
    /// The most recent counts.
    pool: LostPool,
    since: BootInstant,
    /// Extra delay when servers recover from a real outage: the last observer notices up to one
    /// check interval after the first. The same applies if this node probed before its network was
    /// up.
    comes_back: Duration,
    /// True once other observers would have noticed too, had the servers really failed.
    is_settled: bool,
    ended: Option<BootInstant>,
}

/// A group for which this director is degraded.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Group {
    told: LessFit,
    rising: Option<Rise>,
}

/// A period in which the actual fitness has been above the reported one.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Rise {
    since: BootInstant,
    /// The worst result in this period; `None` for full fitness.
    worst: Option<LessFit>,
}

impl OwnFitness {
    pub fn new(timing: TimingProfile, now: BootInstant) -> Self {
        // A failed probe is gossiped to another observer, which probes and gossips its result back.
        let settle = timing.gossip_interval() * 2 + ALARM;
        Self {
            settle,
            rests: Duration::ZERO,
            started: now,
            pools: BTreeMap::new(),
            down_since: BTreeMap::new(),
            heard_since: None,
            groups: BTreeMap::new(),
            is_known: false,
        }
    }

    /// Updates the fitness from the evidence at `now`.
    pub fn step(&mut self, evidence: &Evidence<'_>, now: BootInstant) {
        self.rests = rest(evidence.state.verdicts.len()) * RESTS;
        self.follow_pools(evidence, now);
        let found = self.found(evidence);
        self.groups.retain(|vip, _| evidence.state.rules.vips.contains_key(vip));
        let vips: BTreeSet<VipName> = self.groups.keys().chain(found.keys()).cloned().collect();
        for vip in vips {
            self.follow_group(&vip, found.get(&vip), now);
        }
        self.is_known |= !self.groups.is_empty() || now >= self.started + STEADY;
    }

    /// The groups for which this director is degraded; `None` until that is known.
    pub fn less_fit(&self) -> Option<LessFitGroups> {
        self.is_known.then(|| self.groups.iter().map(|(vip, group)| (vip.clone(), group.told.clone())).collect())
    }

    /// The pools that are mostly unreachable from this director only, or recently were.
    pub fn lost(&self) -> impl Iterator<Item = (&ServiceName, LostPool)> {
        self.pools.iter().map(|(service, loss)| (service, loss.pool))
    }

    /// The time at which [`OwnFitness::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        let pools = self.pools.values().filter_map(|loss| match loss.ended {
            Some(ended) => Some(ended + STEADY),
            None if loss.is_settled => None,
            None => Some(loss.since + self.settle + self.rests + loss.comes_back),
        });
        let groups = self.groups.values().filter_map(|group| Some(group.rising.as_ref()?.since + STEADY));
        let start = (!self.is_known).then(|| self.started + STEADY);
        pools.chain(groups).chain(start).min()
    }

    fn follow_pools(&mut self, evidence: &Evidence<'_>, now: BootInstant) {
        self.heard_since = evidence.hears_others.then(|| self.heard_since.unwrap_or(now));
        self.down_since.retain(|service, _| evidence.down.contains(service));
        for service in evidence.down {
            self.down_since.entry(service.clone()).or_insert(now);
        }
        for (service, pool) in evidence.lost {
            let was_alone = |since: BootInstant| self.heard_since.is_some_and(|heard| since < heard);
            let was_down = self.down_since.get(service).is_some_and(|since| *since + self.settle < now || was_alone(*since));
            let interval =
                || evidence.state.rules.services.get(service)?.all_checks().map(|check| check.interval.max(check.timeout)).max();
            let comes_back = was_down.then(interval).flatten().unwrap_or_default();
            let fresh = Loss { pool: *pool, since: now, comes_back, is_settled: false, ended: None };
            let loss = self.pools.entry(service.clone()).or_insert(fresh);
            loss.is_settled |= now >= loss.since + self.settle + self.rests + loss.comes_back;
            (loss.pool, loss.ended) = (*pool, None);
        }
        for (service, loss) in &mut self.pools {
            if !evidence.lost.contains_key(service) {
                loss.ended.get_or_insert(now);
            }
        }
        self.pools.retain(|_, loss| loss.ended.is_none_or(|ended| loss.is_settled && now < ended + STEADY));
    }

    /// The current penalties per group. The worst sets the fitness; all reasons are listed, worst
    /// first.
    fn found(&self, evidence: &Evidence<'_>) -> LessFitGroups {
        let settled = evidence.lost.iter().filter(|(service, _)| self.pools.get(service).is_some_and(|loss| loss.is_settled));
        let of_pools = settled.filter_map(|(name, LostPool { reached, servers })| {
            let vip = &evidence.state.rules.services.get(name)?.vip;
            let word = if *servers == 1 { "server" } else { "servers" };
            Some((vip.clone(), Fitness::share(*reached, *servers), format!("reaches {reached} of {servers} {word} of {name}")))
        });
        let mut all: Vec<(VipName, Fitness, String)> = of_pools.chain(evidence.against.iter().cloned()).collect();
        all.retain(|(vip, fitness, _)| *fitness < Fitness::WELL && evidence.state.rules.vips.contains_key(vip));
        all.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
        let mut found = LessFitGroups::new();
        for (vip, fitness, why) in all {
            found.entry(vip).and_modify(|less| less.why += &format!("; {why}")).or_insert(LessFit { fitness, why });
        }
        found
    }

    fn follow_group(&mut self, vip: &VipName, found: Option<&LessFit>, now: BootInstant) {
        let fitness = |less: Option<&LessFit>| less.map_or(Fitness::WELL, |less| less.fitness);
        let Some(group) = self.groups.get_mut(vip) else {
            self.groups.extend(found.map(|found| (vip.clone(), Group { told: found.clone(), rising: None })));
            return;
        };
        if let Some(found) = found.filter(|found| found.fitness <= group.told.fitness) {
            *group = Group { told: found.clone(), rising: None };
            return;
        }
        let rise = group.rising.get_or_insert_with(|| Rise { since: now, worst: found.cloned() });
        if fitness(found) <= fitness(rise.worst.as_ref()) {
            rise.worst = found.cloned();
        }
        if now < rise.since + STEADY {
            return;
        }
        match rise.worst.take() {
            Some(worst) => {
                // A further improvement must last a full period of its own.
                let rising = (fitness(found) > worst.fitness).then(|| Rise { since: now, worst: found.cloned() });
                *group = Group { told: worst, rising };
            }
            None => drop(self.groups.remove(vip)),
        }
    }
}

#[cfg(test)]
mod tests;
