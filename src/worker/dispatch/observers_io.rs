//! Computes the observers of all targets once for all tasks, off the main thread if that is slow.

use lvs_base::tasks::blocking;
use lvs_model::{
    state::ClusterState,
    verdict::{
        DynamicWeights, ObserverCache, ObserverPool, ObserverReports, TargetObservers,
        dynamic_weights, observers_of_targets,
    },
};
use std::sync::Arc;
use tokio::sync::Mutex;

/// Each server costs one hash per member. This many take a few milliseconds.
const OFFLOAD_THRESHOLD: usize = 50_000;

/// A cache of the observers of all targets. Clones share it.
#[derive(Clone, Default)]
pub struct SharedObservers {
    known: Arc<Mutex<ObserverCache>>,
    /// A configuration's version, and whether any of its checks reports a weight.
    weighted: Arc<Mutex<Option<(u64, bool)>>>,
}

impl SharedObservers {
    /// Returns the result of [`observers_of_targets`], as the same `Arc` while nothing changes.
    /// Concurrent callers wait for one computation. Cancel-safe: unfinished work is redone.
    pub async fn get(
        &self,
        state: &Arc<ClusterState>,
        pool: &ObserverPool,
    ) -> Arc<TargetObservers> {
        let mut known = self.known.lock().await;
        if let Some(observers) = known.get(state, pool) {
            return observers;
        }
        let servers: usize =
            state.rules.services.values().map(|service| service.checked_servers().count()).sum();
        let observers = if servers * state.nodes.len() < OFFLOAD_THRESHOLD {
            observers_of_targets(state, pool)
        } else {
            let state = state.clone();
            let pool = pool.clone();
            blocking(move || observers_of_targets(&state, &pool)).await
        };
        known.put(state, pool, observers)
    }

    /// Returns the weights that checks report. Observers are computed only if some check reports a
    /// weight, so that other configurations do not wait for them. Cancel-safe.
    pub async fn weights(
        &self,
        state: &Arc<ClusterState>,
        reports: &ObserverReports<'_>,
    ) -> Arc<DynamicWeights> {
        let observers = if self.has_weight_check(state).await {
            self.get(state, &ObserverPool::from_reports(state, reports)).await
        } else {
            Arc::default()
        };
        Arc::new(dynamic_weights(state, reports, &observers))
    }

    /// Cached, because every change in gossip asks, and the search visits every server.
    async fn has_weight_check(&self, state: &ClusterState) -> bool {
        let version = state.rules_version();
        let mut weighted = self.weighted.lock().await;
        weighted.take_if(|(known, _)| *known != version);
        let (_, found) = weighted.get_or_insert_with(|| {
            let mut checks = state.rules.services.values().flat_map(|service| service.all_checks());
            (version, checks.any(|check| check.kind.reports_weight()))
        });
        *found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        CheckKind, RealServer,
        state::fixture::{cluster, name, server, service},
    };

    #[tokio::test]
    async fn concurrent_callers_share_one_result() {
        let mut large = cluster();
        let servers = (0..OFFLOAD_THRESHOLD / large.nodes.len())
            .map(|n| RealServer { name: name(&format!("s{n}")), ..server(9) });
        service(&mut large.rules).servers =
            servers.map(|server| (server.name.clone(), server)).collect();
        large.revision += 1;
        let pool =
            ObserverPool { live: large.nodes.keys().cloned().collect(), ..ObserverPool::default() };
        let shared = SharedObservers::default();
        for state in [cluster(), large].map(Arc::new) {
            let (one, other) = tokio::join!(shared.get(&state, &pool), shared.get(&state, &pool));
            assert!(Arc::ptr_eq(&one, &other));
            assert_eq!(*one, observers_of_targets(&state, &pool));
        }
    }

    #[tokio::test]
    async fn weight_checks_are_searched_once_for_each_configuration() {
        let shared = SharedObservers::default();
        let mut state = cluster();
        assert!(!shared.has_weight_check(&state).await);
        let file = CheckKind::File { path: "/run/weight".to_owned() };
        service(&mut state.rules).check.as_mut().unwrap().kind = file;
        assert!(!shared.has_weight_check(&state).await, "the version is the same");
        state.revision += 1;
        assert!(shared.has_weight_check(&state).await);
    }
}
