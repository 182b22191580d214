//! Stops an upgrade if this version would refuse a check or track that passes now.
//!
//! A release that refuses more adds that to [`check_refusals`] or to the cluster file's parser.

use super::preflight::config_path;
use crate::{Args, CommandFailure, Exit};
use lvs_api::{
    Client, Status, Version,
    status::{ServerStatus, VerdictStatus},
};
use lvs_config::{AgentConfig, cluster, load_agent};
use lvs_health::{check_refusals, restrict_check_files};
use lvs_kernel::io::process_control::ListedProcess;
use lvs_model::{
    Check, CheckKind, Level, Service, TrackHealth, TrackKind, check::server_file_path,
};

pub(super) async fn require_none(
    client: &Client,
    args: &Args,
    agent: &Version,
    status: &Status,
) -> Result<(), CommandFailure> {
    if agent.max_level >= Level::MAX || status.cluster.is_none() {
        return Ok(());
    }
    let worker = agent.pid.and_then(ListedProcess::read);
    let file = worker.as_ref().and_then(config_path).unwrap_or_else(|| args.config_path());
    // `preflight` reports a file that cannot be loaded.
    let Ok(config) = load_agent(&file) else { return Ok(()) };
    restrict_check_files(&config, &file);
    let mut lines = of_tracks(&config, status);
    lines.extend(of_cluster_file(client, &config, status).await?);
    if lines.is_empty() {
        return Ok(());
    }
    let headline = format!(
        "lvs-agent {} keeps running, because the new version would refuse the following: make \
         these edits before the next reboot, and run `lvs-agent restart`",
        agent.version
    );
    lines.insert(0, headline);
    lines.push("to upgrade without them, run `systemctl restart lvs-agent`".to_owned());
    Err(CommandFailure { exit: Exit::Refused, lines })
}

fn of_tracks(config: &AgentConfig, status: &Status) -> Vec<String> {
    let me = status.nodes.iter().find(|node| node.name == status.this);
    let mut lines = Vec::new();
    for track in &config.tracks {
        let report = me.and_then(|node| node.tracks.get(&track.name));
        if let TrackKind::Check { check, .. } = &track.kind
            && report.is_some_and(|report| report.state == TrackHealth::Passing)
        {
            for why in check_refusals(config, &check.kind) {
                lines.push(format!("agent.toml, track {}: {why}", track.name));
            }
        }
    }
    lines
}

async fn of_cluster_file(
    client: &Client,
    config: &AgentConfig,
    status: &Status,
) -> Result<Vec<String>, CommandFailure> {
    let rules = match cluster::parse("the output of `lvs-agent export`", &client.export().await?) {
        Ok(rules) => rules,
        Err(problems) => return Ok(CommandFailure::from(problems).lines),
    };
    let mut lines = Vec::new();
    for (name, service) in &rules.services {
        // Only the status has the servers that a pool selects. A large one omits services.
        let listed = match status.services.iter().find(|listed| listed.name == *name) {
            Some(listed) => Some(listed.clone()),
            None => client.status_of(Some(name)).await?.services.pop(),
        };
        let Some(listed) = listed else { continue };
        for kind in passing_checks(service, &listed.servers) {
            for why in check_refusals(config, &kind) {
                lines.push(format!("the check of service {name}: {why}"));
            }
        }
    }
    Ok(lines)
}

/// The distinct checks of the healthy servers. Any member can become a checker.
fn passing_checks(service: &Service, servers: &[ServerStatus]) -> Vec<CheckKind> {
    let mut kinds = Vec::new();
    for server in servers.iter().filter(|server| server.verdict == VerdictStatus::Up) {
        let checks: Vec<&Check> = match service.servers.get(&server.name) {
            Some(written) => service.checks_of(written).collect(),
            None => service.common_checks().collect(),
        };
        for check in checks {
            let mut kind = check.kind.clone();
            if let CheckKind::File { path } = &mut kind {
                *path = server_file_path(path, &server.name).display().to_string();
            }
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
    }
    kinds
}
