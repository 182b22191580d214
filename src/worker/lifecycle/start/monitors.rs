//! Starts watching this machine's network and settings.

use super::context::Context;
use lvs_diagnostics::{MonitorInputs, run_monitors};
use lvs_health::TrackStates;
use lvs_host::HostWatch;
use lvs_model::Penalties;
use std::sync::Arc;
use tokio::sync::watch;

/// Returns the faults that make this director less fit.
pub(super) fn start(
    context: &Context<'_>,
    host: HostWatch,
    tracks: &watch::Receiver<Arc<TrackStates>>,
) -> watch::Receiver<Penalties> {
    context.run("host", |stop| host.run(context.loaded(), stop));
    let inputs = MonitorInputs {
        config: context.loaded(),
        state: context.state(),
        view: context.view.clone(),
        host: context.host.clone(),
        reconciled: context.report.clone(),
        tracks: tracks.clone(),
    };
    let board = context.parts.conditions.clone();
    let (out, penalties) = watch::channel(Penalties::new());
    context.run("monitors", |stop| run_monitors(inputs, board, out, stop));
    penalties
}
