//! `lvs-agent recover`: rebuilds a cluster that has lost quorum.

use super::{print_change, upgrade::too_old};
use crate::{
    CommandFailure, Exit,
    args::RecoverArgs,
    render,
    terminal::{self, Progress},
};
use lvs_api::{Client, RecoverRequest, Status};
use lvs_cluster::members::{Backup, MAX_BACKUP_BYTES};
use lvs_model::NodeName;
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    time::Duration,
};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

const POLL: Duration = Duration::from_millis(250);
/// Time allowed for the worker to restart and elect itself leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// The other nodes get this long to show up before they are listed as missing.
const PEERS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(client: &Client, args: &RecoverArgs) -> Result<Exit, CommandFailure> {
    let (file, source) = match &args.from {
        Some(path) => {
            read(path).map(|(file, backup)| (Some(file), render::backup_summary(&backup)))?
        }
        None => (None, "this node's own copy of the state".to_owned()),
    };
    let question = format!(
        "Recover the cluster from {source}? The lost voters must be shut down permanently."
    );
    if !args.yes
        && !terminal::confirm(&question, "pass --yes if the lost voters are shut down permanently")?
    {
        return Err(CommandFailure::new(Exit::Failed, "nothing was changed"));
    }
    let mut progress = Progress::begin();
    progress.step(&format!("recovering from {source}"));
    let response = client
        .recover(&RecoverRequest::confirmed(file.as_ref().map(|file| file.as_slice())))
        .await
        .map_err(too_old)?;
    progress.step("waiting for the other nodes");
    let missing = missing_nodes(client).await?;
    if args.json {
        let (cluster_id, node, revision) = (response.cluster_id, response.node, response.revision);
        print_change(
            &serde_json::json!({
                "cluster_id": cluster_id,
                "node": node,
                "revision": revision,
                "unreachable": missing,
            }),
            true,
        )?;
    } else {
        terminal::print(&render::recovered(&response, &missing))?;
    }
    Ok(Exit::Ok)
}

/// Reads and validates a backup, before prompting or changing anything.
fn read(path: &Path) -> Result<(Zeroizing<Vec<u8>>, Backup), CommandFailure> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "<stdin>".to_owned() } else { path.display().to_string() };
    let invalid = |line: String| CommandFailure::new(Exit::Invalid, line);
    let (mut file, limit) = (Zeroizing::new(Vec::new()), MAX_BACKUP_BYTES as u64 + 1);
    let read = match is_stdin {
        true => io::stdin().take(limit).read_to_end(&mut file),
        false => File::open(path).and_then(|opened| opened.take(limit).read_to_end(&mut file)),
    };
    read.map_err(|error| invalid(format!("cannot read {name}: {error}")))?;
    if file.len() > MAX_BACKUP_BYTES {
        return Err(invalid(format!(
            "{name} is not a backup: it is larger than {} MiB",
            MAX_BACKUP_BYTES >> 20
        )));
    }
    let backup = Backup::decode(&file).map_err(|error| invalid(format!("{name} {error}")))?;
    Ok((file, backup))
}

/// Waits until the recovered cluster has a leader, and returns the unreachable members.
async fn missing_nodes(client: &Client) -> Result<Vec<NodeName>, CommandFailure> {
    let (started, mut leader_since) = (Instant::now(), None);
    while started.elapsed() < LEADER_TIMEOUT {
        let has_quorum =
            |status: &Status| status.cluster.as_ref().is_some_and(|cluster| cluster.quorum);
        if let Some(status) = client.status().await.ok().filter(has_quorum) {
            let missing: Vec<NodeName> = status
                .nodes
                .into_iter()
                .filter(|node| !node.reachable)
                .map(|node| node.name)
                .collect();
            if missing.is_empty()
                || leader_since.get_or_insert_with(Instant::now).elapsed() >= PEERS_TIMEOUT
            {
                return Ok(missing);
            }
        }
        sleep(POLL).await;
    }
    let seconds = LEADER_TIMEOUT.as_secs();
    let line = format!(
        "the recovered state is on disk, but this node is not the leader after {seconds} s: see \
         `lvs-agent status`"
    );
    Err(CommandFailure::new(Exit::Failed, line))
}
