//! Tests of which parts of /proc/net/ip_vs affect a summary, and of predicting it from tables.

use super::*;
use crate::{Dest, DestKey, ServiceOptions};
use lvs_model::{ForwardMethod, Persistence, Scheduler, SchedulerFlags, Tunnel, Weight};
use std::time::Duration;

const HEAD: &str = "IP Virtual Server version 1.2.1 (size=4096)\nProt LocalAddress:Port Scheduler Flags\n  -> RemoteAddress:Port Forward Weight ActiveConn InActConn\n";

async fn summarize(test: &str, text: &str) -> ServiceHashes {
    let file =
        std::env::temp_dir().join(format!("lvs-agent-summary-{test}-{}", std::process::id()));
    std::fs::write(&file, text).unwrap();
    let summary = ServiceHashes::read(&file).await.unwrap();
    std::fs::remove_file(&file).unwrap();
    summary
}

fn at(protocol: Protocol, address: &str, port: u16) -> ServiceKey {
    ServiceKey::Address { protocol, address: address.parse().unwrap(), port }
}

fn mark(family: Family) -> ServiceKey {
    ServiceKey::Mark { mark: 18, family }
}

#[tokio::test]
async fn only_connection_counts_are_ignored() {
    let table = |service: &str, dest: &str| format!("{HEAD}{service}\n{dest}\n");
    let service = "TCP  0A000064:0050 wlc ";
    let dest = "  -> 0A000015:0050      Route   1      0          0         ";
    let first = summarize("first", &table(service, dest)).await;
    for busy in [
        table(service, "  -> 0A000015:0050      Route   1      17         0         "),
        table(service, "  -> 0A000015:0050      Route   1      1234567890 99999     "),
        // The connection table grows with load.
        table(service, dest).replace("size=4096", "size=8192"),
    ] {
        assert_eq!(summarize("busy", &busy).await, first);
    }
    for other in [
        table("TCP  0A000064:0051 wlc ", dest),
        table("TCP  0A000064:0050 rr ", dest),
        table("TCP  0A000064:0050 wlc persistent 300 FFFFFFFF", dest),
        table(service, "  -> 0A000016:0050      Route   1      0          0         "),
        table(service, "  -> 0A000015:0050      Masq    1      0          0         "),
        table(service, "  -> 0A000015:0050      Route   2      0          0         "),
        format!("{HEAD}{service}\n"),
        table(service, &format!("{dest}\n{dest}")),
    ] {
        assert_ne!(summarize("other", &other).await, first, "{other}");
    }
}

/// 500 services with ten servers each. The very last server has weight `last`.
fn long(last: u32) -> String {
    let weight = |service, host| if (service, host) == (499, 9) { last } else { 1 };
    let dest = |service, host| {
        format!(
            "  -> 0A0000{host:02X}:0050      Route   {}      0          0\n",
            weight(service, host)
        )
    };
    let service = |port| {
        format!(
            "TCP  0A000064:{port:04X} wlc \n{}",
            (0..10).map(|host| dest(port, host)).collect::<String>()
        )
    };
    HEAD.to_owned() + &(0..500).map(service).collect::<String>()
}

#[tokio::test]
async fn large_file_is_read_fully_and_pinpoints_the_change() {
    assert!(long(1).len() > 2 * CHUNK_BYTES);
    let one = summarize("long", &long(1)).await;
    let other = summarize("longer", &long(2)).await;
    assert_eq!(one.differences(&one), [].into());
    assert_eq!(one.differences(&other), [at(Protocol::Tcp, "10.0.0.100", 499)].into());
}

#[tokio::test]
async fn missing_or_duplicate_service_differs_alone() {
    let services = ["TCP  0A000064:0050 wlc \n", "UDP  0A000064:0035 rr \n", "FWM  00000012 rr \n"];
    let whole = summarize("whole", &services.concat()).await;
    for (torn, differing) in [
        ([services[0], services[2], ""], vec![at(Protocol::Udp, "10.0.0.100", 53)]),
        (
            [services[1], services[0], services[0]],
            vec![at(Protocol::Tcp, "10.0.0.100", 80), mark(Family::V4), mark(Family::V6)],
        ),
    ] {
        let torn = summarize("torn", &torn.concat()).await;
        let differing: BTreeSet<ServiceKey> = differing.into_iter().collect();
        assert_eq!(
            (whole.differences(&torn), torn.differences(&whole)),
            (differing.clone(), differing)
        );
    }
}

