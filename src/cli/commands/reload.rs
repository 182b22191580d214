//! `lvs-agent reload`: makes the running agent load its files.

use super::{
    local_client, print_change,
    restart::{INTERNAL_ERROR, wait_for_worker},
    upgrade::too_old,
};
use crate::{Args, CommandFailure, Exit, args::ReloadArgs, terminal};
use clap::Parser;
use lvs_api::{Client, ClientError, ClusterFileOutcome, ReloadResponse};
use lvs_config::{agent::DEFAULT_DATA_DIR, load_agent};
use lvs_kernel::io::process_control::ListedProcess;
use lvs_vip::guard;

pub(super) async fn run(global: &Args, args: &ReloadArgs) -> Result<Exit, CommandFailure> {
    let agent = args.pid.and_then(ListedProcess::read);
    let agent_args = agent.as_ref().and_then(args_of);
    let global = agent_args.as_ref().unwrap_or(global);
    let client = local_client(global, "reload")?;
    let response = match client.reload().await {
        // The worker restarts when it repairs its cluster.
        Err(
            ClientError::NotReachable { .. } | ClientError::Refused { code: INTERNAL_ERROR, .. },
        ) => {
            await_agent(&client, global).await?;
            client.reload().await?
        }
        response => response.map_err(too_old)?,
    };
    if args.json {
        print_change(&response, response.agent_file_changed || response.revision.is_some())?;
    } else {
        terminal::print(&summary(&response))?;
        for warning in &response.warnings {
            terminal::warn(&format!("warning: {warning}\n"));
        }
    }
    Ok(Exit::Ok)
}

/// The options with which the agent was started.
fn args_of(agent: &ListedProcess) -> Option<Args> {
    Args::try_parse_from(agent.strings("cmdline")).ok()
}

/// Waits for an agent that is between two workers.
async fn await_agent(client: &Client, global: &Args) -> Result<(), CommandFailure> {
    let config = load_agent(&global.config_path());
    let data_dir = config.map_or_else(|_| DEFAULT_DATA_DIR.into(), |config| config.data_dir);
    let Err(error) = wait_for_worker(client, &data_dir).await else { return Ok(()) };
    let mut failure = CommandFailure::from(error);
    if guard::lock_holder(&data_dir).is_some() {
        let hint = "its guard is running: an edit of `socket` needs `systemctl restart lvs-agent`";
        failure.lines.push(hint.to_owned());
    }
    Err(failure)
}

fn summary(response: &ReloadResponse) -> String {
    let agent_file = if response.agent_file_changed { "loaded" } else { "unchanged" };
    let cluster_file = match response.cluster_file {
        None => {
            "none loaded, because agent.toml has no `cluster_file`; `lvs-agent apply FILE` on a \
             director changes the cluster"
        }
        Some(ClusterFileOutcome::Applied) => {
            &format!("applied as revision {}", response.revision.unwrap_or_default())
        }
        Some(ClusterFileOutcome::InForce) => "already in force",
        Some(ClusterFileOutcome::Superseded) => &format!(
            "not in force: it is unedited, and superseded by {}; `lvs-agent apply` puts it back",
            response.superseded_by.as_deref().unwrap_or("another configuration").escape_debug()
        ),
        Some(ClusterFileOutcome::Waiting) => "valid; this node is waiting for its cluster",
    };
    format!("agent.toml: {agent_file}\ncluster file: {cluster_file}\n")
}
