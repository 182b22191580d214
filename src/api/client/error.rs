//! Errors of the admin API client.

use crate::error::ErrorBody;
use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

/// A request failed or was refused.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No agent listens on the socket.
    #[error("{}", not_reachable(socket, cause))]
    NotReachable { socket: PathBuf, cause: io::Error },
    /// Only root and the members of `socket_group` may use the socket.
    #[error("permission denied on the agent's socket {}: run this as root, or for read-only access \
         join the group that `socket_group` names in agent.toml", .0.display())]
    PermissionDenied(PathBuf),
    /// The remote agent cannot be reached.
    #[error("cannot reach the agent at {server}: is `[api] listen` set in its agent.toml?")]
    ServerNotReachable {
        server: String,
        #[source]
        source: io::Error,
    },
    /// The remote agent's certificate is not trusted, or it rejects this client's.
    #[error("TLS authentication with the agent at {server} failed: {reason}")]
    NotTrusted {
        server: String,
        /// The side that rejected the certificate, and the reason.
        reason: String,
    },
    /// The agent accepted the connection but did not respond.
    #[error("the agent did not respond within {} s", .0.as_secs())]
    Timeout(Duration),
    /// The response does not follow the protocol.
    #[error("invalid response from the agent: {0}")]
    Protocol(String),
    /// The agent refused the request.
    #[error("{}", body.error)]
    Refused {
        /// The HTTP status.
        code: u16,
        body: ErrorBody,
    },
}

fn not_reachable(socket: &Path, cause: &io::Error) -> String {
    let socket = socket.display();
    match cause.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => format!(
            "the agent is not running (nothing listens on {socket}): see `systemctl status \
             lvs-agent`"
        ),
        _ => format!("cannot reach the agent at {socket}: {cause}"),
    }
}
