//! Tests of VIPs that are unheld, held in fallback mode, or that some director could not take over.

use super::*;
use lvs_model::{Level, NodeNetwork, VrrpInstance, state::RuleSet};

#[test]
fn unheld_vip_lists_each_directors_blocker() {
    let mut world = World::healthy();
    assert_eq!(world.vip().why_unheld, None);
    for node in ["d1", "d2"] {
        world.node(node).holding.insert(name("front"), Holding::NotHeld);
        world.node(node).hold_blockers.insert(name("front"), "no interface eth9".to_owned());
    }
    assert_eq!(
        world.problems(),
        ["VIP front is down: no active director (d1: no interface eth9; d2: no interface eth9): \
            see `lvs-agent explain front`"]
    );
    world.node("d2").live = false;
    assert_eq!(world.vip().why_unheld.as_deref(), Some("d1: no interface eth9; d2: unreachable"));
}

#[test]
fn standby_without_the_interface_is_a_problem() {
    let mut world = World::healthy();
    for (node, interface) in [("d1", "eth0"), ("d2", "eth1")] {
        world.node(node).network =
            Some(NodeNetwork { interfaces: [interface.to_owned()].into(), ..attached() });
    }
    let problems = world.problems();
    assert!(
        matches!(&problems[..], [one] if one.starts_with("vip front: d2 has no eth0, only eth1;")),
        "{problems:?}"
    );
}

#[test]
fn standby_without_a_kernel_module_is_a_problem() {
    let mut world = World::healthy();
    let network = NodeNetwork { interfaces: ["eth0".to_owned()].into(), ..attached() };
    world.node("d2").network =
        Some(NodeNetwork { missing_modules: ["ip_vs_wlc".to_owned()].into(), ..network });
    let problems = world.problems();
    let expected = "service http: needs the kernel module ip_vs_wlc, which d2 cannot load: \
        install the kernel modules package";
    assert!(matches!(&problems[..], [one] if one.starts_with(expected)), "{problems:?}");
}

#[test]
fn unheld_vip_names_lost_quorum_or_missing_director() {
    let mut world = World::healthy();
    world.node("d1").holding.insert(name("front"), Holding::NotHeld);
    for node in ["d2", "r1"] {
        world.node(node).live = false;
    }
    let why = world.vip().why_unheld.unwrap();
    assert_eq!(why, "no quorum (d2, r1 unreachable); d1: requesting the lease; d2: unreachable");
    for node in world.state.nodes.values_mut() {
        node.roles = Roles::new([Role::RealServer]).unwrap();
    }
    assert_eq!(world.vip().why_unheld.as_deref(), Some("no node has the director role"));
}

#[test]
fn vip_equal_to_a_member_address_is_a_problem() {
    let mut world = World::healthy();
    let front = world.state.rules.vips.get_mut(&name("front")).unwrap();
    front.addresses = [host(22)].into();
    let problems = world.problems();
    assert!(
        matches!(&problems[..], [one] if one.starts_with("vip front: 192.0.2.22 is the address of r2,")),
        "{problems:?}"
    );
}

#[test]
fn could_hold_needs_a_reachable_unblocked_director() {
    let mut world = World::healthy();
    let could = |world: &World| {
        world.vip().could_hold.unwrap().iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(could(&world), [""; 0], "d1 holds it, and d2 has not reported on it yet");
    world.node("d2").holding.insert(name("front"), Holding::NotHeld);
    assert_eq!(could(&world), ["d2"]);
    world
        .node("d2")
        .hold_blockers
        .insert(name("front"), "the kernel is not programmed yet".to_owned());
    assert_eq!(could(&world), [""; 0]);
    world.node("d2").hold_blockers.clear();
    world.node("d2").info.as_mut().unwrap().withdrawn = true;
    assert_eq!(could(&world), [""; 0]);
    world.node("d2").info.as_mut().unwrap().withdrawn = false;
    world.node("d2").live = false;
    world.node("r1").holding.insert(name("front"), Holding::NotHeld);
    assert_eq!(could(&world), [""; 0], "r1 is not a director");
}

#[test]
fn fallback_is_a_problem_and_a_lease_outranks_it() {
    let mut world = World::healthy();
    world.node("d1").holding.clear();
    world.node("d2").holding.insert(name("front"), Holding::Fallback { since_unix_ms: 4_000 });
    let status = world.status();
    let vip = &status.vips[0];
    assert_eq!(
        (vip.mode, vip.holder.clone(), vip.epoch, vip.held_ms),
        (VipMode::Fallback, Some(name("d2")), None, Some(6_000))
    );
    let expected = "VIP group front is active on d2 in fallback mode (without quorum): \
        restore a majority of the voters";
    assert_eq!(status.problems, [expected]);
    world.holds("d1", 1, 1_000);
    assert_eq!(
        (world.status().vips[0].mode, world.status().vips[0].holder.clone()),
        (VipMode::Lease, Some(name("d1")))
    );
}

#[test]
fn only_a_new_vrrp_group_gets_time_for_its_election() {
    let is_critical = |is_new: bool, holding: Holding| {
        let mut world = World::healthy();
        for group in world.state.rules.vips.values_mut() {
            group.vrrp = Some(VrrpInstance::new(51));
        }
        let previous = if is_new { RuleSet::default() } else { RuleSet::clone(&world.state.rules) };
        world.state.level = Level::MAX;
        world.state.revisions = Default::default();
        world.state.record_restore(&previous, &name("d1"), NOW_MS / 1000);
        for node in ["d1", "d2"] {
            world.node(node).holding.insert(name("front"), holding);
        }
        world.lasts(5_000);
        world.alarms().contains(&"critical vip_unheld front".to_owned())
    };
    let electing = Holding::Backup { priority: 100, master: None };
    assert!(!is_critical(true, electing));
    assert!(is_critical(false, electing), "its addresses had clients");
    assert!(is_critical(true, Holding::NotHeld), "no election is under way");
}
