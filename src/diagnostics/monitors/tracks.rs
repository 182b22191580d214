//! Reports the state of each track, and a failing one as a condition whatever its weight.

use super::monitor::{Fact, Facts, Monitor, Readings};
use lvs_base::clock::BootInstant;
use lvs_health::{TrackCaveat, TrackState, TrackStates};
use lvs_model::{Code, Fault, Subject, Track, TrackKind, TrackName, VipName};
use std::{collections::BTreeMap, time::Duration};

/// A VIP that a failing track has not moved within this time has no better director. It outlasts
/// a takeover with VRRP's default interval, and a restart of all proxies.
const MOVE_TIME: Duration = Duration::from_secs(5);

enum TrackProblem {
    Fails(TrackName, String),
    Stays(VipName, TrackName, String),
    Refused(TrackName, String),
    Passes(TrackName, TrackCaveat),
}

impl From<TrackProblem> for Fault {
    fn from(problem: TrackProblem) -> Self {
        let repair = "repair what it watches; see [[track]] in agent.toml of that node";
        match problem {
            TrackProblem::Fails(track, why) => Self::warning(
                Code::TrackFailing,
                Subject::ThisNode,
                format!("track {track} fails: {why}"),
                repair,
            ),
            TrackProblem::Stays(vip, track, why) => Self::critical(
                Code::TrackFailing,
                Subject::ThisNode,
                format!(
                    "clients of VIP {vip} may fail: it has not moved, although track {track} \
                     fails: {why}"
                ),
                repair,
            ),
            TrackProblem::Refused(track, why) => Self::warning(
                Code::TrackFailing,
                Subject::ThisNode,
                format!("track {track} is {why}"),
                repair,
            ),
            TrackProblem::Passes(track, caveat) => passes_with_caveat(&track, caveat),
        }
    }
}

fn passes_with_caveat(track: &TrackName, caveat: TrackCaveat) -> Fault {
    let (code, fix) = match caveat {
        TrackCaveat::Certificate(_) => {
            (Code::ServerCertificateExpiring, "renew it on that node, and reload the program")
        }
        TrackCaveat::Intermittent => {
            (Code::TrackFailing, "look for overload, or a dead backend behind it")
        }
        TrackCaveat::Untested => {
            (Code::TrackFailing, "look for a lack of processes, memory or file descriptors there")
        }
        TrackCaveat::SilentVip(_) => (
            Code::TrackFailing,
            "make the program reply from the address that was asked: bind it to the VIP, or set \
             Unbound's `interface-automatic`",
        ),
    };
    let message = format!("clients are at risk: track {track} passes, but {caveat}");
    Fault::warning(code, Subject::ThisNode, message, fix)
}

fn problems(tracks: &[Track], states: &TrackStates) -> impl Iterator<Item = TrackProblem> {
    let selects_role =
        |name: &TrackName| tracks.iter().any(|track| track.name == *name && track.selects_role);
    states.iter().filter_map(move |(name, status)| match &status.state {
        TrackState::Passes { caveat, .. } => {
            caveat.map(|caveat| TrackProblem::Passes(name.clone(), caveat))
        }
        TrackState::Fails { .. } if selects_role(name) && !status.no_answer => None,
        TrackState::Fails { why, .. } => Some(TrackProblem::Fails(name.clone(), why.clone())),
        TrackState::Refused { why } => Some(TrackProblem::Refused(name.clone(), why.clone())),
    })
}

/// A group that this node holds although the track of a port fails, wherever else it fails. Other
/// kinds of track often only express a preference.
fn held_despite<'a>(facts: &'a Facts, track: &Track) -> Option<&'a VipName> {
    let is_port = matches!(track.kind, TrackKind::Check { .. }) && !track.reverse;
    let mut groups = facts.state.rules.vips.keys();
    groups.find(|vip| is_port && track.applies_to(vip) && facts.view.holds(&facts.config.node, vip))
}

#[derive(Default)]
pub(super) struct Tracks {
    /// Since when a group has been held despite each track.
    held_since: BTreeMap<TrackName, BootInstant>,
}

impl Monitor for Tracks {
    const PERIOD: Option<Duration> = Some(Duration::from_millis(250));
    const FOLLOWS: &[Fact] = &[Fact::Tracks];

    fn applies(facts: &Facts) -> bool {
        problems(&facts.config.tracks, &facts.tracks).next().is_some()
    }

    fn check(&mut self, facts: &Facts, _: &Readings) -> Vec<Fault> {
        let tracks = &facts.config.tracks;
        let before = std::mem::take(&mut self.held_since);
        let rate = |problem| {
            let TrackProblem::Fails(name, why) = problem else { return problem };
            let track = tracks.iter().find(|track| track.name == name);
            let Some(vip) = track.and_then(|track| held_despite(facts, track)) else {
                return TrackProblem::Fails(name, why);
            };
            let since = before.get(&name).copied().unwrap_or(facts.now);
            self.held_since.insert(name.clone(), since);
            if facts.now < since + MOVE_TIME {
                TrackProblem::Fails(name, why)
            } else {
                TrackProblem::Stays(vip.clone(), name, why)
            }
        };
        problems(tracks, &facts.tracks).map(rate).map(Fault::from).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::name;

    #[test]
    fn track_of_any_weight_is_reported_while_it_fails() {
        for (cost, priority_delta) in [(None, 0), (Some(2), 0), (Some(20), -20), (Some(0), 0)] {
            let fails = TrackState::Fails { cost, priority_delta, why: "exit 1".to_owned() };
            let passes = TrackState::passes(2);
            let states = [(name("proxy"), fails.into()), (name("uplink"), passes.into())].into();
            let found: Vec<String> =
                problems(&[], &states).map(|problem| Fault::from(problem).message).collect();
            assert_eq!(found, ["track proxy fails: exit 1"]);
        }
    }
}
