//! Single kernel changes, as planned, executed and logged.

use super::{
    family::Family,
    nftables::{state::TableId, table::Table},
    routes::route::{ReplyFilter, ReplyRoute},
    state::{Dest, DestKey, IpvsService, ServiceKey, ServiceOptions},
    sysctls::settings,
};
use std::{collections::BTreeMap, fmt, net::IpAddr, sync::Arc};

/// One kernel change. No step flushes: anything that is not named stays as it is.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KernelStep {
    Ipvs(IpvsStep),
    /// A VIP on a real server's `lo`.
    Address(AddressStep),
    /// A NAT server's return path.
    Route(RouteStep),
    Setting(SettingStep),
    Table(TableStep),
}

/// A change to the IPVS tables.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum IpvsStep {
    /// Removes a service with its destinations.
    RemoveService(ServiceKey),
    /// Adds a service without destinations.
    AddService(ServiceKey, ServiceOptions),
    /// Changes a service; its destinations and connections stay.
    EditService(ServiceKey, ServiceOptions),
    AddDest(ServiceKey, DestKey, Dest),
    /// Changes a destination; its connections stay.
    EditDest(ServiceKey, DestKey, Dest),
    /// Removes a destination, given with its current properties. Its weight is set to 0 first, so
    /// that kernels which keep its connections for a while reschedule those clients instead of
    /// dropping their packets.
    RemoveDest(ServiceKey, DestKey, Dest),
}

/// A change to the VIPs on `lo`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AddressStep {
    Remove(IpAddr),
    /// Skipped if ARP suppression could not be set, because the server would then answer for the
    /// VIP.
    Add(IpAddr),
}

/// A change to a NAT server's return path.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RouteStep {
    /// Removes a route. It stays if an earlier step failed to install its replacement.
    Remove(ReplyRoute),
    Add(ReplyRoute),
    /// Installs or replaces the filter that marks responses.
    SetFilter(Family, Arc<ReplyFilter>),
    /// Removes that filter.
    RemoveFilter(Family),
}

/// A change to a setting that the agent maintains.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SettingStep {
    /// Restores and forgets the original value, unless another program has changed the setting
    /// since. ARP suppression stays if removing an address failed.
    Restore(String),
    /// Saves the original value to disk, then sets the new one.
    Set(String, String),
}

/// A change to one of the agent's nftables tables.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TableStep {
    Remove(TableId),
    Write(TableId, Arc<Table>),
}

impl KernelStep {
    pub fn ipvs(&self) -> Option<&IpvsStep> {
        match self {
            KernelStep::Ipvs(step) => Some(step),
            KernelStep::Address(_)
            | KernelStep::Route(_)
            | KernelStep::Setting(_)
            | KernelStep::Table(_) => None,
        }
    }

    /// Returns true if this step starts the backup sync daemon.
    pub fn starts_backup_daemon(&self) -> bool {
        let [_, backup] = settings::SYNC_DAEMONS;
        matches!(self, KernelStep::Setting(SettingStep::Set(name, _)) if name == backup)
    }

    /// Returns true if this step must be skipped once `failed` has failed.
    pub fn depends_on(&self, failed: &KernelStep) -> bool {
        match (self, failed) {
            (
                KernelStep::Setting(SettingStep::Restore(name)),
                KernelStep::Address(AddressStep::Remove(_)),
            )
            | (
                KernelStep::Address(AddressStep::Add(_)),
                KernelStep::Setting(SettingStep::Set(name, _)),
            ) => settings::is_arp_silence(name),
            (
                KernelStep::Route(RouteStep::Remove(route)),
                KernelStep::Route(RouteStep::SetFilter(family, _)),
            ) => Family::from_address(&route.gateway) == *family,
            _ => false,
        }
    }
}

impl From<IpvsStep> for KernelStep {
    fn from(step: IpvsStep) -> Self {
        KernelStep::Ipvs(step)
    }
}

impl IpvsStep {
    /// Applies this step to a copy of the kernel's tables.
    pub fn apply_to(&self, tables: &mut BTreeMap<ServiceKey, IpvsService>) {
        match self {
            IpvsStep::AddService(key, options) => {
                tables
                    .insert(*key, IpvsService { options: options.clone(), dests: BTreeMap::new() });
            }
            IpvsStep::RemoveService(key) => drop(tables.remove(key)),
            IpvsStep::EditService(key, options) => {
                change(tables, key, |service| service.options = options.clone())
            }
            IpvsStep::AddDest(key, dest, to) | IpvsStep::EditDest(key, dest, to) => {
                change(tables, key, |service| {
                    service.dests.insert(*dest, *to);
                })
            }
            IpvsStep::RemoveDest(key, dest, _) => change(tables, key, |service| {
                service.dests.remove(dest);
            }),
        }
    }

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

/// Ignores a missing service, as the kernel would have rejected the step.
fn change(
    tables: &mut BTreeMap<ServiceKey, IpvsService>,
    key: &ServiceKey,
    change: impl FnOnce(&mut IpvsService),
) {
    if let Some(service) = tables.get_mut(key) {
        change(service);
    }
}

impl fmt::Display for KernelStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KernelStep::Ipvs(step) => step.fmt(f),
            KernelStep::Address(step) => step.fmt(f),
            KernelStep::Route(step) => step.fmt(f),
            KernelStep::Setting(step) => step.fmt(f),
            KernelStep::Table(TableStep::Remove(id)) => write!(f, "restore {id}"),
            KernelStep::Table(TableStep::Write(id, table)) => {
                write!(f, "set {id} to {}", table.summary())
            }
        }
    }
}

impl fmt::Display for IpvsStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IpvsStep::RemoveService(service) => write!(f, "remove service {service}"),
            IpvsStep::AddService(service, options) => write!(f, "add service {service}: {options}"),
            IpvsStep::EditService(service, options) => {
                write!(f, "edit service {service}: {options}")
            }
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
            AddressStep::Add(address) => write!(f, "add {address} to lo"),
        }
    }
}

impl fmt::Display for RouteStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RouteStep::Remove(route) => write!(f, "stop routing {route}"),
            RouteStep::Add(route) => write!(f, "route {route}"),
            RouteStep::SetFilter(Family::V4, _) => {
                f.write_str("mark IPv4 responses of NAT services")
            }
            RouteStep::SetFilter(Family::V6, _) => {
                f.write_str("mark IPv6 responses of NAT services")
            }
            RouteStep::RemoveFilter(Family::V4) => f.write_str("stop marking IPv4 responses"),
            RouteStep::RemoveFilter(Family::V6) => f.write_str("stop marking IPv6 responses"),
        }
    }
}

impl fmt::Display for SettingStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingStep::Restore(name) => write!(f, "restore {}", dotted(name)),
            SettingStep::Set(name, value) => write!(f, "set {} to {value}", dotted(name)),
        }
    }
}

/// Formats a sysctl path as sysctl(8) accepts it: dots and slashes are swapped, so a VLAN's dot
/// becomes a slash. Pseudo-settings keep their names.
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
    fn setting_names_use_sysctl_syntax() {
        let set = SettingStep::Set("net/ipv4/conf/eth0.100/send_redirects".into(), "0".into());
        assert_eq!(set.to_string(), "set net.ipv4.conf.eth0/100.send_redirects to 0");
        let tunnel = SettingStep::Set("tunnel/gre/192.0.2.21".into(), "up".into());
        assert_eq!(tunnel.to_string(), "set tunnel/gre/192.0.2.21 to up");
    }
}
