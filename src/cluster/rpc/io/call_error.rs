//! The error type for failed RPCs.

use crate::rpc::hello::HelloRefusal;
use lvs_model::codec::CodecError;
use lvs_transport::frame::FrameError;
use std::{error::Error, fmt, io, net::SocketAddr, time::Duration};

/// A failed RPC. The message includes its causes, because it is printed in lists of attempts, and
/// `source()` returns `None`. [`CallError::reason`] omits the address.
#[derive(Debug)]
pub enum CallError {
    /// The TCP connection failed.
    Connect {
        addr: SocketAddr,
        source: io::Error,
    },
    /// The TLS handshake failed.
    Tls {
        addr: SocketAddr,
        source: io::Error,
    },
    /// The address now belongs to another node.
    WrongNode {
        addr: SocketAddr,
        found: String,
    },
    /// The peer rejected the hello or the request.
    Refused {
        addr: SocketAddr,
        refusal: HelloRefusal,
    },
    Broken {
        addr: SocketAddr,
        source: FrameError,
    },
    /// The peer closed the connection without responding.
    Closed {
        addr: SocketAddr,
    },
    Timeout {
        addr: SocketAddr,
        within: Duration,
    },
    /// The peer received the request and responded with an error.
    Failed {
        addr: SocketAddr,
        reason: String,
    },
    /// The response cannot be decoded.
    BadResponse {
        addr: SocketAddr,
        source: CodecError,
    },
    /// The request exceeds the size limit.
    TooLong {
        addr: SocketAddr,
        source: CodecError,
    },
    /// Too many connection attempts to this peer are already in progress.
    Connecting {
        addr: SocketAddr,
    },
}

impl CallError {
    /// The error message without the address.
    pub fn reason(&self) -> String {
        match self {
            CallError::Connect { source, .. } => format!("cannot connect: {source}"),
            CallError::Tls { source, .. } => format!("TLS handshake failed: {source}"),
            CallError::WrongNode { found, .. } => {
                format!("that address belongs to another node: {found}")
            }
            CallError::Refused { refusal, .. } => format!("it refused the connection: {refusal}"),
            CallError::Broken { source, .. } => {
                format!("the connection failed: {source}{}", source_suffix(source))
            }
            CallError::Closed { .. } => "it closed the connection".to_owned(),
            CallError::Timeout { within, .. } => format!("no response within {within:?}"),
            CallError::Failed { reason, .. } => reason.clone(),
            CallError::BadResponse { source, .. } => format!("invalid response: {source}"),
            CallError::TooLong { source, .. } => format!("the request cannot be sent: {source}"),
            CallError::Connecting { .. } => "still connecting".to_owned(),
        }
    }

    fn addr(&self) -> SocketAddr {
        match self {
            CallError::Connect { addr, .. }
            | CallError::Tls { addr, .. }
            | CallError::WrongNode { addr, .. }
            | CallError::Refused { addr, .. }
            | CallError::Broken { addr, .. }
            | CallError::Closed { addr }
            | CallError::Timeout { addr, .. }
            | CallError::Failed { addr, .. }
            | CallError::BadResponse { addr, .. }
            | CallError::TooLong { addr, .. }
            | CallError::Connecting { addr } => *addr,
        }
    }

    /// True if either side rejected the other's certificate or protocol, which rustls reports as
    /// invalid data. A slow or stopping peer only closes or resets the connection.
    pub fn is_tls_rejection(&self) -> bool {
        match self {
            CallError::Tls { source, .. }
            | CallError::Broken { source: FrameError::Stream(source), .. } => {
                source.kind() == io::ErrorKind::InvalidData
            }
            _ => false,
        }
    }

    /// True if an overloaded peer fails in this way: it is slow, or sheds connections.
    pub fn suggests_overload(&self) -> bool {
        match self {
            CallError::Connect { source, .. } => {
                matches!(source.kind(), io::ErrorKind::TimedOut | io::ErrorKind::ConnectionReset)
            }
            CallError::Tls { .. } => !self.is_tls_rejection(),
            CallError::Broken { .. }
            | CallError::Closed { .. }
            | CallError::Timeout { .. }
            | CallError::Connecting { .. } => true,
            CallError::WrongNode { .. }
            | CallError::Refused { .. }
            | CallError::Failed { .. }
            | CallError::BadResponse { .. }
            | CallError::TooLong { .. } => false,
        }
    }

    /// True if the request was certainly not received.
    pub fn is_undelivered(&self) -> bool {
        match self {
            CallError::Connect { .. }
            | CallError::Tls { .. }
            | CallError::WrongNode { .. }
            | CallError::Refused { .. }
            | CallError::TooLong { .. }
            | CallError::Connecting { .. } => true,
            CallError::Broken { .. }
            | CallError::Closed { .. }
            | CallError::Timeout { .. }
            | CallError::Failed { .. }
            | CallError::BadResponse { .. } => false,
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.addr(), self.reason())
    }
}

impl Error for CallError {}

fn source_suffix(error: &FrameError) -> String {
    error.source().map_or_default(|source| format!(": {source}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::NodeId;

    #[test]
    fn message_has_address_and_each_cause_once() {
        let addr = SocketAddr::from(([10, 0, 0, 11], 7400));
        let cause = || io::Error::other("the cause");
        let within = Duration::from_secs(1);
        let errors = [
            CallError::Connect { addr, source: cause() },
            CallError::Tls { addr, source: cause() },
            CallError::WrongNode { addr, found: "the cause".to_owned() },
            CallError::Refused { addr, refusal: HelloRefusal::WrongNode { theirs: NodeId(7) } },
            CallError::Broken { addr, source: FrameError::Stream(cause()) },
            CallError::Closed { addr },
            CallError::Timeout { addr, within },
            CallError::Failed { addr, reason: "the cause".to_owned() },
            CallError::BadResponse { addr, source: CodecError::TrailingBytes(3) },
            CallError::TooLong { addr, source: CodecError::TooLong { bytes: 3, limit: 2 } },
            CallError::Connecting { addr },
        ];
        for error in errors {
            let mut message = error.to_string();
            let mut cause = error.source();
            while let Some(source_suffix) = cause {
                message = format!("{message}: {source_suffix}");
                cause = source_suffix.source();
            }
            assert!(
                message.starts_with("10.0.0.11:7400: ")
                    && message.matches("10.0.0.11").count() == 1,
                "{message}"
            );
            assert!(message.matches("the cause").count() <= 1, "{message}");
            assert_eq!(message, format!("10.0.0.11:7400: {}", error.reason()));
        }
    }
}
