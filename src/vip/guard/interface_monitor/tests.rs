//! Tests of the interface monitor.

use super::*;
use lvs_kernel::fence::Packets;
use lvs_model::{Fault, VipGroup, VrrpInstance};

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

fn link(index: u32, name: &str, state: LinkState) -> NetworkChange {
    NetworkChange::Link {
        index,
        name: name.to_owned(),
        alt_names: BTreeSet::new(),
        state,
        has_arp: !name.starts_with("dummy"),
        mac: None,
    }
}

fn address(index: u32, address: &str, prefix: u8, gone: bool) -> NetworkChange {
    NetworkChange::Address { index, address: address.parse().unwrap(), prefix, gone }
}

/// The group is on `eth1`.
fn specs(candidates: &[NodeId]) -> Vec<GroupSpec> {
    let group = VipGroup::new(web(), "eth1", [vip()].into());
    vec![GroupSpec {
        group,
        candidates: candidates.to_vec(),
        packets: Packets::Stop,
        is_silent: false,
        may_be_gateway: false,
        priority: lvs_model::VrrpPriority::default(),
        head_start: 0,
        failover_wait: Duration::ZERO,
    }]
}

/// A machine with `lo`, `eth0` (its own address) and `eth1`.
fn machine(candidates: &[NodeId], eth1: LinkState) -> InterfaceMonitor {
    let mut monitor = InterfaceMonitor::new("192.0.2.1".parse().unwrap(), |_| 0);
    let links =
        [link(1, "lo", LinkState::Up), link(ETH0, "eth0", LinkState::Up), link(ETH1, "eth1", eth1)];
    let addresses = [address(1, "127.0.0.1", 8, false), address(ETH0, "192.0.2.1", 24, false)];
    monitor.apply_dump(links.into_iter().chain(addresses).collect(), true, at(0));
    monitor.set_groups(&specs(candidates), ME);
    monitor
}

fn held() -> ClaimedPlacements {
    let places: BTreeSet<Placement> = [("eth1".to_owned(), vip())].into();
    ClaimedPlacements { ours: places.clone(), held: [(web(), places)].into() }
}

fn blocked(why: &str) -> HoldBlockers {
    [(web(), why.to_owned())].into()
}

fn unexpected(interface: &str) -> UnexpectedAddress {
    UnexpectedAddress { group: web(), address: vip(), interface: interface.to_owned() }
}

#[test]
fn vrrp_source_prefers_peer_and_link_local_addresses() {
    let mut monitor = machine(&[ME], LinkState::Up);
    for own in ["10.0.0.12", "10.0.0.11", "2001:db8::12", "fe80::12"] {
        monitor.apply_event(address(ETH1, own, 64, false), at(0));
    }
    let mut source = |vip: &str, peers: &[&str]| {
        let instance = VrrpInstance {
            link_local: vip.contains(':').then(|| "fe80::51".parse().unwrap()),
            peers: peers.iter().map(|peer| peer.parse().unwrap()).collect(),
            ..VrrpInstance::new(51)
        };
        let mut specs = specs(&[ME]);
        specs[0].group.addresses = [vip.parse().unwrap()].into();
        specs[0].group.vrrp = Some(instance);
        monitor.set_groups(&specs, ME);
        monitor.vrrp_sources()[&web()].to_string()
    };
    assert_eq!(source("10.0.0.100", &[]), "10.0.0.11");
    assert_eq!(source("10.0.0.100", &["10.0.0.12", "10.0.0.13"]), "10.0.0.12");
    assert_eq!(source("2001:db8::100", &[]), "fe80::12");
    assert_eq!(source("2001:db8::100", &["2001:db8::12", "2001:db8::13"]), "2001:db8::12");
}

