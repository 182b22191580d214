//! `lvs-agent node`: lists and manages members.

use super::{member_status, palette, print_change, print_json, print_table, traffic_guard};
use crate::{
    CommandFailure, Exit,
    args::{GuardArgs, NodeCommand, NodeLabelArgs, NodeRemoveArgs, NodeRolesArgs},
    render, terminal,
};
use lvs_api::{Client, LabelRequest, MemberPlanRequest};
use lvs_config::cluster;
use lvs_model::{NodeName, Role, describe_labels};

pub(super) async fn run(client: &Client, command: &NodeCommand) -> Result<Exit, CommandFailure> {
    match command {
        NodeCommand::List(args) => {
            let status = member_status(client).await?;
            if args.json {
                print_json(&status.nodes)?;
            } else {
                print_table(
                    &render::nodes(&status, palette()),
                    "no members are known yet: this node has not received the Raft log",
                )?;
                terminal::print(&render::barred(&status))?;
            }
        }
        NodeCommand::Remove(args) => remove(client, args).await?,
        NodeCommand::Label(args) => label(client, args).await?,
        NodeCommand::Allow(args) => {
            let name = &args.name;
            client.allow_node(name).await?;
            if args.json {
                print_change(&serde_json::json!({ "allowed": name }), true)?;
            } else {
                terminal::print(&format!(
                    "{name} may rejoin: run `lvs-agent join SEED` on it, unless it has [enrol]\n"
                ))?;
            }
        }
        NodeCommand::SetRoles(args) => set_roles(client, args).await?,
    }
    Ok(Exit::Ok)
}

async fn set_roles(client: &Client, args: &NodeRolesArgs) -> Result<(), CommandFailure> {
    let name = &args.name;
    let roles = &args.roles;
    let before = member_status(client).await?;
    let changed = !before.nodes.iter().any(|node| node.name == *name && node.roles == *roles);
    let change = MemberPlanRequest {
        roles: [(name.clone(), roles.clone())].into(),
        ..MemberPlanRequest::default()
    };
    let traffic = traffic_guard::check(client, change, args.guard.strict).await?;
    let change = |client: Client| async move { client.set_roles(name, roles).await };
    traffic_guard::send(client, args.guard, change).await??;
    if args.json {
        let result = serde_json::json!({ "name": name, "roles": roles, "traffic": traffic });
        return print_change(&result, changed);
    }
    terminal::print(&format!(
        "{name} now has the roles {roles}; set the same `roles` in its agent.toml\n"
    ))?;
    if !roles.has(Role::Director) {
        terminal::print(&render::director_gone(&before, name))?;
    }
    traffic_guard::warn(traffic.as_ref());
    Ok(())
}

async fn label(client: &Client, args: &NodeLabelArgs) -> Result<(), CommandFailure> {
    let (nodes, set) =
        args.nodes_and_labels().map_err(|reason| CommandFailure::new(Exit::Invalid, reason))?;
    let remove = args.remove.iter().cloned().collect();
    let request = LabelRequest { nodes, set, remove };
    let change =
        MemberPlanRequest { labels: Some(request.clone()), ..MemberPlanRequest::default() };
    let traffic = traffic_guard::check(client, change, args.guard.strict).await?;
    let request = &request;
    let change = |client: Client| async move { client.label_nodes(request).await };
    let response = traffic_guard::send(client, args.guard, change).await??;
    if args.json {
        let labels = &response.labels;
        let revision = response.revision;
        let result =
            serde_json::json!({ "labels": labels, "revision": revision, "traffic": traffic });
        return print_change(&result, response.changed);
    }
    let lines = response.labels.iter().map(|(node, labels)| match describe_labels(labels) {
        labels if labels.is_empty() => format!("{node} has no labels\n"),
        labels => format!("{node} has the labels {labels}\n"),
    });
    terminal::print(&lines.collect::<String>())?;
    traffic_guard::warn(traffic.as_ref());
    if response.changed {
        terminal::print(&format!("the cluster is now at revision {}\n", response.revision))?;
    }
    Ok(())
}

