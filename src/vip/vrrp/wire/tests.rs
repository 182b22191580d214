//! Wire format tests, with messages produced by other programs.

use super::*;
use lvs_model::vrrp_router::RouterSettings;
use proptest::prelude::*;

/// Captured from two instances of keepalived 2.2.7: source, priority, payload.
const KEEPALIVED: [(&str, u8, &str); 4] = [
    ("10.9.0.1", 150, "31339601006443610a090064"),
    ("10.9.0.2", 100, "31336401006475600a090064"),
    ("10.9.0.1", 0, "313300010064d9610a090064"),
    ("10.9.0.2", 0, "313300010064d9600a090064"),
];

// Computed by an independent Python script (RFC 1071).
const V2_PLAIN: &str = "21336402000165ee0a0900640a0900650000000000000000";
const V2_SECRET: &str = "213396010103010f0a0900647365637265740000";
const V3_IPV6: &str =
    "3107c80200fadb87fe80000000000000000000000000000120010db8000000000000000000000001";
/// As keepalived sends it when `virtual_ipaddress` has no link-local address.
const V3_IPV6_GLOBAL: &str = "3134640100643d8520010db8000000000000000000000100";
const V3_MESSAGE_ONLY: &str = "3133960100642dfa0a090064";

const FORMS: [ChecksumForm; 2] = [ChecksumForm::PseudoHeader, ChecksumForm::MessageOnly];

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn advertisement(
    version: VrrpVersion,
    vrid: u8,
    priority: u8,
    millis: u64,
    addresses: &[&str],
) -> Advertisement {
    let addresses = addresses.iter().copied().map(ip).collect();
    Advertisement { version, vrid, priority, interval: Duration::from_millis(millis), addresses }
}

/// Asserts that `expected` encodes to `hex` and decodes from it.
fn assert_same(
    hex: &str,
    source: &str,
    destination: IpAddr,
    form: ChecksumForm,
    expected: &Advertisement,
) {
    assert_eq!(decode(&bytes(hex), ip(source), destination).as_ref(), Ok(expected));
    assert_eq!(encode(expected, ip(source), destination, form), bytes(hex));
}

/// The message with one byte changed and the checksum corrected.
fn changed(hex: &str, at: usize, value: u8) -> Vec<u8> {
    let mut message = bytes(hex);
    message[at] = value;
    fix_checksum(&mut message);
    message
}

/// Writes the IPv4 checksum without a pseudo header.
fn fix_checksum(message: &mut [u8]) {
    message[6..8].fill(0);
    let sum = checksum(message, ChecksumForm::MessageOnly, ip("10.9.0.1"), MULTICAST_V4.into());
    message[6..8].copy_from_slice(&sum.to_be_bytes());
}

fn decode_v4(message: &[u8]) -> Result<Advertisement, WireError> {
    decode(message, ip("10.9.0.1"), MULTICAST_V4.into())
}

#[test]
fn keepalived_messages_round_trip() {
    for (source, priority, hex) in KEEPALIVED {
        let expected = advertisement(VrrpVersion::V3, 51, priority, 1000, &["10.9.0.100"]);
        assert_same(hex, source, MULTICAST_V4.into(), ChecksumForm::PseudoHeader, &expected);
    }
}

#[test]
fn v3_ipv4_checksum_may_omit_pseudo_header() {
    let expected = advertisement(VrrpVersion::V3, 51, 150, 1000, &["10.9.0.100"]);
    assert_same(
        V3_MESSAGE_ONLY,
        "10.9.0.1",
        MULTICAST_V4.into(),
        ChecksumForm::MessageOnly,
        &expected,
    );
}

#[test]
fn v3_ipv6_checksum_includes_pseudo_header() {
    let expected = advertisement(VrrpVersion::V3, 7, 200, 2500, &["fe80::1", "2001:db8::1"]);
    for form in FORMS {
        assert_same(V3_IPV6, "fe80::a", MULTICAST_V6.into(), form, &expected);
    }
    assert_eq!(
        decode(&bytes(V3_IPV6), ip("fe80::b"), MULTICAST_V6.into()),
        Err(WireError::Checksum)
    );
}

#[test]
fn v2_round_trips_with_and_without_password() {
    let plain = advertisement(
        VrrpVersion::V2(Authentication::None),
        51,
        100,
        1000,
        &["10.9.0.100", "10.9.0.101"],
    );
    let password = Authentication::SimpleText(Password::from_text("secret"));
    let secret = advertisement(VrrpVersion::V2(password), 51, 150, 3000, &["10.9.0.100"]);
    for form in FORMS {
        assert_same(V2_PLAIN, "10.9.0.1", MULTICAST_V4.into(), form, &plain);
        assert_same(V2_SECRET, "10.9.0.1", MULTICAST_V4.into(), form, &secret);
    }
}

#[test]
fn password_is_truncated_and_redacted() {
    assert_eq!(Password::from_text("longpassword"), Password(*b"longpass"));
    assert_eq!(format!("{:?}", Password::from_text("secret")), "Password(..)");
}

#[test]
fn ethernet_padding_is_ignored() {
    for hex in [KEEPALIVED[0].2, V2_SECRET] {
        let padded = [bytes(hex), vec![0xff; 14]].concat();
        assert_eq!(decode_v4(&padded), decode_v4(&bytes(hex)));
        assert!(decode_v4(&padded).is_ok());
    }
}

