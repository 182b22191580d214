//! Contract tests for [`DataPlane`], run against both the fake and a real kernel.

use crate::{
    AddressStep, DataPlane, Dest, DestKey, FakeDataPlane, Family, Forward, IpvsService, IpvsStep,
    IpvsUse, KernelState, KernelStep, ServiceKey, ServiceOptions, SettingStep, StepError,
    StepFailure,
    nftables::state::ConntrackUse,
    sysctls::settings::{ARP_SILENCE, RESCHEDULING, Setting},
};
use lvs_model::{ForwardMethod, Protocol, Scheduler, Tunnel, TunnelChecksum, Weight};
use std::{net::IpAddr, time::Duration};

/// Runs the whole suite on an empty kernel, and leaves it empty.
pub async fn run_suite<P: DataPlane>(plane: &mut P) {
    let KernelState { settings, mut nftables, .. } = observe(plane).await;
    nftables.tables.clear();
    let empty = KernelState { settings, nftables, ..KernelState::default() };
    assert_eq!(observe(plane).await, empty, "the suite needs an empty kernel");
    additions_are_observed(plane).await;
    // A reading that requires no IPVS has ended the watch of the firewall.
    await_firewall(plane, empty.nftables.firewall).await;
    cache_follows_executed_steps(plane).await;
    cache_omits_rejected_steps(plane).await;
    edits_leave_other_entries_alone(plane).await;
    rejections_do_not_stop_the_batch(plane).await;
    all_schedulers_are_accepted(plane).await;
    one_port_serves_both_protocols_and_both_families(plane).await;
    mark_services_are_per_family(plane).await;
    tunnels_round_trip(plane).await;
    lo_addresses_are_added_and_removed(plane).await;
    settings_are_set_and_restored(plane).await;
    assert_eq!(observe(plane).await, empty, "something was left behind");
}

pub fn service(port: u16) -> ServiceKey {
    ServiceKey::Address { protocol: Protocol::Tcp, address: vip(), port }
}

pub fn vip() -> IpAddr {
    IpAddr::from([192, 0, 2, 100])
}

pub fn dest(host: u8) -> DestKey {
    DestKey { address: IpAddr::from([192, 0, 2, host]), port: 80 }
}

pub fn weight(weight: u16) -> Dest {
    Dest::plain(Weight(weight), ForwardMethod::Dr)
}

pub fn options(scheduler: Scheduler) -> ServiceOptions {
    ServiceOptions::plain(&scheduler, Family::V4)
}

pub async fn observe<P: DataPlane>(plane: &mut P) -> KernelState {
    plane.observe(IpvsUse::Required).await.unwrap()
}

/// Waits for the firewall's rules, which are read in the background.
pub async fn await_firewall<P: DataPlane>(plane: &mut P, expected: ConntrackUse) {
    for _ in 0..1000 {
        if observe(plane).await.nftables.firewall == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the firewall never became {expected:?}");
}

/// Executes steps that must succeed.
pub async fn execute_ok<P: DataPlane>(plane: &mut P, steps: &[KernelStep]) {
    let failures = plane.execute(steps).await;
    assert!(
        failures.is_empty(),
        "{} of {} steps failed, first: {}",
        failures.len(),
        steps.len(),
        failures[0]
    );
    // The reconciler does this after every change. Until then a drift check reports pending work.
    plane.normalize_hash_order(&Default::default()).await.expect("no service has a hash scheduler");
}

fn errno(failure: &StepFailure) -> i32 {
    match &failure.error {
        StepError::Refused { errno, .. } => *errno,
        other => panic!("{failure} is not a kernel rejection: {other:?}"),
    }
}

async fn additions_are_observed<P: DataPlane>(plane: &mut P) {
    let limited = Dest {
        weight: 65535,
        forward: Forward::Tunnel(Tunnel::Ipip),
        upper_threshold: 100,
        lower_threshold: 50,
        conntrack: false,
    };
    let steps = [
        KernelStep::Ipvs(IpvsStep::AddService(service(80), options(Scheduler::Wlc))),
        KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(21), weight(1))),
        KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(22), weight(0))),
        KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(23), limited)),
    ];
    execute_ok(plane, &steps).await;
    let dests = [(dest(21), weight(1)), (dest(22), weight(0)), (dest(23), limited)].into();
    let service_80 = IpvsService { options: options(Scheduler::Wlc), dests };
    assert_eq!(*observe(plane).await.services, [(service(80), service_80.clone())].into());
    let to_remove = plane.observe(IpvsUse::ToRemove).await.unwrap();
    assert_eq!(
        *to_remove.services,
        [(service(80), IpvsService { dests: [].into(), ..service_80 })].into()
    );
}

