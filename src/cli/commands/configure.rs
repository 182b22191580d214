//! `lvs-agent configure`: writes agent.toml and starts the service.

mod file;
mod modules;
mod service;
mod table_size;

use super::{print_change, require_local};
use crate::{
    Args, CommandFailure, Exit,
    args::ConfigureArgs,
    render::{self, ConfigureReport, ServiceOutcome},
    terminal,
};
use file::ExistingFile;
use lvs_api::Client;
use lvs_base::{errors::with_sources, io::systemctl};
use lvs_cluster::members::NodeIdentity;
use lvs_config::{
    AgentConfig,
    agent::{DEFAULT_DATA_DIR, DEFAULT_FILE},
    agent_file::{AgentFile, short_address},
    parse_agent,
    value::DEFAULT_PORT,
};
use lvs_kernel::{
    Family,
    io::{host_network, primary_name},
    own_address::{ChosenAddress, NoAddress, WantedAddress, choose},
};
use lvs_model::{Role, Roles};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

pub(super) async fn run(args: &Args, opts: &ConfigureArgs) -> Result<Exit, CommandFailure> {
    require_local(args, "configure")?;
    let path = args.config_path();
    let chosen = address(opts)?;
    let wanted = wanted(opts, &chosen);
    // Parse the text as the agent will, so that we never write an invalid file.
    let config = parse_agent(&path, &wanted.text())?;
    // A new file always sets the name, but an existing one is not replaced just for that.
    let text = AgentFile { node: Some(config.node.clone()), ..wanted.clone() }.text();
    let existing = ExistingFile::read(&path)?;
    let change = existing.change(&path, &wanted, opts.force)?;
    let config = if change.is_none() { existing.config.clone().unwrap_or(config) } else { config };

    let mut warnings = chosen.warnings;
    let member_of = current_cluster(opts, &config, existing.config.as_ref(), &mut warnings)?;
    if let Some(lost) = change.as_ref().and_then(|change| existing.dropped_keys(&text, change)) {
        warnings.push(lost);
    }
    let mut done = ConfigureReport {
        config: path.clone(),
        node: config.node.clone(),
        roles: config.roles.clone(),
        address: config.address,
        interface: chosen.interface.clone(),
        taken_from: chosen.origin,
        written: change.is_some() && !opts.dry_run,
        backup: change.as_ref().and_then(|change| change.backup.clone()).filter(|_| !opts.dry_run),
        service: ServiceOutcome::LeftAlone,
        member_of,
        warnings,
    };
    if opts.dry_run {
        return dry_run_report(opts, &done, &text, change.is_some());
    }
    if let Some(change) = &change {
        existing.replace(&path, &text, change)?;
    }
    let mut reason = None;
    if !opts.no_service {
        let client = Client::new(args.socket.clone().unwrap_or(config.socket));
        let is_default_path = path == Path::new(DEFAULT_FILE);
        if is_default_path && !opts.vip_only {
            done.warnings.extend(prepare_kernel(&opts.roles));
        }
        match service::start(&client, is_default_path, done.written).await {
            Ok((outcome, not_started)) => (done.service, reason) = (outcome, not_started),
            Err(mut failure) => {
                if done.written {
                    failure.lines.push(format!(
                        "{} was written; fix the error and run `configure` again",
                        path.display()
                    ));
                }
                return Err(failure);
            }
        }
    }
    if let (Some(reason), None) = (&reason, &chosen.interface) {
        done.warnings.push(format!("the agent is running but waiting: {reason}"));
        return report(opts, &done);
    }
    report(opts, &done)?;
    match reason {
        Some(reason) => Err(CommandFailure::new(
            Exit::NotStarted,
            format!("the agent is running, but its node cannot start: {reason}"),
        )),
        None => Ok(Exit::Ok),
    }
}

/// Sizes the connection table, and has the kernel modules loaded at boot. Returns warnings.
pub(super) fn prepare_kernel(roles: &Roles) -> Vec<String> {
    let table = roles.has(Role::Director).then(table_size::configure).flatten();
    let modules = systemctl::has_systemd().then(|| modules::load(roles)).flatten();
    table.into_iter().chain(modules).collect()
}

