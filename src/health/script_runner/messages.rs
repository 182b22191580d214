//! The messages between the worker and the script runner, and the mapping from a script's exit to a
//! probe result.

use crate::result::ProbeOutcome;
use lvs_model::{
    CommandId, Event, GroupMove, MoveState, MoveSubject, NO_HOOK_TIMEOUT, ScriptName, ServerName,
    ServiceName, TrackName, Weight,
    check::{MAX_ARGS, is_script_arg},
    verdict::{Cause, Reason},
};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, time::Duration};

/// Maximum size of a request: the arguments or an event, plus under 512 bytes.
pub const MAX_RUN_BYTES: usize = 16 << 10;
/// The longest timeout that a cluster file allows.
pub const MAX_TIMEOUT: Duration = Duration::from_hours(1);
/// Maximum characters kept of a script's first line.
pub const MAX_LINE_CHARS: usize = 120;

/// Followed by its position, the variable that holds an argument from a secret file. Every local
/// user can read a process's arguments.
pub const SECRET_VARIABLE: &str = "LVS_SECRET_";

/// The reason given when agent.toml has no `[scripts]`.
pub const SCRIPTS_DISABLED: &str =
    "script checks are disabled on this node: add [scripts] to agent.toml";
/// The reason given when the cluster file passes arguments to a `[[command]]`.
pub const COMMAND_WITH_ARGS: &str =
    "this script is a [[command]] of agent.toml, which takes no `args`: remove them from the check";
/// The reason given after the runner has exited. The guard cannot restart it, having dropped the
/// necessary privileges.
pub const RUNNER_EXITED: &str = "the script runner has exited: restart the agent";

/// Identifies a run. The runner outlives workers, so the ID includes the worker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RunId {
    /// Chosen at random when the worker starts.
    pub life: u64,
    /// Sequence number within that worker.
    pub number: u64,
}

/// A request to run a script once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ScriptRequest {
    /// Echoed in the report.
    pub id: RunId,
    pub program: Program,
    pub args: Vec<String>,
    pub timeout: Duration,
    pub subject: ScriptSubject,
}

/// The program to run. No form lets the worker supply code.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Program {
    /// A file in the script directory.
    Script(ScriptName),
    /// A command line of agent.toml.
    Command(CommandId),
    /// Nothing runs: the runner reads agent.toml again, and reports whether it could.
    Reload,
}

/// The purpose of a run, which determines the script's environment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ScriptSubject {
    /// A real server.
    Server {
        /// `LVS_ADDRESS` and `LVS_PORT`.
        address: SocketAddr,
        /// `LVS_SERVICE`
        service: ServiceName,
        /// `LVS_SERVER`
        server: ServerName,
        /// The indexes of the arguments that go into [`SECRET_VARIABLE`] instead.
        #[serde(default)]
        secret_args: Vec<usize>,
    },
    /// A track of this node, in `LVS_TRACK`.
    Track(TrackName),
    /// An event notification. The script gets no arguments.
    Event(Event),
    /// A state change of a VIP group or sync group on this node.
    Move(GroupMove),
    /// A hook for such a change.
    MoveHook(GroupMove),
    /// A hook for a service, or for one of its servers.
    PoolHook { service: ServiceName, server: Option<ServerName> },
    /// Starting or stopping a unit of a `[[resource]]`.
    Unit,
}

impl ScriptSubject {
    /// True if the run changes the machine, so that it may outlast the agent and leave daemons.
    pub fn is_action(&self) -> bool {
        matches!(self, Self::MoveHook(_) | Self::PoolHook { .. } | Self::Unit)
    }

    /// True for a hook that is due because a group or the agent stops.
    pub fn is_stop(&self) -> bool {
        matches!(self, Self::MoveHook(moved) if moved.state == MoveState::Stop)
    }

    /// The positional parameters of a command line.
    pub fn command_args(&self) -> Vec<String> {
        if let Self::MoveHook(moved) = self { moved.args().into() } else { Vec::new() }
    }

