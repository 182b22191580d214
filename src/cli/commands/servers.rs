//! `lvs-agent drain`, `disable` and `weight`: overrides for real servers.

use super::{print_json, traffic_guard};
use crate::{
    CommandFailure, Exit,
    args::{DisableArgs, DrainArgs, ServersArgs, WeightArgs},
    progress, render, terminal,
};
use lvs_api::{
    Client, ClientError, MaintainedServer, MaintenanceList, MaintenanceRequest,
    MaintenanceResponse, ServerOfService, UNCONFIRMED,
};
use lvs_model::{DurationText, MaintenanceChange, Weight};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Minimum pause between polls of the directors.
const POLL: Duration = Duration::from_millis(500);
/// Large tables are slow to read, so pause for this multiple of the last poll's duration.
const BACKOFF_FACTOR: u32 = 4;
/// Default timeout for `--wait`. Longer than the five minutes for which IPVS keeps a UDP flow.
pub(super) const TIMEOUT: Duration = Duration::from_mins(10);

pub(super) async fn drain(client: &Client, args: &DrainArgs) -> Result<Exit, CommandFailure> {
    let response = change(client, &args.of, MaintenanceChange::Drain, args.reason.clone()).await?;
    report(&args.of, &response, "is drained: it gets no new connections")?;
    if !args.wait {
        return Ok(Exit::Ok);
    }
    let label = args.of.label();
    let drained =
        DrainResult { label: &label, servers: &response.servers, log_index: response.log_index };
    wait_until_drained(
        client,
        drained,
        args.until_conns.unwrap_or(0),
        args.timeout.unwrap_or(TIMEOUT),
        args.of.json,
    )
    .await
}

/// Servers that have just been drained.
#[derive(Clone, Copy)]
pub(super) struct DrainResult<'a> {
    /// The name that the operator used, for messages.
    pub label: &'a str,
    pub servers: &'a [ServerOfService],
    /// Raft log index of the drain.
    pub log_index: u64,
}

/// Waits until at most `max_remaining` connections are left, or the timeout passes. `is_json`
/// suppresses the final message.
pub(super) async fn wait_until_drained(
    client: &Client,
    drained: DrainResult<'_>,
    max_remaining: u64,
    timeout: Duration,
    is_json: bool,
) -> Result<Exit, CommandFailure> {
    let started = Instant::now();
    loop {
        let polled_at = Instant::now();
        let left = match client.list_maintenance().await {
            Ok(list) if list.log_index < drained.log_index => {
                "the agent has just started and has not applied the drain yet".to_owned()
            }
            Ok(list) => {
                let remaining = Remaining::from_list(&list, drained.servers)
                    .map_err(|reason| CommandFailure::new(Exit::Failed, reason))?;
                if remaining.is_settled
                    && remaining.connections.is_some_and(|count| count <= max_remaining)
                {
                    if !is_json {
                        terminal::print(&format!("{}\n", remaining.summary))?;
                    }
                    return Ok(Exit::Ok);
                }
                remaining.summary
            }
            // The worker may be restarting, so retry any error until the timeout.
            Err(error) => error.to_string(),
        };
        progress::step(&left);
        let time_left = timeout.saturating_sub(started.elapsed());
        if time_left.is_zero() {
            let line = format!(
                "{} stays drained, but after {}: {left}",
                drained.label,
                DurationText(timeout)
            );
            return Err(CommandFailure::new(Exit::ConnectionsRemain, line));
        }
        sleep(pause_after(polled_at, POLL).min(time_left)).await;
    }
}

/// The pause after a poll of the directors that began at `polled_at`.
pub(super) fn pause_after(polled_at: Instant, minimum: Duration) -> Duration {
    minimum.max(polled_at.elapsed() * BACKOFF_FACTOR)
}

pub(super) async fn disable(client: &Client, args: &DisableArgs) -> Result<Exit, CommandFailure> {
    let response =
        change(client, &args.of, MaintenanceChange::Disable, args.reason.clone()).await?;
    report(&args.of, &response, "is disabled and removed from IPVS")
}

pub(super) async fn weight(client: &Client, args: &WeightArgs) -> Result<Exit, CommandFailure> {
    let (of, weight) = args.split().map_err(|reason| CommandFailure::new(Exit::Invalid, reason))?;
    let (change_to, done) = match weight {
        Some(weight) => (
            MaintenanceChange::Weight(Weight(weight)),
            format!("has weight {weight}, overriding the cluster file"),
        ),
        None => (MaintenanceChange::ResetWeight, "has its configured weight again".to_owned()),
    };
    let response = change(client, &of, change_to, None).await?;
    report(&of, &response, &done)
}

