//! Tests of leased groups that wait for a silent holder.

use super::*;
use TimingProfile::{Lan, Wan};

const ALL: &[NodeId] = &[D1, D2, WITNESS];
/// Three voters, pairs whose standby or holder votes, and directors without a vote.
const VOTERS: [&[NodeId]; 4] = [ALL, &[D1], &[D2], &[WITNESS]];

fn waiting(timing: TimingProfile) -> GroupSpec {
    let mut group = GroupSpec { failover_wait: timing.failover_wait(), ..spec(&["192.0.2.10"]) };
    group.group.on_quorum_loss = OnQuorumLoss::Fallback;
    group
}

fn configure(world: &mut World, groups: &[GroupSpec]) {
    for &node in ALL {
        world.event(node, GroupEvent::Groups(groups.to_vec()));
    }
}

/// D2 holds the group, although D1 ranks first.
fn held_by_d2(voters: &[NodeId], timing: TimingProfile) -> World {
    let mut world = World::with_timing(voters, timing);
    for &node in ALL {
        world.event(node, GroupEvent::Members(ALL.iter().map(|id| (*id, address(*id))).collect()));
    }
    world.event(D1, GroupEvent::Ready(false));
    configure(&mut world, &[waiting(timing)]);
    world.run(timing.ttl() * 10);
    world.event(D1, GroupEvent::Ready(true));
    world.run(timing.ttl() * 5);
    assert_eq!(world.holders(), [D2]);
    world
}

fn set_links(world: &mut World, nodes: &[NodeId], is_up: bool) {
    for &node in nodes {
        world.node(node).is_deaf = !is_up;
        world.node(node).cut = !is_up;
    }
}

/// The start of the tenure that units and hooks see.
fn tenure(world: &mut World, node: NodeId) -> Option<u64> {
    match world.node(node).leases.tenures()[&web()] {
        Holding::Held { since_unix_ms, .. } | Holding::Fallback { since_unix_ms } => {
            Some(since_unix_ms)
        }
        Holding::Master { .. } | Holding::Backup { .. } | Holding::NotHeld => None,
    }
}

/// The time until D1 has the VIP.
fn takeover_ms(world: &mut World) -> u64 {
    world.one_holder_only = false;
    let mut millis = 0;
    while !world.holders().contains(&D1) && millis < 9000 {
        world.run_ms(5);
        millis += 5;
    }
    millis
}

/// Plays the same gap or pause twice, and asserts that D2 keeps its tenure throughout.
fn assert_survives(world: &mut World, nodes: &[NodeId], is_pause: bool, millis: u64, case: &str) {
    let since = tenure(world, D2);
    let rest_ms = world.node(D2).leases.terms.timing.ttl.as_millis() as u64 * 4;
    for (is_silent, millis) in [(true, millis), (false, rest_ms)].repeat(2) {
        set_links(world, nodes, !is_silent);
        world.set_paused(nodes, is_silent && is_pause);
        set_links(world, nodes, !is_silent);
        for _ in 0..millis / 50 {
            world.run_ms(50);
            assert_eq!(tenure(world, D2), since, "{case}");
        }
    }
    world.run_ms(3000);
    assert_eq!((world.holders(), world.node(D1).announced), (vec![D2], 0), "{case}");
}

#[test]
fn vip_stays_through_gaps_and_pauses_of_two_seconds() {
    for (timing, voters) in [Lan, Wan].into_iter().flat_map(|of| VOTERS.map(|voters| (of, voters)))
    {
        for (nodes, is_pause) in
            [&[D2], &[D1], ALL].into_iter().flat_map(|of| [(of, false), (of, true)])
        {
            for millis in [300, 500, 1100, 2000] {
                for phase_ms in (0..1000).step_by(167) {
                    let mut world = held_by_d2(voters, timing);
                    world.run_ms(phase_ms);
                    let case = format!(
                        "{timing}, voters {voters:?}: {nodes:?} for {millis} ms after {phase_ms} \
                         ms, paused: {is_pause}"
                    );
                    assert_survives(&mut world, nodes, is_pause, millis, &case);
                }
            }
        }
    }
}

