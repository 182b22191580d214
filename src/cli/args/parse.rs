//! Value parsers that several commands share.

use lvs_model::{DurationText, LabelName, LabelValue, Role, Roles, config::value};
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

pub(super) fn roles(text: &str) -> Result<Roles, String> {
    let listed: Result<Vec<Role>, String> = text.split(',').map(value::role).collect();
    Roles::new(listed?).ok_or_else(|| "name at least one role".to_owned())
}

pub(super) fn label(text: &str) -> Result<(LabelName, LabelValue), String> {
    let (name, given) = text.split_once('=').ok_or("write a label as NAME=VALUE, like role=web")?;
    Ok((value::lower_case_name(name.trim())?, value::lower_case_name(given.trim())?))
}
