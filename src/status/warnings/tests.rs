//! Tests of configuration warnings and their wording.

use super::*;
use lvs_cluster::gossip::{KeyInventory, NodeInfo};
use lvs_model::{
    ConnectionSync, Holding, Lan, Mac, NodeNetwork, Roles, Scheduler, Tunnel, TunnelChecksum,
    state::fixture::{cluster, host, joined, name, server_of, service, web},
};

/// d1 and d2 with eth0, plus r1 and r2. All are reachable, and d1 holds `front`.
fn healthy() -> (ClusterState, ClusterView) {
    let state = cluster();
    let node = |name: &NodeName| {
        let network = NodeNetwork {
            interfaces: ["eth0".to_owned(), "lo".to_owned()].into(),
            ..NodeNetwork::default()
        };
        (name.clone(), NodeView { live: true, network: Some(network), ..NodeView::default() })
    };
    let mut view = ClusterView { nodes: state.nodes.keys().map(node).collect() };
    let held = Holding::Held { epoch: 1, since_unix_ms: 1 };
    view.nodes.get_mut(&name("d1")).unwrap().holding.insert(name("front"), held);
    (state, view)
}

fn network<'a>(view: &'a mut ClusterView, node: &str) -> &'a mut NodeNetwork {
    view.nodes.get_mut(&name(node)).unwrap().network.as_mut().unwrap()
}

fn on(interface: &str) -> RuleSet {
    let mut rules = web();
    rules.vips.get_mut(&name("front")).unwrap().interface = interface.to_owned();
    rules
}

fn messages(rules: &RuleSet, state: &ClusterState, view: &ClusterView) -> Vec<String> {
    warnings(rules, state, view).iter().map(ToString::to_string).collect()
}

#[test]
fn matching_configuration_has_no_warnings() {
    let (state, view) = healthy();
    assert_eq!(messages(&web(), &state, &view), [""; 0]);
}

#[test]
fn unknown_directors_in_prefer_or_only_warn() {
    let (state, view) = healthy();
    let mut rules = web();
    let group = rules.vips.get_mut(&name("front")).unwrap();
    group.preference.prefer = vec![name("d2"), name("r1"), name("d9")];
    let todo = "; correct `prefer` or `only`, or join it as a director";
    assert_eq!(
        messages(&rules, &state, &view),
        [format!("vip front: the cluster has no director d9, r1{todo}")]
    );
    let group = rules.vips.get_mut(&name("front")).unwrap();
    group.preference.prefer = vec![];
    group.preference.only = [name("d9")].into();
    let unheld = "and no other director may hold it";
    assert_eq!(
        messages(&rules, &state, &view),
        [format!("vip front: the cluster has no director d9, {unheld}{todo}")]
    );
}

#[test]
fn director_without_sync_interface_warns() {
    let (state, mut view) = healthy();
    let mut rules = web();
    rules.ipvs.sync = Some(ConnectionSync::default().with_keys());
    assert_eq!(messages(&rules, &state, &view), [""; 0]);
    for node in ["d2", "r1"] {
        network(&mut view, node).off_network = true;
    }
    let found = messages(&rules, &state, &view);
    assert!(
        found.len() == 1 && found[0].starts_with("[ipvs.sync] has no effect on d2: "),
        "{found:?}"
    );
    rules.ipvs.sync =
        Some(ConnectionSync { interface: Some("eth0".to_owned()), ..ConnectionSync::default() });
    assert_eq!(messages(&rules, &state, &view), [""; 0]);
}

#[test]
fn server_without_member_warns_unless_agentless() {
    let (state, view) = healthy();
    let mut rules = web();
    server_of(&mut rules, "r2").address = host(99);
    let found = messages(&rules, &state, &view);
    assert_eq!(found.len(), 1);
    assert!(
        found[0].starts_with("server http/r2: no cluster member has the address 192.0.2.99, so"),
        "{found:?}"
    );
    server_of(&mut rules, "r2").agentless = true;
    assert_eq!(messages(&rules, &state, &view), [""; 0]);
}

#[test]
fn server_on_node_without_the_role_warns() {
    let (mut state, view) = healthy();
    state.apply(&joined("w1", 23, Role::Witness)).unwrap();
    let mut rules = web();
    server_of(&mut rules, "r2").address = host(23);
    let found = messages(&rules, &state, &view);
    assert!(found[0].contains("w1 is not a real server (witness)"), "{found:?}");
    assert!(
        found[0].ends_with("`lvs-agent node set-roles w1 --roles witness,real-server`"),
        "{found:?}"
    );
}