/// Makes the change and prints its warnings immediately, before any `--wait`.
pub(super) async fn change(
    client: &Client,
    args: &ServersArgs,
    change: MaintenanceChange,
    reason: Option<String>,
) -> Result<MaintenanceResponse, CommandFailure> {
    let mut request =
        args.request(change).map_err(|reason| CommandFailure::new(Exit::Invalid, reason))?;
    request.reason = reason;
    let request = &request;
    let change = |client: Client| async move {
        match client.maintain(request).await {
            // The agent refuses this too for as long as the question is open.
            Err(ClientError::Refused { code: UNCONFIRMED, .. })
                if change == MaintenanceChange::Enable =>
            {
                client.maintain(&MaintenanceRequest { stale: true, ..request.clone() }).await
            }
            response => response,
        }
    };
    let response = traffic_guard::send(client, args.guard, change).await??;
    terminal::warn(&render::warning_lines(&response.warnings));
    Ok(response)
}

fn report(
    args: &ServersArgs,
    response: &MaintenanceResponse,
    done: &str,
) -> Result<Exit, CommandFailure> {
    report_each(args, response, |_| done)
}

pub(super) fn report_each<'a>(
    args: &ServersArgs,
    response: &MaintenanceResponse,
    done: impl Fn(&ServerOfService) -> &'a str,
) -> Result<Exit, CommandFailure> {
    if args.json {
        print_json(response)?;
    } else {
        let lines = response
            .servers
            .iter()
            .map(|one| format!("{}/{} {}\n", one.service, one.server, done(one)));
        terminal::print(&lines.collect::<String>())?;
    }
    Ok(Exit::Ok)
}

/// The connections that drained servers still have.
#[derive(Debug, PartialEq, Eq)]
struct Remaining {
    /// `None` if a director did not respond.
    connections: Option<u64>,
    /// True once no director sends them new connections.
    is_settled: bool,
    summary: String,
}

impl Remaining {
    /// # Errors
    /// The drain was cancelled in the meantime.
    fn from_list(list: &MaintenanceList, servers: &[ServerOfService]) -> Result<Self, String> {
        let mut drained: Vec<&MaintainedServer> = Vec::new();
        for server in servers {
            let found = list
                .servers
                .iter()
                .find(|known| known.of == *server && known.maintenance.state.is_some());
            let ServerOfService { service, server } = server;
            drained.push(found.ok_or_else(|| {
                format!(
                    "{service}/{server} is no longer drained: it was enabled or removed from the \
                     configuration"
                )
            })?);
        }
        // A server that was disabled in the meantime has no connections.
        let connections: Option<u64> =
            drained.iter().map(|server| server.maintenance.connections).sum();
        let is_settled = !drained.iter().any(|server| server.takes_new);
        let persistent: u64 = drained.iter().map(|server| server.persistent).sum();
        let mut summary = match connections {
            Some(1) => "1 connection remains".to_owned(),
            Some(count) => format!("{count} connections remain"),
            None => format!("some directors did not respond: {}", list.silent.join("; ")),
        };
        if !is_settled {
            summary += ", and a director is still sending new ones";
        }
        if persistent > 0 {
            summary += &format!(", {persistent} persistent clients may return");
        }
        if !list.unheard.is_empty() {
            let unreachable: Vec<&str> = list.unheard.iter().map(|node| node.as_str()).collect();
            summary += &format!("; not counting unreachable {}", unreachable.join(", "));
        }
        Ok(Self { connections, is_settled, summary })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::MaintenanceStatus;
    use lvs_model::Halt;

    #[test]
    fn remaining_counts_only_reachable_directors() {
        let of =
            ServerOfService { service: "http".parse().unwrap(), server: "r1".parse().unwrap() };
        let server = |connections, takes_new| MaintainedServer {
            of: of.clone(),
            maintenance: MaintenanceStatus {
                state: Some(Halt::Drained),
                connections,
                ..MaintenanceStatus::default()
            },
            persistent: 0,
            takes_new,
        };
        let list = |server| MaintenanceList {
            servers: vec![server],
            unheard: vec!["d2".parse().unwrap()],
            log_index: 0,
            silent: vec!["d1: gone".to_owned()],
        };
        let summary =
            |server| Remaining::from_list(&list(server), std::slice::from_ref(&of)).unwrap();
        let without = "; not counting unreachable d2";
        assert_eq!(
            summary(server(Some(1), false)),
            Remaining {
                connections: Some(1),
                is_settled: true,
                summary: format!("1 connection remains{without}")
            }
        );
        assert!(!summary(server(Some(0), true)).is_settled);
        assert_eq!(
            summary(server(None, false)).summary,
            format!("some directors did not respond: d1: gone{without}")
        );
        let ended = Remaining::from_list(&MaintenanceList::default(), &[of]).unwrap_err();
        assert!(ended.starts_with("http/r1 is no longer drained"), "{ended}");
    }
}
