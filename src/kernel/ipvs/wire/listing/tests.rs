//! Checks against netlink payloads captured from `ipvsadm` 1.31 on Linux 7.3 with `strace -xx`.

use super::*;
use crate::{
    IpvsStep,
    ipvs::wire::tests::{bytes, payload},
};
use lvs_model::Protocol;

/// The request of `ipvsadm --set 900 120 301`.
const SET_TIMEOUTS: &str = "0c01000008000400840300000800050078000000080006002d010000";
/// The response to `ipvsadm -L --timeout` after `--set 0 0 77`.
const TIMEOUTS: &str = "0c01000008000400840300000800050078000000080006004d000000";

#[test]
fn single_timeout_request_matches_ipvsadm() {
    let theirs = bytes(SET_TIMEOUTS);
    for (attribute, seconds) in TIMEOUT_ATTRIBUTES.into_iter().zip([900, 120, 301]) {
        let ours = payload(&one_timeout(0x16, attribute, seconds), 0x16, 0x5);
        assert_eq!(ours[..4], theirs[..4]);
        let same = |found: Result<(u16, &[u8]), _>| {
            found.unwrap() == (attribute, &seconds.to_ne_bytes()[..])
        };
        assert_eq!(attributes_of(body(&ours).unwrap()).count(), 1);
        assert!(
            attributes_of(body(&ours).unwrap()).all(same)
                && attributes_of(body(&theirs).unwrap()).any(same)
        );
    }
}

#[test]
fn parses_kernel_timeouts() {
    assert_eq!(
        read_timeouts(&bytes(TIMEOUTS)).unwrap(),
        Timeouts { tcp: 900, tcp_fin: 120, udp: 77 }
    );
}

#[test]
fn wide_counters_override_narrow_ones() {
    let narrow = Attributes::default().put_u32(1, 7).put_u32(10, 9);
    let wide = Attributes::default().put(1, &(1_u64 << 40).to_ne_bytes());
    let inner = Attributes::default().nest(10, &narrow).nest(12, &wide);
    let read = read_counters(inner.bytes(), [10, 12]).unwrap();
    assert_eq!((read.connections, read.out_bytes_per_s), (1 << 40, 9));
}

#[test]
fn zero_targets_one_service_or_all() {
    let key =
        ServiceKey::Address { protocol: Protocol::Tcp, address: [10, 0, 0, 100].into(), port: 80 };
    let removed = payload(&wire::change(0x16, &IpvsStep::RemoveService(key))[0], 0x16, 0x5);
    let zeroed = payload(&wire::zero(0x16, Some(&key)), 0x16, 0x5);
    assert_eq!(
        (zeroed[0], &zeroed[1..]),
        (command::ZERO, &removed[1..]),
        "the service is identified as in a removal"
    );
    assert_eq!(payload(&wire::zero(0x16, None), 0x16, 0x5), [command::ZERO, 1, 0, 0]);
}
