//! Ramps up the weight of a recovered server (`slow_start`). No I/O.

use super::decision::{Decision, Decisions, OutReason, Presence};
use lvs_base::clock::BootInstant;
use lvs_model::{
    Service, Weight,
    state::{RuleSet, Target},
};
use std::{collections::BTreeMap, time::Duration};

/// The number of steps in the ramp. All kernel weights of such a service are multiplied by it, so
/// that a server of weight 1 can ramp up too, without changing the weights of the others.
const STEPS: u32 = 10;

/// This director's slow start state for each server.
///
/// A new instance treats no server as recovered. When an agent or cluster starts, all servers get
/// their full weight, or the first ones would take most connections. A ramp that the kernel's
/// weights show to be in progress is resumed.
#[derive(Debug, Default)]
pub struct SlowStart {
    servers: BTreeMap<Target, Phase>,
    /// The time of the last update, if any.
    updated_at: Option<BootInstant>,
}

/// A server's slow start phase.
///
/// ```text
///             in rotation          leaves rotation
///  (unknown) ────────────▶ Full ──────────────────▶ Out ◀── down, drained or disabled when unknown
///      │                    ▲                       │ ▲
///      │           duration │               returns │ │ leaves rotation
///      │           is over  │                       ▼ │
///      │                    └───────────────────── Ramping
///      └── partial weight in the kernel at start ──▶
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// It has its full weight.
    Full,
    /// It gets no new connections, or only because of the floor.
    Out,
    /// It has recovered and is ramping up.
    Ramping {
        since: BootInstant,
        /// The duration of the ramp.
        duration: Duration,
        /// Set if the ramp was resumed from the kernel's weight: the percentage found there.
        resumed_at: Option<u8>,
    },
}

impl Phase {
    /// The next phase after this decision, or `None` if nothing relevant is known.
    fn next(
        previous: Option<Self>,
        presence: &Presence,
        duration: Duration,
        now: BootInstant,
    ) -> Option<Self> {
        match presence {
            Presence::In { weight } | Presence::Kept { weight } if weight.0 > 0 => {
                Some(match previous {
                    Some(Phase::Out) => Phase::Ramping { since: now, duration, resumed_at: None },
                    Some(Phase::Ramping { since, resumed_at, .. })
                        if now.saturating_since(since) < duration =>
                    {
                        Phase::Ramping { since, duration, resumed_at }
                    }
                    Some(Phase::Ramping { .. } | Phase::Full) | None => Phase::Full,
                })
            }
            // It has its full share of clients, so a ramp would only overload the others.
            Presence::FailOpen { .. } => Some(Phase::Full),
            // When it is needed, no healthy server could take the rest of its share.
            Presence::Out(OutReason::Reserve) => Some(Phase::Full),
            Presence::In { .. } | Presence::Kept { .. } | Presence::Floor { .. } => {
                Some(Phase::Out)
            }
            Presence::Out(OutReason::Down(_) | OutReason::QuorumLost(_) | OutReason::Disabled) => {
                Some(Phase::Out)
            }
            // All servers pass through these states while a service starts, so they count only for
            // known servers.
            Presence::Out(
                OutReason::VipNotReady(_)
                | OutReason::NoAgent
                | OutReason::PathFault(_)
                | OutReason::RoleTaken(_)
                | OutReason::Stale(_),
            ) => previous.map(|_| Phase::Out),
            Presence::Out(OutReason::NoVerdict | OutReason::NoReport(_)) => previous,
            // Another director is forwarding and tracks recoveries.
            Presence::Out(OutReason::NotHolder) => None,
        }
    }

    /// A ramp that has just reached `percent`.
    fn resumed(percent: u8, duration: Duration, now: BootInstant) -> Self {
        let step = u64::from(percent) * u64::from(STEPS) / 100;
        let total = duration.as_secs();
        // The first step begins immediately. See `percent`.
        let seconds = if step > 1 { (step * total).div_ceil(u64::from(STEPS)) } else { 0 };
        Phase::Ramping {
            since: now.saturating_sub(Duration::from_secs(seconds)),
            duration,
            resumed_at: Some(percent),
        }
    }

    /// The percentage of its weight during a ramp. It changes at most once a second.
    fn percent(self, now: BootInstant) -> Option<u8> {
        let Phase::Ramping { since, duration, .. } = self else { return None };
        let seconds = now.saturating_since(since).as_secs();
        let total = duration.as_secs().max(1);
        let step = (seconds * u64::from(STEPS) / total).max(1);
        u8::try_from(step * 100 / u64::from(STEPS)).ok().filter(|percent| *percent < 100)
    }
}

