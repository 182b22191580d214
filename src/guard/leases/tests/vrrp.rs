//! Tests of a group that is held by VRRP, as the guard does it: two directors that hear each other's advertisements.

use super::*;
use crate::model::Problem;
use crate::{
    guard::effect::HeldBy,
    model::{VrrpHmac, VrrpHmacMode, VrrpInstance, VrrpKey},
    vrrp::{Authentication, ChecksumForm, RESIGNS, SignedMessage, VrrpVersion, WireError, encode_signed},
};
use std::net::IpAddr;

mod together;

fn source(node: NodeId) -> IpAddr {
    address(node).ip()
}

/// Whom the group belongs to, with the priority of that node.
fn by_vrrp(well: u8) -> GroupOrder {
    let mut order = order(&["192.0.2.10"]);
    order.group.vrrp = Some(VrrpInstance::new(51));
    GroupOrder { priority: VrrpPriority { well, less_fit: 49 }, ..order }
}

fn ears() -> LeaseEvent {
    LeaseEvent::VrrpEars([("eth0".to_owned(), true)].into())
}

/// D1 has the priority 200, D2 100; the rules have just said that the group is held by VRRP.
fn world() -> World {
    let mut world = World::new(&[D1, D2, WITNESS]);
    // The better one sends before the other one has heard it.
    world.one_holder_only = false;
    for (node, priority) in [(D1, 200), (D2, 100)] {
        world.event(node, LeaseEvent::VrrpSources([(web(), source(node))].into()));
        world.event(node, ears());
        world.event(node, LeaseEvent::Groups(vec![by_vrrp(priority)]));
    }
    world
}

/// The same, signed by a key that is `byte` 32 times.
fn signed_by(byte: u8, well: u8) -> GroupOrder {
    let keys = [(1, VrrpKey::new(vec![byte; 32]).unwrap())].into();
    let hmac = VrrpHmac { keys, active_key: 1, mode: VrrpHmacMode::Enforce, time_window: Some(Duration::from_secs(5)) };
    let mut order = by_vrrp(well);
    order.group.vrrp.as_mut().unwrap().hmac = Some(hmac);
    order
}

/// As [`World::run_ms`], with advertisements, which take a millisecond.
fn run(world: &mut World, millis: u64) {
    for _ in 0..millis {
        let before = [D1, D2].map(|node| world.nodes[&node].log.len());
        world.run_ms(1);
        for ((from, to), before) in [(D1, D2), (D2, D1)].into_iter().zip(before) {
            let said = world.nodes[&from].log[before..].to_vec();
            let is_cut = world.nodes[&from].cut || world.nodes[&to].cut;
            for act in said.into_iter().filter(|_| !is_cut) {
                if let Effect::Advertise { interface, source, advertisement, trailer, .. } = act {
                    let payload = encode_signed(&advertisement, trailer.as_ref(), source, source, ChecksumForm::MessageOnly);
                    let signed = SignedMessage::of(&payload, source);
                    let vrid = advertisement.vrid;
                    let heard = HeardAdvertisement { interface, source, to_all: true, vrid, said: Ok((advertisement, signed)) };
                    world.event(to, LeaseEvent::Advertised(heard));
                }
            }
        }
    }
}

fn holding(world: &mut World, node: NodeId) -> Holding {
    world.node(node).leases.ownership()[&web()]
}

/// The priorities that a node has advertised.
fn advertised(world: &World, node: NodeId) -> Vec<u8> {
    let priority = |act: &Effect| match act {
        Effect::Advertise { advertisement, .. } => Some(advertisement.priority),
        _ => None,
    };
    world.nodes[&node].log.iter().filter_map(priority).collect()
}

