//! Remembers what each service came to, so that a change costs what the services cost that it touches, however many others there are. Pure.

use super::{Desired, DesiredInput, Part, desired, forward, with_settings};
use crate::{
    base::shared::Shared,
    clock::BootInstant,
    kernel::{IpvsService, KernelState, ServiceKey},
    model::{Role, Service, ServiceName},
    reconcile::{ReconcileInputs, slow_start::SlowStart},
};
use std::{
    cell::Cell,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    iter,
    net::IpAddr,
};

/// A change of more services than that is left to [`KnownServices::desired`].
const FEW: usize = 16;

/// What the services came to last.
#[derive(Default)]
pub struct KnownServices {
    from: Option<Basis>,
    parts: BTreeMap<ServiceName, Part>,
}

/// What was wanted of an IPVS service last, and what is now.
pub struct ChangedService {
    /// Which.
    pub key: ServiceKey,
    /// As it was.
    pub from: Shared<IpvsService>,
    /// As it is to be.
    pub to: Shared<IpvsService>,
}

struct Basis {
    inputs: ReconcileInputs,
    networks: BTreeMap<(IpAddr, u8), String>,
}

impl KnownServices {
    /// What this node's kernel should have.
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

    /// What these inputs make of the services that they touch, without a look at any other; from then on that is what those services came to last. `None`, and nothing is
    /// noted, where IPVS services are to come or go, where other settings are needed first, and where the answer rests on what the kernel has.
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
    /// The services that may come to something else now; `None`: all.
    fn touched<'a>(&'a self, inputs: &'a ReconcileInputs, observed: &KernelState) -> Option<BTreeSet<&'a ServiceName>> {
        // Named one by one, so that the next input is not forgotten here.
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

/// The keys, targets or services, of which the two say different things.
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
