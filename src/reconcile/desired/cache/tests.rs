//! Checks cached results against fresh computation.

use super::*;
use crate::fixture::{director, down, host, http, name, own, real_server, target, up, vip_name};
use lvs_kernel::KernelState;
use lvs_model::{
    ForwardMethod, Holding, Maintenance, MaintenanceChange, NodeName, ServerName, Weight,
    state::ClusterState,
    verdict::{DynamicWeight, HealthState},
};
use proptest::{collection::vec, prelude::*};
use std::sync::Arc;

fn desired(cache: &mut ServiceCache, inputs: &ReconcileInputs, observed: &KernelState) -> Desired {
    cache.desired(inputs, observed, &SlowStart::default(), BootInstant::default())
}

fn update_few(cache: &mut ServiceCache, inputs: &ReconcileInputs) -> Option<Vec<ChangedService>> {
    cache.update_few(inputs, &mut SlowStart::default(), BootInstant::default())
}

/// Applies change number `what` to a director's inputs. Some changes affect `server`.
fn apply_change(inputs: &mut ReconcileInputs, what: u8, server: &str) {
    let take_service = |state: &mut ClusterState, service: &str| {
        state.rules.services.remove(&name::<ServiceName>(service)).unwrap()
    };
    let state = Arc::make_mut(&mut inputs.state);
    let observed = Arc::make_mut(&mut inputs.own);
    match what {
        0 => drop(state.verdicts.insert(target(server), down())),
        1 => drop(state.verdicts.insert(target(server), up())),
        2 => drop(state.verdicts.remove(&target(server))),
        3 => {
            let mut maintenance = Maintenance::default();
            maintenance.change(MaintenanceChange::Weight(Weight(3)), 1);
            state.maintenance.insert(target(server), maintenance);
        }
        4 => state.maintenance.clear(),
        5 => observed.extend([own(server, HealthState::Down)]),
        6 => observed.clear(),
        7 => {
            let mut service = take_service(state, "http");
            service.servers.get_mut(&name::<ServerName>(server)).unwrap().weight.0 += 1;
            state.rules.services.insert(name("http"), service);
        }
        8 => {
            let mut service = take_service(state, "http");
            state.rules.services.insert(name("http"), service.clone());
            service.name = name("other");
            service.listener = lvs_model::Listener::Mark(7);
            state.rules.services.insert(name("other"), service);
        }
        9 => drop(state.rules.services.remove(&name::<ServiceName>("other"))),
        10 => drop(Arc::make_mut(&mut inputs.vips_ready).remove(&name::<NodeName>(server))),
        11 => drop(
            Arc::make_mut(&mut inputs.vips_ready)
                .insert(name(server), [(vip_name(), Ok(()))].into()),
        ),
        12 => drop(inputs.ownership.insert(vip_name(), Holding::NotHeld)),
        18 => drop(Arc::make_mut(&mut inputs.weights).insert(
            target(server),
            DynamicWeight { by_own_agent: Some(Weight(5)), ..DynamicWeight::default() },
        )),
        13 => drop(inputs.kept_whole.insert(name("http"))),
        14 => inputs.kept_whole.clear(),
        15 => inputs.address = host(21),
        16 => inputs.address = host(11),
        17 => {
            let mut service = take_service(state, "http");
            service.servers.get_mut(&name::<ServerName>(server)).unwrap().forward =
                ForwardMethod::Nat;
            state.rules.services.insert(name("http"), service);
        }
        20 => drop(inputs.in_grace.insert(target(server))),
        21 => inputs.in_grace.clear(),
        19 => drop(Arc::make_mut(&mut inputs.local_verdicts).insert(target(server), down())),
        _ => drop(state.nodes.remove(&name::<NodeName>(server))),
    }
}

proptest! {
    #[test]
    fn cached_result_equals_fresh_result(
        changes in vec((0..23_u8, 1..=3_u8, any::<bool>(), any::<bool>()), 1..30),
    ) {
        let mut inputs = director();
        let mut observed = KernelState::default();
        let mut cache = ServiceCache::default();
        for (what, server, use_fast_path, is_applied) in changes {
            apply_change(&mut inputs, what, &format!("r{server}"));
            let ahead = use_fast_path.then(|| update_few(&mut cache, &inputs)).flatten();
            let wanted = desired(&mut cache, &inputs, &observed);
            for ChangedService { key, to, .. } in ahead.into_iter().flatten() {
                prop_assert_eq!(wanted.services.get(&key), Some(&to));
            }
            prop_assert_eq!(&wanted, &desired(&mut ServiceCache::default(), &inputs, &observed));
            if is_applied {
                observed.services = wanted
                    .services
                    .iter()
                    .map(|(key, service)| (*key, (**service).clone()))
                    .collect::<BTreeMap<_, _>>()
                    .into();
                observed.networks = [((host(what), 24), "eth1".to_owned())].into();
            }
        }
    }
}

#[test]
fn only_the_changed_service_is_recomputed() {
    let mut inputs = director();
    let observed = KernelState::default();
    let mut cache = ServiceCache::default();
    apply_change(&mut inputs, 8, "r1");
    let before = desired(&mut cache, &inputs, &observed);
    apply_change(&mut inputs, 8, "r1");
    let after = desired(&mut cache, &inputs, &observed);
    let is_shared: Vec<bool> = before
        .services
        .iter()
        .map(|(key, service)| after.services.get(key).is_some_and(|after| after.is_same(service)))
        .collect();
    assert_eq!(is_shared, [true, false]);
    assert_eq!(desired(&mut cache, &real_server(), &observed).services, BTreeMap::new());
}

#[test]
fn fast_path_handles_simple_changes_only() {
    let mut inputs = director();
    let observed = KernelState::default();
    let mut cache = ServiceCache::default();
    apply_change(&mut inputs, 8, "r1");
    assert!(update_few(&mut cache, &inputs).is_none(), "the cache is empty");
    let before = desired(&mut cache, &inputs, &observed);
    apply_change(&mut inputs, 7, "r1");
    let changed = update_few(&mut cache, &inputs).unwrap();
    let [ChangedService { key, from, to }] = &changed[..] else {
        panic!("{} services have changed", changed.len())
    };
    assert_eq!((*key, from), (http(), &before.services[&http()]));
    let weights =
        |service: &IpvsService| service.dests.values().map(|dest| dest.weight).collect::<Vec<_>>();
    assert_eq!([weights(from), weights(to)], [[21, 22, 23], [22, 22, 23]]);
    assert!(update_few(&mut cache, &inputs).unwrap().is_empty(), "already applied");
    // A removed service, a missing verdict that needs the kernel's state, and a new node address.
    for (what, server) in [(9, "r1"), (2, "r1"), (15, "r1")] {
        apply_change(&mut inputs, what, server);
        assert!(update_few(&mut cache, &inputs).is_none(), "{what}");
        desired(&mut cache, &inputs, &observed);
    }
}

#[test]
fn fast_path_is_skipped_when_settings_change() {
    let mut inputs = director();
    let observed = KernelState::default();
    let mut cache = ServiceCache::default();
    apply_change(&mut inputs, 17, "r1");
    desired(&mut cache, &inputs, &observed);
    let http = Arc::make_mut(&mut inputs.state)
        .rules
        .services
        .get_mut(&name::<ServiceName>("http"))
        .unwrap();
    http.servers.get_mut(&name::<ServerName>("r1")).unwrap().forward = ForwardMethod::SourceNat;
    assert!(update_few(&mut cache, &inputs).is_none());
}
