//! `lvs-agent apply`: replaces the cluster configuration.

use super::{ClusterFiles, palette, rollout, traffic_guard, verified};
use crate::{CommandFailure, Exit, args::ApplyArgs, render, terminal};
use lvs_api::{ApplyRequest, Client, FurtherFile, PlanRequest, RemovalKind};
use lvs_model::DurationText;
use std::time::Duration;

pub(super) async fn run(client: &Client, args: &ApplyArgs) -> Result<Exit, CommandFailure> {
    let ClusterFiles { file_name, text, more_files } = ClusterFiles::read(&args.files)?;
    let ApplyArgs { if_revision, prune, strict, json, .. } = *args;
    let options = args.change.options();
    let mut request = ApplyRequest {
        file_name,
        text,
        more_files,
        base_revision: if_revision,
        prune,
        strict,
        options,
    };
    if traffic_guard::may_ask(args.yes) {
        ask(client, &mut request).await?;
    }
    let before = if args.verify { Some(verified::baseline(client).await?) } else { None };
    let confirms = before.is_some() && request.options.confirm_within_s.is_none();
    if confirms {
        request.options.confirm_within_s = Some(verified::CONFIRM_WITHIN.as_secs());
    }
    let mut response = client.apply(&request).await?;
    if let Some(seconds) = response.confirm_within_s.filter(|_| args.verify && !response.changed) {
        // The services were probed with the change in force, so there is nothing to compare with.
        let (revision, left) = (response.revision, DurationText(Duration::from_secs(seconds)));
        let line = format!(
            "this change is in force as revision {revision}, but is not confirmed and will be \
             rolled back in {left}: run `lvs-agent rollback` and verify it again, or keep it with \
             `lvs-agent confirm {revision}`"
        );
        return Err(CommandFailure::new(Exit::Refused, line));
    }
    if confirms {
        // This deadline is the command's own.
        response.confirm_within_s = None;
    }
    if !json {
        terminal::print(&render::applied(&response, palette()))?;
        let files = || FurtherFile::join(request.file_name, request.text, request.more_files);
        terminal::warn(&render::warnings(&response.warnings, files));
        terminal::warn(&render::traffic_warnings(&response.traffic));
        terminal::warn(&render::notes(&response.notes, &response.changes));
    }
    let verified = match before.filter(|_| response.changed) {
        Some(before) => Some(verified::verify(client, before, &response, prune, confirms).await?),
        None => None,
    };
    if !json && verified.as_ref().is_some_and(|verified| verified.rollback_revision.is_none()) {
        terminal::print("verified: no service that worked before has broken\n")?;
    }
    rollout::finish(client, &response, verified.as_ref(), args.waiting.limit(), json).await
}

/// Asks if the change removes a service or VIP that has traffic. The answer holds only for the
/// revision that it was given for, so this pins the request to it.
async fn ask(client: &Client, request: &mut ApplyRequest) -> Result<(), CommandFailure> {
    let plan = PlanRequest {
        file_name: request.file_name.clone(),
        text: request.text.clone(),
        more_files: request.more_files.clone(),
        prune: request.prune,
        drain_s: request.options.drain_s,
    };
    let plan = client.plan(&plan).await?;
    let will_be_refused = (request.strict && !plan.warnings.is_empty())
        || request.base_revision.is_some_and(|base| base != plan.revision);
    if request.strict && !request.prune && !will_be_refused {
        traffic_guard::refuse(&plan.traffic, |kind| kind == RemovalKind::AllServers)?;
    }
    if !will_be_refused && traffic_guard::ask(&plan.traffic, "Apply anyway?")? {
        request.base_revision = Some(plan.revision);
    }
    Ok(())
}
