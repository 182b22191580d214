//! Warns about valid settings that do not do what they seem to.

use lvs_model::{
    Check, CheckKind, Listener, Protocol, Scheduler, Service,
    state::{MAX_EXAMINED, RuleSet, Warning},
};
use std::{collections::BTreeSet, net::IpAddr};

/// The pitfalls of all services, a limited number of each kind.
pub fn pitfalls(rules: &RuleSet) -> Vec<Warning> {
    let vips: BTreeSet<IpAddr> = rules
        .vips
        .values()
        .filter(|group| !group.is_external())
        .flat_map(|group| group.addresses.iter().copied())
        .collect();
    let each = |find: &dyn Fn(&Service) -> Option<Warning>| -> Vec<Warning> {
        rules.services.values().filter_map(|service| find(service)).take(MAX_EXAMINED).collect()
    };
    [each(&|service| check_of_vip(service, &vips)), each(&threshold), each(&slow_start)].concat()
}

/// A probe of a VIP goes to whichever server the scheduler picks, or to the checker itself.
fn check_of_vip(service: &Service, vips: &BTreeSet<IpAddr>) -> Option<Warning> {
    let named_vip = |check: &Check| match &check.kind {
        CheckKind::Script { args, .. } => {
            args.iter().flat_map(|arg| addresses_in(arg)).find(|named| vips.contains(named))
        }
        _ => None,
    };
    let connected_vip = |check: &Check| {
        // With a mark or an interface, the operator's own routing may lead to one server.
        let is_routed = check.source.mark.is_some() || check.source.interface.is_some();
        check.connect.values().copied().find(|address| !is_routed && vips.contains(address))
    };
    let address =
        service.all_checks().find_map(|of| connected_vip(of).or_else(|| named_vip(of)))?;
    Some(Warning::CheckOfVip { service: service.name.clone(), address })
}

/// The IP addresses in an argument such as `-H192.0.2.1` or `http://[2001:db8::1]:80/`.
fn addresses_in(arg: &str) -> impl Iterator<Item = IpAddr> {
    let ipv4 = arg.split(|c: char| !c.is_ascii_digit() && c != '.');
    let ipv6 = arg.split(|c: char| !c.is_ascii_hexdigit() && c != ':');
    ipv4.chain(ipv6).filter_map(|word| word.parse().ok())
}

fn threshold(service: &Service) -> Option<Warning> {
    let upper = service.servers.values().map(|server| server.thresholds.upper);
    let template = service.selection().map(|selection| selection.template.thresholds.upper);
    let threshold = upper.chain(template).filter(|upper| *upper > 0).min()?;
    // Such datagrams leave no entry.
    (!service.one_packet).then(|| Warning::ThresholdCountsClosed {
        service: service.name.clone(),
        threshold,
        is_udp: matches!(service.listener, Listener::Ports(Protocol::Udp, _)),
    })
}

/// Every other scheduler that `slow_start` allows prefers the server with the fewest connections.
fn slow_start(service: &Service) -> Option<Warning> {
    let floods = service.when_down.slow_start.is_some() && service.scheduler != Scheduler::Wrr;
    floods.then(|| Warning::SlowStartFloods {
        service: service.name.clone(),
        scheduler: service.scheduler.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::parse;

    /// The warnings about a service with these keys, and one server with `server_keys`.
    fn found(keys: &str, server_keys: &str) -> Vec<String> {
        let text = format!(
            "[[vip]]\nname = 'web'\ninterface = 'eth0'\naddresses = ['192.0.2.100']\n\
             [[service]]\nname = 'http'\nvip = 'web'\nport = 80\n{keys}\n\
             [[service.server]]\nname = 'r1'\naddress = '192.0.2.21'\n{server_keys}"
        );
        pitfalls(&parse("c.toml", &text).unwrap()).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn check_of_the_vip_draws_a_warning() {
        let tests_balancer = |keys, server_keys| match &found(keys, server_keys)[..] {
            [] => false,
            [one] => one.contains("192.0.2.100"),
            several => panic!("{several:?}"),
        };
        let script =
            "check = { type = 'script', script = 'page', args = ['http://192.0.2.100:80/'] }";
        assert!(tests_balancer(script, ""));
        assert!(tests_balancer("", "check = { type = 'tcp', connect_address = '192.0.2.100' }"));
        let routed = "check = { type = 'tcp', connect_address = '192.0.2.100', mark = 7 }";
        assert!(!tests_balancer("", routed));
        assert!(!tests_balancer("check = { type = 'http', host = '192.0.2.100' }", ""));
    }

    #[test]
    fn counts_of_closed_connections_draw_warnings() {
        assert!(found("", "upper_threshold = 60")[0].contains("closed"));
        assert!(found("slow_start = '30s'", "")[0].contains("scheduler = \"wrr\""));
        assert_eq!(found("slow_start = '30s'\nscheduler = 'wrr'", ""), [""; 0]);
    }
}
