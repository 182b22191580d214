//! The settings for source NAT, for stateful firewalls and for a strict `rp_filter`.

use super::{decide, decide_with, elements, with_state};
use crate::{
    ReconcileInputs,
    desired::Desired,
    fixture::{director, host, http, name, real_server, service_key, vip_name},
};
use lvs_kernel::{KernelState, nftables::state::ConntrackUse, sysctls::settings::CONNTRACK};
use lvs_model::{
    ForwardMethod, Listener, Ports, Protocol, Service, ServiceName, state::ClusterState,
};
use std::net::IpAddr;

const REUSE: &str = "net/ipv4/vs/conn_reuse_mode";

/// Adds a service whose only server is port 80 of `address`.
fn add(
    state: &mut ClusterState,
    called: &str,
    listener: Listener,
    address: IpAddr,
    forward: ForwardMethod,
) {
    let mut service = Service {
        name: name(called),
        listener,
        check: None,
        ..(*state.rules.services[&name::<ServiceName>("http")]).clone()
    };
    service.servers.retain(|_, server| server.address == host(21));
    for server in service.servers.values_mut() {
        server.address = address;
        server.port = Some(80);
        server.forward = forward;
        server.agentless = true;
    }
    if address.is_ipv6() {
        let vip = "2001:db8::100".parse().unwrap();
        state.rules.vips.get_mut(&vip_name()).unwrap().addresses.insert(vip);
        service.addresses = [vip].into();
    }
    state.rules.services.insert(service.name.clone(), service.into());
}

fn port(port: u16) -> Listener {
    Listener::Ports(Protocol::Tcp, Ports::one(port))
}

fn value<'a>(desired: &'a Desired, name: &str) -> Option<&'a str> {
    desired.settings.iter().find(|setting| setting.name == name).map(|setting| &*setting.value)
}

fn beside_ipv6_source_nat(more: impl FnOnce(&mut ClusterState)) -> ReconcileInputs {
    with_state(director(), |state| {
        add(state, "snat", port(81), "2001:db8::21".parse().unwrap(), ForwardMethod::SourceNat);
        more(state);
    })
}

#[test]
fn ipv4_flags_its_destinations_only() {
    let desired = decide(&with_state(director(), |state| {
        add(state, "snat", port(81), host(21), ForwardMethod::SourceNat)
    }));
    let flags =
        |key| desired.services[&key].dests.values().map(|dest| dest.conntrack).collect::<Vec<_>>();
    assert_eq!((flags(service_key(81)), flags(http())), (vec![true], vec![false; 3]));
    assert_eq!(
        (elements(&desired, "source-nat/ipv4").as_deref(), value(&desired, CONNTRACK)),
        (Some("masqueraded=192.0.2.21,80"), None)
    );
}

#[test]
fn plain_nat_to_the_same_server_is_exempt() {
    let desired = decide(&with_state(director(), |state| {
        add(state, "snat", port(81), host(21), ForwardMethod::SourceNat);
        add(state, "same", port(82), host(21), ForwardMethod::Nat);
        add(state, "other", port(83), host(22), ForwardMethod::Nat);
    }));
    let expected = "masqueraded=192.0.2.21,80 plain-ports=192.0.2.100,tcp,82,192.0.2.21,80 translated-ports=192.0.2.100,tcp,81";
    assert_eq!(elements(&desired, "source-nat/ipv4").as_deref(), Some(expected));
}

#[test]
fn ipv6_tracks_all_but_direct_routing() {
    let desired = decide(&beside_ipv6_source_nat(|_| {}));
    assert_eq!(
        elements(&desired, "source-nat/ipv4").as_deref(),
        Some("untracked-ports=192.0.2.100,tcp,80")
    );
    assert_eq!((value(&desired, CONNTRACK), value(&desired, REUSE)), (Some("1"), Some("1")));
}

