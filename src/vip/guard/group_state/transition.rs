//! Changes of a group's election that leave its addresses in place: adoption from keepalived, and
//! the move from VRRP to a lease.

use super::{GroupEffect, GroupState, Participation, VrrpEvent};
use crate::{guard::protocol::GroupSpec, vrrp::RouterState};
use lvs_base::clock::BootInstant;
use std::time::Duration;

/// An adopted group counts as ready for this long, because its IPVS table is already in the kernel.
/// Waiting for the first reconcile pass would let a fast backup take over.
const ADOPTION_TIME: Duration = Duration::from_secs(10);

/// A change in progress. Each ends at `until` at the latest.
///
/// ```text
///  keepalived ──▶ Adopting ──ready──▶ VRRP ──[vip.vrrp] removed──▶ AwaitingLease ──won──▶ lease
///                                                                       │ not MASTER        ▲
///                                                                       ╰──▶ Deferring ─────╯
/// ```
#[derive(Clone, Debug)]
pub(super) enum Transition {
    /// The addresses are already on their interfaces, and the router starts as MASTER.
    Adopting { until: BootInstant },
    /// The MASTER keeps advertising while it requests the lease. `spec` applies afterwards.
    AwaitingLease { spec: Box<GroupSpec>, until: BootInstant },
    /// A former BACKUP lets the MASTER win the lease first.
    Deferring { until: BootInstant },
}

impl Transition {
    pub(super) fn deadline(&self) -> BootInstant {
        match self {
            Self::Adopting { until }
            | Self::AwaitingLease { until, .. }
            | Self::Deferring { until } => *until,
        }
    }
}

impl GroupState {
    /// Starts a new VRRP group as MASTER, without first removing its addresses.
    pub fn adopt(&mut self, now: BootInstant) {
        self.holder.skip_startup_removal();
        self.transition = Some(Transition::Adopting { until: now + ADOPTION_TIME });
    }

    pub fn is_adopting(&self) -> bool {
        matches!(self.transition, Some(Transition::Adopting { .. }))
    }

    /// Returns true if `spec` replaces this group's VRRP with a lease.
    pub fn can_move_to_lease(&self, spec: &GroupSpec) -> bool {
        let keeps_kind = self.spec.group.addresses.is_empty() == spec.group.addresses.is_empty();
        self.uses_vrrp() && spec.group.vrrp.is_none() && keeps_kind && !self.is_leaving
    }

    /// Starts the move from VRRP to a lease, or updates its target.
    pub fn move_to_lease(&mut self, spec: GroupSpec, until: BootInstant) {
        let until = match &self.transition {
            Some(Transition::AwaitingLease { until, .. }) => *until,
            Some(Transition::Adopting { .. } | Transition::Deferring { .. }) | None => until,
        };
        self.transition = Some(Transition::AwaitingLease { spec: Box::new(spec), until });
    }

    pub fn awaits_lease(&self) -> bool {
        matches!(self.transition, Some(Transition::AwaitingLease { .. }))
    }

    /// Returns true if the holder may request the lease.
    pub fn requests_lease(&self) -> bool {
        match self.transition {
            Some(Transition::AwaitingLease { .. }) => self.is_master(),
            Some(Transition::Adopting { .. } | Transition::Deferring { .. }) => false,
            None => !self.uses_vrrp(),
        }
    }

    /// The former MASTER has won the lease or given up the addresses.
    pub fn stop_deferring(&mut self) {
        self.transition.take_if(|transition| matches!(transition, Transition::Deferring { .. }));
    }

    pub fn is_in_transition(&self) -> bool {
        self.transition.is_some()
    }

    /// Ends the transition if it is complete or overdue. `is_ready` is the worker's readiness.
    pub fn advance_transition(
        &mut self,
        is_ready: bool,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<GroupEffect> {
        match self.transition {
            Some(Transition::Adopting { until }) => {
                let has_started = !self.vrrp_is_idle();
                if now < until && !(is_ready && has_started && !self.is_pending()) {
                    return Vec::new();
                }
                self.transition = None;
                if has_started {
                    return Vec::new();
                }
                self.release("the adopted VIP cannot be held here", None).into_iter().collect()
            }
            Some(Transition::AwaitingLease { until, .. }) => {
                let was_master = self.is_master();
                if was_master && now < until && !self.holder.is_held_elsewhere() {
                    return Vec::new();
                }
                let stopped = Participation { eligible: None, source: None, can_receive: false };
                let effects = self.step_vrrp(VrrpEvent::Tick, stopped, now, unix);
                self.end_vrrp();
                self.transition = (!was_master).then_some(Transition::Deferring { until });
                effects
            }
            Some(Transition::Deferring { until }) if now >= until => {
                self.transition = None;
                Vec::new()
            }
            Some(Transition::Deferring { .. }) | None => Vec::new(),
        }
    }

    /// Drops the router without resigning, and applies the lease's configuration. Returns false if
    /// no move was in progress.
    pub(super) fn end_vrrp(&mut self) -> bool {
        let Some(Transition::AwaitingLease { spec, .. }) = self.take_awaited_lease() else {
            return false;
        };
        self.virtual_router = None;
        self.set_spec(*spec);
        true
    }

    pub(super) fn take_awaited_lease(&mut self) -> Option<Transition> {
        self.transition.take_if(|transition| matches!(transition, Transition::AwaitingLease { .. }))
    }

    fn is_master(&self) -> bool {
        self.router().is_some_and(|router| router.state() == RouterState::Master)
    }
}
