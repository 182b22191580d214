//! What all lease elections of a node have in common.

use crate::{
    guard::{group_state::LeaseElection, protocol::GroupSpec},
    lease::{Fallback, Holder, HolderEvent, HolderIncarnation, LeaseTiming, RuleToggles},
};
use lvs_model::{LeaseMembership, NodeId};
use std::{collections::BTreeSet, time::Duration};

#[derive(Clone, Debug)]
pub(super) struct LeaseTerms {
    pub timing: LeaseTiming,
    pub toggles: RuleToggles,
    pub membership: Option<LeaseMembership>,
    /// The other directors that are known to run.
    pub living_directors: Option<BTreeSet<NodeId>>,
    next_incarnation: HolderIncarnation,
}

impl LeaseTerms {
    pub fn new(timing: LeaseTiming, toggles: RuleToggles, incarnation: HolderIncarnation) -> Self {
        Self {
            timing,
            toggles,
            membership: None,
            living_directors: None,
            next_incarnation: incarnation,
        }
    }

    pub fn is_voter(&self, node: NodeId) -> bool {
        self.membership.as_ref().is_some_and(|membership| membership.has_voter(node))
    }

    /// Creates an election whose holder still needs [`LeaseTerms::first_events`].
    pub fn election(&mut self, me: NodeId, spec: &GroupSpec, unix: Duration) -> Box<LeaseElection> {
        let first_round = u64::try_from(unix.as_micros()).unwrap_or(u64::MAX);
        let mut holder = Holder::with_toggles(
            me,
            spec.group.name.clone(),
            self.timing,
            first_round,
            self.next_incarnation,
            self.toggles,
        );
        self.next_incarnation = self.next_incarnation.wrapping_add(1);
        if spec.group.addresses.is_empty() {
            holder.set_name_only();
        }
        let mut election = LeaseElection::new(holder, Fallback::new(me, self.timing));
        election.set_spec(spec);
        Box::new(election)
    }

    pub fn first_events(&self, spec: &GroupSpec) -> impl Iterator<Item = HolderEvent> {
        let events = [
            self.membership.clone().map(HolderEvent::Membership),
            self.living_directors.clone().map(HolderEvent::LivingDirectors),
            Some(HolderEvent::Candidates(spec.candidates.clone())),
        ];
        events.into_iter().flatten()
    }
}
