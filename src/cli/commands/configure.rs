//! `lvs-agent configure`: writes agent.toml and starts the service.

mod file;
mod modules;
mod service;
mod table_size;

use super::{only_here, print_json};
use lvs_api::Client;
use lvs_base::errors::with_sources;
use crate::{Args, CommandFailure, Exit, args::ConfigureArgs, render::{self, Configured, ServiceOutcome}, terminal::{self, Progress}};
use lvs_model::{config::{AgentConfig, agent::{DEFAULT_DATA_DIR, DEFAULT_FILE}, agent_file::{AgentFile, short}, parse_agent, value::DEFAULT_PORT}, Role};
use lvs_dataplane::kernel::{Family, io::{address::Addresses, own_address::listed_name}, own_address::{ChosenAddress, NoAddress, WantedAddress, choose}};
use lvs_cluster::members::NodeIdentity;
use file::FormerFile;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

pub(super) async fn run(args: &Args, how: &ConfigureArgs) -> Result<Exit, CommandFailure> {
    only_here(args, "configure")?;
    let path = args.config_path();
    let chosen = address(how).await?;
    let wanted = wanted(how, &chosen);
    // Parse the text as the agent will, so that we never write an invalid file.
    let config = parse_agent(&path, &wanted.text())?;
    // A new file always sets the name, but an existing one is not replaced just for that.
    let text = AgentFile { node: Some(config.node.clone()), ..wanted.clone() }.text();
    let former = FormerFile::read(&path)?;
    let change = former.change(&path, &wanted, how.force)?;
    let config = if change.is_none() { former.config.clone().unwrap_or(config) } else { config };

    let mut warnings = chosen.warnings;
    let member_of = member(how, &config, former.config.as_ref(), &mut warnings)?;
    if let Some(lost) = change.as_ref().and_then(|change| former.lost(&text, change)) {
        warnings.push(lost);
    }
    let mut done = Configured {
        config: path.clone(),
        node: config.node.clone(),
        roles: config.roles.clone(),
        address: config.address,
        interface: chosen.interface.clone(),
        taken_from: chosen.taken_from,
        written: change.is_some() && !how.dry_run,
        backup: change.as_ref().and_then(|change| change.backup.clone()).filter(|_| !how.dry_run),
        service: ServiceOutcome::LeftAlone,
        member_of,
        warnings,
    };
    if how.dry_run {
        return dry(how, &done, &text, change.is_some());
    }
    if let Some(change) = &change {
        former.replace(&path, &text, change)?;
    }
    let mut why = None;
    if !how.no_service {
        let client = Client::new(args.socket.clone().unwrap_or(config.socket));
        let unit_reads_it = path == Path::new(DEFAULT_FILE);
        if unit_reads_it && how.roles.has(Role::Director) {
            done.warnings.extend(table_size::configure());
        }
        if unit_reads_it && service::is_systemds() {
            done.warnings.extend(modules::load(&how.roles));
        }
        match service::take_up(&client, unit_reads_it, done.written, &mut Progress::begin()).await {
            Ok((outcome, not_started)) => (done.service, why) = (outcome, not_started),
            Err(mut failure) => {
                if done.written {
                    failure.lines.push(format!("{} was written; fix the error and run `configure` again", path.display()));
                }
                return Err(failure);
            }
        }
    }
    if let (Some(why), None) = (&why, &chosen.interface) {
        done.warnings.push(format!("the agent is running but waiting: {why}"));
        return told(how, &done);
    }
    told(how, &done)?;
    match why {
        Some(why) => Err(CommandFailure::new(Exit::NotStarted, format!("the agent is running, but its node cannot start: {why}"))),
        None => Ok(Exit::Ok),
    }
}

/// Chooses this node's address from the machine's current interfaces.
async fn address(how: &ConfigureArgs) -> Result<ChosenAddress, CommandFailure> {
    let unread = |error| CommandFailure::new(Exit::Failed, with_sources(&error));
    let network = Addresses::open().map_err(unread)?.host_network().await.map_err(unread)?;
    let wanted = WantedAddress {
        address: how.address.map(|address| address.ip()),
        // All nodes of a cluster use the same address family.
        family: how.seeds.first().map(|seed| Family::of(&seed.ip())),
        interface: how.interface.as_ref().map(|name| listed_name(name).unwrap_or_else(|| name.clone())),
        interface_of_vips: how.roles.has(Role::Director),
    };
    choose(&network, &wanted).map_err(|none| no_address(how, none))
}

