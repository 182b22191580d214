//! `lvs-agent timing`: shows or changes the cluster's timing profile.

use super::{print_json, upgrade::too_old};
use crate::{CommandFailure, Exit, args::TimingArgs, progress, terminal};
use lvs_api::{Client, TimingRequest, TimingStatus};
use lvs_model::{NodeName, state::join_abbreviated};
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
    let TimingStatus { timing, running, changed, .. } = status;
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

/// Waits until this node, and all that were reachable at first, run the cluster's profile.
async fn in_use(client: &Client, mut status: TimingStatus) -> Result<TimingStatus, CommandFailure> {
    let started = Instant::now();
    let timing = status.timing;
    let mut awaited: Vec<NodeName> = status.nodes.keys().cloned().collect();
    while let Some(late) = late_nodes(&mut awaited, &status) {
        if started.elapsed() >= TIMEOUT {
            let line = format!(
                "the cluster is changing to {timing}, but {late} did not follow in time: see the \
                 log there"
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

/// Removes the nodes that have followed from `awaited`, and names the rest. A node is missing from
/// `status` while its worker restarts.
fn late_nodes(awaited: &mut Vec<NodeName>, status: &TimingStatus) -> Option<String> {
    awaited.retain(|node| status.nodes.get(node) != Some(&status.timing));
    if awaited.is_empty() {
        (status.running != status.timing).then(|| "this node".to_owned())
    } else {
        Some(join_abbreviated(awaited))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::TimingProfile::{self, Lan, Wan};

    #[test]
    fn other_node_is_awaited_through_its_restart() {
        let other: NodeName = "d2".parse().unwrap();
        let mut awaited = vec![other.clone()];
        let mut late = |running, reported: Option<TimingProfile>| {
            let nodes = reported.into_iter().map(|timing| (other.clone(), timing)).collect();
            late_nodes(&mut awaited, &TimingStatus { timing: Wan, running, nodes, changed: false })
        };
        assert_eq!(late(Wan, Some(Lan)).as_deref(), Some("d2"));
        assert_eq!(late(Wan, None).as_deref(), Some("d2"));
        assert_eq!(late(Lan, Some(Wan)).as_deref(), Some("this node"));
        assert_eq!(late(Wan, None), None);
    }
}
