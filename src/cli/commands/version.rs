//! `lvs-agent version`: shows the versions of this binary and of the agent.

use super::print_json;
use crate::{CommandFailure, Exit, args::VersionArgs, terminal};
use lvs_api::{Client, Formats, Version};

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
            Ok(agent) => format!(
                "{} is running{}{}",
                agent.version,
                commit(&agent),
                format_differences(agent.formats.as_ref())
            ),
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
    version.commit.as_ref().map(|commit| format!(" (commit {commit})")).unwrap_or_default()
}

/// Describes how the agent's formats differ from this binary's.
fn format_differences(agent: Option<&Formats>) -> String {
    match agent.map(Formats::unsupported) {
        Some(format_differences) if !format_differences.is_empty() => {
            format!(", which differs in {}", format_differences.join(", "))
        }
        Some(_) | None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_differences_are_listed() {
        let older: Version = serde_json::from_str("{\"version\":\"0.0.9\"}").unwrap();
        assert_eq!((older.version.as_str(), older.formats), ("0.0.9", None));
        assert_eq!(format_differences(None), "");
        assert_eq!(format_differences(Some(&Formats::current())), "");
        let other = Formats { snapshot: 0, ..Formats::current() };
        assert!(
            format_differences(Some(&other)).starts_with(", which differs in snapshots ("),
            "{}",
            format_differences(Some(&other))
        );
    }
}