#[test]
fn the_director_of_the_highest_priority_is_master_and_the_other_one_hears_it() {
    let mut world = world();
    run(&mut world, 3200);
    assert_eq!(world.holders(), []);
    run(&mut world, 100);
    assert_eq!(world.holders(), [D1]);
    assert!(matches!(holding(&mut world, D1), Holding::Master { priority: 200, .. }), "{:?}", holding(&mut world, D1));
    assert_eq!(holding(&mut world, D2), Holding::Backup { priority: 100, master: Some(source(D1)) });
    assert_eq!(world.node(D1).leases.vrrp_interest(), [("eth0".to_owned(), true)].into());
    run(&mut world, 10_000);
    assert_eq!((world.holders(), advertised(&world, D1).len(), advertised(&world, D2)), (vec![D1], 11, vec![]));
    // No lease is asked for, and the kernel is told of each advertisement that prolongs the time.
    let asks = |act: &Effect| matches!(act, Effect::Send { message: LeaseMessage::Ask { .. }, .. });
    assert!(!world.node(D2).log.iter().any(asks));
    let install = |act: &Effect| matches!(act, Effect::Install { by: HeldBy::Vrrp, .. });
    assert!(world.node(D1).log.iter().any(install));
    let (now, extended) = (world.now, |act: &Effect| match act {
        Effect::Extend { until } => Some(until.since_boot()),
        _ => None,
    });
    assert!(world.node(D1).log.iter().rev().find_map(extended).unwrap() > now + Duration::from_secs(2));
}

