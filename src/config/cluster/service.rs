//! Parses and writes `[[service]]`.

use super::{
    check::{self, CheckScope},
    failure_policy, forward,
    hints::MISPLACED_TABLE_HINTS,
    inherit::inherit,
    listener,
    named_check::{self, NamedChecks},
    named_pool::Pools,
    persistence, pool,
    server::{self, DraftServer, Parent},
    written,
};
use crate::{
    document::{Located, Part, PartParser, TableReader, boolean, parsed, text, valid_or_absent},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{
    Check, DurationText, ForwardMethod, Keys, Labels, Listener, Persistence, PoolName, RealServer,
    Scheduler, SchedulerFlags, Selection, ServerName, ServerOrigin, Service, ServiceName, VipName,
    WhenDown, WrittenService, state::MAX_DRAIN,
};
use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    net::IpAddr,
    time::Duration,
};

/// The definitions that services refer to.
pub(super) struct Context<'t> {
    pub(super) defaults: Option<TableReader<'t>>,
    pub(super) checks: NamedChecks<'t>,
    pub(super) pools: Pools,
}

/// The parts of a service that become its [`WrittenService`].
#[derive(Default)]
pub(super) struct DraftWritten {
    pub(super) keys: Keys,
    forward: Option<ForwardMethod>,
    pool: Option<PoolName>,
    select: Option<Labels>,
    uses_definitions: bool,
}

/// A partly validated service.
#[derive(Default)]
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
    pub(super) servers: Vec<DraftServer>,
    /// The number of members that its pool selects, as far as the budget counts them.
    pub(super) selected: usize,
    /// The current servers that a single edit leaves alone. `servers` describes them too.
    pub(super) kept_servers: BTreeMap<ServerName, RealServer>,
    pub(super) inherits_listener: bool,
    pub(super) written: DraftWritten,
    /// It stands for a service of the current configuration, and is only validated.
    pub(super) is_current: bool,
    pub(super) vip_probe: Option<Located<bool>>,
    drain_removed: Option<Duration>,
}

/// `more_servers` are the parts of the file with its `[[service.server]]` tables.
pub(super) fn read<'t>(
    mut table: TableReader<'t>,
    more_servers: &[Part],
    context: &'t Context<'t>,
    parser: &mut PartParser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> DraftService {
    if let Some(defaults) = &context.defaults {
        table = inherit(table, defaults);
    }
    if table.peek("check").is_some_and(|check| check.as_bool() == Some(false)) {
        table.hide("check");
    }
    let name = table.required("name", parsed, problems);
    problems.set_service(name.as_ref().map(|name| &name.value));
    let vip = table.required("vip", parsed, problems);
    let addresses = addresses(&mut table, problems);
    let listener = listener::read(&mut table, problems);
    let scheduler = table.with_default("scheduler", parsed, Scheduler::Wlc, problems);
    let scheduler_flags = scheduler_flags(&mut table, scheduler.as_ref(), problems);
    let names_scheduler = table.has("scheduler");
    let one_packet = table.optional("one_packet", boolean, problems);
    let vip_probe = table.optional("vip_probe", boolean, problems);
    let drain_removed = table.optional(
        "drain_removed",
        text(value::duration(Duration::ZERO..=MAX_DRAIN)),
        problems,
    );
    let forward = forward::read(&mut table, Some(ForwardMethod::Dr), problems);
    let persistence = table.table("persistence", "[service.persistence]", problems);
    let persistence = persistence.map(|table| persistence::read(table, problems));
    let checks = named_check::tables(&mut table, "[service.check]", &context.checks, problems);
    let check = checks.first().filter(|_| checks.len() == 1);
    let parent = Parent { forward, check, named: &context.checks, is_pool: false };
    let mut servers = servers(&mut table, more_servers, parent, parser, problems);
    let (pool, pooled) = context.pools.take(&mut table, forward, problems).unzip();
    servers.extend(pooled.into_iter().flatten());
    let checks = check::read(checks, CheckScope::All, problems);
    let written = DraftWritten {
        keys: written::keys(&table, CheckScope::All, &checks),
        forward,
        pool: pool.map(|pool| pool.name.clone()),
        select: pool.and_then(|pool| pool.select.clone()),
        uses_definitions: context.defaults.is_some()
            || pool.is_some()
            || named_check::is_referenced(&table)
            || servers.iter().any(|server| server.has_named_check),
    };
    let inherits_listener = !table.has_own("port") && !table.has_own("mark");
    let when_down =
        when_down(&mut table, scheduler.as_ref(), listener.as_ref(), &servers, problems);
    let at = table.at;
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    problems.set_service(None);
    DraftService {
        at,
        name,
        vip,
        addresses,
        listener,
        scheduler,
        scheduler_flags,
        names_scheduler,
        persistence,
        one_packet,
        checks,
        when_down,
        servers,
        selected: pool.map_or(0, |pool| pool.selected),
        kept_servers: BTreeMap::new(),
        inherits_listener,
        written,
        is_current: false,
        vip_probe,
        drain_removed: drain_removed.map(|time| time.value),
    }
}

