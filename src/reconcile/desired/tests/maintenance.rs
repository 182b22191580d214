//! Administrative state overrides health, the floor and path faults.

use super::*;
use lvs_model::{Maintenance, MaintenanceChange};
use proptest::prelude::*;

pub(super) fn set_maintenance(state: &mut ClusterState, server: &str, change: MaintenanceChange) {
    let mut maintenance = Maintenance::default();
    maintenance.change(change, 1);
    state.maintenance.insert(target(server), maintenance);
}

fn weights(desired: &Desired) -> Vec<(u8, u32)> {
    let weights = desired.services[&http()].dests.values().map(|dest| dest.weight);
    servers(desired).into_iter().zip(weights).collect()
}

#[test]
fn drain_disable_and_weight_override_apply() {
    let inputs = with_state(director(), |state| {
        set_maintenance(state, "r1", MaintenanceChange::Drain);
        set_maintenance(state, "r2", MaintenanceChange::Disable);
        set_maintenance(state, "r3", MaintenanceChange::Weight(Weight(7)));
    });
    let wanted = decide_with(&inputs, &kernel_with(&[21, 22, 23]));
    assert_eq!(weights(&wanted), [(21, 0), (23, 7)]);
    assert_eq!(reason(&wanted, "r1"), "up, VIP ready; drained by an administrator");
    assert_eq!(presence(&wanted, "r2"), Presence::Out(OutReason::Disabled));
    assert_eq!(reason(&wanted, "r3"), "up, VIP ready; weight set by an administrator");
    // A director whose worker has just restarted does the same.
    let silent = decide_with(
        &ReconcileInputs { vips_ready: Arc::default(), ..inputs },
        &kernel_with(&[21, 22, 23]),
    );
    assert_eq!(weights(&silent), [(21, 0), (23, 7)]);
}

#[test]
fn floor_and_sorry_server_ignore_drained_servers() {
    let all = ["r1", "r2", "r3"];
    let drained = with_state(director(), |state| {
        all.iter().for_each(|server| set_maintenance(state, server, MaintenanceChange::Drain))
    });
    assert_eq!(weights(&decide(&drained)), [(21, 0), (22, 0), (23, 0)]);
    let disabled = with_state(director(), |state| {
        all_down(state);
        set_maintenance(state, "r1", MaintenanceChange::Disable);
    });
    assert_eq!(servers(&decide(&disabled)), [22], "the last eligible server stays in");
    let mut sorry = server(&mut cluster(), "r1").clone();
    sorry.address = host(99);
    sorry.agentless = true;
    let with_sorry = with_state(director(), |state| {
        when_down(state, None, Some(sorry));
        set_maintenance(state, "r1", MaintenanceChange::Drain);
        ["r2", "r3"]
            .iter()
            .for_each(|server| set_maintenance(state, server, MaintenanceChange::Disable));
    });
    assert_eq!(weights(&decide(&with_sorry)), [(21, 0), (99, 21)]);
}

fn some_change() -> impl Strategy<Value = Option<MaintenanceChange>> {
    use MaintenanceChange::{Disable, Drain};
    prop::sample::select(vec![
        None,
        Some(Drain),
        Some(Disable),
        Some(MaintenanceChange::Weight(Weight(5))),
    ])
}

proptest! {
    #[test]
    fn drained_or_disabled_servers_never_get_connections(
        maintenance in prop::array::uniform3(some_change()),
        down in prop::array::uniform3(any::<bool>()),
        unseen in prop::array::uniform3(any::<bool>()),
        floor in 0_u16..4, kernel in prop::sample::subsequence(vec![21_u8, 22, 23], 0..=3)
    ) {
        let names = ["r1", "r2", "r3"];
        let own: BTreeMap<_, _> = names
            .iter()
            .zip(unseen)
            .filter(|(_, unseen)| *unseen)
            .map(|(server, _)| own(server, HealthState::Down))
            .collect();
        let inputs = with_state(ReconcileInputs { own: Arc::new(own), ..director() }, |state| {
            when_down(state, Some(Floor::Servers(floor)), None);
            for (at, server) in names.iter().enumerate() {
                if let Some(change) = maintenance[at] {
                    set_maintenance(state, server, change);
                }
                if down[at] {
                    state.verdicts.insert(target(server), crate::fixture::down());
                }
            }
        });
        let wanted = decide_with(&inputs, &kernel_with(&kernel));
        let in_service = |change: &Option<MaintenanceChange>| {
            !matches!(change, Some(MaintenanceChange::Drain | MaintenanceChange::Disable))
        };
        for (at, server) in names.iter().enumerate() {
            let weight = presence(&wanted, server).weight();
            prop_assert!(in_service(&maintenance[at]) || weight.is_none_or(|weight| weight.0 == 0));
            prop_assert!(maintenance[at] != Some(MaintenanceChange::Disable) || weight.is_none());
        }
        let left = maintenance.iter().filter(|change| in_service(change)).count();
        let taking = weights(&wanted).iter().filter(|(_, weight)| *weight > 0).count();
        prop_assert!(
            taking >= left.min(floor.into()),
            "{} of {} take new connections, the floor is {}",
            taking,
            left,
            floor
        );
    }
}

#[test]
fn evicted_server_leaves_ipvs() {
    let mut inputs = director();
    let mut cache = ServiceCache::default();
    let mut in_ipvs = |inputs: &ReconcileInputs| {
        let kernel = KernelState::default();
        let now = BootInstant::default();
        servers(&cache.desired(inputs, &kernel, &SlowStart::default(), now))
    };
    assert!(in_ipvs(&inputs).contains(&22));
    Arc::make_mut(&mut inputs.state).evicted.insert(target("r2"));
    assert!(!in_ipvs(&inputs).contains(&22));
}