async fn remove(client: &Client, args: &NodeRemoveArgs) -> Result<(), CommandFailure> {
    // This command always asks.
    let client = &traffic_guard::guarded(client, GuardArgs { strict: args.strict, yes: true });
    let status = member_status(client).await?;
    let security = status.cluster.clone().map_or_default(|cluster| cluster.security);
    let external_ca = security.authority.is_none();
    let member = |name: &NodeName| status.nodes.iter().find(|node| node.name == *name);
    let mut names: Vec<&NodeName> = args.names.iter().collect();
    // Remove unreachable voters first: each removal lowers the quorum that the next one needs.
    names.sort_by_key(|name| (member(name).map(|node| (node.reachable, !node.voter)), *name));
    names.dedup();
    // Report an unknown name before prompting or removing anything.
    if let Some(name) = names.iter().find(|name| member(name).is_none() && !external_ca) {
        return Err(CommandFailure::new(
            Exit::Refused,
            format!("no node named {name}: see `lvs-agent node list`"),
        ));
    }
    if names.len() > 1 && names.contains(&&status.this) {
        let line =
            format!("{} is this node: omit it here and use `lvs-agent leave` instead", status.this);
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    // A director's removal revokes the identity that a remote command runs with.
    let revokes = |name: &&NodeName| client.is_remote() && render::has_ca_key(&status, name);
    names.sort_by_key(revokes);
    let revoking = names.iter().copied().filter(revokes).count();
    if revoking > 1 {
        let line = "no node was removed: removing the first director would revoke your identity; \
                    run this on a director, without --server";
        return Err(CommandFailure::new(Exit::Refused, line));
    }
    let listed =
        |names: &[&NodeName]| names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
    let rejoin_needs = if external_ca { "`lvs-agent node allow`" } else { "a join token" };
    let also = if revoking > 0 { " This also revokes your identity." } else { "" };
    let question = format!(
        "Remove {} from the cluster permanently? Rejoining requires {rejoin_needs}.{also}",
        listed(&names)
    );
    let remove = args.names.iter().cloned().collect();
    let change = MemberPlanRequest { remove, ..MemberPlanRequest::default() };
    // The agent judges one node at a time, and would refuse only the last.
    let traffic = traffic_guard::check(client, change, args.strict).await?;
    // The removal may revoke the identity that this command runs with.
    let reminder = client.export().await.ok().and_then(|file| secrets_reminder(&file));
    if let Some(effect) = traffic.as_ref().filter(|_| traffic_guard::may_ask(args.yes)) {
        terminal::warn(&render::traffic_effect(effect));
    }
    if !args.yes && !terminal::confirm(&question, "pass --yes to confirm the removal")? {
        return Err(CommandFailure::new(Exit::Failed, "no node was removed"));
    }
    for (done, name) in names.iter().enumerate() {
        client.remove_node(name).await.map_err(|error| {
            let mut failure = CommandFailure::from(error);
            failure.lines.extend(
                (names.len() > 1).then(|| format!("not removed: {}", listed(&names[done..]))),
            );
            failure
        })?;
        let bar =
            format!("its certificate is refused until you run `lvs-agent node allow {name}`\n");
        let bar = if external_ca { bar } else { String::new() };
        if args.json {
            let result = serde_json::json!({
                "removed": name, "traffic": traffic, "warnings": reminder.as_slice(),
            });
            print_change(&result, !security.barred.contains(name))?;
        } else if member(name).is_none() {
            terminal::print(&format!("{name} was not a member: {bar}"))?;
        } else {
            terminal::print(&format!(
                "removed {name}: its certificate is revoked, and the keys that it knows are being \
                 rotated\n\
                 if it is still running, run `lvs-agent leave` there to revert the agent's \
                 changes\n{bar}{}",
                render::director_gone(&status, name)
            ))?;
        }
    }
    traffic_guard::warn(traffic.as_ref().filter(|_| !args.json));
    if let Some(reminder) = reminder.filter(|_| !args.json) {
        terminal::note(&format!("note: {reminder}"));
    }
    Ok(())
}

/// Names the secrets in a cluster file. Every member has them, and no removal rotates them.
fn secrets_reminder(file: &str) -> Option<String> {
    let rules = cluster::parse("the cluster file", file).ok()?;
    let mut hidden = rules.clone();
    hidden.hide_secrets();
    let has_credentials =
        hidden.services != rules.services || hidden.definitions != rules.definitions;
    let secrets = match (hidden.vips != rules.vips, has_credentials) {
        (false, false) => return None,
        (true, false) => "the VRRP keys",
        (false, true) => "any check credentials",
        (true, true) => "the VRRP keys and any check credentials",
    };
    Some(format!(
        "a removed node still knows {secrets} in the cluster file: replace them unless you trust \
         that machine"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_names_the_secrets_of_the_file() {
        let reminder = |vrrp: &str, check: &str| {
            secrets_reminder(&format!(
                "[[vip]]\nname = 'web'\naddresses = ['10.0.0.100']\ninterface = 'eth0'\n{vrrp}\n\
                 [[service]]\nname = 'http'\nvip = 'web'\nport = 80\ncheck.type = 'http'\n{check}"
            ))
        };
        assert_eq!(reminder("vrrp.vrid = 5", ""), None);
        let keys = reminder("vrrp = { vrid = 5, version = 2, password = 'x' }", "").unwrap();
        assert!(keys.contains("the VRRP keys in"));
        let login = reminder("", "check.headers.Authorization = 'Bearer x'").unwrap();
        assert!(login.contains("knows any check credentials"));
    }
}
