//! Reports an overloaded IPVS connection table and a nearly full conntrack table as conditions.

use crate::condition_board::ConditionBoard;
use lvs_base::tasks::Tasks;
use lvs_dataplane::kernel::{io::table_size, table_size::TableProblem};
use lvs_model::state::ClusterState;
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch::Receiver, time::sleep};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(5);

/// Checks both tables until `shutdown`.
pub fn start(
    tasks: &Tasks,
    state: Receiver<Arc<ClusterState>>,
    board: ConditionBoard,
    shutdown: &CancellationToken,
) {
    let stopped = shutdown.child_token();
    tasks.spawn("table load", shutdown, async move {
        // The checks only read, so they may be cancelled anywhere.
        stopped.run_until_cancelled(watch(&state, &board)).await;
    });
}

async fn watch(state: &Receiver<Arc<ClusterState>>, board: &ConditionBoard) {
    let (mut ipvs, mut conntrack) = (None, None);
    loop {
        // Without services, any connections are another program's.
        let has_services = !state.borrow().rules.services.is_empty();
        ipvs = if has_services { check_ipvs(ipvs.is_some()).await } else { None };
        conntrack = table_size::conntrack().and_then(|(entries, limit)| {
            TableProblem::check_conntrack(entries, limit, conntrack.is_some())
        });
        board.set("table load", ipvs.into_iter().chain(conntrack));
        sleep(INTERVAL).await;
    }
}

async fn check_ipvs(reported: bool) -> Option<TableProblem> {
    let table = table_size::loaded()?;
    TableProblem::check_ipvs(
        table,
        table_size::ipvs_connections().await?,
        table_size::machine_bits(),
        reported,
    )
}
