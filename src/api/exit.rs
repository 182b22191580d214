//! The commands' stable exit codes, and conversion of errors to messages on stderr.

use crate::{ClientError, InputError, UNCONFIRMED};
use lvs_base::errors::with_sources;
use lvs_cluster::members::IdentityError;
use lvs_config::{LoadError, Problems};
use lvs_kernel::{DataPlaneError, io::process_control::ProcessListError};
use std::{io::ErrorKind, process::ExitCode};

/// Declares [`Exit`] with the texts of `--help` and docs/exit-codes.md.
macro_rules! exit_codes {
    ($($variant:ident = $number:literal, $meaning:literal $(, $details:literal)?;)*) => {
        /// An exit code.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Exit {
            $(#[doc = $meaning] $variant = $number,)*
        }

        impl Exit {
            /// Each code with its line in `--help`, and any details for the manual.
            pub const ALL: &[(Self, &str, &str)] =
                &[$((Self::$variant, $meaning, concat!($($details)?)),)*];
        }
    };
}

exit_codes! {
    Ok = 0, "success";
    Failed = 1, "failure",
        "No more specific code applies.";
    Invalid = 2, "invalid arguments, file or value";
    NotReachable = 3, "cannot reach the agent";
    NoQuorum = 4, "no quorum, no seed responded, or timeout",
        "A change may still be committed.";
    Refused = 5, "refused because of the cluster's state, this node's role or the certificate";
    NotStarted = 6, "the agent is running but its node cannot start; see `lvs-agent status`";
    Changes = 10, "plan --exit-code: there are changes";
    ConnectionsRemain = 11,
        "drain --wait, maintenance on --wait: connections remained at the timeout";
    Unsupported = 12, "import: the output is written, but something in the input is unsupported";
    RolledBack = 13, "apply --verify, --wait: the change was rolled back",
        "It may also have been rolled back before its result arrived.";
    NotInForce = 14, "--wait, switchover: the change was not in force everywhere at the timeout",
        "This concerns `--wait` of `apply`, `rollback` and `enable`. For `switchover` and \
         `maintenance on`, the group's units have not started.";
}

impl Exit {
    /// Whether a command that ends so reports an error, rather than only its result.
    pub const fn is_error(self) -> bool {
        !matches!(self, Exit::Ok | Exit::Changes | Exit::Unsupported)
    }

    /// The name of the exit code in a JSON error.
    pub const fn code(self) -> &'static str {
        match self {
            Exit::Ok => "ok",
            Exit::Failed => "failed",
            Exit::Invalid => "invalid",
            Exit::NotReachable => "not_reachable",
            Exit::NoQuorum => "no_quorum",
            Exit::Refused => "refused",
            Exit::NotStarted => "not_started",
            Exit::Changes => "changes",
            Exit::ConnectionsRemain => "connections_remain",
            Exit::Unsupported => "unsupported",
            Exit::RolledBack => "rolled_back",
            Exit::NotInForce => "not_in_force",
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        ExitCode::from(exit as u8)
    }
}

/// A failed command: its exit code and message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandFailure {
    pub exit: Exit,
    /// The lines for stderr.
    pub lines: Vec<String>,
}

impl CommandFailure {
    /// Creates a failure with a one-line message.
    pub fn new(exit: Exit, line: impl Into<String>) -> Self {
        Self { exit, lines: vec![line.into()] }
    }

    /// Returns the failure in the form of the API's error body, plus the exit code.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "error": self.lines.first().map_or("", String::as_str),
            "details": self.lines.get(1..).unwrap_or_default(),
            "code": self.exit.code(),
            "exit_code": self.exit as u8,
        })
    }
}

impl From<ClientError> for CommandFailure {
    fn from(error: ClientError) -> Self {
        let exit = match &error {
            ClientError::NotReachable { .. }
            | ClientError::PermissionDenied(_)
            | ClientError::ServerNotReachable { .. } => Exit::NotReachable,
            ClientError::NotTrusted { .. } => Exit::Refused,
            ClientError::Timeout(_) => Exit::NoQuorum,
            ClientError::Protocol(_) => Exit::Failed,
            ClientError::Refused { code, .. } => match *code {
                400 | 413 | 422 | UNCONFIRMED => Exit::Invalid,
                401 | 403 | 409 => Exit::Refused,
                410 => Exit::RolledBack,
                424 => Exit::NotStarted,
                502..=504 => Exit::NoQuorum,
                _ => Exit::Failed,
            },
        };
        let mut lines = vec![with_sources(&error)];
        if let ClientError::Refused { body, .. } = error {
            lines.extend(body.details);
        }
        Self { exit, lines }
    }
}

