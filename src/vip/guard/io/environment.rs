//! Passes the guard's version to the worker through the environment, which any two builds
//! understand.
//!
//! The guard starts whichever binary is on disk. After a package upgrade that is a different build.

use crate::guard::protocol::{GUARD_CHANNEL, OTHER_BUILD};
use lvs_base::build_info;
use std::{env, process::Command};

/// Holds the guard's [`GUARD_CHANNEL`].
const CHANNEL: &str = "LVS_AGENT_GUARD_CHANNEL";
/// Holds the guard's [`build_info::version`].
const GUARD_VERSION: &str = "LVS_AGENT_GUARD_VERSION";
/// Set if an operator has withdrawn this node since the guard started.
const WITHDRAWN: &str = "LVS_AGENT_WITHDRAWN";

/// The running guard and this binary use different channel versions.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the running guard is a different build: lvs-agent {guard} with worker channel version \
     {channel}, but this binary is {this} with version {GUARD_CHANNEL}; run `systemctl restart \
     lvs-agent`",
    this = build_info::version()
)]
pub struct OtherBuild {
    guard: String,
    channel: String,
}

impl OtherBuild {
    /// The worker's exit status, which tells the guard about the mismatch.
    pub const EXIT: u8 = OTHER_BUILD;
}

/// Passes the guard's build and the withdrawn state to `command`.
pub fn set_for_child(command: &mut Command, withdrawn: bool) {
    command.env(CHANNEL, GUARD_CHANNEL.to_string()).env(GUARD_VERSION, build_info::version());
    if withdrawn {
        command.env(WITHDRAWN, "1")
    } else {
        command.env_remove(WITHDRAWN)
    };
}

/// Returns true if the guard that started this process has withdrawn the node.
pub fn is_withdrawn() -> bool {
    env::var_os(WITHDRAWN).is_some()
}

/// The version of the guard that started this process.
///
/// # Errors
/// Fails if it uses a different channel version.
pub fn guard_version() -> Result<String, OtherBuild> {
    check_channel(env::var(CHANNEL).ok().as_deref(), env::var(GUARD_VERSION).ok().as_deref())
}

/// A guard that sets no variables predates channel versions.
fn check_channel(channel: Option<&str>, version: Option<&str>) -> Result<String, OtherBuild> {
    let guard = version.unwrap_or("(unknown version)").to_owned();
    match channel {
        Some(channel) if channel == GUARD_CHANNEL.to_string() => Ok(guard),
        value => Err(OtherBuild { guard, channel: value.unwrap_or("0").to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_channel_version_is_accepted() {
        assert_eq!(
            check_channel(Some(&GUARD_CHANNEL.to_string()), Some("0.0.9")),
            Ok("0.0.9".to_owned())
        );
    }

    #[test]
    fn other_or_missing_channel_version_is_refused() {
        for (channel, version) in
            [(Some((GUARD_CHANNEL + 1).to_string()), GUARD_CHANNEL + 1), (None, 0)]
        {
            let refused = check_channel(channel.as_deref(), Some("0.0.9")).unwrap_err().to_string();
            let begins = format!(
                "the running guard is a different build: lvs-agent 0.0.9 with worker channel \
                 version {version},"
            );
            assert!(
                refused.starts_with(&begins) && refused.ends_with("`systemctl restart lvs-agent`"),
                "{refused}"
            );
        }
    }

    #[test]
    fn child_environment_has_guard_version() {
        let mut command = Command::new("true");
        set_for_child(&mut command, false);
        let told = |name: &str| {
            command
                .get_envs()
                .find(|(key, _)| *key == name)
                .and_then(|(_, value)| Some(value?.to_str()?.to_owned()))
        };
        assert_eq!(
            check_channel(told(CHANNEL).as_deref(), told(GUARD_VERSION).as_deref()),
            Ok(build_info::version().to_owned())
        );
    }
}