#[test]
fn fallback_holder_is_awaited_too() {
    for is_pause in [false, true] {
        let mut world = held_by_d2(&[WITNESS], Lan);
        set_links(&mut world, &[WITNESS], false);
        world.run_ms(5000);
        assert_survives(&mut world, &[D2], is_pause, 2000, "without a quorum");
        set_links(&mut world, &[D2], false);
        assert!((2600..3000).contains(&takeover_ms(&mut world)));
        world.run_ms(400);
        assert_eq!(tenure(&mut world, D2), None, "its units would run beside its successor's");
    }
}

#[test]
fn power_loss_fails_over_within_three_seconds() {
    for voters in VOTERS {
        for phase_ms in (0..300).step_by(37) {
            let mut world = held_by_d2(voters, Lan);
            world.run_ms(phase_ms);
            world.set_paused(&[D2], true);
            let took = takeover_ms(&mut world);
            assert!((2300..2900).contains(&took), "{took} ms with the voters {voters:?}");
        }
    }
}

#[test]
fn tenure_ends_before_the_successor_begins() {
    let mut world = held_by_d2(ALL, Lan);
    set_links(&mut world, &[D2], false);
    world.run_ms(2400);
    assert_eq!(world.holders(), [D2], "late responses may still arrive");
    while tenure(&mut world, D2).is_some() {
        assert!(!world.holders().contains(&D1));
        world.run_ms(1);
    }
    assert!(world.node(D2).leases.take_tenure_ended());
    let removal_ms = world.node(D2).leases.terms.timing.removal.as_millis() as u64;
    assert!(takeover_ms(&mut world) <= removal_ms + 20);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn known_causes_need_no_wait() {
    let causes = [
        GroupEvent::RetireAll,
        GroupEvent::Ready(false),
        GroupEvent::Fitness([(web(), Fitness(500))].into()),
        GroupEvent::SwitchOver { group: web(), to: D1 },
        GroupEvent::Links([(web(), "no carrier".to_owned())].into()),
    ];
    for cause in causes {
        let mut world = held_by_d2(ALL, Lan);
        world.event(D2, cause.clone());
        assert!(takeover_ms(&mut world) <= 20, "{cause:?}");
        world.run_ms(5);
        assert_eq!(tenure(&mut world, D2), None, "{cause:?}");
    }
}

#[test]
fn tenure_outlasts_a_short_loss_of_the_carrier() {
    let mut world = held_by_d2(ALL, Lan);
    let since = tenure(&mut world, D2);
    set_links(&mut world, &[D2], false);
    world.event(D2, GroupEvent::Links([(web(), "no carrier".to_owned())].into()));
    world.run_ms(1500);
    set_links(&mut world, &[D2], true);
    world.event(D2, GroupEvent::Links(HoldBlockers::new()));
    world.run_ms(3000);
    assert_eq!((world.holders(), tenure(&mut world, D2)), (vec![D2], since));
}

#[test]
fn nobody_waits_for_a_former_candidate() {
    let mut world = held_by_d2(ALL, Lan);
    set_links(&mut world, &[D2], false);
    configure(&mut world, &[GroupSpec { candidates: vec![D1], ..waiting(Lan) }]);
    assert!(takeover_ms(&mut world) <= 400);
}

#[test]
fn group_without_a_wait_moves_alone() {
    let mut quick = spec(&["192.0.2.11"]);
    quick.group.name = "quick".parse().unwrap();
    quick.candidates.reverse();
    // A silent link, and one that reaches only the cluster.
    for (is_cut, quick_ms) in [(true, 320), (false, 2100)] {
        let mut world = held_by_d2(ALL, Lan);
        world.one_holder_only = false;
        configure(&mut world, &[waiting(Lan), quick.clone()]);
        world.run_ms(1000);
        world.node(D2).is_deaf = true;
        world.node(D2).cut = is_cut;
        world.run_ms(quick_ms);
        assert_eq!(world.node(D1).kernel, [place("192.0.2.11")].into());
        world.run_ms(2400);
        assert_eq!(world.node(D1).kernel.len(), 2);
    }
}
