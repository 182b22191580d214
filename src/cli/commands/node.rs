//! `lvs-agent node`

use super::{inside, palette, print_json, print_table};
use crate::{
    api::Client,
    cli::{
        CommandFailure, Exit,
        args::{NodeCommand, NodeRemoveArgs},
        render, terminal,
    },
    model::NodeName,
};

pub(super) async fn run(client: &Client, command: &NodeCommand) -> Result<Exit, CommandFailure> {
    match command {
        NodeCommand::List(args) => {
            let status = inside(client).await?;
            if args.json {
                print_json(&status.nodes)?;
            } else {
                print_table(&render::nodes(&status, palette()), "the cluster's log is not here yet: nobody is known")?;
                terminal::print(&render::barred(&status))?;
            }
        }
        NodeCommand::Remove(args) => remove(client, args).await?,
        NodeCommand::Allow(args) => {
            let name = &args.name;
            client.allow_node(name).await?;
            if args.json {
                print_json(&serde_json::json!({ "allowed": name }))?;
            } else {
                terminal::print(&format!("{name} may come back: run `lvs-agent join SEED` on it\n"))?;
            }
        }
        NodeCommand::RenameRoles(args) => {
            let (name, roles) = (&args.name, &args.roles);
            client.set_roles(name, roles).await?;
            if args.json {
                print_json(&serde_json::json!({ "name": name, "roles": roles }))?;
            } else {
                terminal::print(&format!("{name} is {roles} from now on; write the same into its agent.toml\n"))?;
            }
        }
    }
    Ok(Exit::Ok)
}

async fn remove(client: &Client, args: &NodeRemoveArgs) -> Result<(), CommandFailure> {
    let status = inside(client).await?;
    let foreign = status.cluster.is_some_and(|cluster| cluster.security.authority.is_none());
    let member = |name: &NodeName| status.nodes.iter().find(|node| node.name == *name);
    let mut names: Vec<&NodeName> = args.names.iter().collect();
    // Unreachable voters go first: each makes the majority smaller that the next removal needs.
    names.sort_by_key(|name| (member(name).map(|node| (node.reachable, !node.voter)), *name));
    names.dedup();
    // A mistyped name is reported before anything is asked or removed.
    if let Some(name) = names.iter().find(|name| member(name).is_none() && !foreign) {
        return Err(CommandFailure::new(Exit::Refused, format!("no node is called {name}: `lvs-agent node list` shows them")));
    }
    if names.len() > 1 && names.contains(&&status.this) {
        let line = format!("{} is this node: leave it out, and use `lvs-agent leave` for it", status.this);
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    let listed = |names: &[&NodeName]| names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
    let back = if foreign { "`lvs-agent node allow`" } else { "a join token" };
    let question = format!("take {} out of the cluster for good? Coming back needs {back}.", listed(&names));
    if !args.yes && !terminal::confirm(&question, "say --yes if the node shall go")? {
        return Err(CommandFailure::new(Exit::Failed, "no node was removed"));
    }
    for (done, name) in names.iter().enumerate() {
        client.remove_node(name).await.map_err(|error| {
            let mut failure = CommandFailure::from(error);
            failure.lines.extend((names.len() > 1).then(|| format!("not removed: {}", listed(&names[done..]))));
            failure
        })?;
        let bar = format!("its certificate lets it in no more until `lvs-agent node allow {name}`\n");
        let bar = if foreign { bar } else { String::new() };
        if args.json {
            print_json(&serde_json::json!({ "removed": name }))?;
        } else if member(name).is_none() {
            terminal::print(&format!("{name} was no member: {bar}"))?;
        } else {
            terminal::print(&format!(
                "{name} is removed: its certificate is worth nothing from now on, and the cluster replaces the keys that it knows\n\
                 if it still runs, `lvs-agent leave` there puts back what the agent changed on it\n{bar}"
            ))?;
        }
    }
    Ok(())
}
