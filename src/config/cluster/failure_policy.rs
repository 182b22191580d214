//! Parses and writes `drain_failed` and `fail_open`.
//!
//! Both are off in a service that was stored below level 5. `export` writes this out, so that neither
//! an exported file nor a single edit turns them on.

use crate::{
    document::{TableReader, boolean, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{
    DEFAULT_DRAIN_FAILED, DurationText, Keys, Listener, Protocol, Service, WhenDown,
    state::{MAX_DRAIN, RuleSet},
};
use std::{
    fmt::{self, Write},
    time::Duration,
};

const NO_DRAIN: &str = "drain_failed = \"0s\"";
const FAIL_CLOSED: &str = "fail_open = false";

/// UDP has no connections to keep, and a flow would stay on the failed server.
fn has_connections(listener: &Listener) -> bool {
    !matches!(listener, Listener::Ports(Protocol::Udp, _))
}

/// Sets both fields of `when_down`, whose other fields are already read.
pub(super) fn read(
    table: &mut TableReader<'_>,
    listener: Option<&Listener>,
    when_down: &mut WhenDown,
    problems: &mut ProblemCollector<'_>,
) {
    let is_own = table.has_own("drain_failed");
    let times = text(value::duration(Duration::ZERO..=MAX_DRAIN));
    let written = table.optional("drain_failed", times, problems);
    let obstacle = if when_down.inhibit {
        Some("`inhibit = true` keeps connections without a limit: remove one of the two")
    } else if !listener.is_none_or(has_connections) {
        Some("UDP flows have no end that a failed server could wait for: remove it")
    } else {
        None
    };
    if let Some((time, why)) = written.as_ref().zip(obstacle)
        && is_own
        && !time.value.is_zero()
    {
        problems.add(time.at, format!("`drain_failed`: {why}"));
    }
    let default = (!table.has("inhibit")).then_some(DEFAULT_DRAIN_FAILED);
    when_down.drain_failed = written
        .map(|time| time.value)
        .or(default)
        .filter(|time| !time.is_zero() && obstacle.is_none());
    let written = table.optional("fail_open", boolean, problems).map(|on| on.value);
    when_down.fail_open = written.unwrap_or(when_down.floor.is_none());
}

/// Gives every service the default policies, for rules from a source that has none.
pub fn use_default_failure_policies(rules: &mut RuleSet) {
    for service in rules.services.values_mut() {
        service.when_down.drain_failed = default_drain(service);
        service.when_down.fail_open = service.when_down.floor.is_none();
    }
}

fn default_drain(service: &Service) -> Option<Duration> {
    let drains = !service.when_down.inhibit && has_connections(&service.listener);
    drains.then_some(DEFAULT_DRAIN_FAILED)
}

/// The lines that differ from the defaults, for a service that is written from its resolved form.
fn lines(service: &Service) -> [Option<String>; 2] {
    let WhenDown { drain_failed, fail_open, floor, .. } = &service.when_down;
    [
        (*drain_failed != default_drain(service)).then(|| {
            let time = drain_failed.map(|time| quoted(&DurationText(time).to_string()));
            time.map_or(NO_DRAIN.to_owned(), |time| format!("drain_failed = {time}"))
        }),
        (*fail_open != floor.is_none()).then(|| format!("fail_open = {fail_open}")),
    ]
}

pub(super) fn write(out: &mut String, service: &Service) -> fmt::Result {
    lines(service).iter().flatten().try_for_each(|line| writeln!(out, "{line}"))
}

/// Removes the lines that turn a policy off from a service's written form. A service then equals
/// the one that was stored without them, and [`write_missing`] puts them back.
pub(super) fn without_off_lines(keys: Keys, shared: &Keys) -> Keys {
    let is_redundant = |line: &str| {
        line == NO_DRAIN && !names(shared, "drain_failed") && !names(shared, "inhibit")
            || line == FAIL_CLOSED && !names(shared, "fail_open")
    };
    let strip = |text: String| -> String {
        text.split_inclusive('\n').filter(|line| !is_redundant(line.trim_end())).collect()
    };
    Keys { text: strip(keys.text), redacted: keys.redacted.map(strip) }
}

/// Writes the lines that the written form `own` lacks.
pub(super) fn write_missing(
    out: &mut String,
    service: &Service,
    own: &Keys,
    shared: &Keys,
) -> fmt::Result {
    let is_named = |key| names(own, key) || names(shared, key);
    let [drain, fail_open] = lines(service);
    let drain = drain.filter(|_| !is_named("drain_failed") && !is_named("inhibit"));
    let fail_open = fail_open.filter(|_| !is_named("fail_open"));
    drain.iter().chain(&fail_open).try_for_each(|line| writeln!(out, "{line}"))
}

fn names(keys: &Keys, key: &str) -> bool {
    keys.text.lines().any(|line| line.split_once(" = ").is_some_and(|(name, _)| name == key))
}
