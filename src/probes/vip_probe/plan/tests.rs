//! The probe that each kind of service gets.

use super::*;
use crate::vip_probe::fixture::healthy;
use lvs_model::{
    Floor, Persistence, PortRange, Ports, Weight,
    state::{
        Verdict,
        fixture::{self, check, host, http, name, script, server_of, service},
    },
};

/// The probes of `http` after an edit: `PORT check|connect[ guess]` for each.
fn planned(mode: ProbeMode, edit: impl FnOnce(&mut ClusterState)) -> Result<Vec<String>, Unprobed> {
    let (mut state, view) = healthy();
    service(&mut state.rules).check = Some(check(http("/")));
    edit(&mut state);
    let describe = |endpoint: &Endpoint| {
        let method = if endpoint.check().is_some() { "check" } else { "connect" };
        format!(
            "{} {method}{}",
            endpoint.address.port(),
            if endpoint.is_guess { " guess" } else { "" }
        )
    };
    Ok(endpoints(&state, &view, &state.rules.services[&name("http")], mode)?
        .iter()
        .map(describe)
        .collect())
}

fn with(edit: impl FnOnce(&mut Service)) -> Result<Vec<String>, Unprobed> {
    planned(ProbeMode::Continuous, |state| edit(service(&mut state.rules)))
}

fn http_at(port: u16) -> Option<Check> {
    Some(Check { port: Some(port), ..check(http("/")) })
}

#[test]
fn own_check_runs_where_the_vip_serves_its_port() {
    assert_eq!(with(|_| ()).unwrap(), ["80 check"]);
    let translated = with(|service| {
        service.check = http_at(8080);
        service.servers.values_mut().for_each(|server| server.port = Some(8080));
    });
    assert_eq!(translated.unwrap(), ["80 check"]);
    let second = with(|service| {
        (service.check, service.further_checks) = (http_at(9000), vec![check(http("/"))])
    });
    assert_eq!(second.unwrap(), ["80 check"]);
}

#[test]
fn other_checks_fall_back_to_connecting() {
    let elsewhere = Check { connect: [(name("r1"), host(51))].into(), ..check(http("/")) };
    for other in [
        None,
        http_at(9000),
        Some(check(script("up"))),
        Some(check(CheckKind::Ping)),
        Some(elsewhere),
    ] {
        assert_eq!(with(|service| service.check = other).unwrap(), ["80 connect"]);
    }
    let own = planned(ProbeMode::Continuous, |state| {
        server_of(&mut state.rules, "r1").checks = vec![check(http("/r1"))]
    });
    assert_eq!(own.unwrap(), ["80 connect"]);
}

#[test]
fn single_ports_are_probed_and_ranges_are_not() {
    let ranges =
        [(80, 80), (443, 443), (20000, 20099)].map(|(first, last)| PortRange { first, last });
    let planned = with(|service| {
        service.listener = Listener::Ports(Protocol::Tcp, Ports::new(ranges.into()))
    });
    assert_eq!(planned.unwrap(), ["80 check", "443 connect guess"]);
}

#[test]
fn mark_uses_the_port_of_its_check() {
    let checked = planned(ProbeMode::OnDemand, |state| {
        service(&mut state.rules).listener = Listener::Mark(1);
        service(&mut state.rules).check = http_at(81);
    });
    assert_eq!(checked.unwrap(), ["81 check guess"]);
    let unchecked = |state: &mut ClusterState| {
        let service = service(&mut state.rules);
        service.listener = Listener::Mark(1);
        service.check = None;
    };
    assert_eq!(planned(ProbeMode::Continuous, unchecked), Err(Unprobed::Flows));
    assert_eq!(
        planned(ProbeMode::OnDemand, unchecked).unwrap(),
        ["80 connect guess", "443 connect guess"]
    );
}

#[test]
fn udp_needs_one_packet_and_a_udp_check() {
    for (one_packet, expected) in [(false, Unprobed::Flows), (true, Unprobed::NoUdpCheck)] {
        let planned = with(|service| {
            service.listener = Listener::Ports(Protocol::Udp, Ports::one(80));
            service.one_packet = one_packet;
        });
        assert_eq!(planned, Err(expected));
    }
}

#[test]
fn half_open_probes_run_only_on_demand() {
    let database = |state: &mut ClusterState| {
        service(&mut state.rules).listener = Listener::Ports(Protocol::Tcp, Ports::one(3306));
        service(&mut state.rules).check = http_at(9200);
    };
    assert_eq!(planned(ProbeMode::Continuous, database), Err(Unprobed::HalfOpen));
    assert_eq!(planned(ProbeMode::OnDemand, database).unwrap(), ["3306 connect"]);
}

#[test]
fn probes_that_would_distort_the_pool_run_only_on_demand() {
    let limited =
        |state: &mut ClusterState| server_of(&mut state.rules, "r1").thresholds.upper = 10;
    assert_eq!(planned(ProbeMode::Continuous, limited), Err(Unprobed::Thresholds));
    assert!(planned(ProbeMode::OnDemand, limited).is_ok());
    let persistent = |state: &mut ClusterState| {
        service(&mut state.rules).persistence = Some(Persistence {
            timeout: Duration::from_secs(60),
            ipv4_prefix: 32,
            ipv6_prefix: 128,
            engine: None,
        });
    };
    assert_eq!(planned(ProbeMode::Continuous, persistent), Err(Unprobed::Persistent));
}

#[test]
fn unhealthy_pools_are_not_probed() {
    assert_eq!(
        with(|service| service.servers.values_mut().for_each(|server| server.weight = Weight(0))),
        Err(Unprobed::NoServer)
    );
    let kept_in = planned(ProbeMode::Continuous, |state| {
        service(&mut state.rules).when_down.floor = Some(Floor::Servers(2));
        state.verdicts.get_mut(&fixture::target("http", "r1")).unwrap().0 = Verdict::Down;
    });
    assert_eq!(kept_in, Err(Unprobed::Degraded));
    assert_eq!(with(|service| service.no_vip_probe = true), Err(Unprobed::Disabled));
}
