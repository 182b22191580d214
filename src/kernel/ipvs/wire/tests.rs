//! Checks against netlink payloads captured from `ipvsadm` 1.31 on Linux 6.1 (x86-64) with `strace
//! -xx`.

use super::{
    Dest, DestKey, DumpedService, Family, Forward, IpvsStep, ServiceKey, ServiceOptions, attribute,
    attributes_of, body, change, dump_dests, get_family, get_service, nested, read_dest,
    read_family, read_info, read_service,
};
use crate::{
    DataPlaneError,
    netlink::frame::{Request, frames},
};
use lvs_model::{ForwardMethod, Protocol, Scheduler, Weight};
use proptest::prelude::*;
use std::{assert_matches, collections::BTreeMap, net::IpAddr};

mod kinds;

/// `ipvsadm -A -t 10.9.0.100:80 -s wlc`
const ADD_SERVICE: &str = "\
    010100005400018006000100020000000600020006000000140003000a090064000000000000000000000000060004000050000008000600776c6300\
    0c00070000000000ffffffff080008000000000008000900ffffffff";
/// `ipvsadm -A -u 10.9.0.100:53 -s sh -p 360 -M 255.255.255.0`
const ADD_PERSISTENT_SERVICE: &str = "\
    010100005400018006000100020000000600020011000000140003000a09006400000000000000000000000006000400003500000700060073680000\
    0c00070001000000ffffffff080008006801000008000900ffffff00";
/// `ipvsadm -E -u 10.9.0.100:53 -s mh -b mh-port`
const EDIT_SERVICE: &str = "\
    020100005400018006000100020000000600020011000000140003000a0900640000000000000000000000000600040000350000070006006d680000\
    0c00070010000000ffffffff080008000000000008000900ffffffff";
/// `ipvsadm -D -t 10.9.0.100:80`
const REMOVE_SERVICE: &str = "\
    030100005400018006000100020000000600020006000000140003000a09006400000000000000000000000006000400005000000500060000000000\
    0c00070000000000ffffffff080008000000000008000900ffffffff";
/// `ipvsadm -a -t 10.9.0.100:80 -r 10.9.0.21:80 -g -w 7`
const ADD_DEST: &str = "\
    050100005400018006000100020000000600020006000000140003000a09006400000000000000000000000006000400005000000500060000000000\
    0c00070000000000ffffffff080008000000000008000900ffffffff6000028006000b0002000000140001000a090015000000000000000000000000\
    06000200005000000800030003000000080004000700000005000d000000000006000e000000000006000f0000000000080005000000000008000600\
    00000000";
/// `ipvsadm -e -t 10.9.0.100:80 -r 10.9.0.21:80 -g -w 0 -x 10 -y 5`
const EDIT_DEST: &str = "\
    060100005400018006000100020000000600020006000000140003000a09006400000000000000000000000006000400005000000500060000000000\
    0c00070000000000ffffffff080008000000000008000900ffffffff6000028006000b0002000000140001000a090015000000000000000000000000\
    06000200005000000800030003000000080004000000000005000d000000000006000e000000000006000f0000000000080005000a00000008000600\
    05000000";
/// `ipvsadm -d -t 10.9.0.100:80 -r 10.9.0.21:80`
const REMOVE_DEST: &str = "\
    070100005400018006000100020000000600020006000000140003000a09006400000000000000000000000006000400005000000500060000000000\
    0c00070000000000ffffffff080008000000000008000900ffffffff6000028006000b0002000000140001000a090015000000000000000000000000\
    06000200005000000800030003000000080004000100000005000d000000000006000e000000000006000f0000000000080005000000000008000600\
    00000000";
/// Response to `ipvsadm -Ln`: the version.
const INFO: &str = "0e01000008000100010201000800020000100000";
/// Response to `ipvsadm -Ln`: a UDP service with scheduler flags.
const UDP_SERVICE: &str = "\
    010100005401010006000100020000000600020011000000140003000a0900640000000000000000000000000600040000350000070006006d680000\
    0c00070012000000ffffffff080008000000000008000900ffffffff60000a000800010000000000080002000000000008000300000000000c000400\
    000000000000000004000b000c0005000000000000000000080006000000000008000700000000000800080000000000080009000000000008000a00\
    00000000a0000c000c000100000000000000000004000b000c000200000000000000000004000b000c000300000000000000000004000b000c000400\
    000000000000000004000b000c000500000000000000000004000b000c000600000000000000000004000b000c000700000000000000000004000b00\
    0c000800000000000000000004000b000c000900000000000000000004000b000c000a000000000000000000";
