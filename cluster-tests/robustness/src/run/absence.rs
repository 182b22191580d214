//! Takes several nodes away together while the holder runs on, and brings them back.

use super::{faults, lifecycle, state::Run};
use crate::{
    lab::system,
    plan::{config::Group, step::Absence, topology::Host},
};
use anyhow::Result;
use rustix::process::Signal;
use std::time::Duration;

/// Returns the listed nodes that run, except the holder of the first group that has one, or d1.
pub fn absentees(run: &Run, listed: &[Host]) -> Vec<Host> {
    let holder_of = |group| run.client.seen(group).holders.first().copied();
    let holder = Group::ALL.into_iter().find_map(holder_of).unwrap_or(Host::D1);
    let mut nodes = listed.to_vec();
    nodes.retain(|&node| node != holder && run.is_running(node));
    nodes
}

/// Returns when the nodes are back, or false if the step does not apply.
pub fn play(run: &mut Run, kind: Absence, time: Duration, listed: &[Host]) -> Result<bool> {
    let nodes = absentees(run, listed);
    // The end of a pause would also end other faults.
    if nodes.is_empty() || !run.world.cuts.is_empty() || !run.timers.is_empty() {
        return Ok(false);
    }
    match kind {
        Absence::Pause => pause(run, &nodes, time)?,
        Absence::Restart => {
            stop(run, &nodes)?;
            run.sleep(time)?;
            for &node in &nodes {
                lifecycle::revive(run, node)?;
            }
        }
        Absence::Reboot => {
            stop(run, &nodes)?;
            power_cycle(run, &nodes, time)?;
        }
        Absence::PowerLoss => power_cycle(run, &nodes, time)?,
    }
    Ok(true)
}

/// A paused machine neither runs nor responds.
pub fn pause(run: &mut Run, nodes: &[Host], time: Duration) -> Result<()> {
    let mut pids = Vec::new();
    for &node in nodes {
        pids.extend(system::parse_pids(&system::run(&["ip", "netns", "pids", node.name()])?));
    }
    for &pid in &pids {
        system::signal(pid, Signal::STOP);
    }
    for &node in nodes {
        faults::isolate(run, node)?;
    }
    run.sleep(time)?;
    faults::uncut(run)?;
    for &pid in &pids {
        system::signal(pid, Signal::CONT);
    }
    Ok(())
}

fn stop(run: &mut Run, nodes: &[Host]) -> Result<()> {
    for &node in nodes {
        lifecycle::stop(run, node);
    }
    run.finish_timers()
}

fn power_cycle(run: &mut Run, nodes: &[Host], time: Duration) -> Result<()> {
    for &node in nodes {
        faults::power_off(run, node)?;
    }
    run.sleep(time)?;
    for &node in nodes {
        faults::power_on(run, node)?;
    }
    Ok(())
}
