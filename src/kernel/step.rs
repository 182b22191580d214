//! One change of the kernel, as a plan lists it and a log shows it.

use super::{
    family::Family,
    route::{ReplyFilter, ReplyRoute},
    settings,
    state::{Dest, DestKey, IpvsService, ServiceKey, ServiceOptions},
};
use std::{collections::BTreeMap, fmt, net::IpAddr, sync::Arc};

/// One change. There is none that flushes: whatever is not named stays as it is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Step {
    /// Of IPVS's tables.
    Ipvs(IpvsStep),
    /// Of the VIPs on `lo`, on a real server.
    Address(AddressStep),
    /// Of the ways that answers of a real server take.
    Route(RouteStep),
    /// Of settings that the agent holds as long as it needs them.
    Setting(SettingStep),
}

/// One change of IPVS's tables.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum IpvsStep {
    /// Removes a service with its destinations.
    RemoveService(ServiceKey),
    /// Adds a service without destinations.
    AddService(ServiceKey, ServiceOptions),
    /// Changes a service; its destinations and connections stay.
    EditService(ServiceKey, ServiceOptions),
    /// Adds a destination to a service.
    AddDest(ServiceKey, DestKey, Dest),
    /// Changes a destination; its connections stay.
    EditDest(ServiceKey, DestKey, Dest),
    /// Removes a destination, given as it is now. Its weight becomes 0 first: where the kernel keeps connections of removed destinations for
    /// a while, it then still schedules their clients anew, instead of dropping what they send.
    RemoveDest(ServiceKey, DestKey, Dest),
}

/// One change of a VIP on `lo`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AddressStep {
    /// Takes a VIP off `lo`.
    Remove(IpAddr),
    /// Puts a VIP on `lo`. Not done when a sysctl that keeps it silent could not be set: the address would leak.
    Add(IpAddr),
}

/// One change of a NAT server's return path.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RouteStep {
    /// Removes a route. It stays if an earlier step failed to install its replacement.
    Remove(ReplyRoute),
    /// Adds a route.
    Add(ReplyRoute),
    /// Installs or replaces the filter that marks responses.
    SetFilter(Family, Arc<ReplyFilter>),
    /// Removes that filter.
    RemoveFilter(Family),
}

/// One change of a setting that the agent holds as long as it needs it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SettingStep {
    /// Puts the former value back, unless another program has changed the agent's meanwhile, and forgets it. One that keeps addresses on `lo` silent stays
    /// when the removal of an address before it failed.
    Restore(String),
    /// Sets a sysctl, after its former value is safe on disk.
    Set(String, String),
}

impl Step {
    /// The change of IPVS's tables that it is, if it is one.
    pub fn ipvs(&self) -> Option<&IpvsStep> {
        match self {
            Step::Ipvs(step) => Some(step),
            Step::Address(_) | Step::Route(_) | Step::Setting(_) => None,
        }
    }

    /// Whether IPVS hears of other directors' connections from then on, and did not before.
    pub fn begins_to_hear(&self) -> bool {
        matches!(self, Step::Setting(SettingStep::Set(name, _)) if *name == settings::SYNC_DAEMONS[1])
    }

    /// Whether this step must not be tried after `failed` has failed.
    pub fn is_voided_by(&self, failed: &Step) -> bool {
        match (self, failed) {
            (Step::Setting(SettingStep::Restore(name)), Step::Address(AddressStep::Remove(_)))
            | (Step::Address(AddressStep::Add(_)), Step::Setting(SettingStep::Set(name, _))) => settings::silences(name),
            (Step::Route(RouteStep::Remove(route)), Step::Route(RouteStep::SetFilter(family, _))) => {
                Family::of(&route.gateway) == *family
            }
            _ => false,
        }
    }
}

impl From<IpvsStep> for Step {
    fn from(step: IpvsStep) -> Self {
        Step::Ipvs(step)
    }
}

