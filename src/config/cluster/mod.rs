//! The cluster file: VIP groups, services, servers and checks, as a [`RuleSet`].

mod check;
mod connection_sync;
mod cross;
mod forward;
mod ipvs;
mod listener;
mod nodes;
mod part_places;
mod persistence;
mod places;
mod pool;
mod preference;
mod server;
mod service;
mod vip;
mod vip_routing;
mod vrrp;
mod vrrp_hmac;

use super::{
    document::{self, Table},
    problem::{ProblemCollector, Problems},
};
use crate::{
    model::{IpvsSettings, Rebalance, Service, VipGroup},
    rules::RuleSet,
};
pub use part_places::PartPlaces;
use places::HOMES;
use std::{fmt, path::Path, time::Duration};

/// Longest cluster file.
pub const MAX_FILE_BYTES: usize = 64 << 20;
/// Most VIP groups of a cluster: each has a lease of its own, renewed several times a second.
pub const MAX_VIPS: usize = 1024;
/// Most services of a cluster.
pub const MAX_SERVICES: usize = 65536;
/// Most IPVS services: one for each port of a service on each of its addresses.
pub const MAX_IPVS_SERVICES: usize = 65536;
/// Most servers of all services together.
pub const MAX_SERVERS: usize = 262_144;
/// Most of them that have a check: every observer gossips what it finds of each.
pub const MAX_CHECKED: usize = 16384;
/// Most destinations in IPVS: each server of a service for each of its ports on each of its addresses.
pub const MAX_DESTINATIONS: usize = 1 << 20;

/// A cluster file as far as it could be read: each value with its place, absent where it is wrong.
struct Draft {
    vips: Vec<vip::DraftVip>,
    services: Vec<service::DraftService>,
    ipvs: IpvsSettings,
    rebalance: Rebalance,
    remove_servers_after: Option<Duration>,
}

impl Draft {
    fn read(mut root: Table<'_>, findings: &mut ProblemCollector<'_>) -> Self {
        let vips = root.tables("vip", "[[vip]]", findings).into_iter().map(|table| vip::read(table, findings)).collect();
        let services = root.tables("service", "[[service]]", findings);
        let services = services.into_iter().map(|table| service::read(table, findings)).collect();
        let ipvs = root.table("ipvs", "[ipvs]", findings).map(|table| ipvs::read(table, findings)).unwrap_or_default();
        let placement = root.table("placement", "[placement]", findings);
        let rebalance = placement.map(|table| preference::read_rebalance(table, findings)).unwrap_or_default();
        let remove_servers_after = root.table("nodes", "[nodes]", findings).and_then(|table| nodes::read(table, findings));
        root.finish_knowing(&HOMES, findings);
        Self { vips, services, ipvs, rebalance, remove_servers_after }
    }

    /// The rule set, if nothing is missing.
    fn into_rules(self) -> Option<RuleSet> {
        let vips: Option<Vec<VipGroup>> = self.vips.into_iter().map(vip::DraftVip::into_group).collect();
        let services: Option<Vec<Service>> = self.services.into_iter().map(service::DraftService::into_service).collect();
        Some(RuleSet {
            vips: vips?.into_iter().map(|vip| (vip.name.clone(), vip)).collect(),
            services: services?.into_iter().map(|service| (service.name.clone(), service.into())).collect(),
            ipvs: self.ipvs,
            rebalance: self.rebalance,
            remove_servers_after: self.remove_servers_after,
        })
    }
}

/// Writes a rule set as a cluster file that reads back as the same rule set, groups and services by name. Defaults that people rarely change are left
/// out.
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
    vips.chain(services).chain([ipvs, placement, nodes]).filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Reads a cluster file's text. `file` is its name in messages.
///
/// # Errors
/// Everything that is wrong with it, in the file's order.
pub fn parse(file: &str, text: &str) -> Result<RuleSet, Problems> {
    let mut findings = ProblemCollector::new(file, text);
    let rules = if text.len() > MAX_FILE_BYTES {
        findings.add(0, format!("the file has {} bytes: {MAX_FILE_BYTES} at most", text.len()));
        None
    } else if let Some(document) = document::parse(text, &mut findings) {
        let draft = Draft::read(Table::root(&document, "a cluster file"), &mut findings);
        cross::check(&draft, &mut findings);
        draft.into_rules()
    } else {
        if let Some(at) = json_begins(file, text) {
            // The TOML errors of a JSON text help nobody.
            findings = ProblemCollector::new(file, text);
            findings.add(at, IS_JSON);
        }
        None
    };
    match (findings.into_problems(), rules) {
        (Some(problems), _) => Err(problems),
        (None, rules) => Ok(rules.expect("a part is only missing when a finding says so")),
    }
}

/// Reads a cluster file that is to become the cluster's rules. One without any VIP group would delete all, whatever settings it has: that is an error unless
/// `prune` says that it is meant.
///
/// # Errors
/// As [`parse`].
pub fn parse_to_apply(file: &str, text: &str, prune: bool) -> Result<RuleSet, Problems> {
    let rules = parse(file, text)?;
    if prune || !rules.vips.is_empty() {
        return Ok(rules);
    }
    let mut findings = ProblemCollector::new(file, text);
    findings.add(0, IS_EMPTY);
    Err(findings.into_problems().expect("a finding was added"))
}

const IS_EMPTY: &str = "the file has no [[vip]], and applying it would delete all rules of the cluster: add one (`lvs-agent export` shows those that the cluster has), or say --prune if all shall go";

const IS_JSON: &str = "this is JSON, and a cluster file is TOML: `lvs-agent export` writes one";

/// Where a JSON document begins, in a text that is no TOML; `None` where the text is no JSON either.
fn json_begins(file: &str, text: &str) -> Option<usize> {
    let blank = |c: char| c.is_whitespace() || c == '\u{feff}';
    let json = text.trim_start_matches(blank);
    let is_json = match json.strip_prefix('[') {
        Some(inner) => inner.trim_start().starts_with(['{', '"']),
        None => json.starts_with('{'),
    };
    let is_called_json = Path::new(file).extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json"));
    (is_json || is_called_json).then(|| text.len() - json.len())
}

#[cfg(test)]
mod tests;
