//! `lvs-agent export`: prints the cluster configuration as a cluster file.

use super::output_private_text;
use crate::{CommandFailure, Exit, args::ExportArgs, terminal};
use lvs_api::{Client, HistoryQuery, OMITTED_PREFIX};

pub(super) async fn run(client: &Client, args: &ExportArgs) -> Result<Exit, CommandFailure> {
    let text = client.export_revision(args.revision).await?;
    // The file may contain VRRP keys.
    output_private_text(&text, args.output.as_deref(), args.json)?;
    warn_about_overrides(&text);
    let query = HistoryQuery { limit: Some(0), ..HistoryQuery::default() };
    if args.revision.is_none()
        && let Ok(history) = client.history(query).await
        && history.confirm_by_unix_s.is_some()
    {
        terminal::warn(&format!(
            "warning: revision {} is not confirmed and may be rolled back, but this file has it\n",
            history.revision
        ));
    }
    Ok(Exit::Ok)
}

/// Warns about overrides that the export omits. The file's header lists them all.
fn warn_about_overrides(text: &str) {
    const SHOWN: usize = 10;
    let omitted: Vec<&str> = text
        .lines()
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix(OMITTED_PREFIX))
        .collect();
    if omitted.is_empty() {
        return;
    }
    let lines: String = omitted.iter().take(SHOWN).map(|line| format!("  {line}\n")).collect();
    let more = if omitted.len() > SHOWN {
        format!("  and {} more\n", omitted.len() - SHOWN)
    } else {
        String::new()
    };
    terminal::warn(&format!(
        "warning: a cluster file does not include drains or overrides; `lvs-agent backup` saves \
         these too:\n{lines}{more}"
    ));
}