#[test]
fn a_marked_service_stays_tracked_and_is_not_rescheduled() {
    let desired = decide(&beside_ipv6_source_nat(|state| {
        add(state, "marked", Listener::Mark(7), host(21), ForwardMethod::Dr)
    }));
    assert_eq!(
        elements(&desired, "source-nat/ipv4").as_deref(),
        Some("untracked-ports=192.0.2.100,tcp,80")
    );
    assert_eq!(value(&desired, REUSE), None);
}

#[test]
fn an_operators_conntrack_is_not_bypassed() {
    let mut kernel = KernelState {
        settings: [(CONNTRACK.to_owned(), "1".to_owned())].into(),
        ..KernelState::default()
    };
    let bypasses = |kernel: &KernelState| {
        elements(&decide_with(&beside_ipv6_source_nat(|_| {}), kernel), "source-nat/ipv4").is_some()
    };
    assert!(!bypasses(&kernel));
    kernel.original_settings.insert(CONNTRACK.to_owned(), "0".to_owned());
    assert!(bypasses(&kernel), "the agent turned it on itself");
}

#[test]
fn without_a_stateful_firewall_only_translated_traffic_is_tracked() {
    let tracked = |plain_nat: Listener, kernel: &KernelState| {
        let inputs = with_state(director(), |state| {
            add(state, "snat", port(81), host(21), ForwardMethod::SourceNat);
            add(state, "plain", plain_nat, host(22), ForwardMethod::Nat);
        });
        let all = elements(&decide_with(&inputs, kernel), "source-nat/ipv4").unwrap();
        Vec::from_iter(all.split(' ').filter_map(|item| item.strip_prefix("tracked-"))).join(" ")
    };
    let mut kernel = KernelState::default();
    assert_eq!(tracked(port(82), &kernel), "", "the firewall is unknown");
    kernel.nftables.firewall = ConntrackUse::Unused;
    let ports = "ports=192.0.2.100,tcp,81 ports=192.0.2.21,tcp,80";
    assert_eq!(tracked(port(82), &kernel), ports);
    assert_eq!(
        tracked(port(21), &kernel),
        format!("{ports} vips=192.0.2.100,tcp vips=192.0.2.22,tcp")
    );
    assert_eq!(tracked(Listener::Mark(7), &kernel), "");
    kernel.settings.insert(CONNTRACK.to_owned(), "1".to_owned());
    assert_eq!(tracked(port(82), &kernel), "", "the operator wants conntrack");
}

#[test]
fn only_a_strict_rp_filter_is_loosened() {
    let sysctl = |interface| format!("net/ipv4/conf/{interface}/rp_filter");
    for (all, own, wanted) in [
        ("0", "0", None),
        ("1", "0", Some("2")),
        ("0", "1", Some("2")),
        ("2", "1", None),
        ("1", "2", None),
    ] {
        let kernel = KernelState {
            networks: [((host(21), 24), "eth0".to_owned())].into(),
            settings: [(sysctl("all"), all.to_owned()), (sysctl("eth0"), own.to_owned())].into(),
            ..KernelState::default()
        };
        assert_eq!(
            value(&decide_with(&real_server(), &kernel), &sysctl("eth0")),
            wanted,
            "all={all} eth0={own}"
        );
    }
}

#[test]
fn one_way_services_are_exempted_only_behind_a_firewall_that_drops_invalid() {
    let inputs = with_state(director(), |state| {
        add(state, "snat", port(81), host(21), ForwardMethod::SourceNat);
        add(state, "nat", port(82), host(21), ForwardMethod::Nat);
        add(state, "marked", Listener::Mark(7), host(21), ForwardMethod::Dr);
        add(
            state,
            "dns",
            Listener::Ports(Protocol::Udp, Ports::one(53)),
            host(21),
            ForwardMethod::Dr,
        );
    });
    assert_eq!(elements(&decide(&inputs), "one-way/ipv4"), None);
    let mut kernel = KernelState::default();
    kernel.nftables.firewall = ConntrackUse::DropsInvalid;
    assert_eq!(
        elements(&decide_with(&inputs, &kernel), "one-way/ipv4").as_deref(),
        Some("addresses=192.0.2.100 marks=7 ports=192.0.2.100,tcp,80 ports=192.0.2.100,tcp,82")
    );
}
