//! Formats ages and dates.

use std::time::Duration;
use time::{OffsetDateTime, format_description::BorrowedFormatItem, macros::format_description};

/// Formats a duration with its two largest units.
pub fn age(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 => format!("{ms}ms"),
        1..60 => format!("{seconds}s"),
        60..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h {}m", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// Formats ` for 2m 13s`, or nothing if the duration is unknown.
pub fn for_duration(ms: Option<u64>) -> String {
    ms.map_or_default(|ms| format!(" for {}", age(ms)))
}

/// Formats Unix seconds as a UTC time, to the minute.
pub fn date(unix_s: u64) -> String {
    utc(
        Duration::from_secs(unix_s),
        format_description!("[year]-[month]-[day] [hour]:[minute] UTC"),
    )
}

/// Formats Unix seconds as a UTC date.
pub fn day(unix_s: u64) -> String {
    utc(Duration::from_secs(unix_s), format_description!("[year]-[month]-[day]"))
}

/// Formats Unix milliseconds as an RFC 3339 UTC timestamp.
pub fn timestamp(unix_ms: u64) -> String {
    let format =
        format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    utc(Duration::from_millis(unix_ms), format)
}

/// Any time after the year 9999 is "never".
fn utc(since_1970: Duration, format: &[BorrowedFormatItem<'_>]) -> String {
    let at =
        since_1970.try_into().ok().and_then(|span| OffsetDateTime::UNIX_EPOCH.checked_add(span));
    at.and_then(|at| at.format(format).ok()).unwrap_or_else(|| "never".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_have_two_units() {
        let shown: Vec<String> =
            [0, 999, 59_999, 60_000, 133_000, 3_600_000, 90_000_000].into_iter().map(age).collect();
        assert_eq!(shown, ["0ms", "999ms", "59s", "1m 0s", "2m 13s", "1h 0m", "1d 1h"]);
    }

    #[test]
    fn dates_are_in_utc_to_the_minute() {
        assert_eq!(date(1_795_000_000), "2026-11-18 11:06 UTC");
        assert_eq!((date(0).as_str(), date(u64::MAX).as_str()), ("1970-01-01 00:00 UTC", "never"));
    }

    #[test]
    fn timestamps_have_three_decimals() {
        assert_eq!(timestamp(1_795_000_000_050), "2026-11-18T11:06:40.050Z");
        assert_eq!(timestamp(u64::MAX), "never");
    }
}
