//! Checks that slow scenarios, and those with a long timeout, give a reason.

/// A scenario that takes longer must give a reason.
const SLOW_SECONDS: u64 = 60;
/// Budget for the scenarios with `--gate`, and for those with `--ci`. Two run at a time, and
/// `.ci/run` has 45 minutes.
const GATE_SECONDS: u64 = 480;
/// The default of `scripts/lab`.
const DEFAULT_TIMEOUT: u64 = 300;

/// Returns the text after ` -- ` in a scenario's `# lab:` line.
fn reason(lab: &str) -> Option<&str> {
    lab.split_once(" -- ")
        .map(|(_, reason)| reason.trim())
        .filter(|reason| reason.split(' ').count() >= 3)
}

fn timeout(lab: &str) -> Option<u64> {
    lab.split_once("--timeout ")?.1.split(' ').next()?.parse().ok()
}

/// Checks scenarios (name, text) against their recorded durations (lines of `NAME SECONDS`).
pub fn check(scenarios: &[(String, String)], seconds: &str) -> Vec<String> {
    let durations: Vec<(&str, u64)> = seconds
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter_map(|(name, seconds)| Some((name, seconds.parse().ok()?)))
        .collect();
    let mut violations: Vec<String> = durations
        .iter()
        .filter(|(name, _)| !scenarios.iter().any(|(known, _)| known == name))
        .map(|(name, _)| format!("seconds: scenario {name} does not exist"))
        .collect();
    let mut totals = [("--gate", 0), ("--ci", 0)];
    for (name, text) in scenarios {
        let lab = text.lines().find(|line| line.starts_with("# lab:")).unwrap_or("");
        let Some(&(_, duration)) = durations.iter().find(|(known, _)| known == name) else {
            violations
                .push(format!("seconds: {name} is missing; run `scripts/test --record {name}`"));
            continue;
        };
        for (_, total) in totals.iter_mut().filter(|(tag, _)| lab.contains(tag)) {
            *total += duration;
        }
        let is_slow = duration > SLOW_SECONDS || timeout(lab) > Some(DEFAULT_TIMEOUT);
        if is_slow && reason(lab).is_none() {
            violations.push(format!(
                "{name}.sh is slow or has a long timeout: end its `# lab:` line with ` -- ` and a \
                 reason of three or more words"
            ));
        }
    }
    for (tag, total) in totals.into_iter().filter(|(_, total)| *total > GATE_SECONDS) {
        violations.push(format!(
            "the scenarios with {tag} take {total} s, more than {GATE_SECONDS}: leave some to \
             `scripts/test --all`"
        ));
    }
    violations
}

#[test]
fn slow_and_unmeasured_scenarios_are_reported() {
    for (lab, seconds, expected) in [
        ("", "a 60\n", 0),
        ("", "a 61\n", 1),
        ("# lab: --alone -- waits for two minutes", "a 61\n", 0),
        ("# lab: --alone -- slow", "a 61\n", 1),
        ("# lab: --timeout 900", "a 6\n", 1),
        ("# lab: --timeout 200", "a 6\n", 0),
        ("# lab: --gate -- waits for eight minutes", "a 480\n", 0),
        ("# lab: --gate -- waits for eight minutes", "a 481\n", 1),
        ("# lab: --ci -- waits for eight minutes", "a 481\n", 1),
        ("", "", 1),
        ("", "a 6\nb 6\n", 1),
    ] {
        let scenario = ("a".to_owned(), format!("#!/bin/bash\n# proves it\n{lab}\n"));
        assert_eq!(check(&[scenario], seconds).len(), expected, "{lab} {seconds}");
    }
}