#[test]
fn down_or_missing_link_blocks_only_candidates() {
    let mut monitor = machine(&[ME, OTHER], LinkState::NoCarrier);
    let blocked = InterfaceAssessment {
        blocked: blocked("its interface eth1 has no carrier"),
        ..InterfaceAssessment::default()
    };
    assert_eq!(monitor.assess(&ClaimedPlacements::default(), false, at(0)), blocked);
    assert_eq!(
        monitor
            .problems()
            .into_iter()
            .map(|problem| Fault::from(problem).to_string())
            .collect::<Vec<_>>(),
        ["interface eth1 has no carrier: bring it up; until then VIP group web is left to \
             other directors"]
    );
    assert_eq!(monitor.assess(&ClaimedPlacements::default(), false, at(1)), blocked);
    monitor.apply_event(NetworkChange::LinkGone { index: ETH1 }, at(2));
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(2)).blocked,
        self::blocked("no interface eth1")
    );
    assert_eq!(monitor.problems(), []);
    assert_eq!(
        machine(&[OTHER], LinkState::NoCarrier).assess(&ClaimedPlacements::default(), false, at(0)),
        InterfaceAssessment::default()
    );
}

#[test]
fn link_blocks_at_once_and_recovers_after_a_second() {
    let mut monitor = machine(&[ME, OTHER], LinkState::Up);
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(10));
    assert_eq!(monitor.assess(&held(), false, at(10)), InterfaceAssessment::default());
    monitor.apply_event(link(ETH1, "eth1", LinkState::SetDown), at(20));
    assert_eq!(
        monitor.assess(&held(), false, at(20)).blocked,
        blocked("its interface eth1 is administratively down")
    );
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, true), at(20));
    monitor.apply_event(link(ETH1, "eth1", LinkState::Up), at(30));
    let settling = blocked("its interface eth1 has been up for less than a second");
    assert_eq!(monitor.assess(&ClaimedPlacements::default(), false, at(30)).blocked, settling);
    assert_eq!(monitor.deadline(false), Some(at(1030)));
    assert_eq!(monitor.assess(&ClaimedPlacements::default(), false, at(1029)).blocked, settling);
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(1030)).blocked,
        HoldBlockers::new()
    );
    assert_eq!((monitor.deadline(false), monitor.problems()), (None, Vec::new()));
}

#[test]
fn brief_flap_restores_and_announces_vip() {
    let mut monitor = machine(&[ME, OTHER], LinkState::Up);
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(10));
    monitor.apply_event(link(ETH1, "eth1", LinkState::SetDown), at(20));
    monitor.apply_event(link(ETH1, "eth1", LinkState::Up), at(20));
    assert_eq!(
        monitor.assess(&held(), false, at(20)),
        InterfaceAssessment { to_restore: vec![web()], ..InterfaceAssessment::default() }
    );
    assert_eq!(monitor.assess(&held(), false, at(21)), InterfaceAssessment::default());
    assert_eq!(monitor.assess(&held(), false, at(2000)), InterfaceAssessment::default());
}

#[test]
fn new_mac_address_announces_vip_and_own_address() {
    let mut monitor = machine(&[ME, OTHER], LinkState::Up);
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(10));
    monitor.apply_event(address(ETH1, "2001:db8::11", 64, false), at(10));
    let mut changed = link(ETH1, "eth1", LinkState::Up);
    if let NetworkChange::Link { mac, .. } = &mut changed {
        *mac = Some([2; 6]);
    }
    monitor.apply_event(changed.clone(), at(20));
    let InterfaceAssessment { to_restore, to_announce, .. } =
        monitor.assess(&held(), false, at(20));
    assert_eq!(to_restore, [web()]);
    assert_eq!(to_announce, [("eth1".to_owned(), "2001:db8::11".parse().unwrap())]);
    monitor.apply_event(changed, at(2000));
    assert_eq!(monitor.assess(&held(), false, at(2000)), InterfaceAssessment::default());
}

