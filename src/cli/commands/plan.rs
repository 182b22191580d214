//! `lvs-agent plan`: shows what a cluster file would change.

use super::{ClusterFiles, palette, print_json};
use crate::{
    CommandFailure, Exit,
    args::{PlanArgs, whole_seconds},
    render, terminal,
};
use lvs_api::{Client, FurtherFile, PlanRequest};
use lvs_model::state::Warning;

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
    let is_broken = |warning: &&Warning| matches!(warning, Warning::SourceNatOnBridge { .. });
    if let Some(broken) = plan.warnings.iter().find(is_broken) {
        return Err(CommandFailure::new(Exit::Refused, format!("refused: {broken}")));
    }
    let of_traffic = plan.traffic.warnings();
    let count = plan.warnings.len() + of_traffic.len();
    if args.strict && count > 0 {
        let plural = if count == 1 { "" } else { "s" };
        let mut lines = vec![format!("refused because of --strict: {count} warning{plural}")];
        lines.extend(of_traffic.iter().map(|line| format!("warning: {line}")));
        return Err(CommandFailure { exit: Exit::Refused, lines });
    }
    Ok(if args.exit_code && !plan.changes.is_empty() { Exit::Changes } else { Exit::Ok })
}
