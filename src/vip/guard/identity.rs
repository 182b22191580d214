//! The node identity under which the guard runs.

use lvs_model::{NodeId, TimingProfile};

/// This node's identity, from the worker's `Hello`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Identity {
    pub id: NodeId,
    pub cluster_id: String,
    pub timing: TimingProfile,
}
