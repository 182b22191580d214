//! Tests of the interface monitor.

use super::*;
use lvs_dataplane::kernel::fence::Packets;
use lvs_model::{VipGroup, VrrpInstance};

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const ETH0: u32 = 2;
const ETH1: u32 = 3;

fn at(millis: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_secs(100) + Duration::from_millis(millis))
}

fn web() -> VipName {
    "web".parse().unwrap()
}

fn vip() -> IpAddr {
    "192.0.2.10".parse().unwrap()
}

fn link(index: u32, name: &str, state: LinkState) -> Change {
    Change::Link { index, name: name.to_owned(), other_names: BTreeSet::new(), state, has_arp: !name.starts_with("dummy") }
}

fn address(index: u32, address: &str, prefix: u8, gone: bool) -> Change {
    Change::Address { index, address: address.parse().unwrap(), prefix, gone }
}

/// The group is on `eth1`.
fn orders(candidates: &[NodeId]) -> Vec<GroupOrder> {
    let group = VipGroup {
        name: web(),
        addresses: [vip()].into(),
        interface: "eth1".to_owned(),
        elsewhere: [].into(),
        on_quorum_loss: lvs_model::OnQuorumLoss::default(),
        vrrp: None,
        routing: Default::default(),
        preference: Default::default(),
    };
    vec![GroupOrder {
        group,
        candidates: candidates.to_vec(),
        packets: Packets::Stop,
        is_silent: false,
        priority: lvs_model::VrrpPriority::default(),
    }]
}

/// A machine with `lo`, `eth0` (its own address) and `eth1`.
fn machine(candidates: &[NodeId], eth1: LinkState) -> Sightings {
    let mut sightings = Sightings::new("192.0.2.1".parse().unwrap());
    let links = [link(1, "lo", LinkState::Up), link(ETH0, "eth0", LinkState::Up), link(ETH1, "eth1", eth1)];
    let addresses = [address(1, "127.0.0.1", 8, false), address(ETH0, "192.0.2.1", 24, false)];
    sightings.list(links.into_iter().chain(addresses).collect(), true, at(0));
    sightings.set_groups(&orders(candidates), ME);
    sightings
}

fn held() -> Claims {
    let places: BTreeSet<Placement> = [("eth1".to_owned(), vip())].into();
    Claims { ours: places.clone(), held: [(web(), places)].into() }
}

fn barred(why: &str) -> Obstacles {
    [(web(), why.to_owned())].into()
}

fn stray(interface: &str) -> Stray {
    Stray { group: web(), address: vip(), interface: interface.to_owned() }
}

#[test]
fn vrrp_source_prefers_peer_and_link_local_addresses() {
    let mut sightings = machine(&[ME], LinkState::Up);
    for own in ["10.0.0.12", "10.0.0.11", "2001:db8::12", "fe80::12"] {
        sightings.change(address(ETH1, own, 64, false), at(0));
    }
    let mut source = |vip: &str, peers: &[&str]| {
        let instance = VrrpInstance {
            link_local: vip.contains(':').then(|| "fe80::51".parse().unwrap()),
            peers: peers.iter().map(|peer| peer.parse().unwrap()).collect(),
            ..VrrpInstance::new(51)
        };
        let mut orders = orders(&[ME]);
        (orders[0].group.addresses, orders[0].group.vrrp) = ([vip.parse().unwrap()].into(), Some(instance));
        sightings.set_groups(&orders, ME);
        sightings.vrrp_sources()[&web()].to_string()
    };
    assert_eq!(source("10.0.0.100", &[]), "10.0.0.11");
    assert_eq!(source("10.0.0.100", &["10.0.0.12", "10.0.0.13"]), "10.0.0.12");
    assert_eq!(source("2001:db8::100", &[]), "fe80::12");
    assert_eq!(source("2001:db8::100", &["2001:db8::12", "2001:db8::13"]), "2001:db8::12");
}