#[test]
fn interface_missing_on_all_directors_warns() {
    let (state, mut view) = healthy();
    network(&mut view, "d2").interfaces.insert("eth1".to_owned());
    assert_eq!(
        messages(&on("eth9"), &state, &view),
        ["vip front: no reachable director has its interface: d1 has no eth9, only eth0; d2 \
             has no eth9, only eth0, eth1; d1 will release it, leaving no active director; \
             correct `interface`, or create that interface"]
    );
    view.nodes.get_mut(&name("d1")).unwrap().live = false;
    let found = messages(&on("eth9"), &state, &view);
    assert!(found[0].contains("unknown for d1; no director can hold it;"), "{found:?}");
}

#[test]
fn unknown_director_state_causes_no_warning() {
    let (state, mut view) = healthy();
    network(&mut view, "d1").more = true;
    let found = warnings(&on("eth9"), &state, &view);
    assert!(
        matches!(&found[..], [Warning::SomeDirectorsLackInterface { directors, .. }] if directors.len() == 1),
        "{found:?}"
    );
    for node in ["d1", "d2"] {
        view.nodes.get_mut(&name(node)).unwrap().network = None;
    }
    assert_eq!(warnings(&on("eth9"), &state, &view), []);
}

#[test]
fn interface_missing_on_one_director_warns() {
    let (state, mut view) = healthy();
    network(&mut view, "d1").interfaces.insert("eth1".to_owned());
    let found = messages(&on("eth1"), &state, &view);
    assert!(
        found[0].starts_with("vip front: d2 has no eth1, only eth0; it cannot fail over there;"),
        "{found:?}"
    );
    network(&mut view, "d1").interfaces.remove("eth1");
    network(&mut view, "d2").interfaces.insert("eth1".to_owned());
    let found = messages(&on("eth1"), &state, &view);
    assert!(
        found[0].contains("d1 has no eth1, only eth0; d1 is active and will release it;"),
        "{found:?}"
    );
}

#[test]
fn interface_mapping_overrides_the_cluster_file() {
    let (state, mut view) = healthy();
    for node in ["d1", "d2"] {
        network(&mut view, node).vips_on = Some("eth0".to_owned());
    }
    assert_eq!(messages(&on("eth9"), &state, &view), [""; 0]);
    network(&mut view, "d2").called = [("eth0".to_owned(), "ens3".to_owned())].into();
    let found = messages(&on("eth0"), &state, &view);
    assert!(found[0].contains("d2 has no ens3 (set in its agent.toml), only eth0;"), "{found:?}");
}

#[test]
fn vip_equal_to_a_host_address_warns() {
    let (state, mut view) = healthy();
    let mut rules = web();
    rules.vips.get_mut(&name("front")).unwrap().addresses = [host(21), host(77)].into();
    let hosts = |view: &ClusterView| -> Vec<String> {
        let node = |warning| match warning {
            Warning::VipIsAHostsAddress { address, node, .. } => format!("{address} {node}"),
            other => panic!("{other:?}"),
        };
        warnings(&rules, &state, view).into_iter().map(node).collect()
    };
    assert_eq!(hosts(&view), ["192.0.2.21 r1"]);
    network(&mut view, "r2").addresses.insert(host(77));
    assert_eq!(hosts(&view), ["192.0.2.21 r1", "192.0.2.77 r2"]);
    for node in ["r1", "r2"] {
        view.nodes.get_mut(&name(node)).unwrap().live = false;
    }
    assert_eq!(hosts(&view), ["192.0.2.21 r1"], "an offline member may return");
}

#[test]
fn adopted_vip_is_no_host_address() {
    let (state, mut view) = healthy();
    let group = &state.rules.vips[&name("front")];
    network(&mut view, "d1").addresses.extend(&group.addresses);
    assert_eq!(messages(&web(), &state, &view), [""; 0]);
    network(&mut view, "d2").addresses.extend(&group.addresses);
    assert_eq!(messages(&web(), &state, &view).len(), group.addresses.len());
}

#[test]
fn long_lists_are_cut() {
    let mut state = ClusterState::default();
    let mut view = ClusterView::default();
    for number in 1..=20 {
        let node = format!("d{number:02}");
        state.apply(&joined(&node, number, Role::Director)).unwrap();
        let network = Some(NodeNetwork {
            interfaces: (0..20).map(|n| format!("eth{n:02}")).collect(),
            ..NodeNetwork::default()
        });
        view.nodes.insert(name(&node), NodeView { live: true, network, ..NodeView::default() });
    }
    let found = messages(&RuleSet { services: Default::default(), ..on("eth9") }, &state, &view);
    assert!(found[0].contains("eth07 and 12 more; and 12 more; no director"), "{found:?}");
}

