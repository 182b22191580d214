//! Runs the commands that make revisions of the configuration.

use super::{
    job::Order,
    ledger::{Effect, Revise},
    state::Run,
};
use crate::plan::{
    config::{Config, Group, Mode, Setting},
    step::{Change, Manner},
    topology::Host,
};
use anyhow::{Result, anyhow};

/// Returns false if the change does not apply.
pub fn start(run: &mut Run, change: &Change, manner: Manner) -> Result<bool> {
    let Some(via) = run.director(manner.via) else { return Ok(false) };
    let Some((line, effect)) = command(run, change)? else { return Ok(false) };
    run.order(Order::new(via, &line, effect, manner))
}

fn command(run: &mut Run, change: &Change) -> Result<Option<(String, Effect)>> {
    Ok(match *change {
        Change::Apply { ref settings, wait, verify, confirm_within } => {
            let config = run.ledger.believed.with(settings);
            if !has_servers(run, &config) {
                return Ok(None);
            }
            let mut line = format!("apply --prune {}", write_file(run, &config)?);
            line.extend(wait.then_some(" --wait --timeout 5s"));
            line.extend(verify.then_some(" --verify"));
            line.extend(confirm_within.map(|seconds| format!(" --confirm-within {seconds}s")));
            let how = Revise::Replace(Box::new(config));
            Some((line, Effect::Revise { how, needs_confirm: confirm_within.is_some() }))
        }
        Change::Confirm { plain: true } => Some(("confirm".into(), Effect::Confirm(None))),
        Change::Confirm { plain: false } => {
            let pending = run.ledger.entries.iter().rfind(|entry| entry.has_deadline());
            let revision = pending.and_then(|entry| entry.reply["revision"].as_u64());
            revision.map(|number| (format!("confirm {number}"), Effect::Confirm(revision)))
        }
        Change::Server { group, server, weight } => edit_server(run, group, server, weight)?,
        Change::Scheduler { group, .. } if run.site.config.group(group).mode == Mode::Anycast => {
            None
        }
        Change::Scheduler { group, ref name } => {
            let line = format!("service set {} scheduler={name}", group.service());
            edit(line, &format!("{}.scheduler={name}", group.name()))?
        }
        Change::Add { what } => {
            let line = format!("{} add spare {}", what.kind(), what.keys().join(" "));
            edit(line, &format!("spare.{}=true", what.kind()))?
        }
        Change::Remove { what } => {
            let line = format!("{} remove spare --if-exists --yes", what.kind());
            edit(line, &format!("spare.{}=false", what.kind()))?
        }
        Change::Rollback { revision } => {
            // It may remove whole services, and the servers that were in rotation.
            run.ends_connections = true;
            let line =
                format!("rollback --yes {}", revision.map_or_default(|number| number.to_string()));
            let how = Revise::Rollback { is_plain: revision.is_none() };
            Some((line, Effect::Revise { how, needs_confirm: false }))
        }
    })
}

fn edit(line: String, setting: &str) -> Result<Option<(String, Effect)>> {
    let setting: Setting = setting.parse().map_err(|error: String| anyhow!(error))?;
    Ok(Some((line, Effect::Revise { how: Revise::Edit(setting), needs_confirm: false })))
}

fn edit_server(
    run: &mut Run,
    group: Group,
    server: Host,
    weight: u16,
) -> Result<Option<(String, Effect)>> {
    // An edit cannot change a server that a pool selects.
    if run.ledger.may(group, |config| config.pool) || !run.has_other_server(group, server) {
        return Ok(None);
    }
    let name = format!("{}/{server}", group.service());
    let config = &run.ledger.believed;
    let line = if weight == 0 {
        format!("server remove {name} --drain 3s --if-exists")
    } else if config.group(group).weight(server) > 0 {
        format!("server set {name} weight={weight}")
    } else {
        let address = server.address(config.group(group).ipv6);
        let key = config.server_key(group, server, run.topology).unwrap_or_default();
        format!("server add {name} {address} weight={weight} {key}")
    };
    edit(line, &format!("{}.{server}={weight}", group.name()))
}

/// An administrator applies no file that leaves a service without an enabled server.
pub fn has_servers(run: &Run, config: &Config) -> bool {
    config.groups().all(|(group, wanted)| {
        let mut servers = run.topology.servers().into_iter();
        servers.any(|server| wanted.weight(server) > 0 && run.is_in_service(group, server))
    })
}

/// Writes a cluster file, and returns its path.
pub fn write_file(run: &Run, config: &Config) -> Result<String> {
    let path = format!("/tmp/{}.toml", run.ledger.entries.len());
    std::fs::write(&path, config.cluster_file(run.topology))?;
    Ok(path)
}
