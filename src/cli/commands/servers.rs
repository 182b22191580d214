//! `lvs-agent drain`, `disable`, `enable` and `weight`: overrides for real servers.

use super::print_json;
use lvs_api::{Client, MaintainedServer, MaintenanceAnswer, MaintenanceList, MaintenanceRequest, ServerOfService};
use crate::{CommandFailure, Exit, args::{DrainArgs, ServersArgs, WeightArgs}, render, terminal::{self, Progress}};
use lvs_model::{DurationText, MaintenanceChange, Weight};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Minimum pause between polls of the directors.
const POLL: Duration = Duration::from_millis(500);
/// Large tables are slow to read, so pause for this multiple of the last poll's duration.
const REST: u32 = 4;
/// Default timeout for `--wait`. Longer than the five minutes for which IPVS keeps a UDP flow.
pub(super) const TIMEOUT: Duration = Duration::from_secs(600);

pub(super) async fn drain(client: &Client, args: &DrainArgs) -> Result<Exit, CommandFailure> {
    let answer = change(client, &args.of, MaintenanceChange::Drain).await?;
    tell(&args.of, &answer, "is drained: it gets no new connections")?;
    if !args.wait {
        return Ok(Exit::Ok);
    }
    let named = args.of.real_server.to_string();
    let drained = Drained { named: &named, servers: &answer.servers, log_index: answer.log_index };
    until_drained(client, drained, args.until_conns.unwrap_or(0), args.timeout.unwrap_or(TIMEOUT), args.of.json).await
}

/// Servers that have just been drained.
#[derive(Clone, Copy)]
pub(super) struct Drained<'a> {
    /// The name that the operator used, for messages.
    pub named: &'a str,
    pub servers: &'a [ServerOfService],
    /// Raft log index of the drain.
    pub log_index: u64,
}

/// Waits until at most `max_remaining` connections are left, or the timeout passes. `is_json`
/// suppresses the final message.
pub(super) async fn until_drained(
    client: &Client,
    drained: Drained<'_>,
    may_stay: u64,
    within: Duration,
    is_json: bool,
) -> Result<Exit, CommandFailure> {
    let (begun, mut progress) = (Instant::now(), Progress::begin());
    loop {
        let asked = Instant::now();
        let left = match client.maintained().await {
            Ok(list) if list.log_index < drained.log_index => {
                "the agent has just started and has not applied the drain yet".to_owned()
            }
            Ok(list) => {
                let remaining = Remaining::of(&list, drained.servers).map_err(|why| CommandFailure::new(Exit::Failed, why))?;
                if remaining.is_settled && remaining.connections.is_some_and(|count| count <= may_stay) {
                    if !is_json {
                        terminal::print(&format!("{}\n", remaining.told))?;
                    }
                    return Ok(Exit::Ok);
                }
                remaining.told
            }
            // The worker may be restarting, so retry any error until the timeout.
            Err(error) => error.to_string(),
        };
        progress.step(&left);
        let rest = within.saturating_sub(begun.elapsed());
        if rest.is_zero() {
            let line = format!("{} stays drained, but after {}: {left}", drained.named, DurationText(within));
            return Err(CommandFailure::new(Exit::Connected, line));
        }
        sleep(POLL.max(asked.elapsed() * REST).min(rest)).await;
    }
}

pub(super) async fn disable(client: &Client, args: &ServersArgs) -> Result<Exit, CommandFailure> {
    let answer = change(client, args, MaintenanceChange::Disable).await?;
    tell(args, &answer, "is disabled and removed from IPVS")
}

pub(super) async fn enable(client: &Client, args: &ServersArgs) -> Result<Exit, CommandFailure> {
    let answer = change(client, args, MaintenanceChange::Enable).await?;
    tell_each(args, &answer, |server| {
        if answer.drained_by_node.contains(server) {
            "stays drained while its node is in maintenance: see `lvs-agent maintenance off`"
        } else {
            "is enabled: it gets new connections once it is healthy"
        }
    })
}

