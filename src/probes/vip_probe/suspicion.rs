//! Remembers that a service failed through this director, which lowers its fitness.
//!
//! A director that has lost the VIP cannot be tested, so it stays suspected until a back-off ends,
//! or until the service passes through it again.

use lvs_base::clock::BootInstant;
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_model::{NodeName, ServiceName, Suspicion, VipName, WorkingShare, state::ClusterState};
use std::{collections::BTreeMap, time::Duration};

/// The initial back-off while the service also fails through the current holder.
const BACK_OFF_IN_OUTAGE: Duration = Duration::from_mins(10);
/// The initial back-off while the service works through the current holder.
const BACK_OFF: Duration = Duration::from_hours(1);
/// The maximum number of times that further failures double the back-off.
const MAX_DOUBLINGS: u32 = 5;

/// This director's situation in one VIP group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Situation {
    /// It holds the group, and this service fails through it.
    Failing(ServiceName, WorkingShare),
    /// The suspected service works through it, or is no longer configured to be probed.
    Cleared,
    /// It holds the group, and there is no result.
    Holding,
    /// It does not hold the group.
    Standby {
        /// The current holder is suspected too.
        holder_fails: bool,
    },
}

/// ```text
///          Failing               Standby              Holding
///  none ──────────▶ Suspected ──────────▶ BackingOff ◀───────▶ Retesting
///                      ▲                      │       Standby      │
///                      │                      ▼ time is up         │
///                      ├────── Failing ── OnProbation              │
///                      └────── Failing ────────────────────────────┘
/// ```
///
/// `Cleared` leads back to none from every phase, and so resets the back-off.
#[derive(Clone, Copy, Debug)]
enum Phase {
    /// It has held the group since the failure.
    Suspected { failed_retest: bool },
    /// It lost the group at this time.
    BackingOff(BootInstant),
    /// It holds the group again during that back-off.
    Retesting(BootInstant),
    /// It is suspected no more, but the service has not passed through it since.
    OnProbation,
}

#[derive(Clone, Debug)]
struct SuspicionRecord {
    service: ServiceName,
    working: WorkingShare,
    phase: Phase,
    /// The tenures that have failed after the first, without a pass in between.
    repeats: u32,
}

impl SuspicionRecord {
    fn step(&mut self, situation: Situation, now: BootInstant) {
        match (situation, self.phase) {
            // Only ever worse during one tenure, which bounds the number of moves.
            (Situation::Failing(service, working), Phase::Suspected { .. }) => {
                self.service = service;
                self.working = self.working.min(working);
            }
            (Situation::Failing(service, working), before) => {
                let phase =
                    Phase::Suspected { failed_retest: !matches!(before, Phase::OnProbation) };
                *self = Self { service, working, phase, repeats: self.repeats + 1 };
            }
            (Situation::Holding, Phase::BackingOff(since)) => self.phase = Phase::Retesting(since),
            (Situation::Standby { .. }, Phase::Suspected { .. }) => {
                self.phase = Phase::BackingOff(now)
            }
            (
                Situation::Standby { holder_fails },
                Phase::BackingOff(since) | Phase::Retesting(since),
            ) => {
                let first = if holder_fails { BACK_OFF_IN_OUTAGE } else { BACK_OFF };
                let is_over = now >= since + first * (1 << self.repeats.min(MAX_DOUBLINGS));
                self.phase = if is_over { Phase::OnProbation } else { Phase::BackingOff(since) };
            }
            (Situation::Holding | Situation::Cleared, _)
            | (Situation::Standby { .. }, Phase::OnProbation) => {}
        }
    }
}

/// This director's suspicions, by VIP group.
#[derive(Clone, Debug, Default)]
pub struct Suspicions {
    records: BTreeMap<VipName, SuspicionRecord>,
}

impl Suspicions {
    /// The groups that wait for a pass, each with the service that failed.
    pub fn groups(&self) -> impl Iterator<Item = (&VipName, &ServiceName)> {
        self.records.iter().map(|(vip, record)| (vip, &record.service))
    }

    /// Whether time alone may end a suspicion.
    pub fn is_backing_off(&self) -> bool {
        self.records.values().any(|record| matches!(record.phase, Phase::BackingOff(_)))
    }

    pub fn step(&mut self, vip: &VipName, situation: Situation, now: BootInstant) {
        match (situation, self.records.get_mut(vip)) {
            (Situation::Cleared, _) => drop(self.records.remove(vip)),
            (situation, Some(record)) => record.step(situation, now),
            (Situation::Failing(service, working), None) => {
                let phase = Phase::Suspected { failed_retest: false };
                self.records
                    .insert(vip.clone(), SuspicionRecord { service, working, phase, repeats: 0 });
            }
            (Situation::Holding | Situation::Standby { .. }, None) => {}
        }
    }

