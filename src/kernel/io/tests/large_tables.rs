//! Tests of the readers that filter, sample or cache a kernel table.

use crate::{
    Completeness, Family,
    addresses::io::table::addresses_on,
    io::{
        address::Addresses,
        arp_entries,
        changes::carrier_of,
        gateways, has_ipv4_default_route,
        lans::lans,
        own_ipv6_addresses,
        tests::lab::{lab, run},
    },
    routes::io::table::RouteQuery,
};
use std::{
    fs,
    net::{IpAddr, Ipv4Addr},
};

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn add_lan() {
    run("ip link add lan up type veth peer name far");
    run("ip link set far up");
    run("ip address add 10.0.0.2/24 dev lan");
    run("ip address add fd00::2/64 dev lan nodad");
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_own_network_is_found_behind_many_routes() {
    let batch = lab("routes").join("batch");
    add_lan();
    assert!(!has_ipv4_default_route().unwrap());
    run("ip route add default via 10.0.0.1");
    run("ip route add default via fd00::1");
    let route = |number| format!("route add 2001:db8:{number}::/48 via fd00::9 proto 12\n");
    fs::write(&batch, (0..600).map(route).collect::<String>()).unwrap();
    run(&format!("ip -batch {}", batch.display()));
    assert!(has_ipv4_default_route().unwrap());
    let found = gateways("lan", &[ip("10.0.0.100"), ip("fd00::100")].into()).unwrap();
    assert_eq!(found.entries, ["10.0.0.1", "fd00::1", "fd00::9"].map(ip));
    assert_eq!(found.completeness, Completeness::Partial);
    let networks = ["10.0.0.0/24", "fd00::/64"].map(|text| text.parse().unwrap());
    assert_eq!(lans().unwrap()["lan"].networks, networks.into());
    assert_eq!(RouteQuery::main(Family::V6).by(12).list().unwrap().len(), 600);
    assert!(RouteQuery::table(Family::V4, 7000).list().unwrap().is_empty());
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_one_interface_is_read_alone() {
    lab("one-interface");
    add_lan();
    run("ip address add fd00::100/128 dev lan nodad");
    run("ip neighbour add 10.0.0.7 lladdr 02:00:00:00:00:07 dev lan");
    run("ip neighbour add 10.0.0.8 lladdr 02:00:00:00:00:08 dev far");
    run("ip neighbour add 10.0.0.255 lladdr ff:ff:ff:ff:ff:ff nud noarp dev lan");
    assert_eq!(arp_entries("lan").unwrap().entries, [Ipv4Addr::new(10, 0, 0, 7)]);
    assert_eq!(addresses_on("lan", |own| own.address.is_ipv4()).unwrap().len(), 1);
    assert!(addresses_on("absent", |_| true).unwrap().is_empty());
    let mut sources = own_ipv6_addresses("lan").unwrap();
    sources.retain(|source| !source.is_unicast_link_local());
    assert_eq!(Vec::from_iter(sources), [ip("fd00::2")]);
    assert_eq!(["lan", "absent"].map(|name| carrier_of(name).unwrap()), [Some(true), None]);
    run("ip link set far down");
    assert_eq!(carrier_of("lan").unwrap(), Some(false));
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_cached_addresses_follow_every_change() {
    lab("address-cache");
    let cached = Addresses::open_cached().unwrap();
    let fresh = Addresses::open().unwrap();
    for change in [
        "link add old type dummy",
        "address add 10.0.0.2/24 dev old",
        "address replace 10.0.0.2/24 dev old",
        "link set old name new",
        "address del 10.0.0.2/24 dev new",
    ] {
        run(&format!("ip {change}"));
        assert_eq!(cached.list().await.unwrap(), fresh.list().await.unwrap(), "{change}");
    }
    cached.install("lo", ip("fd00::100"), None).await.unwrap();
    assert_eq!(cached.list().await.unwrap(), fresh.list().await.unwrap());
}
