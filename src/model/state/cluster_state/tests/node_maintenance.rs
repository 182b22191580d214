//! Node maintenance and the servers that it drains.

use super::*;
use crate::{Halt, MaintenanceChange};

fn node_maintenance(node: &str, on: bool) -> Command {
    Command::NodeMaintenance { name: name(node), on, force: false, at_unix_s: 7 }
}

fn halted(state: &ClusterState) -> Vec<String> {
    let halted = state
        .maintenance
        .iter()
        .filter(|(_, overrides)| overrides.halt.is_some_and(|halt| halt.value == Halt::Drained));
    halted.map(|(target, _)| target.to_string()).collect()
}

#[test]
fn node_maintenance_drains_current_and_new_servers() {
    let mut state = cluster();
    state.apply(&node_maintenance("r1", true)).unwrap();
    state.apply(&node_maintenance("r1", true)).unwrap();
    assert_eq!(halted(&state), ["http/r1"]);
    assert!(state.is_in_maintenance(&name("r1")) && !state.is_in_maintenance(&name("r2")));
    let mut rules = web();
    let mut mail = service(&mut rules).clone();
    mail.name = name("mail");
    mail.listener = Listener::Ports(crate::Protocol::Tcp, crate::Ports::one(25));
    rules.services.insert(mail.name.clone(), mail.into());
    state.apply(&replace(None, rules)).unwrap();
    assert_eq!(halted(&state), ["http/r1", "mail/r1"]);
    state.apply(&replace(None, web())).unwrap();
    state.apply(&node_maintenance("r1", false)).unwrap();
    assert_eq!((halted(&state), state.nodes_in_maintenance.len()), (Vec::new(), 0));
    assert_refused(
        &mut state,
        &node_maintenance("r9", true),
        &CommandRefusal::NoSuchNode(name("r9")),
    );
}

#[test]
fn explicit_override_wins_over_node_maintenance() {
    let mut state = cluster();
    let set_override = |state: &mut ClusterState, change| {
        state.apply(&maintenance::maintain("r1", change, 1)).unwrap()
    };
    set_override(&mut state, MaintenanceChange::Drain);
    state.apply(&node_maintenance("r1", true)).unwrap();
    state.apply(&node_maintenance("r1", false)).unwrap();
    assert_eq!(halted(&state), ["http/r1"], "it was drained before");
    set_override(&mut state, MaintenanceChange::Enable);
    state.apply(&node_maintenance("r1", true)).unwrap();
    set_override(&mut state, MaintenanceChange::Enable);
    let mut rules = web();
    server_of(&mut rules, "r2").weight = Weight(9);
    state.apply(&replace(None, rules)).unwrap();
    assert_eq!(halted(&state), [""; 0], "it is not drained again");
}

#[test]
fn leaving_ends_node_maintenance() {
    let mut state = cluster();
    state.apply(&node_maintenance("d2", true)).unwrap();
    state.apply(&left("d2")).unwrap();
    assert!(state.nodes_in_maintenance.is_empty());
}

#[test]
fn last_director_needs_force_and_cannot_leave() {
    let mut state = cluster();
    state.apply(&node_maintenance("d1", true)).unwrap();
    assert_refused(
        &mut state,
        &node_maintenance("d2", true),
        &CommandRefusal::LastInService(name("d2")),
    );
    assert_refused(&mut state, &left("d2"), &CommandRefusal::OnlyDirector(name("d2")));
    state.apply(&node_maintenance("d1", true)).unwrap();
    state
        .apply(&Command::NodeMaintenance { name: name("d2"), on: true, force: true, at_unix_s: 7 })
        .unwrap();
    assert_eq!(state.nodes_in_maintenance.len(), 2);
    assert!(state.apply(&left("d2")).is_ok(), "it was not in service");
}

#[test]
fn servers_are_enabled_on_leave_or_move() {
    let mut state = cluster();
    state.apply(&node_maintenance("r1", true)).unwrap();
    state.apply(&left("r1")).unwrap();
    assert_eq!(halted(&state), [""; 0]);
    let mut state = cluster();
    state.apply(&node_maintenance("r2", true)).unwrap();
    let mut rules = web();
    server_of(&mut rules, "r2").address = host(29);
    state.apply(&replace(None, rules.clone())).unwrap();
    assert_eq!(halted(&state), [""; 0]);
    state.apply(&replace(None, web())).unwrap();
    state.apply(&node_maintenance("r1", true)).unwrap();
    // Both servers are now on r1, which is also in maintenance.
    server_of(&mut rules, "r2").node = Some(name("r1"));
    state.apply(&replace(None, rules)).unwrap();
    assert_eq!(halted(&state), ["http/r1", "http/r2"]);
}