pub(super) async fn weight(client: &Client, args: &WeightArgs) -> Result<Exit, CommandFailure> {
    let (change_to, done) = match args.weight {
        Some(weight) => {
            (MaintenanceChange::Weight(Weight(weight)), format!("has weight {weight}, overriding the cluster file"))
        }
        None => (MaintenanceChange::ResetWeight, "has its configured weight again".to_owned()),
    };
    let answer = change(client, &args.of, change_to).await?;
    tell(&args.of, &answer, &done)
}

/// Makes the change and prints its warnings immediately, before any `--wait`.
async fn change(client: &Client, args: &ServersArgs, change: MaintenanceChange) -> Result<MaintenanceAnswer, CommandFailure> {
    let server = args.selector().map_err(|why| CommandFailure::new(Exit::Invalid, why))?;
    let answer = client.maintain(&MaintenanceRequest { server, change }).await?;
    terminal::warn(&render::consequences(&answer.warnings));
    Ok(answer)
}

fn tell(args: &ServersArgs, answer: &MaintenanceAnswer, done: &str) -> Result<Exit, CommandFailure> {
    tell_each(args, answer, |_| done)
}

fn tell_each<'a>(
    args: &ServersArgs,
    answer: &MaintenanceAnswer,
    done: impl Fn(&ServerOfService) -> &'a str,
) -> Result<Exit, CommandFailure> {
    if args.json {
        print_json(answer)?;
    } else {
        let lines = answer.servers.iter().map(|one| format!("{}/{} {}\n", one.service, one.server, done(one)));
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
    told: String,
}

impl Remaining {
    /// # Errors
    /// The drain was cancelled in the meantime.
    fn of(list: &MaintenanceList, servers: &[ServerOfService]) -> Result<Self, String> {
        let mut drained: Vec<&MaintainedServer> = Vec::new();
        for server in servers {
            let found = list.servers.iter().find(|known| known.of == *server && known.maintenance.state.is_some());
            let ServerOfService { service, server } = server;
            drained.push(found.ok_or_else(|| {
                format!("{service}/{server} is no longer drained: it was enabled or removed from the configuration")
            })?);
        }
        // A server that was disabled in the meantime has no connections.
        let connections: Option<u64> = drained.iter().map(|server| server.maintenance.connections).sum();
        let is_settled = !drained.iter().any(|server| server.takes_new);
        let persistent: u64 = drained.iter().map(|server| server.persistent).sum();
        let mut told = match connections {
            Some(1) => "1 connection remains".to_owned(),
            Some(count) => format!("{count} connections remain"),
            None => format!("some directors did not respond: {}", list.silent.join("; ")),
        };
        if !is_settled {
            told += ", and a director is still sending new ones";
        }
        if persistent > 0 {
            told += &format!(", {persistent} persistent clients may return");
        }
        if !list.unheard.is_empty() {
            let unheard: Vec<&str> = list.unheard.iter().map(|node| node.as_str()).collect();
            told += &format!("; not counting unreachable {}", unheard.join(", "));
        }
        Ok(Self { connections, is_settled, told })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::MaintenanceStatus;
    use lvs_model::Halt;

    #[test]
    fn remaining_counts_only_reachable_directors() {
        let of = ServerOfService { service: "http".parse().unwrap(), server: "r1".parse().unwrap() };
        let server = |connections, takes_new| MaintainedServer {
            of: of.clone(),
            maintenance: MaintenanceStatus { state: Some(Halt::Drained), connections, ..MaintenanceStatus::default() },
            persistent: 0,
            takes_new,
        };
        let list = |server| MaintenanceList {
            servers: vec![server],
            unheard: vec!["d2".parse().unwrap()],
            log_index: 0,
            silent: vec!["d1: gone".to_owned()],
        };
        let told = |server| Remaining::of(&list(server), std::slice::from_ref(&of)).unwrap();
        let without = "; not counting unreachable d2";
        assert_eq!(
            told(server(Some(1), false)),
            Remaining { connections: Some(1), is_settled: true, told: format!("1 connection remains{without}") }
        );
        assert!(!told(server(Some(0), true)).is_settled);
        assert_eq!(told(server(None, false)).told, format!("some directors did not respond: d1: gone{without}"));
        let ended = Remaining::of(&MaintenanceList::default(), &[of]).unwrap_err();
        assert!(ended.starts_with("http/r1 is no longer drained"), "{ended}");
    }
}
