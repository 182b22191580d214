//! The fields and variants that each compatibility level added, and serde adapters that honour
//! them.
//!
//! bincode writes fields by position, so an older build cannot skip a field that it does not know.
//! The adapters look up each field and variant in `ADDITIONS`:
//!
//! | | below its level | from its level on |
//! |---|---|---|
//! | field with its default | no bytes | `false` |
//! | field with another value | refused | `true`, then the value |
//! | variant | refused | as any other |
//!
//! A value encoded at some level therefore has exactly the bytes that the release of that level
//! writes. CONTRIBUTING.md describes how to add a key.

#[cfg(any(test, feature = "testing"))]
mod layout;
mod read;
mod write;

#[cfg(feature = "testing")]
pub use layout::{layout_seen, level_of};

use crate::Level;
use std::{array, cell::Cell, sync::LazyLock};

pub(super) use read::Reader;
pub(super) use write::Writer;

/// Every field and variant that level 1 lacks. Released lines never change.
///
/// A field needs `#[serde(default, skip_serializing_if = "is_default")]`; a variant goes at the end
/// of its enum. A field of a struct variant belongs to the type `"Enum::Variant"`. The inside of a
/// new type needs no lines.
const ADDITIONS: &[Addition] = &[
    added(2, &["ClusterState"], "level", "a level above 1"),
    added(2, &["Command"], "RaiseLevel", "a level above 1"),
    added(2, &["Command"], "ServerExpired", "[nodes] remove_servers_after"),
    added(2, &["RuleSet", "RulesEdit"], "remove_servers_after", "[nodes] remove_servers_after"),
    added(3, &["ClusterState"], "removed_servers", "overrides of removed servers"),
    added(3, &["VipGroup"], "mode", "[[vip]] mode"),
    added(3, &["ClusterState"], "revisions", "the revision history"),
    added(3, &["Command"], "Revise", "the revision history"),
    added(3, &["Command"], "Confirm", "the revision history"),
    added(3, &["ClusterState"], "draining", "[[service]] drain_removed"),
    added(3, &["Command"], "DrainsEnded", "[[service]] drain_removed"),
    added(3, &["Service"], "drain_removed", "[[service]] drain_removed"),
    added(3, &["Service"], "no_vip_probe", "[[service]] vip_probe"),
    added(3, &["RuleSet", "RulesEdit"], "definitions", "[defaults], [check.NAME] or [[pool]]"),
    added(
        3,
        &["Service"],
        "written",
        "a pool, a named check, defaults, or `forward` without servers",
    ),
    added(3, &["RealServer"], "origin", "[[pool]]"),
    added(3, &["ClusterState", "Token"], "labels", "a node label"),
    added(3, &["ClusterState"], "reselections", "[[pool]] select"),
    added(3, &["Command"], "NodeLabels", "a node label"),
    added(3, &["Command"], "MaintenanceOfSeveral", "an override of several servers"),
    added(3, &["Check"], "outlasts_interval", "[service.check] timeout or retry above interval"),
    added(3, &["ProbeSource"], "proxy_protocol", "[service.check] proxy_protocol"),
    added(3, &["TlsCheck"], "any_name", "[service.check] verify_name"),
    added(3, &["HttpRequest"], "follow_redirects", "[service.check] follow_redirects"),
    added(3, &["HttpRequest"], "header_files", "[service.check] headers from files"),
    added(3, &["HttpRequest"], "send_file", "[service.check] send from a file"),
    added(3, &["Step"], "SendFile", "[service.check] send from a file"),
    added(3, &["CheckKind::Script"], "arg_files", "[service.check] args from files"),
    added(3, &["VipGroup"], "address_options", "[[vip]] addresses with a prefix length or label"),
    added(3, &["VrrpInstance"], "dont_track_primary", "[vip.vrrp] track_primary"),
    added(3, &["VrrpInstance"], "virtual_mac_name", "[vip.vrrp] virtual_mac_name"),
    added(3, &["VrrpInstance"], "advertises_nothing", "[vip.vrrp] without an address"),
    added(4, &["Revisions"], "recovery", "new revision numbers after a recovery"),
    added(4, &["ChangeSource"], "Recovery", "new revision numbers after a recovery"),
    added(4, &["Authorities"], "exposed", "the CAs that a former director knows"),
    added(4, &["ClusterState"], "admitted_zones", "a zone that awaits confirmation"),
    added(4, &["ChangeSource"], "Labels", "labels in the history"),
    added(4, &["Revision"], "labels", "labels in the history"),
    added(4, &["ClusterState"], "vacated", "overrides of a departed node"),
    added(4, &["ClusterState"], "evicted", "a server that a rollback took out"),
    added(4, &["VrrpInstance"], "without_preemption", "[vip.vrrp] preempt by director"),
    added(4, &["VrrpInstance"], "preempt_delays", "[vip.vrrp] preempt_delay by director"),
    added(4, &["VrrpInstance"], "holds_link_local", "[[vip]] with a link-local address"),
    added(4, &["VipRoute"], "no_source", "[[vip.route]] source = false"),
    added(4, &["VipRoute"], "no_interface", "[[vip.route]] interface = false"),
    added(5, &["WhenDown"], "drain_failed", "[[service]] drain_failed"),
    added(5, &["WhenDown"], "fail_open", "[[service]] fail_open"),
    added(5, &["Check"], "selects_role", "[service.check] selects_role"),
    added(5, &["VerdictReason"], "failure", "the kind of a server's failure"),
    added(5, &["Command"], "SetTiming", "a change of the timing profile"),
    added(5, &["Command"], "Guarded", "the author of a drain, or --strict"),
    added(5, &["Maintenance", "NodeMaintenance"], "claims", "the author of a drain"),
    added(6, &["Security"], "former_directors", "the addresses of former directors"),
    added(6, &["ProcessCheck"], "NameWithUser", "[service.check] user of a process"),
    added(6, &["RealServer"], "backup", "[[service.server]] backup"),
    added(7, &["VipGroup"], "failover_wait", "[[vip]] failover_wait"),
    added(7, &["VerdictReason"], "never_up", "a server that has never been up"),
    added(7, &["ClusterState"], "files", "the record of a director's cluster file"),
    added(7, &["Command"], "FileRecorded", "the record of a director's cluster file"),
    added(7, &["DrainingServer"], "moves_clients", "the default drain of removed servers"),
    added(7, &["Command"], "DrainsCut", "the early end of a removed server's drain"),
    added(7, &["IpvsSettings"], "no_sync", "[ipvs] sync = false"),
    added(7, &["ConnectionSync"], "names_defaults", "[ipvs.sync] with only default values"),
];