#[test]
fn a_master_that_is_silent_is_followed_after_three_intervals_and_the_skew_and_takes_it_back() {
    let mut world = world();
    run(&mut world, 3300);
    assert_eq!(world.holders(), [D1]);
    world.node(D1).cut = true;
    run(&mut world, 3500);
    assert_eq!(world.holders(), [D1]);
    run(&mut world, 300);
    assert_eq!(world.holders(), [D1, D2], "they do not hear each other");
    world.node(D1).cut = false;
    run(&mut world, 1100);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn who_gives_up_takes_the_vip_off_before_it_says_so() {
    let mut world = world();
    run(&mut world, 3300);
    world.node(D1).stubborn = true;
    world.event(D1, LeaseEvent::RetireAll);
    assert!(!advertised(&world, D1).contains(&RESIGNS) && !world.node(D1).leases.all_retired());
    world.node(D1).stubborn = false;
    run(&mut world, 60);
    assert_eq!((advertised(&world, D1).last(), world.node(D1).leases.all_retired()), (Some(&RESIGNS), true));
    // 156/256 of the interval.
    run(&mut world, 620);
    assert_eq!(world.holders(), [D2]);
    world.event(D1, LeaseEvent::Return);
    run(&mut world, 3300);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn a_switchover_is_for_half_a_minute_and_then_priorities_decide_again() {
    let mut world = world();
    run(&mut world, 3300);
    world.node(D1).stubborn = true;
    world.event(D1, LeaseEvent::SwitchOver { group: web(), to: D2 });
    assert!(!advertised(&world, D1).contains(&RESIGNS), "the VIP is there still");
    world.node(D1).stubborn = false;
    // Until the VIP is off, and 156/256 of the interval.
    run(&mut world, 680);
    assert_eq!(world.holders(), [D2]);
    run(&mut world, 30_000);
    assert_eq!(world.holders(), [D2]);
    run(&mut world, 10_000);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn a_director_that_is_less_fit_leaves_the_vip_to_a_fitter_one() {
    let mut world = world();
    run(&mut world, 3300);
    world.event(D1, LeaseEvent::Fitness([(web(), Fitness(500))].into()));
    run(&mut world, 5000);
    assert_eq!(
        (world.holders(), holding(&mut world, D1)),
        (vec![D2], Holding::Backup { priority: 24, master: Some(source(D2)) })
    );
    world.event(D1, LeaseEvent::Ready(false));
    assert_eq!(holding(&mut world, D1), Holding::NotHeld);
    assert!(world.node(D1).leases.vrrp_interest().is_empty());
}

#[test]
fn a_director_with_a_fault_takes_no_part_and_says_why() {
    let mut world = world();
    run(&mut world, 3300);
    world.event(D1, LeaseEvent::Fitness([(web(), Fitness::NONE)].into()));
    run(&mut world, 5000);
    assert_eq!((world.holders(), holding(&mut world, D1)), (vec![D2], Holding::NotHeld));
    let why = "one of its tracks fails, which by VRRP is a fault".to_owned();
    assert_eq!(world.node(D1).leases.obstacles(), [(web(), why)].into());
    world.event(D1, LeaseEvent::Fitness(BTreeMap::new()));
    run(&mut world, 5000);
    assert_eq!((world.holders(), world.node(D1).leases.obstacles()), (vec![D1], Obstacles::new()));
}

#[test]
fn an_owner_is_master_at_once_however_fit_it_is_and_names_another_one() {
    let mut world = world();
    run(&mut world, 3300);
    assert_eq!(world.holders(), [D1]);
    world.event(D2, LeaseEvent::Ready(false));
    world.event(D2, LeaseEvent::Groups(vec![by_vrrp(255)]));
    world.event(D2, LeaseEvent::Fitness([(web(), Fitness(1))].into()));
    world.event(D2, LeaseEvent::Ready(true));
    assert_eq!((world.holders(), advertised(&world, D2)), (vec![D1, D2], vec![255]), "D1 has yet to hear it");
    run(&mut world, 1100);
    assert_eq!(world.holders(), [D2]);
    world.event(D2, LeaseEvent::Advertised(from_stranger(255)));
    assert_eq!(
        world.node(D2).leases.strangers().map(|problem| problem.line()).collect::<Vec<_>>(),
        [
            "the VRRP router 10.0.0.9 on eth0 has the id 51 of VIP group web, and has the priority 255 as this node has, which is for one router alone: give one of them a lower one"
        ]
    );
}

#[test]
fn nobody_takes_a_master_for_dead_that_it_could_not_hear() {
    let mut world = world();
    for node in [D1, D2] {
        world.event(node, LeaseEvent::VrrpEars(VrrpInterest::new()));
    }
    run(&mut world, 10_000);
    assert_eq!((world.holders(), holding(&mut world, D1)), (vec![], Holding::NotHeld));
    assert_eq!(world.node(D1).leases.vrrp_interest(), [("eth0".to_owned(), true)].into(), "it is tried again");
    world.event(D1, ears());
    run(&mut world, 3200);
    assert_eq!(world.holders(), [], "its time begins when it hears");
    run(&mut world, 100);
    assert_eq!(world.holders(), [D1]);
    world.event(D1, LeaseEvent::VrrpEars(VrrpInterest::new()));
    run(&mut world, 5000);
    assert_eq!(world.holders(), [D1], "a master goes on");
}

#[test]
fn a_master_that_cannot_send_says_so_and_leaves_the_vip_to_another_one() {
    let mut world = world();
    run(&mut world, 3300);
    let unsent = |world: &mut World| {
        let why = "Operation not permitted".to_owned();
        world.event(D1, LeaseEvent::Unsent { group: web(), to: vec![crate::vrrp::MULTICAST_V4.into()], why });
        world.node(D1).leases.unsent().map(|problem| problem.line()).collect::<Vec<_>>()
    };
    let said = "this node cannot send VRRP advertisements for VIP group web on eth0 (Operation not permitted), so that other routers take it for dead: let IP protocol 112 out through its firewall";
    assert_eq!((unsent(&mut world), world.holders()), (vec![said.to_owned()], vec![D1]));
    run(&mut world, 1100);
    assert_eq!(world.node(D1).leases.unsent().count(), 0, "the next one has gone out");
    // D2 has heard none of them, and is master too.
    world.event(D1, LeaseEvent::Advertised(from_stranger(100)));
    assert_eq!((unsent(&mut world), world.holders()), (vec![said.to_owned()], vec![]));
}

#[test]
fn a_master_that_does_not_hear_this_one_is_named() {
    let mut world = world();
    run(&mut world, 3300);
    let mut claims = |times: u32| {
        (0..times).for_each(|_| world.event(D1, LeaseEvent::Advertised(from_stranger(90))));
        world.node(D1).leases.strangers().map(|problem| problem.line()).collect::<Vec<_>>()
    };
    assert_eq!(claims(3), [""; 0], "they may have been under way");
    assert_eq!(
        claims(1),
        [
            "the VRRP router 10.0.0.9 on eth0 has the id 51 of VIP group web, and goes on as MASTER though this node is MASTER with a higher priority, which it does not hear: let IP protocol 112 through the firewalls of both"
        ]
    );
    assert_eq!(world.holders(), [D1]);
    assert!(matches!(holding(&mut world, D1), Holding::Master { rivals: 1, .. }), "it is one and the same");
    run(&mut world, 3100);
    world.event(D1, LeaseEvent::Advertised(from_stranger(90)));
    assert!(matches!(holding(&mut world, D1), Holding::Master { rivals: 2, .. }), "it was away in between");
}

#[test]
fn a_group_goes_from_lease_to_vrrp_and_back() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    assert!(matches!(holding(&mut world, D1), Holding::Held { .. }));
    world.event(D1, LeaseEvent::VrrpSources([(web(), source(D1))].into()));
    world.event(D1, ears());
    world.event(D1, LeaseEvent::Groups(vec![by_vrrp(200)]));
    assert_eq!(world.holders(), []);
    world.event(D2, LeaseEvent::Groups(vec![by_vrrp(100)]));
    run(&mut world, 3300);
    assert!(matches!(holding(&mut world, D1), Holding::Master { .. }), "{:?}", holding(&mut world, D1));
    for node in [D1, D2] {
        world.event(node, LeaseEvent::Groups(vec![order(&["192.0.2.10"])]));
    }
    run(&mut world, 1000);
    assert!(matches!(holding(&mut world, D1), Holding::Held { .. }), "{:?}", holding(&mut world, D1));
}

#[test]
fn vips_are_put_on_a_link_with_their_own_ethernet_address_and_another_one_begins_anew() {
    let mut world = world();
    run(&mut world, 3300);
    for (vrid, mac) in [(51, "00:00:5e:00:01:33"), (52, "00:00:5e:00:01:34")] {
        assert_eq!(world.holders(), [D1]);
        for (node, priority) in [(D1, 200), (D2, 100)] {
            let mut order = by_vrrp(priority);
            order.group.vrrp = Some(VrrpInstance { virtual_mac: true, ..VrrpInstance::new(vrid) });
            world.event(node, LeaseEvent::Groups(vec![order]));
        }
        assert_eq!(world.holders(), []);
        run(&mut world, 3400);
        let link = |act: &Effect| if let Effect::Install { link, .. } = act { link.clone() } else { None };
        let link = world.node(D1).log.iter().rev().find_map(link).unwrap();
        assert_eq!((link.over.as_str(), link.mac.to_string().as_str()), ("eth0", mac));
    }
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn routers_that_do_not_go_together_are_named() {
    let mut world = world();
    run(&mut world, 3300);
    let mut heard = |change: fn(&mut HeardAdvertisement)| {
        let mut heard = from_stranger(90);
        change(&mut heard);
        world.event(D1, LeaseEvent::Advertised(heard));
        world.node(D1).leases.strangers().map(|problem| problem.line()).collect::<Vec<_>>()
    };
    assert_eq!(heard(|_| {}), [""; 0]);
    assert_eq!(heard(|heard| heard.vrid = 52), [""; 0], "it is another virtual router");
    let others = heard(|heard| heard.said.as_mut().unwrap().0.addresses = vec![[192, 0, 2, 99].into()]);
    assert_eq!(
        others,
        [
            "the VRRP router 10.0.0.9 on eth0 has the id 51 of VIP group web, and advertises other addresses: give one of them another id, or both the same settings"
        ]
    );
    let version = heard(|heard| heard.said.as_mut().unwrap().0.version = VrrpVersion::V2(Authentication::None));
    assert!(version.len() == 1 && version[0].contains("speaks another version of VRRP"), "{version:?}");
    assert_eq!(heard(|_| {}), [""; 0], "it is in order again");
}

#[test]
fn a_router_whose_advertisements_cannot_be_read_is_named_for_a_minute() {
    let mut world = world();
    run(&mut world, 3300);
    let heard = HeardAdvertisement { said: Err(WireError::NoAddress), ..from_stranger(90) };
    world.event(D1, LeaseEvent::Advertised(HeardAdvertisement { vrid: 52, ..heard.clone() }));
    assert_eq!(world.node(D1).leases.strangers().count(), 0, "it is another virtual router");
    world.event(D1, LeaseEvent::Advertised(heard));
    let said = "the VRRP router 10.0.0.9 on eth0 has the id 51 of VIP group web, and advertises no address: give one of them another id, or both the same settings";
    assert_eq!(world.node(D1).leases.strangers().map(|problem| problem.line()).collect::<Vec<_>>(), [said]);
    run(&mut world, 59_000);
    assert_eq!(world.node(D1).leases.strangers().count(), 1);
    run(&mut world, 3000);
    assert_eq!((world.node(D1).leases.strangers().count(), world.holders()), (0, vec![D1]));
}

/// What a router says that is no member.
fn from_stranger(priority: u8) -> HeardAdvertisement {
    let settings = crate::vrrp::router_settings(&VrrpInstance::new(51), vec![[192, 0, 2, 10].into()]).unwrap();
    let said = Ok((settings.advertisement(priority), None));
    HeardAdvertisement { interface: "eth0".to_owned(), source: [10, 0, 0, 9].into(), to_all: true, vrid: 51, said }
}

#[test]
fn routers_that_sign_by_the_same_key_hear_each_other_and_others_are_named() {
    let mut world = world();
    for (node, priority) in [(D1, 200), (D2, 100)] {
        world.event(node, LeaseEvent::Groups(vec![signed_by(7, priority)]));
    }
    run(&mut world, 5000);
    assert_eq!(world.holders(), [D1]);
    assert_eq!(holding(&mut world, D2), Holding::Backup { priority: 100, master: Some(source(D1)) });
    assert_eq!(world.node(D2).leases.strangers().map(|problem| problem.line()).collect::<Vec<_>>(), [""; 0]);
    for (order, said) in [
        (
            signed_by(8, 200),
            "signs by another key, or as keepalived before 2.4.2 did: give both the same keys, and it a newer keepalived",
        ),
        (by_vrrp(200), "does not sign its advertisements: give it the keys, or another id"),
    ] {
        world.event(D1, LeaseEvent::Groups(vec![order]));
        run(&mut world, 5000);
        assert_eq!(world.holders(), [D1, D2], "D2 does not believe D1: {said}");
        let named = world.node(D2).leases.strangers().map(|problem| problem.line()).collect::<Vec<_>>();
        assert!(named.len() == 1 && named[0].ends_with(said), "{named:?}");
    }
    world.event(D1, LeaseEvent::Groups(vec![signed_by(7, 200)]));
    run(&mut world, 1100);
    assert_eq!((world.holders(), world.node(D2).leases.strangers().count()), (vec![D1], 0));
}

#[test]
fn a_master_that_another_one_does_not_believe_says_that_it_may_be_the_keys() {
    let mut world = world();
    let mut listens = signed_by(7, 200);
    listens.group.vrrp.as_mut().unwrap().hmac.as_mut().unwrap().mode = VrrpHmacMode::ReceiveOnly;
    for (node, order) in [(D1, listens), (D2, signed_by(7, 100))] {
        world.event(node, LeaseEvent::Groups(vec![order]));
    }
    run(&mut world, 10_000);
    assert_eq!(world.holders(), [D1, D2], "D1 does not sign, and D2 believes nothing else");
    let named = world.node(D1).leases.strangers().map(|problem| problem.line()).collect::<Vec<_>>();
    assert!(
        named.len() == 1 && named[0].ends_with("through the firewalls of both, and have both sign by the same keys"),
        "{named:?}"
    );
}
