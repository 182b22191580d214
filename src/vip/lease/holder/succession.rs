//! Decides when a holder gives its lease to another director: holder rules 9, 12 and 13.

use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};
use std::time::Duration;

/// Failback is suppressed for this long after a switchover to a less fit director. Draining a
/// director moves its groups first and records the maintenance afterwards; they must not come back
/// in between.
const NO_FAILBACK_FOR: Duration = Duration::from_secs(60);

/// Time the target has to send its offer, in ttls. A paused target must first get responses from
/// the voters.
pub const OFFERS_WITHIN_TTLS: u32 = 4;

/// Recipients of `HandOver` after a release.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Successor {
    /// None: the lease expired, or another node already holds it.
    #[default]
    Nobody,
    /// All other candidates.
    Any,
    /// All other candidates; the named one requests first.
    First(NodeId),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Succession {
    /// The candidates to notify after the VIP has been removed.
    pub successor: Successor,
    /// The target of a pending switchover, and its deadline.
    switchover: Option<(NodeId, BootInstant)>,
    /// Set after a switchover to a less fit director: its deadline and that director's fitness.
    no_failback: Option<(BootInstant, Fitness)>,
    /// The first and the latest of a series of `Leased` adverts that arrived while holding.
    rival_adverts: Option<(BootInstant, BootInstant)>,
}

impl Succession {
    pub fn start_switchover(&mut self, target: NodeId, ttl: Duration, now: BootInstant) {
        self.switchover = Some((target, now + ttl * OFFERS_WITHIN_TTLS));
    }

    pub fn end_switchover(&mut self) {
        self.switchover = None;
    }

    /// The director from which a switchover still awaits an offer.
    pub fn switchover_target(&mut self, now: BootInstant) -> Option<NodeId> {
        self.switchover.take_if(|(_, until)| now >= *until);
        self.switchover.map(|(target, _)| target)
    }

    /// Returns the reason to hand over to a candidate that offers to take the group, if any.
    pub fn accept_offer(
        &mut self,
        (by, offered): (NodeId, Fitness),
        own: Fitness,
        now: BootInstant,
    ) -> Option<&'static str> {
        if self.switchover.is_none_or(|(target, _)| target != by) {
            return (offered > own).then_some("another director is healthier");
        }
        if offered < own {
            self.no_failback = Some((now + NO_FAILBACK_FOR, offered));
        }
        Some("switchover to another director")
    }

    /// Returns true if this node leaves the group with the less fit director that it has given it
    /// to. That ends if the holder's `fitness` drops further, or is `NONE` for another switchover.
    pub fn declines_failback(&self, fitness: Fitness, now: BootInstant) -> bool {
        let applies = |(until, chosen): (BootInstant, Fitness)| now < until && fitness >= chosen;
        fitness > Fitness::NONE && self.no_failback.is_some_and(applies)
    }

    /// Returns true once a rival has claimed the lease for a whole ttl. A single advert may be a
    /// late one from the previous holder.
    pub fn on_rival_advert(&mut self, ttl: Duration, now: BootInstant) -> bool {
        let series = self.rival_adverts.filter(|(_, latest)| now < *latest + ttl);
        let first = series.map_or(now, |(first, _)| first);
        self.rival_adverts = Some((first, now));
        now >= first + ttl
    }
}
