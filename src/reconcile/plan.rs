//! Computes a minimal, safely ordered list of steps from the observed to the desired state. No I/O.

use super::{claims::Claims, desired::Desired};
use lvs_kernel::{
    AddressStep, ForeignVip, IpvsService, IpvsStep, KernelState, KernelStep, RouteStep, ServiceKey,
    SettingStep, TableStep,
    sysctls::settings::{Setting, arp_ignore_name, follows_services},
};
use std::net::IpAddr;

/// The steps from `observed` to `desired`.
///
/// Touches only services and `lo` addresses that the configuration claims, or that `owned` records
/// from an earlier one. The order is:
///
/// ```text
/// 1. Remove VIPs from lo, change the return path, restore ARP settings, stop sync daemons.
/// 2. Write tables. Apply IPVS settings, so that a removed server's connections end with it.
/// 3. Change services, then restore unneeded IPVS settings and remove unneeded tables.
/// 4. Start sync daemons and suppress ARP, then add VIPs to lo.
/// ```
///
/// Services and servers are removed last, because the kernel keeps removed entries for two minutes
/// and scans all of them for each server that is added (`ip_vs_trash_get_dest` in
/// `net/netfilter/ipvs/ip_vs_ctl.c`).
pub fn plan(desired: &Desired, observed: &KernelState, owned: &Claims) -> Vec<KernelStep> {
    let is_ours = |key: &ServiceKey| desired.claims.contains(key) || owned.contains(key);
    let set = |after_services: bool| {
        let of_kind = desired
            .settings
            .iter()
            .filter(move |setting| follows_services(&setting.name) == after_services);
        let missing = of_kind.filter(|setting| !setting.is_in_force(&observed.settings));
        missing.map(|setting| {
            KernelStep::Setting(SettingStep::Set(
                setting.name.to_string(),
                setting.value.to_string(),
            ))
        })
    };
    let restore = |after_services: bool| {
        let is_wanted =
            |name: &String| desired.settings.iter().any(|setting: &Setting| setting.name == *name);
        let of_kind = observed
            .original_settings
            .keys()
            .filter(move |name| follows_services(name) == after_services);
        of_kind
            .filter(move |name| !is_wanted(name))
            .map(|name| KernelStep::Setting(SettingStep::Restore(name.clone())))
    };
    let mut steps = Vec::new();
    for &address in observed.lo_addresses.union(&observed.lo_networks) {
        if must_leave_lo(address, desired, observed, owned) {
            steps.push(KernelStep::Address(AddressStep::Remove(address)));
        }
    }
    steps.extend(return_path(desired, observed).into_iter().map(KernelStep::Route));
    steps.extend(restore(true));
    let tables = &observed.nftables.tables;
    for (id, table) in &desired.tables {
        if !tables.get(id).is_some_and(|installed| installed.matches(table)) {
            steps.push(KernelStep::Table(TableStep::Write(id.clone(), table.clone())));
        }
    }
    steps.extend(set(false));
    steps.extend(service_changes(
        desired.services.iter().map(|(key, service)| (key, &**service, observed.services.get(key))),
    ));
    let stale_services =
        observed.services.keys().filter(|key| is_ours(key) && !desired.services.contains_key(key));
    steps.extend(stale_services.map(|key| KernelStep::Ipvs(IpvsStep::RemoveService(*key))));
    steps.extend(restore(false));
    let stale_tables = tables.keys().filter(|id| !desired.tables.contains_key(id));
    steps.extend(stale_tables.map(|id| KernelStep::Table(TableStep::Remove(id.clone()))));
    steps.extend(set(true));
    let is_installed = |address: &&IpAddr| {
        observed.lo_addresses.contains(*address) && !observed.lo_networks.contains(*address)
    };
    steps.extend(
        desired
            .lo_vips
            .iter()
            .filter(|vip| !is_installed(vip))
            .map(|address| KernelStep::Address(AddressStep::Add(*address))),
    );
    steps
}

/// The agent removes what it has added. Another program's VIP stays unless it would answer ARP.
fn must_leave_lo(
    address: IpAddr,
    desired: &Desired,
    observed: &KernelState,
    owned: &Claims,
) -> bool {
    let is_configured = desired.claims.vips.contains(&address);
    let is_vip = is_configured || owned.vips.contains(&address);
    if !is_vip || desired.external_vips.contains(&address) {
        return false;
    }
    if desired.lo_vips.contains(&address) {
        // A network prefix cuts the host off from that network, so a host address replaces it.
        return observed.lo_networks.contains(&address);
    }
    if owned.added_to_lo.contains(&address) || observed.lo_marked.contains(&address) {
        return true;
    }
    let answers_now =
        answers_from_lo(address, observed, |name| observed.settings.get(name)?.parse().ok());
    let will_answer = answers_from_lo(address, observed, |name| {
        match desired.settings.iter().find(|setting| setting.name == name) {
            Some(setting) => setting.value.parse().ok(),
            None => observed.original_setting(name)?.parse().ok(),
        }
    });
    // A former VIP that already answers is meant to, like that of an external group.
    will_answer && (is_configured || !answers_now)
}

fn answers_from_lo(
    address: IpAddr,
    observed: &KernelState,
    sysctl: impl Fn(&str) -> Option<u8>,
) -> bool {
    let networks = observed.networks.iter();
    ForeignVip { address, has_neighbours: false }.answers(
        networks.map(|((own, prefix), interface)| (*own, *prefix, interface.as_str())),
        |interface| sysctl(&arp_ignore_name(interface)).unwrap_or(0),
    )
}

