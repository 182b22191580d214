//! The voter's handling of batched renewals.

use super::{Voter, promises::BatchRequest, transition_time};
use crate::lease::{message::LeaseMessage, refusal_hints::MAX_ROUND};
use lvs_base::clock::BootInstant;
use lvs_model::MembershipId;

impl Voter {
    /// Renews all or nothing, by the rules for single requests. The sender learns the reason from
    /// the per-group requests that follow.
    pub(super) fn renew(
        &mut self,
        request: BatchRequest,
        membership: MembershipId,
        now: BootInstant,
    ) -> LeaseMessage {
        let round = request.round;
        let in_transition = now < self.candidates_changed_at + transition_time(self.ttl_max);
        let may_grant = self.quiet_remaining(now).is_none()
            && !self.clock_is_fast
            && round < MAX_ROUND
            && request.ttl <= self.ttl_max;
        let (Some(own), Some(candidates), true) = (&self.membership, &self.candidates, may_grant)
        else {
            return LeaseMessage::NotRenewed { round };
        };
        let is_known = membership >= own.id || !self.toggles.refuse_older_membership;
        // Existing leases stay renewable during a configuration transition.
        let may_hold = |group: &_| {
            in_transition
                || candidates.get(group).is_some_and(|allowed| allowed.contains(&request.from))
        };
        match is_known && self.promises.renew_all(request, may_hold, self.toggles, now) {
            true => LeaseMessage::Renewed { round },
            false => LeaseMessage::NotRenewed { round },
        }
    }
}
