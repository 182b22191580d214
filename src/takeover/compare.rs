//! Compares a configuration with what keepalived has put into the kernel.

use super::failure::failed;
use lvs_api::{CommandFailure, Status, status::VerdictStatus};
use lvs_kernel::{
    Dest, DestKey, ForeignVip, IpvsService, IpvsUse, ServiceKey, ServiceOptions,
    io::{
        Ipvs,
        address::{Addresses, InstalledAddress, LOOPBACK},
        arp_ignore, has_neighbours,
    },
};
use lvs_model::{
    Listener, RealServer, Scheduler, Service, VipGroup, VipName, VrrpInstance, is_link_scoped,
    state::RuleSet, vrrp_router::advertised,
};
use lvs_reconcile::full_table;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

pub(super) type ComparedTable = BTreeMap<ServiceKey, IpvsService>;

/// The kernel's IPVS table and addresses.
#[derive(Clone, Debug, Default)]
pub(super) struct Kernel {
    pub(super) table: ComparedTable,
    pub(super) addresses: Vec<InstalledAddress>,
    /// That sysctl, by interface and for `all`.
    pub(super) arp_ignore: BTreeMap<String, u8>,
}

impl Kernel {
    pub(super) async fn read() -> Result<Self, CommandFailure> {
        let read_error = |error| failed("cannot read this machine's addresses", &error);
        let addresses = Addresses::open().map_err(read_error)?.list().await.map_err(read_error)?;
        let interfaces = addresses.iter().map(|found| found.interface.as_str()).chain(["all"]);
        let arp_ignore = interfaces.map(|name| (name.to_owned(), arp_ignore(name))).collect();
        Ok(Self { table: Ipvs::default().read(IpvsUse::IfLoaded).await?, addresses, arp_ignore })
    }

    /// The copies of a group's VIPs for which this machine answers on the network.
    pub(super) fn answering_copies(
        &self,
        group: &VipGroup,
    ) -> impl Iterator<Item = &InstalledAddress> {
        self.addresses.iter().filter(move |found| is_copy(group, found) && self.answers(found))
    }

    fn answers(&self, copy: &InstalledAddress) -> bool {
        let has_neighbours = has_neighbours(&copy.interface);
        ForeignVip { address: copy.address, has_neighbours }.answers(
            self.addresses.iter().map(|own| (own.address, own.prefix, own.interface.as_str())),
            |interface| self.arp_ignore.get(interface).copied().unwrap_or(0),
        )
    }

    /// The addresses of virtual routers that are on `lo`.
    pub(super) fn vips_on_lo(&self, rules: &RuleSet) -> BTreeSet<IpAddr> {
        self.on_lo(rules.vips.values().filter(|group| group.vrrp.is_some()))
    }

    /// The addresses on `lo` that no virtual router has, but services do.
    pub(super) fn external_vips_on_lo(&self, rules: &RuleSet) -> BTreeSet<IpAddr> {
        self.on_lo(rules.vips.values().filter(|group| group.is_external()))
    }

    fn on_lo<'a>(&self, groups: impl Iterator<Item = &'a VipGroup>) -> BTreeSet<IpAddr> {
        let is_on_lo = |vip: &IpAddr| {
            self.addresses.iter().any(|found| found.interface == LOOPBACK && found.address == *vip)
        };
        groups.flat_map(|group| &group.addresses).copied().filter(is_on_lo).collect()
    }
}

/// A difference between the kernel and the configuration that the agent would enforce.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Mismatch {
    ServiceAdded(ServiceKey),
    ServiceRemoved(ServiceKey),
    /// A service on an address that the configuration does not mention.
    ServiceForeign(ServiceKey),
    Options {
        key: ServiceKey,
        live: ServiceOptions,
        wanted: ServiceOptions,
    },
    /// A health check explains why the server's entry differs.
    ByCheck(ServiceKey, DestKey),
    ServerAdded(ServiceKey, DestKey),
    ServerRemoved(ServiceKey, DestKey),
    Server {
        key: ServiceKey,
        server: DestKey,
        live: Dest,
        wanted: Dest,
    },
    /// keepalived is MASTER of the group, but lacks one of its addresses.
    AddressAdded(VipName, IpAddr),
    /// Another program has put a VIP on this interface, where it answers on the network.
    CopyRemoved(IpAddr, String),
    /// The configuration has no virtual router like this one of keepalived.
    Router(VipName),
}

