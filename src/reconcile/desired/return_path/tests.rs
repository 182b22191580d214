//! The return path that a NAT server plans, and the steps that install it.

use super::*;
use crate::{
    ReconcileInputs, ServiceCache, SlowStart,
    claims::Claims,
    fixture::{cluster, host, name, real_server, vip, vip_name},
    plan,
};
use lvs_base::clock::BootInstant;
use lvs_kernel::{KernelStep, RouteStep};
use lvs_model::{ForwardMethod, Lan, Listener, Mac, Ports, ServiceName, VipGroup};
use std::assert_matches;

fn tcp(port: u16) -> Listener {
    Listener::Ports(Protocol::Tcp, Ports::one(port))
}

/// r1 with one NAT service in each of several groups, at .100, .101 and so on. d1 holds the first
/// group and d2 the others.
fn server(listeners: &[Listener]) -> ReconcileInputs {
    let mut state = cluster();
    let mut template =
        (*state.rules.services.remove(&name::<ServiceName>("http")).unwrap()).clone();
    template.servers.values_mut().for_each(|server| server.forward = ForwardMethod::Nat);
    let first = state.rules.vips[&vip_name()].clone();
    let mut groups = Vec::new();
    for (number, listener) in (100..).zip(listeners) {
        let group = if number == 100 { vip_name() } else { name(&format!("g{number}")) };
        state.rules.vips.insert(
            group.clone(),
            VipGroup { name: group.clone(), addresses: [host(number)].into(), ..first.clone() },
        );
        let mut service = template.clone();
        service.name = name(&format!("s{number}"));
        service.vip = group.clone();
        service.listener = listener.clone();
        state.rules.services.insert(service.name.clone(), service.into());
        groups.push(group);
    }
    let link = |number, holds: &[VipName]| DirectorLink {
        lans: vec![Lan {
            mac: Mac([2, 0, 0, 0, 0, number]),
            networks: IpPrefix::new(host(0), 24).into_iter().collect(),
        }],
        addresses: [host(number)].into(),
        holds: holds.iter().cloned().collect(),
        is_in_service: true,
    };
    let directors =
        [(name("d1"), link(11, &groups[..1])), (name("d2"), link(12, &groups[1..]))].into();
    ReconcileInputs { state: Arc::new(state), directors, ..real_server() }
}

fn kernel() -> KernelState {
    KernelState { networks: [((host(21), 24), "eth0".to_owned())].into(), ..KernelState::default() }
}

fn decide(inputs: &ReconcileInputs, kernel: &KernelState) -> Desired {
    ServiceCache::default().desired(inputs, kernel, &SlowStart::default(), BootInstant::default())
}

fn installed(desired: &Desired) -> KernelState {
    let mut kernel = KernelState { reply_routes: desired.reply_routes.clone(), ..kernel() };
    kernel.return_path.filters.clone_from(&desired.reply_filters);
    kernel
}

fn filter(desired: &Desired) -> &ReplyFilter {
    &desired.reply_filters[&Family::V4]
}

fn gateway(desired: &Desired, mark: Option<ReplyMark>) -> IpAddr {
    desired
        .reply_routes
        .iter()
        .find(|route| route.selector == Selector::Mark(mark.unwrap()))
        .unwrap()
        .gateway
}

fn next_hops(desired: &Desired) -> Vec<IpAddr> {
    filter(desired).directors.values().map(|director| gateway(desired, director.mark)).collect()
}

fn link<'a>(inputs: &'a mut ReconcileInputs, director: &str) -> &'a mut DirectorLink {
    inputs.directors.get_mut(&name::<NodeName>(director)).unwrap()
}

#[test]
fn separate_ports_follow_their_vips_untracked() {
    let desired = decide(&server(&[tcp(80), tcp(81)]), &kernel());
    let services = filter(&desired)
        .services
        .iter()
        .map(|one| (gateway(&desired, one.default), one.is_tracked));
    assert_eq!(services.collect::<Vec<_>>(), [(vip(), false), (host(101), false)]);
    assert!(filter(&desired).directors.values().all(|director| director.mark.is_none()));
    assert_eq!(filter(&desired).other_senders, OtherSenders::Direct);
}

#[test]
fn shared_port_follows_the_director_then_its_vip() {
    let mut inputs = server(&[tcp(80), tcp(80)]);
    let before = decide(&inputs, &kernel());
    assert!(filter(&before).services[0].is_tracked);
    assert_eq!(next_hops(&before), [host(11), host(12)]);
    link(&mut inputs, "d2").is_in_service = false;
    assert_eq!(next_hops(&decide(&inputs, &installed(&before))), [host(11), host(101)]);
    // Gossip reports the takeover before it reports the old holder as unreachable.
    link(&mut inputs, "d2").is_in_service = true;
    link(&mut inputs, "d1").holds.insert(name("g101"));
    assert_eq!(next_hops(&decide(&inputs, &installed(&before))), [vip(), host(101)]);
}