/// Explains why no address was chosen and suggests command lines.
fn no_address(how: &ConfigureArgs, none: NoAddress) -> CommandFailure {
    let roles = how.roles.to_string().replace(", ", ",");
    let mut lines = vec![none.why];
    if none.candidates.is_empty() {
        lines.push(format!("give the address explicitly: lvs-agent configure --roles {roles} --address ADDRESS"));
    } else {
        lines.push("choose an address:".to_owned());
        let line = |address, interface| format!("  lvs-agent configure --roles {roles} --address {address}   # on {interface}");
        lines.extend(none.candidates.iter().map(|found| line(found.address, &found.interface)));
    }
    CommandFailure { exit: Exit::Invalid, lines }
}

fn wanted(how: &ConfigureArgs, chosen: &ChosenAddress) -> AgentFile {
    let port = how.address.map_or(DEFAULT_PORT, |address| address.port());
    AgentFile {
        roles: how.roles.clone(),
        address: SocketAddr::new(chosen.address, port),
        node: how.node.clone(),
        seeds: how.seeds.clone(),
        // The key names the interface for VIPs, so it applies only to directors.
        interface: how.interface.clone().filter(|_| how.roles.has(Role::Director)),
        zone: how.zone.clone(),
        timing: how.timing,
    }
}

/// Returns the ID of the cluster that this node already belongs to, if any. Warns about settings
/// that conflict with that membership.
fn member(
    how: &ConfigureArgs,
    config: &AgentConfig,
    former: Option<&AgentConfig>,
    warnings: &mut Vec<String>,
) -> Result<Option<String>, CommandFailure> {
    let data_dir = former.map_or_else(|| PathBuf::from(DEFAULT_DATA_DIR), |former| former.data_dir.clone());
    let identity = NodeIdentity::load(&data_dir).map_err(|error| {
        CommandFailure::new(Exit::Failed, format!("cannot determine whether this node is in a cluster: {}", with_sources(&error)))
    })?;
    let Some(identity) = identity else { return Ok(None) };
    let (name, id) = (&identity.name, &identity.cluster_id);
    if *name != config.node {
        let line = format!(
            "this node is named {name} in cluster {id} and cannot be renamed to {}: pass --node {name}, or run `lvs-agent leave` first",
            config.node
        );
        if !how.force {
            return Err(CommandFailure::new(Exit::Refused, line));
        }
        warnings.push(line);
    }
    if former.is_none_or(|former| former.roles != config.roles) {
        let roles = config.roles.to_string().replace(", ", ",");
        warnings.push(format!(
            "{name} is a member of cluster {id}, whose record of its roles takes precedence: run `lvs-agent node set-roles {name} --roles {roles}` on a director"
        ));
    }
    if let Some(former) = former.filter(|former| former.address != config.address) {
        let (before, now) = (short(former.address), short(config.address));
        warnings.push(format!("at its next start, {name} will notify cluster {id} of its move from {before} to {now}"));
    }
    Ok(Some(identity.cluster_id))
}

/// Prints the file that would be written on stdout, and the commentary on stderr.
fn dry(how: &ConfigureArgs, done: &Configured, text: &str, would_write: bool) -> Result<Exit, CommandFailure> {
    if how.json {
        return told(how, done);
    }
    let path = done.config.display();
    let end = if would_write { format!("would write {path}:\n") } else { format!("{path} already has these settings:\n") };
    terminal::warn(&format!("{}{end}", render::configuration_taken(done)));
    terminal::warn(&render::warned(&done.warnings));
    terminal::print(text)?;
    Ok(Exit::Ok)
}

fn told(how: &ConfigureArgs, done: &Configured) -> Result<Exit, CommandFailure> {
    if how.json {
        print_json(done)?;
    } else {
        terminal::print(&render::configured(done))?;
        terminal::warn(&render::warned(&done.warnings));
    }
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests;
