//! `lvs-agent plan`: shows what a cluster file would change.

use super::{ClusterFiles, palette, print_json, traffic_guard};
use crate::{
    CommandFailure, Exit,
    args::{PlanArgs, whole_seconds},
    render, terminal,
};
use lvs_api::{Client, FurtherFile, PlanRequest, RemovalKind};

pub(super) async fn run(client: &Client, args: &PlanArgs) -> Result<Exit, CommandFailure> {
    let ClusterFiles { file_name, text, more_files } = ClusterFiles::read(&args.files)?;
    let request = PlanRequest {
        file_name,
        text,
        more_files,
        prune: args.prune,
        drain_s: args.drain.map(whole_seconds),
    };
    let plan = client.plan(&request).await?;
    if args.json {
        print_json(&plan)?;
    } else {
        terminal::print(&render::plan(&plan, palette()))?;
        terminal::print(&render::traffic_effect(&plan.traffic))?;
        let files = || FurtherFile::join(request.file_name, request.text, request.more_files);
        terminal::warn(&render::warnings(&plan.warnings, files));
        terminal::warn(&render::notes(&plan.notes, &plan.changes));
    }
    if args.strict && !plan.warnings.is_empty() {
        let count = plan.warnings.len();
        let line = format!(
            "refused because of --strict: {count} warning{}",
            if count == 1 { "" } else { "s" }
        );
        return Err(CommandFailure::new(Exit::Refused, line));
    }
    if args.strict && !args.prune {
        traffic_guard::refuse(&plan.traffic, |kind| kind == RemovalKind::AllServers)?;
    }
    Ok(if args.exit_code && !plan.changes.is_empty() { Exit::Changes } else { Exit::Ok })
}
