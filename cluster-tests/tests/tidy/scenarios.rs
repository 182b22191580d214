//! Checks that scenarios lie in topics that CI covers, that slow ones give a reason, and that
//! none binds a port that the kernel may have handed out.

use crate::source::Source;
use std::ops::RangeInclusive;

/// The tags of the scenarios that `.ci/run` includes.
const CI_TAGS: [&str; 2] = ["--gate", "--ci"];
/// A scenario that takes longer must give a reason.
const SLOW_SECONDS: u64 = 60;
/// Budget for the scenarios with `--gate`, and for those with `--ci`. Two run at a time, and
/// `.ci/run` has 45 minutes.
const GATE_SECONDS: u64 = 480;
/// The default of `scripts/lab`.
const DEFAULT_TIMEOUT: u64 = 300;
/// The kernel's default `ip_local_port_range`.
const EPHEMERAL_PORTS: RangeInclusive<u32> = 32768..=60999;

pub struct Scenario<'a> {
    /// Its folder below cluster-tests/scenarios, which is empty at the top.
    topic: &'a str,
    pub name: &'a str,
    /// Its `# lab:` line, which is empty if it has none.
    lab: &'a str,
}

impl<'a> Scenario<'a> {
    fn parse(source: &'a Source) -> Option<Self> {
        let path = source.path.strip_prefix("cluster-tests/scenarios/")?;
        let (topic, file) = path.rsplit_once('/').unwrap_or(("", path));
        let lab = source.text.lines().find(|line| line.starts_with("# lab:")).unwrap_or("");
        Some(Self { topic, name: file.strip_suffix(".sh")?, lab })
    }

    fn has_tag(&self, tag: &str) -> bool {
        self.lab.split(' ').take_while(|word| *word != "--").any(|word| word == tag)
    }

    /// `scripts/test` leaves out measurements and very slow scenarios, whatever their other tags.
    fn runs_in_ci(&self) -> bool {
        let has_any = |tags: [&str; 2]| tags.iter().any(|tag| self.has_tag(tag));
        has_any(CI_TAGS) && !has_any(["--figures", "--rarely"])
    }
}

/// Picks the scenarios from the repository's files.
pub fn find(sources: &[Source]) -> Vec<Scenario<'_>> {
    sources.iter().filter_map(Scenario::parse).collect()
}

