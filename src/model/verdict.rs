//! Counts the votes of a real server's observers and decides the cluster's verdict on it.

mod changes;
mod compact;
mod damping;
mod failure;
mod fingerprint;
mod leaderless;
mod lost_observers;
mod observers;
mod reason;
pub mod second_opinion;
mod summary;
mod target_indexes;
mod target_observers;
mod up_bitmap;
mod weights;

pub use changes::{
    LocalVerdicts, ballots, drop_stale_changes, live_verdict, local_verdicts, verdict_changes,
    with_start_times,
};
pub use compact::compact;
pub use damping::Damping;
pub use fingerprint::{
    check_address, check_fingerprint, fingerprint_or_zero, server_fingerprint,
    single_check_fingerprint, stable_hash,
};
pub use leaderless::Leaderless;
pub use lost_observers::LostObservers;
pub use observers::{ObserverCriteria, observers, others_suffice};
pub use reason::{Cause, CertificateExpiry, Listening, Notes, Reason};
pub use summary::{current_down_reason, summary};
pub use target_indexes::TargetIndexes;
pub use target_observers::{
    ChosenObservers, ObserverCache, ObserverPool, TargetObservers, is_replaced, max_observers,
    observers_of_targets, replaced_observers,
};
pub use up_bitmap::{BLOCK_BITS, TargetIndex, UpBitmap};
pub use weights::{
    DynamicWeight, DynamicWeights, dynamic_weights, is_busy, weight_by_checks, weight_by_own_agent,
};

use crate::{
    NodeName, Weight,
    state::{Target, Verdict},
};
use serde::{Deserialize, Serialize};
use std::{borrow::Cow, collections::BTreeMap};

/// One observer's view of a target's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthState {
    /// `rise` probes in a row passed, and none has failed since.
    Up,
    /// Still up, but the last probe failed. The other observers probe immediately.
    Suspect,
    /// `fall` probes in a row failed, and `rise` probes in a row have not passed since.
    Down,
    /// This node cannot run the check, or its own network path is broken; the reason has details.
    /// The others decide without it.
    Unable,
    /// Down, as seen by a node of version 0.5.0 or older whose timers run late. It casts no vote,
    /// but counts toward the total.
    Late,
}

impl std::fmt::Display for HealthState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Up => f.write_str("up"),
            Self::Suspect => f.write_str("suspect"),
            Self::Down => f.write_str("down"),
            Self::Unable => f.write_str("unable"),
            Self::Late => f.write_str("late"),
        }
    }
}

/// An observer's result for a target. It is gossiped on change and stays valid while its node is
/// alive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Observation {
    pub state: HealthState,
    /// The result of the last probe: `200 in 1 ms`, `connection refused`.
    pub reason: Reason,
    /// The weight reported by the last passing probe. `None` means the configured weight.
    pub weight: Option<Weight>,
    /// Time of the last state change in the observer's Unix milliseconds, for display. 0 if
    /// unknown.
    pub since_unix_ms: u64,
    /// Fingerprint of the check (see [`server_fingerprint`]). A result for a previous address or
    /// check is no vote on the current one.
    pub fingerprint: u32,
}

/// The observations that one node has gossiped.
#[derive(Clone, Copy, Debug)]
pub struct ObserverReport<'a> {
    /// True if the node is alive, so that its observations are valid.
    pub live: bool,
    /// Observations other than those in `up_bitmap`.
    pub observations: &'a BTreeMap<Target, Observation>,
    /// Healthy targets in compact form, with their index if this node knows it. `None` if the node
    /// sends only full observations.
    pub up_bitmap: Option<(Option<&'a TargetIndex>, &'a UpBitmap)>,
}

/// The reason shown for a result that was gossiped as a single bit.
const PASSED: &str = "passed";

impl<'a> ObserverReport<'a> {
    /// The node's observation of a target, if it was made with the check that has this fingerprint.
    pub fn observation(&self, target: &Target, fingerprint: u32) -> Option<Cow<'a, Observation>> {
        if let Some(observed) = self.observations.get(target) {
            return (observed.fingerprint == fingerprint).then_some(Cow::Borrowed(observed));
        }
        let (index, found_up) = self.up_bitmap?;
        let up = || Observation {
            state: HealthState::Up,
            reason: PASSED.into(),
            weight: None,
            since_unix_ms: 0,
            fingerprint,
        };
        found_up.contains(index?, target, fingerprint).then(|| Cow::Owned(up()))
    }

    /// Whether the node is reachable and has finished a probe of any server.
    fn has_results(&self) -> bool {
        self.live
            && (!self.observations.is_empty()
                || self.up_bitmap.is_some_and(|(_, found_up)| !found_up.blocks.is_empty()))
    }

    /// False if the node's bitmap uses an unknown index. Only its failures are readable then.
    pub fn is_readable(&self) -> bool {
        self.up_bitmap.is_none_or(|(index, found_up)| index.is_some() || found_up.blocks.is_empty())
    }
}

