//! Observer behaviours, including lies.

use super::{Millis, gossip::Observations, surroundings::Surroundings};
use lvs_model::{NodeName, RealServer, Service, Weight, state::{ClusterState, Target}, verdict::{Finding, Observation, asked_if_checked, stable_hash}};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Conduct {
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
    Former,
}

/// All faulty behaviours.
pub(super) const FAULTS: [Conduct; 6] = [
    Conduct::Blind,
    Conduct::Late,
    Conduct::Lies(Lie::Down),
    Conduct::Lies(Lie::Up),
    Conduct::Lies(Lie::Flaps),
    Conduct::Lies(Lie::Former),
];

/// A liar keeps its story for this long.
const SAME: Millis = 1_700;

impl Lie {
    /// The false reports of `me`. Its own server is excluded, because a server's agent is trusted
    /// on its own about it.
    pub fn words(self, me: &NodeName, state: &ClusterState, around: &Surroundings) -> Observations {
        let turn = around.now / SAME;
        let others =
            state.rules.checked_targets().filter(|(_, _, server)| state.node_of(server).is_none_or(|own| own.name != *me));
        let lie = |(target, service, server): (Target, &Service, &RealServer)| {
            let asked = asked_if_checked(service, server);
            let chance = stable_hash(format!("{turn} {target}").as_bytes());
            let (seen, fingerprint) = match self {
                Lie::Down => (Finding::Down, asked),
                Lie::Up => (Finding::Up, asked),
                Lie::Flaps => {
                    let findings = [Finding::Up, Finding::Suspect, Finding::Down, Finding::Unable];
                    (findings[(chance % 4) as usize], asked)
                }
                Lie::Former => {
                    let is_up = around.servers.get(&service.endpoint(server)).is_some_and(|server| server.is_up);
                    (if is_up { Finding::Down } else { Finding::Up }, former(&target, asked, around))
                }
            };
            let weight = Some(Weight((chance / 4 % 100) as u16));
            (target, Observation { seen, reason: "so I say".into(), weight, since_unix_ms: turn, fingerprint })
        };
        others.map(lie).collect()
    }
}

/// The fingerprint of the target's previous check, or else the current one.
fn former(target: &Target, asked: u32, around: &Surroundings) -> u32 {
    let asked_then = |state: &ClusterState| {
        let service = state.rules.services.get(&target.service)?;
        Some(asked_if_checked(service, service.servers.get(&target.server)?))
    };
    let mut each = around.states.iter().rev().filter_map(|(_, state)| asked_then(state));
    each.find(|former| *former != asked).unwrap_or(asked)
}
