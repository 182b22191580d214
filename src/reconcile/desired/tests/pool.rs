//! Checks pool decisions against a simple reference model, and tests the sorry server below quorum.

use super::{maintenance::set_maintenance, *};
use lvs_model::{MaintenanceChange, NodeName, PoolQuorum};
use proptest::prelude::*;

const SERVERS: [&str; 3] = ["r1", "r2", "r3"];
/// Their last address bytes, which are also their configured weights.
const NUMBERS: [u8; 3] = [21, 22, 23];
const SORRY: u8 = 99;

/// The inputs for one server.
#[derive(Clone, Debug)]
struct ServerInputs {
    verdict: Option<Verdict>,
    maintenance: Option<MaintenanceChange>,
    /// The VIP readiness that its agent reports, or `None` before the first report.
    is_ready: Option<bool>,
    /// True if this director's own check passes.
    is_reached: bool,
    is_in_kernel: bool,
}

/// A service's failure settings.
#[derive(Clone, Debug)]
struct FailureSettings {
    floor: Option<u16>,
    has_sorry_server: bool,
    quorum: Option<u32>,
}

/// The reference model: destinations and weights, computed step by step as documented.
fn reference_model(known: &[ServerInputs], keys: &FailureSettings) -> BTreeMap<u8, u32> {
    // Each server's weight after administrative changes, or `None` if it is disabled.
    let weights: Vec<Option<u32>> = known
        .iter()
        .zip(NUMBERS)
        .map(|(server, number)| match server.maintenance {
            Some(MaintenanceChange::Disable) => None,
            Some(MaintenanceChange::Drain) => Some(0),
            Some(MaintenanceChange::Weight(weight)) => Some(weight.0.into()),
            None | Some(MaintenanceChange::Enable | MaintenanceChange::ResetWeight) => {
                Some(number.into())
            }
        })
        .collect();
    let weight = |n: usize| weights[n].unwrap_or(0);
    let is_down = |n: usize| known[n].verdict == Some(Verdict::Down);
    let has_lost_vip = |n: usize| known[n].is_in_kernel && known[n].is_ready == Some(false);
    let is_unknown = |n: usize| {
        (known[n].verdict.is_none() && !has_lost_vip(n))
            || (!is_down(n) && known[n].is_ready.is_none())
    };

    // A server that is up and ready is in. One with an unknown state stays as it is.
    let mut is_in = [0, 1, 2].map(|n| {
        let is_healthy = !is_down(n) && !is_unknown(n) && known[n].is_ready == Some(true);
        weights[n].is_some() && (is_healthy || (is_unknown(n) && known[n].is_in_kernel))
    });
    let mut is_waited_for = [0, 1, 2].map(|n| weights[n].is_some() && is_unknown(n) && !is_in[n]);

    // Unreachable servers are out if another one remains to take connections.
    let mut has_failed = [0, 1, 2].map(|n| weights[n].is_some() && is_down(n));
    if (0..3).any(|n| is_in[n] && weight(n) > 0 && known[n].is_reached) {
        for n in (0..3).filter(|n| !known[*n].is_reached) {
            has_failed[n] |= is_in[n];
            is_in[n] = false;
        }
    }

    // Below the quorum all servers yield to the sorry server.
    let in_traffic: u32 = (0..3).filter(|n| !is_down(*n)).map(weight).sum();
    let floor = keys.floor.unwrap_or(if keys.has_sorry_server { 0 } else { 1 });
    let below_quorum = keys.has_sorry_server
        && floor == 0
        && keys.quorum.is_some_and(|quorum| in_traffic < quorum);
    if below_quorum {
        is_in = [0, 1, 2].map(|n| is_in[n] && weight(n) == 0);
        is_waited_for = [false; 3];
    }

    // Failed servers come back until the floor is reached, starting with those that have
    // connections.
    let target_count = (0..3).filter(|n| weight(*n) > 0).count().min(floor.into());
    for is_in_kernel in [true, false] {
        for n in 0..3 {
            let is_short = (0..3).filter(|n| is_in[*n] && weight(*n) > 0).count() < target_count;
            let could = has_failed[n] && weight(n) > 0 && known[n].is_ready == Some(true);
            is_in[n] |= is_short && could && known[n].is_in_kernel == is_in_kernel;
        }
    }

    let mut wanted: BTreeMap<u8, u32> =
        (0..3).filter(|n| is_in[*n]).map(|n| (NUMBERS[n], weight(n))).collect();
    if keys.has_sorry_server
        && is_waited_for == [false; 3]
        && wanted.values().all(|weight| *weight == 0)
    {
        wanted.insert(SORRY, 1);
    }
    wanted
}

