//! Parses and writes the parts of a cluster file that services share: `[defaults]`, named checks
//! and pools.

use super::{
    named_check,
    named_pool::{self, Pools},
    service::{self, Context},
    written,
};
use crate::{
    document::{PartParser, TableReader},
    problem::ProblemCollector,
};
use lvs_model::Definitions;
use std::fmt;

/// `roots` are the top-level tables of all files, and `settings` is their union.
pub(super) fn read<'t>(
    roots: &mut [TableReader<'t>],
    settings: &mut TableReader<'t>,
    parser: &mut PartParser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> (Context<'t>, Definitions) {
    let (checks, written_checks) = named_check::read(roots, problems);
    let (pools, written_pools) = Pools::read(roots, &checks, problems);
    let mut context = Context { defaults: None, checks, pools };
    let mut definitions =
        Definitions { checks: written_checks, pools: written_pools, ..Definitions::default() };
    if let Some(mut table) = settings.table("defaults", "[defaults]", problems) {
        table.refuse("name", "each service needs its own", problems);
        table.refuse("server", "put shared servers in a [[pool]], and set `pool`", problems);
        // Reports unknown keys, and faults in keys that every service overrides.
        let alone = service::read(table.clone().partial(), &[], &context, parser, problems);
        definitions.defaults = alone.written.keys;
        context.defaults = (!definitions.defaults.is_empty()).then_some(table);
    }
    (context, definitions)
}

/// Writes the tables with an empty line between them.
pub(super) fn write(out: &mut String, definitions: &Definitions) -> fmt::Result {
    let separate = |out: &mut String| out.extend((!out.is_empty()).then_some('\n'));
    if !definitions.defaults.is_empty() {
        written::write(out, "[defaults]", &definitions.defaults)?;
    }
    for (name, keys) in &definitions.checks {
        separate(out);
        named_check::write(out, name, keys)?;
    }
    for pool in definitions.pools.values() {
        separate(out);
        named_pool::write(out, pool)?;
    }
    Ok(())
}
