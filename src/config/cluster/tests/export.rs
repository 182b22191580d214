//! Export and parse are inverses.

use crate::cluster::{parse, to_toml};
use lvs_model::{
    Check, ConnectionSync, ForwardMethod, IpvsSettings, Listener, NodeName, OnQuorumLoss,
    PathFaults, Persistence, PoolQuorum, PortRange, Ports, Preference, Protocol, RealServer,
    Rebalance, Scheduler, SchedulerFlags, ServerName, Service, ServiceName, Thresholds, Tunnel,
    TunnelChecksum, VipGroup, VipName, Weight, WhenDown,
    ipvs::{IpvsValues, TIMEOUTS},
    state::RuleSet,
};
use proptest::{collection, option, prelude::*, sample::select};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use super::checks;

fn ip(high: u8, low: u16) -> IpAddr {
    let [third, fourth] = low.to_be_bytes();
    Ipv4Addr::new(10, high, third, fourth).into()
}

fn rules() -> impl Strategy<Value = RuleSet> {
    // Avoid `lo`, which is rejected.
    let vips = collection::btree_map(
        "[a-z0-9][a-z0-9._-]{0,12}",
        ("[a-km-z][a-z]{0,6}[0-9.@\\\\\"]{0,8}", 1usize..4, any::<bool>()),
        1..5,
    )
    .prop_map(|groups| {
        let mut next = 0u16;
        let group = |(name, (interface, count, release)): (String, (String, usize, bool))| {
            let name: VipName = name.parse().unwrap();
            let addresses: BTreeSet<IpAddr> = (0..count)
                .map(|_| {
                    next += 1;
                    ip(1, next)
                })
                .collect();
            // The second address gets its own interface. Generated names start in lower case, so
            // `X1` is distinct.
            let elsewhere = addresses
                .iter()
                .nth(1)
                .map(|address| (*address, "X1".to_owned()))
                .into_iter()
                .collect();
            let on_quorum_loss =
                if release { OnQuorumLoss::Release } else { OnQuorumLoss::Fallback };
            let directors: Vec<NodeName> =
                (0..count).map(|n| format!("d{n}").parse().unwrap()).collect();
            let preference = Preference {
                preempt_after: release.then(|| Duration::from_secs(30 * u64::from(next))),
                only: directors.iter().filter(|_| count > 2).cloned().collect(),
                prefer: directors,
            };
            (
                name.clone(),
                VipGroup {
                    elsewhere,
                    on_quorum_loss,
                    preference,
                    failover_wait: (count > 1)
                        .then(|| Duration::from_millis(if release { 0 } else { 1500 })),
                    ..VipGroup::new(name, interface, addresses)
                },
            )
        };
        groups.into_iter().map(group).collect::<BTreeMap<_, _>>()
    });
    let service = (
        ("[a-z][a-z0-9-]{0,20}", any::<prop::sample::Index>(), any::<bool>()),
        (
            select(Protocol::ALL.to_vec()),
            1_u16..4,
            option::of(1_u16..9),
            select(Scheduler::ALL.to_vec()),
            0_u8..8,
        ),
        (
            option::of(persistence()),
            any::<bool>(),
            option::of(checks::check()),
            collection::vec(checks::check(), 0..3),
        ),
        collection::vec(
            ("[a-z][a-z0-9]{0,8}", any::<u16>(), method(), 0_u32..9, 0_u32..9, any::<bool>()),
            0..5,
        ),
    );
    (vips, collection::vec(service, 0..6), ipvs()).prop_map(|(vips, services, ipvs)| {
        let mut all_services = BTreeMap::new();
        let uses = (1u16..).map(|number| number * 100);
        for (
            first,
            (
                (name, vip, one_address),
                (protocol, ports, gap, scheduler, flags),
                (persistence, one_packet, check, more),
                servers,
            ),
        ) in uses.zip(services)
        {
            let name: ServiceName = name.parse().unwrap();
            let group = vips.values().nth(vip.index(vips.len())).unwrap();
            let mut ranges = vec![PortRange { first, last: first + ports - 1 }];
            ranges.extend(
                gap.map(|gap| PortRange { first: first + ports + gap, last: first + ports + gap }),
            );
            let listener = Listener::Ports(protocol, Ports::new(ranges));
            let has_one = listener.count() == 1;
            // A process check needs an agent.
            let needs_agents =
                check.iter().chain(&more).any(|check| check.kind.process().is_some());
            let own_checks = |name: &ServerName| -> Vec<Check> {
                let connect = BTreeMap::from([(name.clone(), ip(9, 1))]);
                more.iter()
                    .map(|check| Check { connect: connect.clone(), ..check.clone() })
                    .collect()
            };
            let servers = (1u16..).zip(servers).map(
                |(number, (name, weight, forward, upper, lower, agentless))| {
                    let agentless = agentless && !needs_agents;
                    let name: ServerName = name.parse().unwrap();
                    let server = RealServer {
                        name: name.clone(),
                        // NAT servers get separate addresses, so that no VIP on `lo` breaks their
                        // return path.
                        address: ip(if forward.is_nat() { 3 } else { 2 }, number),
                        node: agentless.then(|| "r1".parse().unwrap()),
                        port: (forward.is_nat() && !has_one).then_some(number),
                        weight: Weight(weight),
                        forward,
                        thresholds: Thresholds { upper, lower: lower.min(upper) },
                        agentless,
                        checks: if number == 2 { own_checks(&name) } else { Vec::new() },
                        origin: Default::default(),
                        backup: number == 3,
                    };
                    (name, server)
                },
            );
            let service = Service {
                when_down: WhenDown {
                    slow_start: scheduler
                        .spreads_by_weight()
                        .then(|| Duration::from_secs(ports.into())),
                    quorum: one_address.then_some(PoolQuorum {
                        weight: ports.into(),
                        hysteresis: u32::from(ports) / 2,
                    }),
                    inhibit: scheduler.spreads_by_weight()
                        && persistence.is_none()
                        && protocol != Protocol::Udp,
                    path_faults: check.as_ref().map_or_else(PathFaults::default, |_| PathFaults {
                        grace: Duration::from_secs(u64::from(ports) - 1),
                        share: if one_address { 50 } else { 30 },
                    }),
                    ..WhenDown::default()
                },
                addresses: group.addresses.iter().copied().take(usize::from(one_address)).collect(),
                scheduler,
                scheduler_flags: SchedulerFlags::new(flags),
                persistence: persistence.map(|persistence| Persistence {
                    engine: persistence.engine.filter(|_| protocol == Protocol::Udp),
                    ..persistence
                }),
                one_packet: one_packet && protocol == Protocol::Udp,
                no_vip_probe: one_packet && one_address,
                drain_removed: one_address.then_some(Duration::from_secs(90)),
                further_checks: check.iter().flat_map(|_| more.clone()).collect(),
                check,
                servers: servers.collect(),
                ..Service::new(name.clone(), group.name.clone(), listener)
            };
            all_services.insert(name, service.into());
        }
        let rebalance =
            Rebalance { after: (all_services.len() > 3).then(|| Duration::from_secs(300)) };
        let remove_servers_after = (all_services.len() == 2).then(|| Duration::from_secs(7200));
        RuleSet {
            vips,
            services: all_services,
            ipvs,
            rebalance,
            remove_servers_after,
            ..RuleSet::default()
        }
    })
}

