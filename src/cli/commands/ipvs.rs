//! `lvs-agent ipvs`: reads the local kernel directly, so it also works without an agent.

use super::input_file;
use lvs_api::{Client, NodeIpvs, NodeTable, NodeZeroed, ZeroRequest};
use lvs_base::{errors::with_sources, io::port_names::PortNames, text::decode};
use crate::{CommandFailure, Exit, args::{IpvsCommand, IpvsListArgs, IpvsRestoreArgs, IpvsServiceArgs, IpvsZeroArgs}, render::ipvs::{self, Columns, Style}, terminal, import::ipvsadm::{self, Names, Origin}};
use lvs_model::{config::{cluster, value::MAX_ADDRESSES}, NodeName};
use lvs_dataplane::kernel::{DataPlaneError, ServiceKey, io::{Ipvs, connections}, listing::{Listing, WantedConnections}};
use std::{
    cell::RefCell,
    collections::BTreeMap,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
};

const STANDS_STILL: &str = "warning: net.ipv4.vs.run_estimation is 0, so IPVS is not updating its counters: these values are frozen\n";

/// The source of the IPVS tables.
#[derive(Clone, Copy)]
enum Source<'a> {
    /// The local kernel.
    Kernel,
    /// One node or all directors, through the agent.
    Nodes(&'a Client, Option<&'a NodeName>),
}

/// Runs an `ipvs` subcommand. `client` is set if it targets other nodes.
pub(super) async fn run(command: &IpvsCommand, client: Option<&Client>) -> Result<Exit, CommandFailure> {
    let source = |node| client.map_or(Source::Kernel, |client| Source::Nodes(client, node));
    match command {
        IpvsCommand::List(how) => list(how, source(how.node.as_ref())).await?,
        IpvsCommand::Save(how) => terminal::print(&ipvs::saved(&table(source(how.node.as_ref())).await?))?,
        IpvsCommand::Zero(how) => zero(how, client).await?,
        IpvsCommand::Restore(how) => restore(how)?,
    }
    Ok(Exit::Ok)
}

/// Returns the selected service, or `None` for all.
fn only(of: &IpvsServiceArgs) -> Result<Option<ServiceKey>, CommandFailure> {
    let IpvsServiceArgs { tcp_service, udp_service, sctp_service, fwmark_service, ipv6 } = of;
    let names = Names { ports: &PortNames::load(), host: &addresses_of };
    ipvsadm::named_service([tcp_service, udp_service, sctp_service].map(Option::as_deref), (*fwmark_service, *ipv6), &names)
        .map_err(|why| CommandFailure::new(Exit::Invalid, why))
}

/// Returns the connection filter for `service`.
fn to(service: Option<ServiceKey>) -> WantedConnections {
    match service {
        Some(ServiceKey::Address { protocol, address, port }) => {
            WantedConnections::To { protocol, service: SocketAddr::new(address, port) }
        }
        // The kernel does not report a connection's mark, so clap rejects a mark with --conn.
        Some(ServiceKey::Mark { .. }) | None => WantedConnections::All,
    }
}

async fn zero(how: &IpvsZeroArgs, client: Option<&Client>) -> Result<(), CommandFailure> {
    let service = only(&how.service)?;
    let Some(client) = client else {
        return if Ipvs::default().zero(service.as_ref()).await? { Ok(()) } else { Err(not_loaded()) };
    };
    let zeroed = client.zero_counters(&ZeroRequest { node: how.node.clone(), service }).await?;
    let failed = |NodeZeroed { node, error }| Some(format!("cannot zero the counters on {node}: {}", error?));
    let lines: Vec<String> = zeroed.into_iter().filter_map(failed).collect();
    if lines.is_empty() { Ok(()) } else { Err(CommandFailure { exit: Exit::Failed, lines }) }
}

async fn list(how: &IpvsListArgs, source: Source<'_>) -> Result<(), CommandFailure> {
    let names = if how.numeric { PortNames::default() } else { PortNames::load() };
    let service = only(&how.service)?;
    let wanted = if how.conn { to(service) } else { WantedConnections::None };
    if let (Source::Nodes(client, node), true) = (source, how.conn || how.timeouts || how.daemon) {
        return beside_services(how, wanted, (client, node), &names).await;
    }
    if how.conn {
        terminal::print(&ipvs::connections_title(how.persistent_conn))?;
        return connections(|connection| match wanted.has(&connection) {
            true => terminal::print(&ipvs::connection(&connection, &names, how.persistent_conn)),
            false => Ok(()),
        });
    }
    if how.timeouts {
        let timeouts = Ipvs::default().timeouts().await?.ok_or_else(not_loaded)?;
        return terminal::print(&ipvs::timeouts(&timeouts));
    }
    if how.daemon {
        return terminal::print(&ipvs::daemons(&Ipvs::default().daemons().await?));
    }
    let columns = [
        (how.stats, Columns::Stats),
        (how.rate, Columns::Rate),
        (how.thresholds, Columns::Thresholds),
        (how.persistent_conn, Columns::Persistent),
        (how.tun_info, Columns::Tunnels),
    ];
    let columns = columns.into_iter().find(|(wanted, _)| *wanted).map_or(Columns::Plain, |(_, columns)| columns);
    let listing = table(source).await?;
    if listing.stands_still && (how.stats || how.rate) {
        terminal::warn(STANDS_STILL);
    }
    let style = Style { columns, exact: how.exact, names };
    let Some(service) = service else { return terminal::print(&ipvs::listing(&listing, &style)) };
    let listed = listing.services.iter().find(|listed| listed.key == service).ok_or_else(|| {
        let line = format!("IPVS has no service {service}: `lvs-agent ipvs list -n` lists all services");
        CommandFailure::new(Exit::Failed, line)
    })?;
    terminal::print(&ipvs::one_service(listed, &style))
}

