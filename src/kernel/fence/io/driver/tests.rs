//! The fence on a real kernel. `cluster-tests/kernel-tests.sh` runs each test in a new namespace.

use super::*;
use crate::{
    fence::{
        TICKET_LIFETIME,
        tables::{TableProtocol, tables},
    },
    io::tests::lab::{lab, run},
    links::io::packet::arp_socket,
    netlink::frame::{attributes_of, text_of},
    nftables::{
        batch::in_table,
        expr::Expr,
        io::install,
        table::{ChainHook, Table},
        uapi::GET_CHAIN,
    },
};
use socket2::{Domain, Type};
use std::{
    io::Read as _,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    thread,
};

const VIP4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 10);
const VIP: IpAddr = IpAddr::V4(VIP4);
const SERVED: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 11));
const OTHER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 12));
const VIP6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x10));

fn after(millis: u64) -> BootInstant {
    BootClock.now() + Duration::from_millis(millis)
}

fn sleep_until(instant: BootInstant) {
    thread::sleep(instant - BootClock.now());
}

/// The addresses are on `near`, one end of a veth pair, and `VIP` has a lease of 300 ms.
fn fence_with_lease(test: &str) -> Fence {
    lab(test);
    run("ip link add near type veth peer name far");
    run(
        "sysctl -qw net.ipv4.conf.far.arp_ignore=8 net.ipv6.conf.near.accept_dad=0 net.ipv6.conf.far.accept_dad=0",
    );
    for command in
        ["link set near up", "link set far up", &format!("address add {VIP6} dev near nodad")]
    {
        run(&format!("ip {command}"));
    }
    for address in [VIP, SERVED, OTHER] {
        run(&format!("ip address add {address} dev near"));
    }
    let mut fence = Fence::default();
    fence.open(VIP, after(300), after(5000), Packets::Stop);
    fence.sync();
    fence
}

/// Returns the end of the lease.
fn renew(fence: &mut Fence, millis: u64) -> BootInstant {
    let until = after(millis);
    fence.renew(until);
    fence.sync();
    assert_eq!(fence.failure(), None);
    until
}

/// A local packet passes the same input hook as a client's.
fn arrives(to: IpAddr) -> bool {
    let receiver = UdpSocket::bind((to, 0)).unwrap();
    receiver.set_read_timeout(Some(Duration::from_millis(5))).unwrap();
    receiver.send_to(b"x", receiver.local_addr().unwrap()).unwrap();
    receiver.recv(&mut [0; 8]).is_ok()
}

fn answers_arp() -> bool {
    let (socket, link, mac) = arp_socket("far").unwrap();
    let probe =
        [&[0xff; 6][..], &mac.0, &[8, 6, 0, 1, 8, 0, 6, 4, 0, 1], &mac.0, &[0; 10], &VIP4.octets()]
            .concat();
    socket.send_to(&probe, &link).unwrap();
    thread::sleep(Duration::from_millis(2));
    (&*socket).read(&mut [0; 64]).is_ok()
}

