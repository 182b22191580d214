//! `lvs-agent history`, `diff`, `rollback` and `confirm`: the revisions of the configuration.

use super::{palette, print_json, rollout, traffic_guard};
use crate::{
    CommandFailure, Exit,
    args::{ConfirmArgs, DiffArgs, HistoryArgs, RollbackArgs},
    render, terminal,
};
use lvs_api::{Client, ConfirmRequest, DiffQuery, HistoryQuery, RollbackRequest};
use lvs_config::Files;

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
    let base_revision = pinned(client, if_revision, args.guard.yes).await?;
    let request = &RollbackRequest { revision, base_revision, prune, options };
    let change = |client: Client| async move { client.rollback(request).await };
    let response = traffic_guard::send(client, args.guard, change).await??;
    if !json {
        terminal::print(&render::applied(&response, palette()))?;
        terminal::warn(&render::warnings(&response.warnings, Files::default));
        terminal::warn(&render::traffic_warnings(&response.traffic));
    }
    rollout::finish(client, &response, None, waiting.limit(), json).await
}

/// The revision that a change must follow. An answer holds only for the one that it was given for.
pub(super) async fn pinned(
    client: &Client,
    if_revision: Option<u64>,
    yes: bool,
) -> Result<Option<u64>, CommandFailure> {
    if if_revision.is_some() || !traffic_guard::may_ask(yes) {
        return Ok(if_revision);
    }
    let query = HistoryQuery { limit: Some(0), ..HistoryQuery::default() };
    Ok(Some(client.history(query).await?.revision))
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
