//! Parses and writes the cluster file.
//!
//! The TOML tree is walked by hand rather than deserialised, because serde stops at the first error
//! and loses positions.

mod check;
mod connection_sync;
mod forward;
mod hints;
mod ipvs;
mod limits;
mod listener;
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

use super::{
    document::{Parser, Part, Table, other_format},
    problem::{ProblemCollector, Problems},
};
use crate::{GroupMode, IpvsSettings, Rebalance, Service, VipGroup, VipName, state::RuleSet};
use hints::MISPLACED_TABLE_HINTS;
pub use limits::{
    MAX_CHECKED, MAX_DESTINATIONS, MAX_FILE_BYTES, MAX_IPVS_SERVICES, MAX_SERVERS, MAX_SERVICES,
    MAX_VIPS,
};
use lvs_base::text::Format;
use outline::Outline;
pub use source_map::SourceMap;
use std::{collections::BTreeMap, fmt, time::Duration};

/// A partly validated cluster file. Each value has its position, and invalid ones are absent.
#[derive(Default)]
struct Draft {
    vips: Vec<vip::DraftVip>,
    services: Vec<service::DraftService>,
    ipvs: IpvsSettings,
    rebalance: Rebalance,
    remove_servers_after: Option<Duration>,
}

impl Draft {
    /// Parses and reads one part of the file at a time. Syntax errors stay in `parser`.
    fn read(
        outline: &Outline,
        parser: &mut Parser<'_>,
        problems: &mut ProblemCollector<'_>,
    ) -> Self {
        let mut draft = Self::default();
        parser.parse(&outline.rest, |document, parser| {
            let mut root = Table::root(document, &outline.rest, "a cluster file");
            root.refuse_both_forms("vip", outline.vips.first(), problems);
            root.refuse_both_forms(
                "service",
                outline.services.first().map(|parts| &parts.own),
                problems,
            );
            draft.read_entries(&mut root, &[], parser, problems);
            draft.read_settings(&mut root, problems);
            root.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
        });
        let vips = outline.vips.iter().map(|part| (part, [].as_slice()));
        for (part, servers) in
            vips.chain(outline.services.iter().map(|parts| (&parts.own, parts.servers.as_slice())))
        {
            if problems.has_stopped() {
                break;
            }
            parser.parse(part, |document, parser| {
                draft.read_entries(
                    &mut Table::root(document, part, "a cluster file"),
                    servers,
                    parser,
                    problems,
                );
            });
        }
        draft.unify_case();
        draft.hash_anycast_services();
        draft
    }

    /// Reads the VIP groups and services of one part. `servers` continue its only service.
    fn read_entries(
        &mut self,
        root: &mut Table<'_>,
        servers: &[Part],
        parser: &mut Parser<'_>,
        problems: &mut ProblemCollector<'_>,
    ) {
        let vips = root.tables("vip", "[[vip]]", problems);
        self.vips.extend(vips.into_iter().map(|table| vip::read(table, problems)));
        let services = root.tables("service", "[[service]]", problems);
        self.services.extend(
            services.into_iter().map(|table| service::read(table, servers, parser, problems)),
        );
    }

    fn read_settings(&mut self, root: &mut Table<'_>, problems: &mut ProblemCollector<'_>) {
        self.ipvs = root
            .table("ipvs", "[ipvs]", problems)
            .map(|table| ipvs::read(table, problems))
            .unwrap_or_default();
        let placement = root.table("placement", "[placement]", problems);
        self.rebalance =
            placement.map(|table| preference::read_rebalance(table, problems)).unwrap_or_default();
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
        let services: Option<Vec<Service>> =
            self.services.into_iter().map(service::DraftService::into_service).collect();
        Some(RuleSet {
            vips: vips?.into_iter().map(|vip| (vip.name.clone(), vip)).collect(),
            services: services?
                .into_iter()
                .map(|service| (service.name.clone(), service.into()))
                .collect(),
            ipvs: self.ipvs,
            rebalance: self.rebalance,
            remove_servers_after: self.remove_servers_after,
        })
    }
}

/// Renders a cluster file that parses back to the same rule set. Groups and services are sorted by
/// name, and rarely changed defaults are omitted.
pub fn to_toml(rules: &RuleSet) -> String {
    let part = |write: &dyn Fn(&mut String) -> fmt::Result| {
        let mut text = String::new();
        write(&mut text).expect("writing to a string cannot fail");
        text
    };
    let vips = rules.vips.values().map(|vip| part(&|out| vip::write(out, vip)));
    let services = rules.services.values().map(|service| part(&|out| service::write(out, service)));
    let ipvs = part(&|out| ipvs::write(out, &rules.ipvs));
    let placement = part(&|out| preference::write_rebalance(out, rules.rebalance));
    let nodes = part(&|out| nodes::write(out, rules.remove_servers_after));
    vips.chain(services)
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
    let mut problems = ProblemCollector::new(file, text);
    let Some(outline) = Outline::split(text, &mut problems) else { return problems.finish(None) };
    let mut parser = Parser::new(text);
    let draft = Draft::read(&outline, &mut parser, &mut problems);
    drop(outline);
    parser.errors.check(file, Format::ClusterFile)?;
    let is_unrelated = problems.count() > 0 && draft.vips.is_empty() && draft.services.is_empty();
    if is_unrelated && let Some((at, message)) = other_format(file, text, Format::ClusterFile) {
        return Err(Problems::one(file, text, at, message));
    }
    if problems.has_stopped() {
        return problems.finish(None);
    }
    validate::check(&draft, &mut problems);
    problems.finish(draft.into_rules())
}

/// Parses a cluster file for `apply`. A file without VIP groups would delete everything, so it is
/// an error unless `prune` is set.
///
/// # Errors
/// Those of [`parse`], and the above.
pub fn parse_to_apply(file: &str, text: &str, prune: bool) -> Result<RuleSet, Problems> {
    let rules = parse(file, text)?;
    if prune || !rules.vips.is_empty() {
        return Ok(rules);
    }
    Err(Problems::one(file, text, 0, IS_EMPTY))
}

const IS_EMPTY: &str = "the file has no [[vip]], so applying it would delete the whole cluster \
     configuration: add one (`lvs-agent export` prints the current ones), or pass --prune to \
     delete everything";

#[cfg(test)]
mod tests;
