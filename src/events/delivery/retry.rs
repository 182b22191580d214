//! Schedules retries of messages and paces requests to a receiver. Pure.
//!
//! Times are durations since the start of the receiver's task.

use super::error::SendError;
use lvs_base::backoff::Backoff;
use std::time::Duration;

const BACKOFF: Backoff =
    Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(60) };
/// A longer `Retry-After` is capped at this.
const MAX_RETRY_AFTER: Duration = Duration::from_mins(10);

/// The schedule of one message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Retry {
    /// The earliest time of its next attempt.
    pub(super) due: Duration,
    failures: u32,
}

impl Retry {
    pub(super) fn at(due: Duration) -> Self {
        Self { due, failures: 0 }
    }

    pub(super) fn has_failed(self) -> bool {
        self.failures > 0
    }
}

/// The schedule of one receiver.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// The pause between requests that stays within the service's rate limit.
    gap: Duration,
    not_before: Duration,
    /// Consecutive attempts that did not reach the receiver.
    outages: u32,
    /// The last attempt did not reach it. Unlike `outages`, only another attempt changes this.
    is_unreachable: bool,
    /// Different messages that have failed since the last success.
    failed_messages: u32,
}

impl Pacer {
    pub(super) fn new(gap: Duration) -> Self {
        Self { gap, ..Self::default() }
    }

    /// The time at which a message that is due may be sent.
    pub(super) fn earliest(&self, retry: Retry) -> Duration {
        retry.due.max(self.not_before)
    }

    pub(super) fn succeeded(&mut self, now: Duration) {
        *self = Self { not_before: now + self.gap, ..Self::new(self.gap) };
    }

    pub(super) const fn is_in_outage(&self) -> bool {
        self.is_unreachable
    }

    /// Ends the backoff of an outage.
    pub(super) fn retry_outage(&mut self, now: Duration) {
        if std::mem::take(&mut self.outages) > 0 {
            self.not_before = self.not_before.min(now + self.gap);
        }
    }

    /// Returns the new schedule of the message.
    ///
    /// A wait that the receiver asks for applies to all messages, as its rate limit does. Otherwise
    /// one failing message delays only itself. Once a second one fails, the cause is probably the
    /// receiver, and all messages back off.
    pub(super) fn failed(&mut self, retry: Retry, error: &SendError, now: Duration) -> Retry {
        let failures = retry.failures.saturating_add(1);
        let postponed = Retry { due: now + BACKOFF.after(failures), failures };
        self.is_unreachable = matches!(error, SendError::Unreachable(_));
        let (pause, retry) = match error {
            SendError::Unreachable(_) => {
                self.outages = self.outages.saturating_add(1);
                (BACKOFF.after(self.outages), retry)
            }
            SendError::Temporary(_, wait) if !wait.is_zero() => {
                (MAX_RETRY_AFTER.min(*wait), postponed)
            }
            SendError::Temporary(..) if !retry.has_failed() => {
                self.failed_messages = self.failed_messages.saturating_add(1);
                (BACKOFF.after(self.failed_messages - 1), postponed)
            }
            SendError::Temporary(..) | SendError::Refused(_) => (Duration::ZERO, postponed),
        };
        self.not_before = now + pause.max(self.gap);
        retry
    }
}
