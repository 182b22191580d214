//! Parses and writes the cluster file.
//!
//! The TOML tree is walked by hand rather than deserialised, because serde stops at the first error
//! and loses positions.

pub(super) mod check;
mod connection_sync;
mod definitions;
mod edit;
mod failure_policy;
mod forward;
mod hints;
mod inherit;
mod ipvs;
mod limits;
mod listener;
mod named_check;
mod named_pool;
mod names;
mod nodes;
mod outline;
mod persistence;
mod pool;
mod preference;
mod server;
mod service;
mod source_map;
mod validate;
mod vip;
mod vip_address;
mod vip_routing;
mod vrrp;
mod vrrp_hmac;
mod written;

use super::{
    budget::Budget,
    document::{Part, PartParser, TableReader, clip, other_format},
    files::{Files, Input},
    problem::{ProblemCollector, Problems},
};
pub use edit::{EditAction, EditError, Item, ItemKind, SingleEdit};
pub use failure_policy::use_default_failure_policies;
use hints::MISPLACED_TABLE_HINTS;
pub use limits::{
    MAX_CHECKED, MAX_DESTINATIONS, MAX_FILE_BYTES, MAX_IPVS_SERVICES, MAX_SERVERS, MAX_SERVICES,
    MAX_VIPS,
};
use lvs_base::text::Format;
use lvs_model::{
    Definitions, GroupMode, IpvsSettings, Rebalance, Service, VipGroup, VipName, state::RuleSet,
};
use outline::Outline;
pub use source_map::SourceMap;
use std::{collections::BTreeMap, fmt, time::Duration};
use toml::de::DeTable;

/// A partly validated cluster file. Each value has its position, and invalid ones are absent.
#[derive(Default)]
struct Draft {
    vips: Vec<vip::DraftVip>,
    services: Vec<service::DraftService>,
    ipvs: IpvsSettings,
    rebalance: Rebalance,
    remove_servers_after: Option<Duration>,
    definitions: Definitions,
}

impl Draft {
    /// Reads the definitions and settings of all files, then their VIP groups and services. Syntax
    /// errors stay in `parser`.
    fn read(
        outlines: &[Outline],
        parser: &mut PartParser<'_>,
        problems: &mut ProblemCollector<'_>,
    ) -> Self {
        let mut draft = Self::default();
        let rests: Vec<&Part> = outlines.iter().map(|outline| &outline.rest).collect();
        parser.parse_together(&rests, |documents, parser| {
            let no_keys = DeTable::new();
            let no_part = Part::default();
            let root =
                |document, part| TableReader::root(document, part, super::schema::CLUSTER_FILE);
            let documents = documents.iter().map(|document| document.as_ref().unwrap_or(&no_keys));
            let mut roots: Vec<TableReader<'_>> =
                documents.zip(&rests).map(|(document, part)| root(document, *part)).collect();
            refuse_repeated_tables(&roots, problems);
            let mut settings = roots.iter().fold(root(&no_keys, &no_part), TableReader::inheriting);
            draft.read_settings(&mut settings, problems);
            let (context, written) = definitions::read(&mut roots, &mut settings, parser, problems);
            draft.definitions = written;
            for (mut root, outline) in roots.into_iter().zip(outlines) {
                root.refuse_both_forms("vip", outline.vips.first(), problems);
                root.refuse_both_forms(
                    "service",
                    outline.services.first().map(|parts| &parts.own),
                    problems,
                );
                draft.read_entries(&mut root, &[], &context, parser, problems);
                root.accept_keys_of(&settings);
                root.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
                draft.read_parts(outline, &context, parser, problems);
            }
        });
        draft.unify_case();
        draft.hash_anycast_services();
        draft
    }

    /// Parses and reads the VIP groups and services of one file, one at a time.
    fn read_parts(
        &mut self,
        outline: &Outline,
        context: &service::Context<'_>,
        parser: &mut PartParser<'_>,
        problems: &mut ProblemCollector<'_>,
    ) {
        let vips = outline.vips.iter().map(|part| (part, [].as_slice()));
        for (part, servers) in
            vips.chain(outline.services.iter().map(|parts| (&parts.own, parts.servers.as_slice())))
        {
            if problems.has_stopped() {
                break;
            }
            parser.parse(part, |document, parser| {
                self.read_entries(
                    &mut TableReader::root(document, part, super::schema::CLUSTER_FILE),
                    servers,
                    context,
                    parser,
                    problems,
                );
            });
        }
    }

