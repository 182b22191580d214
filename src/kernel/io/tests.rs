//! Tests of the Linux data plane on a real kernel with IPVS.

use super::{
    Linux, capabilities,
    contract::{
        await_firewall, dest, execute_ok, observe, options, run_suite, service, vip, weight,
    },
};
use crate::{
    AddressStep, DataPlane as _, Dest, DestKey, DriftCheck, Family, IpvsStep, IpvsUse, KernelStep,
    ServiceKey, ServiceOptions, SettingStep,
    addresses::io::address::{AddressError, Addresses, LeaseLifetime},
    nftables::state::ConntrackUse,
    sysctls::settings::{ARP_SILENCE, RESCHEDULING, Setting},
};
use lab::{ipvs_sysctls, lab, print_figure, run, sysctls};
use lvs_base::{
    clock::{BootClock, Clock as _},
    tasks::with_cpu_time,
};
use lvs_model::{ForwardMethod, Persistence, Protocol, Scheduler, SchedulerFlags, Weight};
use std::{fs, net::IpAddr, path::Path, time::Duration};

mod changes;
pub(crate) mod lab;
mod large_tables;
mod method_change;
mod partial_lists;

fn set(settings: &[Setting]) -> Vec<KernelStep> {
    settings
        .iter()
        .map(|setting| SettingStep::Set(setting.name.to_string(), setting.value.to_string()))
        .map(KernelStep::Setting)
        .collect()
}

fn restore(settings: &[Setting]) -> Vec<KernelStep> {
    settings
        .iter()
        .map(|setting| KernelStep::Setting(SettingStep::Restore(setting.name.to_string())))
        .collect()
}