/// Chooses this node's address from the machine's current interfaces.
fn address(opts: &ConfigureArgs) -> Result<ChosenAddress, CommandFailure> {
    let read_error = |error| CommandFailure::new(Exit::Failed, with_sources(&error));
    let network = host_network().map_err(read_error)?;
    let wanted = WantedAddress {
        address: opts.address.map(|address| address.ip()),
        // All nodes of a cluster use the same address family.
        family: opts.seeds.first().map(|seed| Family::from_address(&seed.ip())),
        interface: opts
            .interface
            .as_ref()
            .map(|name| primary_name(name).unwrap_or_else(|| name.clone())),
        is_vip_interface: opts.roles.has(Role::Director),
    };
    choose(&network, &wanted).map_err(|none| no_address(opts, none))
}

/// Explains why no address was chosen and suggests command lines.
fn no_address(opts: &ConfigureArgs, none: NoAddress) -> CommandFailure {
    let roles = opts.roles.to_string().replace(", ", ",");
    let mut lines = vec![none.reason];
    if none.candidates.is_empty() {
        lines.push(format!(
            "give the address explicitly: lvs-agent configure --roles {roles} --address ADDRESS"
        ));
    } else {
        lines.push("choose an address:".to_owned());
        let line = |address, interface| {
            format!("  lvs-agent configure --roles {roles} --address {address}   # on {interface}")
        };
        lines.extend(none.candidates.iter().map(|found| line(found.address, &found.interface)));
    }
    CommandFailure { exit: Exit::Invalid, lines }
}

fn wanted(opts: &ConfigureArgs, chosen: &ChosenAddress) -> AgentFile {
    let port = opts.address.map_or(DEFAULT_PORT, |address| address.port());
    AgentFile {
        roles: opts.roles.clone(),
        address: SocketAddr::new(chosen.address, port),
        node: opts.node.clone(),
        seeds: opts.seeds.clone(),
        // The key names the interface for VIPs, so it applies only to directors.
        interface: opts.interface.clone().filter(|_| opts.roles.has(Role::Director)),
        zone: opts.zone.clone(),
        timing: opts.timing,
    }
}

/// Returns the ID of the cluster that this node already belongs to, if any. Warns about settings
/// that conflict with that membership.
fn current_cluster(
    opts: &ConfigureArgs,
    config: &AgentConfig,
    existing: Option<&AgentConfig>,
    warnings: &mut Vec<String>,
) -> Result<Option<String>, CommandFailure> {
    let data_dir = existing
        .map_or_else(|| PathBuf::from(DEFAULT_DATA_DIR), |existing| existing.data_dir.clone());
    let identity = NodeIdentity::load(&data_dir)?;
    let Some(identity) = identity else { return Ok(None) };
    let name = &identity.name;
    let id = &identity.cluster_id;
    if *name != config.node {
        let line = format!(
            "this node is named {name} in cluster {id} and cannot be renamed to {}: pass --node \
             {name}, or run `lvs-agent leave` first",
            config.node
        );
        if !opts.force {
            return Err(CommandFailure::new(Exit::Refused, line));
        }
        warnings.push(line);
    }
    if existing.is_none_or(|existing| existing.roles != config.roles) {
        let roles = config.roles.to_string().replace(", ", ",");
        warnings.push(format!(
            "{name} is a member of cluster {id}, whose record of its roles takes precedence: run \
             `lvs-agent node set-roles {name} --roles {roles}` on a director"
        ));
    }
    if let Some(existing) = existing.filter(|existing| existing.address != config.address) {
        let before = short_address(existing.address);
        let now = short_address(config.address);
        warnings.push(format!(
            "at its next start, {name} will notify cluster {id} of its move from {before} to {now}"
        ));
    }
    Ok(Some(identity.cluster_id))
}

/// Prints the file that would be written on stdout, and the commentary on stderr.
fn dry_run_report(
    opts: &ConfigureArgs,
    done: &ConfigureReport,
    text: &str,
    would_write: bool,
) -> Result<Exit, CommandFailure> {
    if opts.json {
        return report(opts, done);
    }
    let path = done.config.display();
    let end = if would_write {
        format!("would write {path}:\n")
    } else {
        format!("{path} already has these settings:\n")
    };
    terminal::warn(&format!("{}{end}", render::chosen_settings(done)));
    terminal::warn(&render::warning_lines(&done.warnings));
    terminal::print(text)?;
    Ok(Exit::Ok)
}

fn report(opts: &ConfigureArgs, done: &ConfigureReport) -> Result<Exit, CommandFailure> {
    if opts.json {
        let has_started =
            matches!(done.service, ServiceOutcome::Started | ServiceOutcome::Restarted);
        print_change(done, done.written || has_started)?;
    } else {
        terminal::print(&render::configured(done))?;
        terminal::warn(&render::warning_lines(&done.warnings));
    }
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests;