    /// Empties the secret arguments, and returns them as environment variables.
    pub fn take_secrets(&self, args: &mut [String]) -> Vec<(String, String)> {
        let Self::Server { secret_args, .. } = self else { return Vec::new() };
        let secrets = args.iter_mut().enumerate().filter(|(index, _)| secret_args.contains(index));
        let variable = |index: usize| format!("{SECRET_VARIABLE}{}", index + 1);
        secrets.map(|(index, arg)| (variable(index), std::mem::take(arg))).collect()
    }

    /// The script's environment variables.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        match self {
            ScriptSubject::Server { address, service, server, .. } => vec![
                ("LVS_ADDRESS", address.ip().to_string()),
                ("LVS_PORT", address.port().to_string()),
                ("LVS_SERVICE", service.to_string()),
                ("LVS_SERVER", server.to_string()),
            ],
            ScriptSubject::Track(track) => vec![("LVS_TRACK", track.to_string())],
            ScriptSubject::Event(event) => {
                let epoch = event.epoch.map(|epoch| ("LVS_EVENT_EPOCH", epoch.to_string()));
                let always = [
                    ("LVS_EVENT_ID", event.id.clone()),
                    ("LVS_EVENT_KIND", event.kind.to_string()),
                    ("LVS_EVENT_NODE", event.node.to_string()),
                    ("LVS_EVENT_SUBJECT", event.subject.clone()),
                    ("LVS_EVENT_TEXT", event.text.clone()),
                    ("LVS_EVENT_UNIX_MS", event.unix_ms.to_string()),
                ];
                always.into_iter().chain(epoch).collect()
            }
            ScriptSubject::Move(moved) | ScriptSubject::MoveHook(moved) => {
                let MoveSubject::Vip(vip) = &moved.subject else { return Vec::new() };
                let epoch = moved.epoch.map(|epoch| ("LVS_VIP_EPOCH", epoch.to_string()));
                [("LVS_VIP", vip.to_string())].into_iter().chain(epoch).collect()
            }
            ScriptSubject::PoolHook { service, server } => {
                let server = server.as_ref().map(|server| ("LVS_SERVER", server.to_string()));
                [("LVS_SERVICE", service.to_string())].into_iter().chain(server).collect()
            }
            ScriptSubject::Unit => Vec::new(),
        }
    }
}

impl ScriptRequest {
    /// Returns true if the request is within the limits of a cluster file. The runner validates
    /// this itself because it has privileges that the worker lacks.
    pub fn is_valid(&self) -> bool {
        let max_args = match self.program {
            Program::Script(_) => MAX_ARGS,
            Program::Command(_) | Program::Reload => 0,
        };
        let max_timeout = if self.subject.is_action() { NO_HOOK_TIMEOUT } else { MAX_TIMEOUT };
        self.args.len() <= max_args
            && self.args.iter().all(|arg| is_script_arg(arg))
            && self.timeout <= max_timeout
    }
}

/// The outcome of a script run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ScriptEnd {
    Exited(i32),
    /// Killed by this signal.
    Killed(i32),
    TimedOut,
    /// Not run because of a transient resource shortage.
    NotNow(String),
    /// Cannot run until an operator fixes what the text describes.
    Unable(String),
    /// Not run as root, because another user could change one of its programs.
    Refused(String),
}

impl ScriptEnd {
    /// Whether the program is missing or not executable. A shell then exits with 127 or 126.
    pub const fn cannot_run(&self) -> bool {
        matches!(self, Self::Unable(_) | Self::Exited(126 | 127))
    }
}

/// The result of a run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ScriptReport {
    pub id: RunId,
    pub ended: ScriptEnd,
    /// The script's first output line; see [`FirstLine`].
    pub line: String,
}

