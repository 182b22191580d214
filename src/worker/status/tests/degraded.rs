//! Tests of the status of degraded directors.

use super::*;
use lvs_model::{Degraded, Fitness};

#[test]
fn degraded_director_is_listed_while_reachable() {
    let mut world = World::healthy();
    assert_eq!(world.vip().less_fit, []);
    let degraded = |why: &str| Degraded { fitness: Fitness(333), reason: why.to_owned() };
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
