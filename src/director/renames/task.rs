//! Publishes agent.toml with the present names of its VIP groups.

use super::Renames;
use lvs_base::tasks::send_if_changed;
use lvs_config::AgentConfig;
use lvs_model::state::ClusterState;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Runs until `shutdown`.
pub async fn follow_renames(
    mut loaded: watch::Receiver<Arc<AgentConfig>>,
    mut states: watch::Receiver<Arc<ClusterState>>,
    out: watch::Sender<Arc<AgentConfig>>,
    shutdown: CancellationToken,
) {
    let mut renames = Renames::default();
    let mut known = states.borrow().rules.vips.clone();
    loop {
        let state = states.borrow_and_update().clone();
        renames.record(&known, &state.rules.vips);
        known.clone_from(&state.rules.vips);
        let revision = state.revision;
        drop(state);
        let config = renames.apply(&loaded.borrow_and_update());
        send_if_changed(&out, Arc::new(config));
        let is_revised =
            async { states.wait_for(|state| state.revision != revision).await.is_ok() };
        // All arms are cancel-safe.
        tokio::select! {
            () = shutdown.cancelled() => return,
            Ok(()) = loaded.changed() => {}
            true = is_revised => {}
        }
    }
}
