//! Property tests of `plan` against the fake kernel, for arbitrary observed and desired states.

use super::{Claims, Desired, describe_observed, foreign_services, plan};
use lvs_kernel::{
    AddressStep, DataPlane, Dest, DestKey, FakeDataPlane, Family, Forward, IpvsService, IpvsStep,
    KernelState, KernelStep, ReplyRoute, STOPPED, Selector, ServiceKey, ServiceOptions,
    SettingStep, TableStep,
    sysctls::settings::{
        ARP_SILENCE, RESCHEDULING, SYNC_DAEMONS, Setting, connection_sync, is_arp_silence,
    },
};
use lvs_model::{ConnectionSync, PortRange, Protocol, Scheduler};
use proptest::{
    collection::{btree_map, btree_set},
    prelude::*,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// 1 and 2 are configured VIPs, 3 is a former one, and 4 is foreign.
fn address(number: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, number])
}

fn owned() -> Claims {
    Claims {
        vips: [address(1), address(3)].into(),
        marks: [1, 3].into(),
        added_to_lo: [1, 2, 3].map(address).into(),
    }
}

fn key(number: u8) -> impl Strategy<Value = ServiceKey> {
    let protocol = prop_oneof![Just(Protocol::Tcp), Just(Protocol::Udp)];
    let by_address = (protocol, 80_u16..82).prop_map(move |(protocol, port)| ServiceKey::Address {
        protocol,
        address: address(number),
        port,
    });
    let family = prop_oneof![Just(Family::V4), Just(Family::V6)];
    prop_oneof![3 => by_address, 1 => family.prop_map(move |family| ServiceKey::Mark { mark: number.into(), family })]
}

fn is_foreign(key: &ServiceKey) -> bool {
    match key {
        ServiceKey::Address { address, .. } => *address == self::address(4),
        ServiceKey::Mark { mark, .. } => *mark == 4,
    }
}

fn service() -> impl Strategy<Value = IpvsService> {
    let options = (0..3_usize, 0..2_u32).prop_map(|(scheduler, flags)| ServiceOptions {
        flags,
        ..ServiceOptions::plain(&Scheduler::ALL[scheduler], Family::V4)
    });
    let forward = prop_oneof![Just(Forward::Direct), Just(Forward::Masquerade)];
    let dest = (0..3_u32, forward).prop_map(|(weight, forward)| Dest {
        weight,
        forward,
        upper_threshold: 0,
        lower_threshold: 0,
        conntrack: false,
    });
    let dest_key = (20_u8..24).prop_map(|host| DestKey { address: address(host), port: 80 });
    (options, btree_map(dest_key, dest, 0..4))
        .prop_map(|(options, dests)| IpvsService { options, dests })
}

fn kernel() -> impl Strategy<Value = KernelState> {
    let any_key = (1_u8..=4).prop_flat_map(key);
    let lo = btree_set((1_u8..=4).prop_map(address), 0..4);
    let settings = || any::<(bool, bool)>();
    let wide = btree_set((1_u8..=4).prop_map(address), 0..2);
    let all = (
        btree_map(any_key, service(), 0..6),
        (lo, wide),
        reply_routes(),
        settings(),
        settings(),
        settings(),
    );
    all.prop_map(|(services, (lo_addresses, lo_networks), reply_routes, arp, ipvs, sync)| {
        let services = services.into();
        let mut kernel = KernelState {
            services,
            lo_addresses,
            lo_networks,
            reply_routes,
            ..FakeDataPlane::default().state()
        };
        kernel.settings.extend(SYNC_DAEMONS.map(|daemon| (daemon.to_owned(), STOPPED.to_owned())));
        for (group, (is_in_force, has_original)) in
            [(&ARP_SILENCE[..], arp), (&RESCHEDULING[..], ipvs), (&sync_daemons()[..], sync)]
        {
            for setting in group {
                if is_in_force {
                    kernel.settings.insert(setting.name.to_string(), setting.value.to_string());
                }
                if has_original {
                    kernel.original_settings.insert(setting.name.to_string(), ORIGINAL.to_owned());
                }
            }
        }
        kernel
    })
}

fn reply_routes() -> impl Strategy<Value = BTreeSet<ReplyRoute>> {
    let route = |port| ReplyRoute {
        selector: Selector::UnroutedPorts(Protocol::Udp, PortRange { first: port, last: port }),
        gateway: address(1),
    };
    btree_set((80_u16..83).prop_map(route), 0..3)
}

/// The settings for both sync daemons.
fn sync_daemons() -> Vec<Setting> {
    let mut settings = connection_sync(&ConnectionSync::default(), "eth0");
    settings.retain(|setting| is_sync_daemon(&setting.name));
    settings
}

fn is_sync_daemon(name: &str) -> bool {
    SYNC_DAEMONS.contains(&name)
}

/// The recorded original value of a sysctl.
const ORIGINAL: &str = "9";

