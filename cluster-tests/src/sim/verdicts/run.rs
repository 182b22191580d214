//! The main loop of the simulation.

use super::{
    Cluster, Millis, RunStats, ViolationReport,
    chaos::inject_fault,
    gossip::{Arrival, Message},
    invariant,
    leader::lead,
    pools::check_pools,
};

const STEP: Millis = 10;
/// The interval between invariant checks.
const CHECK_INTERVAL: Millis = 100;
/// The pools are computed at this interval.
const POOLS_EVERY: Millis = 500;

/// Injects and heals faults for `duration`.
///
/// # Errors
/// The first violation.
pub fn run(cluster: &mut Cluster, duration: Millis) -> Result<RunStats, ViolationReport> {
    let end = cluster.env.now + duration;
    let pause = cluster.env.rng.pick(&[1_000, 4_000, 15_000]).unwrap_or(4_000);
    let mut next_fault = cluster.env.now + 2_000;
    while cluster.env.now < end {
        step(cluster);
        if let Some(violated) = cluster.violated.take() {
            return Err(violated);
        }
        if cluster.env.now >= next_fault {
            inject_fault(cluster);
            next_fault = cluster.env.now + 1 + cluster.env.rng.below(2 * pause);
        }
    }
    Ok(cluster.stats)
}

fn step(cluster: &mut Cluster) {
    cluster.env.now += STEP;
    cluster.stats.steps += 1;
    let now = cluster.env.now;
    if let Some((server, next, every, until)) =
        cluster.flapping.filter(|(_, next, ..)| *next <= now)
    {
        cluster.flip_server(server);
        cluster.flapping = (now < until).then_some((server, next + every, every, until));
    }
    for Arrival { to, from, message: word } in cluster.gossip.arrived(now) {
        let member = &mut cluster.members[to];
        if let Some(agent) = member.agent.as_mut().filter(|_| !member.is_cut_off) {
            agent.receive(&from, Message { received_at: now, ..word });
        }
    }
    for from in 0..cluster.members.len() {
        let update = cluster.members[from].step(&mut cluster.env);
        if let Some(word) = update.filter(|_| !cluster.members[from].is_cut_off) {
            broadcast(cluster, from, &word);
        }
    }
    lead(cluster);
    if now.is_multiple_of(CHECK_INTERVAL) {
        invariant::check(cluster);
    }
    if cluster.crashes_only && now.is_multiple_of(POOLS_EVERY) {
        check_pools(cluster);
    }
}

fn broadcast(cluster: &mut Cluster, from: usize, word: &Message) {
    let name = &cluster.members[from].name;
    for to in (0..cluster.members.len()).filter(|to| *to != from) {
        let sent = Arrival { to, from: name.clone(), message: word.clone() };
        cluster.gossip.send(sent, cluster.env.now, &mut cluster.env.rng);
    }
}