/// Response to `ipvsadm -Ln`: a TCP service.
const TCP_SERVICE: &str = "\
    010100005401010006000100020000000600020006000000140003000a090064000000000000000000000000060004000050000008000600776c6300\
    0c00070002000000ffffffff080008000000000008000900ffffffff60000a000800010000000000080002000000000008000300000000000c000400\
    000000000000000004000b000c0005000000000000000000080006000000000008000700000000000800080000000000080009000000000008000a00\
    00000000a0000c000c000100000000000000000004000b000c000200000000000000000004000b000c000300000000000000000004000b000c000400\
    000000000000000004000b000c000500000000000000000004000b000c000600000000000000000004000b000c000700000000000000000004000b00\
    0c000800000000000000000004000b000c000900000000000000000004000b000c000a000000000000000000";
/// Response to `ipvsadm -Ln`: a firewall mark service.
const FWMARK_SERVICE: &str = "\
    010100003c0101000600010002000000080005004d00000007000600727200000c00070002000000ffffffff080008000000000008000900ffffffff\
    64000a0008000100000000000800020000000000080003000000000004000b000c000400000000000000000004000b000c0005000000000000000000\
    080006000000000008000700000000000800080000000000080009000000000008000a0000000000a0000c000c000100000000000000000004000b00\
    0c000200000000000000000004000b000c000300000000000000000004000b000c000400000000000000000004000b000c0005000000000000000000\
    04000b000c000600000000000000000004000b000c000700000000000000000004000b000c000800000000000000000004000b000c00090000000000\
    0000000004000b000c000a000000000000000000";
/// Response to `ipvsadm -Ln`: a destination.
const DEST: &str = "\
    050100007c010200140001000a09001500000000000000000000000006000200005000000800030003000000080004000000000005000d0000000000\
    06000e000000000006000f0000000000080005000a000000080006000500000008000700000000000800080000000000080009000000000006000b00\
    0200000064000a0008000100000000000800020000000000080003000000000004000b000c000400000000000000000004000b000c00050000000000\
    00000000080006000000000008000700000000000800080000000000080009000000000008000a0000000000a0000c000c0001000000000000000000\
    04000b000c000200000000000000000004000b000c000300000000000000000004000b000c000400000000000000000004000b000c00050000000000\
    0000000004000b000c000600000000000000000004000b000c000700000000000000000004000b000c000800000000000000000004000b000c000900\
    000000000000000004000b000c000a000000000000000000";
/// Request of `ipvsadm -Ln`: dump destinations.
const DUMP_DESTS: &str = "\
    080100003000018006000100020000000600020006000000140003000a0900640000000000000000000000000600040000500000";

const FAMILY: u16 = 0x16;

pub(in super::super) fn bytes(hex: &str) -> Vec<u8> {
    hex.as_bytes()
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}

/// Checks a request's header and returns its payload.
pub(in super::super) fn payload(request: &Request, kind: u16, flags: u16) -> Vec<u8> {
    let bytes: Vec<u8> = request.with_sequence(77).collect();
    let frames: Vec<_> = frames(&bytes).map(Result::unwrap).collect();
    assert_eq!(
        (frames.len(), frames[0].kind, frames[0].flags, frames[0].sequence),
        (1, kind, flags, 77)
    );
    frames[0].payload.to_vec()
}

fn step(step: &IpvsStep) -> Vec<u8> {
    let [request] = &change(FAMILY, step)[..] else { panic!("{step} is not one request") };
    payload(request, FAMILY, 0x5)
}

fn tcp() -> ServiceKey {
    ServiceKey::Address {
        protocol: Protocol::Tcp,
        address: IpAddr::from([10, 9, 0, 100]),
        port: 80,
    }
}

fn udp() -> ServiceKey {
    ServiceKey::Address {
        protocol: Protocol::Udp,
        address: IpAddr::from([10, 9, 0, 100]),
        port: 53,
    }
}

fn server() -> DestKey {
    DestKey { address: IpAddr::from([10, 9, 0, 21]), port: 80 }
}

