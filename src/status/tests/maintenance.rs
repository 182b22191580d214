//! Tests of the status and warnings for drained and disabled servers.

use super::*;
use crate::maintenance::consequences;
use lvs_api::status::Rotation;
use lvs_model::{Halt, MaintenanceChange, Scheduler, ServerSelector, Weight};

/// Applies a maintenance change and returns its warnings.
fn apply(world: &mut World, of: &str, change: MaintenanceChange) -> Vec<String> {
    let of: ServerSelector = of.parse().unwrap();
    world.state.apply(&Command::Maintenance { of: of.clone(), change, at_unix_s: 5 }).unwrap();
    let changed: Vec<Target> = world.state.rules.select(&of).collect();
    consequences(&world.state, &world.view, &changed)
}

#[test]
fn drained_server_is_out_with_a_note() {
    let mut world = World::healthy();
    world.set_decision("r1", Presence::In { weight: Weight(0) });
    apply(&mut world, "r1", MaintenanceChange::Drain);
    let status = world.status();
    let r1 = &status.services[0].servers[0];
    let maintenance = r1.maintenance.clone().unwrap();
    assert_eq!(
        (r1.state, maintenance.state, maintenance.since_unix_s, maintenance.connections),
        (Rotation::Out, Some(Halt::Drained), Some(5), None)
    );
    assert_eq!(status.notes, ["http/r1 is drained: restore with `lvs-agent enable http/r1`"]);
    assert_eq!(status.problems, [""; 0]);
}

#[test]
fn draining_the_last_server_warns() {
    let mut world = World::healthy();
    assert_eq!(apply(&mut world, "r1", MaintenanceChange::Drain), [""; 0]);
    let no_server = "service http: no server accepts new connections now, and there is no sorry \
        server: new clients will fail";
    assert_eq!(apply(&mut world, "r2", MaintenanceChange::Disable), [no_server]);
    assert_eq!(apply(&mut world, "r1", MaintenanceChange::Enable), [""; 0]);
    // The remaining server is down, or its VIP is not ready.
    world.set_verdict("r1", Verdict::Down);
    assert_eq!(apply(&mut world, "r2", MaintenanceChange::Disable), [no_server]);
    world.set_verdict("r1", Verdict::Up);
    world.set_vip_ready("r1", Err("no right".to_owned()));
    assert_eq!(apply(&mut world, "r2", MaintenanceChange::Disable), [no_server]);
}

#[test]
fn draining_warns_only_under_dh() {
    let mut world = World::healthy();
    for (scheduler, warnings) in [(Scheduler::Sh, 0), (Scheduler::Mh, 0), (Scheduler::Dh, 1)] {
        service(&mut world.state.rules).scheduler = scheduler;
        assert_eq!(apply(&mut world, "r1", MaintenanceChange::Drain).len(), warnings);
        assert_eq!(apply(&mut world, "r1", MaintenanceChange::Disable), [""; 0]);
        apply(&mut world, "r1", MaintenanceChange::Enable);
    }
}
