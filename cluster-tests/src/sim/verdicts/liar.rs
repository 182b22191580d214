//! Observer behaviours, including lies.

use super::{Millis, environment::Environment, gossip::Observations};
use lvs_model::{
    NodeName, RealServer, Service, Weight,
    state::{ClusterState, Target},
    verdict::{HealthState, Observation, fingerprint_or_zero, stable_hash},
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Behaviour {
    Honest,
    /// Honest, but no server responds to it.
    Blind,
    /// Honest, but its process stalls repeatedly, so it mistakes timely responses for timeouts.
    Late,
    /// Reports arbitrary states and weights.
    Lies(Lie),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lie {
    /// All servers are down.
    Down,
    /// All servers are up.
    Up,
    /// Random states.
    Flaps,
    /// The opposite of the true state, with the fingerprint of a previous check.
    StaleCheck,
}

/// All faulty behaviours.
pub(super) const FAULTS: [Behaviour; 6] = [
    Behaviour::Blind,
    Behaviour::Late,
    Behaviour::Lies(Lie::Down),
    Behaviour::Lies(Lie::Up),
    Behaviour::Lies(Lie::Flaps),
    Behaviour::Lies(Lie::StaleCheck),
];

/// A liar keeps its story for this long.
const LIE_PERIOD: Millis = 1_700;

impl Lie {
    /// The false reports of `me`. Its own server is excluded, because a server's agent is trusted
    /// on its own about it.
    pub fn observations(
        self,
        me: &NodeName,
        state: &ClusterState,
        env: &Environment,
    ) -> Observations {
        let turn = env.now / LIE_PERIOD;
        let others = state
            .rules
            .checked_targets()
            .filter(|(_, _, server)| state.node_of(server).is_none_or(|own| own.name != *me));
        let lie = |(target, service, server): (Target, &Service, &RealServer)| {
            let current = fingerprint_or_zero(service, server);
            let hash = stable_hash(format!("{turn} {target}").as_bytes());
            let (seen, fingerprint) = match self {
                Lie::Down => (HealthState::Down, current),
                Lie::Up => (HealthState::Up, current),
                Lie::Flaps => {
                    let findings = [
                        HealthState::Up,
                        HealthState::Suspect,
                        HealthState::Down,
                        HealthState::Unable,
                    ];
                    (findings[(hash % 4) as usize], current)
                }
                Lie::StaleCheck => {
                    let is_up = env
                        .servers
                        .get(&service.endpoint(server))
                        .is_some_and(|server| server.is_up);
                    (
                        if is_up { HealthState::Down } else { HealthState::Up },
                        previous_fingerprint(&target, current, env),
                    )
                }
            };
            let weight = Some(Weight((hash / 4 % 100) as u16));
            (
                target,
                Observation {
                    state: seen,
                    reason: "so I say".into(),
                    weight,
                    since_unix_ms: turn,
                    fingerprint,
                },
            )
        };
        others.map(lie).collect()
    }
}

/// The fingerprint of the target's previous check, or else the current one.
fn previous_fingerprint(target: &Target, current: u32, env: &Environment) -> u32 {
    let fingerprint_in = |state: &ClusterState| {
        let service = state.rules.services.get(&target.service)?;
        Some(fingerprint_or_zero(service, service.servers.get(&target.server)?))
    };
    let mut each = env.states.iter().rev().filter_map(|(_, state)| fingerprint_in(state));
    each.find(|previous_fingerprint| *previous_fingerprint != current).unwrap_or(current)
}
