//! What the result of a probe says of the server's certificate, written and found again. Pure.

use crate::verdict::Observation;

const OF_CERTIFICATE: &str = "its certificate ";

/// The end of the text of a probe that has passed: the server stays up. `days`: until the certificate ends; `None`: it is not valid now.
///
/// It changes once a day at most, because every change is told to all nodes.
pub fn note(days: Option<i64>) -> String {
    match days {
        Some(days) => format!("{OF_CERTIFICATE}ends in {days} days"),
        None => format!("{OF_CERTIFICATE}has expired or is not valid yet"),
    }
}

/// What an observation says so, as `ends in 12 days`.
pub fn noted(observation: &Observation) -> Option<&str> {
    let (_, said) = observation.reason.rsplit_once(OF_CERTIFICATE)?;
    // What follows is how long the probe took (`ProbeResult::reason`), and what other checks of the server have found.
    let said = said.split("; ").next()?;
    said.rsplit_once(" in ").map(|(noted, _)| noted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        health::{hysteresis::Grade, observer::ProbeResult},
        verdict::Finding,
    };
    use std::time::Duration;

    #[test]
    fn what_is_noted_is_found_in_an_observation() {
        let observed = |what: String| {
            let answer = ProbeResult { grade: Grade::Passed, what, weight: None, took: Duration::from_millis(3) };
            Observation { seen: Finding::Up, reason: answer.reason().into(), weight: None, since_unix_ms: 0, fingerprint: 0 }
        };
        let found = |days| noted(&observed(format!("200; {}", note(days)))).map(str::to_owned);
        assert_eq!(found(Some(12)).as_deref(), Some("ends in 12 days"));
        assert_eq!(found(None).as_deref(), Some("has expired or is not valid yet"));
        assert_eq!(noted(&observed("200".to_owned())), None);
        let mut several = observed(format!("200; {}", note(Some(12))));
        several.reason = arcstr::format!("{}; check 2 (tcp): connected in 1 ms", several.reason);
        assert_eq!(noted(&several), Some("ends in 12 days"));
    }
}
