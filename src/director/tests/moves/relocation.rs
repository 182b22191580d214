//! Tests of the status of a group that is not on its preferred director.

use super::*;
use crate::relocation::{degraded_master_moves, placements, remembers_move, wanted_moves};
use lvs_model::{Degraded, Fitness, VrrpInstance};

/// `front` prefers d2, and d1 holds it.
fn misplaced() -> World {
    let mut world = World::healthy();
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.prefer = vec![name("d2")];
    world.node("d2").holding.insert(name("front"), Holding::NotHeld);
    world
}

fn note(world: &World) -> String {
    let notes = world.status().conditions;
    let found = notes
        .iter()
        .find_map(|note| note.message.strip_prefix("VIP group front is on d1, but prefers d2 ("));
    found.unwrap_or_else(|| panic!("{notes:?}")).trim_end_matches(')').to_owned()
}

fn goes_to(world: &World) -> Vec<String> {
    let planned = wanted_moves(&placements(&world.state, &world.view), world.state.rules.rebalance);
    planned.into_iter().map(|candidate| candidate.what.to.to_string()).collect()
}

#[test]
fn note_explains_why_group_is_not_on_preferred() {
    let mut world = misplaced();
    assert_eq!(note(&world), "ready: `lvs-agent switchover front --to d2`");
    assert_eq!(goes_to(&world), [""; 0], "it stays where it is");
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.preempt_after =
        Some(Duration::from_secs(300));
    assert_eq!(note(&world), "takes it back after being ready for 5m");
    assert_eq!(goes_to(&world), ["d2"]);
    world.node("d2").moved_off.insert(name("front"));
    let by_hand =
        "an administrator moved it away: `lvs-agent switchover front --to d2` moves it back";
    assert_eq!((note(&world).as_str(), goes_to(&world)), (by_hand, vec![]));
    world.node("d2").moved_off.clear();
    let degraded = Degraded::reported(Fitness(500), "open connections are not synced yet");
    world.node("d2").degraded.insert(name("front"), degraded);
    let unsynced = "fitness 500 of 1000, open connections are not synced yet";
    assert_eq!((note(&world).as_str(), goes_to(&world)), (unsynced, vec![]));
    world.node("d2").degraded.clear();
    world.node("d2").live = false;
    assert_eq!((note(&world).as_str(), goes_to(&world)), ("unreachable", vec![]));
    world.holds("d1", 1, 4_000);
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.prefer =
        vec![name("d1"), name("d2")];
    assert!(
        !world.status().notes.iter().any(|note| note.contains("prefers")),
        "it is on its preferred director"
    );
}

#[test]
fn degraded_vrrp_master_yields_without_preempt() {
    let mut world = World::healthy();
    world.state.rules.vips.insert(name("inner"), fixture::vip("inner", 9));
    let instance =
        VrrpInstance { preempt: false, sync: Some(name("both")), ..VrrpInstance::new(5) };
    for group in ["front", "inner"] {
        world.state.rules.vips.get_mut(&name(group)).unwrap().vrrp = Some(instance.clone());
        world
            .node("d1")
            .holding
            .insert(name(group), Holding::Master { since_unix_ms: 1, priority: 150, rivals: 0 });
        world
            .node("d2")
            .holding
            .insert(name(group), Holding::Backup { priority: 140, master: None });
    }
    let goes = |world: &World| -> Vec<String> {
        let moves = degraded_master_moves(&world.state, &world.view)
            .into_iter()
            .map(|candidate| candidate.what);
        moves.map(|it| format!("{}: {} -> {}", it.group, it.from, it.to)).collect()
    };
    assert_eq!(goes(&world), [""; 0], "the MASTER is healthy");
    let degraded = Degraded::reported(Fitness(1), "reaches 0 of 3 servers of http");
    world.node("d1").degraded.insert(name("inner"), degraded.clone());
    assert_eq!(goes(&world), ["front: d1 -> d2"], "the other group moves along");
    world.node("d2").degraded.insert(name("front"), degraded);
    assert_eq!(goes(&world), [""; 0], "both are degraded");
    world.node("d2").degraded.clear();
    for group in ["front", "inner"] {
        world.state.rules.vips.get_mut(&name(group)).unwrap().vrrp.as_mut().unwrap().preempt = true;
    }
    assert_eq!(goes(&world), [""; 0], "d2 preempts by itself");
}

#[test]
fn no_relocation_in_maintenance_or_fallback() {
    let mut world = misplaced();
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.preempt_after =
        Some(Duration::from_secs(300));
    assert_eq!(goes_to(&world), ["d2"]);
    world.node("d1").holding.insert(name("front"), Holding::Fallback { since_unix_ms: 1 });
    assert_eq!(goes_to(&world), [""; 0], "without quorum no other director can get the lease");
    world.holds("d1", 1, 4_000);
    world
        .state
        .apply(&Command::NodeMaintenance { name: name("d2"), on: true, force: false, at_unix_s: 1 })
        .unwrap();
    assert_eq!(goes_to(&world), [""; 0]);
}

#[test]
fn note_lists_directors_up_to_the_first_ready_one() {
    let mut world = misplaced();
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.prefer =
        names(&["d9", "r1", "d2", "d3"]);
    let none = "(not a director of this cluster)";
    let message = format!(
        "VIP group front is on d1, but prefers d9 {none}, r1 {none}, d2 (ready: `lvs-agent \
         switchover front --to d2`)"
    );
    let notes: Vec<String> =
        world.status().conditions.into_iter().map(|note| note.message).collect();
    assert!(notes.contains(&message), "{notes:?}");
}

#[test]
fn manual_move_is_remembered_until_return_or_maintenance() {
    let mut world = misplaced();
    let remembers = |world: &World, holds: bool| {
        remembers_move(&world.state, &name("d2"), &name("front"), holds)
    };
    assert!(!remembers(&world, false), "nothing would move it back");
    world.state.rules.rebalance.after = Some(Duration::from_secs(300));
    assert_eq!((remembers(&world, false), remembers(&world, true)), (true, false));
    world
        .state
        .apply(&Command::NodeMaintenance { name: name("d2"), on: true, force: false, at_unix_s: 1 })
        .unwrap();
    assert!(!remembers(&world, false));
}
