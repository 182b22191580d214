//! Compares parts of two configurations key by key, in their exported form. A key that `export`
//! writes is therefore compared without further code.

use crate::cluster::to_toml;
use lvs_model::{
    DurationText, Keys, Listener, RealServer, ServerOrigin, Service, VipGroup,
    state::{KeyChange, RuleSet},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};
use toml::{Table, Value};

const REDACTED: &str = "(redacted)";

type Values = BTreeMap<String, String>;

/// The exported keys of one item.
pub(super) struct ItemKeys {
    /// Only for comparing: they may hold secrets.
    actual: Values,
    shown: Values,
}

impl ItemKeys {
    pub(super) fn of_vip(group: &VipGroup) -> Self {
        let vips = [(group.name.clone(), group.clone())].into();
        Self::export(RuleSet { vips, ..RuleSet::default() }, |file| only(file, "vip"))
    }

    /// The resolved keys, without the servers.
    pub(super) fn of_service(service: &Service) -> Self {
        let settings = Service { servers: BTreeMap::new(), written: None, ..service.clone() };
        // Their defaults depend on the level and on other keys, so "unset" would say nothing.
        let drain = service.when_down.drain_failed.map(|time| DurationText(time).to_string());
        let drain = drain.unwrap_or_else(|| "0s".to_owned());
        Self::export(holding(settings), |file| {
            let mut keys = only(file, "service");
            keys.insert("drain_failed".to_owned(), drain.clone().into());
            keys.insert("fail_open".to_owned(), service.when_down.fail_open.into());
            keys
        })
    }

    pub(super) fn of_server(server: &RealServer) -> Self {
        let name = "any";
        let service = name.parse().expect("valid name");
        let vip = name.parse().expect("valid name");
        let service = Service {
            servers: [(
                server.name.clone(),
                RealServer { origin: ServerOrigin::Listed, ..server.clone() },
            )]
            .into(),
            ..Service::new(service, vip, Listener::Mark(1))
        };
        // The export moves the forwarding method up to the service.
        Self::export(holding(service), |file| {
            let mut service = only(file, "service");
            let server = only(&mut service, "server");
            service.extend(server);
            service
        })
    }

    /// A table that is kept as it was written.
    pub(super) fn of_written(keys: &Keys) -> Self {
        let shown = keys.redacted.as_ref().unwrap_or(&keys.text);
        Self { actual: values(table(&keys.text)), shown: values(table(shown)) }
    }

    fn export(mut rules: RuleSet, select: impl Fn(&mut Table) -> Table) -> Self {
        let actual = values(select(&mut table(&to_toml(&rules))));
        rules.hide_secrets();
        Self { actual, shown: values(select(&mut table(&to_toml(&rules)))) }
    }

    /// The keys whose values differ in `new`, sorted.
    pub(super) fn changes_to(&self, new: &Self) -> Vec<KeyChange> {
        let keys: BTreeSet<&String> = self.actual.keys().chain(new.actual.keys()).collect();
        let changed = keys.into_iter().filter(|key| self.actual.get(*key) != new.actual.get(*key));
        changed
            .map(|key| KeyChange { key: key.clone(), from: self.shown(key), to: new.shown(key) })
            .collect()
    }

    fn shown(&self, key: &str) -> Option<String> {
        let shown = || self.shown.get(key).map_or(REDACTED, String::as_str).to_owned();
        self.actual.contains_key(key).then(shown)
    }
}

/// All keys in one line, without secrets.
impl fmt::Display for ItemKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs: Vec<_> =
            self.shown.iter().map(|(key, value)| format!("{key} = {value}")).collect();
        f.write_str(&pairs.join(", "))
    }
}

fn table(exported: &str) -> Table {
    exported.parse().unwrap_or_default()
}

fn values(table: Table) -> Values {
    let mut values = Values::new();
    table.into_iter().for_each(|(key, value)| flatten(key, value, &mut values));
    values
}

fn holding(service: Service) -> RuleSet {
    RuleSet { services: [(service.name.clone(), service.into())].into(), ..RuleSet::default() }
}

/// Takes the only table of the array `key` out of `parent`.
fn only(parent: &mut Table, key: &str) -> Table {
    let array = parent.remove(key);
    array.as_ref().and_then(|array| array.get(0)?.as_table()).cloned().unwrap_or_default()
}

/// Gives each value a dotted path. Tables in an array are numbered from 1.
fn flatten(path: String, value: Value, out: &mut Values) {
    match value {
        Value::Table(table) if !table.is_empty() => {
            table.into_iter().for_each(|(key, value)| flatten(format!("{path}.{key}"), value, out));
        }
        Value::Array(items) if !items.is_empty() && items.iter().all(Value::is_table) => {
            for (number, item) in (1..).zip(items) {
                flatten(format!("{path}[{number}]"), item, out);
            }
        }
        value => drop(out.insert(path, value.to_string())),
    }
}
