//! Tests of the status of a group that is not on its preferred director.

use super::*;
use lvs_model::Degraded;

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

#[test]
fn note_explains_why_group_is_not_on_preferred() {
    let mut world = misplaced();
    assert_eq!(note(&world), "ready: `lvs-agent switchover front --to d2`");
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.preempt_after =
        Some(Duration::from_secs(300));
    assert_eq!(note(&world), "takes it back after being ready for 5m");
    world.node("d2").moved_off.insert(name("front"));
    let by_hand =
        "an administrator moved it away: `lvs-agent switchover front --to d2` moves it back";
    assert_eq!(note(&world), by_hand);
    world.node("d2").moved_off.clear();
    let degraded = Degraded::copying();
    world.node("d2").degraded.insert(name("front"), degraded);
    let unsynced = "fitness 500 of 1000, open connections are not synced yet";
    assert_eq!(note(&world), unsynced);
    world.node("d2").degraded.clear();
    world.node("d2").live = false;
    assert_eq!(note(&world), "unreachable");
    world.holds("d1", 1, 4_000);
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.prefer =
        vec![name("d1"), name("d2")];
    assert!(
        !world.status().notes.iter().any(|note| note.contains("prefers")),
        "it is on its preferred director"
    );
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
