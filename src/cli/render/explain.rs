//! Renders `explain` for a real server.

use super::{
    Palette, WIDTH,
    maintenance::{halted, slow_start, weight, weight_override},
    text::{Tone, age, clean, for_duration, timestamp, wrap},
};
use lvs_api::status::{
    ObservationStatus, Rotation, ServerStatus, ServiceStatus, VerdictStatus, VoteStatus,
};
use lvs_model::Event;

/// The column at which values start, after their labels.
const COLUMN: usize = 12;

/// Renders a server's state, the reason for it, each checker's vote and what it needs to return.
pub(crate) fn explanation(
    service: &ServiceStatus,
    server: &ServerStatus,
    palette: Palette,
) -> String {
    let maintenance = server.maintenance.as_ref();
    let weight = weight(server);
    let (tone, state) = match (maintenance.and_then(halted), server.state) {
        (Some(halted), _) => (Tone::Warn, halted),
        (None, Rotation::In) if weight == 0 => {
            (Tone::Warn, "in rotation with weight 0, so it gets no new connections".to_owned())
        }
        (None, Rotation::In) => (Tone::Good, "in rotation".to_owned()),
        (None, Rotation::Out) => (Tone::Bad, "out of rotation".to_owned()),
    };
    let mut out = format!(
        "{}/{} at {}: {}\n",
        service.name,
        server.name,
        server.address,
        palette.paint(tone, &state)
    );
    let mut add = |label: &str, text: &str| out += &entry(label, text);
    add("reason", &clean(&server.why));
    let weight_text = weight_override(server).unwrap_or_else(|| server.weight.to_string());
    add(
        "weight",
        &[weight_text].into_iter().chain(slow_start(server)).collect::<Vec<_>>().join(", "),
    );
    add("health", &verdict(service, server));
    add("VIP", vip(server));
    if let Some(local) = &server.local {
        add("local", &format!("{}: {}", observation(local.state), clean(&local.reason)));
    }
    for (nth, vote) in server.votes.iter().enumerate() {
        add(if nth == 0 { "checkers" } else { "" }, &vote_line(server, vote));
    }
    if server.state == Rotation::Out {
        add("needs", &missing(service, server));
    }
    out
}

/// Renders a label and its value, wrapped to the terminal width.
pub(super) fn entry(label: &str, text: &str) -> String {
    let line = |(nth, line): (usize, String)| {
        let label = if nth == 0 { label } else { "" };
        format!("  {label:<width$}{line}\n", width = COLUMN - 2)
    };
    wrap(text, WIDTH - COLUMN).into_iter().enumerate().map(line).collect()
}

/// Renders the recent events of a server or VIP group with their ages. `None` means that the
/// history timed out.
pub(crate) fn changes(label: &str, events: Option<&[&Event]>, now_unix_ms: u64) -> String {
    let rendered = |(nth, event): (usize, &&Event)| {
        let (ago, at) = (age(now_unix_ms.saturating_sub(event.unix_ms)), timestamp(event.unix_ms));
        entry(
            if nth == 0 { label } else { "" },
            &format!("{ago} ago, {at}: {}", clean(&event.text)),
        )
    };
    match events {
        None => entry(label, "unknown: the event history timed out, see `lvs-agent events`"),
        Some([]) => entry(label, "no recorded events"),
        Some(events) => events.iter().enumerate().map(rendered).collect(),
    }
}

fn verdict(service: &ServiceStatus, server: &ServerStatus) -> String {
    let check_text = || {
        server
            .own_check
            .as_ref()
            .or(service.check.as_ref())
            .map(|check| clean(check))
            .unwrap_or_default()
    };
    let since = for_duration(server.verdict_age_ms);
    match server.verdict {
        VerdictStatus::Up => format!("up{since}; check: {}", check_text()),
        VerdictStatus::Down => format!("down{since}; check: {}", check_text()),
        VerdictStatus::Undecided => format!("no result yet; check: {}", check_text()),
        VerdictStatus::Unchecked => "no health check, so assumed healthy".to_owned(),
    }
}