fn plain(scheduler: Scheduler) -> ServiceOptions {
    ServiceOptions::plain(&scheduler, Family::V4)
}

/// The nested attributes of `kind`.
fn inner(payload: &[u8], kind: u16) -> BTreeMap<u16, Vec<u8>> {
    attributes_of(nested(payload, kind).unwrap())
        .map(Result::unwrap)
        .map(|(kind, value)| (kind, value.to_vec()))
        .collect()
}

/// Asserts the same command and a subset of ipvsadm's attributes. ipvsadm also sends the whole
/// service and tunnel options, which the kernel does not need.
fn assert_part_of(ours: &[u8], theirs: &[u8], nests: &[u16]) {
    assert_eq!(ours[..4], theirs[..4]);
    for kind in nests {
        let theirs = inner(theirs, *kind);
        for (name, value) in inner(ours, *kind) {
            assert_eq!(theirs.get(&name), Some(&value), "attribute {name} in {kind}");
        }
    }
}

#[test]
fn service_requests_match_ipvsadm() {
    let persistent = ServiceOptions {
        flags: 1,
        timeout_s: 360,
        netmask: u32::from_ne_bytes([255, 255, 255, 0]),
        ..plain(Scheduler::Sh)
    };
    let flagged = ServiceOptions { flags: 0x10, ..plain(Scheduler::Mh) };
    assert_eq!(step(&IpvsStep::AddService(tcp(), plain(Scheduler::Wlc))), bytes(ADD_SERVICE));
    assert_eq!(step(&IpvsStep::AddService(udp(), persistent)), bytes(ADD_PERSISTENT_SERVICE));
    assert_eq!(step(&IpvsStep::EditService(udp(), flagged)), bytes(EDIT_SERVICE));
    assert_part_of(
        &step(&IpvsStep::RemoveService(tcp())),
        &bytes(REMOVE_SERVICE),
        &[attribute::SERVICE],
    );
}

#[test]
fn destination_requests_match_ipvsadm() {
    let both = [attribute::SERVICE, attribute::DEST];
    let limited = Dest {
        weight: 0,
        forward: Forward::Direct,
        upper_threshold: 10,
        lower_threshold: 5,
        conntrack: false,
    };
    let seven = Dest::plain(Weight(7), ForwardMethod::Dr);
    assert_part_of(&step(&IpvsStep::AddDest(tcp(), server(), seven)), &bytes(ADD_DEST), &both);
    assert_part_of(&step(&IpvsStep::EditDest(tcp(), server(), limited)), &bytes(EDIT_DEST), &both);
}

#[test]
fn removal_first_sets_weight_zero() {
    let both = [attribute::SERVICE, attribute::DEST];
    let limited = Dest {
        weight: 7,
        forward: Forward::Direct,
        upper_threshold: 10,
        lower_threshold: 5,
        conntrack: false,
    };
    let [edit, remove] = &change(FAMILY, &IpvsStep::RemoveDest(tcp(), server(), limited))[..]
    else {
        panic!("not two requests")
    };
    assert_part_of(&payload(edit, FAMILY, 0x5), &bytes(EDIT_DEST), &both);
    assert_part_of(&payload(remove, FAMILY, 0x5), &bytes(REMOVE_DEST), &both);
}

#[test]
fn queries_match_ipvsadm() {
    assert_eq!(payload(&dump_dests(FAMILY, &tcp()), FAMILY, 0x301), bytes(DUMP_DESTS));
    // Both queries identify the service in the same way.
    let [command, rest @ ..] = &payload(&get_service(FAMILY, &tcp()), FAMILY, 0x5)[..] else {
        panic!("no command")
    };
    assert_eq!((*command, rest), (4, &bytes(DUMP_DESTS)[1..]));
    // libnl sends controller version 0 and pads the name differently, but the attribute is the
    // same.
    let ours = payload(&get_family(), 0x10, 0x5);
    assert_eq!(
        attributes_of(body(&ours).unwrap()).map(Result::unwrap).collect::<Vec<_>>(),
        [(2, &b"IPVS\0"[..])]
    );
}

