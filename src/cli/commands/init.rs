//! `lvs-agent init`: creates a cluster.

use super::{output::protect_stdout, print_change};
use crate::{CommandFailure, Exit, args::InitArgs, render, terminal};
use lvs_api::{Client, InitRequest};
use lvs_model::Level;

pub(super) async fn run(client: &Client, args: &InitArgs) -> Result<Exit, CommandFailure> {
    // Trying first, rather than checking first, also covers two commands that run at once.
    let response = match client.init(&InitRequest { level: args.level.map(Level) }).await {
        Ok(response) => response,
        Err(error) => return accept_membership(client, args, error.into()).await,
    };
    protect_stdout();
    if args.json {
        print_change(&response, true)?;
    } else {
        terminal::print(&render::cluster_created(&response))?;
    }
    Ok(Exit::Ok)
}

/// With `--if-needed`, reports the cluster that this node is in. Otherwise returns `failure`.
async fn accept_membership(
    client: &Client,
    args: &InitArgs,
    failure: CommandFailure,
) -> Result<Exit, CommandFailure> {
    if !args.if_needed || failure.exit != Exit::Refused {
        return Err(failure);
    }
    let status = client.status().await?;
    let (Some(cluster), node) = (&status.cluster, &status.this) else { return Err(failure) };
    if args.json {
        let seed = status.nodes.iter().find(|one| one.name == *node).map(|one| one.address);
        let existing = serde_json::json!({ "cluster_id": cluster.id, "node": node, "seed": seed, "token": null });
        print_change(&existing, false)?;
    } else {
        terminal::print(&format!("{node} is already in cluster {}\n", cluster.id))?;
    }
    Ok(Exit::Ok)
}