/// The number of transactions in this namespace, plus one (`NFT_MSG_GETGEN`).
fn generation() -> u32 {
    install::generation(&mut NftSocket::open().unwrap()).unwrap().unwrap()
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_closes_at_the_end_of_the_lease() {
    let mut fence = fence_with_lease("fence-closes");
    fence.open(SERVED, after(300), after(5000), Packets::Take);
    fence.open(VIP6, after(300), after(5000), Packets::Stop);
    fence.sync();
    let before = generation();
    for _ in 0..40 {
        fence.open(VIP, after(300), after(5000), Packets::Stop);
        renew(&mut fence, 300);
        sleep_until(after(50));
        assert!(answers_arp() && arrives(VIP) && arrives(VIP6));
    }
    let until = renew(&mut fence, 300);
    assert_eq!(
        (generation(), fence.fallback()),
        (before, None),
        "renewals must not use transactions"
    );
    sleep_until(until.saturating_sub(Duration::from_millis(70)));
    assert!(answers_arp());
    sleep_until(until);
    assert!(!answers_arp());
    sleep_until(until + Duration::from_millis(850));
    assert_eq!([VIP, VIP6, SERVED, OTHER].map(arrives), [true; 4], "packets linger");
    sleep_until(until + Duration::from_secs(1));
    assert_eq!([VIP, VIP6, SERVED, OTHER].map(arrives), [false, false, true, true]);
    renew(&mut fence, 300);
    assert!(answers_arp() && arrives(VIP) && arrives(VIP6), "a new lease opens it");
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_a_shorter_lease_closes_sooner() {
    let mut fence = fence_with_lease("fence-shorter");
    for millis in [100, 15] {
        renew(&mut fence, 2000);
        sleep_until(renew(&mut fence, millis));
        assert!(!answers_arp(), "{millis}");
    }
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_closes_single_vips() {
    let mut fence = fence_with_lease("fence-single");
    fence.open(OTHER, after(300), after(5000), Packets::Stop);
    renew(&mut fence, 2000);
    fence.close(VIP, Closed::Claims);
    fence.sync();
    assert_eq!((answers_arp(), arrives(VIP)), (false, true));
    fence.close(VIP, Closed::All);
    fence.sync();
    assert_eq!((answers_arp(), arrives(VIP), arrives(OTHER)), (false, false, true));
    fence.forget(VIP);
    fence.sync();
    assert_eq!((answers_arp(), arrives(VIP)), (true, true));
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_delayed_and_forged_renewals_do_nothing() {
    let mut fence = fence_with_lease("fence-delayed");
    sleep_until(after(1300));
    let secret = fence.secret;
    let renewer = fence.renewer.as_mut().unwrap();
    for &table in tables(Families::V4) {
        let is_arp = table.protocol == TableProtocol::Arp;
        let is_open = || if is_arp { answers_arp() } else { arrives(VIP) };
        let step = Duration::from_millis(if is_arp { 240 } else { 1200 });
        let ticket = renewer.request_ticket(table, secret).unwrap().unwrap();
        thread::sleep(TICKET_LIFETIME);
        renewer.send(table, &table.renewal_packet(secret, ticket, step)).unwrap();
        assert!(!is_open(), "delayed");

        let ticket = renewer.request_ticket(table, secret).unwrap().unwrap();
        renewer.send(table, &table.renewal_packet(secret ^ 2, ticket, step)).unwrap();
        let packet = table.renewal_packet(secret, ticket, step);
        if is_arp {
            let (socket, link, _) = arp_socket("far").unwrap();
            socket.set_mark(crate::fence::tables::MARK).unwrap();
            socket.send_to(&[&[0xff; 12][..], &[8, 6], &packet].concat(), &link).unwrap();
        } else {
            let unmarked = socket2::Socket::new(Domain::IPV4, Type::RAW, Some(253.into())).unwrap();
            unmarked.send_to(&packet, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        }
        assert!(!is_open(), "with the wrong secret, unmarked or from the network");

        let ticket = renewer.request_ticket(table, secret).unwrap().unwrap();
        renewer.send(table, &table.renewal_packet(secret, ticket, step)).unwrap();
        assert!(is_open(), "in time");
    }
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_removed_tables_are_rebuilt() {
    let mut fence = fence_with_lease("fence-removed");
    sleep_until(after(300));
    remove_stale_fence();
    assert!(answers_arp());
    let until = renew(&mut fence, 300);
    assert_eq!((answers_arp(), fence.fallback()), (true, None));
    sleep_until(until);
    assert!(!answers_arp());
    fence.remove();
    assert!(answers_arp());
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_abandoned_tables_disarm() {
    let fence = fence_with_lease("fence-abandoned");
    drop(fence);
    sleep_until(after(5000));
    assert_eq!((answers_arp(), arrives(VIP)), (false, false));
    sleep_until(after(2100));
    assert_eq!((answers_arp(), arrives(VIP)), (true, true));
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_falls_back_to_transactions_without_loopback() {
    let mut fence = fence_with_lease("fence-fallback");
    run("ip link set lo down");
    sleep_until(after(300));
    let until = renew(&mut fence, 300);
    assert!(answers_arp() && fence.fallback().is_some());
    sleep_until(until);
    assert!(!answers_arp());
    run("ip link set lo up");
    fence.open(VIP, after(300), after(60_000), Packets::Stop);
    thread::sleep(RETRY_INTERVAL);
    renew(&mut fence, 300);
    assert_eq!((answers_arp(), fence.fallback()), (true, None));
}

/// The base chains of one table, each with its hook and number of rules.
fn hooks(family: u8) -> Vec<(String, u32, usize)> {
    let find = |bytes: &[u8], kind| {
        attributes_of(bytes).flatten().find(|found| found.0 == kind).map(|found| found.1.to_vec())
    };
    let mut socket = NftSocket::open().unwrap();
    let mut chains = Vec::new();
    let listed = socket.list(GET_CHAIN, family, &Default::default(), |chain| {
        if let Some(hook) = find(chain, 4) {
            let number = u32::from_be_bytes(find(&hook, 1).unwrap().try_into().unwrap());
            chains.push((text_of(&find(chain, 3).unwrap()), number, 0));
        }
        Ok(())
    });
    listed.unwrap();
    for (name, _, rules) in &mut chains {
        let query = in_table("lvs-agent").put_text(2, name);
        let count = |_: &[u8]| {
            *rules += 1;
            Ok(())
        };
        socket.list(GET_RULE, family, &query, count).unwrap();
    }
    chains.sort();
    chains
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_only_needed_rules_are_hooked() {
    const INPUT: u32 = 1;
    let mut fence = fence_with_lease("fence-hooks");
    let ip_hooks_after = |fence: &mut Fence| {
        renew(fence, 300);
        hooks(2)
    };
    let control = ("control".to_owned(), INPUT, 1);
    let rules = |n| ("fence".to_owned(), INPUT, n);
    fence.open(SERVED, after(300), after(5000), Packets::Take);
    assert_eq!(ip_hooks_after(&mut fence), [control.clone(), rules(1)]);
    fence.close(VIP, Closed::All);
    assert_eq!(ip_hooks_after(&mut fence), [control.clone(), rules(2)]);
    fence.forget(VIP);
    assert_eq!(ip_hooks_after(&mut fence), std::slice::from_ref(&control));
    fence.open(VIP, after(300), after(5000), Packets::Stop);
    assert_eq!(ip_hooks_after(&mut fence), [control, rules(1)]);
    sleep_until(after(1300));
    assert_eq!((answers_arp(), arrives(VIP)), (false, false), "the new chain works");
    [VIP, SERVED].into_iter().for_each(|vip| fence.forget(vip));
    assert_eq!((ip_hooks_after(&mut fence), hooks(3)), (vec![], vec![]));
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_renews_on_output_if_loopback_drops_ip() {
    let mut fence = fence_with_lease("fence-output");
    let mut firewall = Table::new(2, "firewall");
    firewall.chain("input", ChainHook::filter(libc::NF_INET_LOCAL_IN, 0), vec![vec![Expr::Drop]]);
    install::write(&firewall.into()).unwrap();
    sleep_until(after(100));
    renew(&mut fence, 300);
    let before = generation();
    sleep_until(after(100));
    let until = renew(&mut fence, 300);
    assert_eq!((answers_arp(), fence.fallback(), generation()), (true, None, before));
    assert_eq!(fence.state.layout().renewal_hook, RenewalHook::BeforeFirewall);
    sleep_until(until);
    assert!(!answers_arp());
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_renews_ipv6_without_it_on_loopback() {
    let mut fence = fence_with_lease("fence-ipv6");
    run("sysctl -qw net.ipv6.conf.lo.disable_ipv6=1");
    sleep_until(after(1500));
    fence.open(VIP6, after(300), after(5000), Packets::Stop);
    renew(&mut fence, 300);
    assert_eq!(fence.fallback(), None);
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_many_vips_share_one_renewal() {
    let mut fence = fence_with_lease("fence-many");
    let until = after(2000);
    let guarded_until = after(70_000);
    (0..4096).for_each(|number| {
        fence.open(
            Ipv4Addr::from_bits(0xc633_0000 + number).into(),
            until,
            guarded_until,
            Packets::Stop,
        )
    });
    renew(&mut fence, 2000);
    let before = generation();
    for _ in 0..200 {
        sleep_until(after(10));
        renew(&mut fence, 300);
    }
    assert_eq!((generation(), fence.fallback(), answers_arp()), (before, None, true));
}
