//! Tests of adoption from keepalived, and of the move from VRRP to a lease.

use super::*;
use std::assert_matches;

fn removals(world: &mut World, node: NodeId) -> usize {
    world
        .node(node)
        .log
        .iter()
        .filter(|effect| matches!(effect, GuardEffect::Remove { .. }))
        .count()
}

/// D2 is MASTER, although D1 is the first candidate for a lease.
fn second_candidate_is_master() -> World {
    let mut world = world();
    for (node, priority) in [(D1, 100), (D2, 200)] {
        world.event(node, GroupEvent::Groups(vec![by_vrrp(priority)]));
    }
    world.event(WITNESS, GroupEvent::Groups(vec![by_vrrp(1)]));
    run(&mut world, 4000);
    assert_eq!(world.holders(), [D2]);
    world.node(D2).log.clear();
    world.one_holder_only = true;
    world
}

fn configure_lease(world: &mut World, node: NodeId) {
    world.event(node, GroupEvent::Groups(vec![spec(&["192.0.2.10"])]));
    world.event(node, GroupEvent::VrrpSources(VrrpSources::new()));
}

#[test]
fn master_keeps_its_vip_in_any_order_of_configuration() {
    for order in [[D1, D2, WITNESS], [D1, WITNESS, D2], [D2, D1, WITNESS], [WITNESS, D2, D1]] {
        let mut world = second_candidate_is_master();
        for node in order {
            configure_lease(&mut world, node);
            run(&mut world, 400);
        }
        run(&mut world, 5000);
        assert!(matches!(holding(&mut world, D2), Holding::Held { .. }), "{order:?}");
        assert_eq!((world.holders(), removals(&mut world, D2)), (vec![D2], 0), "{order:?}");
        world.node(D2).cut = true;
        run(&mut world, 400);
        assert_eq!(world.holders(), [D1], "{order:?}");
    }
}

#[test]
fn witness_cannot_make_the_backup_take_the_masters_vip() {
    let mut world = second_candidate_is_master();
    [D1, WITNESS].into_iter().for_each(|node| configure_lease(&mut world, node));
    let messages = vec![LeaseMessage::HandOver { group: web(), first: None }];
    world.event(D1, GroupEvent::Received { from: WITNESS, source: address(WITNESS), messages });
    run(&mut world, 400);
    assert_eq!(world.holders(), [D2]);
}

#[test]
fn backup_takes_the_lease_if_the_master_is_gone() {
    let mut world = second_candidate_is_master();
    world.node(D2).cut = true;
    world.one_holder_only = false;
    [D1, D2, WITNESS].into_iter().for_each(|node| configure_lease(&mut world, node));
    run(&mut world, 2600);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn master_that_is_no_candidate_hands_over_at_once() {
    let mut world = second_candidate_is_master();
    let only_first = GroupSpec { candidates: vec![D1], ..spec(&["192.0.2.10"]) };
    for node in [D1, WITNESS, D2] {
        world.event(node, GroupEvent::Groups(vec![only_first.clone()]));
    }
    run(&mut world, 20);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn reverted_move_stays_with_vrrp() {
    let mut world = second_candidate_is_master();
    world.event(D2, GroupEvent::Groups(vec![spec(&["192.0.2.10"])]));
    run(&mut world, 500);
    world.event(D2, GroupEvent::Groups(vec![by_vrrp(200)]));
    run(&mut world, 5000);
    assert_matches!(holding(&mut world, D2), Holding::Master { .. });
    assert_eq!(removals(&mut world, D2), 0);
}

/// D1 has no groups, and is told to adopt `specs`.
fn adopting(specs: Vec<GroupSpec>) -> World {
    let mut world = World::new(&[D1, D2, WITNESS]);
    [D1, D2].into_iter().for_each(|node| world.event(node, GroupEvent::Groups(Vec::new())));
    world.event(D1, GroupEvent::Ready(false));
    world.run_ms(100);
    world.node(D1).log.clear();
    world.event(D1, GroupEvent::Adopt(specs.iter().map(|spec| spec.group.name.clone()).collect()));
    world.event(D1, GroupEvent::Groups(specs));
    world
}

#[test]
fn adopted_sync_group_is_master_at_once_without_a_removal() {
    let member = |name: &str, vrid, address: &str| {
        let mut spec = by_vrrp(150);
        spec.group.name = name.parse().unwrap();
        spec.group.addresses = [address.parse().unwrap()].into();
        let sync = Some("pair".parse().unwrap());
        spec.group.vrrp = Some(VrrpInstance { sync, ..VrrpInstance::new(vrid) });
        spec
    };
    let mut world =
        adopting(vec![member("web", 51, "192.0.2.10"), member("inner", 52, "192.0.2.11")]);
    let both: BTreeSet<Placement> = ["192.0.2.10", "192.0.2.11"].map(place).into();
    assert_eq!(world.node(D1).leases.claims().ours, both);
    assert_eq!(world.node(D1).leases.ownership(), Ownership::new());
    let sources = ["web", "inner"].map(|name| (name.parse().unwrap(), source(D1)));
    world.event(D1, GroupEvent::VrrpSources(sources.into()));
    assert_eq!(world.node(D1).kernel, both);
    world.event(D1, listeners());
    world.event(D1, GroupEvent::Ready(true));
    world.run_ms(15_000);
    assert_matches!(holding(&mut world, D1), Holding::Master { .. });
    assert_eq!(removals(&mut world, D1), 0);
}

#[test]
fn adopted_vip_is_removed_if_the_director_never_gets_ready() {
    for has_source in [true, false] {
        let mut world = adopting(vec![by_vrrp(150)]);
        if has_source {
            world.event(D1, GroupEvent::VrrpSources([(web(), source(D1))].into()));
        }
        world.run_ms(9900);
        assert_eq!(removals(&mut world, D1), 0);
        world.run_ms(200);
        assert_eq!((world.holders(), removals(&mut world, D1)), (vec![], 1), "{has_source}");
    }
}