const fn vip(server: &ServerStatus) -> &'static str {
    match (server.agentless, server.in_place) {
        (true, _) => "agentless, so assumed configured",
        (false, true) => "configured, according to its agent",
        (false, false) => "not configured, or not yet reported by its agent",
    }
}

const fn observation(state: ObservationStatus) -> &'static str {
    match state {
        ObservationStatus::Up => "up",
        ObservationStatus::Suspect => "suspect (last probe failed)",
        ObservationStatus::Down => "down",
        ObservationStatus::Unknown => "no result yet",
        ObservationStatus::Unable => "unable to run the check",
    }
}

fn vote_line(server: &ServerStatus, vote: &VoteStatus) -> String {
    let since = for_duration(vote.age_ms);
    let stale = match vote {
        VoteStatus { fresh: false, .. } => " (unreachable, not counted)",
        VoteStatus { replaced: true, .. } if server.has_deciding_observers() => " (not counted)",
        VoteStatus { .. } => "",
    };
    format!("{}: {}{since}{stale}: {}", vote.voter(), observation(vote.state), clean(&vote.reason))
}

fn is_up(vote: &VoteStatus) -> bool {
    vote.fresh && vote.state == ObservationStatus::Up
}

/// Returns how long a majority of checkers has reported the server up, in milliseconds.
fn up_for(votes: &[&VoteStatus], majority: usize) -> u64 {
    let mut ages: Vec<u64> = votes
        .iter()
        .filter(|vote| is_up(vote))
        .map(|vote| vote.age_ms.unwrap_or_default())
        .collect();
    ages.sort_unstable();
    ages.iter().rev().nth(majority - 1).copied().unwrap_or_default()
}

