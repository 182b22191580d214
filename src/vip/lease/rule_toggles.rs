//! Switches for the lease's safety rules. The simulation disables each one to prove that it detects
//! the resulting violation. Production code enables all of them.

use std::time::Duration;

/// One switch per voter or holder rule in docs/internals/lease.md.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RuleToggles {
    /// Voter 6: a renewal with a shorter ttl does not shorten a promise.
    pub max_of_until: bool,
    /// Voter 3: a round is granted at most once, and in order.
    pub old_rounds: bool,
    /// Voter 5: a request with an older membership is refused.
    pub refuse_older_membership: bool,
    /// Voter 1: a voter grants nothing for one promise duration after it starts.
    pub quiet_after_restart: bool,
    /// Holder 1: a lease counts from before the request was sent.
    pub count_from_t0: bool,
    /// Holder 1: only responses from the round's voters count.
    pub only_round_voters: bool,
    /// Holder 7: a hint in a refusal needs two voters that agree.
    pub two_voter_hints: bool,
    /// Holder 8: the worker's membership also counts until the worker confirms an adopted one.
    pub reported_and_adopted: bool,
    /// Holder 1: joint consensus needs both majorities.
    pub both_majorities: bool,
    /// Voter 7, holder 1: requests and releases apply only to their own incarnation.
    pub same_incarnation: bool,
    /// Voter 6: an address is promised to one node, regardless of group names.
    pub by_address: bool,
    /// Holder 2: the removal reserve follows the measured removal time.
    pub learned_reserve: bool,
    /// Holder 4: a release closes its round and all earlier ones.
    pub dead_rounds: bool,
    /// Holder 3: the VIP is removed before the promise is released.
    pub removal_before_release: bool,
    /// Holder 3: in a graceful handover, the fence closes before the promise is released.
    pub fence_before_release: bool,
    /// Holder 3: a starting guard removes the VIP before it sends anything.
    pub removal_at_start: bool,
    /// Holder 5: a failed renewal releases nothing.
    pub no_release_while_holding: bool,
    /// Voter 8: a batch is renewed only if it matches all promises to the sender.
    pub whole_batch: bool,
    /// Voter and holder: the clock drift margin ε.
    pub drift_margin: bool,
}

impl RuleToggles {
    /// All rules enabled.
    pub const ON: Self = Self {
        max_of_until: true,
        old_rounds: true,
        refuse_older_membership: true,
        quiet_after_restart: true,
        count_from_t0: true,
        only_round_voters: true,
        two_voter_hints: true,
        reported_and_adopted: true,
        both_majorities: true,
        same_incarnation: true,
        by_address: true,
        learned_reserve: true,
        dead_rounds: true,
        removal_before_release: true,
        fence_before_release: true,
        removal_at_start: true,
        no_release_while_holding: true,
        whole_batch: true,
        drift_margin: true,
    };

    pub(super) fn promise_duration(&self, ttl: Duration) -> Duration {
        if self.drift_margin { super::promise_duration(ttl) } else { ttl }
    }

    pub(super) fn hold_duration(&self, ttl: Duration) -> Duration {
        if self.drift_margin { super::hold_duration(ttl) } else { ttl }
    }
}