/// Installs the new return path before it removes the old one, so that no response escapes.
fn return_path(desired: &Desired, observed: &KernelState) -> Vec<RouteStep> {
    let wanted = &desired.reply_filters;
    let installed = &observed.return_path.filters;
    // Remove a rule that has lost its route first: its removal would also match the repaired rule.
    let stale = observed.reply_routes.difference(&desired.reply_routes).copied();
    let (broken, stale): (Vec<_>, Vec<_>) = stale.partition(|route| route.gateway.is_unspecified());
    let mut steps: Vec<RouteStep> = broken.into_iter().map(RouteStep::Remove).collect();
    steps.extend(
        desired.reply_routes.difference(&observed.reply_routes).copied().map(RouteStep::Add),
    );
    let changed = wanted.iter().filter(|(family, filter)| installed.get(family) != Some(filter));
    steps.extend(changed.map(|(family, filter)| RouteStep::SetFilter(*family, filter.clone())));
    steps.extend(
        installed
            .keys()
            .filter(|family| !wanted.contains_key(family))
            .copied()
            .map(RouteStep::RemoveFilter),
    );
    steps.extend(stale.into_iter().map(RouteStep::Remove));
    steps
}

/// The steps for each `(key, desired, observed)` service, with removals last.
pub(super) fn service_changes<'a>(
    services: impl Iterator<Item = (&'a ServiceKey, &'a IpvsService, Option<&'a IpvsService>)>,
) -> Vec<KernelStep> {
    let mut service_changes: Vec<IpvsStep> = Vec::new();
    services.for_each(|(key, desired, observed)| {
        plan_service(key, desired, observed, &mut service_changes)
    });
    service_changes.sort_by_key(|step| matches!(step, IpvsStep::RemoveDest(..)));
    service_changes.into_iter().map(KernelStep::Ipvs).collect()
}

fn plan_service(
    key: &ServiceKey,
    desired: &IpvsService,
    observed: Option<&IpvsService>,
    steps: &mut Vec<IpvsStep>,
) {
    if observed == Some(desired) {
        return;
    }
    match observed {
        None => steps.push(IpvsStep::AddService(*key, desired.options.clone())),
        Some(observed) if observed.options != desired.options => {
            steps.push(IpvsStep::EditService(*key, desired.options.clone()))
        }
        Some(_) => {}
    }
    let present = |dest| observed.and_then(|service| service.dests.get(dest));
    let missing = desired.dests.iter().filter(|(dest, _)| present(dest).is_none());
    steps.extend(missing.map(|(dest, to)| IpvsStep::AddDest(*key, *dest, *to)));
    let different = desired
        .dests
        .iter()
        .filter(|(dest, to)| present(dest).is_some_and(|current| current != *to));
    steps.extend(different.map(|(dest, to)| IpvsStep::EditDest(*key, *dest, *to)));
    let stale = observed
        .into_iter()
        .flat_map(|service| &service.dests)
        .filter(|(dest, _)| !desired.dests.contains_key(dest));
    steps.extend(stale.map(|(dest, current)| IpvsStep::RemoveDest(*key, *dest, *current)));
}

/// The services that neither the current nor an earlier configuration claims.
pub fn foreign_services(
    desired: &Desired,
    observed: &KernelState,
    owned: &Claims,
) -> Vec<ServiceKey> {
    observed
        .services
        .keys()
        .filter(|key| !desired.claims.contains(key) && !owned.contains(key))
        .copied()
        .collect()
}

/// Describes the observed state that `step` would change, for drift logs.
pub fn describe_observed(step: &KernelStep, observed: &KernelState) -> String {
    let service = |key: &ServiceKey| observed.services.get(key);
    let description = match step {
        KernelStep::Ipvs(
            IpvsStep::AddService(key, _)
            | IpvsStep::EditService(key, _)
            | IpvsStep::RemoveService(key),
        ) => service(key).map(|service| {
            format!("{} with {} destinations", service.options, service.dests.len())
        }),
        KernelStep::Ipvs(
            IpvsStep::AddDest(key, dest, _)
            | IpvsStep::EditDest(key, dest, _)
            | IpvsStep::RemoveDest(key, dest, _),
        ) => service(key).and_then(|service| service.dests.get(dest)).map(ToString::to_string),
        KernelStep::Address(AddressStep::Remove(address))
            if observed.lo_networks.contains(address) =>
        {
            Some("on lo with a network prefix".to_owned())
        }
        KernelStep::Address(AddressStep::Add(address) | AddressStep::Remove(address)) => {
            observed.lo_addresses.get(address).map(|_| "on lo".to_owned())
        }
        KernelStep::Route(RouteStep::Add(route) | RouteStep::Remove(route)) => {
            observed.reply_routes.get(route).map(|_| "set".to_owned())
        }
        KernelStep::Route(RouteStep::SetFilter(family, _) | RouteStep::RemoveFilter(family)) => {
            observed.return_path.filters.get(family).map(|_| "other rules".to_owned())
        }
        KernelStep::Table(TableStep::Write(id, _) | TableStep::Remove(id)) => {
            observed.nftables.tables.get(id).map(|_| "other rules".to_owned())
        }
        KernelStep::Setting(SettingStep::Set(name, _) | SettingStep::Restore(name)) => {
            observed.settings.get(name).filter(|value| !value.is_empty()).cloned()
        }
    };
    description.unwrap_or_else(|| "nothing".to_owned())
}

#[cfg(test)]
mod tests;
