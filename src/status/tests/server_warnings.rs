//! Tests of expiring server certificates and missing NAT return paths.

use super::*;
use lvs_model::{
    CheckKind, ForwardMethod,
    verdict::{Cause, CertificateExpiry},
};
use std::time::Duration;

#[test]
fn expiring_server_certificate_is_a_problem() {
    let mut world = World::healthy();
    let mut check =
        lvs_model::check::http::HttpCheck::from(lvs_model::check::http::HttpRequest::get("/"));
    check.tls = Some(lvs_model::check::tls::TlsCheck {
        expiry: Some(Duration::from_secs(86_400)),
        ..Default::default()
    });
    service(&mut world.state.rules).check.as_mut().unwrap().kind = CheckKind::Http(check);
    world.reports("d1", HealthState::Up, 0);
    assert_eq!(world.problems(), [""; 0]);
    let report_expiry = |world: &mut World, observer: &str, days| {
        world.reports(observer, HealthState::Up, 0);
        let observation = world.node(observer).observations.get_mut(&target("http", "r1")).unwrap();
        observation.reason = Cause::Certificate(CertificateExpiry::InDays(days)).into();
    };
    report_expiry(&mut world, "r2", 1);
    assert_eq!(world.problems(), [""; 0], "a director's result overrides a real server's");
    report_expiry(&mut world, "d1", 12);
    report_expiry(&mut world, "d2", 12);
    assert_eq!(
        world.problems(),
        ["service http: the certificate of r1 expires in 12 days: renew it"]
    );
    service(&mut world.state.rules).check.as_mut().unwrap().port = Some(8443);
    assert_eq!(world.problems(), [""; 0], "the result was for another port");
}

#[test]
fn expired_certificate_of_the_service_s_port_needs_no_expiry_key() {
    for (port, expected) in [(None, 1), (Some(8443), 0)] {
        let mut world = World::healthy();
        let request = lvs_model::check::http::HttpRequest::get("/");
        let http =
            lvs_model::check::http::HttpCheck { tls: Some(Default::default()), ..request.into() };
        let check = service(&mut world.state.rules).check.as_mut().unwrap();
        check.kind = CheckKind::Http(http);
        check.port = port;
        world.reports("d1", HealthState::Up, 0);
        let observation = world.node("d1").observations.get_mut(&target("http", "r1")).unwrap();
        observation.reason = Cause::Certificate(CertificateExpiry::Invalid).into();
        assert_eq!(world.problems().len(), expected);
    }
}

#[test]
fn missing_return_path_counts_only_on_the_holder() {
    let mut world = World::healthy();
    server_of(&mut world.state.rules, "r1").forward = ForwardMethod::Nat;
    world.reports("d1", HealthState::Up, 0);
    assert_eq!(world.problems(), [""; 0]);
    world.node("d1").observations.get_mut(&target("http", "r1")).unwrap().reason =
        Cause::NoReturnPath.into();
    let problems = world.problems();
    let begins = "service http fails for clients on other networks: responses from r1 do not \
        return through the director (probed from 198.18.0.1): ";
    assert!(problems.len() == 1 && problems[0].starts_with(begins), "{problems:?}");
    world.node("d1").holding.clear();
    world.holds("d2", 2, 5_000);
    assert_eq!(world.problems(), [""; 0], "d2 has not probed yet");
}

#[test]
fn check_that_no_node_can_run_is_a_problem() {
    let mut world = World::healthy();
    world.reports("d1", HealthState::Unable, 0);
    world.reports("d2", HealthState::Up, 0);
    assert_eq!(world.problems(), [""; 0]);
    world.reports("d2", HealthState::Unable, 0);
    let problems = world.problems();
    let expected = "service http: a failure of r1 would go unnoticed: no node can run the check";
    assert!(matches!(&problems[..], [line] if line.starts_with(expected)), "{problems:?}");
}

#[test]
fn udp_check_without_a_reply_is_noted_for_agentless_servers() {
    use lvs_model::check::steps::{Step, StepsCheck, Transport};
    let mut world = World::healthy();
    let udp = StepsCheck { transport: Transport::Udp, tls: None, steps: vec![Step::Send(vec![1])] };
    service(&mut world.state.rules).check = Some(fixture::check(CheckKind::Steps(udp)));
    for is_agentless in [false, true] {
        server_of(&mut world.state.rules, "r1").agentless = is_agentless;
        let is_noted =
            world.status().conditions.iter().any(|of| of.code == "check_passes_in_silence");
        assert_eq!(is_noted, is_agentless);
    }
}
