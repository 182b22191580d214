//! Caches each service's desired state, so that a change costs only as much as the services that it
//! touches. No I/O.

use super::{Desired, DesiredInput, Part, desired, forward, with_settings};
use lvs_model::{shared::Shared, Role, Service, ServiceName};
use lvs_base::clock::BootInstant;
use crate::{kernel::{IpvsService, KernelState, ServiceKey}, reconcile::{ReconcileInputs, slow_start::SlowStart}};
use std::{
    cell::Cell,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    iter,
    net::IpAddr,
};

/// Changes to more services than this skip the fast path and go through [`ServiceCache::desired`].
const FEW: usize = 16;

/// The last computed plan of each service.
#[derive(Default)]
pub struct KnownServices {
    from: Option<Basis>,
    parts: BTreeMap<ServiceName, Part>,
}

/// The previous and the new desired state of an IPVS service.
pub struct ChangedService {
    pub key: ServiceKey,
    pub from: Shared<IpvsService>,
    pub to: Shared<IpvsService>,
}

struct Basis {
    inputs: ReconcileInputs,
    networks: BTreeMap<(IpAddr, u8), String>,
}

impl KnownServices {
    /// Computes the desired state, reusing the plans of untouched services.
    pub fn desired(
        &mut self,
        inputs: &ReconcileInputs,
        observed: &KernelState,
        slow_start: &SlowStart,
        now: BootInstant,
    ) -> Desired {
        let input = DesiredInput { inputs, slow_start, now, observed, rests_on_kernel: Cell::new(false) };
        let services = inputs.state.rules.services.iter().filter(|_| inputs.roles.has(Role::Director));
        let touched = self.from.as_ref().and_then(|from| from.touched(inputs, observed));
        let mut former = std::mem::take(&mut self.parts);
        let stands = |name: &ServiceName, part: &Part| {
            !part.is_momentary && touched.as_ref().is_some_and(|touched| !touched.contains(name))
        };
        let part = |(name, service): (&ServiceName, &Shared<Service>)| {
            let known = former.remove(name).filter(|part| stands(name, part));
            (name.clone(), known.unwrap_or_else(|| forward(&input, service)))
        };
        self.parts = services.map(part).collect();
        self.from = Some(Basis { inputs: inputs.clone(), networks: observed.networks.clone() });
        desired(&input, self.parts.values())
    }

    /// The fast path: recomputes and caches only the touched services. Returns `None` and changes
    /// nothing if IPVS services are added or removed, if settings must change first, or if the
    /// result depends on the kernel's state.
    pub fn change_few(
        &mut self,
        inputs: &ReconcileInputs,
        slow_start: &mut SlowStart,
        now: BootInstant,
    ) -> Option<Vec<ChangedService>> {
        let from = self.from.as_ref()?;
        let (was, is) = (&from.inputs.state.rules, &inputs.state.rules);
        if was.ipvs != is.ipvs {
            return None;
        }
        let observed = KernelState { networks: from.networks.clone(), ..KernelState::default() };
        let input = DesiredInput { inputs, slow_start, now, observed: &observed, rests_on_kernel: Cell::new(false) };
        let touched = from.touched(inputs, &observed).filter(|touched| touched.len() <= FEW)?;
        let keys = |part: &Part| -> Vec<ServiceKey> { part.services.iter().map(|(key, _)| *key).collect() };
        let mut parts = Vec::new();
        for name in touched {
            let (former, former_service, service) = (self.parts.get(name)?, was.services.get(name)?, is.services.get(name)?);
            let part = forward(&input, service);
            let has_its_settings =
                part.settings == former.settings && with_settings(&input, service) == with_settings(&input, former_service);
            if input.rests_on_kernel.get() || !has_its_settings || keys(&part) != keys(former) {
                return None;
            }
            parts.push((name.clone(), part));
        }
        let mut changed = Vec::new();
        for (name, part) in parts {
            slow_start.note_few(is, &part.decisions, now);
            let services = part.services.clone();
            let former = self.parts.insert(name, part).into_iter().flat_map(|former| former.services);
            changed.extend(former.zip(services).map(|((key, from), (_, to))| ChangedService { key, from, to }));
        }
        self.from = Some(Basis { inputs: inputs.clone(), networks: observed.networks });
        Some(changed)
    }
}

impl Basis {
    /// The services whose plans may have changed, or `None` for all.
    fn touched<'a>(&'a self, inputs: &'a ReconcileInputs, observed: &KernelState) -> Option<BTreeSet<&'a ServiceName>> {
        // Destructure exhaustively, so that a new input cannot be forgotten here.
        let ReconcileInputs {
            loaded: _,
            roles,
            address,
            state,
            in_place,
            weights,
            own,
            heard_verdicts,
            is_leaderless: _,
            ownership,
            in_transit,
            kept_whole,
            in_grace,
            sync_interface: _,
            below_virtual_macs: _,
            directors: _,
        } = inputs;
        let former = &self.inputs;
        let is_all_else_equal = (roles, address, in_place) == (&former.roles, &former.address, &former.in_place)
            && (ownership, in_transit, kept_whole) == (&former.ownership, &former.in_transit, &former.kept_whole)
            && (&state.nodes, &state.rules.vips) == (&former.state.nodes, &former.state.rules.vips)
            && observed.networks == self.networks;
        if !is_all_else_equal {
            return None;
        }
        let services = differing(&former.state.rules.services, &state.rules.services);
        let targets = differing(&former.state.verdicts, &state.verdicts)
            .chain(differing(&former.state.maintenance, &state.maintenance))
            .chain(differing(&former.weights, weights))
            .chain(differing(&former.own, own))
            .chain(differing(&former.heard_verdicts, heard_verdicts))
            .chain(former.in_grace.symmetric_difference(in_grace));
        let quorums = former.state.without_quorum.symmetric_difference(&state.without_quorum);
        Some(services.chain(targets.map(|target| &target.service)).chain(quorums).collect())
    }
}

/// The keys that are in only one map or have different values.
fn differing<'a, K: Ord, V: PartialEq>(one: &'a BTreeMap<K, V>, other: &'a BTreeMap<K, V>) -> impl Iterator<Item = &'a K> {
    let is_same = std::ptr::eq(one, other);
    let (mut one, mut other) =
        (one.iter().filter(move |_| !is_same).peekable(), other.iter().filter(move |_| !is_same).peekable());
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
    iter::from_fn(next).filter(|(one, other)| one != other).filter_map(|(one, other)| one.or(other)).map(|(key, _)| key)
}

#[cfg(test)]
mod tests;
