//! Passes the Raft voters to the guard's lease voter.

use lvs_cluster::raft::{MembershipObserver, MembershipObserverError};
use lvs_model::LeaseMembership;
use lvs_vip::guard::GuardHandle;

pub struct GuardMembership(pub GuardHandle);

#[async_trait::async_trait]
impl MembershipObserver for GuardMembership {
    async fn effective(&self, membership: LeaseMembership) -> Result<(), MembershipObserverError> {
        self.0
            .membership_known(membership)
            .await
            .map_err(|gone| MembershipObserverError(gone.to_string()))
    }
}
