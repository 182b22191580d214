//! `lvs-agent server|service|pool|vip add|set|remove`: changes one item of the configuration.

use super::{list, palette, rollout, traffic_guard};
use crate::{CommandFailure, Exit, args::ItemCommand, render, terminal};
use lvs_api::Client;
use lvs_config::{Files, cluster::ItemKind};

pub(super) async fn run(
    client: &Client,
    (kind, command): (ItemKind, ItemCommand),
) -> Result<Exit, CommandFailure> {
    let command = match command {
        ItemCommand::List(args, service) => {
            return list::run(client, kind, args, service.as_ref()).await;
        }
        ItemCommand::Edit(command) => command,
    };
    let request =
        command.request(kind).map_err(|reason| CommandFailure::new(Exit::Invalid, reason))?;
    let args = command.item();
    let request = &request;
    let change = |client: Client| async move { client.edit(request).await };
    let response = traffic_guard::send(client, args.guard, change).await??;
    if !args.json {
        terminal::print(&render::applied(&response, palette()))?;
        terminal::warn(&render::warnings(&response.warnings, Files::default));
        terminal::warn(&render::traffic_warnings(&response.traffic));
        terminal::warn(&render::notes(&response.notes, &response.changes));
    }
    rollout::finish(client, &response, None, args.waiting.limit(), args.json).await
}
