//! `lvs-agent status`: shows the cluster, once or continuously.

mod narrow;

use super::{lookup::status_for, palette, print_json};
use crate::{CommandFailure, Exit, args::StatusArgs, render, terminal};
use lvs_api::{Client, ClientError, MaintenanceStatus, ServerOfService, Status};
use lvs_model::{Halt, ServerSelector, ServiceName};
use std::{
    io::{IsTerminal, stdout},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// Timeout for counting the connections of drained servers.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(client: &Client, args: &StatusArgs) -> Result<Exit, CommandFailure> {
    match args.watch {
        None => once(client, args).await,
        Some(interval) if args.json => follow_json(client, args, interval).await,
        Some(interval) => follow(client, args, interval).await,
    }
}

/// Fetches the status, and adds the connection counts of drained servers from the directors.
pub(super) async fn status_with_connections(
    client: &Client,
    service: Option<&ServiceName>,
) -> Result<Status, ClientError> {
    let mut status = client.status_of(service).await?;
    let servers = status
        .services
        .iter_mut()
        .flat_map(|service| service.servers.iter_mut().map(|server| (&service.name, server)));
    let mut drained: Vec<(ServerOfService, &mut MaintenanceStatus)> = servers
        .filter_map(|(service, server)| {
            let maintenance = server
                .maintenance
                .as_mut()
                .filter(|maintenance| maintenance.state == Some(Halt::Drained))?;
            Some((
                ServerOfService { service: service.clone(), server: server.name.clone() },
                maintenance,
            ))
        })
        .collect();
    if drained.is_empty() {
        return Ok(status);
    }
    // Unresponsive directors must not delay the rest of the status.
    if let Ok(Ok(list)) = timeout(COUNT_TIMEOUT, client.list_maintenance()).await {
        for (server, maintenance) in &mut drained {
            let known = list.servers.iter().find(|known| known.of == *server);
            maintenance.connections = known.and_then(|known| known.maintenance.connections);
        }
    }
    Ok(status)
}

async fn fetch(client: &Client, args: &StatusArgs) -> Result<Status, CommandFailure> {
    match &args.name {
        Some(name) => status_about(client, name).await,
        None => Ok(status_with_connections(client, args.service.as_ref()).await?),
    }
}

/// Fetches the part of the status that concerns `name`.
pub(super) async fn status_about(
    client: &Client,
    name: &ServerSelector,
) -> Result<Status, CommandFailure> {
    narrow::narrow(&status_for(client, name).await?, name)
        .map_err(|line| CommandFailure::new(Exit::Invalid, line))
}

async fn once(client: &Client, args: &StatusArgs) -> Result<Exit, CommandFailure> {
    let status = fetch(client, args).await?;
    if args.json {
        print_json(&status)?;
    } else {
        terminal::print(&render_text(&status, args))?;
    }
    Ok(Exit::Ok)
}

fn render_text(status: &Status, args: &StatusArgs) -> String {
    if args.matrix && status.cluster.is_some() {
        render::matrix(status, palette())
    } else {
        render::status(status, args.advice, palette())
    }
}

async fn follow_json(
    client: &Client,
    args: &StatusArgs,
    interval: Duration,
) -> Result<Exit, CommandFailure> {
    loop {
        print_json(&fetch(client, args).await?)?;
        sleep(interval).await;
    }
}

/// Keeps going while the agent is down, so that a restart can be watched.
async fn follow(
    client: &Client,
    args: &StatusArgs,
    interval: Duration,
) -> Result<Exit, CommandFailure> {
    let in_place = stdout().is_terminal();
    if in_place {
        terminal::clear()?;
    }
    loop {
        let text = match fetch(client, args).await {
            Ok(status) => render_text(&status, args),
            Err(error) => format!("{}\n", error.lines.join("\n")),
        };
        if in_place {
            terminal::redraw(&text)?;
        } else {
            terminal::print(&format!("{text}\n"))?;
        }
        sleep(interval).await;
    }
}
