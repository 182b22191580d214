//! `lvs-agent maintenance`: starts or ends the maintenance of a node.

use super::{
    print_json,
    servers::{Drained, TIMEOUT, until_drained},
    switchover::{counted_down, held_by},
};
use lvs_api::{Client, NodeMaintenanceAnswer, NodeMaintenanceRequest, ServerOfService, Status};
use crate::{CommandFailure, Exit, args::{MaintenanceArgs, MaintenanceSwitch}, render, terminal::{self, Progress}};
use lvs_model::{DurationText, NodeName, Role};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(250);

pub(super) async fn run(client: &Client, args: &MaintenanceArgs) -> Result<Exit, CommandFailure> {
    let on = args.switch == MaintenanceSwitch::On;
    let request = NodeMaintenanceRequest { node: args.node.clone(), on, force: args.force };
    let node = args.node.as_ref();
    let groups = if on { held_by(client, node).await? } else { 0 };
    let answer = client.maintain_node(&request, groups);
    let answer = counted_down(client, node, groups, &mut Progress::begin(), answer).await?;
    terminal::warn(&render::consequences(&answer.warnings));
    if args.json {
        print_json(&answer)?
    } else {
        terminal::print(&said(&answer))?
    }
    let within = args.timeout.unwrap_or(TIMEOUT);
    if args.wait && on && !answer.servers.is_empty() {
        let NodeMaintenanceAnswer { node, servers, log_index, .. } = &answer;
        let drained = Drained { named: node.as_str(), servers, log_index: *log_index };
        return until_drained(client, drained, 0, within, args.json).await;
    }
    if args.wait && !on {
        until_back(client, &answer.node, within).await?;
    }
    Ok(Exit::Ok)
}

fn said(answer: &NodeMaintenanceAnswer) -> String {
    let NodeMaintenanceAnswer { node, on, moves, servers, .. } = answer;
    let server = |ServerOfService { service, server }: &ServerOfService| format!("{service}/{server}");
    let servers = servers.iter().map(server).collect::<Vec<_>>().join(", ");
    let end = match (on, servers.is_empty()) {
        (true, true) => format!("{node} is in maintenance: it holds no VIPs until `lvs-agent maintenance off {node}`\n"),
        (true, false) => format!(
            "{node} is in maintenance: it holds no VIPs until `lvs-agent maintenance off {node}`; drained {servers}\n"
        ),
        (false, true) => format!("{node} is back in service\n"),
        (false, false) => format!("{node} is back in service; returning to rotation once healthy: {servers}\n"),
    };
    render::moves(moves) + &end
}

/// Waits until a director can hold a VIP group again. Returns immediately for other roles.
async fn until_back(client: &Client, node: &NodeName, within: Duration) -> Result<(), CommandFailure> {
    let (begun, mut progress) = (Instant::now(), Progress::begin());
    loop {
        // The worker may be restarting, so retry any error until the timeout.
        if client.status().await.is_ok_and(|status| is_back(&status, node)) {
            return Ok(());
        }
        let waits = format!("{node} cannot hold a VIP group yet: see `lvs-agent status`");
        if begun.elapsed() >= within {
            let line = format!("{node} is back in service, but after {}: {waits}", DurationText(within));
            return Err(CommandFailure::new(Exit::NoQuorum, line));
        }
        progress.step(&waits);
        sleep(POLL).await;
    }
}

fn is_back(status: &Status, node: &NodeName) -> bool {
    let directs = status.nodes.iter().any(|known| known.name == *node && known.roles.has(Role::Director));
    let holds = |could: &Option<Vec<NodeName>>| could.as_ref().is_none_or(|could| could.contains(node));
    let one = status.vips.iter().any(|vip| vip.holder.as_ref() == Some(node) || holds(&vip.could_hold));
    !directs || status.vips.is_empty() || one
}
