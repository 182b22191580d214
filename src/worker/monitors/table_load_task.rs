//! Reports an overloaded IPVS connection table and a nearly full conntrack table as conditions.

use super::condition_board::ConditionBoard;
use lvs_base::tasks::Tasks;
use lvs_dataplane::kernel::{io::table_size, table_size::TableProblem};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(5);

/// Checks both tables until `shutdown`.
pub fn start(tasks: &Tasks, board: ConditionBoard, shutdown: &CancellationToken) {
    let stopped = shutdown.child_token();
    tasks.spawn("table load", shutdown, async move {
        // The checks only read, so they may be cancelled anywhere.
        stopped.run_until_cancelled(watch(&board)).await;
    });
}

async fn watch(board: &ConditionBoard) {
    let (mut ipvs, mut conntrack) = (None, None);
    loop {
        ipvs = check_ipvs(ipvs.is_some()).await;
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
