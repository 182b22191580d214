//! `lvs-agent version`: shows the versions of this binary and of the agent.

use super::print_json;
use crate::{CommandFailure, Exit, args::VersionArgs, terminal};
use lvs_api::{Client, Version};

/// Succeeds even without an agent, since this binary's version is always known.
pub(super) async fn run(
    client: Result<Client, CommandFailure>,
    args: &VersionArgs,
) -> Result<Exit, CommandFailure> {
    let this = Version::current();
    let agent = match client {
        Ok(client) => client.version().await.map_err(|error| error.to_string()),
        Err(failure) => Err(failure.lines.join("\n  ")),
    };
    if args.json {
        let agent = agent.ok();
        print_json(&serde_json::json!({
            "version": this.version,
            "formats": this.formats,
            "agent": agent.as_ref().map(|agent| &agent.version),
            "agent_formats": agent.as_ref().and_then(|agent| agent.formats.as_ref()),
            "commit": this.commit,
            "max_level": this.max_level,
            "agent_commit": agent.as_ref().and_then(|agent| agent.commit.as_ref()),
            "agent_max_level": agent.as_ref().map(|agent| agent.max_level),
            "agent_level": agent.as_ref().and_then(|agent| agent.level),
        }))?;
    } else {
        let running = match agent {
            Ok(agent) => format!("{} is running{}", agent.version, commit(&agent)),
            Err(error_text) => error_text,
        };
        terminal::print(&format!(
            "lvs-agent {}{}\nagent: {running}\n",
            this.version,
            commit(&this)
        ))?;
    }
    Ok(Exit::Ok)
}

fn commit(version: &Version) -> String {
    version.commit.as_ref().map_or_default(|commit| format!(" (commit {commit})"))
}
