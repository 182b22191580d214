//! `lvs-agent explain`: explains the state of a real server or VIP group.

use super::{palette, print_json, require_member, status::status_with_connections};
use crate::{CommandFailure, Exit, args::ExplainArgs, render, terminal};
use lvs_api::{
    Client, NextHolder,
    status::{ServerStatus, ServiceStatus, Status, VipStatus},
};
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_events::EventHistory;
use lvs_model::{Event, EventKind, Scope, ServerSelector, ServiceName, Severity, VipName};
use serde::Serialize;
use std::{net::IpAddr, time::Duration};
use tokio::time::timeout;

/// Number of recent changes shown for a server.
const MAX_CHANGES: usize = 10;
/// Number of recent events shown for a VIP group. One switchover produces three: the request, the
/// release and the takeover.
const MAX_MOVES: usize = 6;
/// Timeout for the optional history, so that it cannot hold up the rest of the output. The agent
/// waits 2 s for a member that has just died.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);

/// One element of the `--json` output.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Explained<'a> {
    /// One server of a service.
    Server {
        service: &'a ServiceName,
        check: &'a Option<String>,
        /// Newest first. Null if the history timed out.
        changes: Option<Vec<&'a Event>>,
        #[serde(flatten)]
        server: &'a ServerStatus,
    },
    /// A VIP group.
    Vip {
        #[serde(flatten)]
        vip: &'a VipStatus,
        notes: Vec<&'a str>,
        /// Null if no director can take over, or if counting connections timed out.
        next_holder: Option<&'a NextHolder>,
        /// Newest first. Null if the history timed out.
        moves: Option<Vec<&'a Event>>,
    },
}

pub(super) async fn run(client: &Client, args: &ExplainArgs) -> Result<Exit, CommandFailure> {
    let selector = &args.what;
    let status = require_member(status_with_connections(client, selector.service.as_ref()).await?)?;
    let (servers, vip) = (matching(&status, selector), group(&status, selector));
    if servers.is_empty() && vip.is_none() {
        return Err(CommandFailure::new(Exit::Invalid, not_found(&status, selector)));
    }
    let (history, next) = tokio::join!(history(client, vip.is_some()), next_holder(client, vip));
    let server_events = history.as_ref().map(server_events);
    let listed_events = |(service, server)| {
        (service, server, server_events.as_ref().map(|events| changes(events, service, server)))
    };
    let servers: Vec<_> = servers.into_iter().map(listed_events).collect();
    let vip = vip.map(|vip| {
        (vip, notes(&status, &vip.name), history.as_ref().map(|history| moves(history, &vip.name)))
    });
    if args.json {
        let servers = servers.into_iter().map(|(service, server, changes)| Explained::Server {
            service: &service.name,
            check: &service.check,
            changes,
            server,
        });
        let vip = vip.map(|(vip, notes, moves)| Explained::Vip {
            vip,
            notes,
            next_holder: next.as_ref(),
            moves,
        });
        print_json(&servers.chain(vip).collect::<Vec<_>>())?;
        return Ok(Exit::Ok);
    }
    let now = unix_ms(BootClock.unix_now());
    let servers = servers.iter().map(|(service, server, changes)| {
        render::explanation(service, server, palette())
            + &render::changes("changed", changes.as_deref(), now)
    });
    let vip = vip.iter().map(|(vip, notes, moves)| {
        render::vip_explanation(vip, next.as_ref(), notes, palette())
            + &render::changes("moved", moves.as_deref(), now)
    });
    terminal::print(&servers.chain(vip).collect::<Vec<_>>().join("\n"))?;
    Ok(Exit::Ok)
}

/// Fetches the event history. Warns about missing members only for a VIP group, since every member
/// records server events.
async fn history(client: &Client, is_vip: bool) -> Option<EventHistory> {
    let history = timeout(HISTORY_TIMEOUT, client.events(0)).await.ok()?.ok()?;
    // Truncation drops only old events, which are not needed here.
    let history = EventHistory { partial_before_unix_ms: None, ..history };
    let missing = if is_vip { render::missing_events(&history) } else { Vec::new() };
    missing.iter().for_each(|line| terminal::warn(&format!("warning: {line}\n")));
    Some(history)
}

/// Fetches the director that would take over, with its connection counts.
async fn next_holder(client: &Client, vip: Option<&VipStatus>) -> Option<NextHolder> {
    timeout(HISTORY_TIMEOUT, client.next_holder(&vip?.name)).await.ok()?.ok()?
}

/// Returns the latest moves of a VIP group, newest first.
fn moves<'a>(history: &'a EventHistory, vip: &VipName) -> Vec<&'a Event> {
    let is_move =
        |kind| matches!(kind, EventKind::VipTaken | EventKind::VipReleased | EventKind::VipMoved);
    let vip_events = history
        .events
        .iter()
        .rev()
        .filter(|event| is_move(event.kind) && event.subject == vip.as_str());
    vip_events.take(MAX_MOVES).collect()
}

/// Returns the informational conditions about a VIP group.
fn notes<'a>(status: &'a Status, vip: &VipName) -> Vec<&'a str> {
    let notes = status
        .conditions
        .iter()
        .filter(|note| note.severity == Severity::Info && note.scope == Scope::Vip);
    notes.filter(|note| note.subject == vip.as_str()).map(|note| note.message.as_str()).collect()
}

