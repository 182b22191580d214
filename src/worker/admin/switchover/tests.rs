//! Tests of switchover targets and refusals.

use super::*;
use lvs_model::{
    Degraded, GroupMode, Holding, VrrpInstance,
    bgp::{Announcement, Evidence, Route},
    state::fixture::{self, joined, name},
};
use lvs_status::world::World;
use std::assert_matches;

/// Plans a switchover, and returns each group with its new holder.
fn planned(
    world: &World,
    group: Option<&str>,
    to: Option<&str>,
) -> Result<Vec<(String, String)>, AdminError> {
    let moved = world
        .with_input(|input| moves(input, group.map(name).as_ref(), to.map(name).as_ref(), false))?;
    Ok(moved
        .into_iter()
        .map(|moved| (moved.group.to_string(), moved.to.unwrap().to_string()))
        .collect())
}

fn set_free(world: &mut World, node: &str, group: &str) {
    world.node(node).holding.insert(name(group), Holding::NotHeld);
}

fn front_to(node: &str) -> Vec<(String, String)> {
    vec![("front".to_owned(), node.to_owned())]
}

#[test]
fn group_goes_to_requested_or_available_director() {
    let mut world = World::healthy();
    set_free(&mut world, "d2", "front");
    for (group, to) in
        [(None, None), (None, Some("d2")), (Some("front"), None), (Some("front"), Some("d2"))]
    {
        assert_eq!(planned(&world, group, to), Ok(front_to("d2")));
    }
    assert_eq!(
        planned(&world, Some("front"), Some("d1")),
        Ok(front_to("d1")),
        "it is there already"
    );
    for (group, to, why) in [
        (
            Some("d2"),
            None,
            "d2 is a director, not a VIP group: to move a group there, use `--to d2`",
        ),
        (Some("back"), None, "no VIP group is named back: known groups: front"),
        (Some("front"), Some("d9"), "no node is named d9"),
        (Some("front"), Some("r1"), "r1 is not a director"),
    ] {
        let error = planned(&world, group, to).unwrap_err();
        assert!(matches!(&error, AdminError::Invalid(message) if message.contains(why)), "{error}");
    }
}

#[test]
fn unavailable_or_degraded_target_is_refused() {
    let mut world = World::healthy();
    set_free(&mut world, "d2", "front");
    let degraded = Degraded::reported(Fitness(333), "reaches 1 of 3 servers of http");
    world.node("d2").degraded.insert(name("front"), degraded);
    let refused = |world: &World, to| match planned(world, Some("front"), to) {
        Err(AdminError::Refused(why)) => why,
        other => panic!("{other:?}"),
    };
    let why = "fitness 333 of 1000, reaches 1 of 3 servers of http";
    assert!(
        refused(&world, Some("d2"))
            .ends_with(&format!("than d1, and would hand it over again: {why}"))
    );
    assert_eq!(
        refused(&world, None),
        format!("no other director can take VIP group front from d1 now: d2: {why}")
    );
    let evacuated = world.with_input(|input| moves_off(input, &name("d1"), false)).unwrap();
    assert_eq!(evacuated[0].to, Some(name("d2")), "an evacuation accepts a degraded target");
    let next = |world: &World| {
        world.with_input(|input| successor(input, &name("front"))).and_then(|next| next.to)
    };
    assert_eq!(next(&world), Some(name("d2")), "so does a failover");
    world.node("d2").hold_blockers.insert(name("front"), "no interface eth9".to_owned());
    assert_eq!(
        refused(&world, Some("d2")),
        "d2 cannot take VIP group front now: no interface eth9"
    );
    assert_eq!(world.vip().cannot_hold, [(name("d2"), "no interface eth9".to_owned())].into());
    assert!(
        world.with_input(|input| moves_off(input, &name("d1"), true)).is_err(),
        "a lease has no non-member successor"
    );
    assert_eq!(next(&world), None);
    world.node("d1").holding.insert(name("front"), Holding::Fallback { since_unix_ms: 1 });
    assert_matches!(planned(&world, Some("front"), None), Err(AdminError::NoQuorum(_)));
}

