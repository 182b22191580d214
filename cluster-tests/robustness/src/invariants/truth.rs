//! Truth: `health`, the metrics, the alert rules and the last notification are critical while
//! clients keep failing, not critical while all are served, and OK when nothing is broken.

use crate::{
    lab::{
        http,
        rules::{self, Job},
        system,
    },
    plan::{config::Group, step::Invariant, topology::Host},
    run::{ledger::Register, state::Run},
};
use anyhow::Result;
use serde_json::Value;
use std::{process::Command, time::Duration};

/// An outage must be reported within this time after it was judged.
const DETECTION: Duration = Duration::from_secs(15);
/// Clients keep failing if more than a fifth of the requests of this time failed.
const WINDOW: Duration = Duration::from_secs(3);
/// The conditions that the manual rates critical because the cluster cannot react to a failure.
const CANNOT_REACT: [&str; 6] = [
    "no_quorum",
    "member_not_started",
    "node_refused",
    "node_untrusted",
    "node_address_lost",
    "data_deleted",
];

/// Runs `lvs-agent health`.
pub fn health(node: Host) -> Value {
    let words = [node.name(), "lvs-agent", "health", "--timeout", "3", "--json"];
    let output = Command::new("on").args(words).output();
    output.ok().and_then(|output| serde_json::from_slice(&output.stdout).ok()).unwrap_or_default()
}

/// True if a status warns only of repeated moves, which outlasts the faults that caused them.
pub fn has_only_flapped(status: &Value) -> bool {
    let conditions = http::items(&status["conditions"]);
    status["health"] == "warning"
        && conditions
            .iter()
            .all(|condition| condition["severity"] == "info" || condition["code"] == "vip_flapping")
}

/// If the network `is_split`, only the partition that gets the traffic can know of the outage.
pub fn judge_outage(run: &mut Run, group: Group, is_split: bool) -> Result<()> {
    let mut lie = None;
    run.wait(DETECTION, Duration::from_secs(1), |run| {
        let (sent, failed) = run.client.seen(group).recent(WINDOW);
        lie = None;
        if failed * 5 > sent {
            lie = reassurance(run, is_split).or_else(|| missing_page(run));
        }
        Ok(lie.is_none())
    })?;
    if let Some(lie) = lie {
        let text = format!("requests to {} keep failing, but {lie}", group.name());
        run.report.violation(Invariant::Truth, text);
    }
    Ok(())
}

/// While every request succeeds, a node with a quorum must not stay critical.
pub fn judge_calm(run: &mut Run) -> Result<()> {
    let mut alarm = None;
    run.wait(DETECTION, Duration::from_secs(1), |run| {
        let is_served = |group| {
            let seen = run.client.seen(group);
            !seen.is_watched || seen.recent(WINDOW).1 == 0
        };
        alarm = if Group::ALL.into_iter().all(is_served) { needless_page(run) } else { None };
        Ok(alarm.is_none())
    })?;
    if let Some(alarm) = alarm {
        run.report.violation(Invariant::Truth, format!("every request succeeds, but {alarm}"));
    }
    Ok(())
}

/// A pair's voter keeps its quorum when it is cut off, but cannot know whether its partner serves.
/// It must stay critical, since the partner may be dead.
fn is_isolated(run: &Run, node: Host) -> bool {
    let mut hosts = run.topology.nodes().into_iter().chain([Host::C]);
    !hosts.any(|other| other != node && run.world.connects(node, other))
}

fn needless_page(run: &Run) -> Option<String> {
    for node in run.topology.nodes() {
        if !run.is_running(node) || run.world[node].is_old || is_isolated(run, node) {
            continue;
        }
        let status = http::api(node, "status");
        let is_needless = |condition: &&Value| {
            condition["severity"] == "critical"
                && condition["covered_by"].is_null()
                && !CANNOT_REACT.iter().any(|code| condition["code"] == *code)
        };
        if status["cluster"]["quorum"] == true
            && let Some(condition) = http::items(&status["conditions"]).iter().find(is_needless)
        {
            return Some(format!("{node} reports {}: {}", condition["code"], condition["message"]));
        }
    }
    None
}