/// Prints other nodes' connections, timeouts or sync daemons, with a heading per node if there are
/// several.
async fn beside_services(
    how: &IpvsListArgs,
    wanted: WantedConnections,
    (client, node): (&Client, Option<&NodeName>),
    names: &PortNames,
) -> Result<(), CommandFailure> {
    for NodeIpvs { node: of, state, error } in client.ipvs_state(node.cloned(), wanted).await? {
        if let Some(warning) = left_out(&of, error, node.is_some())? {
            terminal::warn(&warning);
            continue;
        }
        if node.is_none() {
            terminal::print(&format!("{of}:\n"))?;
        }
        if how.daemon {
            terminal::print(&ipvs::daemons(&state.daemons))?;
        }
        if how.timeouts {
            let timeouts = state.timeouts.map_or_else(|| "IPVS is not loaded\n".to_owned(), |timeouts| ipvs::timeouts(&timeouts));
            terminal::print(&timeouts)?;
        }
        if how.conn {
            terminal::print(&ipvs::connections_title(how.persistent_conn))?;
            let shown = |connection| ipvs::connection(connection, names, how.persistent_conn);
            state.connections.iter().try_for_each(|connection| terminal::print(&shown(connection)))?;
        }
        if state.has_more {
            let shown = state.connections.len();
            terminal::warn(&format!(
                "warning: showing only {shown} connections of {of}: run `lvs-agent ipvs list --conn` on {of} to see all\n"
            ));
        }
    }
    Ok(())
}

/// Turns a node's error into a warning, or into a failure if it is the only node queried.
fn left_out(of: &NodeName, error: Option<String>, is_only: bool) -> Result<Option<String>, CommandFailure> {
    match error {
        Some(error) if is_only => Err(CommandFailure::new(Exit::Failed, format!("{of} did not respond: {error}"))),
        Some(error) => Ok(Some(format!("warning: skipping {of}: {error}\n"))),
        None => Ok(None),
    }
}

async fn table(source: Source<'_>) -> Result<Listing, CommandFailure> {
    let Source::Nodes(client, node) = source else { return Ipvs::default().list().await?.ok_or_else(not_loaded) };
    let mut tables = Vec::new();
    for NodeTable { node: of, table, error } in client.ipvs(node.cloned()).await? {
        match left_out(&of, error, node.is_some())? {
            Some(warning) => terminal::warn(&warning),
            None => tables.extend(table),
        }
    }
    Listing::together(tables).ok_or_else(|| CommandFailure::new(Exit::Failed, "IPVS is not loaded on any of these nodes"))
}

fn not_loaded() -> CommandFailure {
    CommandFailure::new(
        Exit::Failed,
        "IPVS is not loaded on this machine: run `modprobe ip_vs` (the agent does this on directors)",
    )
}

fn restore(how: &IpvsRestoreArgs) -> Result<(), CommandFailure> {
    let (file, bytes) = input_file(&how.file)?;
    let invalid = |lines| CommandFailure { exit: Exit::Invalid, lines };
    // Cache lookups: each can block for the resolv.conf(5) timeout.
    let known = RefCell::new(BTreeMap::new());
    let host = |name: &str| known.borrow_mut().entry(name.to_owned()).or_insert_with(|| addresses_of(name)).clone();
    let names = Names { ports: &PortNames::load(), host: &host };
    let read = ipvsadm::read(&file, &decode(bytes).content, &names).map_err(invalid)?;
    let vips = if how.vip.is_empty() { read.marked.clone() } else { how.vip.iter().copied().collect() };
    let origin = Origin { interface: how.interface.clone(), vips, group_size: MAX_ADDRESSES };
    let rules = ipvsadm::rules(&read, &origin).map_err(invalid)?;
    for line in &read.passed_over {
        terminal::warn(&format!("skipped {line}\n"));
    }
    let text = format!("{HEAD}\n{}", cluster::to_toml(&rules));
    let warnings: String = read.warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
    drop((read, rules));
    // Report rules that IPVS allows but a cluster file does not, rather than leave that to `apply`.
    cluster::parse("the cluster file", &text)?;
    terminal::warn(&warnings);
    match &how.output {
        None => terminal::print(&text),
        Some(path) => std::fs::write(path, text)
            .map_err(|error| CommandFailure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))),
    }
}

/// Resolves a host name. Returns no addresses on failure.
fn addresses_of(host: &str) -> Vec<IpAddr> {
    (host, 0).to_socket_addrs().map(|found| found.map(|address| address.ip()).collect()).unwrap_or_default()
}

const HEAD: &str = "\
# Generated by `lvs-agent ipvs restore`. Check `interface`, then run `lvs-agent plan` and `apply`.
# Remove `agentless` from servers that run lvs-agent; it then configures the VIP on them.
# No service has a health check yet. To add one, use [service.check] with type = \"tcp\".
";

impl From<DataPlaneError> for CommandFailure {
    fn from(error: DataPlaneError) -> Self {
        CommandFailure::new(Exit::Failed, with_sources(&error))
    }
}