async fn cache_follows_executed_steps<P: DataPlane>(plane: &mut P) {
    let edited = options(Scheduler::Sh);
    let one_less = observe(plane).await.services[&service(80)].dests[&dest(22)];
    let steps = [
        KernelStep::Ipvs(IpvsStep::AddService(service(81), options(Scheduler::Rr))),
        KernelStep::Ipvs(IpvsStep::AddDest(service(81), dest(21), weight(4))),
        KernelStep::Ipvs(IpvsStep::EditDest(service(81), dest(21), weight(5))),
        KernelStep::Ipvs(IpvsStep::EditService(service(80), edited)),
        KernelStep::Ipvs(IpvsStep::RemoveDest(service(80), dest(22), one_less)),
    ];
    let undone = [
        KernelStep::Ipvs(IpvsStep::RemoveService(service(81))),
        KernelStep::Ipvs(IpvsStep::EditService(service(80), options(Scheduler::Wlc))),
        KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(22), one_less)),
    ];
    for steps in [&steps[..], &undone] {
        execute_ok(plane, steps).await;
        let cached = plane.observe_cached(IpvsUse::Required).await.unwrap();
        assert_eq!(cached, observe(plane).await);
    }
}

async fn cache_omits_rejected_steps<P: DataPlane>(plane: &mut P) {
    let before = observe(plane).await.services[&service(80)].dests[&dest(21)];
    let unknown_scheduler =
        ServiceOptions { scheduler: "no-such".to_owned(), ..options(Scheduler::Rr) };
    let steps = [
        KernelStep::Ipvs(IpvsStep::AddService(service(81), unknown_scheduler.clone())),
        KernelStep::Ipvs(IpvsStep::EditService(service(80), unknown_scheduler)),
        KernelStep::Ipvs(IpvsStep::AddDest(service(81), dest(21), weight(1))),
        KernelStep::Ipvs(IpvsStep::EditDest(service(80), dest(21), weight(7))),
    ];
    let failures = plane.execute(&steps).await;
    assert_eq!(
        failures.iter().map(errno).collect::<Vec<_>>(),
        [libc::ENOENT, libc::ENOENT, libc::ESRCH]
    );
    let cached = plane.observe_cached(IpvsUse::Required).await.unwrap();
    assert_eq!(cached, observe(plane).await);
    assert!(
        !failures.iter().any(|failure| failure.invalidates_cache(&cached.services)),
        "these failures must not invalidate the cache"
    );
    execute_ok(plane, &[KernelStep::Ipvs(IpvsStep::EditDest(service(80), dest(21), before))]).await;
}

async fn edits_leave_other_entries_alone<P: DataPlane>(plane: &mut P) {
    let before = observe(plane).await.services[&service(80)].dests.clone();
    let persistent = ServiceOptions {
        flags: 1,
        timeout_s: 360,
        netmask: u32::from_ne_bytes([255, 255, 255, 0]),
        ..options(Scheduler::Sh)
    };
    execute_ok(plane, &[KernelStep::Ipvs(IpvsStep::EditService(service(80), persistent.clone()))])
        .await;
    assert_eq!(
        observe(plane).await.services[&service(80)],
        IpvsService { options: persistent, dests: before.clone() }
    );

    execute_ok(
        plane,
        &[
            KernelStep::Ipvs(IpvsStep::EditService(service(80), options(Scheduler::Rr))),
            KernelStep::Ipvs(IpvsStep::EditDest(service(80), dest(23), weight(3))),
        ],
    )
    .await;
    let after = observe(plane).await.services.remove(&service(80)).unwrap();
    let dests = [(dest(21), weight(1)), (dest(22), weight(0)), (dest(23), weight(3))].into();
    assert_eq!(after, IpvsService { options: options(Scheduler::Rr), dests });
}