    /// Reads the VIP groups and services of one part. `servers` continue its only service.
    fn read_entries(
        &mut self,
        root: &mut TableReader<'_>,
        servers: &[Part],
        context: &service::Context<'_>,
        parser: &mut PartParser<'_>,
        problems: &mut ProblemCollector<'_>,
    ) {
        let vips = root.tables("vip", "[[vip]]", problems);
        self.vips.extend(vips.into_iter().map(|table| vip::read(table, problems)));
        let services = root.tables("service", "[[service]]", problems);
        self.services.extend(
            services
                .into_iter()
                .map(|table| service::read(table, servers, context, parser, problems)),
        );
    }

    fn read_settings(&mut self, root: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) {
        self.ipvs = root
            .table("ipvs", "[ipvs]", problems)
            .map_or_default(|table| ipvs::read(table, problems));
        let placement = root.table("placement", "[placement]", problems);
        self.rebalance =
            placement.map_or_default(|table| preference::read_rebalance(table, problems));
        self.remove_servers_after =
            root.table("nodes", "[nodes]", problems).and_then(|table| nodes::read(table, problems));
    }

    /// Normalises the case of VIP group references to the group's own name, and of each `sync` to
    /// its first use.
    fn unify_case(&mut self) {
        let names = self.vips.iter().filter_map(|vip| Some(&vip.name.as_ref()?.value));
        let names: BTreeMap<_, _> =
            names.map(|name| (name.as_str().to_ascii_lowercase(), name)).collect();
        for vip in self.services.iter_mut().filter_map(|service| service.vip.as_mut()) {
            if let Some(name) = names.get(&vip.value.as_str().to_ascii_lowercase()) {
                vip.value = (*name).clone();
            }
        }
        let mut syncs = BTreeMap::new();
        for sync in
            self.vips.iter_mut().filter_map(|vip| vip.vrrp.as_mut()?.value.as_mut()?.sync.as_mut())
        {
            *sync = syncs
                .entry(sync.as_str().to_ascii_lowercase())
                .or_insert_with(|| sync.clone())
                .clone();
        }
    }

    /// The groups that are announced by BGP.
    fn bgp_modes(&self) -> BTreeMap<VipName, GroupMode> {
        let groups = self.vips.iter().filter(|vip| vip.mode.uses_bgp());
        groups.filter_map(|vip| Some((vip.name.as_ref()?.value.clone(), vip.mode))).collect()
    }

    fn hash_anycast_services(&mut self) {
        let modes = self.bgp_modes();
        for service in &mut self.services {
            let mode = service.vip.as_ref().and_then(|vip| modes.get(&vip.value));
            if mode == Some(&GroupMode::Anycast) {
                service.default_to_hashing();
            }
        }
    }

    /// Returns `None` if any value is missing.
    fn into_rules(self) -> Option<RuleSet> {
        let vips: Option<Vec<VipGroup>> =
            self.vips.into_iter().map(vip::DraftVip::into_group).collect();
        let services: Option<Vec<Service>> = self
            .services
            .into_iter()
            .filter(|service| !service.is_current)
            .map(|service| service.into_service(&self.definitions.defaults))
            .collect();
        Some(RuleSet {
            vips: vips?.into_iter().map(|vip| (vip.name.clone(), vip)).collect(),
            services: services?
                .into_iter()
                .map(|service| (service.name.clone(), service.into()))
                .collect(),
            ipvs: self.ipvs,
            rebalance: self.rebalance,
            remove_servers_after: self.remove_servers_after,
            definitions: self.definitions,
        })
    }
}

