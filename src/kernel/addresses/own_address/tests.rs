//! Tests of address selection.

use super::*;

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Parses an address such as `eth0 10.0.0.11/24`.
fn host_address(text: &str, good_for: AddressKind) -> HostAddress {
    let (interface, address) = text.split_once(' ').unwrap();
    let (address, prefix) = address.split_once('/').unwrap();
    HostAddress {
        interface: interface.to_owned(),
        address: ip(address),
        prefix: prefix.parse().unwrap(),
        secondary: false,
        is_leased: false,
        address_kind: good_for,
    }
}

fn own(text: &str) -> HostAddress {
    host_address(text, AddressKind::Own)
}

fn route(interface: &str, metric: u32, gateway: Option<&str>) -> DefaultRoute {
    DefaultRoute {
        family: Family::V4,
        metric,
        interface: interface.to_owned(),
        gateway: gateway.map(ip),
        source: None,
    }
}

fn machine(addresses: Vec<HostAddress>, default_routes: Vec<DefaultRoute>) -> HostNetwork {
    let interfaces = ["lo", "eth0", "eth1"].map(str::to_owned).into();
    HostNetwork { interfaces, addresses, default_routes }
}

fn wanted(address: Option<&str>, interface: Option<&str>) -> WantedAddress {
    WantedAddress {
        address: address.map(ip),
        interface: interface.map(str::to_owned),
        ..WantedAddress::default()
    }
}

/// Formats the chosen address, interface, origin and number of warnings.
fn chosen(network: &HostNetwork, wanted: &WantedAddress) -> Result<String, String> {
    choose(network, wanted)
        .map(|chosen| {
            let interface = chosen.interface.unwrap_or_else(|| "none".to_owned());
            let from = serde_json::to_value(chosen.origin).unwrap();
            format!(
                "{} {interface} {} {}",
                chosen.address,
                from.as_str().unwrap(),
                chosen.warnings.len()
            )
        })
        .map_err(|none| none.reason)
}

fn plain(network: &HostNetwork) -> Result<String, String> {
    chosen(network, &WantedAddress::default())
}

#[test]
fn default_route_with_lowest_metric_wins() {
    let addresses = || vec![own("eth1 192.168.1.5/24"), own("eth0 10.0.0.11/24")];
    let two = machine(addresses(), vec![route("eth1", 200, None), route("eth0", 100, None)]);
    assert_eq!(plain(&two), Ok("10.0.0.11 eth0 default-route 0".to_owned()));
    let preferred = DefaultRoute { source: Some(ip("192.168.1.5")), ..route("eth0", 100, None) };
    assert_eq!(
        plain(&machine(addresses(), vec![preferred])),
        Ok("192.168.1.5 eth1 default-route 0".to_owned())
    );
    let equal = machine(addresses(), vec![route("eth1", 100, None), route("eth0", 100, None)]);
    let refused = choose(&equal, &WantedAddress::default()).unwrap_err();
    assert_eq!(
        (refused.reason.as_str(), refused.candidates.len()),
        ("the default route uses several interfaces: eth0 and eth1", 2)
    );
}

#[test]
fn prefers_primary_address_in_the_gateway_subnet() {
    let secondary = HostAddress { secondary: true, ..own("eth0 10.0.0.12/24") };
    let addresses = vec![
        own("eth0 10.0.0.200/32"),
        secondary,
        own("eth0 172.16.0.9/16"),
        own("eth0 10.0.0.11/24"),
    ];
    let beside = machine(addresses.clone(), vec![route("eth0", 0, Some("10.0.0.1"))]);
    assert_eq!(plain(&beside), Ok("10.0.0.11 eth0 default-route 0".to_owned()));
    let unknown = machine(addresses, vec![route("eth0", 0, None)]);
    assert_eq!(plain(&unknown), Ok("172.16.0.9 eth0 default-route 0".to_owned()));
    let host_only =
        machine(vec![own("eth0 10.0.0.11/32")], vec![route("eth0", 0, Some("10.0.0.1"))]);
    assert_eq!(plain(&host_only), Ok("10.0.0.11 eth0 default-route 0".to_owned()));
}

