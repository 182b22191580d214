//! How long a copy may list a connection table. No I/O.

use super::message::Extent;
use std::time::Duration;

pub const QUICK_LISTING_TIMEOUT: Duration = Duration::from_millis(600);
/// Kernels before Linux 6.13 take half a minute to list a hundred thousand connections.
pub const FULL_LISTING_TIMEOUT: Duration = Duration::from_secs(90);
/// Sync misses mainly the youngest connections. A copy helps them only within the 10 s for which
/// the successor withholds resets, and both directors must list their tables in that time.
const FINAL_LISTING_TIMEOUT: Duration = Duration::from_secs(5);
/// A move interrupts a resync, so it never waits for this.
const RESYNC_IMPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// The time for which the sender lists its table. With the relay, only the receiver knows whether
/// sync has reached it.
pub const fn sender_timeout(extent: Extent, is_multicast: bool) -> Duration {
    match extent {
        Extent::Quick => QUICK_LISTING_TIMEOUT,
        Extent::FinalAfterRelay => FINAL_LISTING_TIMEOUT,
        Extent::Final if is_multicast => FINAL_LISTING_TIMEOUT,
        Extent::Final | Extent::Whole => FULL_LISTING_TIMEOUT,
    }
}

/// The time for which the receiver lists its own table. Other imports wait meanwhile.
pub const fn receiver_timeout(extent: Extent) -> Duration {
    match extent {
        Extent::Quick => QUICK_LISTING_TIMEOUT,
        Extent::Final | Extent::FinalAfterRelay => FINAL_LISTING_TIMEOUT,
        Extent::Whole => RESYNC_IMPORT_TIMEOUT,
    }
}
