//! VRRP timers (RFC 3768 §6.1, RFC 9568 §6.1), derived from the Master's interval.

use lvs_model::vrrp_router::VrrpVersion;
use std::time::Duration;

/// `Skew_Time`: a Backup's extra wait, which lets higher priorities take over first.
pub(super) fn skew(version: VrrpVersion, priority: u8, interval: Duration) -> Duration {
    max_skew(version, interval).saturating_mul(256 - u32::from(priority)) / 256
}

/// The skew after a planned handover between directors. It ends while the former Master still takes
/// packets, and priorities that are ten apart still differ by a millisecond.
pub(super) fn handover_skew(priority: u8) -> Duration {
    Duration::from_micros(100) * (256 - u32::from(priority))
}

/// `Master_Down_Interval` or `Active_Down_Interval`: silence after which the Master is considered
/// down.
pub(super) fn master_down(version: VrrpVersion, priority: u8, interval: Duration) -> Duration {
    interval.saturating_mul(3).saturating_add(skew(version, priority, interval))
}

/// Silence after which every Backup has taken over, whatever its priority.
pub(super) fn max_master_down(version: VrrpVersion, interval: Duration) -> Duration {
    interval.saturating_mul(3).saturating_add(max_skew(version, interval))
}

/// Version 2 uses one second regardless of the interval.
fn max_skew(version: VrrpVersion, interval: Duration) -> Duration {
    match version {
        VrrpVersion::V2(_) => Duration::from_secs(1),
        VrrpVersion::V3 => interval,
    }
}