impl IpvsStep {
    /// What a kernel's tables are when it has done this step.
    pub fn apply_to(&self, tables: &mut BTreeMap<ServiceKey, IpvsService>) {
        match self {
            IpvsStep::AddService(key, options) => {
                tables.insert(*key, IpvsService { options: options.clone(), dests: BTreeMap::new() });
            }
            IpvsStep::RemoveService(key) => drop(tables.remove(key)),
            IpvsStep::EditService(key, options) => change(tables, key, |service| service.options = options.clone()),
            IpvsStep::AddDest(key, dest, to) | IpvsStep::EditDest(key, dest, to) => change(tables, key, |service| {
                service.dests.insert(*dest, *to);
            }),
            IpvsStep::RemoveDest(key, dest, _) => change(tables, key, |service| {
                service.dests.remove(dest);
            }),
        }
    }

    /// The service that it changes.
    pub fn service(&self) -> &ServiceKey {
        match self {
            IpvsStep::RemoveService(service)
            | IpvsStep::AddService(service, _)
            | IpvsStep::EditService(service, _)
            | IpvsStep::AddDest(service, ..)
            | IpvsStep::EditDest(service, ..)
            | IpvsStep::RemoveDest(service, ..) => service,
        }
    }
}

/// The kernel refuses to change a service that is not there: such a step was not done.
fn change(tables: &mut BTreeMap<ServiceKey, IpvsService>, key: &ServiceKey, change: impl FnOnce(&mut IpvsService)) {
    if let Some(service) = tables.get_mut(key) {
        change(service);
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Ipvs(step) => step.fmt(f),
            Step::Address(step) => step.fmt(f),
            Step::Route(step) => step.fmt(f),
            Step::Setting(step) => step.fmt(f),
        }
    }
}

impl fmt::Display for IpvsStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IpvsStep::RemoveService(service) => write!(f, "remove service {service}"),
            IpvsStep::AddService(service, options) => write!(f, "add service {service}: {options}"),
            IpvsStep::EditService(service, options) => write!(f, "edit service {service}: {options}"),
            IpvsStep::AddDest(service, dest, to) => write!(f, "add {dest} to {service}: {to}"),
            IpvsStep::EditDest(service, dest, to) => write!(f, "edit {dest} of {service}: {to}"),
            IpvsStep::RemoveDest(service, dest, _) => write!(f, "remove {dest} from {service}"),
        }
    }
}

impl fmt::Display for AddressStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AddressStep::Remove(address) => write!(f, "remove {address} from lo"),
            AddressStep::Add(address) => write!(f, "put {address} on lo"),
        }
    }
}

impl fmt::Display for RouteStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RouteStep::Remove(route) => write!(f, "stop sending {route}"),
            RouteStep::Add(route) => write!(f, "send {route}"),
            RouteStep::SetFilter(Family::V4, _) => f.write_str("mark IPv4 responses of NAT services"),
            RouteStep::SetFilter(Family::V6, _) => f.write_str("mark IPv6 responses of NAT services"),
            RouteStep::RemoveFilter(Family::V4) => f.write_str("stop marking IPv4 responses"),
            RouteStep::RemoveFilter(Family::V6) => f.write_str("stop marking IPv6 responses"),
        }
    }
}

impl fmt::Display for SettingStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingStep::Restore(name) => write!(f, "put the former {} back", dotted(name)),
            SettingStep::Set(name, value) => write!(f, "set {} to {value}", dotted(name)),
        }
    }
}

/// A sysctl as sysctl(8) takes it, so that it can be looked at: where an interface has a dot in its name, as that of a VLAN has, a slash stands for it. Other
/// settings have names of the agent's own.
fn dotted(name: &str) -> String {
    if !name.starts_with("net/") {
        return name.to_owned();
    }
    let swapped = |c| match c {
        '/' => '.',
        '.' => '/',
        other => other,
    };
    name.chars().map(swapped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_named_as_sysctl_takes_it() {
        let set = SettingStep::Set("net/ipv4/conf/eth0.100/send_redirects".into(), "0".into());
        assert_eq!(set.to_string(), "set net.ipv4.conf.eth0/100.send_redirects to 0");
        let tunnel = SettingStep::Set("tunnel/gre/192.0.2.21".into(), "up".into());
        assert_eq!(tunnel.to_string(), "set tunnel/gre/192.0.2.21 to up");
    }
}
