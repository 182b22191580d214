//! Parses and writes `[nodes]`: the removal of unreachable members.

use crate::{
    document::{TableReader, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::DurationText;
use std::{
    fmt::{self, Write},
    ops::RangeInclusive,
    time::Duration,
};

/// The minimum leaves time for a reboot.
const RANGE: RangeInclusive<Duration> = Duration::from_secs(60)..=Duration::from_hours(30 * 24);

pub(super) fn read(
    mut table: TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Duration> {
    let after = table.optional("remove_servers_after", text(value::duration(RANGE)), problems);
    table.finish(problems);
    after.map(|after| after.value)
}

pub(super) fn write(out: &mut String, remove_servers_after: Option<Duration>) -> fmt::Result {
    let after = remove_servers_after.map(|after| quoted(&DurationText(after).to_string()));
    after.iter().try_for_each(|after| writeln!(out, "[nodes]\nremove_servers_after = {after}"))
}