#[test]
fn a_vip_is_never_chosen() {
    let vip = || host_address("eth0 10.0.0.100/32", AddressKind::Vip);
    let leased = || host_address("eth0 10.0.0.101/32", AddressKind::HostWithLifetime);
    let silent = || host_address("lo 10.0.0.102/32", AddressKind::Loopback);
    let own_too = machine(
        vec![vip(), leased(), silent(), own("eth0 10.0.0.11/24")],
        vec![route("eth0", 0, None)],
    );
    assert_eq!(plain(&own_too), Ok("10.0.0.11 eth0 default-route 0".to_owned()));
    assert_eq!(
        chosen(&own_too, &wanted(None, Some("eth0"))),
        Ok("10.0.0.11 eth0 interface 0".to_owned())
    );
    let only_vips = machine(vec![vip(), leased(), silent()], vec![route("eth0", 0, None)]);
    assert!(plain(&only_vips).unwrap_err().contains("no usable IPv4 address"));
    let nothing = plain(&machine(vec![vip(), leased(), silent()], Vec::new())).unwrap_err();
    assert!(nothing.contains("no usable IPv4 or IPv6 address"), "{nothing}");
    assert!(
        chosen(&only_vips, &wanted(Some("10.0.0.100"), None)).unwrap_err().contains("is a VIP")
    );
    assert!(
        chosen(&only_vips, &wanted(Some("10.0.0.102"), None)).unwrap_err().contains("is on lo")
    );
    let given = choose(&only_vips, &wanted(Some("10.0.0.101"), None)).unwrap();
    assert!(given.warnings[0].contains("has a lifetime"), "it may be from DHCP: {given:?}");
}

#[test]
fn only_address_is_used_without_a_default_route() {
    let one = machine(
        vec![host_address("lo 127.0.0.1/8", AddressKind::Loopback), own("eth1 10.0.0.11/24")],
        Vec::new(),
    );
    assert_eq!(plain(&one), Ok("10.0.0.11 eth1 only-address 0".to_owned()));
    let refused = choose(
        &machine(vec![own("eth0 10.0.0.11/24"), own("eth1 10.1.0.11/24")], Vec::new()),
        &WantedAddress::default(),
    );
    let refused = refused.unwrap_err();
    assert!(refused.reason.contains("several addresses and no default route"), "{refused}");
    let candidates: Vec<String> =
        refused.candidates.iter().map(|found| found.address.to_string()).collect();
    assert_eq!(candidates, ["10.0.0.11", "10.1.0.11"]);
}

#[test]
fn given_address_finds_its_interface_or_warns() {
    let network = machine(
        vec![own("eth0 10.0.0.11/24"), host_address("eth1 10.8.0.1/32", AddressKind::PointToPoint)],
        Vec::new(),
    );
    assert_eq!(
        chosen(&network, &wanted(Some("10.0.0.11"), None)),
        Ok("10.0.0.11 eth0 given 0".to_owned())
    );
    assert_eq!(
        chosen(&network, &wanted(Some("10.0.0.99"), None)),
        Ok("10.0.0.99 none given 1".to_owned())
    );
    assert_eq!(
        chosen(&network, &wanted(Some("10.8.0.1"), None)),
        Ok("10.8.0.1 eth1 given 1".to_owned())
    );
    for nowhere in ["127.0.0.1", "169.254.7.7"] {
        assert!(
            chosen(&network, &wanted(Some(nowhere), None))
                .unwrap_err()
                .contains("is not reachable from other machines")
        );
    }
}

#[test]
fn given_interface_must_match_unless_it_is_for_vips() {
    let network = machine(
        vec![own("eth0 10.0.0.11/24"), own("eth1 10.1.0.11/24")],
        vec![route("eth0", 0, None)],
    );
    assert_eq!(
        chosen(&network, &wanted(None, Some("eth1"))),
        Ok("10.1.0.11 eth1 interface 0".to_owned())
    );
    assert!(
        chosen(&network, &wanted(None, Some("lo")))
            .unwrap_err()
            .contains("lo has no usable IPv4 or IPv6 address")
    );
    let missing = chosen(&network, &wanted(None, Some("ens3"))).unwrap_err();
    assert_eq!(missing, "interface ens3 does not exist on this machine; it has eth0, eth1");
    let elsewhere = wanted(Some("10.0.0.11"), Some("eth1"));
    assert!(chosen(&network, &elsewhere).unwrap_err().contains("is on eth0, not on eth1"));
    let for_vips = WantedAddress { is_vip_interface: true, ..elsewhere };
    assert_eq!(chosen(&network, &for_vips), Ok("10.0.0.11 eth0 given 0".to_owned()));
    let late = WantedAddress { interface: Some("ens3".to_owned()), ..for_vips };
    assert_eq!(chosen(&network, &late), Ok("10.0.0.11 eth0 given 1".to_owned()));
}

