//! Checks each service type and forwarding method against `ipvsadm` 1.31 on Linux 7.3, captured
//! with `strace -xx`.

use super::{assert_part_of, bytes, step};
use crate::{Dest, DestKey, Family, IpvsStep, ServiceKey, ServiceOptions, ipvs::wire::attribute};
use lvs_model::{
    ForwardMethod, Persistence, Protocol, Scheduler, SchedulerFlags, Tunnel, TunnelChecksum, Weight,
};
use std::time::Duration;

/// `ipvsadm -A -f 8 -s rr`
const MARK: &str = "\
    01010000380001800600010002000000080005000800000007000600727200000c00070000000000ffffffff080008000000000008000900ffffffff";
/// `ipvsadm -A -f 9 -6 -s rr -p 300 -M 64`
const MARK_OF_IPV6: &str = "\
    0101000038000180060001000a000000080005000900000007000600727200000c00070001000000ffffffff080008002c0100000800090040000000";
/// `ipvsadm -A --sctp-service 10.9.0.100:9000 -s lc`
const SCTP: &str = "\
    010100005400018006000100020000000600020084000000140003000a0900640000000000000000000000000600040023280000070006006c630000\
    0c00070000000000ffffffff080008000000000008000900ffffffff";
/// `ipvsadm -A -u 10.9.0.100:5060 -s rr -p 60 --pe sip -o`
const SIP: &str = "\
    010100005c00018006000100020000000600020011000000140003000a0900640000000000000000000000000600040013c400000700060072720000\
    08000b00736970000c00070005000000ffffffff080008003c00000008000900ffffffff";
/// `ipvsadm -A -t 10.9.0.100:443 -s sh -b sh-fallback,sh-port`
const FLAGS: &str = "\
    010100005400018006000100020000000600020006000000140003000a0900640000000000000000000000000600040001bb00000700060073680000\
    0c00070018000000ffffffff080008000000000008000900ffffffff";
/// `ipvsadm -a -t 10.9.0.100:80 -r 10.9.0.22:80 -i --tun-type gue --tun-port 6080 --tun-remcsum`
const GUE: &str = "\
    050100005400018006000100020000000600020006000000140003000a09006400000000000000000000000006000400005000000500060000000000\
    0c00070000000000ffffffff080008000000000008000900ffffffff6000028006000b0002000000140001000a090016000000000000000000000000\
    06000200005000000800030002000000080004000100000005000d000100000006000e0017c0000006000f0002000000080005000000000008000600\
    00000000";
/// `ipvsadm -a -t 10.9.0.100:80 -r 10.9.0.23:80 -i --tun-type gre --tun-csum`
const GRE: &str = "\
    050100005400018006000100020000000600020006000000140003000a09006400000000000000000000000006000400005000000500060000000000\
    0c00070000000000ffffffff080008000000000008000900ffffffff6000028006000b0002000000140001000a090017000000000000000000000000\
    06000200005000000800030002000000080004000100000005000d000200000006000e000000000006000f0001000000080005000000000008000600\
    00000000";
/// `ipvsadm -a -t 10.9.0.100:80 -r 10.9.0.24:8080 -m -w 3`
const NAT: &str = "\
    050100005400018006000100020000000600020006000000140003000a09006400000000000000000000000006000400005000000500060000000000\
    0c00070000000000ffffffff080008000000000008000900ffffffff6000028006000b0002000000140001000a090018000000000000000000000000\
    060002001f9000000800030000000000080004000300000005000d000000000006000e000000000006000f0000000000080005000000000008000600\
    00000000";

fn service(protocol: Protocol, port: u16) -> ServiceKey {
    ServiceKey::Address { protocol, address: [10, 9, 0, 100].into(), port }
}

fn persistent(seconds: u64, ipv6_prefix: u8, engine: Option<&str>) -> Persistence {
    let engine = engine.map(|engine| engine.parse().unwrap());
    Persistence { timeout: Duration::from_secs(seconds), ipv4_prefix: 32, ipv6_prefix, engine }
}

#[test]
fn all_service_types_match_ipvsadm() {
    let plain = |scheduler, family| ServiceOptions::plain(&scheduler, family);
    let v4 = Family::V4;
    let v6 = Family::V6;
    for (key, options, theirs) in [
        (ServiceKey::Mark { mark: 8, family: v4 }, plain(Scheduler::Rr, v4), MARK),
        (
            ServiceKey::Mark { mark: 9, family: v6 },
            plain(Scheduler::Rr, v6).persistent(&persistent(300, 64, None), v6),
            MARK_OF_IPV6,
        ),
        (service(Protocol::Sctp, 9000), plain(Scheduler::Lc, v4), SCTP),
        (
            service(Protocol::Udp, 5060),
            plain(Scheduler::Rr, v4)
                .with_flags(SchedulerFlags::default(), true)
                .persistent(&persistent(60, 128, Some("sip")), v4),
            SIP,
        ),
        (
            service(Protocol::Tcp, 443),
            plain(Scheduler::Sh, v4).with_flags(SchedulerFlags::new(3), false),
            FLAGS,
        ),
    ] {
        assert_part_of(
            &step(&IpvsStep::AddService(key, options)),
            &bytes(theirs),
            &[attribute::SERVICE],
        );
    }
}

#[test]
fn all_forwarding_methods_match_ipvsadm() {
    let gue = ForwardMethod::Tun(Tunnel::Gue { port: 6080, checksum: TunnelChecksum::Remote });
    for (host, port, method, weight, theirs) in [
        (22, 80, gue, 1, GUE),
        (23, 80, ForwardMethod::Tun(Tunnel::Gre(TunnelChecksum::Full)), 1, GRE),
        (24, 8080, ForwardMethod::Nat, 3, NAT),
    ] {
        let dest = DestKey { address: [10, 9, 0, host].into(), port };
        let add = IpvsStep::AddDest(
            service(Protocol::Tcp, 80),
            dest,
            Dest::plain(Weight(weight), method),
        );
        assert_part_of(&step(&add), &bytes(theirs), &[attribute::SERVICE, attribute::DEST]);
    }
}
