//! Makes a standby wait for a silent holder. From outside, a short gap or pause looks like a power
//! loss, but a move of the VIP would break connections.

use lvs_base::clock::BootInstant;
use lvs_model::NodeId;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(super) struct FailoverWait {
    duration: Duration,
    /// The holder that the voters last named, and the time of its last known renewal.
    awaited: Option<(NodeId, BootInstant)>,
}

impl FailoverWait {
    pub fn set_duration(&mut self, duration: Duration) {
        self.duration = duration;
    }

    pub fn follow(&mut self, holder: NodeId, renewed_at: BootInstant) {
        self.awaited = Some((holder, renewed_at));
    }

    /// Records a later renewal, if it is one of the awaited holder.
    pub fn renew(&mut self, node: NodeId, at: BootInstant) {
        if let Some((_, renewed_at)) = self.awaited.as_mut().filter(|(holder, _)| *holder == node) {
            *renewed_at = at.max(*renewed_at);
        }
    }

    /// A holder that is no candidate any more will not return.
    pub fn set_candidates(&mut self, candidates: &[NodeId]) {
        self.awaited.take_if(|(holder, _)| !candidates.contains(holder));
    }

    pub fn end(&mut self) {
        self.awaited = None;
    }

    /// The time before which this node claims nothing, if it waits for a holder.
    pub fn until(&self) -> Option<BootInstant> {
        let (_, renewed_at) = self.awaited.filter(|_| !self.duration.is_zero())?;
        Some(renewed_at + self.duration)
    }
}