/// Describes what must happen before the server returns to rotation.
fn missing(service: &ServiceStatus, server: &ServerStatus) -> String {
    let mut steps = Vec::new();
    if let Some(halted) = server.maintenance.as_ref().filter(|overrides| overrides.state.is_some())
    {
        steps.push(match &halted.node {
            Some(node) => format!("`lvs-agent maintenance off {node}`"),
            None => format!("`lvs-agent enable {}/{}`", service.name, server.name),
        });
    }
    if matches!(server.verdict, VerdictStatus::Down | VerdictStatus::Undecided) {
        let (own, others): (Vec<_>, Vec<_>) = server
            .votes
            .iter()
            .filter(|vote| !vote.replaced && (vote.fresh || vote.own))
            .partition(|vote| vote.own);
        let missing = own.iter().find(|vote| !is_up(vote));
        steps.extend(missing.map(|vote| format!("{} must report it up", vote.voter())));
        let (votes, up) = (others.len(), others.iter().filter(|vote| is_up(vote)).count());
        let majority = votes / 2 + 1;
        if missing.is_none() || up < majority {
            steps.push(match server.steady_ms {
                _ if votes == 0 => "at least one checker must be able to run the check".to_owned(),
                Some(steady) if up >= majority => {
                    let left = age(steady.saturating_sub(up_for(&others, majority)));
                    format!("it was flapping, so it must stay up for up to {left} more")
                }
                Some(steady) => {
                    let steady = age(steady);
                    format!(
                        "it was flapping, so {majority} of {votes} checkers must report it up for \
                         {steady} (currently {up})"
                    )
                }
                None => {
                    format!("{majority} of {votes} checkers must report it up (currently {up})")
                }
            });
        }
    }
    if !server.agentless && !server.in_place {
        steps.push(format!("VIP group {} must be configured on it", service.vip));
    }
    if steps.is_empty() {
        steps.push("the reason above must be resolved".to_owned());
    }
    steps.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::{
        MaintenanceStatus,
        status::{Status, sample},
    };
    use lvs_model::{EventKind, Halt};

    #[test]
    fn changes_show_age_time_and_text() {
        let event = |at, kind, text| {
            Event::new(String::new(), at, &"d1".parse().unwrap(), kind, "http/r1", text)
        };
        let (up, down) = (
            event(90_000, EventKind::ServerUp, "is up: d2 200"),
            event(0, EventKind::ServerDown, "is down: d1 refused"),
        );
        let rendered = "  changed   5s ago, 1970-01-01T00:01:30.000Z: is up: d2 200\n            \
            1m 35s ago, 1970-01-01T00:00:00.000Z: is down: d1 refused\n";
        assert_eq!(changes("changed", Some(&[&up, &down]), 95_000), rendered);
        assert!(changes("changed", Some(&[]), 0).starts_with("  changed   no recorded events"));
        assert!(changes("changed", None, 0).starts_with("  changed   unknown"));
    }

    #[test]
    fn server_shows_votes_and_needs() {
        let status = sample::status();
        let service = &status.services[0];
        let rendered: Vec<String> = service
            .servers
            .iter()
            .map(|server| explanation(service, server, Palette { colours: false }))
            .collect();
        insta::assert_snapshot!(rendered.join("\n"));
    }

    #[test]
    fn flapping_server_shows_remaining_hold_time() {
        let mut status = sample::status();
        let server = &mut status.services[0].servers[1];
        server.steady_ms = Some(30_000);
        let rendered = |status: &Status| {
            let rendered = explanation(
                &status.services[0],
                &status.services[0].servers[1],
                Palette { colours: false },
            );
            rendered
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
                .split_once(" needs ")
                .unwrap()
                .1
                .to_owned()
        };
        assert_eq!(
            rendered(&status),
            "it was flapping, so 2 of 3 checkers must report it up for 30s (currently 1)"
        );
        let votes = &mut status.services[0].servers[1].votes;
        (votes[0].state, votes[0].age_ms) = (ObservationStatus::Up, Some(4000));
        assert_eq!(rendered(&status), "it was flapping, so it must stay up for up to 26s more");
    }

    #[test]
    fn unable_checkers_are_listed_but_not_counted() {
        let mut status = sample::status();
        let mut rendered = |unable: &[usize]| {
            for vote in unable {
                let vote = &mut status.services[0].servers[1].votes[*vote];
                (vote.state, vote.reason, vote.replaced) =
                    (ObservationStatus::Unable, "no route".to_owned(), true);
            }
            let rendered = explanation(
                &status.services[0],
                &status.services[0].servers[1],
                Palette { colours: false },
            );
            let (_, checkers) = rendered.split_once("\n  checkers ").unwrap();
            checkers.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        let one = rendered(&[0]);
        assert!(
            one.starts_with("d1: unable to run the check for 12s (not counted): no route d2: "),
            "{one}"
        );
        assert!(one.ends_with(" needs 2 of 2 checkers must report it up (currently 1)"), "{one}");
        let all = rendered(&[1, 2]);
        assert!(all.starts_with("d1: unable to run the check for 12s: no route d2: "), "{all}");
        assert!(
            all.ends_with(" needs at least one checker must be able to run the check"),
            "{all}"
        );
    }

    #[test]
    fn drained_server_shows_how_to_enable_it() {
        let mut status = sample::status();
        let server = &mut status.services[0].servers[0];
        server.state = Rotation::Out;
        server.maintenance = Some(MaintenanceStatus {
            state: Some(Halt::Drained),
            connections: Some(3),
            ..MaintenanceStatus::default()
        });
        let rendered = explanation(
            &status.services[0],
            &status.services[0].servers[0],
            Palette { colours: false },
        );
        assert!(
            rendered.starts_with("http/r1 at 10.0.0.21:80: drained, 3 connections\n"),
            "{rendered}"
        );
        assert!(rendered.ends_with("  needs     `lvs-agent enable http/r1`\n"), "{rendered}");
        let shown = super::super::status(&status, false, Palette { colours: false });
        assert!(shown.lines().any(|line| line.trim() == "drained, 3 connections"), "{shown}");
    }
}
