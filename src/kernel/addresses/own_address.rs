//! Chooses the agent's address from the host's addresses and default routes.

use crate::family::Family;
use lvs_model::{host_prefix, is_same_network};
use serde::Serialize;
use std::{collections::BTreeSet, net::IpAddr};

/// The kind of a host address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressKind {
    /// A normal address, reachable from other hosts.
    Own,
    /// Reachable, but over a point-to-point link.
    PointToPoint,
    /// A host address with a lifetime. Some providers assign such IPv4 addresses by DHCP, but
    /// before Linux 5.18 an unmarked VIP looks the same.
    HostWithLifetime,
    /// A VIP added by the agent.
    Vip,
    /// On `lo`: a loopback address, or a real server's VIP.
    Loopback,
    /// Has link or host scope.
    LinkScope,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostAddress {
    pub interface: String,
    pub address: IpAddr,
    /// Prefix length in bits.
    pub prefix: u8,
    /// A secondary IPv4 address, or a temporary or deprecated IPv6 one (RFC 8981, RFC 4862 §5.5.4).
    pub secondary: bool,
    /// Has a lifetime, as from DHCP or a router advertisement.
    pub is_leased: bool,
    pub address_kind: AddressKind,
}

impl HostAddress {
    fn is_candidate(&self) -> bool {
        self.address_kind == AddressKind::Own && !self.secondary
    }

    fn is_host(&self) -> bool {
        self.prefix == host_prefix(&self.address)
    }
}

/// One next hop of a default route in the main table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DefaultRoute {
    pub family: Family,
    /// Lower is preferred.
    pub metric: u32,
    pub interface: String,
    pub gateway: Option<IpAddr>,
    /// The route's preferred source address (`src` in ip-route(8)).
    pub source: Option<IpAddr>,
}

/// The host's interfaces, addresses and default routes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HostNetwork {
    pub interfaces: BTreeSet<String>,
    /// In the kernel's order.
    pub addresses: Vec<HostAddress>,
    pub default_routes: Vec<DefaultRoute>,
}

/// The operator's constraints on the address.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WantedAddress {
    pub address: Option<IpAddr>,
    /// `None` prefers IPv4 and falls back to IPv6.
    pub family: Option<Family>,
    pub interface: Option<String>,
    /// `interface` also names the VIP interface, so `address` may be on another one.
    pub is_vip_interface: bool,
}

/// How the address was determined.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddressSource {
    /// Given explicitly.
    Given,
    /// From the given interface.
    Interface,
    /// From the default route.
    DefaultRoute,
    /// The only address of a host without a default route.
    OnlyAddress,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChosenAddress {
    pub address: IpAddr,
    /// `None` if the address is not configured yet.
    pub interface: Option<String>,
    pub origin: AddressSource,
    /// Valid but suspicious aspects of the choice.
    pub warnings: Vec<String>,
}

/// No address could be chosen.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct NoAddress {
    pub reason: String,
    /// Addresses that the operator could give instead.
    pub candidates: Vec<HostAddress>,
}

/// Chooses the node's address. Without constraints it uses the default route with the lowest
/// metric, or the host's only address.
pub fn choose(network: &HostNetwork, wanted: &WantedAddress) -> Result<ChosenAddress, NoAddress> {
    let families =
        wanted.family.map_or_else(|| vec![Family::V4, Family::V6], |family| vec![family]);
    match (wanted.address, &wanted.interface) {
        (Some(address), interface) => {
            given(network, address, interface.as_deref(), wanted.is_vip_interface)
        }
        (None, Some(interface)) => from_interface(network, interface, &families),
        (None, None) => {
            let has_default_route = |family: &&Family| {
                network.default_routes.iter().any(|route| route.family == **family)
            };
            match families.iter().find(has_default_route) {
                Some(family) => from_default_route(network, *family),
                None => only_address(network, &families),
            }
        }
    }
}

fn given(
    network: &HostNetwork,
    address: IpAddr,
    interface: Option<&str>,
    is_vip_interface: bool,
) -> Result<ChosenAddress, NoAddress> {
    let refuse = |reason: String| Err(network.failure(reason));
    if address.is_loopback() || is_link_local(address) {
        return refuse(format!(
            "{address} is not reachable from other machines: use an address that all \
             nodes can reach"
        ));
    }
    let found = network.addresses.iter().find(|found| found.address == address);
    let mut warnings = Vec::new();
    match found.map(|found| (found, found.address_kind)) {
        None => warnings.push(format!(
            "{address} is not configured on this machine: the agent will wait for it"
        )),
        Some((found, AddressKind::Vip)) => {
            return refuse(format!(
                "{address} on {} is a VIP and can move: use the machine's own address",
                found.interface
            ));
        }
        Some((_, AddressKind::Loopback)) => {
            return refuse(format!(
                "{address} is on lo, which holds the VIPs of real servers: use the address \
                 of a network interface"
            ));
        }
        Some((found, AddressKind::PointToPoint)) => warnings.push(format!(
            "{} is a point-to-point link: it cannot carry VIPs or traffic from directors \
             to real servers",
            found.interface
        )),
        Some((found, AddressKind::HostWithLifetime)) => warnings.push(format!(
            "{address}/{} on {} has a lifetime: if it is a VIP and not from DHCP, use the \
             machine's own address",
            found.prefix, found.interface
        )),
        Some((_, AddressKind::Own | AddressKind::LinkScope)) => {}
    }
    if let (Some(requested), Some(found)) = (interface, found)
        && !is_vip_interface
        && found.interface != requested
    {
        return refuse(format!(
            "{address} is on {}, not on {requested}: omit --interface",
            found.interface
        ));
    }
    if let Some(missing) = interface.filter(|requested| !network.interfaces.contains(*requested)) {
        warnings.push(format!("interface {missing} does not exist on this machine yet"));
    }
    let interface = found.map(|found| found.interface.clone());
    Ok(ChosenAddress { address, interface, origin: AddressSource::Given, warnings })
}