fn desired_state() -> impl Strategy<Value = Desired> {
    let our_key = (1_u8..=2).prop_flat_map(key);
    let lo_vips = btree_set((1_u8..=2).prop_map(address), 0..2);
    (btree_map(our_key, service(), 0..6), lo_vips, reply_routes(), any::<bool>(), any::<bool>())
        .prop_map(|(services, lo_vips, reply_routes, is_director, synchronises)| {
            let daemons = sync_daemons();
            let groups = [
                (synchronises, &daemons[..]),
                (is_director, &RESCHEDULING[..]),
                (!lo_vips.is_empty(), &ARP_SILENCE[..]),
            ];
            let settings = groups
                .into_iter()
                .filter(|(needed, _)| *needed)
                .flat_map(|(_, group)| group)
                .cloned()
                .collect();
            let claims = Claims {
                vips: [address(1), address(2)].into(),
                marks: [1, 2].into(),
                ..Claims::default()
            };
            let services =
                services.into_iter().map(|(key, service)| (key, service.into())).collect();
            Desired { services, lo_vips, reply_routes, settings, claims, ..Desired::default() }
        })
}

/// The expected result of a plan: the desired state on our addresses, and no change on others.
fn expected(desired: &Desired, observed: &KernelState) -> KernelState {
    let mut state = observed.clone();
    state.services.retain(|key, _| is_foreign(key));
    state
        .services
        .extend(desired.services.iter().map(|(key, service)| (*key, (**service).clone())));
    state.lo_addresses.retain(|lo| *lo == address(4));
    state.lo_networks.retain(|lo| *lo == address(4));
    state.lo_addresses.extend(&desired.lo_vips);
    state.reply_routes.clone_from(&desired.reply_routes);
    for Setting { name, .. } in ARP_SILENCE.iter().chain(&RESCHEDULING).chain(&sync_daemons()) {
        let present = state.settings.get_mut(&**name).expect("the kernel has it");
        match desired.settings.iter().find(|setting| setting.name == *name) {
            Some(setting) if !setting.is_in_force(&observed.settings) => {
                let before = std::mem::replace(present, setting.value.to_string());
                state.original_settings.entry(name.to_string()).or_insert(before);
            }
            Some(_) => {}
            None => {
                *present =
                    state.original_settings.remove(&**name).unwrap_or_else(|| present.clone())
            }
        }
    }
    state
}

fn execute(kernel: &KernelState, steps: &[KernelStep]) -> KernelState {
    let mut fake = FakeDataPlane::with_state(kernel.clone());
    let failures =
        futures_util::FutureExt::now_or_never(fake.execute(steps)).expect("the fake never waits");
    assert_eq!(failures, []);
    fake.state()
}

proptest! {
    #[test]
    fn plan_reaches_the_desired_state(desired in desired_state(), observed in kernel()) {
        let steps = plan(&desired, &observed, &owned());
        let after = execute(&observed, &steps);
        prop_assert_eq!(&after, &expected(&desired, &observed));
        prop_assert_eq!(plan(&desired, &after, &owned()), vec![]);
        prop_assert_eq!(
            foreign_services(&desired, &observed, &owned()),
            foreign_services(&desired, &after, &owned())
        );
    }

    #[test]
    fn every_step_is_necessary(desired in desired_state(), observed in kernel()) {
        let steps = plan(&desired, &observed, &owned());
        for left_out in 0..steps.len() {
            let mut fewer = steps.clone();
            let step = fewer.remove(left_out);
            let mut fake = FakeDataPlane::with_state(observed.clone());
            let _ = futures_util::FutureExt::now_or_never(fake.execute(&fewer));
            prop_assert!(fake.state() != expected(&desired, &observed), "{} was not needed", step);
        }
    }

    #[test]
    fn foreign_state_is_never_touched(desired in desired_state(), observed in kernel()) {
        for step in plan(&desired, &observed, &owned()) {
            let is_foreign = match &step {
                KernelStep::Ipvs(step) => is_foreign(step.service()),
                KernelStep::Address(AddressStep::Remove(address) | AddressStep::Add(address)) => *address == self::address(4),
                KernelStep::Route(_) | KernelStep::Setting(_) | KernelStep::Table(_) => false,
            };
            prop_assert!(!is_foreign, "{}", step);
        }
    }

    #[test]
    fn remaining_services_never_vanish_or_run_empty(
        desired in desired_state(),
        observed in kernel(),
    ) {
        let steps = plan(&desired, &observed, &owned());
        for done in 0..=steps.len() {
            let now = execute(&observed, &steps[..done]);
            for (key, service) in &desired.services {
                let Some(before) = observed.services.get(key) else { continue };
                let pool = now.services.get(key).map(|service| service.dests.len());
                prop_assert!(pool.is_some(), "{} is gone after {} steps", key, done);
                prop_assert!(
                    pool >= Some(before.dests.len().min(service.dests.len())),
                    "{} runs empty",
                    key
                );
            }
        }
    }

    #[test]
    fn vip_is_never_on_lo_without_arp_suppression(
        desired in desired_state(),
        observed in kernel(),
    ) {
        let leaks = |state: &KernelState| {
            state.lo_addresses.iter().any(|lo| *lo != address(4)) && !state.satisfies(&ARP_SILENCE)
        };
        let steps = plan(&desired, &observed, &owned());
        for done in 0..=steps.len() {
            let now = execute(&observed, &steps[..done]);
            prop_assert!(!leaks(&now) || leaks(&observed), "after {} of {:?}", done, steps);
        }
    }

    #[test]
    fn sync_daemons_start_after_the_services(desired in desired_state(), observed in kernel()) {
        let steps = plan(&desired, &observed, &owned());
        let starts = |step: &KernelStep| matches!(step, KernelStep::Setting(SettingStep::Set(name, _)) if is_sync_daemon(name));
        if let Some(before) = steps.iter().position(starts) {
            let now = execute(&observed, &steps[..before]);
            for (key, service) in &desired.services {
                prop_assert_eq!(
                    now.services.get(key),
                    Some(&**service),
                    "{} when a daemon starts",
                    key
                );
            }
        }
    }
}

