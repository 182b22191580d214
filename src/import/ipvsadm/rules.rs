//! Converts an IPVS table to a rule set that produces the same table on a director.

use super::Imported;
use lvs_kernel::{DestKey, Family, Forward, IpvsService, ServiceKey};
use lvs_model::{
    ForwardMethod, Listener, Ports, RealServer, Scheduler, ServerName, Service, ServiceName,
    Thresholds, VipGroup, VipName, Weight, WhenDown, state::RuleSet,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Information that an IPVS table lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportOptions {
    /// The directors' interface for the VIPs. If `None`, the one that the script uses, or `eth0`.
    pub interface: Option<String>,
    /// Additional VIPs, for firewall-mark services.
    pub vips: BTreeSet<IpAddr>,
    /// Maximum number of addresses per VIP group.
    pub group_size: usize,
}

/// Builds the rule set, with the VIPs in as few groups as possible.
///
/// Servers are agentless: the input says nothing about agents, and a server that waited for its
/// agent's report would get no traffic after the `apply`.
///
/// # Errors
/// Everything that a rule set cannot express, one line each.
pub fn rules(
    Imported { table, settings, interfaces, .. }: &Imported,
    import: &ImportOptions,
) -> Result<RuleSet, Vec<String>> {
    let addresses: BTreeSet<IpAddr> =
        table.keys().filter_map(ServiceKey::address).chain(import.vips.iter().copied()).collect();
    let mut rules = RuleSet { ipvs: settings.clone(), ..RuleSet::default() };
    let all: Vec<IpAddr> = addresses.iter().copied().collect();
    for (number, addresses) in (1..).zip(all.chunks(import.group_size)) {
        let name =
            name::<VipName>(if number == 1 { "main".to_owned() } else { format!("main-{number}") });
        let placed = addresses
            .iter()
            .filter_map(|address| Some((*address, interfaces.get(address)?.clone())));
        let mut elsewhere: BTreeMap<IpAddr, String> =
            placed.filter(|_| import.interface.is_none()).collect();
        let interface = import
            .interface
            .as_ref()
            .or(elsewhere.values().next())
            .map_or("eth0", String::as_str)
            .to_owned();
        elsewhere.retain(|_, on| *on != interface);
        rules.vips.insert(
            name.clone(),
            VipGroup {
                elsewhere,
                ..VipGroup::new(name, interface, addresses.iter().copied().collect())
            },
        );
    }
    let mut problems = Vec::new();
    for (key, service) in table {
        match self::service(key, service, &rules, addresses.len() == 1) {
            Ok(service) => drop(rules.services.insert(service.name.clone(), service.into())),
            Err(reason) => problems.push(reason),
        }
    }
    if problems.is_empty() { Ok(rules) } else { Err(problems) }
}

fn service(
    key: &ServiceKey,
    kernel_service: &IpvsService,
    rules: &RuleSet,
    has_one_vip: bool,
) -> Result<Service, String> {
    let is_of_family = |address: &IpAddr| Family::from_address(address) == key.family();
    let (group, vip) = match key.address() {
        Some(vip) => (rules.vips.values().find(|group| group.addresses.contains(&vip)), Some(vip)),
        None => {
            let group = rules.vips.values().find(|group| group.addresses.iter().any(is_of_family));
            let vip = group.and_then(|group| group.addresses.iter().copied().find(is_of_family));
            (group, vip)
        }
    };
    let (Some(group), Some(vip)) = (group, vip) else {
        return Err(format!(
            "service {key} has no virtual address: pass --vip ADDRESS with the destination of its \
             packets"
        ));
    };
    let (listener, name_text) = match key {
        ServiceKey::Mark { mark, family: Family::V4 } => {
            (Listener::Mark(*mark), format!("mark-{mark}"))
        }
        ServiceKey::Mark { mark, family: Family::V6 } => {
            (Listener::Mark(*mark), format!("mark-{mark}-ipv6"))
        }
        ServiceKey::Address { protocol, port, .. } => {
            let ports = if *port == 0 { Ports::all() } else { Ports::one(*port) };
            let prefix = if has_one_vip { String::new() } else { format!("{}-", name_part(vip)) };
            (Listener::Ports(*protocol, ports.clone()), format!("{prefix}{protocol}-{ports}"))
        }
    };
    let options = &kernel_service.options;
    let scheduler = Scheduler::from_kernel_name(&options.scheduler)
        .ok_or_else(|| format!("service {key}: no such scheduler"))?;
    let (own, others): (Vec<&DestKey>, Vec<&DestKey>) =
        kernel_service.dests.keys().partition(|dest| dest.address.is_loopback());
    let sorry_server =
        own.first().map(|dest| sorry_server(key, kernel_service, dest)).transpose()?;
    let mut servers = BTreeMap::new();
    for dest in others {
        let server = server(key, kernel_service, dest)?;
        servers.insert(server.name.clone(), server);
    }
    Ok(Service {
        when_down: WhenDown { sorry_server, ..WhenDown::default() },
        addresses: if group.addresses.len() == 1 { BTreeSet::new() } else { [vip].into() },
        scheduler,
        scheduler_flags: options.scheduler_flags(),
        persistence: options.persistence(key.family()),
        one_packet: options.is_one_packet(),
        servers,
        ..Service::new(name::<ServiceName>(name_text), group.name.clone(), listener)
    })
}

/// Converts a loopback destination to the sorry server. Other tools add it while no server is up,
/// and otherwise remove it or give it weight 0.
///
/// The method is always direct routing: the kernel drops external packets that it would NAT to a
/// loopback address (`ip_vs_nat_xmit` in net/netfilter/ipvs/ip_vs_xmit.c).
fn sorry_server(
    key: &ServiceKey,
    service: &IpvsService,
    dest: &DestKey,
) -> Result<RealServer, String> {
    let takes_new = |dest: &DestKey| service.dests[dest].weight > 0;
    if takes_new(dest)
        && service.dests.keys().any(|other| !other.address.is_loopback() && takes_new(other))
    {
        return Err(format!(
            "{dest} of {key} gets clients alongside other servers: replace it with the director's \
             own address, or give it weight 0 to make it the sorry server"
        ));
    }
    Ok(RealServer::sorry(dest.address, port_of(key, dest), ForwardMethod::Dr))
}

/// Returns the destination's port if it differs from the service's.
fn port_of(key: &ServiceKey, dest: &DestKey) -> Option<u16> {
    (dest.port != key.port()).then_some(dest.port)
}

fn server(key: &ServiceKey, service: &IpvsService, dest: &DestKey) -> Result<RealServer, String> {
    let properties = service.dests[dest];
    let forward = match properties.forward {
        Forward::Direct | Forward::Local => ForwardMethod::Dr,
        Forward::Masquerade => ForwardMethod::Nat,
        Forward::Tunnel(tunnel) => ForwardMethod::Tun(tunnel),
        other @ (Forward::Bypass | Forward::Other(_)) => {
            return Err(format!("{dest} of {key}: forwarding method {other} is not supported"));
        }
    };
    let is_alone = service
        .dests
        .range(DestKey { port: 0, ..*dest }..=DestKey { port: u16::MAX, ..*dest })
        .nth(1)
        .is_none();
    let name_text = if is_alone {
        name_part(dest.address)
    } else {
        format!("{}-{}", name_part(dest.address), dest.port)
    };
    let weight = u16::try_from(properties.weight)
        .map_err(|_| format!("{dest} of {key}: weight {} is above 65535", properties.weight))?;
    Ok(RealServer {
        port: port_of(key, dest),
        weight: Weight(weight),
        forward,
        thresholds: Thresholds {
            upper: properties.upper_threshold,
            lower: properties.lower_threshold,
        },
        agentless: true,
        ..RealServer::new(name::<ServerName>(name_text), dest.address)
    })
}

/// Formats an address for use in a name.
fn name_part(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|part| format!("{part:x}")).join("-"),
    }
}

fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: String) -> T {
    text.parse().expect("digits, letters, dots and hyphens form a valid name")
}
