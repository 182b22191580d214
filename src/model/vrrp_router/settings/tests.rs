//! Tests each limit of the router settings from both sides.

use super::*;
use crate::vrrp_router::Authentication;

const V2: VrrpVersion = VrrpVersion::V2(Authentication::None);
const V3: VrrpVersion = VrrpVersion::V3;

fn ips(texts: &[&str]) -> Vec<IpAddr> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

fn router(version: VrrpVersion) -> RouterSettings {
    RouterSettings::new(version, 1, ips(&["10.9.0.100"])).unwrap()
}

fn accepts(version: VrrpVersion, millis: u64) -> bool {
    router(version).with_interval(Duration::from_millis(millis)).is_ok()
}

#[test]
fn v2_interval_is_1_to_255_seconds() {
    assert_eq!([1000, 2000, 255_000].map(|millis| accepts(V2, millis)), [true; 3]);
    assert_eq!([0, 500, 1500, 256_000].map(|millis| accepts(V2, millis)), [false; 4]);
}

#[test]
fn v3_interval_is_centiseconds_up_to_40_95_s() {
    assert_eq!([10, 1010, 40_950].map(|millis| accepts(V3, millis)), [true; 3]);
    assert_eq!([0, 5, 15, 40_960].map(|millis| accepts(V3, millis)), [false; 4]);
}

#[test]
fn errors_name_value_and_limit() {
    let error = router(V3).with_interval(Duration::from_secs(41)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "advertisement interval is 41s; VRRP version 3 sends multiples of 10ms from 10ms to 40.95s"
    );
    let error = router(V3).with_preempt_delay(Duration::from_secs(1001)).unwrap_err();
    assert_eq!(error.to_string(), "preemption delay is 1001s; the maximum is 1000s");
}

#[test]
fn vrid_and_priority_start_at_1() {
    assert_eq!(RouterSettings::new(V3, 0, ips(&["10.9.0.100"])), Err(SettingsError::Vrid));
    assert_eq!(router(V3).with_priority(0), Err(SettingsError::Priority));
    assert!(router(V3).with_priority(1).is_ok_and(|router| !router.is_owner()));
    assert!(router(V3).with_priority(255).is_ok_and(|router| router.is_owner()));
}

#[test]
fn address_count_and_family_are_checked() {
    let build = |version, addresses| RouterSettings::new(version, 1, addresses).map(|_| ());
    assert_eq!(build(V3, vec![]), Ok(()));
    assert_eq!(build(V3, vec![IpAddr::from([10, 9, 0, 100]); 255]), Ok(()));
    assert_eq!(
        build(V3, vec![IpAddr::from([10, 9, 0, 100]); 256]),
        Err(SettingsError::AddressCount(256))
    );
    assert_eq!(
        [89, 90].map(|count| build(V3, vec![ips(&["fe80::1"])[0]; count])),
        [Ok(()), Err(SettingsError::AddressCount(90))]
    );
    let mixed = ips(&["10.9.0.100", "fe80::1"]);
    assert_eq!(
        build(V3, mixed.clone()),
        Err(SettingsError::Families { first: mixed[0], other: mixed[1] })
    );
}

#[test]
fn ipv6_needs_v3_but_no_link_local_address() {
    let build = |version, addresses| RouterSettings::new(version, 1, ips(addresses)).map(|_| ());
    assert_eq!(build(V3, &["fe80::1", "2001:db8::1"]), Ok(()));
    assert_eq!(build(V2, &["fe80::1"]), Err(SettingsError::Version("fe80::1".parse().unwrap())));
    assert_eq!(build(V3, &["2001:db8::1"]), Ok(()));
}