impl Mismatch {
    pub(super) fn copy_removed(copy: &InstalledAddress) -> Self {
        Self::CopyRemoved(copy.address, copy.interface.clone())
    }

    pub(super) fn changes_traffic(&self) -> bool {
        !matches!(self, Self::ServiceForeign(_) | Self::ByCheck(..))
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ServiceAdded(key) => write!(f, "service {key} would be added"),
            Self::ServiceRemoved(key) => write!(f, "service {key} would be removed"),
            Self::ServiceForeign(key) => write!(f, "service {key} is not configured, and stays"),
            Self::Options { key, live, wanted } => {
                write!(f, "service {key} would change from {live} to {wanted}")
            }
            Self::ByCheck(key, server) => {
                write!(f, "server {server} of {key} differs, as its service's checks allow")
            }
            Self::ServerAdded(key, server) => write!(f, "server {server} of {key} would be added"),
            Self::ServerRemoved(key, server) => {
                write!(f, "server {server} of {key} would be removed")
            }
            Self::Server { key, server, live, wanted } => {
                write!(f, "server {server} of {key} would change from {live} to {wanted}")
            }
            Self::AddressAdded(group, address) => {
                write!(f, "address {address} of {group} would be added")
            }
            Self::CopyRemoved(address, interface) => write!(
                f,
                "{address} would be removed from {interface}, where it answers beside the active \
                 director: keep it on lo or a dummy interface, with arp_ignore = 1"
            ),
            Self::Router(group) => write!(
                f,
                "the cluster has no VIP group {group} with keepalived's interface, addresses, and \
                 VRRP settings"
            ),
        }
    }
}

/// The IPVS table of `rules` while all servers are up.
pub(super) fn table(rules: &RuleSet) -> ComparedTable {
    let services = full_table(rules).services.into_iter().map(|listed| {
        let dests = listed.dests.into_iter().map(|dest| (dest.key, dest.dest)).collect();
        (listed.key, IpvsService { options: listed.options, dests })
    });
    services.collect()
}

/// `rules` is the cluster's configuration, `imported` is keepalived's, and `own` is this node's
/// address.
pub(super) fn differences(
    rules: &RuleSet,
    imported: &RuleSet,
    kernel: &Kernel,
    own: IpAddr,
) -> Vec<Mismatch> {
    let wanted = table(rules);
    let checks = CheckEffects::from_rules(rules);
    let mut found = Vec::new();
    for (key, wanted) in &wanted {
        match kernel.table.get(key) {
            Some(live) => found.extend(service_differences(*key, live, wanted, &checks)),
            None => found.push(Mismatch::ServiceAdded(*key)),
        }
    }
    for key in kernel.table.keys().filter(|key| !wanted.contains_key(key)) {
        let mismatch = if is_claimed(rules, key) {
            Mismatch::ServiceRemoved
        } else {
            Mismatch::ServiceForeign
        };
        found.push(mismatch(*key));
    }
    let held = master_of(rules, &kernel.addresses);
    for group in rules.vips.values().filter(|group| held.contains(&group.name)) {
        let missing = group.addresses.iter().filter(|vip| !has(group, **vip, &kernel.addresses));
        found.extend(missing.map(|vip| Mismatch::AddressAdded(group.name.clone(), *vip)));
    }
    // On a server, the agent suppresses ARP instead.
    let is_server = is_own_server(rules, own);
    for (group, _) in routers(rules) {
        let removed = kernel
            .answering_copies(group)
            .filter(|copy| !(is_server && copy.interface == LOOPBACK));
        found.extend(removed.map(Mismatch::copy_removed));
    }
    let is_replaced = |own: &&VipGroup| {
        own.vrrp.is_some() && !rules.vips.get(&own.name).is_some_and(|one| is_same_router(own, one))
    };
    let replaced = imported.vips.values().filter(is_replaced);
    found.extend(replaced.map(|group| Mismatch::Router(group.name.clone())));
    found
}