/// The reports of all nodes.
pub type ObserverReports<'a> = BTreeMap<&'a NodeName, ObserverReport<'a>>;

/// The vote of one observer, or the self-report of the server's own agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ballot<'a> {
    /// True for the server's own agent, whose "down" is decisive by itself. For a process check,
    /// which only that agent can run, its "up" is also required.
    pub is_self_report: bool,
    pub observer: NodeName,
    /// True if the node is alive. An unreachable observer has no vote.
    pub reachable: bool,
    /// `None` until the observer has a first result for the current check.
    pub observation: Option<Cow<'a, Observation>>,
}

/// Returns true if most of the other reachable, readable observers find the target up. `Suspect`
/// counts as not up here: the first observer to notice a real failure is not at fault.
pub fn others_find_up(
    me: &NodeName,
    reports: &ObserverReports<'_>,
    target: &Target,
    fingerprint: u32,
) -> bool {
    let others =
        reports.iter().filter(|(name, report)| **name != me && report.live && report.is_readable());
    let mut up = 0;
    let mut not_up = 0;
    for observation in others.filter_map(|(_, report)| report.observation(target, fingerprint)) {
        match observation.state {
            HealthState::Up => up += 1,
            HealthState::Suspect | HealthState::Down => not_up += 1,
            HealthState::Unable | HealthState::Late => {}
        }
    }
    up > not_up
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteOutcome {
    /// A majority of the observers that can run the check agrees.
    Decided(Verdict),
    /// No majority agrees: the last verdict stays.
    Undecided,
}

/// Counts the ballots of all observers that can run the check, including unreachable ones.
///
/// The majority is of all ballots that [count](Ballot::counts), so a leader that reaches few
/// observers decides nothing until the others are [lost](LostObservers). `Suspect` is a vote for
/// up, because `fall` has not been reached yet.
///
/// The server's own agent can mark it down alone. If that agent has a ballot but no vote (a process
/// check), the server cannot be marked up.
pub fn decide(ballots: &[Ballot<'_>]) -> VoteOutcome {
    let majority = ballots.iter().filter(|ballot| ballot.counts()).count() / 2 + 1;
    let votes = |verdict: Verdict| {
        ballots.iter().filter(|ballot| ballot.counts() && ballot.vote() == Some(verdict)).count()
    };
    let self_reported_down =
        ballots.iter().any(|ballot| ballot.is_self_report && ballot.vote() == Some(Verdict::Down));
    let is_confirmed =
        ballots.iter().all(|ballot| !ballot.is_self_report || ballot.vote() == Some(Verdict::Up));
    if self_reported_down || votes(Verdict::Down) >= majority {
        VoteOutcome::Decided(Verdict::Down)
    } else if is_confirmed && votes(Verdict::Up) >= majority {
        VoteOutcome::Decided(Verdict::Up)
    } else {
        VoteOutcome::Undecided
    }
}

impl Ballot<'_> {
    /// Returns true if this ballot counts toward the total. The server's own agent and observers
    /// that cannot run the check do not. An unreachable observer always counts, since its last
    /// report may have been "no route" just before it was cut off.
    pub fn counts(&self) -> bool {
        let is_unable = self.reachable
            && self
                .observation
                .as_ref()
                .is_some_and(|observed| observed.state == HealthState::Unable);
        !self.is_self_report && !is_unable
    }

    /// The verdict voted for. `None` if the observer is unreachable, unable, late or has no result
    /// yet.
    pub fn vote(&self) -> Option<Verdict> {
        let observation = self.observation.as_ref().filter(|_| self.reachable)?;
        match observation.state {
            HealthState::Up | HealthState::Suspect => Some(Verdict::Up),
            HealthState::Down => Some(Verdict::Down),
            HealthState::Unable | HealthState::Late => None,
        }
    }
}

#[cfg(test)]
mod tests;
