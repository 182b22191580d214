//! Caches each service's desired state, so that a change costs only as much as the services that it
//! touches. No I/O.

use super::{
    Desired, DesiredInput, ServicePlan, desired, plan_service, servers_affecting_settings,
};
use crate::{ReconcileInputs, slow_start::SlowStart};
use lvs_base::clock::BootInstant;
use lvs_kernel::{IpvsService, KernelState, ServiceKey};
use lvs_model::{Role, Service, ServiceName, shared::Shared, state::Target};
use std::{
    cell::Cell,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    iter,
    net::{IpAddr, SocketAddr},
};

/// Changes to more services than this skip the fast path and go through [`ServiceCache::desired`].
const FAST_PATH_LIMIT: usize = 16;

/// The last computed plan of each service. It is also the memory of how long failed servers have
/// drained.
#[derive(Default)]
pub struct ServiceCache {
    from: Option<CachedInputs>,
    plans: BTreeMap<ServiceName, ServicePlan>,
}

/// The previous and the new desired state of an IPVS service.
pub struct ChangedService {
    pub key: ServiceKey,
    pub from: Shared<IpvsService>,
    pub to: Shared<IpvsService>,
}

/// A server that is in IPVS only to finish its connections.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DrainOf {
    Failed(Target),
    Removed(ServiceName, SocketAddr),
}

struct CachedInputs {
    inputs: ReconcileInputs,
    networks: BTreeMap<(IpAddr, u8), String>,
}

impl ServiceCache {
    /// Computes the desired state, reusing the plans of untouched services.
    pub fn desired(
        &mut self,
        inputs: &ReconcileInputs,
        observed: &KernelState,
        slow_start: &SlowStart,
        now: BootInstant,
    ) -> Desired {
        let input =
            DesiredInput { inputs, slow_start, now, observed, read_kernel: Cell::new(false) };
        let services =
            inputs.state.rules.services.iter().filter(|_| inputs.roles.has(Role::Director));
        let touched = self.from.as_ref().and_then(|from| from.touched(inputs, observed));
        let mut previous = std::mem::take(&mut self.plans);
        let is_valid = |name: &ServiceName, service_plan: &ServicePlan| {
            !service_plan.is_volatile
                && service_plan.expires.is_none_or(|at| now < at)
                && touched.as_ref().is_some_and(|touched| !touched.contains(name))
        };
        let service_plan = |(name, service): (&ServiceName, &Shared<Service>)| {
            let service_plan = match previous.remove(name) {
                Some(cached) if is_valid(name, &cached) => cached,
                before => plan_service(&input, service, before.as_ref()),
            };
            (name.clone(), service_plan)
        };
        self.plans = services.map(service_plan).collect();
        self.from =
            Some(CachedInputs { inputs: inputs.clone(), networks: observed.networks.clone() });
        desired(&input, self.plans.values())
    }

    /// The fast path: recomputes and caches only the touched services. Returns `None` and changes
    /// nothing if IPVS services are added or removed, if settings must change first, or if the
    /// result depends on the kernel's state.
    pub fn update_few(
        &mut self,
        inputs: &ReconcileInputs,
        slow_start: &mut SlowStart,
        now: BootInstant,
    ) -> Option<Vec<ChangedService>> {
        let from = self.from.as_ref()?;
        let old = &from.inputs.state.rules;
        let new = &inputs.state.rules;
        if old.ipvs != new.ipvs {
            return None;
        }
        let observed = KernelState { networks: from.networks.clone(), ..KernelState::default() };
        let input = DesiredInput {
            inputs,
            slow_start,
            now,
            observed: &observed,
            read_kernel: Cell::new(false),
        };
        let touched =
            from.touched(inputs, &observed).filter(|touched| touched.len() <= FAST_PATH_LIMIT)?;
        let keys = |service_plan: &ServicePlan| -> Vec<ServiceKey> {
            service_plan.services.iter().map(|(key, _)| *key).collect()
        };
        let mut plans = Vec::new();
        for name in touched {
            let previous = self.plans.get(name)?;
            let previous_service = old.services.get(name)?;
            let service = new.services.get(name)?;
            let service_plan = plan_service(&input, service, Some(previous));
            let same_settings = service_plan.settings == previous.settings
                && servers_affecting_settings(&input, service)
                    == servers_affecting_settings(&input, previous_service);
            if input.read_kernel.get() || !same_settings || keys(&service_plan) != keys(previous) {
                return None;
            }
            plans.push((name.clone(), service_plan));
        }
        let mut changed = Vec::new();
        for (name, service_plan) in plans {
            slow_start.record_few(new, &service_plan.decisions, now);
            let services = service_plan.services.clone();
            let previous = self
                .plans
                .insert(name, service_plan)
                .into_iter()
                .flat_map(|previous| previous.services);
            changed.extend(previous.zip(services).map(|((key, from), (_, to))| ChangedService {
                key,
                from,
                to,
            }));
        }
        self.from = Some(CachedInputs { inputs: inputs.clone(), networks: observed.networks });
        Some(changed)
    }