    /// The suspicions for gossip. One that `yields` also lowers the director's fitness, so that it
    /// gives the group up or does not take it.
    pub fn report(
        &self,
        me: &NodeName,
        state: &ClusterState,
        view: &ClusterView,
    ) -> BTreeMap<VipName, Suspicion> {
        let mut suspicions = BTreeMap::new();
        for (vip, SuspicionRecord { service, working, phase, .. }) in &self.records {
            let (yields, failed_retest) = match *phase {
                Phase::Suspected { failed_retest } => {
                    (another_may_do_better(me, vip, *working, state, view), failed_retest)
                }
                Phase::BackingOff(_) => (true, false),
                Phase::Retesting(_) => (false, false),
                Phase::OnProbation => continue,
            };
            let suspicion =
                Suspicion { service: service.clone(), working: *working, yields, failed_retest };
            suspicions.insert(vip.clone(), suspicion);
        }
        suspicions
    }
}

/// Whether another able director is not suspected, or had more of the group `working`.
fn another_may_do_better(
    me: &NodeName,
    vip: &VipName,
    working: WorkingShare,
    state: &ClusterState,
    view: &ClusterView,
) -> bool {
    let Some(group) = state.rules.vips.get(vip) else { return false };
    Directors::new(state, view).able(group).filter(|other| *other != me).any(|other| {
        let theirs = view.nodes.get(other).and_then(|node| node.vip_probes.suspicions.get(vip));
        theirs.is_none_or(|theirs| theirs.working > working)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::{START, healthy, node};
    use lvs_model::state::fixture::name;

    /// Steps d1. Returns whether it yields, if it is suspected. `theirs`: the suspicion of d2.
    fn step(
        own: &mut Suspicions,
        situation: Situation,
        minute: u64,
        theirs: Option<WorkingShare>,
    ) -> Option<bool> {
        let (state, mut view) = healthy();
        let theirs = theirs.map(|working| {
            (
                name("front"),
                Suspicion { service: name("http"), working, yields: true, failed_retest: false },
            )
        });
        node(&mut view, "d2").holding.insert(name("front"), lvs_model::Holding::NotHeld);
        node(&mut view, "d2").vip_probes.suspicions.extend(theirs);
        own.step(&name("front"), situation, START + Duration::from_secs(60 * minute));
        own.report(&name("d1"), &state, &view).get(&name("front")).map(|suspicion| suspicion.yields)
    }

    fn failing(working: WorkingShare) -> Situation {
        Situation::Failing(name("http"), working)
    }

    #[test]
    fn holder_yields_only_to_a_director_that_may_do_better() {
        let yields =
            |own, theirs| step(&mut Suspicions::default(), failing(own), 0, theirs).unwrap();
        assert!(yields(WorkingShare::Nothing, None));
        assert!(!yields(WorkingShare::Nothing, Some(WorkingShare::Nothing)));
        assert!(yields(WorkingShare::Nothing, Some(WorkingShare::Most)));
        assert!(!yields(WorkingShare::Most, Some(WorkingShare::Nothing)));
    }

    #[test]
    fn back_off_is_shorter_in_an_outage_and_doubles() {
        let own = &mut Suspicions::default();
        let standby = |holder_fails| Situation::Standby { holder_fails };
        step(own, failing(WorkingShare::Nothing), 0, None);
        assert_eq!(
            [0, 59, 60].map(|minute| step(own, standby(false), minute, None)),
            [Some(true), Some(true), None]
        );
        step(own, failing(WorkingShare::Nothing), 60, None);
        assert_eq!(
            [60, 79, 80].map(|minute| step(own, standby(true), minute, None)),
            [Some(true), Some(true), None]
        );
    }

    #[test]
    fn pass_after_the_back_off_resets_it() {
        let own = &mut Suspicions::default();
        let standby = || Situation::Standby { holder_fails: false };
        step(own, failing(WorkingShare::Nothing), 0, None);
        assert_eq!([0, 60].map(|minute| step(own, standby(), minute, None)), [Some(true), None]);
        assert_eq!(own.groups().count(), 1, "the group is still watched for a pass");
        step(own, Situation::Cleared, 70, None);
        step(own, failing(WorkingShare::Nothing), 100, None);
        assert_eq!([100, 160].map(|minute| step(own, standby(), minute, None)), [Some(true), None]);
    }

    #[test]
    fn director_that_holds_again_is_tested_before_it_yields() {
        let own = &mut Suspicions::default();
        step(own, failing(WorkingShare::Nothing), 0, None);
        step(own, Situation::Standby { holder_fails: false }, 0, None);
        assert_eq!(step(own, Situation::Holding, 1, None), Some(false));
        assert_eq!(step(own, Situation::Cleared, 1, None), None);
    }
}