fn from_interface(
    network: &HostNetwork,
    interface: &str,
    families: &[Family],
) -> Result<ChosenAddress, NoAddress> {
    if !network.interfaces.contains(interface) {
        let others: Vec<&str> =
            network.interfaces.iter().map(String::as_str).filter(|name| *name != "lo").collect();
        let others = if others.is_empty() { "only lo".to_owned() } else { others.join(", ") };
        return Err(network.failure(format!(
            "interface {interface} does not exist on this machine; it has {others}"
        )));
    }
    match families.iter().find_map(|family| network.best_on(interface, *family, None)) {
        Some(found) => Ok(found.chosen(AddressSource::Interface)),
        None => Err(network
            .failure(format!("{interface} has no usable {} address", family_names(families)))),
    }
}

/// `family` must have a default route.
fn from_default_route(network: &HostNetwork, family: Family) -> Result<ChosenAddress, NoAddress> {
    let routes: Vec<&DefaultRoute> =
        network.default_routes.iter().filter(|route| route.family == family).collect();
    let best = routes.iter().map(|route| route.metric).min().unwrap_or_default();
    let best: Vec<&DefaultRoute> =
        routes.into_iter().filter(|route| route.metric == best).collect();
    let interfaces: BTreeSet<&str> = best.iter().map(|route| route.interface.as_str()).collect();
    if interfaces.len() > 1 {
        let interfaces: Vec<&str> = interfaces.into_iter().collect();
        return Err(network.failure(format!(
            "the default route uses several interfaces: {}",
            interfaces.join(" and ")
        )));
    }
    let Some(route) = best.first() else { return only_address(network, &[family]) };
    let found = match route.source {
        Some(source) => network
            .addresses
            .iter()
            .find(|found| found.address == source && found.address_kind == AddressKind::Own),
        None => network.best_on(&route.interface, family, route.gateway),
    };
    match found {
        Some(found) => Ok(found.chosen(AddressSource::DefaultRoute)),
        None => Err(network.failure(format!(
            "the default route is on {}, which has no usable {} address",
            route.interface,
            family_names(&[family])
        ))),
    }
}

fn only_address(network: &HostNetwork, families: &[Family]) -> Result<ChosenAddress, NoAddress> {
    let of_family = |family: &Family| {
        let found = network
            .candidates()
            .into_iter()
            .filter(|found| Family::from_address(&found.address) == *family);
        found.collect::<Vec<&HostAddress>>()
    };
    match families.iter().map(of_family).find(|found| !found.is_empty()).as_deref() {
        None | Some([]) => Err(network
            .failure(format!("this machine has no usable {} address", family_names(families)))),
        Some([only]) => Ok(only.chosen(AddressSource::OnlyAddress)),
        Some(_) => {
            Err(network
                .failure("this machine has several addresses and no default route".to_owned()))
        }
    }
}

fn family_names(families: &[Family]) -> String {
    let name = |family: &Family| match family {
        Family::V4 => "IPv4",
        Family::V6 => "IPv6",
    };
    families.iter().map(name).collect::<Vec<_>>().join(" or ")
}

pub fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

impl HostNetwork {
    fn candidates(&self) -> Vec<&HostAddress> {
        self.addresses.iter().filter(|found| found.is_candidate()).collect()
    }

    fn failure(&self, reason: String) -> NoAddress {
        NoAddress { reason, candidates: self.candidates().into_iter().cloned().collect() }
    }

    /// Picks an address on `interface`. Prefers one in the gateway's subnet, as the kernel does.
    /// Next comes any subnet address, since host addresses are usually other programs' VIPs. For
    /// IPv6 a static address beats an autoconfigured one, and the gateway is usually link-local.
    fn best_on(
        &self,
        interface: &str,
        family: Family,
        gateway: Option<IpAddr>,
    ) -> Option<&HostAddress> {
        let is_here = |found: &&HostAddress| {
            found.interface == interface && Family::from_address(&found.address) == family
        };
        let here = || self.candidates().into_iter().filter(is_here);
        let in_gateway_subnet = |found: &&HostAddress| {
            gateway.is_some_and(|gateway| {
                !found.is_host() && is_same_network(found.address, gateway, found.prefix)
            })
        };
        let is_static =
            |found: &&HostAddress| family == Family::V6 && !found.is_host() && !found.is_leased;
        here()
            .find(|found| in_gateway_subnet(found) && is_static(found))
            .or_else(|| here().find(in_gateway_subnet))
            .or_else(|| here().find(is_static))
            .or_else(|| here().find(|found| !found.is_host()))
            .or_else(|| here().next())
    }
}

impl HostAddress {
    fn chosen(&self, origin: AddressSource) -> ChosenAddress {
        ChosenAddress {
            address: self.address,
            interface: Some(self.interface.clone()),
            origin,
            warnings: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests;
