//! Tests of leased groups on directors whose VIP interface reaches nobody.

use super::*;
use std::assert_matches;

fn held_by_d1() -> World {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(5000);
    assert_eq!(world.holders(), [D1]);
    world
}

#[test]
fn holder_that_reaches_nobody_hands_over() {
    let mut world = held_by_d1();
    world.node(D1).is_deaf = true;
    world.run_ms(2200);
    assert_eq!(world.holders(), [D2]);
    assert_eq!(world.node(D1).leases.blockers()[&web()], "no other host responds on eth0");
    world.node(D1).is_deaf = false;
    world.run_ms(1100);
    assert_eq!((world.holders(), world.node(D1).leases.blockers().len()), (vec![D2], 0));
}

#[test]
fn vip_keeps_a_holder_when_no_director_reaches_anybody() {
    let mut world = held_by_d1();
    world.node(D1).is_deaf = true;
    world.node(D2).is_deaf = true;
    world.run_ms(10_000);
    let holders = world.holders();
    assert_eq!(holders.len(), 1);
    for _ in 0..100 {
        world.run_ms(1000);
        assert_eq!(world.holders(), holders);
    }
}

#[test]
fn holder_returns_after_a_pause_of_the_switch() {
    for pause_ms in (500..6000).step_by(170) {
        // The holder is not the first in rank.
        let mut world = World::new(&[D1, D2, WITNESS]);
        let mut group = spec(&["192.0.2.10"]);
        group.group.on_quorum_loss = OnQuorumLoss::Fallback;
        world.event(D1, GroupEvent::Ready(false));
        for node in [D1, D2] {
            world.event(node, GroupEvent::Groups(vec![group.clone()]));
        }
        world.run_ms(3000);
        world.event(D1, GroupEvent::Ready(true));
        world.run_ms(2000);
        for (is_paused, millis) in [(true, pause_ms), (false, 3000)] {
            for node in [D1, D2, WITNESS] {
                world.node(node).is_deaf = is_paused;
                world.node(node).cut = is_paused;
            }
            world.run_ms(millis);
        }
        assert_eq!((world.holders(), world.node(D1).announced), (vec![D2], 0), "{pause_ms}");
    }
}

#[test]
fn standby_waits_only_once_for_a_dead_holder() {
    let mut world = held_by_d1();
    world.node(D1).cut = true;
    for _ in 0..2 {
        assert_ne!(world.holders(), [D2]);
        world.node(WITNESS).cut = true;
        world.run_ms(1000);
        world.node(WITNESS).cut = false;
        world.run_ms(160);
    }
    assert_eq!(world.holders(), [D2]);
}

#[test]
fn elected_fallback_holder_takes_the_lease_at_once() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    let mut group = spec(&["192.0.2.10"]);
    group.group.on_quorum_loss = OnQuorumLoss::Fallback;
    for node in [D1, D2] {
        world.event(node, GroupEvent::Groups(vec![group.clone()]));
    }
    world.run_ms(5000);
    world.node(D1).cut = true;
    world.node(WITNESS).cut = true;
    world.event(D1, GroupEvent::RetireAll);
    world.run_ms(3000);
    assert_matches!(world.node(D2).leases.ownership()[&web()], Holding::Fallback { .. });
    world.node(WITNESS).cut = false;
    world.run_ms(160);
    assert_matches!(world.node(D2).leases.ownership()[&web()], Holding::Held { .. });
}

#[test]
fn busy_interface_solicits_nothing() {
    let mut world = held_by_d1();
    world.event(D1, GroupEvent::Heard(["eth0".to_owned()].into()));
    world.node(D1).log.clear();
    for _ in 0..10 {
        world.run_ms(900);
        world.event(D1, GroupEvent::Heard(["eth0".to_owned()].into()));
    }
    assert!(!world.node(D1).log.iter().any(|effect| matches!(effect, GuardEffect::Solicit { .. })));
}
