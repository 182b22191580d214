//! Tests of VRRP groups in the guard, with two directors that exchange advertisements.

use super::*;
use crate::{
    guard::{effect::HeldBy, problem::GuardProblem},
    vrrp::{ChecksumForm, SignedMessage, WireError, encode_signed},
};
use lvs_model::{
    Fault, VrrpHmac, VrrpHmacMode, VrrpInstance, VrrpKey,
    vrrp_router::{Authentication, RESIGN_PRIORITY, VrrpVersion},
};
use std::{assert_matches, net::IpAddr};

mod deaf;
mod pauses;
mod regrouping;
mod succession;
mod sync_group;
mod transition;

fn fault_line(problem: GuardProblem) -> String {
    Fault::from(problem).to_string()
}

fn source(node: NodeId) -> IpAddr {
    address(node).ip()
}

/// A VRRP group in which this node has the given priority.
fn by_vrrp(well: u8) -> GroupSpec {
    let mut spec = spec(&["192.0.2.10"]);
    spec.group.vrrp = Some(VrrpInstance::new(51));
    GroupSpec { priority: VrrpPriority { well, less_fit: 49 }, ..spec }
}

fn listeners() -> GroupEvent {
    GroupEvent::VrrpListeners([("eth0".to_owned(), true)].into())
}

/// A freshly configured VRRP group. D1 has priority 200 and D2 has 100.
fn world() -> World {
    let mut world = World::new(&[D1, D2, WITNESS]);
    // The preempting router installs before the other receives its advertisement.
    world.one_holder_only = false;
    for (node, priority) in [(D1, 200), (D2, 100)] {
        world.event(node, GroupEvent::VrrpSources([(web(), source(node))].into()));
        world.event(node, listeners());
        world.event(node, GroupEvent::Groups(vec![by_vrrp(priority)]));
    }
    world
}

/// Like `by_vrrp`, signed with a key of 32 times `byte`.
fn signed_by(byte: u8, well: u8) -> GroupSpec {
    let keys = [(1, VrrpKey::new(vec![byte; 32]).unwrap())].into();
    let hmac = VrrpHmac {
        keys,
        active_key: 1,
        mode: VrrpHmacMode::Enforce,
        time_window: Some(Duration::from_secs(5)),
    };
    let mut spec = by_vrrp(well);
    spec.group.vrrp.as_mut().unwrap().hmac = Some(hmac);
    spec
}

/// Like [`World::run_ms`], but also delivers advertisements, which take a millisecond.
fn run(world: &mut World, millis: u64) {
    for _ in 0..millis {
        deliver_after(world, |world| world.run_ms(1));
    }
}

/// Delivers the advertisements that `action` causes.
fn deliver_after(world: &mut World, action: impl FnOnce(&mut World)) {
    let before = [D1, D2].map(|node| world.nodes[&node].log.len());
    action(world);
    for ((from, to), before) in [(D1, D2), (D2, D1)].into_iter().zip(before) {
        let expected = world.nodes[&from].log[before..].to_vec();
        let is_cut = world.nodes[&from].cut
            || world.nodes[&to].cut
            || world.nodes[&to].is_deaf
            || world.nodes[&to].drops_vrrp;
        for effect in expected.into_iter().filter(|_| !is_cut) {
            if let GuardEffect::Advertise { interface, source, advertisement, trailer, .. } = effect
            {
                let payload = encode_signed(
                    &advertisement,
                    trailer.as_ref(),
                    source,
                    source,
                    ChecksumForm::MessageOnly,
                );
                let signed = SignedMessage::from_payload(&payload, source);
                let vrid = advertisement.vrid;
                let advert = ReceivedAdvertisement {
                    interface,
                    source,
                    is_multicast: true,
                    vrid,
                    decoded: Ok((advertisement, signed)),
                };
                world.event(to, GroupEvent::VrrpReceived(advert));
            }
        }
    }
}

fn holding(world: &mut World, node: NodeId) -> Holding {
    world.node(node).leases.ownership()[&web()]
}