/// Converts a script's exit to a probe result. The output of a passing script is dropped, since it
/// may differ on every run.
pub fn evaluate_exit(ended: ScriptEnd, line: &str, timeout: Duration) -> (ProbeOutcome, Reason) {
    let detail = if line.is_empty() { String::new() } else { format!(": {line}") };
    let (outcome, cause) = match ended {
        ScriptEnd::Exited(0) => (ProbeOutcome::Passed, Cause::Passed("exit 0".to_owned())),
        ScriptEnd::Exited(code) => {
            (ProbeOutcome::Failed, Cause::BadResponse(format!("exit {code}{detail}")))
        }
        ScriptEnd::Killed(signal) => {
            (ProbeOutcome::Failed, Cause::BadResponse(format!("killed by signal {signal}{detail}")))
        }
        ScriptEnd::TimedOut => {
            (ProbeOutcome::Failed, Cause::Timeout { after_ms: timeout.as_millis(), detail })
        }
        ScriptEnd::NotNow(why) => (ProbeOutcome::Skipped, Cause::Skipped(why)),
        ScriptEnd::Unable(why) | ScriptEnd::Refused(why) => {
            (ProbeOutcome::Unable, Cause::Text(why))
        }
    };
    (outcome, cause.into())
}

/// The weight encoded in an exit code, as with keepalived's `misc_dynamic`: codes 2 to 255 mean
/// weights 0 to 253.
pub fn exit_weight(ended: &ScriptEnd) -> Option<Weight> {
    let ScriptEnd::Exited(code @ 2..=255) = ended else { return None };
    u16::try_from(code - 2).ok().map(Weight)
}

/// Keeps the first non-blank line of a script's output, up to [`MAX_LINE_CHARS`].
#[derive(Clone, Debug, Default)]
pub struct FirstLine {
    bytes: Vec<u8>,
    complete: bool,
}

impl FirstLine {
    /// A UTF-8 character has at most four bytes.
    const MAX_BYTES: usize = 4 * MAX_LINE_CHARS;

