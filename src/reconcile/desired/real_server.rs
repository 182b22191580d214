//! The requirements of a real server for each forwarding method. No I/O.

use super::{
    Desired, DesiredInput, local_servers,
    response_ports::{response_ports, uses_all_ports},
    return_path::{self, ReturnRule},
};
use lvs_kernel::{
    Family, KernelState, NatEndpoint,
    nftables::tables::mss,
    sysctls::settings::{
        ALL_RP_FILTER, ARP_SILENCE, Setting, decapsulation, disable_rp_filter, no_redirects,
    },
};
use lvs_model::{ForwardMethod, Holding, RealServer, Role, Service};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The requirements for a VIP group to be ready on a real server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Requirements {
    /// Addresses on `lo`.
    pub addresses: BTreeSet<IpAddr>,
    /// The responses that must return through its director.
    pub returns: BTreeSet<ReturnRule>,
    /// Settings in addition to ARP suppression, which `addresses` implies.
    pub settings: Vec<Setting>,
}

impl Requirements {
    pub fn are_met(&self, kernel: &KernelState) -> bool {
        self.addresses.is_subset(&kernel.lo_addresses)
            && (self.addresses.is_empty() || kernel.satisfies(&ARP_SILENCE))
            && self.returns.iter().all(|one| one.is_installed(kernel))
            && kernel.satisfies(&self.settings)
    }

    fn add(&mut self, others: Requirements) {
        self.addresses.extend(others.addresses);
        self.returns.extend(others.returns);
        self.settings.extend(others.settings);
    }
}

/// Adds the desired state for all services in which this node is a real server.
pub(super) fn add_real_server(input: &DesiredInput<'_>, desired: &mut Desired) {
    let services = input.state.rules.services.values().map(|service| -> &Service { service });
    let own =
        services.flat_map(|service| local_servers(input, service).map(move |own| (service, own)));
    // Handle NAT last: a VIP that is on `lo` for one service cannot be the gateway for another.
    let (mut on_lo, behind_nat): (Vec<_>, Vec<_>) =
        own.partition(|(_, own)| own.forward.needs_vip());
    // So a removed server gives it up at once, if the machine has become a NAT server of that VIP.
    on_lo.retain(|(service, own)| {
        let needs_gateway = |(other, server): &(&Service, &RealServer)| {
            other.vip == service.vip && server.forward == ForwardMethod::Nat
        };
        service.servers.get(&own.name) == Some(own) || !behind_nat.iter().any(needs_gateway)
    });
    let mut returns = BTreeSet::new();
    let mut tunnelled = BTreeMap::<&str, BTreeSet<IpAddr>>::new();
    for (service, own) in on_lo.into_iter().chain(behind_nat) {
        let requirements = if input.roles.has(Role::RealServer) {
            requirements(input, service, own, desired)
        } else {
            let why = "this node lacks the `real-server` role: add it in its agent.toml, and run \
                `lvs-agent reload` there";
            Err(why.to_owned())
        };
        let serves = desired
            .serves
            .entry(service.vip.clone())
            .or_insert_with(|| Ok(Requirements::default()));
        match requirements {
            // For a server marked agentless, the operator handles whatever the agent cannot, and
            // any all-ports return path.
            Err(_) if own.agentless => {}
            Ok(_)
                if own.agentless
                    && own.forward == ForwardMethod::Nat
                    && uses_all_ports(service, own) => {}
            Err(why) => *serves = Err(why),
            Ok(requirements) => {
                let is_tunnelled = matches!(own.forward, ForwardMethod::Tun(_));
                if let Some(interface) =
                    input.observed.interface_with(own.address).filter(|_| is_tunnelled)
                {
                    tunnelled.entry(interface).or_default().extend(&requirements.addresses);
                }
                desired.lo_vips.extend(&requirements.addresses);
                returns.extend(requirements.returns.iter().cloned());
                // A GUE port is listed once for each family of VIPs, and cannot be opened twice.
                for setting in &requirements.settings {
                    if !desired.settings.contains(setting) {
                        desired.settings.push(setting.clone());
                    }
                }
                if let Ok(serves) = serves {
                    serves.add(requirements);
                }
            }
        }
    }
    return_path::add(input, &returns, desired);
    // MSS clamping is not required for readiness: without it only the largest packets are affected.
    for (interface, vips) in tunnelled {
        let mtu = input.observed.nftables.mtus.get(interface).copied().unwrap_or(mss::ETHERNET_MTU);
        desired.add_tables(Family::ALL.map(|family| mss::table(family, interface, mtu, &vips)));
    }
}

