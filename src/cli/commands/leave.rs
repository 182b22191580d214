//! `lvs-agent leave`: removes this node from its cluster.

use super::{member_status, print_change, traffic_guard};
use crate::{
    CommandFailure, Exit,
    args::{GuardArgs, LeaveArgs},
    progress, render, terminal,
};
use lvs_api::{Client, ClientError, LeaveRequest, MemberPlanRequest, TrafficEffect, UNCONFIRMED};

pub(super) async fn run(client: &Client, args: &LeaveArgs) -> Result<Exit, CommandFailure> {
    let LeaveArgs { force, mut guard, json } = *args;
    let before = member_status(client).await?;
    let node = &before.this;
    let id = before.cluster.as_ref().map(|cluster| cluster.id.clone());
    let change =
        MemberPlanRequest { remove: [node.clone()].into(), ..MemberPlanRequest::default() };
    let traffic = traffic_guard::check(client, change, guard.strict).await?;
    // The agent may have a question of its own.
    let yes = guard.yes;
    let outages = traffic.as_ref().map_or_default(TrafficEffect::outages);
    if !yes && !outages.is_empty() {
        traffic_guard::get_consent(outages.join("; "))?;
        guard.yes = true;
    }
    progress::step(if force {
        "reverting local changes without notifying the cluster"
    } else {
        "handing over and reverting local changes"
    });
    match traffic_guard::guarded(client, guard).leave(&LeaveRequest { force, confirmed: yes }).await
    {
        // The agent would allow it, but wants the consequences confirmed first.
        Err(ClientError::Refused { code: UNCONFIRMED, body }) => {
            let consequence = body.error;
            let no_terminal_hint = format!("{consequence}; pass --yes to remove {node} anyway");
            if !terminal::confirm(&format!("{consequence}. Leave anyway?"), &no_terminal_hint)? {
                return Err(CommandFailure::new(Exit::Failed, format!("{node} is still a member")));
            }
            let client = traffic_guard::guarded(client, GuardArgs { yes: true, ..guard });
            client.leave(&LeaveRequest { force, confirmed: true }).await?;
        }
        result => result?,
    }
    if json {
        print_change(
            &serde_json::json!({
                "node": node, "cluster_id": id, "others_told": !force, "traffic": traffic,
            }),
            true,
        )?;
    } else if force {
        let id = id.unwrap_or_default();
        terminal::print(&format!(
            "this node has left without notifying the others: cluster {id} still lists {node} \
             until you run `lvs-agent node remove {node}` on a director or {node} rejoins with a \
             token\n"
        ))?;
    } else {
        terminal::print("this node has left its cluster\n")?;
        if before.nodes.len() > 1 {
            terminal::print(&render::director_gone(&before, node))?;
        }
    }
    traffic_guard::warn(traffic.as_ref().filter(|_| !json));
    Ok(Exit::Ok)
}
