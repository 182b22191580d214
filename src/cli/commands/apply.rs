//! `lvs-agent apply`: replaces the cluster configuration.

use super::{cluster_file, palette, print_json};
use lvs_api::{ApplyRequest, Client};
use crate::{CommandFailure, Exit, args::ApplyArgs, render, terminal};

pub(super) async fn run(client: &Client, args: &ApplyArgs) -> Result<Exit, CommandFailure> {
    let (file_name, text) = cluster_file(&args.file)?;
    let ApplyArgs { if_revision, prune, strict, .. } = *args;
    let request = ApplyRequest { file_name, text, base_revision: if_revision, prune, strict };
    let answer = client.apply(&request).await?;
    if args.json {
        print_json(&answer)?;
    } else {
        terminal::print(&render::applied(&answer, palette()))?;
        terminal::warn(&render::warnings(&answer.warnings, &request.file_name, &request.text));
        terminal::warn(&render::notes(&answer.notes, &answer.changes));
    }
    Ok(Exit::Ok)
}