/// The service's own addresses. It has all those of its VIP group if there are none.
fn addresses(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<Located<IpAddr>> {
    let Some(list) = table.list("addresses", text(value::host_addresses), problems) else {
        return Vec::new();
    };
    if list.is_empty {
        problems.add(
            list.at,
            "`addresses`: the list is empty; omit it to use all addresses of the VIP group",
        );
    }
    for range in &list.items {
        value::spend_range(range.at, &range.value, problems);
    }
    list.items.into_iter().flat_map(Located::each).collect()
}

/// `scheduler` is `None` if it is invalid, so that its flags cannot be judged.
fn scheduler_flags(
    table: &mut TableReader<'_>,
    scheduler: Option<&Scheduler>,
    problems: &mut ProblemCollector<'_>,
) -> SchedulerFlags {
    let names = table.list("scheduler_flags", text(|flag| Ok(flag.to_owned())), problems);
    let mut flags = SchedulerFlags::default();
    let (Some(names), Some(scheduler)) = (names, scheduler) else { return flags };
    for name in names.items {
        match SchedulerFlags::parse_flag(&name.value, scheduler) {
            Ok(flag) => flags = flags | flag,
            Err(why) => problems.add(name.at, format!("`scheduler_flags`: {why}")),
        }
    }
    flags
}

/// The servers of an inline list, or else those in the parts `more`.
fn servers(
    table: &mut TableReader<'_>,
    more: &[Part],
    parent: Parent<'_>,
    parser: &mut PartParser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<DraftServer> {
    table.refuse_both_forms("server", more.first(), problems);
    let mut servers = server_tables(table, parent, problems);
    for part in more {
        parser.parse(part, |document, _| {
            let mut root = TableReader::root(document, part, crate::schema::CLUSTER_FILE);
            if let Some(mut service) = root.table("service", "[[service]]", problems) {
                servers.append(&mut server_tables(&mut service, parent, problems));
            }
        });
    }
    servers
}

fn server_tables(
    service: &mut TableReader<'_>,
    parent: Parent<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<DraftServer> {
    let tables = service.tables("server", "[[service.server]]", problems);
    tables.into_iter().map(|table| server::read(table, parent, problems)).collect()
}

/// The keys that say what happens when servers fail.
fn when_down(
    table: &mut TableReader<'_>,
    scheduler: Option<&Scheduler>,
    listener: Option<&Located<Listener>>,
    servers: &[DraftServer],
    problems: &mut ProblemCollector<'_>,
) -> Option<WhenDown> {
    let is_checked = table.is_partial()
        || table.has("check")
        || servers.iter().any(|server| !server.checks.is_empty());
    let mut when_down = pool::read(table, scheduler, is_checked, problems);
    failure_policy::read(
        table,
        listener.map(|listener| &listener.value),
        when_down.as_mut().unwrap_or(&mut WhenDown::default()),
        problems,
    );
    when_down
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

    /// Describes a current service, without its servers, to the validation. `at` must be unique and
    /// beyond the text.
    pub(super) fn of_current(service: &Service, at: usize) -> Self {
        let check = |check: &Check| Located { value: Some(check.clone()), at };
        Self {
            at,
            name: Some(Located { value: service.name.clone(), at }),
            vip: Some(Located { value: service.vip.clone(), at }),
            addresses: service.addresses.iter().map(|&value| Located { value, at }).collect(),
            listener: Some(Located { value: service.listener.clone(), at }),
            scheduler: Some(service.scheduler.clone()),
            scheduler_flags: service.scheduler_flags,
            persistence: service.persistence.clone().map(Some),
            one_packet: Some(Located { value: service.one_packet, at }),
            checks: service.common_checks().map(check).collect(),
            when_down: Some(service.when_down.clone()),
            is_current: true,
            ..Self::default()
        }
    }

    /// `shared` is the file's `[defaults]`.
    pub(super) fn into_service(self, shared: &Keys) -> Option<Service> {
        let listener = self.listener?.value;
        let own_port = listener.first_port().filter(|_| listener.count() == 1);
        let mut servers = self.kept_servers;
        let mut template = None;
        let mut written_servers = BTreeMap::new();
        for mut draft in self.servers.into_iter().filter(|server| !server.is_current) {
            let keys = draft.written.take();
            let server = draft.into_server(own_port)?;
            if server.is_selected() {
                template = Some(server);
                continue;
            }
            written_servers.extend(keys.map(|keys| (server.name.clone(), keys)));
            servers.insert(server.name.clone(), server);
        }
        let DraftWritten { keys, forward, pool, select, uses_definitions } = self.written;
        let forward = forward?;
        let hides_forward = servers.is_empty() && forward != ForwardMethod::default();
        let written = (uses_definitions || hides_forward).then(|| {
            let selection =
                select.zip(template).map(|(labels, template)| Selection { labels, template });
            let keys = failure_policy::without_off_lines(keys, shared);
            WrittenService { keys, forward, servers: written_servers, pool, selection }.into()
        });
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
            // Rebuilt, because a map that grew by insertion leaves its nodes half empty.
            servers: servers.into_iter().collect(),
            written,
            no_vip_probe: self.vip_probe.is_some_and(|vip_probe| !vip_probe.value),
            drain_removed: self.drain_removed,
        })
    }
}

pub(super) fn write(out: &mut String, service: &Service, defaults: &Keys) -> fmt::Result {
    let inherited = inherited_method(service);
    write_own(out, service, inherited, defaults)?;
    listed_servers(service).try_for_each(|server| write_server(out, service, server, inherited))
}

/// The servers that the service itself lists.
pub(super) fn listed_servers(service: &Service) -> impl Iterator<Item = &RealServer> {
    service.servers.values().filter(|server| server.origin == ServerOrigin::Listed)
}

pub(super) fn write_server(
    out: &mut String,
    service: &Service,
    server: &RealServer,
    inherited: ForwardMethod,
) -> fmt::Result {
    match service.written.as_ref().and_then(|written| written.servers.get(&server.name)) {
        Some(keys) => written::write_server(out, "[[service.server]]", keys),
        None => server::write(out, server, inherited),
    }
}

/// Writes a service without its servers. `common` is its [`inherited_method`].
pub(super) fn write_own(
    out: &mut String,
    service: &Service,
    common: ForwardMethod,
    defaults: &Keys,
) -> fmt::Result {
    if let Some(as_written) = &service.written {
        written::write(out, "[[service]]", &as_written.keys)?;
        return failure_policy::write_missing(out, service, &as_written.keys, defaults);
    }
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
    if let Some(time) = service.drain_removed {
        writeln!(out, "drain_removed = {}", quoted(&DurationText(time).to_string()))?;
    }
    if common != ForwardMethod::default() {
        forward::write(out, "", common)?;
    }
    pool::write_keys(out, &service.when_down)?;
    failure_policy::write(out, service)?;
    if let Some(persistence) = &service.persistence {
        persistence::write(out, persistence)?;
    }
    check::write(out, CheckScope::All, service.common_checks())?;
    pool::write_sorry_server(out, &service.when_down)
}

/// The method to write at the service level: the written one, or else the most common.
pub(super) fn inherited_method(service: &Service) -> ForwardMethod {
    if let Some(written) = &service.written {
        return written.forward;
    }
    let mut counts = BTreeMap::<ForwardMethod, usize>::new();
    for server in service.servers.values() {
        *counts.entry(server.forward).or_default() += 1;
    }
    counts
        .into_iter()
        .max_by_key(|(_, count)| *count)
        .map_or_else(ForwardMethod::default, |(method, _)| method)
}
