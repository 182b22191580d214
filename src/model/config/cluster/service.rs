//! Parses and writes `[[service]]`.

use super::{
    check::{self, CheckScope},
    forward,
    hints::MISPLACED_TABLE_HINTS,
    listener, persistence, pool, server,
};
use crate::{
    Check, ForwardMethod, Listener, Persistence, RealServer, Scheduler, SchedulerFlags, Service,
    ServiceName, VipName, WhenDown,
    config::{
        document::{Located, Parser, Part, Table, boolean, parsed, text, valid_or_absent},
        problem::ProblemCollector,
        value::{self, quoted},
    },
};
use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    net::IpAddr,
};

/// A partly validated service.
pub(super) struct DraftService {
    pub(super) at: usize,
    pub(super) name: Option<Located<ServiceName>>,
    pub(super) vip: Option<Located<VipName>>,
    pub(super) addresses: Vec<Located<IpAddr>>,
    pub(super) listener: Option<Located<Listener>>,
    pub(super) scheduler: Option<Scheduler>,
    pub(super) scheduler_flags: SchedulerFlags,
    /// False if the scheduler is the default.
    names_scheduler: bool,
    /// `Some(None)` if the table is invalid.
    pub(super) persistence: Option<Option<Persistence>>,
    pub(super) one_packet: Option<Located<bool>>,
    /// `None` for an invalid check.
    pub(super) checks: Vec<Located<Option<Check>>>,
    pub(super) when_down: Option<WhenDown>,
    pub(super) servers: Vec<server::DraftServer>,
    pub(super) vip_probe: Option<Located<bool>>,
}

