//! `lvs-agent apply`: replaces the cluster configuration.

use super::{cluster_file, palette, print_json};
use crate::{CommandFailure, Exit, args::ApplyArgs, render, terminal};
use lvs_api::{ApplyRequest, Client};

pub(super) async fn run(client: &Client, args: &ApplyArgs) -> Result<Exit, CommandFailure> {
    let (file_name, text) = cluster_file(&args.file)?;
    let ApplyArgs { if_revision, prune, strict, .. } = *args;
    let request = ApplyRequest { file_name, text, base_revision: if_revision, prune, strict };
    let response = client.apply(&request).await?;
    if args.json {
        print_json(&response)?;
    } else {
        terminal::print(&render::applied(&response, palette()))?;
        terminal::warn(&render::warnings(&response.warnings, &request.file_name, &request.text));
        terminal::warn(&render::notes(&response.notes, &response.changes));
    }
    Ok(Exit::Ok)
}