impl From<IdentityError> for CommandFailure {
    fn from(error: IdentityError) -> Self {
        let line = match &error {
            IdentityError::File(file) if file.source.kind() == ErrorKind::PermissionDenied => {
                format!("run this as root: only root may read {}", file.path.display())
            }
            _ => format!(
                "cannot determine whether this node is in a cluster: {}",
                with_sources(&error)
            ),
        };
        Self::new(Exit::Failed, line)
    }
}

impl From<DataPlaneError> for CommandFailure {
    fn from(error: DataPlaneError) -> Self {
        Self::new(Exit::Failed, with_sources(&error))
    }
}

impl From<ProcessListError> for CommandFailure {
    fn from(error: ProcessListError) -> Self {
        Self::new(Exit::Failed, error.to_string())
    }
}

impl From<Problems> for CommandFailure {
    fn from(problems: Problems) -> Self {
        let mut lines = vec![problems.headline()];
        lines.extend(problems.details());
        Self { exit: Exit::Invalid, lines }
    }
}

impl From<InputError> for CommandFailure {
    fn from(error: InputError) -> Self {
        match error {
            InputError::Unusable(line) => Self::new(Exit::Invalid, line),
            InputError::Undecodable(problems) => problems.into(),
        }
    }
}

impl From<LoadError> for CommandFailure {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Invalid(problems) => problems.into(),
            // Unlike `Exit::Invalid`, this lets systemd retry until the address has appeared.
            LoadError::NotListed { .. } => Self::new(Exit::Failed, error.to_string()),
            LoadError::Missing { .. } | LoadError::Unconfigured { .. } | LoadError::Read { .. } => {
                Self::new(Exit::Invalid, with_sources(&error))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorBody;
    use std::{io, time::Duration};

    #[test]
    fn missing_agent_is_reported_without_the_system_error() {
        let cause = io::Error::from_raw_os_error(2);
        assert_eq!(
            CommandFailure::from(ClientError::NotReachable { socket: "/s".into(), cause }).lines,
            ["the agent is not running (nothing listens on /s): see `systemctl status lvs-agent`"]
        );
    }

    #[test]
    fn unreadable_identity_asks_for_root() {
        let source = ErrorKind::PermissionDenied.into();
        let error =
            lvs_base::io::durable::FileIoError { operation: "read", path: "/i".into(), source };
        let failure = CommandFailure::from(IdentityError::File(error));
        assert_eq!(failure.lines, ["run this as root: only root may read /i"]);
    }

    #[test]
    fn exit_codes_are_the_documented_ones() {
        let refused = |code| ClientError::Refused {
            code,
            body: ErrorBody { error: "no".to_owned(), details: vec!["why".to_owned()] },
        };
        let not_found = io::Error::from(ErrorKind::NotFound);
        let cases = [
            (ClientError::NotReachable { socket: "/s".into(), cause: not_found }, 3),
            (ClientError::PermissionDenied("/s".into()), 3),
            (
                ClientError::ServerNotReachable {
                    server: "d1:1".to_owned(),
                    source: ErrorKind::TimedOut.into(),
                },
                3,
            ),
            (ClientError::NotTrusted { server: "d1:1".to_owned(), reason: String::new() }, 5),
            (ClientError::Timeout(Duration::from_secs(1)), 4),
            (ClientError::Protocol(String::new()), 1),
            (refused(400), 2),
            (refused(401), 5),
            (refused(403), 5),
            (refused(409), 5),
            (refused(413), 2),
            (refused(422), 2),
            (refused(410), 13),
            (refused(424), 6),
            (refused(428), 2),
            (refused(500), 1),
            (refused(502), 4),
            (refused(503), 4),
            (refused(504), 4),
        ];
        for (error, code) in cases {
            let message = error.to_string();
            assert_eq!(CommandFailure::from(error).exit as u8, code, "{message}");
        }
        assert_eq!(CommandFailure::from(refused(422)).lines, ["no", "why"]);
        assert_eq!(
            [Exit::Ok as u8, Exit::Changes as u8, Exit::ConnectionsRemain as u8],
            [0, 10, 11]
        );
    }
}