/// A field or variant that older builds do not know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Addition {
    /// The first level that has it.
    pub level: Level,
    /// Serde names of the types that contain it.
    types: &'static [&'static str],
    /// Its serde name.
    name: &'static str,
    /// Its user-facing name, usually a key of the cluster file.
    pub key: &'static str,
}

const fn added(
    level: u16,
    types: &'static [&'static str],
    name: &'static str,
    key: &'static str,
) -> Addition {
    Addition { level: Level(level), types, name, key }
}

/// Additions in small groups of similar names. Every field of every value is looked up, and a search
/// of the whole list would take most of the time that encoding needs.
struct AdditionIndex([Vec<Addition>; Self::GROUPS]);

static INDEX: LazyLock<AdditionIndex> = LazyLock::new(|| AdditionIndex::new(ADDITIONS));

impl AdditionIndex {
    const GROUPS: usize = 256;

    fn new(additions: &[Addition]) -> Self {
        let mut groups: [Vec<Addition>; Self::GROUPS] = array::from_fn(|_| Vec::new());
        additions.iter().for_each(|added| groups[Self::group_of(added.name)].push(*added));
        Self(groups)
    }

    fn group_of(name: &str) -> usize {
        (name.len() * 31 + name.bytes().next().map_or(0, usize::from)) % Self::GROUPS
    }

    fn find(&self, container: Container, name: &str) -> Option<Addition> {
        let is_wanted = |added: &&Addition| {
            added.name == name && added.types.iter().any(|text| container.matches(text))
        };
        self.0[Self::group_of(name)].iter().find(is_wanted).copied()
    }
}

/// A struct, an enum, or a struct variant of an enum.
#[derive(Clone, Copy, Debug)]
struct Container {
    name: &'static str,
    variant: Option<&'static str>,
}

impl Container {
    fn named(name: &'static str) -> Self {
        Self { name, variant: None }
    }

    fn matches(self, text: &str) -> bool {
        match self.variant {
            None => text == self.name,
            Some(variant) => text.split_once("::") == Some((self.name, variant)),
        }
    }
}

/// The state of one encoding or decoding.
pub(super) struct Schema {
    pub(super) level: Level,
    additions: &'static AdditionIndex,
    /// Set when a value is refused, since serde's errors carry only text.
    refused: Cell<Option<Addition>>,
}

impl Schema {
    pub(super) fn at(level: Level) -> Self {
        Self { level, additions: &INDEX, refused: Cell::new(None) }
    }

    /// The addition for which a value was refused, if that was the reason.
    pub(super) fn refused(&self) -> Option<Addition> {
        self.refused.get()
    }

    fn find(&self, container: Container, name: &str) -> Option<Addition> {
        self.additions.find(container, name)
    }

    /// Checks that a field or variant may be used at this level. Returns true if it is an addition.
    fn allow(&self, container: Container, name: &str) -> Result<bool, String> {
        match self.find(container, name) {
            Some(added) if added.level > self.level => Err(self.refuse(added)),
            added => Ok(added.is_some()),
        }
    }

    fn refuse(&self, added: Addition) -> String {
        self.refused.set(Some(added));
        format!("{} needs level {}", added.key, added.level)
    }

    /// Records the fields or variants of the type being decoded, for the layout test.
    fn record_layout(&self, _container: Container, _names: &'static [&'static str]) {
        #[cfg(any(test, feature = "testing"))]
        layout::record_layout(_container, _names);
    }
}

#[cfg(test)]
mod tests;
