//! Tests of virtual routers that can send but not receive.

use super::*;

fn with_master() -> World {
    let mut world = world();
    run(&mut world, 5000);
    assert_eq!(world.holders(), [D1]);
    world
}

#[test]
fn deaf_backup_leaves_the_master_alone() {
    let mut world = with_master();
    world.node(D2).is_deaf = true;
    run(&mut world, 120_000);
    assert_eq!((advertised(&world, D2), world.node(D2).announced), (vec![], 0));
    world.node(D2).is_deaf = false;
    run(&mut world, 3000);
    assert_eq!((world.holders(), world.node(D2).announced), (vec![D1], 0));
}

#[test]
fn backup_behind_a_firewall_reports_it_and_replaces_only_a_failed_master() {
    let mut world = with_master();
    world.node(D2).drops_vrrp = true;
    run(&mut world, 20_000);
    assert_eq!((world.holders(), advertised(&world, D2)), (vec![D1], vec![]));
    let problem = fault_line(world.node(D2).leases.vrrp_mismatches().next().unwrap());
    assert!(problem.contains("do not arrive here: allow IP protocol 112"), "{problem}");
    // A track lowers the master's priority.
    world.event(D1, GroupEvent::Groups(vec![by_vrrp(50)]));
    run(&mut world, 4000);
    assert_eq!(world.holders(), [D2]);
}

#[test]
fn deaf_master_resigns_and_returns_when_it_receives_again() {
    let mut world = with_master();
    world.node(D1).is_deaf = true;
    run(&mut world, 3000);
    assert_eq!(world.holders(), [D2]);
    world.node(D1).is_deaf = false;
    run(&mut world, 6000);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn former_master_returns_after_a_fault_of_the_whole_network() {
    let mut world = with_master();
    // The tie would go to D2, which has the higher address.
    world.event(D1, GroupEvent::Groups(vec![by_vrrp(100)]));
    for is_deaf in [true, false] {
        world.node(D1).is_deaf = is_deaf;
        world.node(D2).is_deaf = is_deaf;
        run(&mut world, 15_000);
    }
    assert_eq!((world.holders(), world.node(D2).announced), (vec![D1], 0));
}

#[test]
fn master_outlasts_a_short_pause_of_the_switch() {
    // A longer pause can outlast three intervals, depending on the last advertisement.
    for offset_ms in (0..1000).step_by(50) {
        let mut world = with_master();
        world.event(D1, GroupEvent::Groups(vec![by_vrrp(100)]));
        run(&mut world, offset_ms);
        for (is_paused, millis) in [(true, 2000), (false, 5000)] {
            for node in [D1, D2] {
                world.node(node).is_deaf = is_paused;
                world.node(node).cut = is_paused;
            }
            run(&mut world, millis);
        }
        assert_eq!((world.holders(), world.node(D2).announced), (vec![D1], 0), "{offset_ms}");
    }
}

#[test]
fn router_alone_on_a_silent_network_serves_in_the_end() {
    let mut world = world();
    world.event(D1, GroupEvent::RetireAll);
    world.node(D2).is_deaf = true;
    run(&mut world, 50_000);
    assert_eq!(world.holders(), []);
    run(&mut world, 20_000);
    assert_eq!(world.holders(), [D2]);
    // The first client ends its restraint.
    world.node(D2).is_deaf = false;
    run(&mut world, 6000);
    assert_eq!((world.holders(), advertised(&world, D2).pop()), (vec![D2], Some(100)));
    assert!(world.node(D2).announced > 0);
}

#[test]
fn start_up_delay_holds_a_router_back() {
    let mut world = world();
    let not_before = BootInstant::from_boot(world.now + Duration::from_secs(10));
    world.node(D1).leases.delay_vrrp(not_before);
    run(&mut world, 9900);
    assert_eq!(world.holders(), [D2]);
    run(&mut world, 3500);
    assert_eq!(world.holders(), [D1]);
}