    pub fn feed(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            if self.complete {
                return;
            }
            match byte {
                b'\n' => self.complete = !self.bytes.is_empty(),
                byte if self.bytes.is_empty() && byte.is_ascii_whitespace() => {}
                byte => self.bytes.push(byte),
            }
            self.complete |= self.bytes.len() >= Self::MAX_BYTES;
        }
    }

    /// The line without control characters, at most [`MAX_LINE_CHARS`] long.
    pub fn text(&self) -> String {
        let text = String::from_utf8_lossy(&self.bytes);
        let clean: String = text
            .chars()
            .map(|c| if c.is_control() { ' ' } else { c })
            .take(MAX_LINE_CHARS)
            .collect();
        clean.trim_end().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::runner_channel::MAX_REPORT_BYTES;
    use lvs_model::{EventKind, codec};
    use proptest::prelude::*;

    fn line(pieces: &[&[u8]]) -> String {
        let mut line = FirstLine::default();
        pieces.iter().for_each(|piece| line.feed(piece));
        line.text()
    }

    #[test]
    fn first_non_blank_line_is_kept() {
        assert_eq!(line(&[b"replica is 40 s behind\nmore\n"]), "replica is 40 s behind");
        assert_eq!(line(&[b"\n \r\n", b"  a", b"b \r\n", b"c"]), "ab");
        assert_eq!(line(&[b"no end"]), "no end");
        assert_eq!(line(&[]), "");
        assert_eq!(line(&[b"\x1b[31mred\x07\xff\n"]), " [31mred \u{fffd}");
        assert_eq!(line(&["é".repeat(1000).as_bytes()]).chars().count(), MAX_LINE_CHARS);
    }

    proptest! {
        #[test]
        fn output_is_bounded_and_sanitised(
            pieces in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 0..20),
        ) {
            let mut line = FirstLine::default();
            pieces.iter().for_each(|piece| line.feed(piece));
            prop_assert!(line.bytes.len() <= FirstLine::MAX_BYTES);
            prop_assert!(!line.text().chars().any(char::is_control));
        }
    }

    #[test]
    fn exit_decides_and_first_line_explains() {
        let timeout = Duration::from_millis(500);
        let evaluate_exit = |ended, line: &str| evaluate_exit(ended, line, timeout);
        for (ended, line, outcome, what) in [
            (ScriptEnd::Exited(0), "12 queries", ProbeOutcome::Passed, "exit 0"),
            (
                ScriptEnd::Exited(2),
                "no replication",
                ProbeOutcome::Failed,
                "exit 2: no replication",
            ),
            (ScriptEnd::Exited(1), "", ProbeOutcome::Failed, "exit 1"),
            (ScriptEnd::Killed(11), "", ProbeOutcome::Failed, "killed by signal 11"),
            (ScriptEnd::TimedOut, "waiting", ProbeOutcome::Failed, "timeout after 500 ms: waiting"),
            (
                ScriptEnd::NotNow("too many".to_owned()),
                "",
                ProbeOutcome::Skipped,
                "probe skipped: too many",
            ),
            (
                ScriptEnd::Unable(SCRIPTS_DISABLED.to_owned()),
                "",
                ProbeOutcome::Unable,
                SCRIPTS_DISABLED,
            ),
        ] {
            let (actual, reason) = evaluate_exit(ended, line);
            assert_eq!((actual, reason.to_string()), (outcome, what.to_owned()));
        }
    }

    #[test]
    fn exit_codes_from_2_are_weights() {
        let weights = [0, 1, 2, 12, 255, 256, -1]
            .map(|code| exit_weight(&ScriptEnd::Exited(code)).map(|weight| weight.0));
        assert_eq!(weights, [None, None, Some(0), Some(10), Some(253), None, None]);
        assert_eq!(exit_weight(&ScriptEnd::Killed(9)), None);
    }

    fn request(args: Vec<String>, timeout: Duration) -> ScriptRequest {
        ScriptRequest {
            id: RunId { life: u64::MAX, number: u64::MAX },
            program: Program::Script("x".repeat(63).parse().unwrap()),
            args,
            timeout,
            subject: ScriptSubject::Server {
                secret_args: Vec::new(),
                address: "10.0.0.1:80".parse().unwrap(),
                service: "y".repeat(63).parse().unwrap(),
                server: "z".repeat(63).parse().unwrap(),
            },
        }
    }

    #[test]
    fn largest_messages_fit_and_invalid_ones_are_refused() {
        let arg = "a".repeat(256);
        let longest = request(vec![arg.clone(); MAX_ARGS], MAX_TIMEOUT);
        assert!(longest.is_valid() && codec::encode(&longest, MAX_RUN_BYTES).is_ok());
        let text = "\u{10ffff}".repeat(9999);
        let event = Event::new(
            "1".repeat(99),
            u64::MAX,
            &"d".repeat(63).parse().unwrap(),
            EventKind::ServerDown,
            &text,
            &text,
        );
        let notification = ScriptRequest {
            args: Vec::new(),
            subject: ScriptSubject::Event(event),
            ..longest.clone()
        };
        assert!(notification.is_valid() && codec::encode(&notification, MAX_RUN_BYTES).is_ok());
        let second = Duration::from_secs(1);
        for (args, timeout) in [
            (vec![arg.clone(); MAX_ARGS + 1], second),
            (vec![arg + "a"], second),
            (vec!["a\0b".to_owned()], second),
            (Vec::new(), MAX_TIMEOUT * 2),
        ] {
            assert!(!request(args, timeout).is_valid());
        }
        let report = ScriptReport {
            id: longest.id,
            ended: ScriptEnd::Exited(i32::MIN),
            line: "\u{10ffff}".repeat(MAX_LINE_CHARS),
        };
        assert!(codec::encode(&report, MAX_REPORT_BYTES).is_ok());
    }
}