/// Opens the data plane, and waits for its first reading of the firewall.
async fn settled(dir: &Path) -> Linux {
    let mut linux = Linux::open(dir).unwrap();
    await_firewall(&mut linux, ConntrackUse::Unused).await;
    linux
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_linux_passes_the_contract() {
    let dir = lab("contract");
    let before = sysctls();
    run_suite(&mut settled(&dir).await).await;
    assert_eq!(sysctls(), before);
    assert_eq!(run("ipvsadm -Sn"), "");
    // The connection table has a fixed size up to Linux 7.0 and resizes from 7.1 on, so compare
    // with ipvsadm.
    let header = run("ipvsadm -Ln");
    let banner = header
        .lines()
        .next()
        .and_then(|line| line.strip_prefix("IP Virtual Server version "))
        .unwrap();
    let (version, size) =
        banner.strip_suffix(')').and_then(|banner| banner.split_once(" (size=")).unwrap();
    assert_eq!(capabilities().await, [format!("ip_vs {version} {size}")]);
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_tables_match_ipvsadm() {
    let dir = lab("ipvsadm");
    let mut linux = settled(&dir).await;
    let udp = ServiceKey::Address { protocol: Protocol::Udp, address: vip(), port: 53 };
    let steps = [
        KernelStep::Ipvs(IpvsStep::AddService(service(80), options(Scheduler::Wlc))),
        KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(21), weight(7))),
        KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(22), weight(0))),
        KernelStep::Ipvs(IpvsStep::AddService(udp, options(Scheduler::Sh))),
    ];
    execute_ok(&mut linux, &steps).await;
    let mut saved: Vec<String> =
        run("ipvsadm -Sn").lines().map(|line| line.trim_end().to_owned()).collect();
    saved.sort();
    let expected = [
        "-A -t 192.0.2.100:80 -s wlc",
        "-A -u 192.0.2.100:53 -s sh",
        "-a -t 192.0.2.100:80 -r 192.0.2.21:80 -g -w 7",
        "-a -t 192.0.2.100:80 -r 192.0.2.22:80 -g -w 0",
    ];
    assert_eq!(saved, expected);

    // The same rules made by ipvsadm must read the same, so that adopting such a node needs no
    // step.
    let ours = observe(&mut linux).await;
    run("ipvsadm -C");
    assert_eq!(*observe(&mut linux).await.services, [].into());
    for line in expected {
        run(&format!("ipvsadm {line}"));
    }
    assert_eq!(observe(&mut linux).await, ours);

    // Foreign services are read unchanged.
    run("ipvsadm -A -f 77 -s rr");
    run("ipvsadm -A -t 192.0.2.200:443 -s mh -b mh-port -p 600 -M 255.255.0.0");
    run("ipvsadm -a -t 192.0.2.200:443 -r 192.0.2.31:443 -m");
    run("ipvsadm -a -t 192.0.2.200:443 -r 192.0.2.32:443 -i --tun-type gue --tun-port 6080");
    let all = observe(&mut linux).await;
    assert!(
        all.services.len() == 4
            && all.services.contains_key(&ServiceKey::Mark { mark: 77, family: Family::V4 })
    );
    let foreign = ServiceKey::Address {
        protocol: Protocol::Tcp,
        address: [192, 0, 2, 200].into(),
        port: 443,
    };
    let foreign = &all.services[&foreign];
    assert_eq!(
        foreign.options.to_string(),
        "scheduler mh, flags 0x11, persistent 600 s, netmask 0xffff0000"
    );
    let dests: Vec<String> = foreign.dests.values().map(ToString::to_string).collect();
    assert_eq!(dests, ["nat weight 1", "tun gue to port 6080 weight 1"]);
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_ipvs_sysctls_are_set_and_restored() {
    let dir = lab("tuned");
    let mut linux = Linux::open(&dir).unwrap();
    observe(&mut linux).await; // loads the module
    fs::write("/proc/sys/net/ipv4/vs/conn_reuse_mode", "0").unwrap();
    execute_ok(&mut linux, &set(&RESCHEDULING)).await;
    assert_eq!(ipvs_sysctls(), ["1", "1"]);
    assert_eq!(observe(&mut Linux::open(&dir).unwrap()).await.original_settings.len(), 2);
    execute_ok(&mut linux, &restore(&RESCHEDULING)).await;
    assert_eq!(ipvs_sysctls(), ["0", "0"]);
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_pipelines_a_thousand_services() {
    let dir = lab("thousand");
    let mut linux = settled(&dir).await;
    let keys: Vec<ServiceKey> = (0..1000).map(|index| service(10_000 + index)).collect();
    let dests: Vec<DestKey> = (1..=10).map(dest).collect();
    let add = keys
        .iter()
        .map(|key| KernelStep::Ipvs(IpvsStep::AddService(*key, options(Scheduler::Wlc))));
    let fill = keys.iter().flat_map(|key| {
        dests.iter().map(|dest| KernelStep::Ipvs(IpvsStep::AddDest(*key, *dest, weight(1))))
    });
    let steps: Vec<KernelStep> = add.chain(fill).collect();
    let begun = BootClock.now();
    execute_ok(&mut linux, &steps).await;
    let added = BootClock.now() - begun;
    let begun = BootClock.now();
    let seen = observe(&mut linux).await;
    let read = BootClock.now() - begun;
    let (found, drift_check) = with_cpu_time(linux.check_drift()).await;
    assert_eq!(found, DriftCheck::Unchanged);
    assert_eq!(seen.services.len(), 1000);
    assert!(seen.services.values().all(|service| service.dests.len() == 10));
    assert_eq!(run("ipvsadm -Sn").lines().count(), 11_000);
    let begun = BootClock.now();
    execute_ok(
        &mut linux,
        &keys.iter().map(|key| KernelStep::Ipvs(IpvsStep::RemoveService(*key))).collect::<Vec<_>>(),
    )
    .await;
    let removed = BootClock.now() - begun;
    assert_eq!(*observe(&mut linux).await.services, [].into());
    print_figure(&format!(
        "1000 services x 10 destinations: {} steps in {added:?}, read in {read:?}, \
         drift check {drift_check:?}, removed in {removed:?}",
        steps.len()
    ));
}

/// 200 services of three servers each, from port 10000 on.
async fn with_large_tables(dir: &Path) -> Linux {
    let mut linux = settled(dir).await;
    // ipvsadm can edit a directly routed server only at the service's own port.
    let fill = |port| {
        (21..=23).map(move |host| {
            IpvsStep::AddDest(service(port), DestKey { port, ..dest(host) }, weight(1))
        })
    };
    let add = |port| {
        std::iter::once(IpvsStep::AddService(service(port), options(Scheduler::Sh)))
            .chain(fill(port))
    };
    execute_ok(
        &mut linux,
        &(10_000..10_200).flat_map(add).map(KernelStep::Ipvs).collect::<Vec<_>>(),
    )
    .await;
    linux
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_drift_missing_from_proc_is_found_in_ten_checks() {
    let dir = lab("slices");
    let mut linux = with_large_tables(&dir).await;
    for edit in [
        "-e -t 192.0.2.100:10150 -r 192.0.2.22:80 -g -w 1 -x 7",
        "-E -t 192.0.2.100:10199 -s sh -b sh-port",
    ] {
        observe(&mut linux).await;
        let mut same = 0;
        for _ in 0..10 {
            same += u32::from(linux.check_drift().await == DriftCheck::Unchanged);
        }
        assert_eq!(same, 10, "nothing has changed");
        run(&format!("ipvsadm {edit}"));
        for _ in 0..10 {
            same -= u32::from(linux.check_drift().await == DriftCheck::Unchanged);
        }
        assert_ne!(same, 0, "{edit} is not found");
    }
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_drift_check_ignores_own_changes_and_finds_others() {
    let dir = lab("quick");
    let mut linux = with_large_tables(&dir).await;
    let mark = |family| ServiceKey::Mark { mark: 5, family };
    let persistence = Persistence {
        timeout: Duration::from_secs(90),
        ipv4_prefix: 24,
        ipv6_prefix: 64,
        engine: None,
    };
    let persistent =
        |family| ServiceOptions::plain(&Scheduler::Rr, family).persistent(&persistence, family);
    let one_packet = options(Scheduler::Rr).with_flags(SchedulerFlags::new(0), true);
    let udp = ServiceKey::Address { protocol: Protocol::Udp, address: vip(), port: 53 };
    let own = [
        IpvsStep::AddService(mark(Family::V4), persistent(Family::V4)),
        IpvsStep::AddService(mark(Family::V6), persistent(Family::V6)),
        IpvsStep::AddService(udp, one_packet),
        IpvsStep::AddDest(udp, dest(21), Dest::plain(Weight(2), ForwardMethod::Nat)),
        IpvsStep::EditDest(service(10_000), DestKey { port: 10_000, ..dest(21) }, weight(7)),
        IpvsStep::RemoveService(service(10_001)),
    ];
    execute_ok(&mut linux, &own.map(KernelStep::Ipvs)).await;
    assert_eq!(linux.check_drift().await, DriftCheck::Unchanged);
    for edit in [
        "-e -t 192.0.2.100:10150 -r 192.0.2.22 -g -w 9",
        "-d -t 192.0.2.100:10150 -r 192.0.2.21",
        "-D -t 192.0.2.100:10199",
        "-A -t 192.0.2.200:443 -s wlc",
        "-E -f 5 -6 -s wlc",
        "-D -f 5",
    ] {
        run(&format!("ipvsadm {edit}"));
        assert_eq!(linux.check_drift().await, DriftCheck::Changed, "{edit}");
        let known = linux.observe_cached(IpvsUse::Required).await.unwrap();
        assert!(known == observe(&mut settled(&dir).await).await, "{edit}");
        assert_eq!(linux.check_drift().await, DriftCheck::Unchanged, "after {edit}");
    }
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_manual_vip_on_lo_is_observed_and_removed() {
    let dir = lab("by-hand");
    run("ip address add 192.0.2.100/32 dev lo label lo:0");
    run("ip address add 192.0.2.77/24 dev lo");
    fs::write("/proc/sys/net/ipv4/conf/all/arp_ignore", "1").unwrap();
    let mut linux = Linux::open(&dir).unwrap();
    let seen = linux.observe(IpvsUse::IfLoaded).await.unwrap();
    assert_eq!(seen.lo_addresses, [vip()].into());
    assert!(!seen.satisfies(&ARP_SILENCE));
    execute_ok(&mut linux, &set(&ARP_SILENCE)).await;
    execute_ok(&mut linux, &[KernelStep::Address(AddressStep::Add(vip()))]).await;
    assert_eq!(sysctls(), ["1", "1", "2", "2"]);
    assert_eq!(run("ip -o address show dev lo to 192.0.2.100/32").lines().count(), 1);
    execute_ok(&mut linux, &[KernelStep::Address(AddressStep::Remove(vip()))]).await;
    execute_ok(&mut linux, &restore(&ARP_SILENCE)).await;
    assert_eq!(sysctls(), ["1", "0", "0", "0"], "the operator's value is restored");
    let left: Vec<IpAddr> =
        linux.observe(IpvsUse::IfLoaded).await.unwrap().lo_addresses.into_iter().collect();
    assert!(left.is_empty() && run("ip -o address show dev lo").contains("192.0.2.77/24"));
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_refresh_reports_a_removed_address() {
    lab("refreshed");
    let addresses = Addresses::open().unwrap();
    let lifetime = Duration::from_secs(60);
    let lease = LeaseLifetime { valid_lft: lifetime, until: BootClock.now() + lifetime };
    addresses.install("lo", vip(), Some(lifetime)).await.unwrap();
    assert!(addresses.refresh_for("lo", vip(), &Default::default(), lease).await.unwrap());
    run("ip address del 192.0.2.100/32 dev lo");
    assert!(!addresses.refresh_for("lo", vip(), &Default::default(), lease).await.unwrap());
    let longer = LeaseLifetime { valid_lft: 2 * lifetime, ..lease };
    assert!(addresses.refresh_for("lo", vip(), &Default::default(), longer).await.unwrap());
    let listed = run("ip -o address show dev lo to 192.0.2.100/32");
    assert!(listed.contains("valid_lft 120sec"), "{listed}");
    let other: IpAddr = "192.0.2.101".parse().unwrap();
    let (missing, put) = addresses
        .install_all_for([("lo", vip()), ("lo", other)], [], &Default::default(), lease)
        .await;
    assert!(put.is_ok() && missing == [("lo", other)], "{missing:?} {put:?}");
    let (missing, put) = addresses
        .install_all_for(
            [("lo", vip())],
            [("lo", other), ("no-such-if", other)],
            &Default::default(),
            lease,
        )
        .await;
    assert!(
        matches!(put, Err(AddressError::NoInterface { .. })) && missing.is_empty(),
        "{missing:?} {put:?}"
    );
    assert_ne!(run("ip -o address show dev lo to 192.0.2.101/32"), "");
    addresses.remove("lo", other).await.unwrap();
    addresses.remove("lo", vip()).await.unwrap();
    let over = LeaseLifetime { until: BootClock.now(), ..lease };
    assert!(addresses.install_for("lo", vip(), &Default::default(), over).await.is_err());
    assert_eq!(
        run("ip -o address show dev lo to 192.0.2.100/32"),
        "",
        "nothing is added after the lease has expired"
    );
}
