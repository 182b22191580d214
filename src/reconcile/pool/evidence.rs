//! The inputs from which a node judges a pool.

use lvs_model::{
    NodeName, RealServer, Service, VipName, Weight,
    primary::{RoleOf, RoleRecord, RoleRecords},
    state::{ClusterState, Target, Verdict, VerdictReason},
    verdict::{DynamicWeight, DynamicWeights, LocalVerdicts, Observation},
};
use std::collections::BTreeMap;

/// Whether each VIP group is ready on a real server: on `lo`, with ARP suppressed. `Err` gives the
/// reason.
pub type VipsReady = BTreeMap<VipName, Result<(), String>>;

static NO_VERDICTS: LocalVerdicts = LocalVerdicts::new();
static NO_PRIMARIES: RoleRecords = RoleRecords::new();

/// The inputs of a judgement. The defaults suit a node that does not forward, and so predicts what
/// the directors do.
pub trait PoolEvidence {
    fn state(&self) -> &ClusterState;

    /// The report of the agent on `node` about the VIP of `service`, if there is one.
    fn vip_report(&self, node: &NodeName, service: &Service) -> Option<&Result<(), String>>;

    /// The weights from the server's checks and from its agent.
    fn reported_weight(&self, target: &Target) -> DynamicWeight;

    /// The verdicts that replace committed ones while there is no leader.
    fn local_verdicts(&self) -> &LocalVerdicts {
        &NO_VERDICTS
    }

    /// The history of a role that a check selects.
    fn role_record(&self, role: &RoleOf) -> Option<&RoleRecord>;

    /// The verdict that counts.
    fn verdict(&self, target: &Target) -> Option<(Verdict, &VerdictReason)> {
        let local = self.local_verdicts().get(target);
        let (verdict, why) = local.or_else(|| self.state().verdicts.get(target))?;
        Some((*verdict, why))
    }

    /// The weight that the server has had so far, or `None` if it is not in IPVS. A server whose
    /// state is unknown stays as it is.
    fn weight_so_far(&self, _service: &Service, _server: &RealServer) -> Option<Weight> {
        None
    }

    /// Returns true if [`Self::weight_so_far`] is only a part of the weight, because of slow start.
    fn is_ramping(&self, _target: &Target) -> bool {
        false
    }

    /// The result of this director's own probes.
    fn own_result(&self, _target: &Target) -> Option<&Observation> {
        None
    }

    fn reprieve(&self, _target: &Target) -> Option<Reprieve> {
        None
    }

    /// Returns true if the server's machine held the VIP until now, so that its own IPVS table may
    /// send a new client back.
    fn may_send_back(&self, _service: &Service, _server: &RealServer) -> bool {
        false
    }
}

/// The reason why a director keeps a server that only it cannot reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reprieve {
    /// `path_fault_grace` has not passed.
    Grace,
    /// It cannot reach most of the pool, and another director is to take the VIP.
    Failover,
}

/// The evidence that all directors share.
#[derive(Clone, Copy, Debug)]
pub struct SharedEvidence<'a> {
    state: &'a ClusterState,
    vips_ready: &'a BTreeMap<NodeName, VipsReady>,
    weights: &'a DynamicWeights,
    local_verdicts: &'a LocalVerdicts,
    primaries: &'a RoleRecords,
}

impl<'a> SharedEvidence<'a> {
    pub fn new(
        state: &'a ClusterState,
        vips_ready: &'a BTreeMap<NodeName, VipsReady>,
        weights: &'a DynamicWeights,
    ) -> Self {
        Self { state, vips_ready, weights, local_verdicts: &NO_VERDICTS, primaries: &NO_PRIMARIES }
    }

    #[must_use]
    pub const fn with_local_verdicts(self, local_verdicts: &'a LocalVerdicts) -> Self {
        Self { local_verdicts, ..self }
    }

    #[must_use]
    pub const fn with_primaries(self, primaries: &'a RoleRecords) -> Self {
        Self { primaries, ..self }
    }
}

impl PoolEvidence for SharedEvidence<'_> {
    fn state(&self) -> &ClusterState {
        self.state
    }

    fn vip_report(&self, node: &NodeName, service: &Service) -> Option<&Result<(), String>> {
        self.vips_ready.get(node)?.get(&service.vip)
    }

    fn reported_weight(&self, target: &Target) -> DynamicWeight {
        self.weights.get(target).copied().unwrap_or_default()
    }

    fn local_verdicts(&self) -> &LocalVerdicts {
        self.local_verdicts
    }

    fn role_record(&self, role: &RoleOf) -> Option<&RoleRecord> {
        self.primaries.get(role)
    }
}
