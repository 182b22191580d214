//! `lvs-agent server|service|pool|vip list`.

use super::{lookup::status_with_connections, palette, print_json, print_table, require_member};
use crate::{
    CommandFailure, Exit,
    args::ListArgs,
    render::{self, ListedPool},
    terminal,
};
use lvs_api::{
    Client, Status,
    status::{NodeStatus, ServerStatus},
};
use lvs_config::cluster::ItemKind;
use lvs_model::{Labels, Role, ServiceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Serialize)]
struct ListedServer<'a> {
    service: &'a ServiceName,
    #[serde(flatten)]
    server: &'a ServerStatus,
}

pub(super) async fn run(
    client: &Client,
    kind: ItemKind,
    args: ListArgs,
    service: Option<&ServiceName>,
) -> Result<Exit, CommandFailure> {
    let status = require_member(status_with_connections(client, service).await?)?;
    match kind {
        ItemKind::Server | ItemKind::PoolServer => {
            let servers = status.servers();
            let servers =
                servers.map(|(service, server)| ListedServer { service: &service.name, server });
            print(args, &servers.collect::<Vec<_>>(), "server", || {
                render::server_list(&status, palette())
            })?;
            if service.is_none() {
                warn_if_partial(&status);
            }
        }
        ItemKind::Service => {
            print(args, &status.services, "service", || render::service_list(&status, palette()))?;
            warn_if_partial(&status);
        }
        ItemKind::Vip => print(args, &status.vips, "vip", || render::vip_list(&status, palette()))?,
        ItemKind::Pool => {
            let pools = pools(&client.export().await?, &status.nodes).map_err(|error| {
                CommandFailure::new(Exit::Failed, format!("cannot read the configuration: {error}"))
            })?;
            print(args, &pools, "pool", || render::pool_list(&pools, palette()))?;
        }
    }
    Ok(Exit::Ok)
}

fn print(
    args: ListArgs,
    items: &[impl Serialize],
    command: &str,
    table: impl FnOnce() -> String,
) -> Result<(), CommandFailure> {
    if args.json {
        return print_json(&items);
    }
    let none = format!(
        "the cluster file has no `{command}` section: see `lvs-agent {command} add --help`"
    );
    print_table(&table(), &none)
}

fn warn_if_partial(status: &Status) {
    if status.services.len() < status.counts.services {
        terminal::warn(&format!(
            "warning: the cluster is too large to list, so this covers {} of {} services: use \
             `lvs-agent server list --service NAME` or `lvs-agent export`\n",
            status.services.len(),
            status.counts.services
        ));
    }
}

/// The keys of a cluster file that concern pools. The full parser would refuse the redacted export
/// that a read-only client gets.
#[derive(Deserialize)]
struct Exported {
    #[serde(default)]
    pool: Vec<ExportedPool>,
    #[serde(default)]
    service: Vec<ExportedItem>,
    defaults: Option<toml::Table>,
}

#[derive(Deserialize)]
struct ExportedPool {
    name: String,
    select: Option<Labels>,
    #[serde(default)]
    server: Vec<ExportedItem>,
}

#[derive(Deserialize)]
struct ExportedItem {
    name: String,
    /// A name, or `false`.
    pool: Option<toml::Value>,
}

fn pools(export: &str, nodes: &[NodeStatus]) -> Result<Vec<ListedPool>, toml::de::Error> {
    let Exported { pool: pools, service: services, defaults } = toml::from_str(export)?;
    let default = defaults.as_ref().and_then(|defaults| defaults.get("pool"));
    let listed = |ExportedPool { name, select, server }| {
        let is_selected = |node: &&NodeStatus| {
            let has_all = |labels: &Labels| {
                labels.iter().all(|(key, value)| node.labels.get(key) == Some(value))
            };
            node.roles.has(Role::RealServer) && select.as_ref().is_some_and(has_all)
        };
        let selected = nodes.iter().filter(is_selected).map(|node| node.name.to_string());
        let servers: BTreeSet<String> =
            server.into_iter().map(|server| server.name).chain(selected).collect();
        let users = services.iter().filter(|service| {
            let used = service.pool.as_ref().or(default).and_then(toml::Value::as_str);
            used.is_some_and(|used| used.eq_ignore_ascii_case(&name))
        });
        let services = users.map(|service| service.name.clone()).collect();
        ListedPool { name, select, servers: servers.into_iter().collect(), services }
    };
    Ok(pools.into_iter().map(listed).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::status::sample;

    #[test]
    fn pool_has_listed_and_selected_servers_and_its_services() {
        let export = r#"
            defaults = { pool = "app" }
            service = [{ name = "a" }, { name = "b", pool = false }, { name = "c", pool = "db" }]
            pool = [
                { name = "app", select = { role = "app" }, server = [{ name = "old" }] },
                { name = "db" },
            ]"#;
        let mut nodes = sample::status().nodes;
        for node in nodes.iter_mut().filter(|node| ["d1", "r2"].contains(&node.name.as_str())) {
            node.labels.insert("role".parse().unwrap(), "app".parse().unwrap());
        }
        let select = serde_json::json!({ "role": "app" });
        assert_eq!(
            serde_json::to_value(pools(export, &nodes).unwrap()).unwrap(),
            serde_json::json!([
                { "name": "app", "select": select, "servers": ["old", "r2"], "services": ["a"] },
                { "name": "db", "select": null, "servers": [], "services": ["c"] },
            ])
        );
    }
}
