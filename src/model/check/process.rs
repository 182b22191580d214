//! Process checks, which the agent on the real server evaluates.

use super::keys::CheckKeys;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Longest process name that the kernel stores (`TASK_COMM_LEN` without the NUL).
pub const MAX_PROCESS_NAME_BYTES: usize = 15;

/// Identifies the process that must be running.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ProcessCheck {
    /// Any service's process with this name, as shown by `ps -e`.
    Name(String),
    /// The process whose PID is in this file.
    Pidfile(String),
    /// Like `Name`, but a process of this account, given by name or UID, counts too.
    NameWithUser { name: String, user: String },
}

impl ProcessCheck {
    pub fn named(name: String, user: Option<String>) -> Self {
        match user {
            Some(user) => Self::NameWithUser { name, user },
            None => Self::Name(name),
        }
    }

    /// The keys in cluster file syntax.
    pub fn keys(&self) -> CheckKeys {
        let mut keys = CheckKeys::default();
        match self {
            ProcessCheck::Name(name) => keys.text("name", name),
            ProcessCheck::Pidfile(path) => keys.text("pidfile", path),
            ProcessCheck::NameWithUser { name, user } => {
                keys.text("name", name);
                keys.text("user", user);
            }
        }
        keys
    }
}

/// Renders `nginx` or `the process of /run/nginx.pid`.
impl fmt::Display for ProcessCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProcessCheck::Name(name) | ProcessCheck::NameWithUser { name, .. } => f.write_str(name),
            ProcessCheck::Pidfile(path) => write!(f, "the process of {path}"),
        }
    }
}
