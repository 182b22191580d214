//! Contract tests for [`DataPlane`], run against both the fake and a real kernel.

use crate::kernel::{AddressStep, DataPlane, Dest, DestKey, FakeDataPlane, Family, Forward, IpvsService, IpvsStep, IpvsUse, KernelState, ServiceKey, ServiceOptions, SettingStep, Step, StepError, StepFailure, settings::{ARP_SILENCE, RESCHEDULING, Setting}};
use lvs_model::{ForwardMethod, Protocol, Scheduler, Tunnel, TunnelChecksum, Weight};
use std::net::IpAddr;

/// Runs the whole suite on an empty kernel, and leaves it empty.
pub async fn holds<P: DataPlane>(plane: &mut P) {
    let empty = KernelState { settings: look(plane).await.settings, ..KernelState::default() };
    assert_eq!(look(plane).await, empty, "the suite needs an empty kernel");
    what_is_added_is_seen(plane).await;
    what_was_done_is_remembered(plane).await;
    what_was_refused_is_remembered_as_missing(plane).await;
    edits_touch_only_what_they_name(plane).await;
    refusals_are_reported_one_by_one_and_stop_nothing(plane).await;
    every_scheduler_is_known_by_its_name(plane).await;
    one_port_serves_both_protocols_and_both_families(plane).await;
    packets_with_a_mark_have_a_service_for_each_family(plane).await;
    every_tunnel_is_seen_as_it_was_made(plane).await;
    vips_on_lo_come_and_go(plane).await;
    settings_come_and_go(plane).await;
    assert_eq!(look(plane).await, empty, "something was left behind");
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

pub async fn look<P: DataPlane>(plane: &mut P) -> KernelState {
    plane.observe(IpvsUse::Required).await.unwrap()
}

/// Executes steps that must succeed.
pub async fn done<P: DataPlane>(plane: &mut P, steps: &[Step]) {
    let failures = plane.execute(steps).await;
    assert!(failures.is_empty(), "{} of {} steps failed, first: {}", failures.len(), steps.len(), failures[0]);
    // The reconciler does this after every change. Until then a drift check reports pending work.
    plane.settle_hashing(&Default::default()).await.expect("no service has a hash scheduler");
}

fn errno(failure: &StepFailure) -> i32 {
    match &failure.error {
        StepError::Refused { errno, .. } => *errno,
        other => panic!("{failure} is not a kernel rejection: {other:?}"),
    }
}

async fn what_is_added_is_seen<P: DataPlane>(plane: &mut P) {
    let limited = Dest {
        weight: 65535,
        forward: Forward::Tunnel(Tunnel::Ipip),
        upper_threshold: 100,
        lower_threshold: 50,
        conntrack: false,
    };
    let steps = [
        Step::Ipvs(IpvsStep::AddService(service(80), options(Scheduler::Wlc))),
        Step::Ipvs(IpvsStep::AddDest(service(80), dest(21), weight(1))),
        Step::Ipvs(IpvsStep::AddDest(service(80), dest(22), weight(0))),
        Step::Ipvs(IpvsStep::AddDest(service(80), dest(23), limited)),
    ];
    done(plane, &steps).await;
    let dests = [(dest(21), weight(1)), (dest(22), weight(0)), (dest(23), limited)].into();
    let service_80 = IpvsService { options: options(Scheduler::Wlc), dests };
    assert_eq!(*look(plane).await.services, [(service(80), service_80.clone())].into());
    let to_remove = plane.observe(IpvsUse::ToRemove).await.unwrap();
    assert_eq!(*to_remove.services, [(service(80), IpvsService { dests: [].into(), ..service_80 })].into());
}

async fn what_was_done_is_remembered<P: DataPlane>(plane: &mut P) {
    let (edited, one_less) = (options(Scheduler::Sh), look(plane).await.services[&service(80)].dests[&dest(22)]);
    let steps = [
        Step::Ipvs(IpvsStep::AddService(service(81), options(Scheduler::Rr))),
        Step::Ipvs(IpvsStep::AddDest(service(81), dest(21), weight(4))),
        Step::Ipvs(IpvsStep::EditDest(service(81), dest(21), weight(5))),
        Step::Ipvs(IpvsStep::EditService(service(80), edited)),
        Step::Ipvs(IpvsStep::RemoveDest(service(80), dest(22), one_less)),
    ];
    let undone = [
        Step::Ipvs(IpvsStep::RemoveService(service(81))),
        Step::Ipvs(IpvsStep::EditService(service(80), options(Scheduler::Wlc))),
        Step::Ipvs(IpvsStep::AddDest(service(80), dest(22), one_less)),
    ];
    for steps in [&steps[..], &undone] {
        done(plane, steps).await;
        let recalled = plane.recall(IpvsUse::Required).await.unwrap();
        assert_eq!(recalled, look(plane).await);
    }
}

async fn what_was_refused_is_remembered_as_missing<P: DataPlane>(plane: &mut P) {
    let before = look(plane).await.services[&service(80)].dests[&dest(21)];
    let strange = ServiceOptions { scheduler: "no-such".to_owned(), ..options(Scheduler::Rr) };
    let steps = [
        Step::Ipvs(IpvsStep::AddService(service(81), strange.clone())),
        Step::Ipvs(IpvsStep::EditService(service(80), strange)),
        Step::Ipvs(IpvsStep::AddDest(service(81), dest(21), weight(1))),
        Step::Ipvs(IpvsStep::EditDest(service(80), dest(21), weight(7))),
    ];
    let failures = plane.execute(&steps).await;
    assert_eq!(failures.iter().map(errno).collect::<Vec<_>>(), [libc::ENOENT, libc::ENOENT, libc::ESRCH]);
    let recalled = plane.recall(IpvsUse::Required).await.unwrap();
    assert_eq!(recalled, look(plane).await);
    assert!(!failures.iter().any(|failure| failure.casts_doubt_on(&recalled.services)), "these failures must not invalidate the cache");
    done(plane, &[Step::Ipvs(IpvsStep::EditDest(service(80), dest(21), before))]).await;
}

async fn edits_touch_only_what_they_name<P: DataPlane>(plane: &mut P) {
    let before = look(plane).await.services[&service(80)].dests.clone();
    let persistent =
        ServiceOptions { flags: 1, timeout_s: 360, netmask: u32::from_ne_bytes([255, 255, 255, 0]), ..options(Scheduler::Sh) };
    done(plane, &[Step::Ipvs(IpvsStep::EditService(service(80), persistent.clone()))]).await;
    assert_eq!(look(plane).await.services[&service(80)], IpvsService { options: persistent, dests: before.clone() });

    done(
        plane,
        &[
            Step::Ipvs(IpvsStep::EditService(service(80), options(Scheduler::Rr))),
            Step::Ipvs(IpvsStep::EditDest(service(80), dest(23), weight(3))),
        ],
    )
    .await;
    let after = look(plane).await.services.remove(&service(80)).unwrap();
    let dests = [(dest(21), weight(1)), (dest(22), weight(0)), (dest(23), weight(3))].into();
    assert_eq!(after, IpvsService { options: options(Scheduler::Rr), dests });
}

async fn refusals_are_reported_one_by_one_and_stop_nothing<P: DataPlane>(plane: &mut P) {
    let before = look(plane).await;
    let strange = ServiceOptions { scheduler: "no-such".to_owned(), ..options(Scheduler::Rr) };
    let upside_down = Dest { lower_threshold: 9, upper_threshold: 3, ..weight(1) };
    let wrong = [
        (Step::Ipvs(IpvsStep::AddService(service(80), options(Scheduler::Rr))), libc::EEXIST),
        (Step::Ipvs(IpvsStep::AddService(service(81), strange.clone())), libc::ENOENT),
        (Step::Ipvs(IpvsStep::EditService(service(80), strange)), libc::ENOENT),
        (Step::Ipvs(IpvsStep::EditService(service(81), options(Scheduler::Rr))), libc::ESRCH),
        (Step::Ipvs(IpvsStep::RemoveService(service(81))), libc::ESRCH),
        (Step::Ipvs(IpvsStep::AddDest(service(81), dest(21), weight(1))), libc::ESRCH),
        (Step::Ipvs(IpvsStep::AddDest(service(80), dest(21), weight(5))), libc::EEXIST),
        (Step::Ipvs(IpvsStep::AddDest(service(80), dest(24), upside_down)), libc::ERANGE),
        (Step::Ipvs(IpvsStep::EditDest(service(80), dest(24), weight(1))), libc::ENOENT),
        (Step::Ipvs(IpvsStep::RemoveDest(service(80), dest(24), weight(1))), libc::ENOENT),
        (Step::Ipvs(IpvsStep::RemoveDest(service(81), dest(21), weight(1))), libc::ESRCH),
    ];
    // A good step between any two bad ones.
    let good = |round: usize| Step::Ipvs(IpvsStep::EditDest(service(80), dest(21), weight(u16::try_from(round).unwrap() + 10)));
    let steps: Vec<Step> = wrong.iter().enumerate().flat_map(|(round, (step, _))| [step.clone(), good(round)]).collect();
    let failures = plane.execute(&steps).await;
    let seen: Vec<(Step, i32)> = failures.iter().map(|failure| (failure.step.clone(), errno(failure))).collect();
    assert_eq!(seen, wrong);
    // Two entries already exist, and two destinations are missing.
    assert_eq!(failures.iter().filter(|failure| failure.casts_doubt_on(&before.services)).count(), 4);

    let mut after = look(plane).await;
    assert_eq!(after.services.get_mut(&service(80)).unwrap().dests.insert(dest(21), weight(1)), Some(weight(20)));
    assert_eq!(after, before);
    let steps =
        [Step::Ipvs(IpvsStep::RemoveDest(service(80), dest(21), weight(1))), Step::Ipvs(IpvsStep::RemoveService(service(80)))];
    done(plane, &steps).await;
}

async fn every_scheduler_is_known_by_its_name<P: DataPlane>(plane: &mut P) {
    let key = |index: usize| service(u16::try_from(1000 + index).unwrap());
    let add = Scheduler::ALL
        .iter()
        .enumerate()
        .map(|(index, scheduler)| Step::Ipvs(IpvsStep::AddService(key(index), options(scheduler.clone()))));
    done(plane, &add.collect::<Vec<_>>()).await;
    let seen = look(plane).await.services;
    for (index, scheduler) in Scheduler::ALL.iter().enumerate() {
        assert_eq!(seen[&key(index)].options, options(scheduler.clone()));
    }
    done(plane, &seen.keys().map(|key| Step::Ipvs(IpvsStep::RemoveService(*key))).collect::<Vec<_>>()).await;
}

async fn one_port_serves_both_protocols_and_both_families<P: DataPlane>(plane: &mut P) {
    let v6 = IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x100]);
    let keys = [vip(), v6]
        .map(|address| [Protocol::Tcp, Protocol::Udp].map(|protocol| ServiceKey::Address { protocol, address, port: 53 }));
    let steps: Vec<Step> = keys
        .as_flattened()
        .iter()
        .map(|key| Step::Ipvs(IpvsStep::AddService(*key, ServiceOptions::plain(&Scheduler::Rr, key.family()))))
        .collect();
    done(plane, &steps).await;
    let v6_dest = DestKey { address: IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x21]), port: 53 };
    done(
        plane,
        &[Step::Ipvs(IpvsStep::AddDest(keys[1][1], v6_dest, weight(4))), Step::Ipvs(IpvsStep::RemoveService(keys[0][0]))],
    )
    .await;
    let seen = look(plane).await.services;
    assert_eq!(seen.keys().copied().collect::<Vec<_>>(), [keys[1][0], keys[0][1], keys[1][1]]);
    assert_eq!(seen[&keys[1][1]].dests, [(v6_dest, weight(4))].into());
    done(plane, &seen.keys().map(|key| Step::Ipvs(IpvsStep::RemoveService(*key))).collect::<Vec<_>>()).await;
}

