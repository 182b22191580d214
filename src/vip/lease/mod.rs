//! The VIP lease: pure voter and holder state machines, and the messages between guards. See
//! docs/internals/lease.md.

mod candidate_rank;
mod fallback;
mod holder;
mod holder_state;
pub mod message;
mod refusal_hints;
pub(crate) mod renewal_batch;
mod rounds;
#[doc(hidden)]
pub mod rule_toggles;
mod tally;
pub(crate) mod voter;

pub use fallback::{ArpKind, Fallback, FallbackContext, FallbackEffect, FallbackEvent, LeaseSide};
pub use holder::{Holder, HolderEffect, HolderEvent, HolderState, LeaseTiming, OFFERS_WITHIN_TTLS};
pub use message::{AdvertState, HolderIncarnation, LeaseMessage, RefusalReason, Round};
pub use voter::{Voter, VoterEffect, VoterEvent};

use std::time::Duration;

/// Clock drift margin ε: twice the 1% by which two clocks are assumed to differ in rate.
pub const EPSILON_PERCENT: u32 = 2;

/// Returns `ttl·(1+ε)`, the time a voter keeps a promise, counted from after the grant.
pub fn promise_duration(ttl: Duration) -> Duration {
    ttl + ttl * EPSILON_PERCENT / 100
}

/// Returns `ttl·(1−ε)`, the time a holder relies on a lease, counted from before the request.
pub fn hold_duration(ttl: Duration) -> Duration {
    ttl - ttl * EPSILON_PERCENT / 100
}

/// Returns true if `granted` holds for a majority of every voter set (two during joint consensus).
/// False if there are no sets.
pub fn majority_of_each<'a, T: Ord + 'a>(
    sets: &'a [std::collections::BTreeSet<T>],
    granted: impl Fn(&T) -> bool,
) -> bool {
    !sets.is_empty()
        && sets.iter().all(|set| set.iter().filter(|node| granted(node)).count() * 2 > set.len())
}