#[test]
fn vip_outside_the_interface_networks_warns() {
    let (state, mut view) = healthy();
    let lan = |networks: &[&str]| Lan {
        mac: Mac([2, 0, 0, 0, 0, 11]),
        networks: networks.iter().map(|text| text.parse().unwrap()).collect(),
    };
    let mut found = |networks| {
        view.nodes.get_mut(&name("d1")).unwrap().neighbours.lans =
            [("eth0".to_owned(), lan(networks))].into();
        messages(&web(), &state, &view)
    };
    assert_eq!(found(&["192.0.2.0/24"]), [""; 0]);
    let outside = found(&["10.0.0.0/24", "10.1.0.0/24"]);
    assert!(
        outside[0].starts_with(
            "vip front: 192.0.2.100 is outside the networks of eth0 on d1 (10.0.0.0/24, \
             10.1.0.0/24), "
        ),
        "{outside:?}"
    );
    assert!(found(&["2001:db8::/64"])[0].contains("(no IPv4 network)"));
    let mut rules = web();
    let vip: IpAddr = "2001:db8::100".parse().unwrap();
    rules.vips.get_mut(&name("front")).unwrap().addresses = [vip].into();
    let mut found = |networks| {
        view.nodes.get_mut(&name("d1")).unwrap().neighbours.lans =
            [("eth0".to_owned(), lan(networks))].into();
        messages(&rules, &state, &view)
    };
    assert_eq!(found(&["192.0.2.0/24", "2001:db8::/64"]), [""; 0]);
    assert!(
        found(&["192.0.2.0/24", "2001:db8:1::/64"])[0]
            .contains("2001:db8::100 is outside the networks of eth0 on d1 (2001:db8:1::/64), ")
    );
    assert!(found(&["192.0.2.0/24"])[0].contains("(no IPv6 network)"));
}

#[test]
fn missing_kernel_module_warns_once() {
    let (state, mut view) = healthy();
    for node in ["d1", "d2", "r1"] {
        network(&mut view, node).missing_modules =
            ["ip_vs_mh".to_owned(), "ipip".to_owned()].into();
    }
    assert_eq!(messages(&web(), &state, &view), [""; 0], "no service needs them");
    let mut rules = web();
    rules.services.values_mut().for_each(|service| service.scheduler = Scheduler::Mh);
    server_of(&mut rules, "r1").forward = ForwardMethod::Tun(Tunnel::Ipip);
    let found = messages(&rules, &state, &view);
    assert_eq!(found.len(), 2);
    assert!(
        found[0].starts_with(
            "service http: needs the kernel module ip_vs_mh, which d1, d2 cannot load; install"
        ),
        "{found:?}"
    );
    assert!(
        found[1].starts_with(
            "service http: needs the kernel module ipip, which r1 cannot load; install"
        ),
        "{found:?}"
    );
    // GUE needs the same device, and also the fou module.
    server_of(&mut rules, "r1").forward =
        ForwardMethod::Tun(Tunnel::Gue { port: 6080, checksum: TunnelChecksum::None });
    network(&mut view, "r1").missing_modules = ["fou", "ip_gre", "ipip"].map(str::to_owned).into();
    let found = messages(&rules, &state, &view);
    let named: Vec<_> = found
        .iter()
        .filter_map(|line| line.split("kernel module ").nth(1)?.split(',').next())
        .collect();
    assert_eq!(named, ["fou", "ip_vs_mh", "ipip"]);
}

