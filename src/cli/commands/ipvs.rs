//! `lvs-agent ipvs`: reads the local kernel directly, so it also works without an agent.

use super::{ClusterFiles, input_file, output::to_json, output_text, print_change, print_json};
use crate::{
    CommandFailure, Exit,
    args::{IpvsCommand, IpvsListArgs, IpvsRestoreArgs, IpvsServiceArgs, IpvsZeroArgs},
    render::{
        ipvs::{self, Columns, Style},
        ipvs_json,
    },
    terminal,
};
use lvs_api::{Client, NodeIpvs, NodeTable, NodeZeroed, ZeroRequest};
use lvs_base::{io::port_names::PortNames, text::decode};
use lvs_config::{cluster, value::MAX_ADDRESSES};
use lvs_import::ipvsadm::{self, ImportOptions, Resolver};
use lvs_kernel::{
    IpvsState, Listing, ServiceKey, WantedConnections,
    io::{Ipvs, connections},
};
use lvs_model::{NodeName, Thresholds};
use lvs_reconcile::full_table;
use serde_json::json;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    path::Path,
};

const FROZEN_COUNTERS: &str = "warning: net.ipv4.vs.run_estimation is 0, so IPVS is not updating \
    its counters: these values are frozen\n";

/// The source of the IPVS tables.
#[derive(Clone, Copy)]
enum TableSource<'a> {
    /// The local kernel.
    Kernel,
    /// One node or all directors, through the agent.
    Nodes(&'a Client, Option<&'a NodeName>),
}

/// Runs an `ipvs` subcommand. `client` is set if it targets other nodes.
pub(super) async fn run(
    command: &IpvsCommand,
    client: Option<&Client>,
) -> Result<Exit, CommandFailure> {
    let source =
        |node| client.map_or(TableSource::Kernel, |client| TableSource::Nodes(client, node));
    match command {
        IpvsCommand::List(opts) => list(opts, source(opts.node.as_ref())).await?,
        IpvsCommand::Save(opts) => {
            let table = match &opts.from {
                Some(path) => table_of_file(path)?,
                None => table(source(opts.node.as_ref())).await?,
            };
            output_text(&ipvs::saved(&table), None, opts.json)?
        }
        IpvsCommand::Zero(opts) => {
            zero(opts, client).await?;
            if opts.json {
                print_change(&json!({}), true)?;
            }
        }
        // It stands in for `ipvsadm -R`, so only the table decides its exit code.
        IpvsCommand::Restore(opts) => {
            restore(opts)?;
        }
    }
    Ok(Exit::Ok)
}

/// Returns the selected service, or `None` for all.
fn selected_service(args: &IpvsServiceArgs) -> Result<Option<ServiceKey>, CommandFailure> {
    let IpvsServiceArgs { tcp_service, udp_service, sctp_service, fwmark_service, ipv6 } = args;
    let names = Resolver { ports: &PortNames::load(), host: &resolve };
    ipvsadm::named_service(
        [tcp_service, udp_service, sctp_service].map(Option::as_deref),
        (*fwmark_service, *ipv6),
        &names,
    )
    .map_err(|reason| CommandFailure::new(Exit::Invalid, reason))
}

/// Returns the connection filter for `service`.
fn connection_filter(service: Option<ServiceKey>) -> WantedConnections {
    match service {
        Some(ServiceKey::Address { protocol, address, port }) => {
            WantedConnections::To { protocol, service: SocketAddr::new(address, port) }
        }
        // The kernel does not report a connection's mark, so clap rejects a mark with --conn.
        Some(ServiceKey::Mark { .. }) | None => WantedConnections::All,
    }
}

async fn zero(opts: &IpvsZeroArgs, client: Option<&Client>) -> Result<(), CommandFailure> {
    let service = selected_service(&opts.service)?;
    let Some(client) = client else {
        return if Ipvs::default().zero(service.as_ref()).await? {
            Ok(())
        } else {
            Err(not_loaded())
        };
    };
    let zeroed = client.zero_counters(&ZeroRequest { node: opts.node.clone(), service }).await?;
    let failed = |NodeZeroed { node, error }| {
        Some(format!("cannot zero the IPVS counters on {node}: {}", error?))
    };
    let lines: Vec<String> = zeroed.into_iter().filter_map(failed).collect();
    if lines.is_empty() { Ok(()) } else { Err(CommandFailure { exit: Exit::Failed, lines }) }
}

