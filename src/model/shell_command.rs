//! Command lines from agent.toml, and the users that run them.

use crate::notify::short_digest;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A command line for `/bin/sh -c`. Only agent.toml defines these, never the cluster file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShellCommand {
    pub line: String,
    pub user: RunAs,
}

impl ShellCommand {
    pub fn id(&self) -> CommandId {
        CommandId(short_digest(&format!("{:?} {}", self.user, self.line)))
    }
}

/// Identifies a command and its user. The worker sends only this to a runner, which looks it up in
/// its own copy of agent.toml.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct CommandId(String);

/// The user that runs a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RunAs {
    /// Root, outside the agent's sandbox.
    Root,
    /// An unprivileged user, inside the sandbox.
    User(ScriptUser),
}

impl fmt::Display for RunAs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunAs::Root => f.write_str("root"),
            RunAs::User(user) => user.fmt(f),
        }
    }
}

/// A local account that has not been looked up yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScriptUser {
    Name(String),
    Id(u32),
}

impl fmt::Display for ScriptUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ScriptUser::Name(name) => f.write_str(name),
            ScriptUser::Id(id) => write!(f, "{id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_depends_on_line_and_user() {
        let id = |line: &str, user| ShellCommand { line: line.to_owned(), user }.id();
        assert_eq!(id("true", RunAs::Root), id("true", RunAs::Root));
        assert_ne!(id("true", RunAs::Root), id("false", RunAs::Root));
        assert_ne!(id("true", RunAs::Root), id("true", RunAs::User(ScriptUser::Id(997))));
    }
}
