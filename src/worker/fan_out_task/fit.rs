//! Derives this director's fitness for its VIP groups from local and gossiped evidence, and sends
//! it to the guard.

use super::{FanOut, SentToGuard};
use crate::{
    director::{fitness::Evidence, sync_restarts::SyncRestarts},
    projections,
    replication::replica_task::Replica,
};
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::reconcile::{
    ReachInput, ReconcileReport, Unprogrammed, UnreachablePool, VipsReady, path_graces,
    pools_found_down, unreachable_pools,
};
use lvs_health::fitness_by_group;
use lvs_model::{
    DegradedGroups, Fitness, Holding, NodeName, ServiceName, VipName,
    state::{ClusterState, Target},
    verdict::{Observation, ObserverReports},
};
use lvs_vip::guard::{GuardGone, GuardHandle};
use std::collections::{BTreeMap, BTreeSet};

/// The inputs of the fitness: cluster state, gossip view, local check results, and VIP readiness.
type FitnessInputs<'a> = (
    &'a ClusterState,
    &'a ClusterView,
    &'a BTreeMap<Target, Observation>,
    &'a BTreeMap<NodeName, VipsReady>,
);

/// Fitness of a director that would break open connections. At half, it still takes over from a
/// director that reaches fewer than half of its servers.
const UNSYNCED: Fitness = Fitness(500);

impl FanOut {
    /// Returns the groups for which this director is degraded, once known, and the pools that it
    /// keeps whole.
    pub(super) fn update_fitness(
        &mut self,
        known: FitnessInputs<'_>,
        heard: &ObserverReports<'_>,
        report: &ReconcileReport,
        now: BootInstant,
    ) -> (Option<DegradedGroups>, BTreeSet<ServiceName>) {
        let (state, view, own, in_place) = known;
        let has_peers = view.others(&self.config.node).next().is_some();
        self.first_sync_round.step(report.sync_starts, now);
        if !state.is_director(&self.config.node) {
            // Step anyway, so that the timers advance.
            let nothing = Evidence {
                state,
                lost: &BTreeMap::new(),
                down: &BTreeSet::new(),
                penalties: &[],
                has_peers,
            };
            self.fitness.step(&nothing, now);
            self.path_grace.step(BTreeMap::new(), now);
            return Default::default();
        }
        let penalties = self.penalties(state, view, report);
        let me = &self.config.node;
        let reach = ReachInput { me, state, vips_ready: in_place, own, checker_reports: heard };
        let lost = unreachable_pools(&reach);
        self.path_grace.step(path_graces(&reach), now);
        let down = pools_found_down(state, own);
        self.fitness.step(
            &Evidence { state, lost: &lost, down: &down, penalties: &penalties, has_peers },
            now,
        );
        // Unless another director can do better, unreachable servers are taken out of rotation.
        let others_do_better = |service: &ServiceName, pool: UnreachablePool| {
            let fitness = Fitness::share(pool.reached, pool.servers);
            let vip = state.rules.services.get(service).map(|service| &service.vip);
            vip.is_some_and(|vip| projections::has_fitter_director(state, view, me, vip, fitness))
        };
        let kept = self.fitness.lost().filter(|(service, pool)| others_do_better(service, *pool));
        (self.fitness.degraded(), kept.map(|(service, _)| service.clone()).collect())
    }

    /// The reasons for reduced fitness other than unreachable servers.
    fn penalties(
        &mut self,
        state: &ClusterState,
        view: &ClusterView,
        report: &ReconcileReport,
    ) -> Vec<(VipName, Fitness, String)> {
        let of_kernel =
            report.unprogrammed.iter().map(|(vip, Unprogrammed { failed, services, why })| {
                let reason =
                    format!("{failed} of {services} IPVS services could not be programmed: {why}");
                (vip.clone(), Fitness::share(services.saturating_sub(*failed), *services), reason)
            });
        let findings = self.sources.tracks.borrow_and_update().clone();
        let of_tracks = fitness_by_group(&self.config.tracks, &findings, state.rules.vips.values());
        // Only a group's holder has its connections. Without a holder there is nothing to copy.
        let (now, known) = (
            SyncRestarts::current(report.sync_starts, view),
            self.sources.resynced.borrow_and_update(),
        );
        let ownership = self.sources.ownership.borrow();
        let is_here = |vip: &VipName| ownership.get(vip).is_some_and(Holding::is_held);
        // Usually empty, which avoids checking every node for every group.
        let others = view.others(&self.config.node).map(|(node, _)| node);
        let unknown: Vec<&NodeName> =
            others.filter(|node| now.has_restarted_since(&known, node)).collect();
        // A non-member VRRP router shares its connections only through IPVS sync messages.
        let is_new = self.first_sync_round.deadline().is_some();
        let is_held_by_non_member = |vip: &VipName| {
            let follows =
                matches!(ownership.get(vip), Some(Holding::Backup { master: Some(_), .. }));
            is_new && follows && !view.is_held_by_another(&self.config.node, vip)
        };
        let is_unknown = |vip: &VipName| {
            unknown.iter().any(|holder| view.holds(holder, vip)) || is_held_by_non_member(vip)
        };
        let syncs = state.rules.ipvs.sync.is_some();
        // A group without an address has no connections.
        let groups = state
            .rules
            .vips
            .iter()
            .filter(|(_, group)| syncs && !group.addresses.is_empty())
            .map(|(vip, _)| vip);
        let unsynced = groups.filter(|vip| !is_here(vip) && is_unknown(vip));
        let unsynced = unsynced
            .map(|vip| (vip.clone(), UNSYNCED, "open connections are not synced yet".to_owned()));
        let outdated = outdated(*self.sources.replica.borrow());
        let outdated = state.rules.vips.keys().filter_map(|vip| {
            outdated.map(|(fitness, why)| (vip.clone(), fitness, why.to_owned()))
        });
        let probes = self.sources.vip_probes.borrow();
        let of_probes = probes.suspicions.iter().filter(|(_, suspicion)| suspicion.yields).map(
            |(vip, suspicion)| {
                (
                    vip.clone(),
                    suspicion.fitness(),
                    format!("service {} fails through this director", suspicion.service),
                )
            },
        );
        of_kernel.chain(of_probes).chain(of_tracks).chain(unsynced).chain(outdated).collect()
    }
}