#[test]
fn missing_vip_is_restored_at_most_every_50_ms() {
    let mut monitor = machine(&[ME, OTHER], LinkState::Up);
    let back = InterfaceAssessment { to_restore: vec![web()], ..InterfaceAssessment::default() };
    assert_eq!(monitor.assess(&held(), false, at(0)), back);
    assert_eq!(monitor.assess(&held(), false, at(1)), InterfaceAssessment::default());
    assert_eq!(monitor.deadline(false), Some(at(50)));
    // An address with another prefix length belongs to another program and does not count.
    monitor.apply_event(address(ETH1, "192.0.2.10", 24, false), at(2));
    assert_eq!(monitor.assess(&held(), false, at(50)), back);
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(51));
    assert_eq!(monitor.assess(&held(), false, at(200)), InterfaceAssessment::default());
    assert_eq!(monitor.deadline(false), None);
}

#[test]
fn vip_outside_lo_and_leases_is_unexpected() {
    let mut monitor = machine(&[OTHER], LinkState::Up);
    monitor.apply_event(address(1, "192.0.2.10", 32, false), at(0));
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(0)),
        InterfaceAssessment::default()
    );
    monitor.apply_event(address(ETH0, "192.0.2.10", 24, false), at(0));
    monitor.apply_event(address(ETH0, "192.0.2.10", 32, false), at(0));
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(0));
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(0)).unexpected,
        [unexpected("eth0"), unexpected("eth1")]
    );
    for found in [unexpected("eth0"), unexpected("eth1")] {
        assert_eq!(monitor.record_removal(&found, Ok(()), at(0)), 1);
    }
    let claims = ClaimedPlacements { ours: held().ours, held: BTreeMap::new() };
    assert_eq!(
        monitor.assess(&claims, false, at(1)).unexpected,
        [unexpected("eth0")],
        "not where a lease is changing it"
    );
    assert!(
        Fault::from(monitor.problems().remove(0))
            .message
            .contains("192.0.2.10 of VIP group web from eth0: another program added it"),
        "{:?}",
        monitor.problems()
    );
}

#[test]
fn real_server_may_keep_vip_on_dummy_interface() {
    let mut monitor = machine(&[OTHER], LinkState::Up);
    monitor.apply_event(link(9, "dummy0", LinkState::Up), at(0));
    monitor.apply_event(address(9, "192.0.2.10", 32, false), at(0));
    monitor.apply_event(address(ETH0, "192.0.2.10", 32, false), at(0));
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(0)).unexpected,
        [unexpected("dummy0"), unexpected("eth0")]
    );
    let mut specs = specs(&[OTHER]);
    specs[0].is_silent = true;
    monitor.set_groups(&specs, ME);
    assert_eq!(monitor.find_unexpected(&BTreeSet::new()), [unexpected("eth0")]);
}

#[test]
fn vip_on_dummy_interface_stays_if_the_operator_suppresses_arp() {
    let mut monitor = machine(&[ME, OTHER], LinkState::Up);
    monitor.arp_ignore = |interface| u8::from(interface == "eth0");
    monitor.apply_event(link(9, "dummy0", LinkState::Up), at(0));
    monitor.apply_event(address(9, "192.0.2.10", 32, false), at(0));
    monitor.apply_event(address(ETH0, "192.0.2.10", 32, false), at(0));
    assert_eq!(monitor.find_unexpected(&BTreeSet::new()), [unexpected("eth0")]);
}

#[test]
fn vip_on_virtual_link_counts_for_its_parent() {
    let mut monitor = machine(&[ME, OTHER], LinkState::Up);
    monitor.apply_event(link(9, "vip4-51-3", LinkState::Up), at(0));
    assert!(monitor.apply_event(address(9, "192.0.2.10", 32, false), at(0)));
    assert_eq!(monitor.assess(&held(), false, at(0)), InterfaceAssessment::default());
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(1)).unexpected,
        [unexpected("vip4-51-3")]
    );
    monitor.apply_event(NetworkChange::LinkGone { index: 9 }, at(2));
    assert_eq!(monitor.assess(&held(), false, at(2)).to_restore, [web()]);
}

