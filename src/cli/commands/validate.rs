//! `lvs-agent validate` and `plan --offline`: check a file without an agent.

mod listeners;

use super::{ClusterFiles, input_file, print_json};
use crate::{
    Args, CommandFailure, Exit,
    args::{PlanArgs, ValidateArgs},
    render, terminal,
};
use lvs_base::{
    errors::with_sources,
    text::{Format, decode},
};
use lvs_cluster::members::enrol::SecretProblem;
use lvs_config::{
    AgentConfig, Files, LoadError, cluster, decode_file, load_agent, mysql_port, parse_agent,
    read_agent_from,
};
use lvs_health::script_runner::refused_commands;
use lvs_model::{
    Fault, Service,
    state::{RuleSet, join_abbreviated, removals},
};
use lvs_transport::files;
use std::path::Path;

pub(super) fn run(args: &Args, opts: &ValidateArgs) -> Result<Exit, CommandFailure> {
    let path = match opts.files.as_slice() {
        [] => {
            let path = args.config_path();
            return report_agent_file(&path.display().to_string(), &load_agent(&path)?, opts.json);
        }
        [path] if !path.is_dir() => path,
        paths => {
            return validate_cluster(ClusterFiles::read(paths)?.joined(), opts.prune, opts.json);
        }
    };
    let (name, mut bytes) = input_file(path)?;
    let format = detect_format(&name, &decode(&bytes).content);
    if format == Format::AgentFile {
        bytes = read_agent_from(Path::new(&name), Ok(bytes.as_slice()))?;
    }
    let text = decode_file(&name, bytes, format)?;
    match format {
        Format::AgentFile => {
            let config = match parse_agent(Path::new(&name), &text) {
                // The file may be meant for other machines.
                Err(LoadError::NotListed { first_director, .. }) => *first_director,
                parsed => parsed?,
            };
            report_agent_file(&name, &config, opts.json)
        }
        _ => validate_cluster(Files::new((name, text), []), opts.prune, opts.json),
    }
}

pub(super) fn plan_offline(args: &PlanArgs) -> Result<Exit, CommandFailure> {
    validate_cluster(ClusterFiles::read(&args.files)?.joined(), args.prune, args.json)
}

/// Tells the two kinds of file apart by their keys, or by name if those are inconclusive.
fn detect_format(name: &str, text: &str) -> Format {
    match Format::guess(text) {
        Some((_, format @ (Format::AgentFile | Format::ClusterFile))) => format,
        _ if name.ends_with("agent.toml") => Format::AgentFile,
        _ => Format::ClusterFile,
    }
}

fn report_agent_file(
    name: &str,
    config: &AgentConfig,
    is_json: bool,
) -> Result<Exit, CommandFailure> {
    if let Some(clash) = listeners::find_clash(config) {
        return Err(CommandFailure::new(Exit::Invalid, format!("{name}: {clash}")));
    }
    let AgentConfig { node, roles, address, .. } = config;
    // The file may be meant for another machine, so these do not make it invalid.
    let warning = |(line, why)| format!("`{line}` will not run as root on this machine: {why}");
    let mut warnings: Vec<String> = refused_commands(config).into_iter().map(warning).collect();
    if let Some(enrol) = &config.enrol {
        warnings.extend(match files::enrol_secret(&enrol.secret_file) {
            Ok(secret) if secret.looks_generated() => None,
            Ok(_) => Some(Fault::from(SecretProblem::Guessable(enrol.secret_file.clone())).message),
            Err(error) => {
                Some(format!("[enrol] will not work on this machine: {}", with_sources(&error)))
            }
        });
    }
    if is_json {
        print_json(&serde_json::json!({
            "file": name,
            "valid": true,
            "kind": "agent",
            "node": node,
            "roles": roles,
            "address": address,
            "warnings": warnings,
        }))?;
        return Ok(Exit::Ok);
    }
    terminal::print(&format!("{name} is valid: node {node} ({roles}) at {address}\n"))?;
    terminal::warn(&render::warning_lines(&warnings));
    Ok(Exit::Ok)
}

fn validate_cluster(files: Files, prune: bool, is_json: bool) -> Result<Exit, CommandFailure> {
    let rules = cluster::parse_files(&files, prune)?;
    let file_name = files.name();
    let mut warnings = if prune { Vec::new() } else { removals(&RuleSet::default(), &rules) };
    warnings.extend(mysql_port::bare_checks(&rules));
    warnings.extend(lvs_config::pitfalls(&rules));
    let notes = Vec::from_iter(unchecked_note(&rules));
    if is_json {
        print_json(&serde_json::json!({
            "file": file_name,
            "valid": true,
            "kind": "cluster",
            "vips": rules.vips.len(),
            "services": rules.services.len(),
            "servers": rules.targets().count(),
            "warnings": warnings,
            "notes": notes,
        }))?;
        return Ok(Exit::Ok);
    }
    let parts = [
        plural(rules.vips.len(), "VIP group"),
        plural(rules.services.len(), "service"),
        plural(rules.targets().count(), "server"),
    ];
    terminal::print(&format!("{file_name} is valid: {}\n", parts.join(", ")))?;
    terminal::warn(&render::warnings(&warnings, || files));
    notes.iter().for_each(|note| terminal::note(&format!("note: {note}")));
    Ok(Exit::Ok)
}

fn unchecked_note(rules: &RuleSet) -> Option<String> {
    let is_unchecked = |service: &Service| {
        let selected = service.selection().map(|selection| &selection.template);
        service.servers.values().chain(selected).any(|server| !service.is_checked(server))
    };
    let unchecked = rules.services.values().filter(|service| is_unchecked(service));
    let names: Vec<_> = unchecked.map(|service| &service.name).collect();
    (!names.is_empty()).then(|| {
        format!(
            "service {}: a dead server would keep getting clients, because it has no health check; \
             add one, such as `check = {{ type = \"tcp\" }}`",
            join_abbreviated(&names)
        )
    })
}

fn plural(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CliCommand;
    use clap::Parser;

    #[test]
    fn agent_file_has_the_agents_size_limit() {
        let dir = lvs_base::io::scratch::Scratch::new();
        let path = dir.path().join("agent.toml");
        let comments = "# a generated comment\n".repeat(48_000);
        std::fs::write(&path, format!("roles = ['director']\naddress = '192.0.2.1'\n{comments}"))
            .unwrap();
        let args = Args::parse_from(["lvs-agent", "validate", path.to_str().unwrap()]);
        let CliCommand::Validate(options) = &args.command else { panic!() };
        assert!(run(&args, options).is_err_and(|failure| failure.exit == Exit::Invalid));
    }
}
