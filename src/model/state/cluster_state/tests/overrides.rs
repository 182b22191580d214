//! Overrides across renames, removals and node maintenance.

use super::*;
use crate::{Ports, Protocol};

const DRAIN: MaintenanceChange = MaintenanceChange::Drain;

fn state() -> ClusterState {
    ClusterState { level: FOLLOWS_FROM, ..cluster() }
}

fn set(state: &mut ClusterState, server: &str, change: MaintenanceChange) {
    state
        .apply(&Command::Maintenance { of: server.parse().unwrap(), change, at_unix_s: 1 })
        .unwrap();
}

fn set_node_maintenance(state: &mut ClusterState, on: bool) {
    state
        .apply(&Command::NodeMaintenance { name: name("r1"), on, force: false, at_unix_s: 1 })
        .unwrap();
}

fn edit(state: &mut ClusterState, unix_s: u64, change: impl FnOnce(&mut RuleSet)) {
    let mut rules = RuleSet::clone(&state.rules);
    change(&mut rules);
    state.apply_at(&Command::Apply { base_revision: None, rules: rules.into() }, unix_s).unwrap();
}

fn rename(rules: &mut RuleSet, from: &str, to: &str) {
    let servers = &mut service(rules).servers;
    let server = servers.remove(&name(from)).unwrap();
    servers.insert(name(to), RealServer { name: name(to), ..server });
}

fn overridden(state: &ClusterState) -> Vec<String> {
    state.maintenance.keys().map(ToString::to_string).collect()
}

#[test]
fn overrides_follow_a_renamed_server() {
    let mut state = state();
    set(&mut state, "r1", DRAIN);
    set(&mut state, "r1", MaintenanceChange::Weight(Weight(7)));
    let before = state.maintenance[&target("http", "r1")].clone();
    edit(&mut state, 10, |rules| rename(rules, "r1", "web1"));
    assert_eq!(*state.maintenance, [(target("http", "web1"), before)].into());
    assert!(state.removed_servers.is_empty());
}

#[test]
fn swapped_names_leave_the_drain_on_the_machine() {
    let mut state = state();
    set(&mut state, "r1", DRAIN);
    edit(&mut state, 10, |rules| {
        [("r1", "x"), ("r2", "r1"), ("x", "r2")]
            .iter()
            .for_each(|(from, to)| rename(rules, from, to))
    });
    assert_eq!(overridden(&state), ["http/r2"]);
}

#[test]
fn new_address_keeps_the_drain() {
    let mut state = state();
    set(&mut state, "r1", DRAIN);
    edit(&mut state, 10, |rules| server_of(rules, "r1").address = [192, 0, 2, 77].into());
    assert_eq!(overridden(&state), ["http/r1"]);
}

#[test]
fn overrides_follow_a_renamed_service_but_not_into_another() {
    for (port, expected) in [(80, &["www/r1"][..]), (81, &[])] {
        let mut state = state();
        edit(&mut state, 5, |rules| server_of(rules, "r1").port = Some(80));
        set(&mut state, "r1", DRAIN);
        edit(&mut state, 10, |rules| {
            let listener = Listener::Ports(Protocol::Tcp, Ports::one(port));
            let renamed = Service { name: name("www"), listener, ..service(rules).clone() };
            rules.services = [(name("www"), renamed.into())].into();
        });
        assert_eq!(overridden(&state), expected);
    }
}

#[test]
fn removed_server_keeps_its_drain_for_an_hour() {
    for (away_s, expected) in [(REMEMBERED_S - 1, &["http/r1"][..]), (REMEMBERED_S, &[])] {
        let mut state = state();
        let whole = RuleSet::clone(&state.rules);
        set(&mut state, "r1", DRAIN);
        edit(&mut state, 10, |rules| rules.services.clear());
        assert!(state.maintenance.is_empty());
        edit(&mut state, 10 + away_s, |rules| *rules = whole);
        assert_eq!(overridden(&state), expected);
        assert!(state.removed_servers.is_empty());
    }
}

#[test]
fn enable_waits_for_the_end_of_node_maintenance() {
    let mut state = state();
    set(&mut state, "r1", MaintenanceChange::Disable);
    set_node_maintenance(&mut state, true);
    for _ in 0..2 {
        set(&mut state, "r1", MaintenanceChange::Enable);
        assert_eq!(state.maintenance[&target("http", "r1")].halt.unwrap().value, Halt::Drained);
        assert_eq!(state.drained_by_node(&target("http", "r1")), Some(&name("r1")));
    }
    set_node_maintenance(&mut state, false);
    assert!(state.maintenance.is_empty());
}

#[test]
fn explicit_drain_outlasts_node_maintenance() {
    let mut state = state();
    set_node_maintenance(&mut state, true);
    set(&mut state, "r1", DRAIN);
    set_node_maintenance(&mut state, false);
    assert_eq!(overridden(&state), ["http/r1"]);
}

#[test]
fn node_drain_ends_with_the_maintenance_after_a_rename() {
    let mut state = state();
    set_node_maintenance(&mut state, true);
    edit(&mut state, 10, |rules| rename(rules, "r1", "web1"));
    assert_eq!(overridden(&state), ["http/web1"]);
    set_node_maintenance(&mut state, false);
    assert!(state.maintenance.is_empty());
}

#[test]
fn lower_levels_apply_as_their_releases_did() {
    let mut state = ClusterState { level: Level(2), ..cluster() };
    set_node_maintenance(&mut state, true);
    set(&mut state, "r1", MaintenanceChange::Enable);
    set(&mut state, "r2", DRAIN);
    edit(&mut state, 10, |rules| rename(rules, "r2", "web2"));
    assert!(state.maintenance.is_empty() && state.removed_servers.is_empty());
}