#[test]
fn ipv6_is_used_without_an_ipv4_route_or_on_request() {
    let from_router = HostAddress { is_leased: true, ..own("eth0 2001:db8::5054:ff:fe00:11/64") };
    let temporary = HostAddress { secondary: true, ..own("eth0 2001:db8::beef/64") };
    let six = || {
        vec![
            host_address("eth0 fe80::11/64", AddressKind::LinkScope),
            temporary.clone(),
            from_router.clone(),
            own("eth0 2001:db8::11/64"),
        ]
    };
    let v6_route = DefaultRoute { family: Family::V6, ..route("eth0", 1024, Some("fe80::1")) };
    let docker_bridge = own("eth1 172.17.0.1/16");
    let only_six = machine([six(), vec![docker_bridge]].concat(), vec![v6_route.clone()]);
    assert_eq!(
        plain(&only_six),
        Ok("2001:db8::11 eth0 default-route 0".to_owned()),
        "the static address wins"
    );
    assert_eq!(
        chosen(&only_six, &wanted(None, Some("eth0"))),
        Ok("2001:db8::11 eth0 interface 0".to_owned())
    );
    let by_global =
        machine(six(), vec![DefaultRoute { gateway: Some(ip("2001:db8::1")), ..v6_route.clone() }]);
    assert_eq!(
        plain(&by_global),
        Ok("2001:db8::11 eth0 default-route 0".to_owned()),
        "also when the gateway is in that subnet"
    );
    let advertised = machine(vec![from_router.clone()], vec![v6_route.clone()]);
    assert_eq!(plain(&advertised), Ok("2001:db8::5054:ff:fe00:11 eth0 default-route 0".to_owned()));
    assert_eq!(
        plain(&machine(vec![own("eth0 fd00::11/64")], Vec::new())),
        Ok("fd00::11 eth0 only-address 0".to_owned())
    );

    let both = machine(
        [six(), vec![own("eth0 10.0.0.11/24")]].concat(),
        vec![v6_route, route("eth0", 100, Some("10.0.0.1"))],
    );
    assert_eq!(plain(&both), Ok("10.0.0.11 eth0 default-route 0".to_owned()));
    let want_v6 = WantedAddress { family: Some(Family::V6), ..WantedAddress::default() };
    assert_eq!(chosen(&both, &want_v6), Ok("2001:db8::11 eth0 default-route 0".to_owned()));
    let only_four = machine(vec![own("eth0 10.0.0.11/24")], vec![route("eth0", 100, None)]);
    assert!(chosen(&only_four, &want_v6).unwrap_err().contains("no usable IPv6 address"));
    assert!(
        chosen(&both, &wanted(Some("fe80::11"), None))
            .unwrap_err()
            .contains("is not reachable from other machines")
    );
}

proptest::proptest! {
    #[test]
    fn automatic_choice_is_always_an_own_address(
        kinds in proptest::collection::vec((0u8..6, 0u8..2, 8u8..=32), 0..6),
        routes in proptest::collection::vec((0u8..2, 0u32..3), 0..4),
    ) {
        use AddressKind::{HostWithLifetime, Loopback, LinkScope, Own, PointToPoint, Vip};
        let kind = |number: u8| {
            [Own, PointToPoint, HostWithLifetime, Vip, Loopback, LinkScope][usize::from(number)]
        };
        let addresses: Vec<HostAddress> = (0u8..)
            .zip(kinds)
            .map(|(number, (good_for, interface, prefix))| host_address(&format!("eth{interface} 10.0.{number}.11/{prefix}"), kind(good_for)))
            .collect();
        let routes = routes
            .into_iter()
            .map(|(interface, metric)| route(&format!("eth{interface}"), metric, None))
            .collect();
        let network = machine(addresses, routes);
        for wanted in [WantedAddress::default(), wanted(None, Some("eth0"))] {
            match choose(&network, &wanted) {
                Ok(chosen) => {
                    let found = network
                        .addresses
                        .iter()
                        .find(|found| found.address == chosen.address)
                        .unwrap();
                    proptest::prop_assert_eq!(
                        (found.address_kind, Some(&found.interface)),
                        (Own, chosen.interface.as_ref())
                    );
                }
                Err(none) => proptest::prop_assert!(none.candidates.iter().all(|found| found.address_kind == Own)),
            }
        }
    }
}
