//! Delivery errors.

use lvs_model::ProxyUrl;
use std::time::Duration;

/// A failed attempt. The reason contains no secrets.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SendError {
    /// Nothing was sent, and no other message would get through either.
    #[error("{0}")]
    Unreachable(String),
    /// This message may be accepted later. The receiver wants no request for the given time.
    #[error("{0}")]
    Temporary(String, Duration),
    /// The receiver does not accept this message.
    #[error("{0}")]
    Refused(String),
}

impl SendError {
    /// A temporary failure without a retry delay from the receiver.
    pub fn temporary(reason: String) -> Self {
        Self::Temporary(reason, Duration::ZERO)
    }

    /// Names the proxy that the attempt went through.
    pub(super) fn through(mut self, proxy: &ProxyUrl) -> Self {
        let (Self::Unreachable(why) | Self::Temporary(why, _) | Self::Refused(why)) = &mut self;
        *why = format!("through the proxy {proxy}: {why}");
        self
    }
}