/// Checks scenarios against the list of topics (lines of `TOPIC DESCRIPTION`).
pub fn check_topics(scenarios: &[Scenario<'_>], topics: &str) -> Vec<String> {
    let topics: Vec<(&str, &str)> =
        topics.lines().map(|line| line.split_once(' ').unwrap_or((line, ""))).collect();
    let mut violations = Vec::new();
    for &(topic, description) in &topics {
        if description.trim().is_empty() {
            violations.push(format!("topics: {topic} has no description"));
        }
        if !scenarios.iter().any(|scenario| scenario.topic == topic && scenario.runs_in_ci()) {
            violations.push(format!("`.ci/run` has no scenario of {topic}: tag one with --ci"));
        }
    }
    let is_topic = |word: &str| topics.iter().any(|(topic, _)| *topic == word);
    for (at, Scenario { topic, name, .. }) in scenarios.iter().enumerate() {
        if !is_topic(topic) {
            violations.push(format!(
                "{name}.sh lies in no topic: move it to a folder that \
                 cluster-tests/scenario-topics lists"
            ));
        }
        // `scripts/test` takes both topics and scenarios by their bare names.
        if is_topic(name) || scenarios[..at].iter().any(|other| other.name == *name) {
            violations.push(format!("{topic}/{name}.sh: a topic or another scenario has its name"));
        }
    }
    violations
}

/// Returns the text after ` -- ` in a scenario's `# lab:` line.
fn reason(lab: &str) -> Option<&str> {
    lab.split_once(" -- ")
        .map(|(_, reason)| reason.trim())
        .filter(|reason| reason.split(' ').count() >= 3)
}

fn timeout(lab: &str) -> Option<u64> {
    lab.split_once("--timeout ")?.1.split(' ').next()?.parse().ok()
}

/// Checks scenarios against their recorded durations (lines of `NAME SECONDS`).
pub fn check_durations(scenarios: &[Scenario<'_>], seconds: &str) -> Vec<String> {
    let durations: Vec<(&str, u64)> = seconds
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter_map(|(name, seconds)| Some((name, seconds.parse().ok()?)))
        .collect();
    let mut violations: Vec<String> = durations
        .iter()
        .filter(|(name, _)| !scenarios.iter().any(|scenario| scenario.name == *name))
        .map(|(name, _)| format!("seconds: scenario {name} does not exist"))
        .collect();
    let mut totals = CI_TAGS.map(|tag| (tag, 0));
    for scenario @ Scenario { name, lab, .. } in scenarios {
        let Some(&(_, duration)) = durations.iter().find(|(known, _)| known == name) else {
            violations
                .push(format!("seconds: {name} is missing; run `scripts/test --record {name}`"));
            continue;
        };
        for (_, total) in totals.iter_mut().filter(|(tag, _)| scenario.has_tag(tag)) {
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

/// Reports packages without the command that shows them to be installed. Every run would call apt
/// for those, and so depend on the network.
pub fn check_packages(scenario: &Scenario<'_>) -> Vec<String> {
    let list = scenario.lab.split(' ').skip_while(|word| *word != "--packages").nth(1);
    let bare = list.into_iter().flat_map(|list| list.split(',')).filter(|of| !of.contains(':'));
    bare.map(|package| format!("{}.sh: write COMMAND:{package}", scenario.name)).collect()
}

/// Reports numbers in the ephemeral range on lines that speak of a port. An earlier connection may
/// have left such a port in TIME_WAIT, which fails the scenario at random.
pub fn check_ports(source: &Source) -> Vec<String> {
    let names_port = |line: &str| {
        let mut words = line.split(|letter: char| !letter.is_ascii_alphabetic());
        words.any(|word| ["port", "ports", "localport"].contains(&&*word.to_lowercase()))
    };
    let has_ephemeral_number = |line: &str| {
        let words = line.split(|letter: char| !letter.is_ascii_alphanumeric());
        words.filter_map(|word| word.parse().ok()).any(|port| EPHEMERAL_PORTS.contains(&port))
    };
    (1..)
        .zip(source.text.lines())
        .filter(|(_, line)| names_port(line) && has_ephemeral_number(line))
        .map(|(number, _)| format!("{}:{number}: use a fixed port below 32768", source.path))
        .collect()
}

#[test]
fn package_without_a_command_is_reported() {
    let scenario =
        Scenario { topic: "bgp", name: "a", lab: "# lab: --packages bird:bird2,frr --ci" };
    assert_eq!(check_packages(&scenario), ["a.sh: write COMMAND:frr"]);
}

#[test]
fn fixed_ephemeral_ports_are_reported() {
    for (line, expected) in [
        ("knows_port 40002", 1),
        ("NEXT_PORT=32768", 1),
        ("curl --local-port 20001", 0),
        ("expect_le report_ms $WAITED 40000", 0),
    ] {
        assert_eq!(check_ports(&Source::new("a.sh", line)).len(), expected, "{line}");
    }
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
        let scenario = Scenario { topic: "bgp", name: "a", lab };
        assert_eq!(check_durations(&[scenario], seconds).len(), expected, "{lab} {seconds}");
    }
}

#[test]
fn misplaced_scenarios_and_uncovered_topics_are_reported() {
    let file = |path: &str, options: &str| {
        let text = format!("#!/bin/bash\n# proves it\n# lab: {options}\n");
        Source::new(&format!("cluster-tests/scenarios/{path}"), &text)
    };
    let one = "bgp routes\n";
    let two = "bgp routes\nalerts pages\n";
    for (path, options, topics, expected) in [
        ("bgp/b.sh", "", one, 0),
        ("lib/b.sh", "", one, 1),
        ("b.sh", "", one, 1),
        ("alerts/b.sh", "", one, 1),
        ("bgp/deeper/b.sh", "", one, 1),
        ("bgp/bgp.sh", "", one, 1),
        ("bgp/b.sh", "", "bgp\n", 1),
        ("alerts/b.sh", "--ci", two, 0),
        ("alerts/a.sh", "--ci", two, 1),
        ("alerts/b.sh", "", two, 1),
        ("alerts/b.sh", "--ci --rarely", two, 1),
        ("alerts/b.sh", "-- too slow for --ci", two, 1),
    ] {
        let files = [file("bgp/a.sh", "--gate"), file(path, options)];
        assert_eq!(check_topics(&find(&files), topics).len(), expected, "{path} {options}");
    }
}
