//! Value parsers for command-line arguments.

use rustix::process::Signal;
use std::time::Duration;

pub fn millis(text: &str) -> Result<Duration, String> {
    let ms: f64 = text.parse().map_err(|_| format!("{text:?} is not a number of milliseconds"))?;
    if !(ms > 0.0 && ms < 1e9) {
        return Err(format!("{text:?} milliseconds is out of range"));
    }
    Ok(Duration::from_secs_f64(ms / 1e3))
}

/// Parses a positive number of seconds, for `value_parser`.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| format!("{text:?} is not a number of seconds"))?;
    if !(seconds > 0.0 && seconds < 1e6) {
        return Err(format!("{text:?} seconds is out of range"));
    }
    Ok(Duration::from_secs_f64(seconds))
}

pub fn at_least_zero(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|number: &f64| (0.0..1e6).contains(number))
        .ok_or_else(|| format!("{text:?} is not a number of 0 or more"))
}

pub fn percent(text: &str) -> Result<f64, String> {
    at_least_zero(text)
        .ok()
        .filter(|&number| number <= 100.0)
        .ok_or_else(|| format!("{text:?} is not a percentage (0 to 100)"))
}

pub fn signal(text: &str) -> Result<Signal, String> {
    match text.trim_start_matches("SIG") {
        "TERM" | "15" => Ok(Signal::TERM),
        "INT" | "2" => Ok(Signal::INT),
        "KILL" | "9" => Ok(Signal::KILL),
        "HUP" | "1" => Ok(Signal::HUP),
        "QUIT" | "3" => Ok(Signal::QUIT),
        other => Err(format!("unknown signal {other:?}: use TERM, INT, KILL, HUP or QUIT")),
    }
}