/// `others` holds the requirements of the services handled so far.
fn requirements(
    input: &DesiredInput<'_>,
    service: &Service,
    own: &RealServer,
    others: &Desired,
) -> Result<Requirements, String> {
    let mut addresses = input.state.rules.addresses_of(service);
    addresses.retain(|vip| own.can_serve(vip));
    match own.forward {
        ForwardMethod::Dr => Ok(Requirements { addresses, ..Requirements::default() }),
        ForwardMethod::Tun(tunnel) => {
            let families: BTreeSet<Family> = addresses.iter().map(Family::from_address).collect();
            let mut settings = Vec::new();
            for inner in families {
                settings.extend(decapsulation(tunnel, &own.address, inner));
                if inner == Family::V4 {
                    let others = disable_rp_filter(
                        &original_all_rp_filter(input.observed),
                        interfaces(input.observed),
                    );
                    let is_new = |other: &Setting| {
                        !settings.iter().any(|setting| setting.name == other.name)
                    };
                    let others: Vec<Setting> = others.into_iter().filter(is_new).collect();
                    settings.extend(others);
                }
            }
            Ok(Requirements { addresses, settings, ..Requirements::default() })
        }
        ForwardMethod::SourceNat => Ok(Requirements::default()),
        ForwardMethod::Nat => nat_requirements(input, service, own, others),
    }
}

/// The original value of `all/rp_filter`.
fn original_all_rp_filter(kernel: &KernelState) -> String {
    let values =
        [&kernel.original_settings, &kernel.settings].map(|settings| settings.get(ALL_RP_FILTER));
    values.into_iter().flatten().next().cloned().unwrap_or_else(|| "0".to_owned())
}

/// The interfaces that have an IPv4 address.
fn interfaces(kernel: &KernelState) -> impl Iterator<Item = String> {
    let ipv4 = kernel.networks.iter().filter(|((address, _), _)| address.is_ipv4());
    ipv4.map(|(_, interface)| interface.clone()).collect::<BTreeSet<_>>().into_iter()
}

/// NAT responses must return through the director that holds the VIP. No route is needed while that
/// is this node.
fn nat_requirements(
    input: &DesiredInput<'_>,
    service: &Service,
    own: &RealServer,
    others: &Desired,
) -> Result<Requirements, String> {
    if input.ownership.get(&service.vip).is_some_and(Holding::is_held) {
        return Ok(Requirements::default());
    }
    let group = input.state.rules.vips.get(&service.vip);
    let all = group.into_iter().flat_map(|group| &group.addresses);
    let all = all.filter(|address| !lvs_model::is_link_scoped(address));
    let is_gateway = |address: &&IpAddr| {
        address.is_ipv4() == own.address.is_ipv4()
            && !others.lo_vips.contains(*address)
            && input.observed.interface_to(**address).is_some()
    };
    let gateway = all.copied().find(|address| is_gateway(&address)).ok_or_else(|| {
        let vip = &service.vip;
        format!(
            "NAT responses cannot return through the director: VIP group {vip} has no \
             usable gateway address in a network of this node"
        )
    })?;
    let endpoints = response_ports(input, service, own)
        .into_iter()
        .map(|(protocol, ports)| NatEndpoint { address: own.address, protocol, ports });
    let returns =
        endpoints.map(|endpoint| ReturnRule { endpoint, gateway, group: service.vip.clone() });
    // IPv6 redirects cannot be disabled on the director, and would make responses bypass it.
    let interface = input.observed.interface_to(gateway).filter(|_| gateway.is_ipv6());
    Ok(Requirements {
        returns: returns.collect(),
        settings: interface.map(no_redirects).into_iter().collect(),
        ..Requirements::default()
    })
}