#[test]
fn restart_without_gossip_changes_nothing() {
    let inputs = server(&[tcp(80), tcp(80)]);
    let kernel = installed(&decide(&inputs, &kernel()));
    let restarted = decide(&ReconcileInputs { directors: [].into(), ..inputs }, &kernel);
    assert_eq!(plan(&restarted, &kernel, &Claims::default()), []);
}

#[test]
fn unknown_director_keeps_other_senders_on_the_vip() {
    let mut inputs = server(&[tcp(80)]);
    inputs.directors.remove(&name::<NodeName>("d2"));
    assert_eq!(
        filter(&decide(&inputs, &kernel())).other_senders,
        OtherSenders::DirectFrom([].into())
    );
}

#[test]
fn second_group_keeps_the_default() {
    let alone = decide(&server(&[tcp(81), tcp(80)]), &kernel());
    let shared = decide(&server(&[tcp(80), tcp(80)]), &installed(&alone));
    assert_eq!(gateway(&shared, filter(&shared).services[0].default), host(101));
}

#[test]
fn groups_beyond_the_marks_are_tracked() {
    let desired = decide(&server(&(1..=70).map(tcp).collect::<Vec<_>>()), &kernel());
    let unmarked: Vec<_> =
        filter(&desired).services.iter().filter(|service| service.default.is_none()).collect();
    assert!(unmarked.len() == 9 && unmarked.iter().all(|service| service.is_tracked));
    assert_eq!(next_hops(&desired), [host(11), host(12)]);
}

#[test]
fn all_ports_exclude_the_hosts_own() {
    let desired = decide(&server(&[Listener::Mark(0x4c00_1001), tcp(80)]), &kernel());
    let of_tcp = filter(&desired)
        .services
        .iter()
        .filter(|service| service.endpoint.protocol == Protocol::Tcp);
    let listed: Vec<String> = of_tcp
        .map(|service| format!("{} {}", service.endpoint.ports, service.is_tracked))
        .collect();
    assert_eq!(
        listed,
        ["1-21 false", "23-7419 true", "80 true", "7422-32767 false", "61000-65534 false"]
    );
    assert!(
        desired
            .reply_routes
            .iter()
            .all(|route| route.selector != Selector::Mark(ReplyMark(0x4c00_1001)))
    );
}

#[test]
fn upgrade_removes_port_rules_last() {
    let inputs = server(&[Listener::Ports(Protocol::Sctp, Ports::one(9000))]);
    let mut old = kernel();
    old.return_path.limit = Some(FilterLimit::NoNftables(String::new()));
    let fallback = decide(&inputs, &old);
    let rules: Vec<String> = fallback.reply_routes.iter().map(ToString::to_string).collect();
    assert_eq!(
        rules,
        [Family::V4.unspecified(), host(21)]
            .map(|from| format!("responses from sctp {from} port 9000 to {}", vip()))
    );

    let old = installed(&fallback);
    let desired = decide(&inputs, &old);
    assert!(
        desired.serves[&vip_name()].as_ref().unwrap().are_met(&old),
        "the server stays in meanwhile"
    );
    let steps = plan(&desired, &old, &Claims::default());
    let [.., KernelStep::Route(RouteStep::Add(_)), set, first, second] = &steps[..] else {
        panic!("{steps:?}")
    };
    assert_matches!(set, KernelStep::Route(RouteStep::SetFilter(..)));
    assert!(first.depends_on(set) && second.depends_on(set), "{steps:?}");
}

#[test]
fn conntrack_rules_only_where_it_runs() {
    let inputs = server(&[tcp(80)]);
    let mut kernel = kernel();
    assert!(!filter(&decide(&inputs, &kernel)).follows_dnat);
    kernel.return_path.tracks_connections = true;
    assert!(filter(&decide(&inputs, &kernel)).follows_dnat);
    kernel.return_path.limit = Some(FilterLimit::NoConntrack(String::new()));
    assert!(!filter(&decide(&inputs, &kernel)).follows_dnat);
}

#[test]
fn upgrade_keeps_each_marks_number_and_gateway() {
    let inputs = server(&[tcp(80), tcp(80)]);
    let alone = decide(&server(&[tcp(81), tcp(80)]), &kernel());
    let current = decide(&inputs, &installed(&alone));
    let shorten = |mark: &mut ReplyMark| mark.0 &= 0x103f;
    let mut recorded = filter(&current).clone();
    recorded.services.iter_mut().filter_map(|service| service.default.as_mut()).for_each(shorten);
    recorded.directors.values_mut().filter_map(|director| director.mark.as_mut()).for_each(shorten);
    let mut old = kernel();
    for mut route in current.reply_routes.iter().copied() {
        if let Selector::Mark(mark) = &mut route.selector {
            shorten(mark);
            assert_eq!(mark.mask(), 0x103f);
        }
        old.reply_routes.insert(route);
    }
    old.return_path.filters.insert(Family::V4, Arc::default());
    old.return_path.recorded.insert(Family::V4, recorded.into());
    let upgraded = decide(&ReconcileInputs { directors: [].into(), ..inputs }, &old);
    assert_eq!(filter(&upgraded), filter(&current));
    assert_eq!(upgraded.reply_routes, current.reply_routes);
}