async fn rejections_do_not_stop_the_batch<P: DataPlane>(plane: &mut P) {
    let before = observe(plane).await;
    let unknown_scheduler =
        ServiceOptions { scheduler: "no-such".to_owned(), ..options(Scheduler::Rr) };
    let inverted_limits = Dest { lower_threshold: 9, upper_threshold: 3, ..weight(1) };
    let wrong = [
        (KernelStep::Ipvs(IpvsStep::AddService(service(80), options(Scheduler::Rr))), libc::EEXIST),
        (
            KernelStep::Ipvs(IpvsStep::AddService(service(81), unknown_scheduler.clone())),
            libc::ENOENT,
        ),
        (KernelStep::Ipvs(IpvsStep::EditService(service(80), unknown_scheduler)), libc::ENOENT),
        (KernelStep::Ipvs(IpvsStep::EditService(service(81), options(Scheduler::Rr))), libc::ESRCH),
        (KernelStep::Ipvs(IpvsStep::RemoveService(service(81))), libc::ESRCH),
        (KernelStep::Ipvs(IpvsStep::AddDest(service(81), dest(21), weight(1))), libc::ESRCH),
        (KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(21), weight(5))), libc::EEXIST),
        (KernelStep::Ipvs(IpvsStep::AddDest(service(80), dest(24), inverted_limits)), libc::ERANGE),
        (KernelStep::Ipvs(IpvsStep::EditDest(service(80), dest(24), weight(1))), libc::ENOENT),
        (KernelStep::Ipvs(IpvsStep::RemoveDest(service(80), dest(24), weight(1))), libc::ENOENT),
        (KernelStep::Ipvs(IpvsStep::RemoveDest(service(81), dest(21), weight(1))), libc::ESRCH),
    ];
    // A good step between any two bad ones.
    let good = |round: usize| {
        KernelStep::Ipvs(IpvsStep::EditDest(
            service(80),
            dest(21),
            weight(u16::try_from(round).unwrap() + 10),
        ))
    };
    let steps: Vec<KernelStep> = wrong
        .iter()
        .enumerate()
        .flat_map(|(round, (step, _))| [step.clone(), good(round)])
        .collect();
    let failures = plane.execute(&steps).await;
    let seen: Vec<(KernelStep, i32)> =
        failures.iter().map(|failure| (failure.step.clone(), errno(failure))).collect();
    assert_eq!(seen, wrong);
    // Two entries already exist, and two destinations are missing.
    assert_eq!(
        failures.iter().filter(|failure| failure.invalidates_cache(&before.services)).count(),
        4
    );

    let mut after = observe(plane).await;
    assert_eq!(
        after.services.get_mut(&service(80)).unwrap().dests.insert(dest(21), weight(1)),
        Some(weight(20))
    );
    assert_eq!(after, before);
    let steps = [
        KernelStep::Ipvs(IpvsStep::RemoveDest(service(80), dest(21), weight(1))),
        KernelStep::Ipvs(IpvsStep::RemoveService(service(80))),
    ];
    execute_ok(plane, &steps).await;
}

async fn all_schedulers_are_accepted<P: DataPlane>(plane: &mut P) {
    let key = |index: usize| service(u16::try_from(1000 + index).unwrap());
    let add = Scheduler::ALL.iter().enumerate().map(|(index, scheduler)| {
        KernelStep::Ipvs(IpvsStep::AddService(key(index), options(scheduler.clone())))
    });
    execute_ok(plane, &add.collect::<Vec<_>>()).await;
    let seen = observe(plane).await.services;
    for (index, scheduler) in Scheduler::ALL.iter().enumerate() {
        assert_eq!(seen[&key(index)].options, options(scheduler.clone()));
    }
    execute_ok(
        plane,
        &seen.keys().map(|key| KernelStep::Ipvs(IpvsStep::RemoveService(*key))).collect::<Vec<_>>(),
    )
    .await;
}

async fn one_port_serves_both_protocols_and_both_families<P: DataPlane>(plane: &mut P) {
    let v6 = IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x100]);
    let keys = [vip(), v6].map(|address| {
        [Protocol::Tcp, Protocol::Udp].map(|protocol| ServiceKey::Address {
            protocol,
            address,
            port: 53,
        })
    });
    let steps: Vec<KernelStep> = keys
        .as_flattened()
        .iter()
        .map(|key| {
            KernelStep::Ipvs(IpvsStep::AddService(
                *key,
                ServiceOptions::plain(&Scheduler::Rr, key.family()),
            ))
        })
        .collect();
    execute_ok(plane, &steps).await;
    let v6_dest = DestKey { address: IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x21]), port: 53 };
    execute_ok(
        plane,
        &[
            KernelStep::Ipvs(IpvsStep::AddDest(keys[1][1], v6_dest, weight(4))),
            KernelStep::Ipvs(IpvsStep::RemoveService(keys[0][0])),
        ],
    )
    .await;
    let seen = observe(plane).await.services;
    assert_eq!(seen.keys().copied().collect::<Vec<_>>(), [keys[1][0], keys[0][1], keys[1][1]]);
    assert_eq!(seen[&keys[1][1]].dests, [(v6_dest, weight(4))].into());
    execute_ok(
        plane,
        &seen.keys().map(|key| KernelStep::Ipvs(IpvsStep::RemoveService(*key))).collect::<Vec<_>>(),
    )
    .await;
}

