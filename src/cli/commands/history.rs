//! `lvs-agent history`, `diff`, `rollback` and `confirm`: the revisions of the configuration.

use super::{palette, print_json, rollout};
use crate::{
    CommandFailure, Exit,
    args::{ConfirmArgs, DiffArgs, HistoryArgs, RollbackArgs},
    render, terminal,
};
use lvs_api::{Client, ConfirmRequest, DiffQuery, HistoryQuery, RollbackRequest};
use lvs_model::config::Files;

pub(super) async fn list(client: &Client, args: &HistoryArgs) -> Result<Exit, CommandFailure> {
    let HistoryArgs { revision, limit, diff, json } = *args;
    let query = HistoryQuery { revision, limit, changes: diff || revision.is_some() };
    let history = client.history(query).await?;
    if json {
        print_json(&history)?;
    } else {
        terminal::print(&render::history(&history, palette()))?;
    }
    Ok(Exit::Ok)
}

pub(super) async fn diff(client: &Client, args: &DiffArgs) -> Result<Exit, CommandFailure> {
    let diff = client.diff(DiffQuery { from: args.from, to: args.to }).await?;
    if args.json {
        print_json(&diff)?;
    } else {
        terminal::print(&render::revision_diff(&diff, palette()))?;
    }
    Ok(Exit::Ok)
}

pub(super) async fn rollback(client: &Client, args: &RollbackArgs) -> Result<Exit, CommandFailure> {
    let RollbackArgs { revision, if_revision, prune, json, waiting, .. } = *args;
    let options = args.change.options();
    let request = RollbackRequest { revision, base_revision: if_revision, prune, options };
    let response = client.rollback(&request).await?;
    if !json {
        terminal::print(&render::applied(&response, palette()))?;
        terminal::warn(&render::warnings(&response.warnings, Files::default));
        terminal::warn(&render::traffic_warnings(&response.traffic));
    }
    rollout::finish(client, &response, None, waiting.limit(), json).await
}

pub(super) async fn confirm(client: &Client, args: &ConfirmArgs) -> Result<Exit, CommandFailure> {
    let response = client.confirm(ConfirmRequest { revision: args.revision }).await?;
    let revision = response.revision;
    if args.json {
        print_json(&response)?;
    } else if response.changed {
        terminal::print(&format!("confirmed: the cluster stays at revision {revision}\n"))?;
    } else {
        terminal::print(&format!("nothing to confirm: the cluster is at revision {revision}\n"))?;
    }
    Ok(Exit::Ok)
}
