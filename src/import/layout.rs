//! Completes a plan: names everything, gives each service a VIP group, and adds the keys that
//! keep the original's behaviour where lvs-agent's defaults differ.

use crate::{
    ImportError, Options,
    command::ImportedCommand,
    ledger::{At, Found, ITEM_BYTES, Ledger},
    names::{self, TakenNames},
    plan::{Address, Check, ElectionDraft, Group, Host, Listener, Plan, Service},
};
use lvs_config::value::MAX_ADDRESSES;
use lvs_model::ForwardMethod;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The most directors in one import.
pub(crate) const MAX_DIRECTORS: usize = 16;
/// The priority of a VRRP address owner.
pub(crate) const OWNER: u8 = 255;

/// Gives each director a node name. A name from the files is used only if no other has it too.
pub(crate) fn name_hosts(mut hosts: Vec<&mut Host>) -> Result<(), ImportError> {
    if !(1..=MAX_DIRECTORS).contains(&hosts.len()) {
        return Err(ImportError::Directors(format!(
            "an import has 1 to {MAX_DIRECTORS} directors"
        )));
    }
    for host in hosts.iter_mut().filter(|host| !host.is_named_by_user) {
        host.name = names::valid(&host.name().to_ascii_lowercase());
    }
    let wanted: Vec<Option<String>> = hosts.iter().map(|host| host.name.clone()).collect();
    let mut taken = BTreeSet::new();
    for host in hosts.iter_mut() {
        let is_shared = wanted.iter().filter(|name| **name == host.name).count() > 1;
        if is_shared && !host.is_named_by_user {
            host.name = None;
        }
        if let Some(name) = host.name.clone().filter(|name| !taken.insert(name.clone())) {
            let message = format!("two directors are named {name}: give each its own --node");
            return Err(ImportError::Directors(message));
        }
    }
    for (position, host) in (1_usize..).zip(hosts).filter(|(_, host)| host.name.is_none()) {
        let mut candidates = (position..).map(|number| format!("d{number}"));
        host.name = candidates.find(|name| taken.insert(name.clone()));
    }
    Ok(())
}

pub(crate) fn complete(
    plan: &mut Plan,
    options: &Options,
    ledger: &Ledger,
) -> Result<(), ImportError> {
    align_sync_groups(&mut plan.groups, ledger);
    place_services(plan, options, ledger)?;
    if plan.groups.is_empty() {
        let note = "nothing here is a VIP or service that can be imported: check the findings, and \
            whether this is only a part of the configuration";
        ledger.refuse(At::default(), note);
        plan.groups.push(Group { name: "external".to_owned(), ..Group::default() });
    }
    name_groups(&mut plan.groups, options, ledger);
    name_services(&mut plan.services);
    name_commands(plan);
    for service in &mut plan.services {
        keep_defaults(service);
        if !inhibits(service, ledger) {
            end_connections_of_primaries(service);
        } else if service.persistence.is_some() {
            plan.sysctls.set("expire_quiescent_template", 1);
        }
    }
    Ok(())
}

/// Makes the members of each sync group agree, as the cluster file demands.
fn align_sync_groups(groups: &mut [Group], ledger: &Ledger) {
    let mut members = BTreeMap::<String, Vec<&mut Group>>::new();
    for group in groups {
        if let Some(sync) = group.vrrp().and_then(|vrrp| vrrp.sync.clone()) {
            members.entry(sync).or_default().push(group);
        }
    }
    let mut names = TakenNames::default();
    for (sync, members) in members {
        let name = (members.len() > 1).then(|| names.claim(&sync, "sync"));
        let leader = members[0].name.clone();
        let mut shared = None;
        for group in members {
            let at = group.at;
            let only = group.only.clone();
            let Some(vrrp) = group.vrrp_mut() else { continue };
            vrrp.sync.clone_from(&name);
            if name.is_none() {
                continue;
            }
            for priority in vrrp.priorities.values_mut().filter(|priority| **priority == OWNER) {
                *priority = OWNER - 1;
                ledger.change(at, "the priority is 254: a sync group cannot have an address owner");
            }
            let (priorities, only) = shared.get_or_insert_with(|| (vrrp.priorities.clone(), only));
            if vrrp.priorities != *priorities {
                let note = format!("it gets the priorities of {leader}, with which it moves");
                if is_same_ranking(&vrrp.priorities, priorities) {
                    ledger.change(at, note);
                } else {
                    let advice = "but they prefer another director: make them agree";
                    ledger.refuse(at.first_line(), format!("{note}, {advice}"));
                }
            }
            vrrp.priorities.clone_from(priorities);
            group.only.clone_from(only);
        }
    }
}