#[test]
fn steps_are_in_the_documented_order() {
    let is_late = |name: &str| is_arp_silence(name) || is_sync_daemon(name);
    let rank = |step: &KernelStep| match step {
        KernelStep::Address(AddressStep::Remove(_)) => 0,
        KernelStep::Route(_) => 1,
        KernelStep::Setting(SettingStep::Restore(name)) if is_late(name) => 2,
        KernelStep::Setting(SettingStep::Set(name, _)) if !is_late(name) => 3,
        KernelStep::Ipvs(IpvsStep::RemoveDest(..)) => 5,
        KernelStep::Ipvs(IpvsStep::RemoveService(_)) => 6,
        KernelStep::Ipvs(_) => 4,
        KernelStep::Table(TableStep::Write(..)) => 3,
        KernelStep::Table(TableStep::Remove(_)) => 8,
        KernelStep::Setting(SettingStep::Restore(_)) => 7,
        KernelStep::Setting(SettingStep::Set(..)) => 9,
        KernelStep::Address(AddressStep::Add(_)) => 10,
    };
    proptest!(|(desired in desired_state(), observed in kernel())| {
        let steps = plan(&desired, &observed, &owned());
        prop_assert!(steps.is_sorted_by_key(rank), "{:?}", steps);
    });
}

#[test]
fn drift_is_reported_with_what_was_found() {
    let key = ServiceKey::Address { protocol: Protocol::Tcp, address: address(1), port: 80 };
    let dest = DestKey { address: address(21), port: 80 };
    let nat = Dest {
        weight: 5,
        forward: Forward::Masquerade,
        upper_threshold: 9,
        lower_threshold: 0,
        conntrack: false,
    };
    let options = ServiceOptions::plain(&Scheduler::Rr, Family::V4);
    let service = IpvsService { options: options.clone(), dests: [(dest, nat)].into() };
    let observed =
        KernelState { services: BTreeMap::from([(key, service)]).into(), ..KernelState::default() };
    assert_eq!(
        describe_observed(&KernelStep::Ipvs(IpvsStep::EditDest(key, dest, nat)), &observed),
        "nat weight 5, thresholds 0..9"
    );
    assert_eq!(
        describe_observed(&KernelStep::Ipvs(IpvsStep::EditService(key, options)), &observed),
        "scheduler rr with 1 destinations"
    );
    assert_eq!(
        describe_observed(&KernelStep::Address(AddressStep::Add(address(1))), &observed),
        "nothing"
    );
    let observed = KernelState { settings: [("a".to_owned(), String::new())].into(), ..observed };
    let set = KernelStep::Setting(SettingStep::Set("a".to_owned(), "1".to_owned()));
    assert_eq!(describe_observed(&set, &observed), "nothing");
}

#[test]
fn operators_vip_leaves_lo_only_if_it_would_answer() {
    let claims = Claims { vips: [address(1)].into(), ..Claims::default() };
    let running = Desired { claims: claims.clone(), ..Desired::default() };
    let withdrawn = Desired::default();
    let arp_ignore = |value: &str| (ARP_SILENCE[0].name.to_string(), value.to_owned());
    for (case, desired, present, original, is_removed) in [
        ("silent", &running, "1", None, false),
        ("answering", &running, "0", None, true),
        ("silent without the agent", &withdrawn, "1", None, false),
        ("silenced by the agent", &withdrawn, "1", Some("0"), true),
        ("of an external group", &withdrawn, "0", None, false),
    ] {
        let observed = KernelState {
            lo_addresses: [address(1)].into(),
            settings: [arp_ignore(present)].into(),
            original_settings: original.map(arp_ignore).into_iter().collect(),
            ..KernelState::default()
        };
        let removal = KernelStep::Address(AddressStep::Remove(address(1)));
        assert_eq!(plan(desired, &observed, &claims).contains(&removal), is_removed, "{case}");
        let marked = KernelState { lo_marked: [address(1)].into(), ..observed };
        assert!(plan(desired, &marked, &claims).contains(&removal), "{case}");
    }
}
