//! Tests of the status and warnings for drained and disabled servers.

use super::*;
use lvs_api::status::Pool;
use lvs_model::{Halt, MaintenanceChange, Scheduler, ServerSelector, Weight};
use lvs_dataplane::reconcile::OutReason;
use crate::status::maintenance::consequences;

/// Applies a maintenance change and returns its warnings.
fn say(world: &mut World, of: &str, change: MaintenanceChange) -> Vec<String> {
    let of: ServerSelector = of.parse().unwrap();
    world.state.apply(&Command::Maintenance { of: of.clone(), change, at_unix_s: 5 }).unwrap();
    let changed: Vec<Target> = world.state.rules.meant(&of).collect();
    consequences(&world.state, &world.report.decisions, &changed)
}

#[test]
fn drained_server_is_out_with_a_note() {
    let mut world = World::well();
    world.decides("r1", Presence::In { weight: Weight(0) });
    say(&mut world, "r1", MaintenanceChange::Drain);
    let status = world.status();
    let r1 = &status.services[0].servers[0];
    let said = r1.maintenance.clone().unwrap();
    assert_eq!((r1.state, said.state, said.since_unix_s, said.connections), (Pool::Out, Some(Halt::Drained), Some(5), None));
    assert_eq!(status.notes, ["http/r1 is drained: restore with `lvs-agent enable SERVER`"]);
    assert_eq!(status.problems, [""; 0]);
}

#[test]
fn draining_the_last_server_warns() {
    let mut world = World::well();
    assert_eq!(say(&mut world, "r1", MaintenanceChange::Drain), [""; 0]);
    let nobody = "service http: no server accepts new connections now, and there is no sorry server: new clients will fail";
    assert_eq!(say(&mut world, "r2", MaintenanceChange::Disable), [nobody]);
    assert_eq!(say(&mut world, "r1", MaintenanceChange::Enable), [""; 0]);
    // The remaining server is down, or its VIP is not ready.
    world.judges("r1", Verdict::Down);
    assert_eq!(say(&mut world, "r2", MaintenanceChange::Disable), [nobody]);
    world.judges("r1", Verdict::Up);
    world.decides("r1", Presence::Out(OutReason::NoAgent));
    assert_eq!(say(&mut world, "r2", MaintenanceChange::Disable), [nobody]);
}

#[test]
fn draining_under_a_hash_scheduler_warns() {
    let mut world = World::well();
    for scheduler in [Scheduler::Sh, Scheduler::Mh] {
        let instead = format!("set the {scheduler}-fallback flag, or disable the server");
        service(&mut world.state.rules).scheduler = scheduler;
        let told = say(&mut world, "r1", MaintenanceChange::Drain);
        assert!(told[0].ends_with(&instead), "{told:?}");
        assert_eq!(say(&mut world, "r1", MaintenanceChange::Disable), [""; 0]);
        say(&mut world, "r1", MaintenanceChange::Enable);
    }
}
