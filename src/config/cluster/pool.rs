//! Parses and writes a service's pool policy: `floor`, `inhibit`, `slow_start`, `quorum`, the path
//! fault keys and `[service.sorry_server]`.

use super::{forward, hints::MISPLACED_TABLE_HINTS, server};
use crate::{
    document::{Decoded, TableReader, boolean, clip, integer, text, valid_or_absent},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{
    DurationText, Floor, ForwardMethod, PathFaults, PoolQuorum, RealServer, Scheduler, WhenDown,
};
use std::{
    fmt::{self, Write},
    net::IpAddr,
    ops::RangeInclusive,
    time::Duration,
};
use toml::de::DeValue;

const SLOW_STARTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(1);
const GRACES: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_hours(1);

/// Returns `None` if any key is invalid. `is_checked` is true if any server of the service has a
/// check.
pub(super) fn read(
    table: &mut TableReader<'_>,
    scheduler: Option<&Scheduler>,
    is_checked: bool,
    problems: &mut ProblemCollector<'_>,
) -> Option<WhenDown> {
    let is_set = table.has("floor");
    let floor = table.optional("floor", floor, problems).map(|floor| floor.value);
    let sorry_server = table
        .table("sorry_server", "[service.sorry_server]", problems)
        .map(|table| sorry_server(table, problems));
    let slow_start = table.has("slow_start").then(|| slow_start(table, scheduler, problems));
    let quorum = quorum(table, problems);
    let inhibit = table.with_default("inhibit", boolean, false, problems);
    let path_faults = path_faults(table, is_checked, problems);
    Some(WhenDown {
        floor: valid_or_absent(is_set.then_some(floor))?,
        sorry_server: valid_or_absent(sorry_server)?,
        slow_start: valid_or_absent(slow_start)?,
        quorum: valid_or_absent(quorum)?,
        inhibit: inhibit?,
        path_faults: path_faults?,
        ..WhenDown::default()
    })
}

/// Returns `None` if the key is absent, and `Some(None)` if it is invalid.
fn quorum(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Option<PoolQuorum>> {
    let is_set = table.has("quorum");
    let weight = table.optional("quorum", integer::<u32>(1..=i64::from(u32::MAX)), problems);
    let hysteresis =
        table.optional("quorum_hysteresis", integer::<u32>(0..=i64::from(u32::MAX)), problems);
    let Some(weight) = weight else {
        if let Some(hysteresis) = hysteresis.filter(|_| !is_set) {
            problems.add(hysteresis.at, "`quorum_hysteresis` needs `quorum`");
        }
        return is_set.then_some(None);
    };
    let (hysteresis, at) =
        hysteresis.map_or((0, weight.at), |hysteresis| (hysteresis.value, hysteresis.at));
    if hysteresis >= weight.value {
        problems.add(
            at,
            format!(
                "`quorum_hysteresis`: with {hysteresis}, a quorum of {} could never be lost: use \
                 a smaller value",
                weight.value
            ),
        );
    }
    Some(Some(PoolQuorum { weight: weight.value, hysteresis }))
}

fn path_faults(
    table: &mut TableReader<'_>,
    is_checked: bool,
    problems: &mut ProblemCollector<'_>,
) -> Option<PathFaults> {
    for key in ["path_fault_grace", "path_fault_share"] {
        // As defaults, they are meant for the services that have checks.
        if !is_checked && table.has(key) && !table.has_own(key) {
            table.hide(key);
        }
    }
    let has_grace = table.has("path_fault_grace");
    let has_share = table.has("path_fault_share");
    let grace = table.optional("path_fault_grace", text(value::duration(GRACES)), problems);
    let share = table.optional("path_fault_share", text(fault_share), problems);
    let positions = grace.iter().map(|grace| grace.at).chain(share.iter().map(|share| share.at));
    if let Some(at) = positions.min().filter(|_| !is_checked) {
        problems.add(at, "`path_fault_grace` and `path_fault_share` need [service.check]");
    }
    let defaults = PathFaults::default();
    Some(PathFaults {
        grace: valid_or_absent(has_grace.then_some(grace))?
            .map_or(defaults.grace, |grace| grace.value),
        share: valid_or_absent(has_share.then_some(share))?
            .map_or(defaults.share, |share| share.value),
    })
}

fn fault_share(text: &str) -> Decoded<u8> {
    let share = percent(text).filter(|share| *share > 0);
    share.ok_or_else(|| {
        format!("`{}` is not a valid percentage: use \"1%\" to \"100%\"", clip(text))
    })
}

fn percent(text: &str) -> Option<u8> {
    text.strip_suffix('%')
        .and_then(|share| share.trim_end().parse().ok())
        .filter(|share| *share <= 100)
}

fn slow_start(
    table: &mut TableReader<'_>,
    scheduler: Option<&Scheduler>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Duration> {
    let time = table.optional("slow_start", text(value::duration(SLOW_STARTS)), problems)?;
    if time.value.subsec_nanos() != 0 {
        problems.add(time.at, "`slow_start`: use whole seconds");
    }
    if let Some(scheduler) = scheduler.filter(|scheduler| !scheduler.spreads_by_weight()) {
        let others = Scheduler::ALL
            .iter()
            .filter(|other| other.spreads_by_weight())
            .map(ToString::to_string);
        let others = others.collect::<Vec<_>>().join(", ");
        let why = format!(
            "`slow_start` works by ramping up weights, which scheduler {scheduler} does not \
             honour: use one of {others}"
        );
        problems.add(time.at, why);
    }
    Some(time.value)
}

fn floor(value: &DeValue<'_>) -> Decoded<Floor> {
    if value.is_integer() || value.as_str().is_some_and(|text| text.parse::<u16>().is_ok()) {
        return integer(0..=65535)(value).map(Floor::Servers);
    }
    text(|text| {
        percent(text).map(Floor::Percent).ok_or_else(|| {
            format!(
                "`{}` is not valid: use a number of servers, or a percentage like \"30%\"",
                clip(text)
            )
        })
    })(value)
}

fn sorry_server(
    mut table: TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<RealServer> {
    let (address, port) = server::endpoint(&mut table, sorry_address, problems);
    let is_director = address.as_ref().is_some_and(|address| address.value.is_loopback());
    let defaults = if is_director { ForwardMethod::Dr } else { ForwardMethod::Nat };
    let forward = forward::read(&mut table, Some(defaults), problems);
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    let address = address?;
    let forward = forward?;
    if is_director && forward != ForwardMethod::Dr {
        let what = format!(
            "{} is the director itself, which only supports forward = \"dr\": omit `forward`",
            address.value
        );
        problems.add(address.at, what);
    }
    Some(RealServer::sorry(address.value, port.map(|port| port.value), forward))
}

/// A host address, or a loopback address for the active director itself.
fn sorry_address(text: &str) -> Decoded<IpAddr> {
    match text.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => Ok(address),
        Ok(_) | Err(_) => value::host_address(text),
    }
}

pub(super) fn write_keys(out: &mut String, when_down: &WhenDown) -> fmt::Result {
    if let Some(time) = when_down.slow_start {
        writeln!(out, "slow_start = {}", quoted(&DurationText(time).to_string()))?;
    }
    if let Some(PoolQuorum { weight, hysteresis }) = when_down.quorum {
        writeln!(out, "quorum = {weight}")?;
        if hysteresis > 0 {
            writeln!(out, "quorum_hysteresis = {hysteresis}")?;
        }
    }
    if when_down.inhibit {
        writeln!(out, "inhibit = true")?;
    }
    let PathFaults { grace, share } = when_down.path_faults;
    let defaults = PathFaults::default();
    if grace != defaults.grace {
        writeln!(out, "path_fault_grace = {}", quoted(&DurationText(grace).to_string()))?;
    }
    if share != defaults.share {
        writeln!(out, "path_fault_share = \"{share}%\"")?;
    }
    match when_down.floor {
        None => Ok(()),
        Some(Floor::Servers(floor)) => writeln!(out, "floor = {floor}"),
        Some(share) => writeln!(out, "floor = {}", quoted(&share.to_string())),
    }
}

pub(super) fn write_sorry_server(out: &mut String, when_down: &WhenDown) -> fmt::Result {
    let Some(server) = &when_down.sorry_server else { return Ok(()) };
    writeln!(out, "\n  [service.sorry_server]")?;
    writeln!(out, "  address = {}", quoted(&server.address.to_string()))?;
    if let Some(port) = server.port {
        writeln!(out, "  port = {port}")?;
    }
    forward::write(out, "  ", server.forward)
}
