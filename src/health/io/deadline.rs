//! The timeout that all steps of a probe share, and why a probe did not pass.

use crate::{
    health::hysteresis::Grade,
    verdict::{Cause, Reason},
};
use futures_util::FutureExt;
use std::{
    future::Future,
    io::{Error, ErrorKind},
    time::Duration,
};
use tokio::time::{Instant, timeout_at};

/// The timeout that all steps of a probe share.
#[derive(Clone, Copy, Debug)]
pub struct ProbeDeadline {
    pub(super) whole: Duration,
    pub(super) until: Instant,
}

impl ProbeDeadline {
    /// Waits for one step of a probe. `step` names it in the reason of a timeout.
    ///
    /// An `async fn` would have room for `work` twice, for its argument and for what it awaits, and steps are within steps.
    pub(super) fn with<T>(
        self,
        step: &str,
        work: impl Future<Output = Result<T, ProbeFault>>,
    ) -> impl Future<Output = Result<T, ProbeFault>> {
        let timeout = move |_| Err(self.timeout(format!(" in {step}")));
        timeout_at(self.until, work).map(move |ended| ended.unwrap_or_else(timeout))
    }

    /// The fault of a probe that ran out of time. `detail` follows the timeout in the text.
    pub(super) fn timeout(self, detail: String) -> ProbeFault {
        ProbeFault::of(Cause::Timeout { after_ms: self.whole.as_millis(), detail })
    }
}

/// The reason of a probe that passed, with a warning about the server if there is one.
pub(super) fn passed(response: impl Into<String>, note: Option<Cause>) -> Reason {
    [Cause::Passed(response.into())].into_iter().chain(note).map(Reason::from).collect()
}

/// Why a probe did not pass.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeFault {
    pub(super) grade: Grade,
    pub(super) what: Reason,
}

impl ProbeFault {
    fn of(cause: Cause) -> Self {
        Self { grade: Grade::Failed, what: cause.into() }
    }

    /// The server's response is not what the check requires.
    pub(super) fn failed(what: impl Into<String>) -> Self {
        Self::of(Cause::BadResponse(what.into()))
    }

    /// The probe was not made, for a passing reason on this node.
    pub(super) fn skipped(why: impl ToString) -> Self {
        Self { grade: Grade::NotAsked, what: Cause::Skipped(why.to_string()).into() }
    }

    /// The fault that an error of a socket for datagrams means.
    pub(super) fn of_datagrams(error: &Error) -> Self {
        match error.kind() {
            ErrorKind::ConnectionRefused => Self::of(Cause::PortUnreachable),
            _ => Self::of_system(error),
        }
    }

    /// The fault that an error means with which a socket was made, or one for datagrams was connected: nothing is sent then, the kernel only looks up the
    /// route. Later the same error may come from a router on the way. To a node without any address of the server's family there is no route either, and
    /// the kernel may lack the family.
    pub(super) fn of_route(error: &Error) -> Self {
        let lacks = [libc::EHOSTUNREACH, libc::ENETUNREACH, libc::EADDRNOTAVAIL, libc::EAFNOSUPPORT];
        match error.raw_os_error() {
            Some(code) if lacks.contains(&code) => Self::of(Cause::NoRoute),
            Some(_) | None => Self::of_system(error),
        }
    }

    /// The fault that an error of the system means. For want of descriptors, ports or memory on this node, the probe counts as not made.
    pub(super) fn of_system(error: &Error) -> Self {
        let lacks = [libc::EMFILE, libc::ENFILE, libc::ENOBUFS, libc::ENOMEM, libc::EADDRNOTAVAIL, libc::EAGAIN];
        if error.raw_os_error().is_some_and(|code| lacks.contains(&code)) {
            return Self::skipped(error);
        }
        Self::of(match error.kind() {
            ErrorKind::ConnectionRefused => Cause::Refused,
            ErrorKind::ConnectionReset => Cause::Reset,
            ErrorKind::HostUnreachable => Cause::HostUnreachable,
            ErrorKind::NetworkUnreachable => Cause::NetworkUnreachable,
            ErrorKind::TimedOut => Cause::ConnectTimeout,
            _ => Cause::Text(error.to_string()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_error_is_this_nodes_fault_where_only_a_route_was_looked_up_and_a_failure_elsewhere() {
        for code in [libc::ENETUNREACH, libc::EHOSTUNREACH] {
            let error = Error::from_raw_os_error(code);
            assert_eq!(ProbeFault::of_route(&error), ProbeFault::of(Cause::NoRoute));
            assert!(ProbeFault::of_system(&error).what.to_string().ends_with(" unreachable"));
        }
        for code in [libc::EADDRNOTAVAIL, libc::EAFNOSUPPORT] {
            let error = Error::from_raw_os_error(code);
            assert_eq!(ProbeFault::of_route(&error), ProbeFault::of(Cause::NoRoute), "this node has no IPv6");
        }
        let lacking = Error::from_raw_os_error(libc::EAGAIN);
        assert_eq!(ProbeFault::of_route(&lacking).grade, Grade::NotAsked);
    }
}
