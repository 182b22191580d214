//! Starts two tasks: one probes other nodes' VIPs, the other checks the VIPs that this node holds.

mod holder;
mod inputs;
mod probe;

pub use inputs::NeighbourInputs;
use lvs_base::tasks::Tasks;
use lvs_model::NeighbourReport;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Starts both tasks, and returns the report that this node gossips.
pub fn start(
    tasks: &Tasks,
    inputs: NeighbourInputs,
    shutdown: &CancellationToken,
) -> watch::Receiver<Arc<NeighbourReport>> {
    let (out, report) = watch::channel(Arc::default());
    tasks.spawn(
        "neighbours",
        shutdown,
        probe::run(inputs.clone(), out.clone(), shutdown.child_token()),
    );
    tasks.spawn("re-announce", shutdown, holder::run(inputs, out, shutdown.child_token()));
    report
}
