//! Passes the effective membership to the guard before it is reported as stored (see
//! docs/internals/lease.md).

use lvs_model::LeaseMembership;

/// The guard did not acknowledge a membership. The log stops and the worker restarts.
#[derive(Debug, thiserror::Error)]
#[error("cannot send the voters to the guard: {0}")]
pub struct MembershipObserverError(pub String);

/// The receiver of effective memberships: the guard.
#[async_trait::async_trait]
pub trait MembershipObserver: Send + Sync + 'static {
    /// Reports the log's effective membership and waits for the acknowledgement. Truncation may
    /// revert it to an older one.
    ///
    /// Called on the log's thread, one at a time, in log order.
    ///
    /// # Errors
    /// The log rejects all later writes.
    async fn effective(&self, membership: LeaseMembership) -> Result<(), MembershipObserverError>;
}

/// Used while founding a cluster. No guard runs yet; it gets the stored membership when it starts.
pub(super) struct NoGuard;

#[async_trait::async_trait]
impl MembershipObserver for NoGuard {
    async fn effective(&self, _: LeaseMembership) -> Result<(), MembershipObserverError> {
        Ok(())
    }
}