#[test]
fn down_or_missing_link_blocks_only_candidates() {
    let mut sightings = machine(&[ME, OTHER], LinkState::NoCarrier);
    let barred = Judgement { barred: barred("its interface eth1 has no carrier"), ..Judgement::default() };
    assert_eq!(sightings.judge(&Claims::default(), false, at(0)), barred);
    assert_eq!(
        sightings.problems().iter().map(lvs_model::Problem::line).collect::<Vec<_>>(),
        ["interface eth1 has no carrier: bring it up; until then VIP group web is left to other directors"]
    );
    assert_eq!(sightings.judge(&Claims::default(), false, at(1)), barred);
    sightings.change(Change::LinkGone { index: ETH1 }, at(2));
    assert_eq!(sightings.judge(&Claims::default(), false, at(2)).barred, self::barred("no interface eth1"));
    assert_eq!(sightings.problems(), []);
    assert_eq!(machine(&[OTHER], LinkState::NoCarrier).judge(&Claims::default(), false, at(0)), Judgement::default());
}

#[test]
fn link_blocks_at_once_and_recovers_after_a_second() {
    let mut sightings = machine(&[ME, OTHER], LinkState::Up);
    sightings.change(address(ETH1, "192.0.2.10", 32, false), at(10));
    assert_eq!(sightings.judge(&held(), false, at(10)), Judgement::default());
    sightings.change(link(ETH1, "eth1", LinkState::SetDown), at(20));
    assert_eq!(sightings.judge(&held(), false, at(20)).barred, barred("its interface eth1 is administratively down"));
    sightings.change(address(ETH1, "192.0.2.10", 32, true), at(20));
    sightings.change(link(ETH1, "eth1", LinkState::Up), at(30));
    let settling = barred("its interface eth1 has been up for less than a second");
    assert_eq!(sightings.judge(&Claims::default(), false, at(30)).barred, settling);
    assert_eq!(sightings.deadline(false), Some(at(1030)));
    assert_eq!(sightings.judge(&Claims::default(), false, at(1029)).barred, settling);
    assert_eq!(sightings.judge(&Claims::default(), false, at(1030)).barred, Obstacles::new());
    assert_eq!((sightings.deadline(false), sightings.problems()), (None, Vec::new()));
}

#[test]
fn brief_flap_restores_and_announces_vip() {
    let mut sightings = machine(&[ME, OTHER], LinkState::Up);
    sightings.change(address(ETH1, "192.0.2.10", 32, false), at(10));
    sightings.change(link(ETH1, "eth1", LinkState::SetDown), at(20));
    sightings.change(link(ETH1, "eth1", LinkState::Up), at(20));
    assert_eq!(sightings.judge(&held(), false, at(20)), Judgement { disturbed: vec![web()], ..Judgement::default() });
    assert_eq!(sightings.judge(&held(), false, at(21)), Judgement::default());
    assert_eq!(sightings.judge(&held(), false, at(2000)), Judgement::default());
}

#[test]
fn missing_vip_is_restored_at_most_every_50_ms() {
    let mut sightings = machine(&[ME, OTHER], LinkState::Up);
    let back = Judgement { disturbed: vec![web()], ..Judgement::default() };
    assert_eq!(sightings.judge(&held(), false, at(0)), back);
    assert_eq!(sightings.judge(&held(), false, at(1)), Judgement::default());
    assert_eq!(sightings.deadline(false), Some(at(50)));
    // An address with another prefix length belongs to another program and does not count.
    sightings.change(address(ETH1, "192.0.2.10", 24, false), at(2));
    assert_eq!(sightings.judge(&held(), false, at(50)), back);
    sightings.change(address(ETH1, "192.0.2.10", 32, false), at(51));
    assert_eq!(sightings.judge(&held(), false, at(200)), Judgement::default());
    assert_eq!(sightings.deadline(false), None);
}

#[test]
fn vip_outside_lo_and_leases_is_unexpected() {
    let mut sightings = machine(&[OTHER], LinkState::Up);
    sightings.change(address(1, "192.0.2.10", 32, false), at(0));
    assert_eq!(sightings.judge(&Claims::default(), false, at(0)), Judgement::default());
    sightings.change(address(ETH0, "192.0.2.10", 24, false), at(0));
    sightings.change(address(ETH0, "192.0.2.10", 32, false), at(0));
    sightings.change(address(ETH1, "192.0.2.10", 32, false), at(0));
    assert_eq!(sightings.judge(&Claims::default(), false, at(0)).strays, [stray("eth0"), stray("eth1")]);
    for found in [stray("eth0"), stray("eth1")] {
        assert_eq!(sightings.taken_off(&found, Ok(()), at(0)), 1);
    }
    let claims = Claims { ours: held().ours, held: BTreeMap::new() };
    assert_eq!(sightings.judge(&claims, false, at(1)).strays, [stray("eth0")], "not where a lease is changing it");
    assert!(
        sightings.problems()[0].to_string().contains("192.0.2.10 of VIP group web from eth0: another program added it"),
        "{:?}",
        sightings.problems()
    );
}

