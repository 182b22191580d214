//! Tests of the connection sync settings.

use super::{decide_with, with_state};
use crate::{
    ReconcileInputs,
    fixture::{director, host, roles, vip_name},
};
use lvs_kernel::{KernelState, sysctls::settings::SYNC_DAEMONS};
use lvs_model::{ConnectionSync, Holding, Role};

/// The desired value of a setting.
fn wanted(inputs: &ReconcileInputs, name: &str) -> Option<String> {
    let networks = [((host(11), 24), "eth0".to_owned())].into();
    let desired = decide_with(inputs, &KernelState { networks, ..KernelState::default() });
    Some(desired.settings.iter().find(|setting| setting.name == name)?.value.to_string())
}

fn with_sync(inputs: ReconcileInputs) -> ReconcileInputs {
    with_state(inputs, |state| state.rules.ipvs.sync = Some(ConnectionSync::default()))
}

#[test]
fn daemons_use_the_agent_or_configured_interface() {
    let daemons = |inputs: &ReconcileInputs| SYNC_DAEMONS.map(|name| wanted(inputs, name));
    assert_eq!(daemons(&director()), [None, None]);
    let inputs = with_sync(director());
    let on = |interface| {
        Some(format!("mcast={interface} syncid=1 maxlen=1472 group=224.0.0.81:8848 ttl=1"))
    };
    assert_eq!(daemons(&inputs), [on("eth0"), on("eth0")]);
    assert_eq!(
        daemons(&ReconcileInputs { sync_interface: Some("eth7".to_owned()), ..inputs }),
        [on("eth7"), on("eth7")]
    );
}

#[test]
fn daemons_need_services_and_the_director_role() {
    let without = with_state(director(), |state| {
        state.rules.ipvs.sync = Some(ConnectionSync::default());
        state.rules.services.clear();
    });
    assert_eq!(wanted(&without, SYNC_DAEMONS[1]), None);
    let server = ReconcileInputs { roles: roles(&[Role::RealServer]), ..with_sync(director()) };
    assert_eq!(wanted(&server, SYNC_DAEMONS[1]), None);
}

#[test]
fn configured_refresh_period_overrides_the_default() {
    assert_eq!(
        wanted(&with_sync(director()), "net/ipv4/vs/sync_refresh_period").as_deref(),
        Some("30")
    );
    let configured = with_state(director(), |state| {
        state.rules.ipvs.sync = Some(ConnectionSync::default());
        state.rules.ipvs.all.insert("sync_refresh_period".to_owned(), "10".to_owned());
    });
    assert_eq!(wanted(&configured, "net/ipv4/vs/sync_refresh_period").as_deref(), Some("10"));
}

#[test]
fn sync_protocol_version_is_one() {
    assert_eq!(wanted(&with_sync(director()), "net/ipv4/vs/sync_version").as_deref(), Some("1"));
}

#[test]
fn serving_standby_in_transit_has_services_without_daemons() {
    let serving = ReconcileInputs {
        roles: roles(&[Role::Director, Role::RealServer]),
        address: host(21),
        ..director()
    };
    let standby = ReconcileInputs {
        ownership: [(vip_name(), Holding::NotHeld)].into(),
        in_transit: [vip_name()].into(),
        sync_interface: Some("eth0".to_owned()),
        ..with_sync(serving)
    };
    assert_eq!(decide_with(&standby, &KernelState::default()).services.len(), 1);
    assert_eq!(wanted(&standby, SYNC_DAEMONS[1]), None);
    let holder = ReconcileInputs {
        ownership: [(vip_name(), Holding::Held { epoch: 1, since_unix_ms: 0 })].into(),
        ..standby
    };
    assert!(wanted(&holder, SYNC_DAEMONS[1]).is_some());
}