#[test]
fn truncated_message_is_rejected() {
    for hex in [KEEPALIVED[0].2, V2_SECRET] {
        let message = bytes(hex);
        for length in 0..message.len() {
            let needed = if length < HEADER_BYTES { HEADER_BYTES } else { message.len() };
            assert_eq!(decode_v4(&message[..length]), Err(WireError::Short { length, needed }));
            assert_eq!(
                vrid(&message[..length]),
                if length > 1 { 51 } else { 0 },
                "the VRID is still readable"
            );
        }
    }
}

#[test]
fn each_invalid_field_has_its_own_error() {
    let v3 = KEEPALIVED[0].2;
    assert_eq!(decode_v4(&changed(v3, 0, 0x41)), Err(WireError::Version(4)));
    assert_eq!(decode_v4(&changed(v3, 0, 0x32)), Err(WireError::Type(2)));
    assert_eq!(decode_v4(&changed(v3, 1, 0)), Err(WireError::Vrid));
    assert!(decode_v4(&changed("3133960000640000", 3, 0)).unwrap().addresses.is_empty());
    assert_eq!(decode_v4(&changed(v3, 5, 0)), Err(WireError::Interval));
    assert_eq!(decode_v4(&changed(V2_PLAIN, 4, 2)), Err(WireError::Authentication(2)));
    assert_eq!(
        decode(&bytes(V2_PLAIN), ip("fe80::a"), MULTICAST_V6.into()),
        Err(WireError::Version(2))
    );
    assert_eq!(decode(&bytes(v3), ip("10.9.0.1"), MULTICAST_V6.into()), Err(WireError::Families));
}

#[test]
fn ipv6_accepts_global_first_address() {
    let expected = advertisement(VrrpVersion::V3, 52, 100, 1000, &["2001:db8::100"]);
    assert_same(
        V3_IPV6_GLOBAL,
        "fe80::a",
        MULTICAST_V6.into(),
        ChecksumForm::PseudoHeader,
        &expected,
    );
}

#[test]
fn reserved_bits_are_ignored() {
    let expected = advertisement(VrrpVersion::V3, 51, 150, 1000, &["10.9.0.100"]);
    assert_eq!(decode_v4(&changed(KEEPALIVED[0].2, 4, 0xf0)), Ok(expected));
}

#[test]
fn forwarded_packet_is_rejected() {
    assert_eq!(check_hop_limit(255), Ok(()));
    assert_eq!(check_hop_limit(254), Err(WireError::HopLimit(254)));
}

#[test]
fn single_bit_error_is_detected() {
    for bit in 0..bytes(V2_SECRET).len() * 8 {
        let mut message = bytes(V2_SECRET);
        message[bit / 8] ^= 1 << (bit % 8);
        assert!(decode_v4(&message).is_err(), "bit {bit}");
    }
}

fn any_settings() -> impl Strategy<Value = RouterSettings> {
    let passwords = any::<[u8; 8]>().prop_map(|bytes| Authentication::SimpleText(Password(bytes)));
    let authentication = prop_oneof![Just(Authentication::None), passwords];
    let v4 = || prop::collection::vec(any::<[u8; 4]>().prop_map(IpAddr::from), 1..=255);
    let v6 = prop::collection::vec(any::<[u8; 16]>().prop_map(IpAddr::from), 1..=89);
    let v2 = (
        authentication.prop_map(VrrpVersion::V2),
        v4(),
        (1..=255_u64).prop_map(Duration::from_secs),
    );
    let centiseconds = || (1..=4095_u64).prop_map(|count| Duration::from_millis(count * 10));
    let v3 = (Just(VrrpVersion::V3), prop_oneof![v4(), v6], centiseconds());
    (prop_oneof![v2, v3], 1..=255_u8).prop_map(|((version, addresses, interval), vrid)| {
        RouterSettings::new(version, vrid, addresses)
            .and_then(|settings| settings.with_interval(interval))
            .unwrap()
    })
}

proptest! {
    #[test]
    fn decoder_never_panics(
        mut message in prop::collection::vec(any::<u8>(), 0..60), is_valid: bool, v2: bool,
    ) {
        // Give half of them a valid header and checksum, so that decoding reaches the fields.
        if is_valid && message.len() >= 20 {
            message.truncate(message.len() / 4 * 4);
            message[0] = if v2 { 0x21 } else { 0x31 };
            message[3] = u8::try_from(message.len() / 4).unwrap() - if v2 { 4 } else { 2 };
            fix_checksum(&mut message);
            prop_assert_ne!(decode_v4(&message), Err(WireError::Checksum));
        }
        let _ = decode_v4(&message);
        let _ = decode(&message, ip("fe80::a"), MULTICAST_V6.into());
    }

    #[test]
    fn all_settings_round_trip(
        settings in any_settings(), priority: u8, form in prop::sample::select(&FORMS[..]),
    ) {
        let sent = settings.advertisement(priority);
        let (source, destination) = match sent.addresses[0] {
            IpAddr::V4(_) => (ip("10.9.0.1"), MULTICAST_V4.into()),
            IpAddr::V6(_) => (ip("fe80::a"), MULTICAST_V6.into()),
        };
        let payload = encode(&sent, source, destination, form);
        prop_assert_eq!(decode(&payload, source, destination), Ok(sent));
    }
}