#[test]
fn real_server_may_keep_vip_on_dummy_interface() {
    let mut sightings = machine(&[OTHER], LinkState::Up);
    sightings.change(link(9, "dummy0", LinkState::Up), at(0));
    sightings.change(address(9, "192.0.2.10", 32, false), at(0));
    sightings.change(address(ETH0, "192.0.2.10", 32, false), at(0));
    assert_eq!(sightings.judge(&Claims::default(), false, at(0)).strays, [stray("dummy0"), stray("eth0")]);
    let mut orders = orders(&[OTHER]);
    orders[0].is_silent = true;
    sightings.set_groups(&orders, ME);
    assert_eq!(sightings.found(&BTreeSet::new()), [stray("eth0")]);
    sightings.change(address(9, "192.0.2.10", 24, false), at(0));
    assert_eq!(sightings.found(&BTreeSet::new()), [stray("dummy0"), stray("eth0")], "with a network prefix");
}

#[test]
fn vip_on_virtual_link_counts_for_its_parent() {
    let mut sightings = machine(&[ME, OTHER], LinkState::Up);
    sightings.change(link(9, "vip4-51-3", LinkState::Up), at(0));
    assert!(sightings.change(address(9, "192.0.2.10", 32, false), at(0)));
    assert_eq!(sightings.judge(&held(), false, at(0)), Judgement::default());
    assert_eq!(sightings.judge(&Claims::default(), false, at(1)).strays, [stray("vip4-51-3")]);
    sightings.change(Change::LinkGone { index: 9 }, at(2));
    assert_eq!(sightings.judge(&held(), false, at(2)).disturbed, [web()]);
}

#[test]
fn new_vip_is_found_but_own_address_is_spared() {
    let mut sightings = machine(&[OTHER], LinkState::Up);
    sightings.set_groups(&[], ME);
    sightings.change(address(ETH0, "192.0.2.10", 24, false), at(0));
    assert_eq!(sightings.judge(&Claims::default(), false, at(0)), Judgement::default());
    let mut orders = orders(&[OTHER]);
    orders[0].group.addresses.insert("192.0.2.1".parse().unwrap());
    sightings.set_groups(&orders, ME);
    assert_eq!(sightings.judge(&Claims::default(), false, at(0)).strays, [stray("eth0")]);
}

#[test]
fn dump_replaces_state() {
    let mut sightings = machine(&[ME, OTHER], LinkState::Up);
    sightings.change(address(ETH1, "192.0.2.10", 32, false), at(0));
    assert!(!sightings.change(address(9, "192.0.2.10", 32, false), at(0)), "the interface is unknown");
    let links = [link(ETH1, "eth1", LinkState::Up), link(9, "eth9", LinkState::Up)];
    sightings.list(links.into_iter().chain([address(9, "192.0.2.10", 32, false)]).collect(), false, at(1));
    let judgement = sightings.judge(&held(), false, at(1));
    assert_eq!((judgement.disturbed, judgement.strays), (vec![web()], vec![stray("eth9")]));
}

#[test]
fn address_refresh_is_not_a_change() {
    let mut sightings = machine(&[ME], LinkState::Up);
    assert!(sightings.has_news(false, at(0)), "not assessed yet");
    sightings.change(address(ETH1, "192.0.2.10", 32, false), at(0));
    assert_eq!(sightings.judge(&held(), false, at(0)), Judgement::default());
    assert!(!sightings.has_news(false, at(1)));
    sightings.change(address(ETH1, "192.0.2.10", 32, false), at(1));
    assert!(!sightings.has_news(false, at(1)), "only the lifetime changed");
    for change in [
        address(ETH1, "192.0.2.10", 32, true),
        address(ETH1, "192.0.2.10", 24, false),
        link(ETH1, "eth1", LinkState::NoCarrier),
        Change::LinkGone { index: ETH0 },
    ] {
        sightings.change(change.clone(), at(2));
        assert!(sightings.has_news(false, at(2)), "{change:?}");
        sightings.judge(&Claims::default(), false, at(2));
    }
    // An unexpected address is reassessed without an event.
    assert!(sightings.has_news(false, at(600_000)));
}