#[test]
fn parses_kernel_services() {
    let flagged = ServiceOptions { flags: 0x10, ..plain(Scheduler::Mh) };
    assert_eq!(
        read_service(&bytes(TCP_SERVICE)).unwrap(),
        DumpedService::Service(tcp(), plain(Scheduler::Wlc))
    );
    assert_eq!(read_service(&bytes(UDP_SERVICE)).unwrap(), DumpedService::Service(udp(), flagged));
    assert_eq!(
        read_service(&bytes(FWMARK_SERVICE)).unwrap(),
        DumpedService::Service(
            ServiceKey::Mark { mark: 77, family: Family::V4 },
            plain(Scheduler::Rr)
        )
    );
}

#[test]
fn parses_destination_info_and_family() {
    let limited = Dest {
        weight: 0,
        forward: Forward::Direct,
        upper_threshold: 10,
        lower_threshold: 5,
        conntrack: false,
    };
    assert_eq!(read_dest(&bytes(DEST), &tcp()).unwrap(), (server(), limited));
    assert_eq!(read_info(&bytes(INFO)).unwrap(), (0x010201, 4096));
    let family = "01020000090002004950565300000000060001001600000008000300010000000800040000000000";
    assert_eq!(read_family(&bytes(family)).unwrap(), 0x16);
}

#[test]
fn truncated_entries_are_errors() {
    for (whole, keys) in [(bytes(TCP_SERVICE), 0), (bytes(DEST), 1)] {
        for end in 0..whole.len() {
            let cut = &whole[..end];
            let is_error = if keys == 0 {
                read_service(cut).is_err()
            } else {
                read_dest(cut, &tcp()).is_err()
            };
            assert!(is_error, "{end} of {} bytes parsed as an entry", whole.len());
        }
    }
}

#[test]
fn extended_ack_text_is_parsed_capped_or_not() {
    // NLMSG_ERROR(-3), capped: only the request's header is echoed, then NLMSGERR_ATTR_MSG.
    let capped = bytes(
        "30000000020000034d000000aabbccddfdffffff68000000160005004d000000aabbccdd09000100676f6e6500000000",
    );
    let frame = frames(&capped).next().unwrap().unwrap();
    let refusal = frame.acknowledgement().unwrap().unwrap().unwrap_err();
    assert_eq!((refusal.errno, refusal.text.as_deref()), (3, Some("gone")));
    // Not capped: the request's 20 bytes, then the text.
    let whole = bytes(
        "34000000020000024d000000aabbccddfdffffff14000000160005004d000000aabbccdd0301000009000100676f6e6500000000",
    );
    let frame = frames(&whole).next().unwrap().unwrap();
    assert_eq!(
        frame.acknowledgement().unwrap().unwrap().unwrap_err().text.as_deref(),
        Some("gone")
    );
    // Without NLM_F_ACK_TLVS, nothing after the request is parsed.
    let silent = bytes("24000000020000014d000000aabbccddfdffffff68000000160005004d000000aabbccdd");
    assert_eq!(
        frames(&silent)
            .next()
            .unwrap()
            .unwrap()
            .acknowledgement()
            .unwrap()
            .unwrap()
            .unwrap_err()
            .text,
        None
    );
}

#[test]
fn parsing_stops_at_the_first_broken_frame() {
    let good: Vec<u8> = get_family().with_sequence(1).collect();
    let mut two = [good.clone(), good.clone()].concat();
    assert_eq!(frames(&two).filter(Result::is_ok).count(), 2);
    two.truncate(two.len() - 3);
    let seen: Vec<bool> = frames(&two).map(|frame| frame.is_ok()).collect();
    assert_eq!(seen, [true, false]);
    let shorter_than_a_header = [&[8, 0, 0, 0][..], &good[4..]].concat();
    assert_matches!(frames(&shorter_than_a_header).next(), Some(Err(DataPlaneError::Malformed(_))));
}

proptest! {
    #[test]
    fn parsers_never_panic(
        noise in proptest::collection::vec(any::<u8>(), 0..300),
        at in 0_usize..300,
    ) {
        for frame in frames(&noise).flatten() {
            let _ = frame.acknowledgement();
        }
        let mut service = bytes(TCP_SERVICE);
        let mut dest = bytes(DEST);
        for (index, byte) in noise.iter().take(4).enumerate() {
            let place = (at + index) % service.len();
            service[place] = *byte;
            dest[place] = *byte;
        }
        for payload in [&noise, &service, &dest] {
            let _ = (
                read_service(payload),
                read_dest(payload, &tcp()),
                read_info(payload),
                read_family(payload),
            );
        }
    }
}
