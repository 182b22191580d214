//! Server overrides last as long as the server is configured.

use super::*;
use crate::{Halt, MaintenanceChange, Since};

pub(super) fn maintain(of: &str, change: MaintenanceChange, at_unix_s: u64) -> Command {
    Command::Maintenance { of: of.parse().unwrap(), change, at_unix_s }
}

pub(super) fn arb_change() -> impl Strategy<Value = MaintenanceChange> {
    use MaintenanceChange::{Disable, Drain, Enable, ResetWeight};
    prop::sample::select(vec![
        Drain,
        Disable,
        Enable,
        MaintenanceChange::Weight(Weight(3)),
        ResetWeight,
    ])
}

#[test]
fn drain_survives_apply_until_server_is_removed() {
    let mut state = cluster();
    let revision = state.revision;
    state.apply(&maintain("r1", MaintenanceChange::Drain, 7)).unwrap();
    assert_eq!(
        state.maintenance[&target("http", "r1")].halt,
        Some(Since { value: Halt::Drained, unix_s: 7 })
    );
    assert_eq!(
        (state.maintenance.len(), state.revision),
        (1, revision),
        "the configuration is unchanged"
    );
    let mut rules = web();
    server_of(&mut rules, "r1").weight = Weight(9);
    state.apply(&replace(None, rules.clone())).unwrap();
    assert_eq!(state.maintenance.len(), 1, "apply does not end a drain");
    service(&mut rules).servers.remove(&name("r1"));
    state.apply(&replace(None, rules)).unwrap();
    assert!(state.maintenance.is_empty());
    state.apply(&replace(None, web())).unwrap();
    assert!(state.maintenance.is_empty(), "a re-added server starts without overrides");
}

#[test]
fn cleared_overrides_vanish_and_unknown_servers_fail() {
    let mut state = cluster();
    for change in [
        MaintenanceChange::Disable,
        MaintenanceChange::Weight(Weight(3)),
        MaintenanceChange::Enable,
    ] {
        state.apply(&maintain("http/r1", change, 1)).unwrap();
        assert_eq!(state.maintenance.len(), 1);
    }
    state.apply(&maintain("http/r1", MaintenanceChange::ResetWeight, 1)).unwrap();
    assert_eq!(state, cluster());
    assert_refused(
        &mut state,
        &maintain("mail/r1", MaintenanceChange::Drain, 1),
        &CommandRefusal::NoSuchServer("mail/r1".parse().unwrap()),
    );
}
