//! Finds where this director deviates from the committed verdicts, because of its own checks or of
//! local verdicts without a leader. No I/O.

use super::{Decisions, OutReason, Presence, ReconcileInputs};
use lvs_model::{state::Target, verdict::HealthState};
use std::collections::BTreeMap;

/// The servers that a director includes (`true`) or excludes on its own.
pub type OwnDecisions = BTreeMap<Target, bool>;

pub(super) fn own_decisions(inputs: &ReconcileInputs, decisions: &Decisions) -> OwnDecisions {
    let found_down = inputs
        .own
        .iter()
        .filter(|(_, own)| own.state == HealthState::Down)
        .map(|(target, _)| target);
    let decided = |target: &Target| {
        let is_in =
            match (&decisions.find(target)?.presence, inputs.local_verdicts.contains_key(target)) {
                (Presence::Out(OutReason::PathFault(_)), _)
                | (Presence::Out(OutReason::Down(_)), true) => false,
                (Presence::In { .. }, true) => true,
                (
                    Presence::In { .. }
                    | Presence::Kept { .. }
                    | Presence::Floor { .. }
                    | Presence::FailOpen { .. }
                    | Presence::Out(_),
                    _,
                ) => return None,
            };
        Some((target.clone(), is_in))
    };
    found_down.chain(inputs.local_verdicts.keys()).filter_map(decided).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ServiceCache, SlowStart,
        fixture::{director, down, own, target, up},
    };
    use lvs_base::clock::BootInstant;
    use lvs_kernel::KernelState;
    use std::sync::Arc;

    #[test]
    fn path_faults_and_local_verdicts_are_own_decisions() {
        let decided = |inputs: &ReconcileInputs| {
            let observed = KernelState::default();
            let slow_start = SlowStart::default();
            let desired = ServiceCache::default().desired(
                inputs,
                &observed,
                &slow_start,
                BootInstant::default(),
            );
            own_decisions(inputs, &desired.decisions)
        };
        let mut inputs =
            ReconcileInputs { own: Arc::new([own("r1", HealthState::Down)].into()), ..director() };
        assert_eq!(decided(&inputs), OwnDecisions::from([(target("r1"), false)]));
        Arc::make_mut(&mut inputs.state).verdicts.insert(target("r1"), down());
        assert_eq!(decided(&inputs), OwnDecisions::new(), "the committed verdict agrees");
        inputs.local_verdicts = Arc::new([(target("r1"), up()), (target("r2"), down())].into());
        inputs.own = Arc::default();
        assert_eq!(
            decided(&inputs),
            OwnDecisions::from([(target("r1"), true), (target("r2"), false)])
        );
    }
}