async fn list(opts: &IpvsListArgs, source: TableSource<'_>) -> Result<(), CommandFailure> {
    let names = if opts.numeric { PortNames::default() } else { PortNames::load() };
    let service = selected_service(&opts.service)?;
    let wanted = if opts.conn { connection_filter(service) } else { WantedConnections::None };
    if let (TableSource::Nodes(client, node), true) =
        (source, opts.conn || opts.timeouts || opts.daemon)
    {
        return list_remote_state(opts, wanted, (client, node), &names).await;
    }
    if opts.json && (opts.conn || opts.timeouts || opts.daemon) {
        return print_local_state(opts, wanted).await;
    }
    if opts.conn {
        terminal::print(&ipvs::connections_title(opts.persistent_conn))?;
        return connections(|connection| {
            if wanted.matches(&connection) {
                terminal::print(&ipvs::connection(&connection, &names, opts.persistent_conn))
            } else {
                Ok(())
            }
        });
    }
    if opts.timeouts {
        let timeouts = Ipvs::default().timeouts().await?.ok_or_else(not_loaded)?;
        return terminal::print(&ipvs::timeouts(&timeouts));
    }
    if opts.daemon {
        return terminal::print(&ipvs::daemons(&Ipvs::default().daemons().await?));
    }
    let columns = [
        (opts.stats, Columns::Stats),
        (opts.rate, Columns::Rate),
        (opts.thresholds, Columns::Thresholds),
        (opts.persistent_conn, Columns::Persistent),
        (opts.tun_info, Columns::Tunnels),
    ];
    let columns = columns
        .into_iter()
        .find(|(wanted, _)| *wanted)
        .map_or(Columns::Plain, |(_, columns)| columns);
    let mut listing = table(source).await?;
    if listing.counters_frozen && (opts.stats || opts.rate) {
        terminal::warn(FROZEN_COUNTERS);
    }
    if let Some(service) = service {
        listing.services.retain(|listed| listed.key == service);
        if listing.services.is_empty() {
            let line = format!(
                "IPVS has no service {service}: `lvs-agent ipvs list -n` lists all services"
            );
            return Err(CommandFailure::new(Exit::Failed, line));
        }
    }
    let style = Style { columns, exact: opts.exact, names };
    match listing.services.as_slice() {
        _ if opts.json => print_json(&ipvs_json::listing(&listing)),
        [only] if service.is_some() => terminal::print(&ipvs::one_service(only, &style)),
        _ => terminal::print(&ipvs::listing(&listing, &style)),
    }
}

/// Prints other nodes' connections, timeouts or sync daemons, with a heading per node if there are
/// several.
async fn list_remote_state(
    opts: &IpvsListArgs,
    wanted: WantedConnections,
    (client, node): (&Client, Option<&NodeName>),
    names: &PortNames,
) -> Result<(), CommandFailure> {
    let mut nodes = Vec::new();
    for NodeIpvs { node: name, state, error } in client.ipvs_state(node.cloned(), wanted).await? {
        if let Some(warning) = node_warning(&name, error, node.is_some())? {
            terminal::warn(&warning);
            continue;
        }
        if opts.json {
            let mut shown = ipvs_json::state(&state, opts);
            shown["node"] = json!(name);
            nodes.push(shown);
            continue;
        }
        if node.is_none() {
            terminal::print(&format!("{name}:\n"))?;
        }
        if opts.daemon {
            terminal::print(&ipvs::daemons(&state.daemons))?;
        }
        if opts.timeouts {
            let timeouts = state.timeouts.map_or_else(
                || "IPVS is not loaded\n".to_owned(),
                |timeouts| ipvs::timeouts(&timeouts),
            );
            terminal::print(&timeouts)?;
        }
        if opts.conn {
            terminal::print(&ipvs::connections_title(opts.persistent_conn))?;
            let shown = |connection| ipvs::connection(connection, names, opts.persistent_conn);
            state
                .connections
                .iter()
                .try_for_each(|connection| terminal::print(&shown(connection)))?;
        }
        if state.has_more {
            let shown = state.connections.len();
            terminal::warn(&format!(
                "warning: showing only {shown} connections of {name}: run `lvs-agent ipvs list \
                 --conn` on {name} to see all\n"
            ));
        }
    }
    match nodes.as_slice() {
        _ if !opts.json => Ok(()),
        [only] if node.is_some() => print_json(only),
        all => print_json(&json!({ "nodes": all })),
    }
}

/// Prints the local connections, timeouts or sync daemons as JSON.
async fn print_local_state(
    opts: &IpvsListArgs,
    wanted: WantedConnections,
) -> Result<(), CommandFailure> {
    if !opts.conn {
        let timeouts = Some(Ipvs::default().timeouts().await?.ok_or_else(not_loaded)?);
        let daemons = Ipvs::default().daemons().await?;
        let state = IpvsState { timeouts, daemons, ..IpvsState::default() };
        return print_json(&ipvs_json::state(&state, opts));
    }
    // There may be millions, so they are printed as they are read. An error in opening the table
    // comes before any output.
    const START: &str = r#"{"has_more":false,"connections":["#;
    let mut is_first = true;
    connections(|connection| {
        if !wanted.matches(&connection) {
            return Ok(());
        }
        let before = if std::mem::take(&mut is_first) { START } else { "," };
        terminal::print(&format!("{before}{}", to_json(&ipvs_json::connection(&connection))?))
    })?;
    terminal::print(&format!("{}]}}\n", if is_first { START } else { "" }))
}