async fn packets_with_a_mark_have_a_service_for_each_family<P: DataPlane>(plane: &mut P) {
    let keys = [Family::V4, Family::V6].map(|family| ServiceKey::Mark { mark: 8, family });
    let add = keys.map(|key| Step::Ipvs(IpvsStep::AddService(key, ServiceOptions::plain(&Scheduler::Rr, key.family()))));
    let server = DestKey { port: 0, ..dest(21) };
    done(plane, &add).await;
    done(plane, &[Step::Ipvs(IpvsStep::AddDest(keys[0], server, weight(1)))]).await;
    let seen = look(plane).await.services;
    assert_eq!(seen.keys().copied().collect::<Vec<_>>(), keys);
    assert_eq!(seen[&keys[0]].dests, [(server, weight(1))].into());
    done(plane, &keys.map(|key| Step::Ipvs(IpvsStep::RemoveService(key)))).await;
}

async fn every_tunnel_is_seen_as_it_was_made<P: DataPlane>(plane: &mut P) {
    let tunnels = [
        Tunnel::Ipip,
        Tunnel::Gre(TunnelChecksum::None),
        Tunnel::Gre(TunnelChecksum::Full),
        Tunnel::Gue { port: 6080, checksum: TunnelChecksum::None },
        Tunnel::Gue { port: 6081, checksum: TunnelChecksum::Remote },
    ];
    let dests = tunnels.iter().zip(21..).map(|(tunnel, host)| (dest(host), Dest::plain(Weight(1), ForwardMethod::Tun(*tunnel))));
    let mut steps = vec![Step::Ipvs(IpvsStep::AddService(service(80), options(Scheduler::Rr)))];
    steps.extend(dests.clone().map(|(key, dest)| Step::Ipvs(IpvsStep::AddDest(service(80), key, dest))));
    done(plane, &steps).await;
    assert_eq!(look(plane).await.services[&service(80)].dests, dests.collect());
    done(plane, &[Step::Ipvs(IpvsStep::RemoveService(service(80)))]).await;
}