impl SlowStart {
    /// The percentage of its weight that a server gets now. `None` means full weight.
    pub(super) fn percent(
        &self,
        service: &Service,
        decision: &Decision,
        now: BootInstant,
    ) -> Option<u8> {
        let duration = service.when_down.slow_start?;
        Phase::next(self.servers.get(&decision.target).copied(), &decision.presence, duration, now)?
            .percent(now)
    }

    /// Returns true before the first update, when the kernel's weights are the only information.
    pub(super) fn is_new(&self) -> bool {
        self.updated_at.is_none()
    }

    /// Returns true if the server is ramping up or has only just finished.
    pub(super) fn is_ramping(&self, target: &Target) -> bool {
        matches!(self.servers.get(target), Some(Phase::Ramping { .. }))
    }

    /// Returns true if the kernel's reduced weight came from a local override (`requested`) and not
    /// from slow start. A restarted agent assumes slow start until gossip brings the override.
    pub(super) fn matches_override(
        &self,
        service: &Service,
        target: &Target,
        requested: Weight,
        full: Weight,
    ) -> bool {
        let percent =
            percent_from_kernel(service, full, weight_in_kernel(service, None, requested.0.into()));
        matches!(
            self.servers.get(target),
            Some(Phase::Ramping { resumed_at: Some(at), .. }) if Some(*at) == percent
        )
    }

    /// Records the current decisions.
    pub(super) fn record(&mut self, rules: &RuleSet, decisions: &Decisions, now: BootInstant) {
        let is_new = self.updated_at.replace(now).is_none();
        let previous = std::mem::take(&mut self.servers);
        if !rules.services.values().any(|service| service.when_down.slow_start.is_some()) {
            return;
        }
        let phase = |decision: &Decision| {
            let duration = rules.services.get(&decision.target.service)?.when_down.slow_start?;
            let resumed = decision
                .slow_start
                .filter(|_| is_new)
                .map(|percent| Phase::resumed(percent, duration, now));
            let phase = Phase::next(
                resumed.or(previous.get(&decision.target).copied()),
                &decision.presence,
                duration,
                now,
            )?;
            Some((decision.target.clone(), phase))
        };
        self.servers = decisions.iter().filter_map(phase).collect();
    }

    /// Like `record`, for a few servers only.
    pub(super) fn record_few(&mut self, rules: &RuleSet, decisions: &[Decision], now: BootInstant) {
        for Decision { target, presence, .. } in decisions {
            let duration = rules
                .services
                .get(&target.service)
                .and_then(|service| service.when_down.slow_start);
            let previous = self.servers.get(target).copied();
            if let Some(phase) =
                duration.and_then(|duration| Phase::next(previous, presence, duration, now))
            {
                self.servers.insert(target.clone(), phase);
            } else {
                self.servers.remove(target);
            }
        }
    }

    /// Returns true if any server is ramping up, so that a pass is needed even without changes.
    pub(super) fn any_ramping(&self) -> bool {
        self.servers.values().any(|phase| matches!(phase, Phase::Ramping { .. }))
    }

    /// Returns true if any weight has risen since the last update.
    pub(super) fn is_due(&self, now: BootInstant) -> bool {
        self.updated_at.is_some_and(|updated_at| {
            self.servers.values().any(|phase| phase.percent(now) != phase.percent(updated_at))
        })
    }
}

/// The kernel weight for a server of this service. It is 0 only if `weight` is.
pub(super) fn weight_in_kernel(service: &Service, percent: Option<u8>, weight: u32) -> u32 {
    match service.when_down.slow_start {
        None => weight,
        Some(_) => weight * STEPS * u32::from(percent.unwrap_or(100)) / 100,
    }
}

/// The percentage of `weight` that a kernel weight represents. `None` for 0 or 100.
pub(super) fn percent_from_kernel(service: &Service, weight: Weight, in_kernel: u32) -> Option<u8> {
    service.when_down.slow_start?;
    let percent = in_kernel.checked_mul(100)?.checked_div(u32::from(weight.0) * STEPS)?;
    u8::try_from(percent).ok().filter(|percent| (1..100).contains(percent))
}

/// The inverse of [`weight_in_kernel`] at full weight. It is 0 only if `weight` is.
pub(super) fn weight_from_kernel(service: &Service, weight: u32) -> Weight {
    let scale = if service.when_down.slow_start.is_some() { STEPS } else { 1 };
    Weight(u16::try_from(weight.div_ceil(scale)).unwrap_or(u16::MAX))
}

#[cfg(test)]
mod tests;
