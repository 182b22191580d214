//! Tests of the status of degraded directors.

use super::*;
use lvs_api::describe::starting;
use lvs_model::{Degraded, Fitness, Penalty};

#[test]
fn degraded_director_is_listed_while_reachable() {
    let mut world = World::healthy();
    assert_eq!(world.vip().less_fit, []);
    let degraded = |why: &str| Degraded::reported(Fitness(333), why);
    world.node("d1").degraded = [
        (name("front"), degraded("reaches 1 of 3 servers of http")),
        (name("gone"), degraded("of no group")),
    ]
    .into();
    // Reports from nodes that are not directors are ignored.
    world.node("r1").degraded = [(name("front"), degraded("no director"))].into();
    let listed: Vec<_> = world
        .vip()
        .less_fit
        .into_iter()
        .map(|degraded| (degraded.node.to_string(), degraded.fitness, degraded.why))
        .collect();
    assert_eq!(listed, [("d1".to_owned(), 333, "reaches 1 of 3 servers of http".to_owned())]);
    assert_eq!(
        world.problems(),
        ["d1 is degraded for VIP group front (fitness 333 of 1000): reaches 1 of 3 servers of \
            http: see `lvs-agent explain front`"]
    );
    world.node("d1").live = false;
    assert_eq!(world.vip().less_fit, []);
}

#[test]
fn copying_standby_is_starting_for_a_while_and_stays_a_warning() {
    let mut world = World::healthy();
    let degrade = |world: &mut World, degraded: Degraded| {
        world.node("d2").degraded = [(name("front"), degraded)].into();
    };
    degrade(&mut world, Degraded::copying());
    assert_eq!(world.alarms(), ["warning director_less_fit front"]);
    let mut status = world.status();
    assert_eq!(starting(&status).unwrap(), "d2 is copying open connections (a few seconds)");

    status.vips[0].less_fit[0].starting = false;
    let a_minute_later = Duration::from_millis(NOW_MS + 60_000);
    world.with_input(|input| {
        let input = StatusInput { unix_now: a_minute_later, ..*input };
        crate::degraded::mark_starting(&input, &mut status);
    });
    assert_eq!(starting(&status), None);

    let reasons = format!("{}; track uplink fails", Penalty::Unsynced);
    degrade(&mut world, Degraded::reported(Fitness(500), &reasons));
    assert_eq!(starting(&world.status()), None);
}
