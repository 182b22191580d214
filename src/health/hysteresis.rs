//! Hysteresis: a target goes down after `fall` consecutive failures, and up again after `rise`
//! consecutive successes.

use crate::result::ProbeOutcome;
use lvs_model::verdict::HealthState;

/// An observer's position between up and down.
///
/// ```text
///                   pass                  fail
/// Unknown ────────────────────▶ Up ──────────────▶ Suspect(n)
///    │ fail                   ▲ ▲ ▲      pass        │  │
///    ▼             pass       │ │ └──────────────────┘  │
/// Doubtful(n) ────────────────┘ │ `rise` passes         │ `fall` failures
///    │         `fall` failures  │                       │
///    └─────────────────────▶ Down(m) ◀──────────────────┘
/// ```
///
/// A failure in `Down` resets `m`. Any state can become `Unable`, which is left like `Unknown`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Hysteresis {
    /// No result yet.
    #[default]
    Unknown,
    /// No result yet, after this many consecutive failures.
    Doubtful(u8),
    Up,
    /// Still up, after this many consecutive failures.
    Suspect(u8),
    /// Down, with this many consecutive successes since.
    Down(u8),
    /// This node cannot probe.
    Unable,
}

impl Hysteresis {
    /// The state after one more probe. Initially one success is enough for up, so that a starting
    /// cluster does not wait for `rise`.
    #[must_use]
    pub fn after(self, outcome: ProbeOutcome, fall: u8, rise: u8) -> Self {
        match (self, outcome) {
            (unchanged, ProbeOutcome::Skipped) => unchanged,
            (_, ProbeOutcome::Unable) => Hysteresis::Unable,
            (
                Hysteresis::Unknown
                | Hysteresis::Unable
                | Hysteresis::Doubtful(_)
                | Hysteresis::Up
                | Hysteresis::Suspect(_),
                ProbeOutcome::Passed,
            ) => Hysteresis::Up,
            (Hysteresis::Unknown | Hysteresis::Unable, ProbeOutcome::Failed) => {
                after_failure(1, fall, Hysteresis::Doubtful)
            }
            (Hysteresis::Doubtful(failed), ProbeOutcome::Failed) => {
                after_failure(failed.saturating_add(1), fall, Hysteresis::Doubtful)
            }
            (Hysteresis::Up, ProbeOutcome::Failed) => after_failure(1, fall, Hysteresis::Suspect),
            (Hysteresis::Suspect(failed), ProbeOutcome::Failed) => {
                after_failure(failed.saturating_add(1), fall, Hysteresis::Suspect)
            }
            (Hysteresis::Down(passed), ProbeOutcome::Passed)
                if passed.saturating_add(1) >= rise =>
            {
                Hysteresis::Up
            }
            (Hysteresis::Down(passed), ProbeOutcome::Passed) => {
                Hysteresis::Down(passed.saturating_add(1))
            }
            (Hysteresis::Down(_), ProbeOutcome::Failed) => Hysteresis::Down(0),
        }
    }

    /// The state to publish, or `None` if there is no result yet.
    pub const fn health_state(self) -> Option<HealthState> {
        match self {
            Hysteresis::Unknown | Hysteresis::Doubtful(_) => None,
            Hysteresis::Up => Some(HealthState::Up),
            Hysteresis::Suspect(_) => Some(HealthState::Suspect),
            Hysteresis::Down(_) => Some(HealthState::Down),
            Hysteresis::Unable => Some(HealthState::Unable),
        }
    }

    /// Returns true while a failure awaits confirmation. The next probe then follows after `retry`
    /// instead of waiting for its slot.
    pub const fn is_confirming(self) -> bool {
        match self {
            Hysteresis::Doubtful(_) | Hysteresis::Suspect(_) => true,
            Hysteresis::Unknown | Hysteresis::Up | Hysteresis::Down(_) | Hysteresis::Unable => {
                false
            }
        }
    }
}

