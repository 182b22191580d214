//! Checks the pool invariant over histories of failures, lost checkers, damping and floors: clients
//! never go to a dead server or the sorry server while a healthy server is left out.

use super::*;
use crate::{
    ReconcileInputs, ServiceCache, SlowStart,
    fixture::{all_vips_ready, cluster, dest, director, host, http, name, own},
};
use lvs_base::{clock::BootInstant, test_effort::usual_or_full};
use lvs_kernel::{IpvsService, KernelState};
use lvs_model::{
    Floor, RealServer,
    verdict::{
        HealthState, LostObservers, ObserverPool, ObserverReport, ObserverReports,
        observers_of_targets, verdict_changes,
    },
};
use proptest::prelude::*;
use std::{sync::Arc, time::Duration};

const SERVERS: [(&str, u8); 3] = [("r1", 21), ("r2", 22), ("r3", 23)];
const OTHERS: [&str; 4] = ["d2", "r1", "r2", "r3"];
const SORRY: u8 = 99;
/// Seconds after the loss of a checker during which verdicts may be stale.
const STALE_S: u64 = 6;

/// The director d1, which is also the Raft leader.
struct World {
    state: ClusterState,
    damping: Damping,
    lost: LostObservers,
    kernel: KernelState,
    second: u64,
}

impl World {
    fn new(floor: Option<u16>, has_sorry_server: bool) -> Self {
        let mut state = cluster();
        let service = state.rules.services.get_mut(&name("http")).unwrap();
        let sorry = RealServer {
            address: host(SORRY),
            agentless: true,
            ..service.servers[&name("r1")].clone()
        };
        service.when_down.floor = floor.map(Floor::Servers);
        service.when_down.sorry_server = has_sorry_server.then_some(sorry);
        Self {
            state,
            damping: Damping::default(),
            lost: LostObservers::default(),
            kernel: KernelState::default(),
            second: 0,
        }
    }

    /// Runs one second, and returns the last bytes of the addresses that get new connections.
    fn step(&mut self, healthy: [bool; 3], reachable: [bool; 4]) -> Vec<u8> {
        self.second += 1;
        let now = BootInstant::from_boot(Duration::from_secs(self.second));
        let finding = |is_healthy| if is_healthy { HealthState::Up } else { HealthState::Down };
        let results: BTreeMap<_, _> =
            SERVERS.iter().zip(healthy).map(|((server, _), up)| own(server, finding(up))).collect();
        let nodes: Vec<(NodeName, bool)> =
            OTHERS.map(name).into_iter().zip(reachable).chain([(name("d1"), true)]).collect();
        let reports: ObserverReports<'_> = nodes
            .iter()
            .map(|(node, live)| {
                (node, ObserverReport { live: *live, observations: &results, up_bitmap: None })
            })
            .collect();

        self.lost.update(&self.state, &reports, true, now);
        self.damping.record(&self.state, now);
        let observers =
            observers_of_targets(&self.state, &ObserverPool::from_reports(&self.state, &reports));
        let due = verdict_changes(&self.state, &reports, &observers, self.lost.names());
        let short = short_pools(
            &self.state,
            &due,
            &self.damping,
            &all_vips_ready(),
            &DynamicWeights::default(),
        );
        let (admitted, _) = self.damping.admit(due, &self.state.verdicts, &short, now);
        self.state.apply(&Command::Verdicts(admitted)).unwrap();

        let inputs = ReconcileInputs {
            state: Arc::new(self.state.clone()),
            own: Arc::new(results),
            ..director()
        };
        let desired =
            ServiceCache::default().desired(&inputs, &self.kernel, &SlowStart::default(), now);
        self.kernel.services = desired
            .services
            .iter()
            .map(|(key, service)| (*key, IpvsService::clone(service)))
            .collect::<BTreeMap<_, _>>()
            .into();
        let dests = &self.kernel.services[&http()].dests;
        [21, 22, 23, SORRY]
            .into_iter()
            .filter(|byte| dests.get(&dest(*byte)).is_some_and(|dest| dest.weight > 0))
            .collect()
    }
}

#[test]
fn rolling_deploy_and_rollback_keep_a_healthy_server() {
    for has_sorry_server in [false, true] {
        let mut world = World::new(None, has_sorry_server);
        world.step([true; 3], [true; 4]);
        for restarted in [0, 1, 2, 0, 1, 2] {
            let pool = world.step([0, 1, 2].map(|n| n != restarted), [true; 4]);
            assert!(
                !pool.is_empty() && !pool.contains(&SERVERS[restarted].1) && !pool.contains(&SORRY),
                "{pool:?}"
            );
            world.step([true; 3], [true; 4]);
        }
        assert_eq!(world.step([true; 3], [true; 4]), [21, 22, 23]);
    }
}

#[test]
fn only_a_minority_is_held_back() {
    for (outage, expected) in [
        ([false, true, true], &[22, 23][..]),
        ([false, false, true], &[21, 22, 23]),
        ([false; 3], &[21, 22, 23]),
    ] {
        let mut world = World::new(None, false);
        for _ in 0..3 {
            world.step([true; 3], [true; 4]);
            world.step(outage, [true; 4]);
        }
        world.step([true, outage[1], outage[2]], [true; 4]);
        assert_eq!(world.step([true; 3], [true; 4]), expected);
    }
}

#[test]
fn last_checker_decides_alone() {
    let mut world = World::new(None, true);
    assert_eq!(world.step([false, true, false], [true; 4]), [22]);
    let pools: Vec<Vec<u8>> =
        (0..=STALE_S).map(|_| world.step([true, false, true], [false; 4])).collect();
    assert_eq!(pools[0], [21], "one server that the director reaches stands in at once");
    assert_eq!(pools.last().unwrap(), &[21, 23]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(usual_or_full(48, 256)))]

    #[test]
    fn no_dead_server_while_a_healthy_one_is_out(
        floor in prop::option::of(0_u16..4),
        has_sorry_server: bool,
        history in prop::collection::vec((any::<[bool; 3]>(), prop::option::weighted(0.2, any::<[bool; 4]>()), 1_u64..5), 1..30),
    ) {
        let mut world = World::new(floor, has_sorry_server);
        let mut reachable = [true; 4];
        let mut stale_until = 0;
        for (healthy, new_reachable, seconds) in history {
            if let Some(new) = new_reachable {
                reachable = new;
                stale_until = world.second + STALE_S;
            }
            let alive: Vec<u8> = SERVERS
                .iter()
                .zip(healthy)
                .filter(|(_, up)| *up)
                .map(|((_, byte), _)| *byte)
                .collect();
            for _ in 0..seconds {
                let pool = world.step(healthy, reachable);
                if alive.is_empty() || world.second <= stale_until {
                    continue;
                }
                let (good, bad): (Vec<u8>, Vec<u8>) =
                    pool.iter().partition(|byte| alive.contains(byte));
                prop_assert!(!good.is_empty(), "{pool:?} at {}", world.second);
                // Only a floor above the number of healthy servers keeps dead ones beside them.
                prop_assert_eq!(
                    bad.len(),
                    usize::from(floor.unwrap_or(0)).saturating_sub(alive.len()),
                    "{:?}",
                    pool
                );
            }
        }
    }
}
