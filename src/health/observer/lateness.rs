//! Detects that this node's timers run late, in which case its probes may time out through no fault
//! of the server.

use lvs_base::clock::BootInstant;
use std::time::Duration;

/// A probe that starts this long after its deadline is late.
const LATE_THRESHOLD: Duration = Duration::from_millis(200);
/// The node runs late once this many of the last 16 seconds had late probes, until none has.
const MIN_LATE_SECONDS: u32 = 4;

/// One bit for each of the last 16 seconds, set if a probe started late in it. Counting seconds
/// keeps one short pause from counting once per server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lateness {
    late: u16,
    /// The second since boot that the lowest bit stands for.
    second: u64,
    runs_late: bool,
}

impl Lateness {
    /// Records that probes start now, `after` the earliest was due. Returns true if the node runs
    /// late.
    pub fn record_start(&mut self, after: Duration, now: BootInstant) -> bool {
        let second = now.since_boot().as_secs();
        let elapsed = u32::try_from(second.saturating_sub(self.second)).unwrap_or(u32::MAX);
        self.late =
            self.late.checked_shl(elapsed).unwrap_or(0) | u16::from(after >= LATE_THRESHOLD);
        self.second = second;
        self.runs_late = if self.runs_late {
            self.late != 0
        } else {
            self.late.count_ones() >= MIN_LATE_SECONDS
        };
        self.runs_late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds starts (`+` on time, `-` late) at the given rate. The result has `L` wherever the node
    /// runs late.
    fn runs(starts: &str, per_second: u64) -> String {
        let mut lateness = Lateness::default();
        let started = |(number, letter): (u64, char)| {
            let now = BootInstant::from_boot(Duration::from_secs(100 + number / per_second));
            lateness.record_start(Duration::from_millis(if letter == '-' { 200 } else { 199 }), now)
        };
        (0..).zip(starts.chars()).map(started).map(|late| if late { 'L' } else { '.' }).collect()
    }

    #[test]
    fn repeated_pauses_count_as_late_until_they_stop() {
        assert_eq!(runs("++-++++++++++++++++-+", 1), ".".repeat(21));
        assert_eq!(runs("-+-+-+-", 1), "......L");
        assert_eq!(
            runs(&("----".to_owned() + &"+".repeat(17)), 1),
            "...".to_owned() + &"L".repeat(16) + ".."
        );
        assert_eq!(
            runs(&"-".repeat(31), 10),
            ".".repeat(30) + "L",
            "many starts in one second are one pause"
        );
    }
}
