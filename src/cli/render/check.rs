//! Renders the results of `check`.

use super::{
    WIDTH,
    grid::{Cell, Grid, Row},
    text::{Palette, Tone, clean, columns},
};
use lvs_health::{hysteresis::Grade, observer::ProbeResult};
use lvs_model::state::Target;
use std::net::SocketAddr;

/// A longer reason is printed below its row.
const REASON: usize = 32;

/// The result of one probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate) struct Probed {
    pub(in crate) target: Target,
    pub(in crate) address: SocketAddr,
    pub(in crate) result: ProbeResult,
}

/// Returns the name of an outcome, as used in text and JSON output.
pub(in crate) const fn outcome(grade: Grade) -> &'static str {
    match grade {
        Grade::Passed => "passed",
        Grade::Failed => "failed",
        Grade::NotAsked => "not-asked",
        Grade::Unable => "unable",
    }
}

/// Renders a table of results.
pub(in crate) fn probed(probes: &[Probed], palette: Palette) -> String {
    let rows = probes.iter().map(row).collect();
    let lines = Grid { headers: vec!["SERVER", "ADDRESS", "RESULT", "TIME", "REASON"], rows }.lines(0, WIDTH, palette);
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn row(Probed { target, address, result }: &Probed) -> Row {
    let tone = match result.grade {
        Grade::Passed => Tone::Good,
        Grade::Failed => Tone::Bad,
        Grade::NotAsked | Grade::Unable => Tone::Warn,
    };
    let (reason, ms) = (clean(&result.what.to_string()), format!("{:.1} ms", result.took.as_secs_f64() * 1000.0));
    let (short, notes) = if columns(&reason) > REASON { (String::new(), vec![reason.into()]) } else { (reason, Vec::new()) };
    let cells: Vec<Cell> = vec![
        target.to_string().into(),
        address.to_string().into(),
        Cell::new(tone, outcome(result.grade)),
        ms.into(),
        short.into(),
    ];
    Row { cells, notes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn long_reason_is_printed_below_its_row() {
        let probe = |server: &str, grade, what: &str| Probed {
            target: Target { service: "http".parse().unwrap(), server: server.parse().unwrap() },
            address: "10.0.0.21:80".parse().unwrap(),
            result: ProbeResult { grade, what: what.into(), weight: None, took: Duration::from_micros(1300) },
        };
        let long = "timeout after 500 ms in connect, for one reason or another";
        let shown = probed(&[probe("r1", Grade::Passed, "200"), probe("r2", Grade::Failed, long)], Palette { colours: false });
        assert_eq!(
            shown,
            format!(
                "SERVER   ADDRESS       RESULT  TIME    REASON\n\
                 http/r1  10.0.0.21:80  passed  1.3 ms  200\n\
                 http/r2  10.0.0.21:80  failed  1.3 ms\n  {long}\n"
            )
        );
    }
}