/// Finds the VIP group with this name or address, unless the selector names a service.
fn group<'a>(status: &'a Status, selector: &ServerSelector) -> Option<&'a VipStatus> {
    let (text, address) = (selector.server(), selector.server().parse::<IpAddr>().ok());
    let is_match = |vip: &&VipStatus| {
        vip.name.as_str().eq_ignore_ascii_case(text)
            || address.is_some_and(|address| vip.addresses.contains(&address))
    };
    status.vips.iter().filter(|_| selector.service.is_none()).find(is_match)
}

fn matching<'a>(
    status: &'a Status,
    selector: &ServerSelector,
) -> Vec<(&'a ServiceStatus, &'a ServerStatus)> {
    let all = status
        .services
        .iter()
        .flat_map(|service| service.servers.iter().map(move |server| (service, server)));
    all.filter(|(service, server)| {
        selector.matches(&service.name, &server.name, server.address.ip())
    })
    .collect()
}

/// Returns all events about servers, newest first, each with the selector of its subject.
fn server_events(history: &EventHistory) -> Vec<(ServerSelector, &Event)> {
    let changes = history.events.iter().rev().filter(|event| event.kind.is_server_event());
    changes.filter_map(|event| Some((event.subject.parse().ok()?, event))).collect()
}

/// Returns the latest `events` that concern one server.
fn changes<'a>(
    events: &[(ServerSelector, &'a Event)],
    service: &ServiceStatus,
    server: &ServerStatus,
) -> Vec<&'a Event> {
    let matches = events
        .iter()
        .filter(|(named, _)| named.matches(&service.name, &server.name, server.address.ip()));
    matches.map(|(_, event)| *event).take(MAX_CHANGES).collect()
}

fn not_found(status: &Status, selector: &ServerSelector) -> String {
    let listed: usize = status.services.iter().map(|service| service.servers.len()).sum();
    let server = selector.server();
    match &selector.service {
        Some(service) => format!(
            "service {service} has no server {server}: see `lvs-agent status --service {service}`"
        ),
        None if listed < status.counts.servers => {
            format!(
                "no server {server} is out of rotation, and the cluster is too large to list the \
                 others: use SERVICE/{server}"
            )
        }
        None => format!("no server or VIP group named {server}: see `lvs-agent status`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::status::sample;

    #[test]
    fn selector_matches_name_address_and_service() {
        let status = sample::status();
        let found = |selector: &str| {
            matching(&status, &selector.parse().unwrap())
                .into_iter()
                .map(|(_, server)| server.name.to_string())
        };
        for selector in ["r1", "10.0.0.21", "http/r1"] {
            assert_eq!(found(selector).collect::<Vec<_>>(), ["r1"]);
        }
        assert_eq!(found("another/r1").count(), 0);
        let group = |selector: &str| {
            group(&status, &selector.parse().unwrap()).map(|vip| vip.name.to_string())
        };
        assert_eq!(
            ["web", "10.0.0.100", "http/web", "r1"].map(group),
            [Some("web".to_owned()), Some("web".to_owned()), None, None]
        );
        assert!(
            not_found(&status, &"r9".parse().unwrap())
                .starts_with("no server or VIP group named r9")
        );
    }

    #[test]
    fn moves_are_the_latest_of_that_group() {
        let event = |n: u64, kind, vip: &str| {
            Event::new(n.to_string(), n, &"d1".parse().unwrap(), kind, vip, "text")
        };
        let mut events: Vec<Event> = (0..9).map(|n| event(n, EventKind::VipTaken, "web")).collect();
        events.extend([
            event(9, EventKind::VipMoved, "web-2"),
            event(10, EventKind::ServerDown, "web"),
        ]);
        let history = EventHistory { events, ..EventHistory::default() };
        let listed_events: Vec<u64> =
            moves(&history, &"web".parse().unwrap()).iter().map(|event| event.unix_ms).collect();
        assert_eq!(listed_events, [8, 7, 6, 5, 4, 3]);
    }

    #[test]
    fn changes_match_any_selector_of_the_server() {
        let (status, node) = (sample::status(), "d1".parse().unwrap());
        let (service, server) = matching(&status, &"r1".parse().unwrap())[0];
        let event = |(at, (kind, subject)): (u64, (EventKind, &str))| {
            Event::new(at.to_string(), at, &node, kind, subject, "text")
        };
        let listed_events = [
            (EventKind::ServerDown, "http/r1"),
            (EventKind::ServerDown, "http/r2"),
            (EventKind::ServerDown, "50 more servers"),
            (EventKind::ServiceShort, "http"),
            (EventKind::NodeSilent, "r1"),
            (EventKind::ServerMaintained, "r1"),
            (EventKind::ServerMaintained, "10.0.0.21"),
            (EventKind::ServerUp, "another/r1"),
        ];
        let mut history = EventHistory {
            events: (0..).zip(listed_events).map(event).collect(),
            ..EventHistory::default()
        };
        let found = |history: &EventHistory| -> Vec<u64> {
            changes(&server_events(history), service, server)
                .iter()
                .map(|event| event.unix_ms)
                .collect()
        };
        assert_eq!(found(&history), [6, 5, 0]);
        history.events.extend((10..30).map(|at| event((at, (EventKind::ServerUp, "http/r1")))));
        assert_eq!(found(&history), (20..30).rev().collect::<Vec<u64>>());
    }
}