#[test]
fn observers_without_scripts_warn() {
    let (mut state, mut view) = healthy();
    let mut rules = web();
    let kind = CheckKind::script(name("up"), Vec::new(), false);
    service(&mut rules).check.as_mut().unwrap().kind = kind;
    assert_eq!(
        messages(&rules, &state, &view),
        [""; 0],
        "agents are assumed to run scripts by default"
    );
    let lacks = |view: &mut ClusterView, node: &str| {
        let info = NodeInfo {
            roles: Roles::new([Role::Witness]).unwrap(),
            addr: "192.0.2.1:7400".parse().unwrap(),
            version: String::new(),
            kernel: Vec::new(),
            key_inventory: KeyInventory::default(),
            withdrawn: false,
            lacks_scripts: true,
            unstarted_units: Default::default(),
            timing: None,
            build: Default::default(),
            replica: Default::default(),
        };
        let node = view.nodes.entry(name(node)).or_default();
        node.live = true;
        node.info = Some(info);
    };
    lacks(&mut view, "d2");
    let found = warnings(&rules, &state, &view);
    let of = |decided| Warning::ObserversLackScripts {
        service: name("http"),
        nodes: vec![name("d2")],
        decided,
    };
    assert_eq!(found, [of(true)], "d1 and another real server can");
    state.apply(&joined("w1", 23, Role::Witness)).unwrap();
    view.nodes.entry(name("w1")).or_default().live = true;
    assert_eq!(warnings(&rules, &state, &view), [of(true)]);
    for node in ["r1", "r2", "w1"] {
        lacks(&mut view, node);
    }
    let found = messages(&rules, &state, &view);
    assert!(
        found[0].contains("the other checkers decide alone") && found.len() == 1,
        "d1 alone can: {found:?}"
    );
    lacks(&mut view, "d1");
    let found = messages(&rules, &state, &view);
    assert!(
        found[0]
            .starts_with("service http: some server has no checker that can run its check script")
            && found.len() == 1,
        "{found:?}"
    );
}

#[test]
fn missing_probe_source_interface_warns() {
    let (state, mut view) = healthy();
    let mut rules = web();
    service(&mut rules).check.as_mut().unwrap().source.interface = Some("eth1".to_owned());
    network(&mut view, "d1").interfaces.insert("eth1".to_owned());
    let found = warnings(&rules, &state, &view);
    let expected = Warning::ObserversLackInterface {
        service: name("http"),
        interface: "eth1".to_owned(),
        nodes: vec![name("d2")],
    };
    assert_eq!(found, [expected]);
    network(&mut view, "d2").more = true;
    assert!(warnings(&rules, &state, &view).is_empty(), "its interface list may be truncated");
}

#[test]
fn missing_probe_source_address_warns_unless_replaced() {
    let (mut state, mut view) = healthy();
    let mut rules = web();
    let lacking = |rules: &RuleSet, state: &ClusterState, view: &ClusterView| -> Vec<String> {
        let named = |warning| match warning {
            Warning::ObserversLackAddress { from, nodes, .. } => format!("{from}: {nodes:?}"),
            other => panic!("{other}"),
        };
        warnings(rules, state, view).into_iter().map(named).collect()
    };
    let v6 = |last| IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, last]);
    let r1 = server_of(&mut rules, "r1");
    r1.address = v6(21);
    r1.node = Some(name("r1"));
    assert_eq!(lacking(&rules, &state, &view), ["an IPv6 address: [d1, d2, r2]"]);
    network(&mut view, "d1").addresses = [v6(11)].into();
    network(&mut view, "d2").more_addresses = true;
    assert_eq!(lacking(&rules, &state, &view), ["an IPv6 address: [r2]"], "d2 may have one on lo");
    state.apply(&joined("w1", 23, Role::Witness)).unwrap();
    let witness = NodeNetwork { addresses: [v6(23)].into(), ..NodeNetwork::default() };
    view.nodes
        .insert(name("w1"), NodeView { live: true, network: Some(witness), ..NodeView::default() });
    assert_eq!(lacking(&rules, &state, &view), [""; 0], "w1 replaces r2");

    let inner = |last: u8| IpAddr::from([10, 1, 0, last]);
    service(&mut rules).check.as_mut().unwrap().source.bind =
        Some(ProbeAddress { address: inner(0), prefix: 24 });
    for (node, last) in [("d2", 12), ("r1", 21), ("r2", 22)] {
        let known = network(&mut view, node);
        known.addresses = [inner(last)].into();
        known.more_addresses = false;
    }
    assert_eq!(lacking(&rules, &state, &view), ["10.1.0.0/24: [d1]"]);
}

#[test]
fn missing_ipvs_sysctl_warns_once() {
    let (state, mut view) = healthy();
    let mut rules = web();
    rules.ipvs.all = [("conntrack", "1"), ("est_nice", "5"), ("tcp_timeout", "900")]
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .into();
    assert_eq!(messages(&rules, &state, &view), [""; 0], "no director has reported its sysctls");
    for node in ["d1", "d2", "r1"] {
        network(&mut view, node).ipvs_sysctls = ["conntrack".to_owned()].into();
    }
    let named =
        "ipvs: the kernel of d1, d2 has no sysctl net.ipv4.vs.est_nice, so it is ignored there";
    assert_eq!(
        messages(&rules, &state, &view),
        [format!("{named}; correct the name, or use a newer kernel there")]
    );
    rules.ipvs.all = [("contrack".to_owned(), "1".to_owned())].into();
    let found = messages(&rules, &state, &view);
    assert!(
        found.len() == 1 && found[0].contains("correct the name (did you mean `conntrack`?), or "),
        "{found:?}"
    );
}

