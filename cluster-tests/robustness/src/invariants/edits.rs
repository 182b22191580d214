//! Edits, reverts and reloads the cluster files of a pair.

use super::{
    cluster,
    files::{self, History},
};
use crate::{
    lab::site::CLUSTER_FILE,
    plan::{config::Config, step::FileStep, topology::Host},
    run::{
        changes,
        ledger::{Effect, Revise},
        state::Run,
        world::Cause,
    },
};
use anyhow::Result;
use std::time::Duration;

/// Both nodes have a change by then. No operator is faster.
const SPREAD: Duration = Duration::from_millis(300);

/// Returns false if the step does not apply.
pub fn play(run: &mut Run, step: &FileStep) -> Result<bool> {
    let Some(history) = calm_history(run)? else { return Ok(false) };
    match step {
        FileStep::Edit { nodes, settings, exported } => {
            let mut base = if *exported {
                history.in_force().clone()
            } else {
                run.file(nodes.0[0])?.content.clone()
            };
            base.unusable = false;
            for &node in &nodes.0 {
                write(run, node, base.with(settings), &history)?;
            }
        }
        FileStep::Revert { nodes } => {
            for &node in &nodes.0 {
                if let Some(previous) = run.file(node)?.previous.clone() {
                    write(run, node, previous, &history)?;
                }
            }
        }
        FileStep::Copy { node } => {
            let content = run.file(node.partner())?.content.clone();
            write(run, *node, content, &history)?;
        }
        FileStep::Load { nodes } => {
            for &node in &nodes.0 {
                load(run, node)?;
            }
        }
        FileStep::ApplyFile { node } => return apply(run, *node),
    }
    Ok(true)
}

/// Waits for all commands, and returns the history of a pair from files that has no fault.
pub fn calm_history(run: &mut Run) -> Result<Option<History>> {
    if !run.topology.has_files() {
        return Ok(None);
    }
    run.finish_jobs()?;
    run.sleep(SPREAD)?;
    let is_sound = |node: Host| {
        let machine = &run.world[node];
        run.is_running(node)
            && !machine.is_disk_full
            && !machine.is_web_down
            && !machine.may_be_withdrawn
    };
    let is_calm = run.timers.is_empty()
        && run.world.connects(Host::D1, Host::D2)
        && Host::PAIR.into_iter().all(is_sound)
        && cluster::is_whole_pair();
    Ok(if is_calm { files::judge_history(run) } else { None })
}

/// Puts the configuration in force into each file that may not be loaded, as `status` advises.
pub fn catch_up(run: &mut Run) -> Result<()> {
    if !run.topology.has_files() {
        return Ok(());
    }
    files::judge_history(run);
    for node in Host::PAIR {
        if !run.file(node)?.is_settled()
            && let Some(history) = calm_history(run)?
        {
            write(run, node, history.in_force().clone(), &history)?;
            load(run, node)?;
        }
    }
    Ok(())
}

pub fn write(run: &mut Run, node: Host, content: Config, history: &History) -> Result<()> {
    run.site.write_cluster_file(node, &content)?;
    run.ledger.allow(content.clone());
    run.watch_groups();
    run.world[node].causes.insert(Cause::UnloadedFile);
    let file = run.file(node)?;
    file.write(content);
    file.may_see(history.in_force());
    Ok(())
}

fn load(run: &mut Run, node: Host) -> Result<()> {
    let file = run.file(node)?.clone();
    let (_, reply) = run.command(node, "reload", Effect::Other)?;
    if !reply.is_null() {
        run.report.say(format!("  {:.300}", reply.to_string()));
    }
    run.sleep(SPREAD)?;
    if let Some(history) = files::judge_history(run) {
        files::judge_reload(run, node, &file, &history);
        run.file(node)?.see(history.in_force(), history.revision());
        if !reply["revision"].is_null() {
            run.file(node.partner())?.see(history.in_force(), history.revision());
        }
    }
    Ok(())
}

fn apply(run: &mut Run, node: Host) -> Result<bool> {
    let content = run.file(node)?.content.clone();
    if content.unusable || !changes::has_servers(run, &content) {
        return Ok(false);
    }
    let effect = Effect::Revise { how: Revise::Replace(Box::new(content)), needs_confirm: false };
    let (_, reply) = run.command(node, &format!("apply --prune {CLUSTER_FILE}"), effect)?;
    if reply["changed"] == true
        && let Some(history) = calm_history(run)?
    {
        for file in run.files.values_mut() {
            file.see(history.in_force(), history.revision());
        }
    }
    Ok(true)
}