/// The tables of the next test, created with `ipvsadm`, as printed by Linux 7.3 with `HZ=100`.
const TABLES: &str = "IP Virtual Server version 1.2.1 (size=256)
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port Forward Weight ActiveConn InActConn
FWM  00000012 rr persistent 30000 FFFFFFFF
  -> 0A000015:0000      Route   1      0          0         \n\
SCTP  0A000064:2328 sh  \n\
TCP  [fd00:0000:0000:0000:0000:0000:0000:0100]:01BB mh persistent 6000 40000000
  -> [fd00:0000:0000:0000:0000:0000:0000:0021]:01BB      Route   60000  0          0         \n\
UDP  0A000064:0035 rr ops  \n\
  -> 0A000015:14E9      Masq    1      0          0         \n\
TCP  0A000064:0050 wlc  \n\
  -> 0A000016:0050      Tunnel  0      0          0         \n\
  -> 0A000015:0050      Route   3      0          0         \n";

#[tokio::test]
async fn predicted_summary_matches_the_kernel_file() {
    let dr = ForwardMethod::Dr;
    let nat = ForwardMethod::Nat;
    let tunnel = ForwardMethod::Tun(Tunnel::Ipip);
    let plain = |scheduler: Scheduler| ServiceOptions::plain(&scheduler, Family::V4);
    let persistent = |scheduler: Scheduler, family, seconds| {
        let timeout = Duration::from_secs(seconds);
        let persistence = Persistence { timeout, ipv4_prefix: 32, ipv6_prefix: 64, engine: None };
        ServiceOptions::plain(&scheduler, family).persistent(&persistence, family)
    };
    let service =
        |options: ServiceOptions, dests: &[(&str, u16, u16, ForwardMethod)]| IpvsService {
            options,
            dests: dests
                .iter()
                .map(|(address, port, weight, method)| {
                    (
                        DestKey { address: address.parse().unwrap(), port: *port },
                        Dest::plain(Weight(*weight), *method),
                    )
                })
                .collect(),
        };
    let web = at(Protocol::Tcp, "10.0.0.100", 80);
    let one_packet = plain(Scheduler::Rr).with_flags(SchedulerFlags::new(0), true);
    let mut tables = BTreeMap::from([
        (
            web,
            service(
                plain(Scheduler::Wlc),
                &[("10.0.0.21", 80, 3, dr), ("10.0.0.22", 80, 0, tunnel)],
            ),
        ),
        (at(Protocol::Udp, "10.0.0.100", 53), service(one_packet, &[("10.0.0.21", 5353, 1, nat)])),
        (at(Protocol::Sctp, "10.0.0.100", 9000), service(plain(Scheduler::Sh), &[])),
        (
            mark(Family::V4),
            service(persistent(Scheduler::Rr, Family::V4, 300), &[("10.0.0.21", 0, 1, dr)]),
        ),
        (
            at(Protocol::Tcp, "fd00::100", 443),
            service(persistent(Scheduler::Mh, Family::V6, 60), &[("fd00::21", 443, 60_000, dr)]),
        ),
    ]);
    let ticks = |seconds: u64| format!(" {} ", seconds * ticks_per_second());
    let text = TABLES.replace(" 30000 ", &ticks(300)).replace(" 6000 ", &ticks(60));
    let text = summarize("tables", &text).await;
    let mut known = ServiceHashes::compute(&tables).await;
    assert_eq!(known.differences(&text), [].into());

    tables.get_mut(&web).unwrap().dests.values_mut().next().unwrap().weight = 4;
    tables.insert(mark(Family::V6), tables[&mark(Family::V4)].clone());
    known.update(&tables, [web, mark(Family::V6)].into()).await;
    assert_eq!(known, ServiceHashes::compute(&tables).await);
    assert_eq!(known.differences(&text), [web, mark(Family::V4), mark(Family::V6)].into());
    tables.remove(&mark(Family::V6));
    tables.remove(&web);
    known.update(&tables, [web, mark(Family::V6)].into()).await;
    assert_eq!(known.differences(&text), [web].into());
}