/// Turns a node's error into a warning, or into a failure if it is the only node queried.
fn node_warning(
    name: &NodeName,
    error: Option<String>,
    is_only: bool,
) -> Result<Option<String>, CommandFailure> {
    match error {
        Some(error) if is_only => {
            Err(CommandFailure::new(Exit::Failed, format!("{name} did not respond: {error}")))
        }
        Some(error) => Ok(Some(format!("warning: skipping {name}: {error}\n"))),
        None => Ok(None),
    }
}

async fn table(source: TableSource<'_>) -> Result<Listing, CommandFailure> {
    let TableSource::Nodes(client, node) = source else {
        return Ipvs::default().list().await?.ok_or_else(not_loaded);
    };
    let mut tables = Vec::new();
    for NodeTable { node: name, table, error } in client.ipvs(node.cloned()).await? {
        match node_warning(&name, error, node.is_some())? {
            Some(warning) => terminal::warn(&warning),
            None => tables.extend(table),
        }
    }
    Listing::merge(tables).ok_or_else(|| {
        CommandFailure::new(Exit::Failed, "IPVS is not loaded on any of these nodes")
    })
}

fn not_loaded() -> CommandFailure {
    CommandFailure::new(
        Exit::Failed,
        "IPVS is not loaded on this machine: run `modprobe ip_vs` (the agent does this on \
         directors)",
    )
}

/// Returns the table of a cluster file without thresholds, since `ipvsadm -S` omits them.
fn table_of_file(path: &Path) -> Result<Listing, CommandFailure> {
    let files = ClusterFiles::read(&[path.to_owned()])?.joined();
    let mut table = full_table(&cluster::parse_files(&files, true)?);
    for listed in table.services.iter_mut().flat_map(|service| &mut service.dests) {
        listed.dest = listed.dest.with_thresholds(Thresholds::default());
    }
    Ok(table)
}

pub(super) fn restore(opts: &IpvsRestoreArgs) -> Result<Exit, CommandFailure> {
    let (file, bytes) = input_file(&opts.file)?;
    let invalid = |lines| CommandFailure { exit: Exit::Invalid, lines };
    // Cache lookups: each can block for the resolv.conf(5) timeout.
    let cache = RefCell::new(BTreeMap::new());
    let host = |name: &str| {
        cache.borrow_mut().entry(name.to_owned()).or_insert_with(|| resolve(name)).clone()
    };
    let names = Resolver { ports: &PortNames::load(), host: &host };
    let read = ipvsadm::read(&file, &decode(&bytes).content, &names).map_err(invalid)?;
    let vips =
        if opts.vip.is_empty() { read.marked.clone() } else { opts.vip.iter().copied().collect() };
    let origin =
        ImportOptions { interface: opts.interface.clone(), vips, group_size: MAX_ADDRESSES };
    let mut rules = ipvsadm::rules(&read, &origin).map_err(invalid)?;
    for line in &read.skipped {
        terminal::warn(&format!("skipped {line}\n"));
    }
    for line in &read.unsupported {
        terminal::warn(&format!("unsupported {line}\n"));
    }
    let exit = if read.unsupported.is_empty() { Exit::Ok } else { Exit::Unsupported };
    // The table says nothing about failed servers.
    cluster::use_default_failure_policies(&mut rules);
    let text = format!("{HEADER}\n{}", cluster::to_toml(&rules));
    let warnings: String =
        read.warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
    drop((bytes, read, rules));
    // Report rules that IPVS allows but a cluster file does not, rather than leave that to `apply`.
    cluster::parse("the cluster file", &text)?;
    terminal::warn(&warnings);
    output_text(&text, opts.output.as_deref(), opts.json)?;
    Ok(exit)
}

/// Resolves a host name. Returns no addresses on failure.
fn resolve(host: &str) -> Vec<IpAddr> {
    (host, 0).to_socket_addrs().map_or_default(|found| found.map(|address| address.ip()).collect())
}

const HEADER: &str = "\
# Generated by `lvs-agent ipvs restore`. Check `interface`, then run `lvs-agent plan` and `apply`.
# Remove `agentless` from servers that run lvs-agent; it then configures the VIP on them.
# No service has a health check yet. To add one, use [service.check] with type = \"tcp\".
";
