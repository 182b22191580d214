//! Periodically drops unused program pages and returns free heap memory to the system.

use lvs_base::io::memory;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Pages still in use are reloaded within milliseconds. The first pass comes after startup, which
/// is faster with large read-ahead.
const INTERVAL: Duration = Duration::from_secs(60);

/// Runs until `shutdown`. Releases code and heap that were needed only once.
pub async fn run(shutdown: CancellationToken) {
    let mut is_in_pieces = false;
    while shutdown.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
        if !is_in_pieces {
            memory::split_program_mappings();
            is_in_pieces = true;
        }
        memory::drop_program_pages();
        memory::trim_heap();
    }
}
