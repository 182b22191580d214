//! Tests of when the fence needs a transaction or a renewal.

use super::*;
use std::net::Ipv4Addr;

const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 10));
const OTHER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 11));

fn at(millis: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_millis(millis))
}

fn elements(guarded: &[IpAddr], closed: &[IpAddr]) -> Elements {
    let of = |vips: &[IpAddr]| {
        vips.iter().map(|vip| FenceElement { vip: *vip, stops_packets: true }).collect()
    };
    Elements { guarded: of(guarded), closed: of(closed) }
}

fn edit(remove: Elements, add: Elements) -> Option<FenceChange> {
    Some(FenceChange::Edit { remove, add, new_timeouts: false })
}

/// The VIP is held until 300 and guarded until 3000, and the kernel is up to date.
fn held() -> FenceState {
    let mut fence = FenceState::default();
    fence.open(VIP, at(300), at(3000), Packets::Stop, at(0));
    fence.mark_applied();
    fence.renewed(at(0));
    fence
}

#[test]
fn lost_tables_are_rebuilt_and_renewed() {
    let mut fence = held();
    assert_eq!((fence.change(), fence.needs_renewal()), (None, false));
    fence.mark_lost();
    assert_eq!(fence.change(), Some(FenceChange::Replace(elements(&[VIP], &[]))));
    fence.mark_applied();
    assert_eq!((fence.change(), fence.needs_renewal()), (None, true));
}

#[test]
fn renewals_and_new_lifetimes_need_no_transaction() {
    let mut fence = held();
    for now in (75..60_000).step_by(75) {
        if now % 1500 == 0 {
            fence.open(VIP, at(now + 300), at(now + 3000), Packets::Stop, at(now));
        }
        fence.renew(at(now + 300), at(now));
        fence.sweep(at(now));
        assert_eq!((fence.change(), fence.needs_renewal()), (None, true), "{now}");
        fence.mark_applied();
        fence.renewed(at(now));
    }
}

#[test]
fn a_shorter_lease_is_always_renewed() {
    for (until, expected) in [(299, true), (300, false), (309, false), (310, true)] {
        let mut fence = held();
        fence.renew(at(until), at(10));
        assert_eq!(fence.needs_renewal(), expected, "{until}");
    }
}

#[test]
fn earliest_lease_end_wins() {
    let mut fence = held();
    fence.open(OTHER, at(500), at(3000), Packets::Stop, at(200));
    assert_eq!(
        (fence.change(), fence.lease_end()),
        (edit(Elements::default(), elements(&[OTHER], &[])), at(300))
    );
    fence.open(OTHER, at(900), at(3000), Packets::Stop, at(600));
    assert_eq!(fence.lease_end(), at(900), "no lease was running");
}

#[test]
fn a_longer_lifetime_extends_the_armed_time() {
    let mut fence = held();
    fence.open(VIP, at(300), at(60_000), Packets::Stop, at(0));
    let remove = Elements::default();
    let add = Elements::default();
    assert_eq!(fence.change(), Some(FenceChange::Edit { remove, add, new_timeouts: true }));
    assert!(fence.needs_renewal());
    assert!(fence.layout().timeouts.armed() > Duration::from_secs(60));
}

#[test]
fn a_closed_vip_stays_until_it_is_forgotten() {
    let mut fence = held();
    fence.close(VIP, Closed::All);
    assert_eq!(fence.change(), edit(elements(&[VIP], &[]), elements(&[VIP], &[VIP])));
    fence.mark_applied();
    fence.forget(VIP);
    assert_eq!(fence.change(), Some(FenceChange::Replace(Elements::default())));
    fence.mark_applied();
    fence.close(VIP, Closed::All);
    fence.renew(at(600), at(300));
    assert_eq!((fence.change(), fence.needs_renewal()), (None, false));
}

#[test]
fn a_handover_stops_only_claims() {
    let mut fence = held();
    fence.close(VIP, Closed::Claims);
    let add = Elements {
        closed: vec![FenceElement { vip: VIP, stops_packets: false }],
        ..elements(&[VIP], &[])
    };
    assert_eq!(fence.change(), edit(elements(&[VIP], &[]), add));
}

#[test]
fn expired_addresses_are_swept() {
    for (now, expected) in [(2999, None), (3000, Some(FenceChange::Replace(Elements::default())))] {
        let mut fence = held();
        fence.sweep(at(now));
        assert_eq!(fence.change(), expected);
    }
}

#[test]
fn a_first_vip_or_another_hook_rebuilds_the_tables() {
    let mut fence = held();
    let rebuild = Some(FenceChange::Replace(elements(&[VIP], &[])));
    fence.set_renewal_hook(RenewalHook::BeforeFirewall);
    assert_eq!(fence.change(), rebuild);
    fence.forget(VIP);
    fence.mark_applied();
    fence.open(VIP, at(300), at(3000), Packets::Stop, at(0));
    assert_eq!(fence.change(), rebuild);
}

#[test]
fn the_first_ipv6_vip_rebuilds_the_tables() {
    let mut fence = held();
    let v6: IpAddr = "2001:db8::10".parse().unwrap();
    fence.open(v6, at(300), at(3000), Packets::Stop, at(0));
    assert_eq!(fence.change(), Some(FenceChange::Replace(elements(&[VIP, v6], &[]))));
    fence.mark_applied();
    fence.forget(v6);
    assert_eq!(
        (fence.change(), fence.layout().families),
        (edit(elements(&[v6], &[]), Elements::default()), Families::Both)
    );
}