/// A table of settings, such as `[ipvs]`, must be in one file. Otherwise their order would matter.
fn refuse_repeated_tables(roots: &[TableReader<'_>], problems: &mut ProblemCollector<'_>) {
    let mut seen = BTreeMap::new();
    for (key, value) in roots.iter().flat_map(TableReader::own) {
        let first = *seen.entry(key.value).or_insert(key.at);
        if first != key.at && value.is_table() && key.value != "check" {
            let table = clip(key.value);
            let place = problems.place_of(first);
            problems.add(key.at, format!("[{table}] is already at {place}: keep it in one file"));
        }
    }
}

/// Renders a cluster file that parses back to the same rule set. Groups and services are sorted by
/// name, and rarely changed defaults are omitted.
pub fn to_toml(rules: &RuleSet) -> String {
    let defaults = &rules.definitions.defaults;
    let part = |write: &dyn Fn(&mut String) -> fmt::Result| {
        let mut text = String::new();
        write(&mut text).expect("writing to a string cannot fail");
        text
    };
    let vips = rules.vips.values().map(|vip| part(&|out| vip::write(out, vip)));
    let services =
        rules.services.values().map(|service| part(&|out| service::write(out, service, defaults)));
    let ipvs = part(&|out| ipvs::write(out, &rules.ipvs));
    let placement = part(&|out| preference::write_rebalance(out, rules.rebalance));
    let nodes = part(&|out| nodes::write(out, rules.remove_servers_after));
    let definitions = part(&|out| definitions::write(out, &rules.definitions));
    vips.chain([definitions])
        .chain(services)
        .chain([ipvs, placement, nodes])
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("\n")
}

/// Parses a cluster file. `file` names it in messages.
///
/// # Errors
/// All problems, in file order.
pub fn parse(file: &str, text: &str) -> Result<RuleSet, Problems> {
    parse_with(Input::one(file, text), Budget::FULL, |_| ())
}

/// `extend` may add to what was read, before all of it is validated.
fn parse_with(
    input: Input<'_>,
    budget: Budget<'_>,
    extend: impl FnOnce(&mut Draft),
) -> Result<RuleSet, Problems> {
    let mut problems = ProblemCollector::for_input(input);
    problems.budget = budget;
    let Some(outlines) = Outline::split(input, &mut problems) else { return problems.finish(None) };
    let mut parser = PartParser::new(input.text);
    let mut draft = Draft::read(&outlines, &mut parser, &mut problems);
    drop(outlines);
    parser.errors.check_all(input, Format::ClusterFile)?;
    let is_unrelated = problems.count() > 0 && draft.vips.is_empty() && draft.services.is_empty();
    if is_unrelated
        && input.starts.is_empty()
        && let Some((at, message)) = other_format(input.name, input.text, Format::ClusterFile)
    {
        return Err(Problems::one_in(input, at, message));
    }
    if problems.has_stopped() {
        return problems.finish(None);
    }
    extend(&mut draft);
    validate::check(&draft, &mut problems);
    problems.finish(draft.into_rules())
}

/// Like [`parse_files`], for one file.
///
/// # Errors
/// Those of [`parse_files`].
#[cfg(any(test, feature = "testing"))]
pub fn parse_to_apply(file: &str, text: &str, prune: bool) -> Result<RuleSet, Problems> {
    parse_input_to_apply(Input::one(file, text), prune, Budget::FULL)
}

/// Parses the files that together form one configuration, for `apply`. One without VIP groups would
/// delete everything, so it is an error unless `prune` is set.
///
/// # Errors
/// All problems, each with its file.
pub fn parse_files(files: &Files, prune: bool) -> Result<RuleSet, Problems> {
    parse_files_within(files, prune, Budget::FULL)
}

/// Like [`parse_files`], with lower limits.
///
/// # Errors
/// Also if the files exceed the budget.
pub fn parse_files_within(
    files: &Files,
    prune: bool,
    budget: Budget<'_>,
) -> Result<RuleSet, Problems> {
    parse_input_to_apply(files.input(), prune, budget)
}

fn parse_input_to_apply(
    input: Input<'_>,
    prune: bool,
    budget: Budget<'_>,
) -> Result<RuleSet, Problems> {
    let rules = parse_with(input, budget, |_| ())?;
    if prune || !rules.vips.is_empty() {
        return Ok(rules);
    }
    Err(Problems::one_in(input, 0, IS_EMPTY))
}

const IS_EMPTY: &str = "the file has no [[vip]], so applying it would delete the whole cluster \
     configuration: add one (`lvs-agent export` prints the current ones), or delete everything \
     with `lvs-agent apply --prune`";

#[cfg(test)]
mod tests;
