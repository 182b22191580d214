//! Service: clients are served whenever a director and a server can serve them.

use super::truth;
use crate::{
    lab::{http, system::now},
    plan::{
        config::{Forward, Group, Mode},
        step::Invariant,
        topology::Host,
    },
    run::state::Run,
};
use anyhow::Result;
use std::time::Duration;

/// docs/server-failures.md promises a usable pool within 15 s. Requests show it a bit later.
const RECOVERY: Duration = Duration::from_secs(20);
/// An outage that the manual allows is judged for its truth after this long.
const LASTING: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(250);

/// Judges service and truth while the faults are in place. Commands may still be in flight.
pub fn judge(run: &mut Run, dwell: Duration) -> Result<()> {
    run.finish_timers()?;
    let start = now();
    run.sleep(dwell)?;
    for group in Group::ALL {
        if !run.ledger.certainly_has(group) {
            continue;
        }
        let is_over = |run: &mut Run| {
            let is_served = run.client.seen(group).is_served();
            Ok(is_served || (now() > start + LASTING && excuse(run, group).is_some()))
        };
        run.wait((start + RECOVERY).saturating_sub(now()), POLL, is_over)?;
        if run.client.seen(group).is_served() {
            run.report.count("served");
            continue;
        }
        let (sent, failed) = run.client.seen(group).recent(Duration::from_secs(3));
        let text = format!("{failed} of the last {sent} requests to {} failed", group.name());
        match excuse(run, group) {
            Some(excuse) => run.report.say(format!("  {text}, but {excuse}")),
            None => run.report.violation(Invariant::Service, text),
        }
        run.report.count("outages");
        truth::judge_outage(run, group, is_split(run))?;
    }
    // Two directors may then have the VIP, and this client sees only one of them.
    if is_split(run) { Ok(()) } else { truth::judge_calm(run) }
}

/// True if two directors reach the client but not each other, so that each may be active.
fn is_split(run: &Run) -> bool {
    let mut directors = run.topology.directors();
    directors.retain(|&director| run.world.connects(Host::C, director));
    directors.iter().any(|&a| directors.iter().any(|&b| run.world.is_cut(a, b)))
}

/// Returns the reason why the manual allows the group to fail now.
fn excuse(run: &Run, group: Group) -> Option<&'static str> {
    let world = &run.world;
    let ledger = &run.ledger;
    let topology = run.topology;
    let is_working = |host| !topology.has_agent(host) || run.is_running(host);
    let mut servers = topology.servers();
    servers.retain(|&server| {
        is_working(server)
            && run.is_in_service(group, server)
            && !world[server].is_web_down
            && world.connects(server, Host::C)
    });
    let has_server = |director: Host| {
        if group.is_floating(topology) {
            !world[director].is_web_down
        } else {
            servers.iter().any(|&server| world.connects(director, server))
        }
    };
    let mut directors = topology.directors();
    directors.retain(|&director| {
        is_working(director)
            && !run.may_be_set_aside(director)
            && world.connects(Host::C, director)
            && has_server(director)
    });
    let may_be = |mode| ledger.may(group, |config| config.mode == mode);
    let has_quorum = |&director: &Host| http::api(director, "status")["cluster"]["quorum"] == true;
    let is_whole = topology.nodes().into_iter().all(|node| {
        is_working(node) && topology.nodes().into_iter().all(|other| world.connects(node, other))
    });
    let believed = ledger.believed.group(group);
    if directors.is_empty() {
        Some("no director reaches the client and a working server")
    } else if may_be(Mode::Anycast) && directors.iter().all(|one| topology.servers().contains(one))
    {
        Some("a director does not announce an anycast group that it serves")
    } else if may_be(Mode::Release) && !is_whole && !directors.iter().any(has_quorum) {
        Some("it has `on_quorum_loss = \"release\"`")
    } else if !is_whole && ledger.may(group, |config| config.forward != believed.forward) {
        Some("some nodes may have missed the new forwarding method")
    } else if ledger.may(group, |config| config.forward == Forward::Nat)
        && topology.servers().into_iter().any(|server| world[server].is_damaged)
    {
        Some("a NAT server without a running agent has lost its return path")
    } else if is_split(run) && ledger.may(group, |config| config.mode != Mode::Release) {
        Some("the VIP's network is split")
    } else {
        None
    }
}