/// The priorities that a node has advertised.
fn advertised(world: &World, node: NodeId) -> Vec<u8> {
    let priority = |effect: &GuardEffect| match effect {
        GuardEffect::Advertise { advertisement, .. } => Some(advertisement.priority),
        _ => None,
    };
    world.nodes[&node].log.iter().filter_map(priority).collect()
}

#[test]
fn head_start_preempts_only_a_less_healthy_master() {
    let degrade = |world: &mut World| {
        world.event(D2, GroupEvent::Fitness([(web(), Fitness(900))].into()));
    };
    let fail_track = |world: &mut World| world.event(D2, GroupEvent::Groups(vec![by_vrrp(99)]));
    for fault in [degrade, fail_track] {
        let mut world = world();
        world.event(D1, GroupEvent::Groups(vec![GroupSpec { head_start: 100, ..by_vrrp(200) }]));
        run(&mut world, 5000);
        deliver_after(&mut world, |world| {
            world.event(D1, GroupEvent::SwitchOver { group: web(), to: D2 });
        });
        run(&mut world, 45_000);
        assert_eq!(world.holders(), [D2]);
        fault(&mut world);
        run(&mut world, 5000);
        assert_eq!(world.holders(), [D1]);
        assert_eq!(advertised(&world, D1).last(), Some(&200));
    }
}

#[test]
fn sole_director_advertises_once_more_to_a_better_master() {
    let mut world = world();
    world.event(D2, GroupEvent::Groups(vec![GroupSpec { candidates: vec![D2], ..by_vrrp(100) }]));
    world.node(D2).drops_vrrp = true;
    world.node(D1).cut = true;
    run(&mut world, 9000);
    assert!(holding(&mut world, D2).is_held());
    let before = advertised(&world, D2).len();
    let better = world.nodes[&D2].log.iter().rev().find_map(|effect| match effect {
        GuardEffect::Advertise { advertisement, .. } => Some(advertisement.clone()),
        _ => None,
    });
    let mut better = better.unwrap();
    better.priority = 200;
    let received = ReceivedAdvertisement {
        interface: "eth0".to_owned(),
        source: source(D1),
        is_multicast: true,
        vrid: better.vrid,
        decoded: Ok((better, None)),
    };
    world.event(D2, GroupEvent::VrrpReceived(received));
    assert!(!holding(&mut world, D2).is_held());
    assert_eq!(advertised(&world, D2)[before..], [100]);
}

#[test]
fn highest_priority_becomes_master() {
    let mut world = world();
    run(&mut world, 3200);
    assert_eq!(world.holders(), []);
    run(&mut world, 100);
    assert_eq!(world.holders(), [D1]);
    assert!(
        matches!(holding(&mut world, D1), Holding::Master { priority: 200, .. }),
        "{:?}",
        holding(&mut world, D1)
    );
    assert_eq!(
        holding(&mut world, D2),
        Holding::Backup { priority: 100, master: Some(source(D1)) }
    );
    assert_eq!(world.node(D1).leases.vrrp_interest(), [("eth0".to_owned(), true)].into());
    run(&mut world, 10_000);
    assert_eq!(
        (world.holders(), advertised(&world, D1).len(), advertised(&world, D2)),
        (vec![D1], 11, vec![])
    );
    // No lease is requested, and every advertisement extends the fence.
    let is_request = |effect: &GuardEffect| {
        matches!(effect, GuardEffect::Send { message: LeaseMessage::Request { .. }, .. })
    };
    assert!(!world.node(D2).log.iter().any(is_request));
    let install =
        |effect: &GuardEffect| matches!(effect, GuardEffect::Install { by: HeldBy::Vrrp, .. });
    assert!(world.node(D1).log.iter().any(install));
    let now = world.now;
    let extended = |effect: &GuardEffect| match effect {
        GuardEffect::Extend { until } => Some(until.since_boot()),
        _ => None,
    };
    assert!(
        world.node(D1).log.iter().rev().find_map(extended).unwrap() > now + Duration::from_secs(2)
    );
}

