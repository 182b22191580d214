//! `lvs-agent enable`: returns real servers to service, and waits until clients reach them.

use super::servers::{change, pause_after, report_each};
use crate::{CommandFailure, Exit, args::EnableArgs, progress, terminal};
use lvs_api::{
    Client, ClientError, MaintenanceResponse, NodeTable, ServerOfService, Status,
    status::{ObservationStatus, Rotation, ServerStatus, ServiceStatus, VerdictStatus, VipStatus},
};
use lvs_kernel::{Listing, ServiceKey};
use lvs_model::{DurationText, MaintenanceChange, NodeName, ServiceName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// Default timeout for `--wait`.
const TIMEOUT: Duration = Duration::from_mins(2);
/// Minimum pause between polls.
const POLL: Duration = Duration::from_millis(250);
/// Time for a checker's result to reach the responding node.
const GOSSIP_TIME: Duration = Duration::from_millis(500);

pub(super) async fn run(client: &Client, args: &EnableArgs) -> Result<Exit, CommandFailure> {
    let response = change(client, &args.of, MaintenanceChange::Enable, args.reason.clone()).await?;
    report_each(&args.of, &response, |server| {
        if response.drained_by_node.contains(server) {
            "stays drained while its node is in maintenance: see `lvs-agent maintenance off`"
        } else {
            "is enabled: it gets new connections once it is healthy"
        }
    })?;
    // Only a stale director is enabled without a server.
    if response.servers.is_empty() && !args.of.json {
        terminal::print(&format!("{} is no longer stale\n", args.of.label()))?;
    }
    if args.wait {
        wait(client, &response, args.timeout.unwrap_or(TIMEOUT)).await?;
        if !args.of.json {
            let status = client.status().await.ok();
            report_each(&args.of, &response, |server| {
                match status.as_ref().map(|status| find(status, server)) {
                    Some(Ok((.., found))) if found.in_reserve => "is back in reserve",
                    _ => "is back in rotation",
                }
            })?;
        }
    }
    Ok(Exit::Ok)
}

/// The reason why a server does not count as back.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ReturnObstacle {
    /// It may end by itself.
    Passing(String),
    /// Only an operator can end it.
    Lasting(String),
    /// It gets them, but no health check shows that it works.
    Unchecked,
}

async fn wait(
    client: &Client,
    enabled: &MaintenanceResponse,
    timeout: Duration,
) -> Result<(), CommandFailure> {
    let started = Instant::now();
    // A server that broke a moment ago, as in a deploy, still has its good results.
    let round = Duration::from_millis(enabled.check_round_ms);
    let round = if round.is_zero() { round } else { round.saturating_add(GOSSIP_TIME) };
    loop {
        let polled_at = Instant::now();
        let is_checked = started.elapsed() >= round;
        let (server, why) = match first_obstacle(client, &enabled.servers, is_checked).await {
            Ok(None) => return Ok(()),
            Ok(Some((server, ReturnObstacle::Passing(why)))) => (server, why),
            Ok(Some((server, ReturnObstacle::Lasting(why)))) => {
                let line = format!("{server} gets no new connections: {why}");
                return Err(CommandFailure::new(Exit::Refused, line));
            }
            Ok(Some((server, ReturnObstacle::Unchecked))) => {
                let line = format!(
                    "{server} gets new connections, but may not work: it has no health check. Give \
                     its service a `check`, or test it yourself and leave out --wait"
                );
                return Err(CommandFailure::new(Exit::Refused, line));
            }
            // The worker may be restarting, so retry any error until the timeout.
            Err(error) => ("the server".to_owned(), error.to_string()),
        };
        let time_left = timeout.saturating_sub(started.elapsed());
        if time_left.is_zero() {
            let timeout = DurationText(timeout);
            let line = format!("{server} is not back in rotation after {timeout}: {why}");
            let next =
                "it stays enabled: see `lvs-agent server list` and `lvs-agent explain SERVER`";
            return Err(CommandFailure {
                exit: Exit::NotInForce,
                lines: vec![line, next.to_owned()],
            });
        }
        progress::step(&format!("waiting for {server}: {why}"));
        sleep(pause_after(polled_at, POLL).min(time_left)).await;
    }
}

/// Returns a server that is not back yet. `is_checked` is true once every result is new.
async fn first_obstacle(
    client: &Client,
    servers: &[ServerOfService],
    is_checked: bool,
) -> Result<Option<(String, ReturnObstacle)>, ClientError> {
    let name = |of: &ServerOfService| format!("{}/{}", of.service, of.server);
    let mut status = client.status().await?;
    // A very large cluster lists only some services.
    let wanted: BTreeSet<&ServiceName> = servers.iter().map(|of| &of.service).collect();
    for service in wanted {
        let is_listed = status.services.iter().any(|listed| listed.name == *service);
        if !is_listed && status.services.len() < status.counts.services {
            status.services.extend(client.status_of(Some(service)).await?.services);
        }
    }
    let mut ready = Vec::new();
    for of in servers {
        match find(&status, of) {
            Ok(found) => ready.push((of, found)),
            Err(obstacle) => return Ok(Some((name(of), obstacle))),
        }
    }
    let mut tables = BTreeMap::<&NodeName, Vec<NodeTable>>::new();
    for &(of, (vip, service, server)) in &ready {
        let passing = |why: String| Ok(Some((name(of), ReturnObstacle::Passing(why))));
        if !is_checked {
            return passing("its health check has no new result yet".to_owned());
        }
        if vip.holders.is_empty() {
            return passing(format!("no director holds VIP {}", vip.name));
        }
        if server.in_reserve {
            continue;
        }
        for director in &vip.holders {
            if !tables.contains_key(director) {
                tables.insert(director, client.ipvs(Some(director.clone())).await?);
            }
            let mut listed = tables[director].iter().filter_map(|of| of.table.as_ref());
            if !listed.any(|table| sends_to(table, vip, service, server)) {
                return passing(format!("{director} does not send it new connections"));
            }
        }
    }
    // A deploy must not go on to the next machine without evidence that this one works.
    let has_check = |address: IpAddr| {
        let mut there = status.servers().filter(|(_, other)| other.address.ip() == address);
        there.any(|(_, other)| other.verdict != VerdictStatus::Unchecked)
    };
    let unchecked = ready.iter().find(|(_, (.., server))| !has_check(server.address.ip()));
    Ok(unchecked.map(|(of, _)| (name(of), ReturnObstacle::Unchecked)))
}