/// The servers whose entries depend on health checks.
struct CheckEffects {
    checked: BTreeSet<IpAddr>,
    weighted: BTreeSet<IpAddr>,
    sorry: BTreeSet<IpAddr>,
}

impl CheckEffects {
    fn from_rules(rules: &RuleSet) -> Self {
        let select = |is_selected: fn(&Service, &RealServer) -> bool| {
            let targets = rules.targets().filter(|(_, service, one)| is_selected(service, one));
            targets.map(|(_, _, server)| server.address).collect()
        };
        let sorry = rules.services.values().flat_map(|service| &service.when_down.sorry_server);
        Self {
            // A sorry server displaces even servers without a check.
            checked: select(|service, server| {
                service.is_checked(server) || service.when_down.sorry_server.is_some()
            }),
            weighted: select(|service, server| {
                service.checks_of(server).any(|check| check.kind.reports_weight())
            }),
            sorry: sorry.map(|server| server.address).collect(),
        }
    }
}

fn service_differences(
    key: ServiceKey,
    live: &IpvsService,
    wanted: &IpvsService,
    checks: &CheckEffects,
) -> Vec<Mismatch> {
    // The kernel also stores a timeout and a netmask for services that do not use them.
    let effective = |options: &ServiceOptions| {
        // The fallback that the agent adds moves only clients that get no response.
        let flags = match options.scheduler.parse::<Scheduler>() {
            Ok(scheduler) => scheduler.flags_in_kernel(options.scheduler_flags()),
            Err(_) => options.scheduler_flags(),
        };
        let options = options.clone().with_flags(flags, options.is_one_packet());
        (options.persistence(key.family()), options.scheduler, options.flags)
    };
    let options = (effective(&live.options) != effective(&wanted.options)).then(|| {
        Mismatch::Options { key, live: live.options.clone(), wanted: wanted.options.clone() }
    });
    let servers: BTreeSet<DestKey> =
        live.dests.keys().chain(wanted.dests.keys()).copied().collect();
    let servers = servers.into_iter().filter_map(|server| {
        let is_in = |set: &BTreeSet<IpAddr>| set.contains(&server.address);
        Some(match (live.dests.get(&server).copied(), wanted.dests.get(&server).copied()) {
            (live, wanted) if live == wanted => return None,
            (None, _) if is_in(&checks.checked) => Mismatch::ByCheck(key, server),
            (None, _) => Mismatch::ServerAdded(key, server),
            (_, None) if is_in(&checks.sorry) => Mismatch::ByCheck(key, server),
            (_, None) => Mismatch::ServerRemoved(key, server),
            (Some(live), Some(wanted)) => {
                let is_inhibited = live.weight == 0 && is_in(&checks.checked);
                let only_weight = Dest { weight: wanted.weight, ..live } == wanted;
                if only_weight && (is_inhibited || is_in(&checks.weighted)) {
                    Mismatch::ByCheck(key, server)
                } else {
                    Mismatch::Server { key, server, live, wanted }
                }
            }
        })
    });
    options.into_iter().chain(servers).collect()
}

fn is_claimed(rules: &RuleSet, key: &ServiceKey) -> bool {
    match key {
        ServiceKey::Address { address, .. } => {
            let mut served = rules.services.values().filter_map(|one| rules.vips.get(&one.vip));
            served.any(|group| group.addresses.contains(address))
        }
        ServiceKey::Mark { mark, .. } => {
            rules.services.values().any(|service| service.listener == Listener::Mark(*mark))
        }
    }
}

fn is_same_router(one: &VipGroup, other: &VipGroup) -> bool {
    let Some((own, theirs)) = one.vrrp.as_ref().zip(other.vrrp.as_ref()) else { return false };
    let shared = |instance: &VrrpInstance| {
        let VrrpInstance { vrid, interval, accept, virtual_mac, dont_track_primary, .. } =
            *instance;
        (vrid, interval, accept, virtual_mac, dont_track_primary, instance.protocol.clone())
    };
    one.placements().eq(other.placements())
        && advertised(one) == advertised(other)
        && shared(own) == shared(theirs)
}