/// A director with an outdated configuration holds a VIP only as a last resort.
fn outdated(replica: Replica) -> Option<(Fitness, &'static str)> {
    if replica.removed {
        Some((Fitness::NONE, "removed from the cluster"))
    } else {
        (replica.facts.behind || replica.facts.differs)
            .then_some((Fitness::LAST_RESORT, "its copy of the cluster state is out of date"))
    }
}

impl SentToGuard {
    /// Sends fitness and readiness. Until they are known, the previous worker's values remain in
    /// force. Fitness goes first: the guard assumes full fitness by default, and may take VIPs as
    /// soon as it is ready.
    pub(super) fn send_fitness_and_readiness(
        &mut self,
        guard: &GuardHandle,
        ready: Option<bool>,
        degraded: Option<&DegradedGroups>,
    ) -> Result<(), GuardGone> {
        self.fitness(guard, degraded)?;
        if let Some(ready) = ready.filter(|ready| self.ready != Some(*ready)) {
            guard.ready(ready)?;
            self.ready = Some(ready);
        }
        Ok(())
    }

    fn fitness(
        &mut self,
        guard: &GuardHandle,
        degraded: Option<&DegradedGroups>,
    ) -> Result<(), GuardGone> {
        let Some(degraded) = degraded.filter(|degraded| self.degraded.as_ref() != Some(*degraded))
        else {
            return Ok(());
        };
        let fitness = |groups: &DegradedGroups| -> BTreeMap<_, _> {
            groups.iter().map(|(vip, less)| (vip.clone(), less.fitness)).collect()
        };
        let (now, told) = (fitness(degraded), self.degraded.as_ref().map(fitness));
        let before = |vip: &VipName| {
            told.as_ref().and_then(|told| told.get(vip)).copied().unwrap_or(Fitness::FULL)
        };
        for (vip, less) in degraded.iter().filter(|(vip, less)| before(vip) != less.fitness) {
            tracing::warn!(%vip, from = %before(vip), to = %less.fitness, why = less.reason, "director is degraded for a VIP group");
        }
        for (vip, from) in told.iter().flatten().filter(|(vip, _)| !degraded.contains_key(vip)) {
            tracing::info!(%vip, %from, to = %Fitness::FULL, "director is no longer degraded for a VIP group");
        }
        if told.as_ref() != Some(&now) {
            guard.fitness(now)?;
        }
        self.degraded = Some(degraded.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::tasks::Tasks;
    use lvs_model::Degraded;
    use lvs_transport::frame::read_frame;
    use lvs_vip::guard::{
        GuardChannel,
        protocol::{MAX_FRAME_BYTES, ToGuard},
    };
    use std::os::unix::net::UnixStream as StdUnixStream;
    use tokio::net::UnixStream;

    #[tokio::test]
    async fn fitness_is_sent_before_readiness() {
        let (worker, guard) = StdUnixStream::pair().unwrap();
        guard.set_nonblocking(true).unwrap();
        let (channel, mut guard) = (
            GuardChannel::serve(worker, &Tasks::default()).unwrap(),
            UnixStream::from_std(guard).unwrap(),
        );
        let web: VipName = "web".parse().unwrap();
        let degraded =
            [(web.clone(), Degraded { fitness: UNSYNCED, reason: String::new() })].into();
        SentToGuard::default()
            .send_fitness_and_readiness(&channel.handle, Some(true), Some(&degraded))
            .unwrap();
        let mut heard = Vec::new();
        while heard.len() < 2 {
            let frame: ToGuard = read_frame(&mut guard, MAX_FRAME_BYTES).await.unwrap().unwrap();
            heard.extend(Some(frame).filter(|frame| *frame != ToGuard::Beat));
        }
        assert_eq!(heard, [ToGuard::Fitness([(web, UNSYNCED)].into()), ToGuard::Ready(true)]);
    }
}
