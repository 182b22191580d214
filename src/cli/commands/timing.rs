//! `lvs-agent timing`: shows or changes the cluster's timing profile.

use super::{print_json, upgrade::too_old};
use crate::{CommandFailure, Exit, args::TimingArgs, progress, terminal};
use lvs_api::{Client, TimingRequest, TimingStatus};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(500);
/// The last of five voters follows after half a minute.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(client: &Client, args: &TimingArgs) -> Result<Exit, CommandFailure> {
    let status = match args.profile {
        Some(timing) => {
            let begun = client.set_timing(TimingRequest { timing }).await.map_err(too_old)?;
            TimingStatus { changed: begun.changed, ..in_use(client, begun).await? }
        }
        None => client.timing().await.map_err(too_old)?,
    };
    let TimingStatus { timing, running, changed } = status;
    if args.json {
        print_json(&status)?;
    } else if running != timing {
        terminal::print(&format!("the timing profile is changing from {running} to {timing}\n"))?;
    } else {
        let now = if changed { "now " } else { "" };
        terminal::print(&format!("the timing profile is {now}{timing}\n"))?;
    }
    Ok(Exit::Ok)
}

/// Waits until the node's worker has restarted with the cluster's profile.
async fn in_use(client: &Client, mut status: TimingStatus) -> Result<TimingStatus, CommandFailure> {
    let (started, timing) = (Instant::now(), status.timing);
    while status.running != status.timing {
        if started.elapsed() >= TIMEOUT {
            let line = format!(
                "the cluster is changing to {timing}, but this node has not followed yet: see its log"
            );
            return Err(CommandFailure::new(Exit::NoQuorum, line));
        }
        progress::step("waiting for the nodes to follow; VIPs stay where they are");
        sleep(POLL).await;
        // No worker responds during the restart, and the next has yet to load the state.
        status = client.timing().await.ok().filter(|now| now.timing == timing).unwrap_or(status);
    }
    Ok(status)
}
