//! The settings for local clients and for servers in a VRF.

use super::{decide_with, elements, with_state};
use crate::{
    ReconcileInputs,
    fixture::{director, host, name, real_server},
};
use lvs_kernel::KernelState;
use lvs_model::{ForwardMethod, Listener, Ports, Protocol, Service};

fn on_eth0() -> KernelState {
    KernelState { networks: [((host(11), 24), "eth0".to_owned())].into(), ..KernelState::default() }
}

fn value(inputs: &ReconcileInputs, kernel: &KernelState, name: &str) -> Option<String> {
    decide_with(inputs, kernel)
        .settings
        .iter()
        .find(|setting| setting.name == name)
        .map(|setting| setting.value.to_string())
}

#[test]
fn local_clients_need_a_table_for_direct_routing_only() {
    let table = |inputs: &ReconcileInputs| {
        elements(&decide_with(inputs, &on_eth0()), "local-clients/192.0.2.11")
    };
    assert_eq!(table(&director()).unwrap(), "relay=192.0.2.21 services=192.0.2.100,tcp,80");
    let translated = with_state(director(), |state| {
        for service in state.rules.services.values_mut() {
            service.servers.values_mut().for_each(|server| server.forward = ForwardMethod::Nat);
        }
    });
    assert_eq!(table(&translated), None);
}

#[test]
fn server_detours_only_services_that_it_does_not_run() {
    let server = with_state(real_server(), |state| {
        let mut db = Service::clone(state.rules.services.values().next().unwrap());
        db.name = name("db");
        db.listener = Listener::Ports(Protocol::Tcp, Ports::one(5432));
        db.servers.retain(|_, server| server.address != host(21));
        state.rules.services.insert(db.name.clone(), db.into());
    });
    let table = |inputs, own, prefix| {
        let networks = [((host(own), prefix), "eth0".to_owned())].into();
        let kernel = KernelState { networks, ..KernelState::default() };
        elements(&decide_with(inputs, &kernel), &format!("local-clients/{}", host(own)))
    };
    let via = |near| {
        let near = host(near);
        Some(format!("detours=192.0.2.100,{near} relay={near} services=192.0.2.100,tcp,5432"))
    };
    assert_eq!(table(&server, 21, 24), via(101));
    assert_eq!(table(&server, 21, 28), via(101), "behind a router");
    assert_eq!(table(&server, 101, 24), via(102), "beside its own address");
    assert_eq!(table(&real_server(), 21, 24), None);
}

#[test]
fn a_vrf_is_used_unless_the_main_table_has_the_network() {
    let mut kernel = on_eth0();
    let networks = |kernel: &KernelState| value(&director(), kernel, "vrf-networks/ipv4");
    assert_eq!(networks(&kernel), None);
    kernel.settings.insert("vrf-table/eth0".to_owned(), "10".to_owned());
    assert_eq!(networks(&kernel).unwrap(), "192.0.2.0/24=10");
    kernel.networks.insert((host(13), 24), "eth1".to_owned());
    assert_eq!(networks(&kernel), None);
}
