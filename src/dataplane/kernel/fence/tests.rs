//! Tests of when the fence needs a transaction or a renewal.

use super::*;
use std::net::Ipv4Addr;

const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 10));
const OTHER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 11));

fn at(millis: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_millis(millis))
}

fn elements(guarded: &[IpAddr], closed: &[IpAddr]) -> Elements {
    let of = |vips: &[IpAddr]| vips.iter().map(|vip| Element { vip: *vip, stops_packets: true }).collect();
    Elements { guarded: of(guarded), closed: of(closed) }
}

fn edit(remove: Elements, add: Elements) -> Option<FenceChange> {
    Some(FenceChange::Edit { remove, add, new_timeouts: false })
}

/// The VIP is held until 300 and guarded until 3000, and the kernel is up to date.
fn held() -> Openings {
    let mut openings = Openings::default();
    openings.open(VIP, at(300), at(3000), Packets::Stop, at(0));
    openings.done();
    openings.renewed(at(0));
    openings
}

#[test]
fn lost_tables_are_rebuilt_and_renewed() {
    let mut openings = held();
    assert_eq!((openings.change(), openings.needs_renewal()), (None, false));
    openings.lost();
    assert_eq!(openings.change(), Some(FenceChange::Anew(elements(&[VIP], &[]))));
    openings.done();
    assert_eq!((openings.change(), openings.needs_renewal()), (None, true));
}

#[test]
fn renewals_and_new_lifetimes_need_no_transaction() {
    let mut openings = held();
    for now in (75..60_000).step_by(75) {
        if now % 1500 == 0 {
            openings.open(VIP, at(now + 300), at(now + 3000), Packets::Stop, at(now));
        }
        openings.renew(at(now + 300), at(now));
        openings.sweep(at(now));
        assert_eq!((openings.change(), openings.needs_renewal()), (None, true), "{now}");
        openings.done();
        openings.renewed(at(now));
    }
}

#[test]
fn a_shorter_lease_is_always_renewed() {
    for (until, expected) in [(299, true), (300, false), (309, false), (310, true)] {
        let mut openings = held();
        openings.renew(at(until), at(10));
        assert_eq!(openings.needs_renewal(), expected, "{until}");
    }
}

#[test]
fn earliest_lease_end_wins() {
    let mut openings = held();
    openings.open(OTHER, at(500), at(3000), Packets::Stop, at(200));
    assert_eq!((openings.change(), openings.lease_end()), (edit(Elements::default(), elements(&[OTHER], &[])), at(300)));
    openings.open(OTHER, at(900), at(3000), Packets::Stop, at(600));
    assert_eq!(openings.lease_end(), at(900), "no lease was running");
}

#[test]
fn a_longer_lifetime_extends_the_armed_time() {
    let mut openings = held();
    openings.open(VIP, at(300), at(60_000), Packets::Stop, at(0));
    let (remove, add) = (Elements::default(), Elements::default());
    assert_eq!(openings.change(), Some(FenceChange::Edit { remove, add, new_timeouts: true }));
    assert!(openings.needs_renewal());
    assert!(openings.layout().timeouts.armed() > Duration::from_secs(60));
}

#[test]
fn a_closed_vip_stays_until_it_is_forgotten() {
    let mut openings = held();
    openings.close(VIP, Closed::All);
    assert_eq!(openings.change(), edit(elements(&[VIP], &[]), elements(&[VIP], &[VIP])));
    openings.done();
    openings.forget(VIP);
    assert_eq!(openings.change(), edit(elements(&[VIP], &[VIP]), Elements::default()));
    openings.done();
    openings.close(VIP, Closed::All);
    openings.renew(at(600), at(300));
    assert_eq!((openings.change(), openings.needs_renewal()), (None, false));
}

#[test]
fn a_handover_stops_only_claims() {
    let mut openings = held();
    openings.close(VIP, Closed::Claims);
    let add = Elements { closed: vec![Element { vip: VIP, stops_packets: false }], ..elements(&[VIP], &[]) };
    assert_eq!(openings.change(), edit(elements(&[VIP], &[]), add));
}

#[test]
fn expired_addresses_are_swept() {
    for (now, expected) in [(2999, None), (3000, edit(elements(&[VIP], &[]), Elements::default()))] {
        let mut openings = held();
        openings.sweep(at(now));
        assert_eq!(openings.change(), expected);
    }
}

#[test]
fn the_first_ipv6_vip_rebuilds_the_tables() {
    let mut openings = held();
    let v6: IpAddr = "2001:db8::10".parse().unwrap();
    openings.open(v6, at(300), at(3000), Packets::Stop, at(0));
    assert_eq!(openings.change(), Some(FenceChange::Anew(elements(&[VIP, v6], &[]))));
    openings.done();
    openings.forget(v6);
    assert_eq!(
        (openings.change(), openings.layout().families),
        (edit(elements(&[v6], &[]), Elements::default()), Families::Both)
    );
}
