//! Starts the nodes of a pair from files with their data, without it, or with an earlier copy.

use super::{cluster, edits, files};
use crate::{
    lab::site,
    plan::{step::DiskStep, topology::Host},
    run::{faults, lifecycle, state::Run, world::Cause},
};
use anyhow::Result;
use std::time::Duration;

/// Returns false if the step does not apply.
pub fn play(run: &mut Run, step: &DiskStep) -> Result<bool> {
    let Some(history) = edits::calm_history(run)? else { return Ok(false) };
    let nodes = match *step {
        DiskStep::Boot { ref nodes, power_loss } => {
            lifecycle::take_down(run, &nodes.0, power_loss)?;
            nodes.0.clone()
        }
        DiskStep::Snapshot { node } => {
            faults::power_off(run, node)?;
            save(run, node)?;
            vec![node]
        }
        DiskStep::Reinstall { node, power_loss, outdated } => {
            lifecycle::take_down(run, &[node], power_loss)?;
            save(run, node)?;
            lose(run, node)?;
            if outdated && let Some(content) = run.file(node)?.loaded_before.clone() {
                edits::write(run, node, content, &history)?;
            }
            vec![node]
        }
        DiskStep::Restore { node, apart } => {
            if !run.file(node)?.has_saved_data {
                return Ok(false);
            }
            restore(run, node, apart)?;
            vec![node]
        }
        DiskStep::MountLate { node, time, only_copy } => {
            mount_late(run, node, time)?;
            if only_copy {
                lose(run, node.partner())?;
            }
            Host::PAIR.to_vec()
        }
    };
    for &node in &nodes {
        faults::power_on(run, node)?;
        lifecycle::revive(run, node)?;
    }
    if cluster::judge_return(run, &history)? {
        files::judge_start(run, &nodes)?;
    }
    Ok(true)
}

fn save(run: &mut Run, node: Host) -> Result<()> {
    run.file(node)?.has_saved_data = true;
    run.world[node].is_saved_data_replaced = false;
    site::save_data(node)
}

fn lose(run: &mut Run, node: Host) -> Result<()> {
    expect_new_identity(run, node);
    site::erase_data(node)
}

/// Records that the node continues without its data, as a new member.
pub fn expect_new_identity(run: &mut Run, node: Host) {
    run.world.blame_all(Cause::FormerDirector);
    run.world[node].is_saved_data_replaced = true;
}

fn restore(run: &mut Run, node: Host, apart: Option<Duration>) -> Result<()> {
    faults::power_off(run, node)?;
    site::erase_data(node)?;
    site::return_data(node)?;
    run.world[node].causes.insert(Cause::RestoredData);
    if run.world[node].is_saved_data_replaced {
        run.world.blame_all(Cause::FormerDirector);
    }
    if let Some(time) = apart {
        faults::cut(run, vec![(node, node.partner()), (node.partner(), node)])?;
        faults::power_on(run, node)?;
        run.sleep(time)?;
        faults::uncut(run)?;
    }
    Ok(())
}

/// Leaves the partner off.
fn mount_late(run: &mut Run, node: Host, time: Duration) -> Result<()> {
    lifecycle::take_down(run, &Host::PAIR, true)?;
    save(run, node)?;
    site::erase_data(node)?;
    faults::power_on(run, node)?;
    run.sleep(time)?;
    site::return_data(node)
}
