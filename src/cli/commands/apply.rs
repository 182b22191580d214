//! `lvs-agent apply`: replaces the cluster configuration.

use super::{ClusterFiles, history, palette, rollout, traffic_guard, verified};
use crate::{CommandFailure, Exit, args::ApplyArgs, render, terminal};
use lvs_api::{ApplyRequest, Client, FurtherFile};
use lvs_model::DurationText;
use std::time::Duration;

pub(super) async fn run(client: &Client, args: &ApplyArgs) -> Result<Exit, CommandFailure> {
    let ClusterFiles { file_name, text, more_files } = ClusterFiles::read(&args.files)?;
    let ApplyArgs { if_revision, prune, guard, json, .. } = *args;
    let options = args.change.options();
    let mut request = ApplyRequest {
        file_name,
        text,
        more_files,
        base_revision: history::pinned(client, if_revision, guard.yes).await?,
        prune,
        strict: guard.strict,
        options,
    };
    let before = if args.verify { Some(verified::baseline(client).await?) } else { None };
    let confirms = before.is_some() && request.options.confirm_within_s.is_none();
    if confirms {
        request.options.confirm_within_s = Some(verified::CONFIRM_WITHIN.as_secs());
    }
    let sent = &request;
    let change = |client: Client| async move { client.apply(sent).await };
    let mut response = traffic_guard::send(client, guard, change).await??;
    if let Some(seconds) = response.confirm_within_s.filter(|_| args.verify && !response.changed) {
        // The services were probed with the change in force, so there is nothing to compare with.
        let revision = response.revision;
        let left = DurationText(Duration::from_secs(seconds));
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