/// `more_servers` are the parts of the file with its `[[service.server]]` tables.
pub(super) fn read(
    mut table: Table<'_>,
    more_servers: &[Part],
    parser: &mut Parser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> DraftService {
    let name = table.required("name", parsed, problems);
    let vip = table.required("vip", parsed, problems);
    let addresses = table.list("addresses", text(value::host_addresses), problems);
    addresses
        .iter()
        .flat_map(|list| &list.items)
        .for_each(|range| value::spend_range(range.at, &range.value, problems));
    let listener = listener::read(&mut table, problems);
    let scheduler = table.with_default("scheduler", parsed, Scheduler::Wlc, problems);
    let flags = table.list("scheduler_flags", text(|flag| Ok(flag.to_owned())), problems);
    let names_scheduler = table.has("scheduler");
    let one_packet = table.optional("one_packet", boolean, problems);
    let vip_probe = table.optional("vip_probe", boolean, problems);
    let forward = forward::read(&mut table, Some(ForwardMethod::Dr), problems);
    let persistence = table.table("persistence", "[service.persistence]", problems);
    let persistence = persistence.map(|table| persistence::read(table, problems));
    let checks = table.one_or_several("check", "[service.check]", problems);
    let service_check = checks.first().filter(|_| checks.len() == 1);
    let read_servers = |service: &mut Table<'_>, problems: &mut ProblemCollector<'_>| -> Vec<_> {
        let tables = service.tables("server", "[[service.server]]", problems);
        tables
            .into_iter()
            .map(|table| server::read(table, forward, service_check, problems))
            .collect()
    };
    table.refuse_both_forms("server", more_servers.first(), problems);
    let mut servers = read_servers(&mut table, problems);
    for part in more_servers {
        parser.parse(part, |document, _| {
            if let Some(mut service) = Table::root(document, part, "a cluster file").table(
                "service",
                "[[service]]",
                problems,
            ) {
                servers.append(&mut read_servers(&mut service, problems));
            }
        });
    }
    let is_checked = table.has("check") || servers.iter().any(|server| !server.checks.is_empty());
    let when_down = pool::read(&mut table, scheduler.as_ref(), is_checked, problems);
    let at = table.at;
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    let mut scheduler_flags = SchedulerFlags::default();
    for flag in flags.into_iter().flat_map(|flags| flags.items) {
        let Some(scheduler) = &scheduler else { break };
        match SchedulerFlags::parse_flag(&flag.value, scheduler) {
            Ok(flag) => scheduler_flags = scheduler_flags | flag,
            Err(why) => problems.add(flag.at, format!("`scheduler_flags`: {why}")),
        }
    }
    if let Some(empty) = addresses.as_ref().filter(|list| list.is_empty) {
        problems.add(
            empty.at,
            "`addresses`: the list is empty; omit it to use all addresses of the VIP group",
        );
    }
    DraftService {
        at,
        name,
        vip,
        addresses: addresses
            .into_iter()
            .flat_map(|list| list.items)
            .flat_map(Located::each)
            .collect(),
        listener,
        scheduler,
        scheduler_flags,
        names_scheduler,
        persistence,
        one_packet,
        checks: check::read(checks, CheckScope::All, problems),
        when_down,
        servers,
        vip_probe,
    }
}

impl DraftService {
    /// Applies the default scheduler of anycast groups. A persistent client must reach one server
    /// from all of its ports.
    pub(super) fn default_to_hashing(&mut self) {
        if !self.names_scheduler {
            self.scheduler = Some(Scheduler::Mh);
            self.scheduler_flags = match self.persistence {
                Some(_) => SchedulerFlags::HASH_FALLBACK,
                None => SchedulerFlags::HASH_FALLBACK | SchedulerFlags::HASH_PORT,
            };
        }
    }

    pub(super) fn into_service(self) -> Option<Service> {
        let listener = self.listener?.value;
        let own_port = listener.first_port().filter(|_| listener.count() == 1);
        let servers: Option<Vec<RealServer>> =
            self.servers.into_iter().map(|server| server.into_server(own_port)).collect();
        let checks: Option<Vec<Check>> = self.checks.into_iter().map(|check| check.value).collect();
        let mut checks = checks?.into_iter();
        Some(Service {
            name: self.name?.value,
            vip: self.vip?.value,
            addresses: self.addresses.into_iter().map(|address| address.value).collect(),
            listener,
            scheduler: self.scheduler?,
            scheduler_flags: self.scheduler_flags,
            persistence: valid_or_absent(self.persistence)?,
            one_packet: self.one_packet.is_some_and(|one_packet| one_packet.value),
            check: checks.next(),
            further_checks: checks.collect(),
            when_down: self.when_down?,
            servers: servers?.into_iter().map(|server| (server.name.clone(), server)).collect(),
            no_vip_probe: self.vip_probe.is_some_and(|vip_probe| !vip_probe.value),
        })
    }
}

pub(super) fn write(out: &mut String, service: &Service) -> fmt::Result {
    writeln!(out, "[[service]]")?;
    writeln!(out, "name = {}", quoted(service.name.as_str()))?;
    writeln!(out, "vip = {}", quoted(service.vip.as_str()))?;
    if !service.addresses.is_empty() {
        let addresses: Vec<String> =
            service.addresses.iter().map(|address| quoted(&address.to_string())).collect();
        writeln!(out, "addresses = [{}]", addresses.join(", "))?;
    }
    listener::write(out, &service.listener)?;
    writeln!(out, "scheduler = {}", quoted(&service.scheduler.to_string()))?;
    let flags: Vec<String> = service
        .scheduler_flags
        .to_names(&service.scheduler)
        .iter()
        .map(|flag| quoted(flag))
        .collect();
    if !flags.is_empty() {
        writeln!(out, "scheduler_flags = [{}]", flags.join(", "))?;
    }
    if service.one_packet {
        writeln!(out, "one_packet = true")?;
    }
    if service.no_vip_probe {
        writeln!(out, "vip_probe = false")?;
    }
    let common = most_common_method(service);
    if common != ForwardMethod::default() {
        forward::write(out, "", common)?;
    }
    pool::write_keys(out, &service.when_down)?;
    if let Some(persistence) = &service.persistence {
        persistence::write(out, persistence)?;
    }
    check::write(out, CheckScope::All, service.common_checks())?;
    pool::write_sorry_server(out, &service.when_down)?;
    service.servers.values().try_for_each(|server| server::write(out, server, common))
}

fn most_common_method(service: &Service) -> ForwardMethod {
    let mut counts = BTreeMap::<ForwardMethod, usize>::new();
    for server in service.servers.values() {
        *counts.entry(server.forward).or_default() += 1;
    }
    counts
        .into_iter()
        .max_by_key(|(_, count)| *count)
        .map_or_else(ForwardMethod::default, |(method, _)| method)
}
