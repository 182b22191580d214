//! Quiet: noise breaks no connection, pages nobody, and leaves no warning.

use super::survival::Connections;
use crate::{
    lab::{
        http::{self, items},
        system,
    },
    plan::{
        config::Group,
        step::{Invariant, Noise, Who},
        topology::Host,
    },
    run::{absence, faults, state::Run},
};
use anyhow::Result;
use std::time::Duration;

/// The duration of loss and jitter.
const SPELL: Duration = Duration::from_secs(20);
const CALM: Duration = Duration::from_secs(10);
/// The number of moves that justifies a warning, even if they were harmless.
const FLAPPING: usize = 3;

/// Opens connections, plays the noise, and judges after the calm that follows.
pub fn play(run: &mut Run, kind: Noise, size: f64) -> Result<()> {
    run.aliases.clear();
    let connections = Connections::open(run)?;
    make_noise(run, kind, size)?;
    run.sleep(CALM)?;
    run.report.count("noises");
    let broken = connections.broken().into_iter().filter(|(_, count)| *count > 0);
    let mut found: Vec<String> = broken
        .map(|(group, count)| format!("{count} connections of {} broke", group.name()))
        .collect();
    found.extend(run.receiver.take_pages().iter().map(|subject| format!("{subject} has paged")));
    let keeps_moving = Group::ALL.into_iter().any(|group| moves(run, group) >= FLAPPING);
    for director in run.topology.directors() {
        let status = http::api(director, "status");
        found.extend(status.is_null().then(|| format!("{director} has no status")));
        let warnings = items(&status["conditions"]).iter().filter(|of| {
            of["severity"] != "info" && !(keeps_moving && of["code"] == "vip_flapping")
        });
        found.extend(warnings.map(|of| format!("{director} still shows {}", of["message"])));
    }
    if !found.is_empty() {
        run.report.violation(Invariant::Quiet, found.join("; "));
    }
    Ok(())
}

/// Counts the changes of the only director that answers for the group.
fn moves(run: &Run, group: Group) -> usize {
    let seen = run.client.seen(group);
    let sole = seen.history.iter().filter(|answers| answers.hosts.len() == 1);
    let mut holders: Vec<_> = sole.map(|answers| &answers.hosts).collect();
    holders.dedup();
    holders.len().saturating_sub(1)
}

fn make_noise(run: &mut Run, kind: Noise, size: f64) -> Result<()> {
    let holder = run.resolve(Who::Holder);
    let time = Duration::try_from_secs_f64(size)?;
    // A path has two links, and each applies its share in both directions.
    let (command, share, count) = match kind {
        Noise::Gap => return silence(run, &[holder], time),
        Noise::Outage => return silence(run, &Host::MACHINES, time),
        Noise::Pause => return absence::pause(run, &[holder], time),
        Noise::Loss => ("loss", (size / 2.0).to_string(), 1),
        Noise::Jitter => ("delay", (size / 4.0).to_string(), 2),
    };
    for host in Host::MACHINES {
        system::run(&[command, host.name(), &share, &share][..2 + count])?;
    }
    run.world.unreliable_until = system::now() + SPELL + Duration::from_secs(1);
    run.sleep(SPELL)?;
    system::run(&["heal"])?;
    faults::add_delay(run)
}

fn silence(run: &mut Run, hosts: &[Host], time: Duration) -> Result<()> {
    for &host in hosts {
        faults::isolate(run, host)?;
    }
    run.sleep(time)?;
    faults::uncut(run).map(drop)
}
