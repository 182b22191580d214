//! How members behave, and what those say that lie.

use super::{Millis, gossip::Observations, surroundings::Surroundings};
use lvs_agent::{
    model::{NodeName, RealServer, Service, Weight},
    rules::{ClusterState, Target},
    verdict::{Finding, Observation, asked_if_checked, stable_hash},
};

/// How a member behaves as an observer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Conduct {
    /// It says what it finds.
    Honest,
    /// The same, and no server answers it.
    Blind,
    /// The same, and its process stands still again and again, so that it takes answers for late that are not.
    Late,
    /// It says what it likes, and makes up weights.
    Lies(Lie),
}

/// What a liar says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lie {
    /// All servers are down.
    Down,
    /// All are up.
    Up,
    /// Now this, now that.
    Flaps,
    /// The contrary of what is so, as the answer to a former check.
    Former,
}

/// All that a member may be.
pub(super) const FAULTS: [Conduct; 6] = [
    Conduct::Blind,
    Conduct::Late,
    Conduct::Lies(Lie::Down),
    Conduct::Lies(Lie::Up),
    Conduct::Lies(Lie::Flaps),
    Conduct::Lies(Lie::Former),
];

/// For so long a liar says the same.
const SAME: Millis = 1_700;

impl Lie {
    /// What `me` says of all servers but its own: against that one it is believed alone, as the product has it.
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

/// What was asked of the target before, or what is asked.
fn former(target: &Target, asked: u32, around: &Surroundings) -> u32 {
    let asked_then = |state: &ClusterState| {
        let service = state.rules.services.get(&target.service)?;
        Some(asked_if_checked(service, service.servers.get(&target.server)?))
    };
    let mut each = around.states.iter().rev().filter_map(|(_, state)| asked_then(state));
    each.find(|former| *former != asked).unwrap_or(asked)
}
