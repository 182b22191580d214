//! `lvs-agent recover`: rebuilds a cluster that has lost quorum.

use super::{print_change, upgrade::too_old};
use crate::{CommandFailure, Exit, args::RecoverArgs, progress, render, terminal};
use lvs_api::{Client, RecoverRequest, RecoverResponse, Status};
use lvs_cluster::members::{Backup, MAX_BACKUP_BYTES};
use lvs_model::NodeName;
use serde::Serialize;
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
    let file = file.as_ref().map(|file| file.as_slice());
    if args.dry_run {
        let planned = dry_run(client, file).await?;
        if args.json {
            let silent = planned.members.iter().filter(|(_, revision)| revision.is_none());
            print_json(&planned, &silent.map(|(node, _)| node.clone()).collect::<Vec<_>>(), false)?;
        } else {
            let effects = render::recovery_effects(&planned);
            terminal::print(&format!("{effects}nothing was changed\n"))?;
        }
        return Ok(Exit::Ok);
    }
    let shown = if args.yes { String::new() } else { confirm(client, file, &source).await? };
    progress::step(&format!("recovering from {source}"));
    let response = client.recover(&RecoverRequest::confirmed(file)).await.map_err(too_old)?;
    let effects = render::recovery_effects(&response);
    if !args.json && effects != shown {
        terminal::print(&effects)?;
    }
    progress::step("waiting for the other nodes");
    let missing = missing_nodes(client).await?;
    if args.json {
        print_json(&response, &missing, true)?;
    } else {
        terminal::print(&render::recovered(&response, &missing))?;
    }
    Ok(Exit::Ok)
}

async fn dry_run(client: &Client, file: Option<&[u8]>) -> Result<RecoverResponse, CommandFailure> {
    client.recover(&RecoverRequest::dry_run(file)).await.map_err(too_old)
}

/// Shows the effects and asks the operator. Returns the text that was shown.
async fn confirm(
    client: &Client,
    file: Option<&[u8]>,
    source: &str,
) -> Result<String, CommandFailure> {
    let planned = if terminal::can_prompt() { Some(dry_run(client, file).await?) } else { None };
    let effects = planned.as_ref().map_or_default(render::recovery_effects);
    terminal::warn(&effects);
    let question = format!("Recover the cluster from {source}? The lost voters must be shut down.");
    let hint = "see the effects with --dry-run, and pass --yes if the lost voters are shut down";
    if terminal::confirm(&question, hint)? {
        Ok(effects)
    } else {
        Err(CommandFailure::new(Exit::Failed, "nothing was changed"))
    }
}

fn print_json(
    response: &RecoverResponse,
    unreachable: &[NodeName],
    changed: bool,
) -> Result<(), CommandFailure> {
    #[derive(Serialize)]
    struct Recovered<'a> {
        #[serde(flatten)]
        response: &'a RecoverResponse,
        unreachable: &'a [NodeName],
    }
    print_change(&Recovered { response, unreachable }, changed)
}

/// Reads and validates a backup, before prompting or changing anything.
fn read(path: &Path) -> Result<(Zeroizing<Vec<u8>>, Backup), CommandFailure> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "<stdin>".to_owned() } else { path.display().to_string() };
    let invalid = |line: String| CommandFailure::new(Exit::Invalid, line);
    let mut file = Zeroizing::new(Vec::new());
    let limit = MAX_BACKUP_BYTES as u64 + 1;
    let read = if is_stdin {
        io::stdin().take(limit).read_to_end(&mut file)
    } else {
        File::open(path).and_then(|opened| opened.take(limit).read_to_end(&mut file))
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
    let started = Instant::now();
    let mut leader_since = None;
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
