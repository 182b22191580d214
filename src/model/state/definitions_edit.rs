//! Deltas of defaults, named checks and pools, down to single servers of a pool.

use crate::{CheckName, Definitions, Keys, NamedPool, PoolName, ServerName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// New values by name; `None` removes one.
type MapEdit<K, V> = BTreeMap<K, Option<V>>;

/// The changed parts of the [`Definitions`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct DefinitionsEdit {
    defaults: Option<Keys>,
    checks: MapEdit<CheckName, Keys>,
    pools: MapEdit<PoolName, PoolEdit>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct PoolEdit {
    keys: Keys,
    servers: MapEdit<ServerName, Keys>,
}

impl DefinitionsEdit {
    pub(super) fn between(old: &Definitions, new: &Definitions) -> Self {
        let empty = NamedPool::default();
        let pools = map_edit(&old.pools, &new.pools).into_iter().map(|(name, pool)| {
            let before = old.pools.get(&name).map_or(&empty, |before| &**before);
            let edit = pool.map(|pool| PoolEdit {
                keys: pool.keys.clone(),
                servers: map_edit(&before.servers, &pool.servers),
            });
            (name, edit)
        });
        Self {
            defaults: (old.defaults != new.defaults).then(|| new.defaults.clone()),
            checks: map_edit(&old.checks, &new.checks),
            pools: pools.collect(),
        }
    }

    pub(super) fn apply_to(&self, definitions: &mut Definitions) {
        if let Some(defaults) = &self.defaults {
            definitions.defaults = defaults.clone();
        }
        apply_map_edit(&self.checks, &mut definitions.checks);
        for (name, edit) in &self.pools {
            let Some(PoolEdit { keys, servers }) = edit else {
                definitions.pools.remove(name);
                continue;
            };
            let pool = definitions.pools.entry(name.clone()).or_default();
            pool.keys = keys.clone();
            apply_map_edit(servers, &mut pool.servers);
        }
    }

    /// The kinds of changed definitions, such as `named checks, pools`.
    pub(super) fn summary(&self) -> Option<String> {
        let kinds = [
            self.defaults.is_some().then_some("service defaults"),
            (!self.checks.is_empty()).then_some("named checks"),
            (!self.pools.is_empty()).then_some("pools"),
        ];
        let kinds: Vec<&str> = kinds.into_iter().flatten().collect();
        (!kinds.is_empty()).then(|| kinds.join(", "))
    }
}

fn map_edit<K: Ord + Clone, V: PartialEq + Clone>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> MapEdit<K, V> {
    let removed = old.keys().filter(|name| !new.contains_key(name));
    let changed = new.iter().filter(|(name, value)| old.get(name) != Some(value));
    removed
        .map(|name| (name.clone(), None))
        .chain(changed.map(|(name, value)| (name.clone(), Some(value.clone()))))
        .collect()
}

fn apply_map_edit<K: Ord + Clone, V: Clone>(edit: &MapEdit<K, V>, map: &mut BTreeMap<K, V>) {
    for (name, value) in edit {
        match value {
            Some(value) => map.insert(name.clone(), value.clone()),
            None => map.remove(name),
        };
    }
}