async fn mark_services_are_per_family<P: DataPlane>(plane: &mut P) {
    let keys = [Family::V4, Family::V6].map(|family| ServiceKey::Mark { mark: 8, family });
    let add = keys.map(|key| {
        KernelStep::Ipvs(IpvsStep::AddService(
            key,
            ServiceOptions::plain(&Scheduler::Rr, key.family()),
        ))
    });
    let server = DestKey { port: 0, ..dest(21) };
    execute_ok(plane, &add).await;
    execute_ok(plane, &[KernelStep::Ipvs(IpvsStep::AddDest(keys[0], server, weight(1)))]).await;
    let seen = observe(plane).await.services;
    assert_eq!(seen.keys().copied().collect::<Vec<_>>(), keys);
    assert_eq!(seen[&keys[0]].dests, [(server, weight(1))].into());
    execute_ok(plane, &keys.map(|key| KernelStep::Ipvs(IpvsStep::RemoveService(key)))).await;
}

async fn tunnels_round_trip<P: DataPlane>(plane: &mut P) {
    let tunnels = [
        Tunnel::Ipip,
        Tunnel::Gre(TunnelChecksum::None),
        Tunnel::Gre(TunnelChecksum::Full),
        Tunnel::Gue { port: 6080, checksum: TunnelChecksum::None },
        Tunnel::Gue { port: 6081, checksum: TunnelChecksum::Remote },
    ];
    let dests = tunnels
        .iter()
        .zip(21..)
        .map(|(tunnel, host)| (dest(host), Dest::plain(Weight(1), ForwardMethod::Tun(*tunnel))));
    let mut steps =
        vec![KernelStep::Ipvs(IpvsStep::AddService(service(80), options(Scheduler::Rr)))];
    steps.extend(
        dests
            .clone()
            .map(|(key, dest)| KernelStep::Ipvs(IpvsStep::AddDest(service(80), key, dest))),
    );
    execute_ok(plane, &steps).await;
    assert_eq!(observe(plane).await.services[&service(80)].dests, dests.collect());
    execute_ok(plane, &[KernelStep::Ipvs(IpvsStep::RemoveService(service(80)))]).await;
}

async fn lo_addresses_are_added_and_removed<P: DataPlane>(plane: &mut P) {
    let other = IpAddr::from([192, 0, 2, 101]);
    let add = [vip(), other, vip()].map(|address| KernelStep::Address(AddressStep::Add(address)));
    execute_ok(plane, &add).await;
    assert_eq!(observe(plane).await.lo_addresses, [vip(), other].into());
    execute_ok(
        plane,
        &[vip(), other, other].map(|address| KernelStep::Address(AddressStep::Remove(address))),
    )
    .await;
}

async fn settings_are_set_and_restored<P: DataPlane>(plane: &mut P) {
    let before = observe(plane).await.settings;
    let set = |setting: &Setting| {
        KernelStep::Setting(SettingStep::Set(setting.name.to_string(), setting.value.to_string()))
    };
    let all = || ARP_SILENCE.iter().chain(&RESCHEDULING);
    assert!(
        !observe(plane).await.satisfies(&ARP_SILENCE)
            && !observe(plane).await.satisfies(&RESCHEDULING)
    );
    execute_ok(plane, &all().chain(all()).map(set).collect::<Vec<_>>()).await;
    let seen = observe(plane).await;
    assert!(seen.satisfies(&ARP_SILENCE) && seen.satisfies(&RESCHEDULING));
    let recorded = seen.original_settings.iter().all(|(name, value)| before[name] == *value);
    assert!(
        recorded && seen.original_settings.len() == all().count(),
        "{:?}",
        seen.original_settings
    );
    let restore =
        |setting: &Setting| KernelStep::Setting(SettingStep::Restore(setting.name.to_string()));
    execute_ok(plane, &all().chain(all()).map(restore).collect::<Vec<_>>()).await;
    assert_eq!(observe(plane).await.settings, before);
}

#[tokio::test]
async fn fake_passes_the_contract() {
    run_suite(&mut FakeDataPlane::default()).await;
}

#[tokio::test]
async fn step_is_skipped_when_its_prerequisite_failed() {
    let mut fake = FakeDataPlane::default();
    let silence = ARP_SILENCE[0].name.to_string();
    let set = KernelStep::Setting(SettingStep::Set(silence.clone(), "1".to_owned()));
    let remove = KernelStep::Address(AddressStep::Remove(vip()));
    fake.fail_steps(vec![set.clone(), remove.clone()]);
    let restore = KernelStep::Setting(SettingStep::Restore(silence));
    let add = KernelStep::Address(AddressStep::Add(vip()));
    let failures = fake.execute(&[remove, restore, set, add]).await;
    let is_skipped = |failure: &StepFailure| matches!(failure.error, StepError::Skipped(_));
    assert_eq!(failures.iter().map(is_skipped).collect::<Vec<_>>(), [false, true, false, true]);
    assert_eq!(fake.state(), FakeDataPlane::default().state());
}
