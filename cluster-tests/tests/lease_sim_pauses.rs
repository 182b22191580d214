//! Every subset of the nodes pauses or restarts together. There is never a second holder, and a
//! holder that runs keeps its address throughout. One that pauses keeps a group that waits for it.

use cluster_tests::sim::{
    Nanos, Options, TTL,
    rng::SimRng,
    rules::one_group,
    world::{Event, World},
};
use lvs_model::{NodeId, OnQuorumLoss};
use std::time::Duration;

const SEEDS: u64 = if cfg!(debug_assertions) { 1 } else { 30 };

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Absence {
    /// Datagrams wait in the socket.
    StoppedProcess,
    /// Datagrams are lost.
    PausedMachine,
    Reboot,
}

fn has_address(world: &World, node: usize) -> bool {
    let node = &world.nodes[node];
    node.kernel.addresses(node.clock.now(world.now)).count() > 0
}

/// Takes the nodes away for `time`, and lets the cluster settle.
fn take_away(world: &mut World, away: &[usize], absence: Absence, time: Nanos) {
    for &node in away {
        if absence == Absence::Reboot {
            world.crash(node, true);
            world.after(time, Event::Start(node));
        } else {
            world.pause(node, time);
        }
        if absence == Absence::PausedMachine {
            world.network.isolate(node, world.nodes.len());
        }
    }
    world.run_until(world.now + time - 1);
    world.network.cut.clear();
    let rest = 5 * TTL + world.rng.below(TTL);
    world.run_until(world.now + rest);
}

fn play_every_subset(
    count: usize,
    candidates: &[usize],
    voters: &[u64],
    absence: Absence,
    wait: Nanos,
    seed: u64,
) {
    let mut groups = one_group(candidates);
    groups[0].group.on_quorum_loss = OnQuorumLoss::Fallback;
    groups[0].failover_wait = Duration::from_nanos(wait);
    let options = Options { kernel_failures: false, liar: false, ..Options::default() };
    let voters = vec![voters.iter().copied().map(NodeId).collect()];
    let mut world = World::new(count, voters, groups, options, SimRng::new(seed));
    world.run_until(5 * TTL);
    for subset in 1..1 << count {
        let away: Vec<usize> = (0..count).filter(|node| subset >> node & 1 == 1).collect();
        // Around the end of the lease, and beyond the start of an election in fallback mode.
        for longest in [TTL + TTL / 5, 6 * TTL] {
            let time = world.rng.between(TTL / 2, longest);
            let holder = world.holders()[0];
            let takeovers = world.takeovers.len();
            take_away(&mut world, &away, absence, time);
            world.run_until(world.now + wait);
            let case = format!("seed {seed}: {away:?} of {count} for {time} ns, holder {holder}");
            let having: Vec<usize> = (0..count).filter(|node| has_address(&world, *node)).collect();
            assert_eq!(world.violation, None, "{case}");
            assert_eq!((having.len(), world.holders()), (1, having), "{case}");
            if !away.contains(&holder) {
                assert_eq!(world.takeovers[takeovers..], [], "{case}");
            } else if (away.len() == count || time < wait) && absence != Absence::Reboot {
                assert_eq!(world.holders(), [holder], "{case}");
            }
        }
    }
}

fn play(absence: Absence) {
    for seed in 0..SEEDS {
        // The wait is to the lease as in the profile `lan`.
        for wait in [0, TTL * 26 / 3] {
            play_every_subset(3, &[0, 1, 2], &[0, 1, 2], absence, wait, seed);
            // A director without a vote.
            play_every_subset(4, &[0, 1], &[1, 2, 3], absence, wait, seed);
            play_every_subset(5, &[0, 1], &[0, 1, 2, 3, 4], absence, wait, seed);
        }
    }
}

#[test]
fn stopped_processes_leave_the_holder_alone() {
    play(Absence::StoppedProcess);
}

#[test]
fn paused_machines_leave_the_holder_alone() {
    play(Absence::PausedMachine);
}

#[test]
fn reboots_leave_the_holder_alone() {
    play(Absence::Reboot);
}