    /// The time at which the next drain of a failed server ends.
    pub(crate) fn expires(&self) -> Option<BootInstant> {
        self.plans.values().filter_map(|service_plan| service_plan.expires).min()
    }

    /// Makes the next computation take a failed or removed server that is draining out of IPVS.
    pub(crate) fn end_drain(&mut self, drain: &DrainOf, now: BootInstant) {
        match drain {
            DrainOf::Failed(target) => {
                let Some(service_plan) = self.plans.get_mut(&target.service) else { return };
                let decisions = service_plan.decisions.iter_mut();
                decisions
                    .filter(|decision| decision.target == *target)
                    .for_each(|decision| decision.drain = None);
                service_plan.expires = Some(now);
            }
            DrainOf::Removed(service, endpoint) => {
                if let Some(service_plan) = self.plans.get_mut(service)
                    && service_plan.removed.cut.insert(*endpoint)
                {
                    service_plan.expires = Some(now);
                }
            }
        }
    }
}

impl CachedInputs {
    /// The services whose plans may have changed, or `None` for all.
    fn touched<'a>(
        &'a self,
        inputs: &'a ReconcileInputs,
        observed: &KernelState,
    ) -> Option<BTreeSet<&'a ServiceName>> {
        // Destructure exhaustively, so that a new input cannot be forgotten here.
        let ReconcileInputs {
            loaded: _,
            roles,
            address,
            state,
            vips_ready: in_place,
            weights,
            own,
            local_verdicts: heard_verdicts,
            is_leaderless: _,
            primaries,
            ownership,
            in_transit,
            former_holders,
            kept_whole,
            in_grace,
            withdrawn,
            sync_interface: _,
            is_relaying: _,
            virtual_mac_parents: _,
            directors: _,
        } = inputs;
        let previous = &self.inputs;
        let is_all_else_equal = (roles, address, in_place, withdrawn)
            == (&previous.roles, &previous.address, &previous.vips_ready, &previous.withdrawn)
            && (ownership, in_transit, kept_whole)
                == (&previous.ownership, &previous.in_transit, &previous.kept_whole)
            && (former_holders, primaries) == (&previous.former_holders, &previous.primaries)
            && (&state.nodes, &state.rules.vips)
                == (&previous.state.nodes, &previous.state.rules.vips)
            && observed.networks == self.networks;
        if !is_all_else_equal {
            return None;
        }
        let services = differing(&previous.state.rules.services, &state.rules.services)
            .chain(differing(previous.state.draining.by_service(), state.draining.by_service()));
        let targets = differing(&previous.state.verdicts, &state.verdicts)
            .chain(differing(&previous.state.maintenance, &state.maintenance))
            .chain(previous.state.evicted.symmetric_difference(&state.evicted))
            .chain(differing(&previous.weights, weights))
            .chain(differing(&previous.own, own))
            .chain(differing(&previous.local_verdicts, heard_verdicts))
            .chain(previous.in_grace.symmetric_difference(in_grace));
        let quorums = previous.state.without_quorum.symmetric_difference(&state.without_quorum);
        Some(services.chain(targets.map(|target| &target.service)).chain(quorums).collect())
    }
}

/// The keys that are in only one map or have different values.
fn differing<'a, K: Ord, V: PartialEq>(
    one: &'a BTreeMap<K, V>,
    other: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = &'a K> {
    let is_same = std::ptr::eq(one, other);
    let mut one = one.iter().filter(move |_| !is_same).peekable();
    let mut other = other.iter().filter(move |_| !is_same).peekable();
    let next = move || {
        let order = match (one.peek(), other.peek()) {
            (None, None) => return None,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((one, _)), Some((other, _))) => one.cmp(other),
        };
        let one = one.next_if(|_| order.is_le());
        let other = other.next_if(|_| order.is_ge());
        Some((one, other))
    };
    iter::from_fn(next)
        .filter(|(one, other)| one != other)
        .filter_map(|(one, other)| one.or(other))
        .map(|(key, _)| key)
}

#[cfg(test)]
mod tests;