#[test]
fn silent_master_fails_over_and_preempts_on_return() {
    let mut world = world();
    run(&mut world, 3300);
    assert_eq!(world.holders(), [D1]);
    world.node(D1).cut = true;
    run(&mut world, 3500);
    assert_eq!(world.holders(), [D1]);
    run(&mut world, 300);
    assert_eq!(world.holders(), [D1, D2], "they are partitioned");
    world.node(D1).cut = false;
    run(&mut world, 1100);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn resignation_waits_for_removal() {
    let mut world = world();
    run(&mut world, 3300);
    world.node(D1).lacks_fence = true;
    world.node(D1).fails_removals = true;
    world.event(D1, GroupEvent::RetireAll);
    assert!(
        !advertised(&world, D1).contains(&RESIGN_PRIORITY) && !world.node(D1).leases.all_retired()
    );
    world.node(D1).fails_removals = false;
    run(&mut world, 60);
    assert_eq!(
        (advertised(&world, D1).last(), world.node(D1).leases.all_retired()),
        (Some(&RESIGN_PRIORITY), true)
    );
    // 156/256 of the interval.
    run(&mut world, 620);
    assert_eq!(world.holders(), [D2]);
    world.event(D1, GroupEvent::Resume);
    run(&mut world, 3300);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn switchover_lasts_until_preemption_resumes() {
    let mut world = world();
    run(&mut world, 3300);
    world.node(D1).lacks_fence = true;
    world.node(D1).fails_removals = true;
    world.event(D1, GroupEvent::SwitchOver { group: web(), to: D2 });
    assert!(!advertised(&world, D1).contains(&RESIGN_PRIORITY), "the VIP is still installed");
    world.node(D1).fails_removals = false;
    // The removal retry, plus 156/256 of the interval.
    run(&mut world, 680);
    assert_eq!(world.holders(), [D2]);
    run(&mut world, 30_000);
    assert_eq!(world.holders(), [D2]);
    run(&mut world, 10_000);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn degraded_master_is_preempted() {
    let mut world = world();
    run(&mut world, 3300);
    world.event(D1, GroupEvent::Fitness([(web(), Fitness(500))].into()));
    run(&mut world, 5000);
    assert_eq!(
        (world.holders(), holding(&mut world, D1)),
        (vec![D2], Holding::Backup { priority: 24, master: Some(source(D2)) })
    );
    world.event(D1, GroupEvent::Ready(false));
    assert_eq!(holding(&mut world, D1), Holding::NotHeld);
    assert!(world.node(D1).leases.vrrp_interest().is_empty());
}

#[test]
fn preemption_waits_for_a_restarting_worker() {
    let mut world = world();
    run(&mut world, 3300);
    world.event(D1, GroupEvent::Fitness([(web(), Fitness(500))].into()));
    run(&mut world, 3000);
    world.event(D2, GroupEvent::WorkerExited);
    run(&mut world, 5000);
    assert_eq!(world.holders(), [D1]);
    deliver_after(&mut world, |world| world.event(D2, GroupEvent::Ready(true)));
    run(&mut world, 1100);
    assert_eq!(world.holders(), [D2]);
}

#[test]
fn failover_does_not_wait_for_a_restarting_worker() {
    let mut world = world();
    run(&mut world, 3300);
    world.event(D2, GroupEvent::WorkerExited);
    world.node(D1).cut = true;
    run(&mut world, 3800);
    assert_eq!(world.holders(), [D1, D2]);
}

#[test]
fn failed_track_is_a_reported_fault() {
    let mut world = world();
    run(&mut world, 3300);
    world.event(D1, GroupEvent::Fitness([(web(), Fitness::NONE)].into()));
    run(&mut world, 5000);
    assert_eq!((world.holders(), holding(&mut world, D1)), (vec![D2], Holding::NotHeld));
    let why = "a failing track puts it in VRRP FAULT state".to_owned();
    assert_eq!(world.node(D1).leases.blockers(), [(web(), why)].into());
    world.event(D1, GroupEvent::Fitness(BTreeMap::new()));
    run(&mut world, 5000);
    assert_eq!(
        (world.holders(), world.node(D1).leases.blockers()),
        (vec![D1], HoldBlockers::new())
    );
}

#[test]
fn owner_is_master_at_once_and_reports_second_owner() {
    let mut world = world();
    run(&mut world, 3300);
    assert_eq!(world.holders(), [D1]);
    world.event(D2, GroupEvent::Ready(false));
    world.event(D2, GroupEvent::Groups(vec![by_vrrp(255)]));
    world.event(D2, GroupEvent::Fitness([(web(), Fitness(1))].into()));
    world.event(D2, GroupEvent::Ready(true));
    assert_eq!(
        (world.holders(), advertised(&world, D2)),
        (vec![D1, D2], vec![255]),
        "D1 has not received the advertisement yet"
    );
    run(&mut world, 1100);
    assert_eq!(world.holders(), [D2]);
    world.event(D2, GroupEvent::VrrpReceived(foreign_advert(255)));
    assert_eq!(
        world.node(D2).leases.vrrp_mismatches().map(fault_line).collect::<Vec<_>>(),
        ["VRRP router 10.0.0.9 on eth0 uses id 51 of VIP group web and also has priority 255, \
             which only one router may have: lower one of the priorities"]
    );
}

#[test]
fn backup_without_listener_does_not_take_over() {
    let mut world = world();
    for node in [D1, D2] {
        world.event(node, GroupEvent::VrrpListeners(VrrpInterest::new()));
    }
    run(&mut world, 10_000);
    assert_eq!((world.holders(), holding(&mut world, D1)), (vec![], Holding::NotHeld));
    assert_eq!(
        world.node(D1).leases.vrrp_interest(),
        [("eth0".to_owned(), true)].into(),
        "listening is retried"
    );
    world.event(D1, listeners());
    run(&mut world, 3200);
    assert_eq!(world.holders(), [], "the timer starts when it can receive");
    run(&mut world, 100);
    assert_eq!(world.holders(), [D1]);
    world.event(D1, GroupEvent::VrrpListeners(VrrpInterest::new()));
    run(&mut world, 5000);
    assert_eq!(world.holders(), [D1], "a master stays master");
}

#[test]
fn send_failure_is_reported_and_yields() {
    let mut world = world();
    run(&mut world, 3300);
    let send_failure = |world: &mut World| {
        let why = "Operation not permitted".to_owned();
        world.event(
            D1,
            GroupEvent::AdvertFailed {
                group: web(),
                to: vec![crate::vrrp::MULTICAST_V4.into()],
                why,
            },
        );
        world.node(D1).leases.vrrp_send_problems().map(fault_line).collect::<Vec<_>>()
    };
    let expected = "cannot send VRRP advertisements for VIP group web on eth0 (Operation not \
         permitted), so other routers consider this node down: allow outgoing IP protocol 112 in \
         the firewall";
    assert_eq!((send_failure(&mut world), world.holders()), (vec![expected.to_owned()], vec![D1]));
    run(&mut world, 1100);
    assert_eq!(world.node(D1).leases.vrrp_send_problems().count(), 0, "the next send succeeded");
    // Another router received none of them and is master too.
    world.event(D1, GroupEvent::VrrpReceived(foreign_advert(100)));
    assert_eq!((send_failure(&mut world), world.holders()), (vec![expected.to_owned()], vec![]));
}

#[test]
fn persistent_lower_master_is_reported() {
    let mut world = world();
    run(&mut world, 3300);
    let mut claims = |times: u32| {
        (0..times).for_each(|_| world.event(D1, GroupEvent::VrrpReceived(foreign_advert(90))));
        world.node(D1).leases.vrrp_mismatches().map(fault_line).collect::<Vec<_>>()
    };
    assert_eq!(claims(3), [""; 0], "these may have been in flight");
    assert_eq!(
        claims(1),
        ["VRRP router 10.0.0.9 on eth0 uses id 51 of VIP group web and stays MASTER with a \
             lower priority, so it does not receive this node's advertisements: allow IP \
             protocol 112 in both firewalls"]
    );
    assert_eq!(world.holders(), [D1]);
    assert!(
        matches!(holding(&mut world, D1), Holding::Master { rivals: 1, .. }),
        "the same rival counts once"
    );
    run(&mut world, 4100);
    assert_eq!(world.node(D1).leases.vrrp_mismatches().count(), 0, "it has yielded");
    world.event(D1, GroupEvent::VrrpReceived(foreign_advert(90)));
    assert!(
        matches!(holding(&mut world, D1), Holding::Master { rivals: 2, .. }),
        "it timed out in between"
    );
}

#[test]
fn group_switches_between_lease_and_vrrp() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    assert_matches!(holding(&mut world, D1), Holding::Held { .. });
    world.event(D1, GroupEvent::VrrpSources([(web(), source(D1))].into()));
    world.event(D1, listeners());
    world.event(D1, GroupEvent::Groups(vec![by_vrrp(200)]));
    assert_eq!(world.holders(), [D1]);
    world.event(D2, GroupEvent::Groups(vec![by_vrrp(100)]));
    run(&mut world, 3300);
    assert!(
        matches!(holding(&mut world, D1), Holding::Master { .. }),
        "{:?}",
        holding(&mut world, D1)
    );
    for node in [D1, D2] {
        world.event(node, GroupEvent::Groups(vec![spec(&["192.0.2.10"])]));
    }
    run(&mut world, 1000);
    assert!(
        matches!(holding(&mut world, D1), Holding::Held { .. }),
        "{:?}",
        holding(&mut world, D1)
    );
}

#[test]
fn virtual_mac_change_recreates_the_group() {
    let mut world = world();
    run(&mut world, 3300);
    for (vrid, mac) in [(51, "00:00:5e:00:01:33"), (52, "00:00:5e:00:01:34")] {
        assert_eq!(world.holders(), [D1]);
        for (node, priority) in [(D1, 200), (D2, 100)] {
            let mut spec = by_vrrp(priority);
            spec.group.vrrp = Some(VrrpInstance { virtual_mac: true, ..VrrpInstance::new(vrid) });
            world.event(node, GroupEvent::Groups(vec![spec]));
        }
        assert_eq!(world.holders(), []);
        run(&mut world, 3400);
        let link = |effect: &GuardEffect| {
            if let GuardEffect::Install { link, .. } = effect { link.clone() } else { None }
        };
        let link = world.node(D1).log.iter().rev().find_map(link).unwrap();
        assert_eq!((link.over.as_str(), link.mac.to_string().as_str()), ("eth0", mac));
    }
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn other_sites_router_does_not_displace_the_master() {
    let mut world = world();
    run(&mut world, 3300);
    let mut advert = foreign_advert(250);
    advert.decoded.as_mut().unwrap().0.addresses = vec![[192, 0, 2, 99].into()];
    for node in [D1, D2] {
        world.event(node, GroupEvent::VrrpReceived(advert.clone()));
    }
    assert_eq!(world.holders(), [D1]);
    let master = Some(source(D1));
    assert_eq!(holding(&mut world, D2), Holding::Backup { priority: 100, master });
}

#[test]
fn mismatched_routers_are_reported() {
    let mut world = world();
    run(&mut world, 3300);
    let mut advert = |change: fn(&mut ReceivedAdvertisement)| {
        let mut advert = foreign_advert(90);
        change(&mut advert);
        world.event(D1, GroupEvent::VrrpReceived(advert));
        world.node(D1).leases.vrrp_mismatches().map(fault_line).collect::<Vec<_>>()
    };
    assert_eq!(advert(|_| {}), [""; 0]);
    assert_eq!(advert(|advert| advert.vrid = 52), [""; 0], "a different virtual router");
    let others = advert(|advert| {
        advert.decoded.as_mut().unwrap().0.addresses = vec![[192, 0, 2, 99].into()]
    });
    assert_eq!(
        others,
        ["VRRP router 10.0.0.9 on eth0 uses id 51 of VIP group web and advertises none of \
             its addresses, so it is ignored: change one of the ids, or use the same addresses on both"]
    );
    let version = advert(|advert| {
        advert.decoded.as_mut().unwrap().0.version = VrrpVersion::V2(Authentication::None)
    });
    assert!(
        version.len() == 1 && version[0].contains("uses a different VRRP version"),
        "{version:?}"
    );
    assert_eq!(advert(|_| {}), [""; 0], "the mismatch is resolved");
}

#[test]
fn malformed_advertisements_are_reported_for_a_minute() {
    let mut world = world();
    run(&mut world, 3300);
    let advert = ReceivedAdvertisement { decoded: Err(WireError::Interval), ..foreign_advert(90) };
    world.event(D1, GroupEvent::VrrpReceived(ReceivedAdvertisement { vrid: 52, ..advert.clone() }));
    assert_eq!(world.node(D1).leases.vrrp_mismatches().count(), 0, "a different virtual router");
    world.event(D1, GroupEvent::VrrpReceived(advert));
    let expected = "VRRP router 10.0.0.9 on eth0 uses id 51 of VIP group web and advertises an \
         interval of 0: change one of the ids, or use the same settings on both";
    assert_eq!(
        world.node(D1).leases.vrrp_mismatches().map(fault_line).collect::<Vec<_>>(),
        [expected]
    );
    run(&mut world, 59_000);
    assert_eq!(world.node(D1).leases.vrrp_mismatches().count(), 1);
    run(&mut world, 3000);
    assert_eq!((world.node(D1).leases.vrrp_mismatches().count(), world.holders()), (0, vec![D1]));
}

/// An advertisement from a non-member.
fn foreign_advert(priority: u8) -> ReceivedAdvertisement {
    let settings = lvs_model::vrrp_router::router_settings(
        &VrrpInstance::new(51),
        vec![[192, 0, 2, 10].into()],
    )
    .unwrap();
    let expected = Ok((settings.advertisement(priority), None));
    ReceivedAdvertisement {
        interface: "eth0".to_owned(),
        source: [10, 0, 0, 9].into(),
        is_multicast: true,
        vrid: 51,
        decoded: expected,
    }
}

#[test]
fn signature_mismatches_are_reported() {
    let mut world = world();
    for (node, priority) in [(D1, 200), (D2, 100)] {
        world.event(node, GroupEvent::Groups(vec![signed_by(7, priority)]));
    }
    run(&mut world, 5000);
    assert_eq!(world.holders(), [D1]);
    assert_eq!(
        holding(&mut world, D2),
        Holding::Backup { priority: 100, master: Some(source(D1)) }
    );
    assert_eq!(
        world.node(D2).leases.vrrp_mismatches().map(fault_line).collect::<Vec<_>>(),
        [""; 0]
    );
    for (spec, expected) in [
        (
            signed_by(8, 200),
            "signs with a different key, or runs keepalived older than 2.4.2: use the same keys \
             on both, or upgrade keepalived",
        ),
        (by_vrrp(200), "does not sign its advertisements: give it the keys, or a different id"),
    ] {
        world.event(D1, GroupEvent::Groups(vec![spec]));
        run(&mut world, 5000);
        assert_eq!(world.holders(), [D1, D2], "D2 rejects D1: {expected}");
        let named = world.node(D2).leases.vrrp_mismatches().map(fault_line).collect::<Vec<_>>();
        assert!(named.len() == 1 && named[0].ends_with(expected), "{named:?}");
    }
    world.event(D1, GroupEvent::Groups(vec![signed_by(7, 200)]));
    run(&mut world, 1100);
    assert_eq!((world.holders(), world.node(D2).leases.vrrp_mismatches().count()), (vec![D1], 0));
}

#[test]
fn rejected_master_suggests_checking_keys() {
    let mut world = world();
    let mut listens = signed_by(7, 200);
    listens.group.vrrp.as_mut().unwrap().hmac.as_mut().unwrap().mode = VrrpHmacMode::ReceiveOnly;
    for (node, spec) in [(D1, listens), (D2, signed_by(7, 100))] {
        world.event(node, GroupEvent::Groups(vec![spec]));
    }
    run(&mut world, 10_000);
    assert_eq!(world.holders(), [D1, D2], "D1 does not sign, and D2 enforces signatures");
    let named = world.node(D1).leases.vrrp_mismatches().map(fault_line).collect::<Vec<_>>();
    assert!(
        named.len() == 1
            && named[0].ends_with("in both firewalls, and sign with the same keys on both"),
        "{named:?}"
    );
}
