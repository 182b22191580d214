//! Keeps a real server's table of withheld refusals in step with its pools and the members.

use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_cluster::gossip::ClusterView;
use lvs_config::AgentConfig;
use lvs_health::path_probe::SOURCE_PORT;
use lvs_kernel::io::{REFUSAL_RENEWAL_INTERVAL, RefusalTables, Refusals};
use lvs_reconcile::{ReconcileInputs, withheld_refusals};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

const QUICK_ATTEMPTS: u32 = 3;
/// The delay after those. On a kernel without nftables, each attempt searches for a module.
const RETRY_DELAY: Duration = Duration::from_secs(60);

pub struct RefusalsTask {
    pub config: watch::Receiver<Arc<AgentConfig>>,
    pub pools: watch::Receiver<ReconcileInputs>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub withdrawn: watch::Receiver<bool>,
}

impl RefusalsTask {
    pub async fn run(mut self, shutdown: CancellationToken) {
        let mut tables = RefusalTables::default();
        let mut wanted = Arc::new(self.wanted());
        let mut failures = 0_u32;
        loop {
            let refusals = wanted.clone();
            let result;
            (result, tables) = blocking(move || (tables.renew(&refusals), tables)).await;
            let is_in_use = !wanted.addresses.is_empty();
            failures = if result.is_err() && is_in_use { failures.saturating_add(1) } else { 0 };
            if let Err(error) = &result
                && failures == QUICK_ATTEMPTS
            {
                tracing::warn!(
                    error = with_sources(error),
                    "clients that connect just after a port closes here are refused, because the \
                     table for `withhold_refusals` cannot be installed or renewed"
                );
            }
            let is_worth_renewing = failures < QUICK_ATTEMPTS || tables.is_armed();
            let delay = if is_worth_renewing { REFUSAL_RENEWAL_INTERVAL } else { RETRY_DELAY };
            // All arms are cancel-safe: each pass reads every input again.
            tokio::select! {
                () = shutdown.cancelled() => break,
                changed = self.next_change(&wanted) => wanted = Arc::new(changed),
                // Gossip changes often, and the members' addresses and settings are not urgent.
                () = sleep(delay), if is_in_use => if self.view.has_changed().unwrap_or(false) {
                    wanted = Arc::new(self.wanted());
                },
            }
        }
        // A table that is left has no effect, and the next worker removes it.
        blocking(RefusalTables::remove).await.ok();
    }

    async fn next_change(&mut self, current: &Refusals) -> Refusals {
        loop {
            tokio::select! {
                Ok(()) = self.config.changed() => {}
                Ok(()) = self.pools.changed() => {}
                Ok(()) = self.withdrawn.changed() => {}
                else => std::future::pending().await,
            }
            let wanted = self.wanted();
            if wanted != *current {
                return wanted;
            }
        }
    }

    fn wanted(&mut self) -> Refusals {
        let is_enabled = self.config.borrow_and_update().withhold_refusals;
        let is_withdrawn = *self.withdrawn.borrow_and_update();
        let pools = self.pools.borrow_and_update().clone();
        let view = self.view.borrow_and_update().clone();
        if !is_enabled || is_withdrawn {
            return Refusals::default();
        }
        let director_uses_conntrack = view.nodes.iter().any(|(name, node)| {
            pools.state.is_director(name)
                && node.network.as_ref().is_some_and(|network| network.ipvs_uses_conntrack)
        });
        let mut refusals = withheld_refusals(&pools, director_uses_conntrack);
        if refusals.addresses.is_empty() {
            return refusals;
        }
        let networks = view.nodes.values().filter_map(|node| node.network.as_ref());
        refusals.cluster.extend(networks.flat_map(|network| &network.addresses));
        refusals.cluster.extend(pools.state.nodes.values().map(|node| node.addr.ip()));
        Refusals { probe_port: SOURCE_PORT, ..refusals }
    }
}
