//! Fallback timing, derived from the lease timing.

use crate::lease::holder_state::LeaseTiming;
use std::time::Duration;

/// Probes before the VIP is claimed (`PROBE_NUM`, RFC 5227 §1.1).
pub(super) const PROBES: u32 = 3;

/// See "Fallback mode" in docs/internals/lease.md.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    /// Duration of a fallback hold without renewal.
    pub ttl: Duration,
    /// Time reserved for removing the VIP.
    pub removal: Duration,
    /// Interval between adverts, and between renewals.
    pub advert: Duration,
    /// A holder is considered down after three missed adverts.
    pub master_down: Duration,
    /// Extra delay per director that goes first.
    pub skew: Duration,
    /// Fallback begins after this long without a majority. By then any lease that this node's
    /// voters knew of has expired.
    pub silence: Duration,
    /// Longer wait if no majority has responded since startup: the network may not be ready yet.
    pub silence_at_first: Duration,
    /// Wait after each probe. RFC 5227 waits 1 to 2 s, for sleeping hosts and links that just came
    /// up. Here directors respond within a millisecond or two, and a link is used only after it has
    /// been up for a second.
    pub probe: Duration,
    /// Time one director needs to finish probing.
    pub stand_back: Duration,
    /// Delay of a lease request after quorum returns or after the last fallback advert.
    pub deference: Duration,
    /// Upper limit of that delay.
    pub longest_deference: Duration,
    /// Once quorum is back, a fallback holder must win the lease within this time or release the
    /// VIP.
    pub until_a_lease: Duration,
    /// Backoff after the kernel rejects the VIP.
    pub back_off: Duration,
}

impl Times {
    pub fn of(LeaseTiming { ttl, removal, .. }: LeaseTiming) -> Self {
        let advert = ttl / 4;
        let probe = (ttl / 6).clamp(Duration::from_millis(20), Duration::from_millis(200));
        Self {
            ttl,
            removal,
            advert,
            master_down: advert * 3,
            skew: advert / 2,
            silence: ttl * 2,
            silence_at_first: ttl * 10,
            probe,
            stand_back: probe * (PROBES + 1),
            deference: advert * 3 / 2,
            longest_deference: ttl * 10,
            until_a_lease: ttl * 4,
            back_off: ttl * 10,
        }
    }
}