/// Returns true if the director at `own` is a server that needs the VIP on `lo`.
pub(super) fn is_own_server(rules: &RuleSet, own: IpAddr) -> bool {
    rules.targets().any(|(_, _, server)| server.address == own && server.forward.needs_vip())
}

/// Returns true for a VIP of the group on its interface, or on a link for the virtual MAC.
pub(super) fn is_placed(group: &VipGroup, found: &InstalledAddress) -> bool {
    let vip = found.address;
    let link = found.interface.as_str();
    let given = group.vrrp.as_ref().and_then(|instance| instance.virtual_mac_name.as_deref());
    // Any interface may have the same link-local address.
    let may_be_virtual = if is_link_scoped(&vip) {
        given == Some(link) || link.starts_with("vrrp") || link.starts_with("vip")
    } else {
        has_neighbours(link)
    };
    group.addresses.contains(&vip)
        && (link == group.interface_of(vip) || (group.virtual_mac().is_some() && may_be_virtual))
}

/// Returns true for a VIP that keepalived did not add, in a place where the agent looks for it.
pub(super) fn is_copy(group: &VipGroup, found: &InstalledAddress) -> bool {
    let is_elsewhere =
        if group.is_external() { found.interface == LOOPBACK } else { !is_placed(group, found) };
    is_elsewhere && group.addresses.contains(&found.address) && !is_link_scoped(&found.address)
}

fn has(group: &VipGroup, vip: IpAddr, addresses: &[InstalledAddress]) -> bool {
    addresses.iter().any(|found| found.address == vip && is_placed(group, found))
}

pub(super) fn routers(rules: &RuleSet) -> impl Iterator<Item = (&VipGroup, &VrrpInstance)> {
    rules.vips.values().filter_map(|group| Some((group, group.vrrp.as_ref()?)))
}

/// The VRRP groups that have an address on this machine, with the rest of their sync groups.
pub(super) fn master_of(rules: &RuleSet, addresses: &[InstalledAddress]) -> BTreeSet<VipName> {
    let routers = || routers(rules);
    let is_held = |group: &VipGroup| group.addresses.iter().any(|vip| has(group, *vip, addresses));
    let held_syncs: BTreeSet<_> =
        routers().filter(|(group, _)| is_held(group)).flat_map(|(_, vrrp)| &vrrp.sync).collect();
    let held = routers().filter(|(group, vrrp)| {
        is_held(group) || vrrp.sync.as_ref().is_some_and(|sync| held_syncs.contains(sync))
    });
    held.map(|(group, _)| group.name.clone()).collect()
}

/// Returns `rules` without the servers that the agent finds down.
pub(super) fn without_down(rules: &RuleSet, status: &Status) -> RuleSet {
    let mut rules = rules.clone();
    for checked in &status.services {
        let Some(service) = rules.services.get_mut(&checked.name) else { continue };
        for server in checked.servers.iter().filter(|one| one.verdict == VerdictStatus::Down) {
            service.servers.remove(&server.name);
        }
    }
    rules
}

/// Describes the servers that keepalived has in rotation and the agent would take out.
pub(super) fn wrongly_down(rules: &RuleSet, status: &Status, kernel: &Kernel) -> Vec<String> {
    let up = table(&without_down(rules, status));
    let entry = |table: &ComparedTable, key: &ServiceKey, server: &DestKey| {
        table.get(key).and_then(|service| service.dests.get(server)).copied()
    };
    let mut lines = Vec::new();
    for (key, service) in table(rules) {
        for server in service.dests.keys().filter(|server| entry(&up, &key, server).is_none()) {
            let is_used = entry(&kernel.table, &key, server).is_some_and(|live| live.weight > 0);
            let mut all = status.services.iter().flat_map(|service| &service.servers);
            let down = all.find(|one| {
                one.verdict == VerdictStatus::Down && one.address.ip() == server.address
            });
            let line = |why| format!("keepalived uses {server} for {key}, but it is down: {why}");
            lines.extend(down.filter(|_| is_used).map(|down| line(&down.why)));
        }
    }
    lines
}

#[cfg(test)]
mod tests;