#[test]
fn vrrp_successor_has_the_highest_priority() {
    let mut world = World::healthy();
    world.state.rules.vips.get_mut(&name("front")).unwrap().vrrp = Some(VrrpInstance::new(5));
    world
        .node("d1")
        .holding
        .insert(name("front"), Holding::Master { since_unix_ms: 1, priority: 150, rivals: 0 });
    set_free(&mut world, "d2", "front");
    assert_matches!(planned(&world, Some("front"), None), Err(AdminError::Refused(why)) if why.contains("no other director"));
    world.state.apply(&joined("d3", 13, Role::Director)).unwrap();
    let like = world.view.nodes[&name("d2")].clone();
    world.view.nodes.insert(name("d3"), like);
    for (node, priority) in [("d2", 140), ("d3", 130)] {
        world.node(node).holding.insert(name("front"), Holding::Backup { priority, master: None });
    }
    for to in [None, Some("d2")] {
        assert_eq!(planned(&world, Some("front"), to), Ok(front_to("d2")));
    }
    let Err(AdminError::Refused(why)) = planned(&world, Some("front"), Some("d3")) else {
        panic!("d3 would not take over")
    };
    assert!(
        why.ends_with("d2 would, with priority 140; see `priorities` in the cluster file"),
        "{why}"
    );
}

#[test]
fn force_yields_to_a_non_member_vrrp_router() {
    let mut world = World::healthy();
    world.state.rules.vips.get_mut(&name("front")).unwrap().vrrp = Some(VrrpInstance::new(5));
    world
        .node("d1")
        .holding
        .insert(name("front"), Holding::Master { since_unix_ms: 1, priority: 150, rivals: 0 });
    world.node("d2").live = false;
    let front = name("front");
    let to_non_members = vec![ManualMove { group: name("front"), from: name("d1"), to: None }];
    let plan = |to: Option<&str>, force| {
        world.with_input(|input| moves(input, Some(&front), to.map(name).as_ref(), force))
    };
    assert_eq!(plan(None, true), Ok(to_non_members.clone()));
    assert!(
        matches!(plan(Some("d2"), true), Err(AdminError::Refused(_))),
        "d2 would not take over"
    );
    let Err(AdminError::Refused(why)) = plan(None, false) else { panic!("no successor is known") };
    assert!(
        why.ends_with("would take over; if there is one, `lvs-agent switchover front --force`"),
        "{why}"
    );
    let evacuated = |force| world.with_input(|input| moves_off(input, &name("d1"), force));
    assert_matches!(evacuated(false), Err(AdminError::Refused(_)));
    assert_eq!(evacuated(true), Ok(to_non_members));
}

#[test]
fn several_groups_spread_over_the_other_directors() {
    let mut world = World::healthy();
    world.state.apply(&joined("d3", 13, Role::Director)).unwrap();
    let like = world.view.nodes[&name("d2")].clone();
    world.view.nodes.insert(name("d3"), like);
    for (number, group) in [(5, "a"), (6, "b"), (7, "c")] {
        world.state.rules.vips.insert(name(group), fixture::vip(group, number));
        world.node("d1").holding.insert(name(group), Holding::Held { epoch: 1, since_unix_ms: 1 });
    }
    for group in ["a", "b", "c", "front"] {
        set_free(&mut world, "d2", group);
        set_free(&mut world, "d3", group);
    }
    let to: Vec<String> =
        planned(&world, None, None).unwrap().into_iter().map(|(_, to)| to).collect();
    assert_eq!(to, ["d2", "d3", "d2", "d3"]);
}

#[test]
fn only_announcer_needs_force_for_maintenance() {
    let mut world = World::healthy();
    world.state.rules.vips.get_mut(&name("front")).unwrap().mode = GroupMode::Anycast;
    world.node("d1").holding.clear();
    for (node, route) in [("d1", Route::Announced), ("d2", Route::Withdrawn)] {
        let announcement = Announcement {
            route,
            has_session: true,
            evidence: Evidence::Received,
            ..Announcement::default()
        };
        world.node(node).announcements.insert(name("front"), announcement);
    }
    let is_allowed =
        |node, force| world.with_input(|input| moves_off(input, &name(node), force)).is_ok();
    assert!(!is_allowed("d1", false) && is_allowed("d1", true) && is_allowed("d2", false));
}