fn persistence() -> impl Strategy<Value = Persistence> {
    (1_u64..9_999, 1_u8..=32, 1_u8..=128, option::of(select(vec!["sip", "ip_vs_pe_dns"]))).prop_map(
        |(timeout, ipv4_prefix, ipv6_prefix, engine)| {
            let engine = engine.map(|engine| engine.parse().unwrap());
            Persistence { timeout: Duration::from_secs(timeout), ipv4_prefix, ipv6_prefix, engine }
        },
    )
}

fn ipvs() -> impl Strategy<Value = IpvsSettings> {
    let values = || {
        collection::btree_map(
            "[a-z_]{3,12}",
            select(vec!["0", "7", "3 50", "0-3,5"]).prop_map(str::to_owned),
            0..3,
        )
    };
    let timeouts = || {
        collection::btree_map(
            select(TIMEOUTS.to_vec()).prop_map(str::to_owned),
            (1_u32..9999).prop_map(|s| s.to_string()),
            0..3,
        )
    };
    let together = |(mut sysctls, timeouts): (IpvsValues, IpvsValues)| {
        sysctls.extend(timeouts);
        sysctls
    };
    let both = move || (values(), timeouts()).prop_map(together);
    let node =
        ("[a-z][a-z0-9.]{0,5}", both()).prop_map(|(name, values)| (name.parse().unwrap(), values));
    (both(), collection::vec(node, 0..2), option::of(sync())).prop_map(|(all, nodes, sync)| {
        let no_sync = sync.is_none() && all.len() % 2 == 1;
        IpvsSettings { all, nodes: nodes.into_iter().collect(), sync, no_sync }
    })
}