#[test]
fn ipvs_settings_for_unknown_director_warn() {
    let (state, view) = healthy();
    let mut rules = web();
    rules.ipvs.nodes = ["d2", "d22", "r1"]
        .map(|node| (name(node), [("conntrack".to_owned(), "1".to_owned())].into()))
        .into();
    let none = |node: &str, hint: &str| {
        format!(
            "ipvs: the cluster has no director {node}, so [ipvs.node.{node}] has no effect; \
             correct the name{hint}, or join it as a director"
        )
    };
    assert_eq!(
        messages(&rules, &state, &view),
        [none("d22", " (did you mean `d2`?)"), none("r1", " (did you mean `d1`?)")]
    );
}

#[test]
fn small_tunnel_mtu_warns() {
    let (state, mut view) = healthy();
    let mut rules = web();
    for node in ["d1", "d2", "r1", "r2"] {
        network(&mut view, node).mtu = Some(if node == "r2" { 1400 } else { 1500 });
    }
    assert_eq!(messages(&rules, &state, &view), [""; 0], "direct routing adds nothing");
    for service in rules.services.values_mut() {
        service
            .servers
            .values_mut()
            .for_each(|server| server.forward = ForwardMethod::Tun(Tunnel::Ipip));
    }
    let found = warnings(&rules, &state, &view);
    let describe = |warning: &Warning| match warning {
        Warning::TunnelIsNarrow { node, mtu, directors_mtu, .. } => {
            format!("{node} {mtu} {directors_mtu}")
        }
        other => other.to_string(),
    };
    assert_eq!(found.iter().map(describe).collect::<Vec<_>>(), ["r2 1400 1500"]);
}

#[test]
fn one_packet_warns_with_nat_only() {
    let (state, view) = healthy();
    let mut rules = web();
    for (forward, warnings) in
        [(ForwardMethod::Dr, 0), (ForwardMethod::Nat, 1), (ForwardMethod::SourceNat, 1)]
    {
        let service = rules.services.values_mut().next().unwrap();
        service.one_packet = true;
        service.servers.values_mut().for_each(|server| server.forward = forward);
        assert_eq!(
            messages(&rules, &state, &view)
                .iter()
                .filter(|text| text.contains("`one_packet`"))
                .count(),
            warnings
        );
    }
}

#[test]
fn vrf_warns_of_servers_behind_a_router() {
    let (state, mut view) = healthy();
    network(&mut view, "d1").in_vrf = ["eth0".to_owned()].into();
    for (lan, warns) in [("0.0.0.0/0", false), ("203.0.113.0/24", true)] {
        let lan = Lan { mac: Mac([2; 6]), networks: [lan.parse().unwrap()].into() };
        view.nodes.get_mut(&name("d1")).unwrap().neighbours.lans.insert("eth0".to_owned(), lan);
        assert_eq!(
            messages(&web(), &state, &view)
                .iter()
                .any(|text| text.contains("eth0 of d1 is in a VRF")),
            warns
        );
    }
}

#[test]
fn source_nat_fails_only_if_the_servers_are_behind_the_vips_bridge() {
    let (state, mut view) = healthy();
    let mut rules = web();
    let servers = rules.services.values_mut().flat_map(|service| service.servers.values_mut());
    servers.for_each(|server| server.forward = ForwardMethod::SourceNat);
    network(&mut view, "d1").calls_iptables = ["eth0".to_owned()].into();
    network(&mut view, "d1").addresses = [[192, 0, 2, 11].into(), [203, 0, 113, 11].into()].into();
    for (lan, warns) in [("192.0.2.0/24", true), ("203.0.113.0/24", false)] {
        let lan = Lan { mac: Mac([2; 6]), networks: [lan.parse().unwrap()].into() };
        view.nodes.get_mut(&name("d1")).unwrap().neighbours.lans.insert("eth0".to_owned(), lan);
        let names_it = |text: &String| text.contains("net.bridge.bridge-nf-call-iptables");
        assert_eq!(messages(&rules, &state, &view).iter().any(names_it), warns);
    }
}
