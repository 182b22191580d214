//! The sections PROBLEMS and NOTES of `status`.

use super::{INDENT, StatusView};
use crate::render::{
    grid::note_lines,
    health::severity_tone,
    text::{Tone, clean, columns},
};
use lvs_api::{
    describe::{age, starting, traffic_caveat},
    status::Status,
};
use lvs_model::{Code, Condition, Severity};
use std::collections::BTreeSet;

pub(super) fn sections(status: &Status, view: StatusView) -> Vec<String> {
    // The headline of a starting cluster has said all that its conditions would.
    let is_said = !view.verbose && starting(status).is_some();
    let problems = if is_said { Vec::new() } else { problems(status, view) };
    [view.section("PROBLEMS", problems), view.section("NOTES", notes(status, is_said, view))]
        .concat()
}

/// Lists each fault with its fix, and below it the other conditions that it has caused.
fn problems(status: &Status, view: StatusView) -> Vec<String> {
    if status.conditions.is_empty() {
        return status.problems.iter().flat_map(|text| view.text(Tone::Bad, text)).collect();
    }
    let all = || status.problem_conditions();
    // A status that is narrowed to one name may lack the cause.
    let names: BTreeSet<String> = all().map(Condition::name).collect();
    let (mut effects, faults): (Vec<&Condition>, Vec<&Condition>) =
        all().partition(|of| of.covered_by.as_ref().is_some_and(|cause| names.contains(cause)));
    let mut lines = Vec::new();
    for fault in faults {
        let message = format!("{}: {}", fault.severity, with_age(fault, status, view));
        lines.extend(with_fix(severity_tone(fault.severity), &message, &fault.fix, view));
        let name = Some(fault.name());
        for effect in effects.extract_if(.., |effect| effect.covered_by == name) {
            let fix = if view.verbose { format!(": {}", effect.fix) } else { String::new() };
            lines.extend(below(&format!("also: {}{fix}", with_age(effect, status, view)), view));
        }
    }
    // Only an agent whose causes form a chain leaves any.
    let rest = effects.iter().map(|of| (of, format!("{}: {}{of}", of.severity, code(of, view))));
    lines.extend(rest.flat_map(|(of, text)| view.text(severity_tone(of.severity), &text)));
    lines
}

fn notes(status: &Status, is_starting: bool, view: StatusView) -> Vec<String> {
    let is_shown = |note: &&Condition| {
        let is_of_start = [Code::ServiceStarting, Code::VipNotInPlace, Code::VipUnheld]
            .into_iter()
            .any(|code| note.is(code));
        note.severity == Severity::Info
            && (view.advice || !note.advice)
            && !(is_starting && is_of_start)
    };
    let notes = status.conditions.iter().filter(is_shown);
    let mut lines: Vec<String> = notes
        .flat_map(|note| {
            with_fix(Tone::Plain, &(code(note, view) + &note.message), &note.fix, view)
        })
        .collect();
    let of_older_agent = status.notes.iter().filter(|_| status.conditions.is_empty()).cloned();
    let rotating = status.cluster.iter().flat_map(|cluster| &cluster.security.rotating);
    let others = of_older_agent
        .chain(rotating.map(|step| format!("rotating: {step}")))
        .chain(status.traffic.iter().filter_map(traffic_caveat))
        .chain(status.no_fence.iter().map(|why| format!("kernel fence unavailable: {why}")));
    lines.extend(others.flat_map(|text| view.text(Tone::Plain, &text)));
    lines
}

/// An agent without a member does not know since when that is so.
fn with_age(problem: &Condition, status: &Status, view: StatusView) -> String {
    let age = age(view.now_unix_ms.saturating_sub(problem.since_unix_ms));
    let age = if status.cluster.is_some() { format!(" (for {age})") } else { String::new() };
    format!("{}{}{age}", code(problem, view), problem.message)
}

/// Goes before a message in the verbose view, for `explain CODE`.
fn code(condition: &Condition, view: StatusView) -> String {
    if view.verbose { format!("[{}] ", condition.code) } else { String::new() }
}

/// Gives the fix a line of its own unless both fit on one, so that a command is rarely split.
fn with_fix(tone: Tone, message: &str, fix: &str, view: StatusView) -> Vec<String> {
    let both = clean(&format!("{message}: {fix}"));
    if INDENT + columns(&both) <= view.width {
        return vec![" ".repeat(INDENT) + &view.palette.paint(tone, &both)];
    }
    [view.text(tone, message), below(fix, view)].concat()
}

fn below(text: &str, view: StatusView) -> Vec<String> {
    note_lines(&clean(text).into(), 2 * INDENT, view.width, view.palette)
}