/// Returns true if two instances have the same directors in the same order of priority.
fn is_same_ranking(one: &BTreeMap<usize, u8>, other: &BTreeMap<usize, u8>) -> bool {
    let rank = |priorities: &BTreeMap<usize, u8>, director: usize| {
        priorities.values().filter(|priority| **priority > priorities[&director]).count()
    };
    one.keys().eq(other.keys())
        && one.keys().all(|director| rank(one, *director) == rank(other, *director))
}

/// Assigns each service to the group of its addresses. One that spans groups is split.
fn place_services(plan: &mut Plan, options: &Options, ledger: &Ledger) -> Result<(), ImportError> {
    let mut owners = BTreeMap::new();
    for (index, group) in plan.groups.iter().enumerate() {
        for address in &group.addresses {
            owners.entry(address.ip).or_insert(index);
        }
    }
    add_groups(plan, &mut owners, options, ledger);
    let mut placed = Vec::new();
    for mut service in std::mem::take(&mut plan.services) {
        let Listener::Ports { protocol, addresses, ports } = service.listener.clone() else {
            service.group = group_of_mark(&service, &mut plan.groups, &owners, options, ledger);
            placed.push(service);
            continue;
        };
        let mut by_group = BTreeMap::<usize, Vec<IpAddr>>::new();
        for address in addresses {
            by_group.entry(owners[&address]).or_default().push(address);
        }
        ledger.spend(service.at, (by_group.len() - 1) * service.servers.len() * 4 * ITEM_BYTES)?;
        for (group, addresses) in by_group {
            let listener = Listener::Ports { protocol, addresses, ports: ports.clone() };
            placed.push(Service { group, listener, ..service.clone() });
            // Each command must run once, not once for each part.
            service.hooks.clear();
            service.servers.iter_mut().for_each(|server| server.hooks.clear());
        }
    }
    plan.services = placed;
    Ok(())
}

/// Adds groups for the addresses that have none.
fn add_groups(
    plan: &mut Plan,
    owners: &mut BTreeMap<IpAddr, usize>,
    options: &Options,
    ledger: &Ledger,
) {
    let mut homeless: BTreeMap<IpAddr, At> =
        options.vips.iter().map(|vip| (*vip, At::default())).collect();
    for service in plan.services.iter().rev() {
        if let Listener::Ports { addresses, .. } = &service.listener {
            homeless.extend(addresses.iter().map(|address| (*address, service.at.first_line())));
        }
    }
    let homeless = homeless.into_iter().filter(|(ip, _)| !owners.contains_key(ip));
    let homeless: Vec<Address> =
        homeless.map(|(ip, at)| Address { at, ip, options: String::new() }).collect();
    let is_leased = plan.leases_other_addresses || options.interface.is_some();
    for addresses in homeless.chunks(MAX_ADDRESSES) {
        owners.extend(addresses.iter().map(|address| (address.ip, plan.groups.len())));
        let (name, election) = if is_leased {
            ("main", ElectionDraft::Lease { prefer: Vec::new(), preempt: false })
        } else {
            ("external", ElectionDraft::External)
        };
        plan.groups.push(Group {
            at: addresses[0].at,
            name: name.to_owned(),
            addresses: addresses.to_vec(),
            election,
            ..Group::default()
        });
        let tool = ledger.tool();
        ledger.note(&if is_leased {
            format!(
                "{tool} did not manage the addresses of the group `main`, but lvs-agent will. Stop \
                 whatever does now, or replace the group's `interface` with `mode = \"external\"`."
            )
        } else {
            format!(
                "{tool} did not manage the addresses of the group `external`, and neither will \
                 lvs-agent. Import with --interface to have them fail over."
            )
        });
    }
}

/// A mark does not say which VIP its packets are for. The service goes with `--vip`, or with the
/// only group of its address family, or else into a group without addresses.
fn group_of_mark(
    service: &Service,
    groups: &mut Vec<Group>,
    owners: &BTreeMap<IpAddr, usize>,
    options: &Options,
    ledger: &Ledger,
) -> usize {
    let is_of_family = |address: &IpAddr| address.is_ipv6() == service.listener.is_ipv6();
    if let Some(vip) = options.vips.iter().find(|vip| is_of_family(vip)) {
        return owners[vip];
    }
    let has_family = |index: &usize| {
        !groups[*index].is_external()
            && groups[*index].addresses.iter().any(|address| is_of_family(&address.ip))
    };
    if let [only] = (0..groups.len()).filter(has_family).take(2).collect::<Vec<_>>()[..] {
        return only;
    }
    if !service.servers.iter().all(|server| is_of_family(&server.address)) {
        let note = "the servers do not tell this service's address family: pass --vip with the \
            destination of its packets";
        ledger.refuse(service.at.first_line(), note);
    }
    let is_for_marks = |group: &Group| group.is_external() && group.addresses.is_empty();
    groups.iter().position(is_for_marks).unwrap_or_else(|| {
        groups.push(Group {
            at: service.at.first_line(),
            name: "marks".to_owned(),
            ..Group::default()
        });
        groups.len() - 1
    })
}

