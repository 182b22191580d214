//! `lvs-agent plan`: shows what a cluster file would change.

use super::{cluster_file, palette, print_json};
use crate::{CommandFailure, Exit, args::PlanArgs, render, terminal};
use lvs_api::{Client, PlanRequest};
use lvs_model::{
    config::{cluster, mysql_port},
    state::{RuleSet, removals},
};

pub(super) async fn run(client: &Client, args: &PlanArgs) -> Result<Exit, CommandFailure> {
    let (file_name, text) = cluster_file(&args.file)?;
    let request = PlanRequest { file_name, text, prune: args.prune };
    let plan = client.plan(&request).await?;
    if args.json {
        print_json(&plan)?;
    } else {
        terminal::print(&render::plan(&plan, palette()))?;
        terminal::warn(&render::warnings(&plan.warnings, &request.file_name, &request.text));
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
    Ok(if args.exit_code && !plan.changes.is_empty() { Exit::Changes } else { Exit::Ok })
}

/// Validates the file without an agent.
pub(super) fn offline(args: &PlanArgs) -> Result<Exit, CommandFailure> {
    let (file_name, text) = cluster_file(&args.file)?;
    let rules = cluster::parse_to_apply(&file_name, &text, args.prune)?;
    let parts = [
        plural(rules.vips.len(), "VIP group"),
        plural(rules.services.len(), "service"),
        plural(rules.targets().count(), "server"),
    ];
    terminal::print(&format!("{file_name} is valid: {}\n", parts.join(", ")))?;
    let mut warnings = if args.prune { Vec::new() } else { removals(&RuleSet::default(), &rules) };
    warnings.extend(mysql_port::bare_checks(&rules));
    terminal::warn(&render::warnings(&warnings, &file_name, &text));
    Ok(Exit::Ok)
}

fn plural(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
