//! Tests of anycast and routed VIP groups.

use super::*;
use lvs_api::status::VipMode;
use lvs_model::{
    GroupMode, VipName,
    bgp::{Announcement, Evidence, Route},
};

/// d1 holds the lease of a routed group.
fn world(mode: GroupMode, routes: [Route; 2]) -> World {
    let mut world = World::healthy();
    world.state.rules.vips.get_mut(&name::<VipName>("front")).unwrap().mode = mode;
    for (node, route) in ["d1", "d2"].into_iter().zip(routes) {
        let why = (route != Route::Announced).then(|| "a fault".to_owned());
        let announcement = Announcement { route, why, has_session: true, ..Default::default() };
        world.node(node).announcements.insert(name("front"), announcement);
        if mode == GroupMode::Anycast {
            world.node(node).holding.clear();
        }
    }
    world
}

#[test]
fn several_announcers_are_no_problem() {
    let world = world(GroupMode::Anycast, [Route::Announced; 2]);
    let vip = world.vip();
    assert_eq!((vip.mode, vip.holder, vip.holders), (VipMode::Anycast, None, names(&["d1", "d2"])));
    assert_eq!(world.problems(), [""; 0]);
}

#[test]
fn last_resort_is_active_only_without_a_better_route() {
    let holders = |routes| world(GroupMode::Anycast, routes).vip().holders;
    assert_eq!(holders([Route::LastResort, Route::Announced]), names(&["d2"]));
    assert_eq!(holders([Route::LastResort, Route::Withdrawn]), names(&["d1"]));
}

#[test]
fn lease_without_a_session_serves_no_client() {
    let mut world = world(GroupMode::Routed, [Route::Announced, Route::Withdrawn]);
    assert_eq!((world.vip().mode, world.vip().why_unheld), (VipMode::Routed, None));
    world.node("d1").announcements.values_mut().for_each(|own| own.has_session = false);
    assert_eq!(world.vip().why_unheld.as_deref(), Some("d1: no BGP session; d2: a fault"));
}
#[test]
fn refuted_route_does_not_count_as_announced() {
    let mut world = world(GroupMode::Anycast, [Route::Announced; 2]);
    let mut refute = |node, evidence| {
        world.node(node).announcements.values_mut().for_each(|own| own.evidence = evidence);
        world.vip()
    };
    assert_eq!(refute("d1", Evidence::NotExported).holders, names(&["d2"]));
    let why =
        "d1: its routing daemon does not export the route; d2: the routers do not use its route";
    assert_eq!(refute("d2", Evidence::Unreached).why_unheld.as_deref(), Some(why));
}

#[test]
fn only_a_new_group_gets_time_to_announce() {
    let is_critical = |is_new: bool, offset_s: u64, has_session: bool| {
        let mut world = world(GroupMode::Anycast, [Route::Withdrawn; 2]);
        let mut previous = lvs_model::state::RuleSet::clone(&world.state.rules);
        if is_new {
            previous = Default::default();
        }
        world.state.level = lvs_model::Level::MAX;
        world.state.revisions = Default::default();
        world.state.record_restore(&previous, &name("d1"), NOW_MS / 1000 + offset_s);
        for node in ["d1", "d2"] {
            world.node(node).announcements.values_mut().for_each(|it| it.has_session = has_session);
        }
        world.lasts(6_000);
        world.alarms().contains(&"critical vip_unheld front".to_owned())
    };
    assert!(!is_critical(true, 0, true));
    assert!(is_critical(false, 0, true), "its addresses had clients");
    assert!(is_critical(true, 20, true), "the change is not of this time");
    assert!(is_critical(true, 0, false), "waiting will not help");
}
