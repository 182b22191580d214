//! Tests of fallback mode in the guard: addresses, announcements and the return to a lease.

use super::*;
use crate::{
    guard::{effect::HeldBy, group_state::FallbackRole},
    lease::ArpKind,
};
use std::assert_matches;

/// D1 is cut off from the other two, D2 is not ready, and fallback is enabled.
fn alone() -> World {
    alone_with("192.0.2.10")
}

fn alone_with(vip: &str) -> World {
    let mut world = World::new(&[D1, D2, WITNESS]);
    let mut with_fallback = spec(&[vip]);
    with_fallback.group.on_quorum_loss = OnQuorumLoss::Fallback;
    world.event(D2, GroupEvent::Ready(false));
    world.event(D1, GroupEvent::Groups(vec![with_fallback]));
    world.run_ms(1000);
    assert_eq!(world.holders(), [D1]);
    world.node(D1).log.clear();
    cut(&mut world, true);
    world
}

fn cut(world: &mut World, is_cut: bool) {
    for node in [D2, WITNESS] {
        world.node(node).cut = is_cut;
    }
}

fn holding(world: &mut World) -> Holding {
    world.node(D1).leases.ownership()[&web()]
}

#[test]
fn unanswered_lease_continues_in_fallback_mode() {
    let mut world = alone();
    world.run_ms(400);
    assert_matches!(holding(&mut world), Holding::Fallback { .. });
    world.run_ms(5000);
    assert!(!world.node(D1).log.iter().any(|effect| matches!(effect, GuardEffect::Remove { .. })));
}

#[test]
fn standby_that_keeps_stalling_replaces_a_dead_holder() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    world.node(D1).cut = true;
    for _ in 0..10 {
        world.set_paused(&[D2], true);
        world.run_ms(160);
        world.set_paused(&[D2], false);
        world.run_ms(100);
    }
    assert_eq!(world.holders(), [D2]);
}

#[test]
fn holder_that_hears_nobody_releases_before_fallback() {
    let mut world = alone();
    world.node(D1).is_deaf = true;
    world.run_ms(400);
    world.node(D1).is_deaf = false;
    assert_eq!((world.holders(), holding(&mut world)), (vec![], Holding::NotHeld));
    assert!(world.node(D1).leases.arp_interest().is_empty());
    world.run_ms(300);
    assert_eq!(world.node(D1).leases.fallbacks(), [(web(), FallbackRole::Electing)].into());
    let vips = BTreeMap::from([("192.0.2.10".parse().unwrap(), web())]);
    assert_eq!(world.node(D1).leases.arp_interest(), [("eth0".to_owned(), vips)].into());
    world.run_ms(200);
    assert_eq!(world.holders(), [D1]);
    assert!(matches!(holding(&mut world), Holding::Fallback { .. }), "{:?}", holding(&mut world));
    let now = world.now;
    let ttl = TimingProfile::Lan.ttl();
    let ends = |effect: &GuardEffect| match effect {
        GuardEffect::Install { until, by: HeldBy::Fallback, .. }
        | GuardEffect::Extend { until, .. } => Some(until.since_boot()),
        _ => None,
    };
    let until = world.node(D1).log.iter().rev().find_map(ends).unwrap();
    assert!(until > now && until <= now + ttl, "{until:?} at {now:?}");
    assert!(world.node(D1).announced > 0);
}

#[test]
fn regained_lease_keeps_vip_and_announces() {
    let mut world = alone();
    world.run_ms(3000);
    world.node(D1).log.clear();
    cut(&mut world, false);
    world.run_ms(200);
    assert!(
        matches!(holding(&mut world), Holding::Held { epoch: 2, .. }),
        "{:?}",
        holding(&mut world)
    );
    let log = &world.node(D1).log;
    assert!(!log.iter().any(|effect| matches!(effect, GuardEffect::Remove { .. })), "{log:?}");
    assert!(
        log.iter().any(|effect| matches!(
            effect,
            GuardEffect::Install { fresh: false, by: HeldBy::Lease, epoch: 2, .. }
        )),
        "{log:?}"
    );
    assert!(log.iter().any(|effect| matches!(effect, GuardEffect::Announce { .. })));
    assert_eq!(world.node(D1).leases.fallbacks(), BTreeMap::new());
    // From here on it is an ordinary lease.
    world.node(D1).is_deaf = true;
    cut(&mut world, true);
    world.run_ms(310);
    assert_eq!(world.holders(), []);
}

#[test]
fn arp_claim_ends_fallback_hold() {
    let mut world = alone();
    world.run_ms(3000);
    world.event(D1, GroupEvent::Arp(web(), ArpKind::Claim));
    assert_eq!((world.holders(), holding(&mut world)), (vec![], Holding::NotHeld));
    let removed = |effect: &GuardEffect| {
        matches!(effect, GuardEffect::Remove { why: "another host answers for the VIP", .. })
    };
    assert!(world.node(D1).log.iter().any(removed));
}

#[test]
fn ipv6_only_group_is_probed() {
    let mut world = alone_with("2001:db8::10");
    world.run_ms(3000);
    let vips = BTreeMap::from([("2001:db8::10".parse().unwrap(), web())]);
    assert_eq!(world.node(D1).leases.arp_interest(), [("eth0".to_owned(), vips)].into());
    assert_matches!(holding(&mut world), Holding::Fallback { .. });
    world.event(D1, GroupEvent::Arp(web(), ArpKind::Claim));
    assert_eq!((world.holders(), holding(&mut world)), (vec![], Holding::NotHeld));
}

#[test]
fn retire_waits_for_fallback_removal() {
    let mut world = alone();
    world.run_ms(3000);
    world.node(D1).fails_removals = true;
    world.event(D1, GroupEvent::RetireAll);
    assert_eq!((world.holders(), world.node(D1).leases.all_retired()), (vec![D1], false));
    world.node(D1).fails_removals = false;
    world.run_ms(60);
    assert_eq!((world.holders(), world.node(D1).leases.all_retired()), (vec![], true));
    world.event(D1, GroupEvent::Resume);
    world.run_ms(4000);
    assert_matches!(holding(&mut world), Holding::Fallback { .. });
}

#[test]
fn release_policy_disables_fallback() {
    let mut world = alone();
    world.event(D1, GroupEvent::Groups(vec![spec(&["192.0.2.10"])]));
    world.run_ms(5000);
    assert_eq!((world.holders(), world.node(D1).leases.fallbacks()), (vec![], BTreeMap::new()));
    let mut other = alone();
    other.run_ms(3000);
    assert_eq!(other.holders(), [D1]);
    other.event(D1, GroupEvent::Groups(vec![spec(&["192.0.2.10"])]));
    assert_eq!(other.holders(), [], "an existing fallback hold ends too");
}