fn name_groups(groups: &mut [Group], options: &Options, ledger: &Ledger) {
    let mut names = TakenNames::default();
    for group in groups {
        let name = names.claim(&group.name, "vip");
        if name != group.name && group.vrrp().is_some() {
            ledger.change(group.at, format!("it is named {name}, also in the lines of a FIFO"));
        }
        group.name = name;
        if group.interface.is_none() {
            group.interface.clone_from(&options.interface);
        }
    }
}

fn name_services(services: &mut [Service]) {
    let stem = |service: &Service| names::valid(&service.name);
    let mut uses = BTreeMap::<_, usize>::new();
    for service in services.iter() {
        *uses.entry(stem(service).unwrap_or_else(|| service.listener.label())).or_default() += 1;
    }
    let mut names = TakenNames::default();
    for service in services {
        let label = service.listener.label();
        let wanted = match (stem(service), service.listener.first_address()) {
            (Some(name), _) if uses[&name] > 1 => format!("{name}-{label}"),
            (Some(name), _) => name,
            (None, Some(address)) if uses[&label] > 1 => {
                format!("{}-{label}", names::of_address(address))
            }
            (None, _) => label,
        };
        service.name = names.claim(&wanted, "service");
        let mut server_names = TakenNames::default();
        let mut uses = BTreeMap::<IpAddr, usize>::new();
        service.servers.iter().for_each(|server| *uses.entry(server.address).or_default() += 1);
        for server in &mut service.servers {
            let port = server.port.filter(|_| uses[&server.address] > 1);
            let port = port.map_or_default(|port| format!("-{port}"));
            let fallback = format!("{}{port}", names::of_address(server.address));
            server.name = server_names.claim(&server.name, &fallback);
        }
    }
}

/// Moves the command lines of checks to `plan.commands`, and refers to them by name.
fn name_commands(plan: &mut Plan) {
    let mut names = TakenNames::default();
    let mut known = BTreeMap::<ImportedCommand, String>::new();
    let servers = plan.services.iter_mut().flat_map(|service| &mut service.servers);
    for check in servers.flat_map(|server| &mut server.checks) {
        let Some(command) = check.command.take() else { continue };
        let name = known.entry(command).or_insert_with_key(|command| {
            let name = names.claim(command.program(), "command");
            plan.commands.push((name.clone(), Found { value: command.clone(), at: check.keys.at }));
            name
        });
        check.keys.replace("script", &*name);
    }
}

/// The URLs at which cluster managers such as Patroni tell whether a server is the primary.
const ROLE_PATHS: [&str; 4] = ["primary", "master", "leader", "read-write"];

/// Turns off what lvs-agent does by default and the original does not.
fn keep_defaults(service: &mut Service) {
    // This also turns `fail_open` off.
    if service.checks().next().is_some() {
        service.keys.set("floor", 0);
    }
    service.keys.set("vip_probe", false);
    for server in service.servers.iter_mut().filter(|server| server.forward != ForwardMethod::Nat) {
        for check in &mut server.checks {
            check.keys.set("in_path", false);
        }
    }
}

/// The original stops forwarding to a failed server. A drain is kinder to clients, unless the
/// check selects a database's primary. The original does not say so, so this goes by the signs.
fn end_connections_of_primaries(service: &mut Service) {
    let may_select_role = |check: &Check| {
        let mut words = check.keys.text("path").unwrap_or_default().split(['/', '?']);
        check.keys.text("type") == Some("script") || words.any(|word| ROLE_PATHS.contains(&word))
    };
    if !service.listener.is_udp() && service.checks().any(may_select_role) {
        service.keys.set("drain_failed", "0s");
    }
}

/// Sets `inhibit` if the original has it and it can work, and returns true then.
fn inhibits(service: &mut Service, ledger: &Ledger) -> bool {
    let Some(at) = service.inhibit.filter(|_| service.checks().next().is_some()) else {
        return false;
    };
    let name = &service.name;
    if service.keys.text("scheduler") == Some("dh") {
        let note = format!(
            "{name} does not keep failed servers, so the clients of others may be hashed anew: use \
             `sh` or `mh`"
        );
        ledger.refuse(at, note);
        return false;
    }
    if service.listener.is_udp() {
        let reason = "at weight 0 UDP clients would stay on them";
        ledger.change(at, format!("{name} does not keep failed servers: {reason}"));
        return false;
    }
    if service.persistence.is_some() {
        let note = "persistent clients leave a failed server (expire_quiescent_template = 1)";
        ledger.change(at, note);
    }
    service.keys.set_at("inhibit", true, at);
    true
}