fn sync() -> impl Strategy<Value = ConnectionSync> {
    let groups = select(vec!["224.0.0.81", "239.1.2.3", "ff02::81"])
        .prop_map(|group| group.parse().unwrap());
    let interface = option::of(select(vec!["eth0", "eth1"]).prop_map(str::to_owned));
    (interface, groups, 1_u8..4, 8848_u16..8850, 1_u8..3, select(vec![1024, 1452, 1472, 65487]))
        .prop_map(|(interface, group, id, port, ttl, max_bytes)| ConnectionSync {
            interface,
            names_defaults: false,
            id,
            group,
            port,
            ttl,
            max_bytes,
        })
}

fn method() -> impl Strategy<Value = ForwardMethod> {
    select(vec![
        ForwardMethod::Dr,
        ForwardMethod::Nat,
        ForwardMethod::SourceNat,
        ForwardMethod::Tun(Tunnel::Ipip),
        ForwardMethod::Tun(Tunnel::Gre(TunnelChecksum::Full)),
        ForwardMethod::Tun(Tunnel::Gue { port: 6080, checksum: TunnelChecksum::None }),
        ForwardMethod::Tun(Tunnel::Gue { port: 7000, checksum: TunnelChecksum::Remote }),
    ])
}

proptest! {
    #![proptest_config(crate::test_effort::cases(64))]

    #[test]
    fn export_round_trips(rules in rules()) {
        let text = to_toml(&rules);
        let read = parse("export", &text);
        prop_assert_eq!(read.as_ref(), Ok(&rules), "from:\n{}", text);
    }
}

#[test]
fn export_of_a_simple_service() {
    let text = r#"
vip = [{ name = "web", interface = "eth0", addresses = ["10.0.0.100"] }]
service = [{ name = "http", vip = "web", port = 80, check = { type = "http", status = ["200"], timeout = "250ms", fall = 3 }, server = [
  { name = "r2", address = "10.0.0.22", port = 80, weight = 3, agentless = true },
  { name = "r1", address = "10.0.0.21", port = 80 },
] }]
"#;
    insta::assert_snapshot!(to_toml(&parse("c.toml", text).unwrap()));
}

#[test]
fn empty_rule_set_exports_as_empty_text() {
    assert_eq!(to_toml(&RuleSet::default()), "");
}

#[test]
fn export_of_all_service_options() {
    let text = r#"
vip = [{ name = "web", interface = "eth0", addresses = ["10.0.0.100-10.0.0.102"] }]
service = [
  { name = "calls", vip = "web", protocol = "udp", port = 5060, one_packet = true, scheduler = "sh", scheduler_flags = ["flag-2", "sh-fallback"],
    persistence = { timeout = "6m", ipv4_prefix = 24, engine = "sip" }, server = [{ name = "r1", address = "10.0.0.21" }] },
  { name = "marked", vip = "web", mark = 8, scheduler = "ip_vs_maglev2", forward = "tun", tunnel = "gue", server = [
    { name = "r1", address = "10.0.0.21", upper_threshold = 100, lower_threshold = 50 },
    { name = "r2", address = "10.0.0.22", tunnel = "ipip" },
    { name = "r3", address = "10.0.0.23" } ] },
  { name = "web", vip = "web", addresses = ["10.0.0.101"], port = [443, 80, "8000-8010", 8011], forward = "nat", server = [
    { name = "r1", address = "10.0.1.21", port = 8080 }, { name = "r2", address = "10.0.0.22", forward = "dr" },
    { name = "r3", address = "10.0.1.23", port = 8080 } ] },
  { name = "all", vip = "web", addresses = ["10.0.0.102"], port = "all", persistence = {} },
]
"#;
    insta::assert_snapshot!(to_toml(&parse("c.toml", text).unwrap()));
}
