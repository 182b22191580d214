//! Predicts the directors' decisions on a node that does not forward. No I/O.

use super::{DesiredInput, VipsReady, decide};
use crate::{
    kernel::KernelState,
    reconcile::{
        ReconcileInputs,
        decision::{Decision, OutReason, Presence},
        slow_start::SlowStart,
    },
};
use lvs_base::clock::BootInstant;
use lvs_model::{NodeName, Service, state::ClusterState, verdict::DynamicWeights};
use std::{cell::Cell, collections::BTreeMap, sync::Arc};

/// Pool decisions from the inputs that all directors share. They leave out each director's own
/// probe results and connections, which other nodes do not have.
pub struct PredictedDecisions(ReconcileInputs);

impl PredictedDecisions {
    /// Uses VIP readiness and weights from gossip.
    pub fn new(
        state: &ClusterState,
        vips_ready: BTreeMap<NodeName, VipsReady>,
        weights: &DynamicWeights,
    ) -> Self {
        Self(ReconcileInputs::for_any_director(
            Arc::new(state.clone()),
            vips_ready,
            Arc::new(weights.clone()),
        ))
    }

    /// The decisions for a service's servers, sorted by name.
    pub fn for_service(&self, service: &Service) -> Vec<Decision> {
        let (observed, slow_start) = (KernelState::default(), SlowStart::default());
        let (inputs, now, read_kernel) = (&self.0, BootInstant::default(), Cell::new(false));
        let input =
            DesiredInput { inputs, slow_start: &slow_start, now, observed: &observed, read_kernel };
        let (mut decisions, _) = decide::decide(&input, service, &[], &[]);
        let is_kept = |decision: &Decision| matches!(decision.presence, Presence::Floor { .. });
        let is_down =
            |decision: &Decision| matches!(decision.presence, Presence::Out(OutReason::Down(_)));
        if decisions.iter().any(is_kept) && decisions.iter().any(is_down) {
            for decision in
                decisions.iter_mut().filter(|decision| is_kept(decision) || is_down(decision))
            {
                decision.add_remark("each director chooses which of the failed servers stay");
            }
        }
        decisions
    }
}