fn sorry_server() -> RealServer {
    RealServer {
        address: host(SORRY),
        agentless: true,
        weight: Weight(1),
        ..server(&mut cluster(), "r1").clone()
    }
}

fn decided(known: &[ServerInputs], keys: &FailureSettings) -> Desired {
    let of = |known: &ServerInputs, server: &str| -> Option<(NodeName, VipsReady)> {
        let readiness = if known.is_ready? { Ok(()) } else { Err("no right".to_owned()) };
        Some((name(server), [(vip_name(), readiness)].into()))
    };
    let unreached = known.iter().zip(SERVERS).filter(|(known, _)| !known.is_reached);
    let inputs = ReconcileInputs {
        vips_ready: Arc::new(
            known.iter().zip(SERVERS).filter_map(|(known, server)| of(known, server)).collect(),
        ),
        own: Arc::new(unreached.map(|(_, server)| own(server, HealthState::Down)).collect()),
        ..director()
    };
    let inputs = with_state(inputs, |state| {
        when_down(state, keys.floor.map(Floor::Servers), keys.has_sorry_server.then(sorry_server));
        let quorum = keys.quorum.map(|weight| PoolQuorum { weight, hysteresis: 0 });
        state.rules.services.values_mut().for_each(|service| service.when_down.quorum = quorum);
        for (known, server) in known.iter().zip(SERVERS) {
            match known.verdict {
                Some(Verdict::Up) => drop(state.verdicts.insert(target(server), up())),
                Some(Verdict::Down) => drop(state.verdicts.insert(target(server), down())),
                None => drop(state.verdicts.remove(&target(server))),
            }
            if let Some(change) = known.maintenance {
                set_maintenance(state, server, change);
            }
        }
    });
    let in_kernel: Vec<u8> = known
        .iter()
        .zip(NUMBERS)
        .filter(|(known, _)| known.is_in_kernel)
        .map(|(_, number)| number)
        .collect();
    decide_with(&inputs, &kernel_with(&in_kernel))
}

fn weights(desired: &Desired) -> BTreeMap<u8, u32> {
    servers(desired)
        .into_iter()
        .zip(desired.services[&http()].dests.values().map(|dest| dest.weight))
        .collect()
}

prop_compose! {
    fn some_server()(
        verdict in prop::sample::select(vec![Some(Verdict::Up), Some(Verdict::Up), Some(Verdict::Down), None]),
        maintenance in prop::sample::select(vec![
            None, None, None, Some(MaintenanceChange::Drain), Some(MaintenanceChange::Disable), Some(MaintenanceChange::Weight(Weight(5))),
        ]),
        is_ready in prop::sample::select(vec![Some(true), Some(true), Some(false), None]),
        is_reached: bool,
        is_in_kernel: bool,
    ) -> ServerInputs {
        ServerInputs { verdict, maintenance, is_ready, is_reached, is_in_kernel }
    }
}

prop_compose! {
    fn some_keys()(
        floor in prop::option::of(0_u16..4), has_sorry_server: bool, quorum in prop::option::of(1_u32..70),
    ) -> FailureSettings {
        FailureSettings { floor, has_sorry_server, quorum }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn pool_matches_the_reference_model(
        known in prop::collection::vec(some_server(), 3),
        keys in some_keys(),
    ) {
        prop_assert_eq!(weights(&decided(&known, &keys)), reference_model(&known, &keys));
    }
}

#[test]
fn sorry_server_takes_over_below_quorum() {
    let known = |verdict| ServerInputs {
        verdict: Some(verdict),
        maintenance: None,
        is_ready: Some(true),
        is_reached: true,
        is_in_kernel: true,
    };
    let keys = FailureSettings { floor: None, has_sorry_server: true, quorum: Some(45) };
    let wanted = decided(&[known(Verdict::Down), known(Verdict::Up), known(Verdict::Up)], &keys);
    assert_eq!(servers(&wanted), [22, 23], "their weights add up to 45");
    let wanted = decided(&[known(Verdict::Up), known(Verdict::Up), known(Verdict::Down)], &keys);
    assert_eq!(servers(&wanted), [SORRY]);
    assert_eq!(
        reason(&wanted, "r1"),
        "the service is below its quorum: weight in rotation is 43 of 66, quorum is 45; \
         traffic goes to the sorry server 192.0.2.99"
    );
    assert!(reason(&wanted, "r3").starts_with("2 of 3 say down"), "{}", reason(&wanted, "r3"));
}
