//! Parses and writes `[[pool]]`, and hands a pool's servers to the services that use it.

use super::{
    inherit::inherit,
    limits::MAX_SERVERS,
    named_check::{self, NamedChecks},
    names::DefinedNames,
    server::{self, DraftServer, Parent},
    written,
};
use crate::{
    document::{Located, TableReader, parsed, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::{
    ForwardMethod, LabelName, LabelValue, Labels, MAX_LABELS, NamedPool, PoolName, ServerOrigin,
    shared::Shared,
};
use std::{cell::Cell, collections::BTreeMap, fmt};

pub(super) const HEADER: &str = "[[pool]]";
pub(super) const SERVER_HEADER: &str = "[[pool.server]]";

/// The pools of all files.
pub(super) struct Pools {
    named: DefinedNames<DraftPool>,
    /// The number of servers handed out so far. A short file can ask for billions.
    handed_out: Cell<usize>,
}

/// A partly validated pool.
pub(super) struct DraftPool {
    pub(super) name: PoolName,
    pub(super) select: Option<Labels>,
    /// The listed servers, then the template for selected ones if there is a selector.
    servers: Vec<DraftServer>,
    /// The memory that a copy of the servers takes.
    bytes: usize,
    /// The number of members that it selects, as far as the budget counts them.
    pub(super) selected: usize,
}

impl Pools {
    /// Also returns the pools as they are written.
    pub(super) fn read<'t>(
        roots: &mut [TableReader<'t>],
        checks: &NamedChecks<'t>,
        problems: &mut ProblemCollector<'_>,
    ) -> (Self, BTreeMap<PoolName, Shared<NamedPool>>) {
        let mut named = DefinedNames::new("pool");
        let mut written = BTreeMap::new();
        for root in roots {
            for table in root.tables("pool", HEADER, problems) {
                let at = table.at;
                let Some((pool, as_written)) = read_pool(table, checks, problems) else { continue };
                let name = pool.name.clone();
                named.define(name.as_str(), at, pool, problems);
                written.insert(name, as_written.into());
            }
        }
        (Self { named, handed_out: Cell::new(0) }, written)
    }

    /// Reads a service's key `pool`. Returns the pool, and copies of its servers that default to
    /// the service's method `forward`.
    pub(super) fn take(
        &self,
        service: &mut TableReader<'_>,
        forward: Option<ForwardMethod>,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<(&DraftPool, Vec<DraftServer>)> {
        let Located { value: name, at } = service.optional("pool", parsed::<PoolName>, problems)?;
        let remedy = || format!("add a [[pool]] with name = \"{name}\"");
        let pool = self.named.find(name.as_str(), at, remedy, problems)?;
        if service.is_partial() {
            return None;
        }
        let before = self.handed_out.get();
        self.handed_out.set(before + pool.servers.len() + pool.selected);
        let limit = problems.limit(MAX_SERVERS);
        if self.handed_out.get() > limit {
            if before <= limit {
                let what = format!(
                    "this service brings the total above {limit} servers: a pool counts once for \
                     each service that uses it"
                );
                problems.add_excess(service.at, what);
            }
            return None;
        }
        problems.spend(at, pool.bytes);
        let copy = |server: &DraftServer| DraftServer {
            forward: if server.inherits_forward { forward } else { server.forward },
            ..server.clone()
        };
        (!problems.has_stopped()).then(|| (pool, pool.servers.iter().map(copy).collect()))
    }
}

fn read_pool<'t>(
    mut table: TableReader<'t>,
    named: &NamedChecks<'t>,
    problems: &mut ProblemCollector<'_>,
) -> Option<(DraftPool, NamedPool)> {
    let spent_before = problems.spent_bytes();
    let name = table.required("name", parsed::<PoolName>, problems);
    let select = table.table("select", "`select`", problems).map(|table| labels(table, problems));
    let listed = table.tables("server", SERVER_HEADER, problems);
    for key in ["address", "node"] {
        table.refuse(key, "it belongs in [[pool.server]]", problems);
    }
    let spent_before_template = problems.spent_bytes();
    let checks = named_check::tables(&mut table, "[pool.check]", named, problems);
    let base = Parent { forward: Some(ForwardMethod::Dr), check: None, named, is_pool: true };
    let parent = Parent { check: checks.first().filter(|_| checks.len() == 1), ..base };
    let mut common = table.clone();
    common.hide("name");

    let mut template = server::read(table.partial(), base, problems);
    let template_bytes = problems.spent_bytes() - spent_before_template;
    let mut as_written =
        NamedPool { keys: template.written.take().unwrap_or_default(), servers: BTreeMap::new() };
    let mut servers = Vec::new();
    let mut names = DefinedNames::new("server of this pool");
    for table in listed {
        let mut server = server::read(inherit(table, &common), parent, problems);
        if let Some((name, keys)) = server.name.as_ref().zip(server.written.take()) {
            names.define(name.value.as_str(), name.at, (), problems);
            as_written.servers.insert(name.value.clone(), keys);
        }
        servers.push(DraftServer { origin: ServerOrigin::Pool, ..server });
    }
    if select.is_some() {
        let origin = ServerOrigin::Selected;
        servers.push(DraftServer { name: None, agentless: false, origin, ..template });
    }
    let selected = select.as_ref().map_or(0, problems.budget.selected);
    let bytes = problems.spent_bytes() - spent_before + selected * template_bytes;
    Some((DraftPool { name: name?.value, select, servers, bytes, selected }, as_written))
}

fn labels(table: TableReader<'_>, problems: &mut ProblemCollector<'_>) -> Labels {
    if !(1..=MAX_LABELS).contains(&table.own().count()) {
        let what = format!("`select` needs 1 to {MAX_LABELS} labels, as in {{ role = \"web\" }}");
        problems.add(table.at, what);
    }
    let value = text(value::lower_case_name::<LabelValue>);
    table.each(value::lower_case_name::<LabelName>, value, problems)
}

pub(super) fn write(out: &mut String, pool: &NamedPool) -> fmt::Result {
    written::write(out, HEADER, &pool.keys)?;
    pool.servers.values().try_for_each(|keys| written::write_server(out, SERVER_HEADER, keys))
}