/// Returns what a monitoring system beside the client would see as less than critical. No answer
/// and `UNKNOWN` raise an alarm too.
fn reassurance(run: &Run, is_split: bool) -> Option<String> {
    let mut nodes = run.topology.nodes();
    nodes.retain(|&node| {
        run.is_running(node) && run.world.connects(Host::C, node) && !run.world[node].may_have_left
    });
    let is_calm = |state: Option<&str>| matches!(state, Some("ok" | "warning"));
    let mut lies = Vec::new();
    let mut can_notify = false;
    for &node in &nodes {
        let health = health(node);
        let metric = http::health_metric(node);
        can_notify |= health["health"] == "critical";
        if is_calm(health["health"].as_str()) {
            lies.push(format!("`health` on {node} is {}: {}", health["health"], health["summary"]));
        } else if is_calm(metric.as_deref()) {
            lies.push(format!("lvs_health on {node} is {metric:?}"));
        }
    }
    if !lies.is_empty() && (!is_split || lies.len() == nodes.len()) {
        return Some(lies.join("; "));
    }
    (can_notify && run.receiver.critical().is_empty()).then(|| "no notification is critical".into())
}

fn missing_page(run: &Run) -> Option<String> {
    match rules::without_page(&scrape(run)) {
        Ok(jobs) => jobs.map(|jobs| format!("no alert rule pages for {jobs}")),
        Err(error) => Some(format!("{error:#}")),
    }
}

/// Scrapes from beside the client, as a site does that lists every node, or only the directors.
fn scrape(run: &Run) -> [Job; 2] {
    let answer = |node| run.world.connects(Host::C, node).then(|| http::metrics(node)).flatten();
    let all: Vec<_> = run.topology.nodes().into_iter().map(|node| (node, answer(node))).collect();
    let mut directors = all.clone();
    directors.retain(|(node, _)| run.topology.directors().contains(node));
    [Job { name: "lvs", targets: all }, Job { name: "lvs-directors", targets: directors }]
}

/// Returns what the webhook still takes for critical in a healed cluster.
pub fn open_notification(run: &Run) -> Option<String> {
    let critical = run.receiver.critical();
    (!critical.is_empty()).then(|| format!("the last notification is critical for {critical:?}"))
}

/// Returns the first other source that is not OK in a healed cluster.
pub fn false_alarm(run: &Run) -> Option<String> {
    for node in run.topology.nodes() {
        let health = health(node);
        let metric = http::health_metric(node);
        let expected = if has_only_flapped(&health) { "warning" } else { "ok" };
        if health["health"] != expected || metric.as_deref() != Some(expected) {
            return Some(format!("on {node}, lvs_health is {metric:?} and `health` is {health}"));
        }
    }
    // Healing does not end a director's maintenance.
    let rests = |host: &Host| run.ledger.may_be_set(&Register::Maintenance(*host));
    let expected = run
        .topology
        .directors()
        .iter()
        .any(rests)
        .then_some("LvsVipNoStandby|LvsDirectorNotAnnouncing");
    match rules::alerts(&scrape(run), expected) {
        Ok(None) => {}
        Ok(Some(alerts)) => return Some(format!("the alert rules raise {alerts}")),
        Err(error) => return Some(format!("{error:#}")),
    }
    let output = system::shell(Host::D1, "lvs-agent verify --json; true").unwrap_or_default();
    let Ok(verified) = serde_json::from_str::<Value>(&output) else {
        return Some("`verify` fails".into());
    };
    // For ten minutes, `verify` also lists what the agent has repaired.
    let mut problems = http::items(&verified["problems"]).iter().map(Value::to_string);
    problems
        .find(|problem| !(run.world.was_tampered_with && problem.contains("another program")))
        .map(|problem| format!("`verify` reports {problem}"))
}