#[test]
fn new_vip_is_found_but_own_address_is_spared() {
    let mut monitor = machine(&[OTHER], LinkState::Up);
    monitor.set_groups(&[], ME);
    monitor.apply_event(address(ETH0, "192.0.2.10", 24, false), at(0));
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(0)),
        InterfaceAssessment::default()
    );
    let mut specs = specs(&[OTHER]);
    specs[0].group.addresses.insert("192.0.2.1".parse().unwrap());
    monitor.set_groups(&specs, ME);
    assert_eq!(
        monitor.assess(&ClaimedPlacements::default(), false, at(0)).unexpected,
        [unexpected("eth0")]
    );
}

#[test]
fn dump_replaces_state() {
    let mut monitor = machine(&[ME, OTHER], LinkState::Up);
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(0));
    assert!(
        !monitor.apply_event(address(9, "192.0.2.10", 32, false), at(0)),
        "the interface is unknown"
    );
    let links = [link(ETH1, "eth1", LinkState::Up), link(9, "eth9", LinkState::Up)];
    monitor.apply_dump(
        links.into_iter().chain([address(9, "192.0.2.10", 32, false)]).collect(),
        false,
        at(1),
    );
    let assessment = monitor.assess(&held(), false, at(1));
    assert_eq!(
        (assessment.to_restore, assessment.unexpected),
        (vec![web()], vec![unexpected("eth9")])
    );
}

#[test]
fn address_refresh_is_not_a_change() {
    let mut monitor = machine(&[ME], LinkState::Up);
    assert!(monitor.has_changes(false, at(0)), "not assessed yet");
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(0));
    assert_eq!(monitor.assess(&held(), false, at(0)), InterfaceAssessment::default());
    assert!(!monitor.has_changes(false, at(1)));
    monitor.apply_event(address(ETH1, "192.0.2.10", 32, false), at(1));
    assert!(!monitor.has_changes(false, at(1)), "only the lifetime changed");
    for change in [
        address(ETH1, "192.0.2.10", 32, true),
        address(ETH1, "192.0.2.10", 24, false),
        link(ETH1, "eth1", LinkState::NoCarrier),
        NetworkChange::LinkGone { index: ETH0 },
    ] {
        monitor.apply_event(change.clone(), at(2));
        assert!(monitor.has_changes(false, at(2)), "{change:?}");
        monitor.assess(&ClaimedPlacements::default(), false, at(2));
    }
    // An unexpected address is reassessed without an event.
    assert!(monitor.has_changes(false, at(600_000)));
}

fn with_vrrp(monitor: &mut InterfaceMonitor, instance: VrrpInstance) {
    let mut specs = specs(&[ME]);
    specs[0].group.vrrp = Some(instance);
    let options = lvs_model::AddressOptions { prefix: Some(24), ..Default::default() };
    specs[0].group.address_options.insert(vip(), options);
    monitor.set_groups(&specs, ME);
}

#[test]
fn vip_with_a_prefix_on_a_named_link_is_in_place() {
    let mut monitor = machine(&[ME], LinkState::Up);
    monitor.apply_event(link(9, "vrrp.51", LinkState::Up), at(0));
    monitor.apply_event(address(9, "192.0.2.10", 24, false), at(0));
    let virtual_mac_name = Some("vrrp.51".to_owned());
    with_vrrp(
        &mut monitor,
        VrrpInstance { virtual_mac: true, virtual_mac_name, ..VrrpInstance::new(51) },
    );
    assert_eq!(monitor.assess(&held(), false, at(0)), InterfaceAssessment::default());
}

#[test]
fn untracked_interface_needs_no_carrier_but_must_be_up() {
    let is_blocked = |state, dont_track_primary| {
        let mut monitor = machine(&[ME], state);
        with_vrrp(&mut monitor, VrrpInstance { dont_track_primary, ..VrrpInstance::new(51) });
        !monitor.assess(&ClaimedPlacements::default(), false, at(0)).blocked.is_empty()
    };
    assert!(is_blocked(LinkState::NoCarrier, false) && !is_blocked(LinkState::NoCarrier, true));
    assert!(is_blocked(LinkState::SetDown, true));
}
