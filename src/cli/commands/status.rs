//! `lvs-agent status`: shows the cluster, once or continuously.

use super::{palette, print_json};
use lvs_api::{Client, ClientError, MaintenanceStatus, ServerOfService, Status};
use crate::{CommandFailure, Exit, args::StatusArgs, render, terminal};
use lvs_model::{Halt, ServiceName};
use std::{
    io::{IsTerminal, stdout},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// Timeout for counting the connections of drained servers.
const COUNTED_WITHIN: Duration = Duration::from_secs(2);

pub(super) async fn run(client: &Client, args: &StatusArgs) -> Result<Exit, CommandFailure> {
    match args.watch {
        None => once(client, args).await,
        Some(every) if args.json => follow_json(client, args, every).await,
        Some(every) => follow(client, args, every).await,
    }
}

/// Fetches the status, and adds the connection counts of drained servers from the directors.
pub(super) async fn counted(client: &Client, service: Option<&ServiceName>) -> Result<Status, ClientError> {
    let mut status = client.status_of(service).await?;
    let servers = status.services.iter_mut().flat_map(|service| service.servers.iter_mut().map(|server| (&service.name, server)));
    let mut drained: Vec<(ServerOfService, &mut MaintenanceStatus)> = servers
        .filter_map(|(service, server)| {
            let said = server.maintenance.as_mut().filter(|said| said.state == Some(Halt::Drained))?;
            Some((ServerOfService { service: service.clone(), server: server.name.clone() }, said))
        })
        .collect();
    if drained.is_empty() {
        return Ok(status);
    }
    // Unresponsive directors must not delay the rest of the status.
    if let Ok(Ok(list)) = timeout(COUNTED_WITHIN, client.maintained()).await {
        for (server, said) in &mut drained {
            let known = list.servers.iter().find(|known| known.of == *server);
            said.connections = known.and_then(|known| known.maintenance.connections);
        }
    }
    Ok(status)
}

async fn once(client: &Client, args: &StatusArgs) -> Result<Exit, CommandFailure> {
    let status = counted(client, args.service.as_ref()).await?;
    if args.json {
        print_json(&status)?;
    } else {
        terminal::print(&shown(&status, args))?;
    }
    Ok(Exit::Ok)
}

fn shown(status: &Status, args: &StatusArgs) -> String {
    if args.matrix && status.cluster.is_some() {
        render::matrix(status, palette())
    } else {
        render::status(status, args.advice, palette())
    }
}

async fn follow_json(client: &Client, args: &StatusArgs, every: Duration) -> Result<Exit, CommandFailure> {
    loop {
        print_json(&counted(client, args.service.as_ref()).await?)?;
        sleep(every).await;
    }
}

/// Keeps going while the agent is down, so that a restart can be watched.
async fn follow(client: &Client, args: &StatusArgs, every: Duration) -> Result<Exit, CommandFailure> {
    let in_place = stdout().is_terminal();
    if in_place {
        terminal::clear()?;
    }
    loop {
        let text = match counted(client, args.service.as_ref()).await {
            Ok(status) => shown(&status, args),
            Err(error) => format!("{}\n", CommandFailure::from(error).lines.join("\n")),
        };
        if in_place {
            terminal::redraw(&text)?;
        } else {
            terminal::print(&format!("{text}\n"))?;
        }
        sleep(every).await;
    }
}
