//! Value parsers that several commands share.

use lvs_config::value;
use lvs_model::{DurationText, LabelName, LabelValue, Role, Roles};
use std::time::Duration;

pub(super) fn seconds(text: &str) -> Result<Duration, String> {
    text.parse::<f64>()
        .ok()
        .or_else(|| Some(text.parse::<DurationText>().ok()?.0.as_secs_f64()))
        .filter(|seconds| (0.1..=3600.0).contains(seconds))
        .map(Duration::from_secs_f64)
        .ok_or_else(|| "use a number of seconds from 0.1 to 3600".to_owned())
}

pub(super) fn server(text: &str) -> Result<String, String> {
    match text.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) =>
        {
            Ok(text.to_owned())
        }
        _ => Err("use HOST:PORT, for example 10.0.0.11:7443".to_owned()),
    }
}

pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    text.parse::<DurationText>().map(|timeout| timeout.0)
}

/// A timeout in whole seconds, which are also the unit of a bare number.
pub(super) fn timeout_s(text: &str) -> Result<u32, String> {
    let seconds = in_units(text, 1000).filter(|seconds| (1..=86_400).contains(seconds));
    seconds.ok_or_else(|| "use a time from 1s to 24h, like 90s or 5m".to_owned())
}

pub(super) fn bfd_interval_ms(text: &str) -> Result<u32, String> {
    let ms = in_units(text, 1).filter(|ms| (10..=60_000).contains(ms));
    ms.ok_or_else(|| "use a time from 10ms to 60s".to_owned())
}

/// A bare number, or a duration rounded up to whole units.
fn in_units(text: &str, unit_ms: u128) -> Option<u32> {
    text.parse().ok().or_else(|| timeout(text).ok()?.as_millis().div_ceil(unit_ms).try_into().ok())
}

pub(super) fn roles(text: &str) -> Result<Roles, String> {
    let listed: Result<Vec<Role>, String> = text.split(',').map(value::role).collect();
    Roles::new(listed?).ok_or_else(|| "name at least one role".to_owned())
}

pub(super) fn label(text: &str) -> Result<(LabelName, LabelValue), String> {
    let (name, given) = text.split_once('=').ok_or("write a label as NAME=VALUE, like role=web")?;
    Ok((value::lower_case_name(name.trim())?, value::lower_case_name(given.trim())?))
}
