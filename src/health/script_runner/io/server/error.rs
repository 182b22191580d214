//! The reasons why a runner cannot start, or cannot reload agent.toml.

use super::account::AccountError;
use lvs_base::io::privilege::PrivilegeError;
use lvs_config::LoadError;
use std::{io, path::PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum RunnerError {
    /// The process was not started by a guard.
    #[error(
        "standard input is not a socket: the script runner is started by `lvs-agent run`, not by \
         hand"
    )]
    NoGuard,
    #[error(
        "{0} has no commands for root: if the agent reads another file, set LVS_AGENT_CONFIG in \
         lvs-agent-root@.service too"
    )]
    NoRootCommands(PathBuf),
    #[error(
        "agent.toml has commands for root or `like_keepalived`, so only root may be able to \
         change it, but {0}"
    )]
    Untrusted(String),
    #[error("agent.toml has commands for root or `like_keepalived`: run this as root")]
    NotRoot,
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error(
        "{without} because {capability} is missing: add it to the container or to the unit's \
         CapabilityBoundingSet, or remove [scripts] from agent.toml"
    )]
    Missing {
        capability: caps::Capability,
        /// Describes what fails without the capability.
        without: &'static str,
    },
    #[error(transparent)]
    Privilege(#[from] PrivilegeError),
    /// Setting up the runtime, the socket or the signal handler failed.
    #[error("cannot set up the script runner")]
    Runtime(#[source] io::Error),
}