async fn vips_on_lo_come_and_go<P: DataPlane>(plane: &mut P) {
    let other = IpAddr::from([192, 0, 2, 101]);
    let add = [vip(), other, vip()].map(|address| Step::Address(AddressStep::Add(address)));
    done(plane, &add).await;
    assert_eq!(look(plane).await.lo_addresses, [vip(), other].into());
    done(plane, &[vip(), other, other].map(|address| Step::Address(AddressStep::Remove(address)))).await;
}

async fn settings_come_and_go<P: DataPlane>(plane: &mut P) {
    let before = look(plane).await.settings;
    let set = |setting: &Setting| Step::Setting(SettingStep::Set(setting.name.to_string(), setting.value.to_string()));
    let all = || ARP_SILENCE.iter().chain(&RESCHEDULING);
    assert!(!look(plane).await.has(&ARP_SILENCE) && !look(plane).await.has(&RESCHEDULING));
    done(plane, &all().chain(all()).map(set).collect::<Vec<_>>()).await;
    let seen = look(plane).await;
    assert!(seen.has(&ARP_SILENCE) && seen.has(&RESCHEDULING));
    let former = seen.former_settings.iter().all(|(name, value)| before[name] == *value);
    assert!(former && seen.former_settings.len() == all().count(), "{:?}", seen.former_settings);
    let restore = |setting: &Setting| Step::Setting(SettingStep::Restore(setting.name.to_string()));
    done(plane, &all().chain(all()).map(restore).collect::<Vec<_>>()).await;
    assert_eq!(look(plane).await.settings, before);
}

#[tokio::test]
async fn fake_passes_the_contract() {
    holds(&mut FakeDataPlane::default()).await;
}

#[tokio::test]
async fn step_is_skipped_when_its_prerequisite_failed() {
    let mut fake = FakeDataPlane::default();
    let silence = ARP_SILENCE[0].name.to_string();
    let (set, remove) =
        (Step::Setting(SettingStep::Set(silence.clone(), "1".to_owned())), Step::Address(AddressStep::Remove(vip())));
    fake.break_steps(vec![set.clone(), remove.clone()]);
    let (restore, add) = (Step::Setting(SettingStep::Restore(silence)), Step::Address(AddressStep::Add(vip())));
    let failures = fake.execute(&[remove, restore, set, add]).await;
    let voided = |failure: &StepFailure| matches!(failure.error, StepError::Voided(_));
    assert_eq!(failures.iter().map(voided).collect::<Vec<_>>(), [false, true, false, true]);
    assert_eq!(fake.state(), FakeDataPlane::default().state());
}
