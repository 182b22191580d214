//! Ramps up the weight of a recovered server (`slow_start`). No I/O.

use super::desired::{Decision, Decisions, OutReason, Presence};
use lvs_base::clock::BootInstant;
use lvs_model::{Service, Weight, state::{RuleSet, Target}};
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
    servers: BTreeMap<Target, Past>,
    /// The time of the last update, if any.
    noted: Option<BootInstant>,
}

/// A server's slow start phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Past {
    /// It has its full weight.
    Full,
    /// It gets no new connections, or only because of the floor.
    Out,
    /// It has recovered and is ramping up.
    Back {
        since: BootInstant,
        /// The duration of the ramp.
        over: Duration,
        /// Set if the ramp was resumed from the kernel's weight: the percentage found there.
        found: Option<u8>,
    },
}

impl Past {
    /// The next phase after this decision, or `None` if nothing relevant is known.
    fn then(former: Option<Self>, presence: &Presence, over: Duration, now: BootInstant) -> Option<Self> {
        match presence {
            Presence::In { weight } | Presence::Kept { weight } if weight.0 > 0 => Some(match former {
                Some(Past::Out) => Past::Back { since: now, over, found: None },
                Some(Past::Back { since, found, .. }) if now.saturating_since(since) < over => Past::Back { since, over, found },
                Some(Past::Back { .. } | Past::Full) | None => Past::Full,
            }),
            Presence::In { .. } | Presence::Kept { .. } | Presence::Spared { .. } => Some(Past::Out),
            Presence::Out(OutReason::Down(_) | OutReason::QuorumLost(_) | OutReason::Disabled) => Some(Past::Out),
            // All servers pass through these states while a service starts, so they count only for
            // known servers.
            Presence::Out(OutReason::VipNotInPlace(_) | OutReason::NoAgent | OutReason::PathFault(_)) => {
                former.map(|_| Past::Out)
            }
            Presence::Out(OutReason::NotJudged | OutReason::NoWord(_)) => former,
            // Another director is forwarding and tracks recoveries.
            Presence::Out(OutReason::NotHolder) => None,
        }
    }

    /// A ramp that has just reached `percent`.
    fn resumed(percent: u8, over: Duration, now: BootInstant) -> Self {
        let (step, of) = (u64::from(percent) * u64::from(STEPS) / 100, over.as_secs());
        // The first step begins immediately. See `percent`.
        let seconds = if step > 1 { (step * of).div_ceil(u64::from(STEPS)) } else { 0 };
        Past::Back { since: now.saturating_sub(Duration::from_secs(seconds)), over, found: Some(percent) }
    }

    /// The percentage of its weight during a ramp. It changes at most once a second.
    fn percent(self, now: BootInstant) -> Option<u8> {
        let Past::Back { since, over, .. } = self else { return None };
        let (seconds, of) = (now.saturating_since(since).as_secs(), over.as_secs().max(1));
        let step = (seconds * u64::from(STEPS) / of).max(1);
        u8::try_from(step * 100 / u64::from(STEPS)).ok().filter(|percent| *percent < 100)
    }
}

impl SlowStart {
    /// The percentage of its weight that a server gets now. `None` means full weight.
    pub(super) fn percent(&self, service: &Service, decision: &Decision, now: BootInstant) -> Option<u8> {
        let over = service.when_down.slow_start?;
        Past::then(self.servers.get(&decision.target).copied(), &decision.presence, over, now)?.percent(now)
    }

    /// Returns true before the first update, when the kernel's weights are the only information.
    pub(super) fn is_new(&self) -> bool {
        self.noted.is_none()
    }

    /// Returns true if the server is ramping up or has only just finished.
    pub(super) fn is_under_way(&self, target: &Target) -> bool {
        matches!(self.servers.get(target), Some(Past::Back { .. }))
    }

    /// Returns true if the kernel's reduced weight came from a local override (`requested`) and not
    /// from slow start. A restarted agent assumes slow start until gossip brings the override.
    pub(super) fn was_asked_for(&self, service: &Service, target: &Target, asked: Weight, whole: Weight) -> bool {
        let percent = percent_of_kernel(service, whole, weight_in_kernel(service, None, asked.0.into()));
        matches!(self.servers.get(target), Some(Past::Back { found: Some(found), .. }) if Some(*found) == percent)
    }

    /// Records the current decisions.
    pub(super) fn note(&mut self, rules: &RuleSet, decisions: &Decisions, now: BootInstant) {
        let is_new = self.noted.replace(now).is_none();
        let former = std::mem::take(&mut self.servers);
        if !rules.services.values().any(|service| service.when_down.slow_start.is_some()) {
            return;
        }
        let past = |decision: &Decision| {
            let over = rules.services.get(&decision.target.service)?.when_down.slow_start?;
            let resumed = decision.slow_start.filter(|_| is_new).map(|percent| Past::resumed(percent, over, now));
            let past = Past::then(resumed.or(former.get(&decision.target).copied()), &decision.presence, over, now)?;
            Some((decision.target.clone(), past))
        };
        self.servers = decisions.iter().filter_map(past).collect();
    }

    /// Like `record`, for a few servers only.
    pub(super) fn note_few(&mut self, rules: &RuleSet, decisions: &[Decision], now: BootInstant) {
        for Decision { target, presence, .. } in decisions {
            let over = rules.services.get(&target.service).and_then(|service| service.when_down.slow_start);
            let former = self.servers.get(target).copied();
            if let Some(past) = over.and_then(|over| Past::then(former, presence, over, now)) {
                self.servers.insert(target.clone(), past);
            } else {
                self.servers.remove(target);
            }
        }
    }

    /// Returns true if any server is ramping up, so that a pass is needed even without changes.
    pub(super) fn is_any_under_way(&self) -> bool {
        self.servers.values().any(|past| matches!(past, Past::Back { .. }))
    }

    /// Returns true if any weight has risen since the last update.
    pub(super) fn is_due(&self, now: BootInstant) -> bool {
        self.noted.is_some_and(|noted| self.servers.values().any(|past| past.percent(now) != past.percent(noted)))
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
pub(super) fn percent_of_kernel(service: &Service, weight: Weight, in_kernel: u32) -> Option<u8> {
    service.when_down.slow_start?;
    let percent = in_kernel.checked_mul(100)?.checked_div(u32::from(weight.0) * STEPS)?;
    u8::try_from(percent).ok().filter(|percent| (1..100).contains(percent))
}

/// The inverse of [`weight_in_kernel`] at full weight. It is 0 only if `weight` is.
pub(super) fn weight_of_kernel(service: &Service, weight: u32) -> Weight {
    let scale = if service.when_down.slow_start.is_some() { STEPS } else { 1 };
    Weight(u16::try_from(weight.div_ceil(scale)).unwrap_or(u16::MAX))
}

#[cfg(test)]
mod tests;