fn after_failure(failed: u8, fall: u8, not_yet: fn(u8) -> Hysteresis) -> Hysteresis {
    if failed >= fall { Hysteresis::Down(0) } else { not_yet(failed) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// One letter per probe: `+` passed, `-` failed, `x` unable, `.` skipped.
    fn outcome(letter: char) -> ProbeOutcome {
        match letter {
            '+' => ProbeOutcome::Passed,
            '-' => ProbeOutcome::Failed,
            'x' => ProbeOutcome::Unable,
            _ => ProbeOutcome::Skipped,
        }
    }

    fn after(probes: &str, fall: u8, rise: u8) -> Hysteresis {
        probes
            .chars()
            .fold(Hysteresis::default(), |state, letter| state.after(outcome(letter), fall, rise))
    }

    #[test]
    fn probe_sequences_give_expected_states() {
        use HealthState::{Down, Suspect, Unable, Up};
        for (probes, fall, rise, expected) in [
            ("", 3, 2, None),
            (".", 3, 2, None),
            ("+", 3, 2, Some(Up)),
            ("--", 3, 2, None),
            ("---", 3, 2, Some(Down)),
            ("--+", 3, 2, Some(Up)),
            ("+-", 3, 2, Some(Suspect)),
            ("+-+-+-", 3, 2, Some(Suspect)),
            ("+---", 3, 2, Some(Down)),
            ("+-.-.-", 3, 2, Some(Down)),
            ("---+", 3, 2, Some(Down)),
            ("---+-+", 3, 2, Some(Down)),
            ("---++", 3, 2, Some(Up)),
            ("---+.+", 3, 2, Some(Up)),
            ("+-", 1, 1, Some(Down)),
            ("+-+", 1, 1, Some(Up)),
            ("x", 3, 2, Some(Unable)),
            ("+x", 3, 2, Some(Unable)),
            ("---x.", 3, 2, Some(Unable)),
            ("x+", 3, 2, Some(Up)),
            ("---x+", 3, 2, Some(Up)),
            ("x--", 3, 2, None),
            ("+x---", 3, 2, Some(Down)),
        ] {
            assert_eq!(after(probes, fall, rise).health_state(), expected, "{probes}");
        }
    }

    /// Reference model that rescans the whole sequence: the last completed run decides. Probes
    /// before an `x` do not count.
    fn reference_model(probes: &str, fall: usize, rise: usize) -> Option<HealthState> {
        let results: Vec<char> = probes
            .rsplit('x')
            .next()
            .unwrap_or("")
            .chars()
            .filter(|letter| *letter != '.')
            .collect();
        if probes.contains('x') && results.is_empty() {
            return Some(HealthState::Unable);
        }
        let mut state = None;
        for end in 1..=results.len() {
            let run = results[..end]
                .iter()
                .rev()
                .take_while(|letter| **letter == results[end - 1])
                .count();
            let enough = if state.is_none() { 1 } else { rise };
            state = match results[end - 1] {
                '-' if run >= fall => Some(HealthState::Down),
                '+' if run >= enough || state != Some(HealthState::Down) => Some(HealthState::Up),
                '-' if matches!(state, Some(HealthState::Up | HealthState::Suspect)) => {
                    Some(HealthState::Suspect)
                }
                _ => state,
            };
        }
        state
    }

    proptest! {
        #[test]
        fn hysteresis_matches_reference_model(
            probes in prop::collection::vec(0_usize..4, 0..21),
            fall in 1_u8..5,
            rise in 1_u8..5,
        ) {
            let probes: String =
                probes.into_iter().map(|letter| ['+', '.', 'x', '-'][letter]).collect();
            prop_assert_eq!(
                after(&probes, fall, rise).health_state(),
                reference_model(&probes, fall.into(), rise.into()),
                "{}",
                probes
            );
        }
    }
}