/// Finds a server that the cluster regards as healthy, and in rotation or in reserve.
fn find<'a>(
    status: &'a Status,
    of: &ServerOfService,
) -> Result<(&'a VipStatus, &'a ServiceStatus, &'a ServerStatus), ReturnObstacle> {
    let missing = || ReturnObstacle::Passing("it is not in the agent's status".to_owned());
    let (service, server) = status
        .servers()
        .find(|(service, server)| service.name == of.service && server.name == of.server)
        .ok_or_else(missing)?;
    let vip = status.vips.iter().find(|vip| vip.name == service.vip).ok_or_else(missing)?;
    let overrides = server.maintenance.clone().unwrap_or_default();
    if let Some(node) = overrides.node {
        let why = format!("its node is in maintenance; run `lvs-agent maintenance off {node}`");
        return Err(ReturnObstacle::Lasting(why));
    }
    if overrides.weight.unwrap_or(server.weight) == 0 {
        return Err(ReturnObstacle::Lasting("its weight is 0; see `lvs-agent weight`".to_owned()));
    }
    // A server that is down can be in rotation, if all the others are down too.
    let is_healthy = matches!(server.verdict, VerdictStatus::Up | VerdictStatus::Unchecked);
    if (server.state != Rotation::In && !server.in_reserve) || !is_healthy {
        return Err(ReturnObstacle::Passing(server.why.clone()));
    }
    // A minority that has long seen it down is outvoted. A new failure is not, yet.
    let votes = || server.votes.iter().filter(|vote| vote.fresh && !vote.replaced);
    let down = || votes().filter(|vote| vote.state == ObservationStatus::Down);
    let suspect = votes().find(|vote| vote.state == ObservationStatus::Suspect);
    let checkers = votes().filter(|vote| !vote.own).count();
    match suspect.or_else(|| down().find(|vote| vote.own || 2 * down().count() > checkers)) {
        Some(vote) => Err(ReturnObstacle::Passing(format!(
            "its check fails on {}: {}",
            vote.observer, vote.reason
        ))),
        None => Ok((vip, service, server)),
    }
}

/// True if a director with this table gives the server new connections of the service.
fn sends_to(
    table: &Listing,
    vip: &VipStatus,
    service: &ServiceStatus,
    server: &ServerStatus,
) -> bool {
    let of_service = table.services.iter().filter(|listed| match listed.key {
        ServiceKey::Address { protocol, address, port } => {
            (Some(protocol), Some(port)) == (service.protocol, service.port)
                && vip.addresses.contains(&address)
        }
        ServiceKey::Mark { .. } => service.port.is_none(),
    });
    let mut dests = of_service.flat_map(|listed| &listed.dests);
    dests.any(|listed| listed.key.address == server.address.ip() && listed.dest.weight > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::{MaintenanceStatus, status::sample};
    use std::assert_matches;

    /// The obstacle of r1, which one of three checkers sees down, after `change`.
    fn obstacle(change: impl Fn(&mut ServerStatus)) -> Option<ReturnObstacle> {
        let mut status = sample::status();
        change(&mut status.services[0].servers[0]);
        let of =
            ServerOfService { service: "http".parse().unwrap(), server: "r1".parse().unwrap() };
        find(&status, &of).err()
    }

    #[test]
    fn failing_server_is_not_back_despite_its_verdict() {
        assert_eq!(obstacle(|_| ()), None);
        let changes: [fn(&mut ServerStatus); 4] = [
            |server| server.votes[1].state = ObservationStatus::Suspect,
            |server| server.votes[1].state = ObservationStatus::Down,
            |server| server.verdict = VerdictStatus::Down,
            |server| server.state = Rotation::Out,
        ];
        for change in changes {
            assert_matches!(obstacle(change), Some(ReturnObstacle::Passing(_)));
        }
    }

    #[test]
    fn weight_0_and_node_maintenance_end_the_wait() {
        let node = Some("r1".parse().unwrap());
        let by_node = MaintenanceStatus { node, ..MaintenanceStatus::default() };
        let found = [
            obstacle(|server| server.weight = 0),
            obstacle(|server| server.maintenance = Some(by_node.clone())),
        ];
        assert_matches!(
            found,
            [Some(ReturnObstacle::Lasting(_)), Some(ReturnObstacle::Lasting(_))]
        );
    }
}
