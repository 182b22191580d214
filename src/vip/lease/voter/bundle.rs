//! The voter's handling of batched renewals.

use super::{Voter, promises::BundleAsk, transition};
use lvs_base::clock::BootInstant;
use crate::lease::{lessons::LAST_ROUND, message::LeaseMessage};
use lvs_model::MembershipId;

impl Voter {
    /// Renews all or nothing, by the rules for single requests. The sender learns the reason from
    /// the per-group requests that follow.
    pub(super) fn renew(&mut self, asked: BundleAsk, membership: MembershipId, now: BootInstant) -> LeaseMessage {
        let round = asked.round;
        let in_transition = now < self.rules_since + transition(self.ttl_max);
        let may_grant = self.quiet(now).is_none() && !self.clock_is_fast && round < LAST_ROUND && asked.ttl <= self.ttl_max;
        let (Some(own), Some(candidates), true) = (&self.membership, &self.candidates, may_grant) else {
            return LeaseMessage::NotRenewed { round };
        };
        let is_known = membership >= own.id || !self.toggles.refuse_older_membership;
        // Existing leases stay renewable during a configuration transition.
        let may_have = |group: &_| in_transition || candidates.get(group).is_some_and(|allowed| allowed.contains(&asked.from));
        match is_known && self.promises.renew_all(asked, may_have, self.toggles, now) {
            true => LeaseMessage::Renewed { round },
            false => LeaseMessage::NotRenewed { round },
        }
    }
}
