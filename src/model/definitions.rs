//! Service defaults, named checks and named pools, kept as the cluster file wrote them.
//!
//! The parser resolves every reference, so the rest of the agent sees only complete services. The
//! written form exists for `export` and for single edits.

use super::{
    forward::ForwardMethod,
    labels::Labels,
    name::{CheckName, PoolName, ServerName},
    server::RealServer,
    shared::Shared,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The keys of one TOML table, as one `key = value` line each.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Keys {
    pub text: String,
    /// The text without the credentials of its checks, if it has any.
    pub redacted: Option<String>,
}

impl Keys {
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    fn hide_secrets(&mut self) {
        if let Some(redacted) = self.redacted.take() {
            self.text = redacted;
        }
    }
}

/// The parts of a cluster file that services share.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Definitions {
    pub defaults: Keys,
    pub checks: BTreeMap<CheckName, Keys>,
    pub pools: BTreeMap<PoolName, Shared<NamedPool>>,
}

/// A `[[pool]]`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NamedPool {
    pub keys: Keys,
    pub servers: BTreeMap<ServerName, Keys>,
}

impl Definitions {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Redacts the inline credentials of all checks.
    pub fn hide_secrets(&mut self) {
        self.defaults.hide_secrets();
        self.checks.values_mut().for_each(Keys::hide_secrets);
        for pool in self.pools.values_mut() {
            pool.keys.hide_secrets();
            pool.servers.values_mut().for_each(Keys::hide_secrets);
        }
    }
}

/// The written form of a service, kept if the resolved service cannot reproduce it: it uses
/// [`Definitions`], or it has no server that would show its forwarding method.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WrittenService {
    /// Its own keys and subtables, except for its servers.
    pub keys: Keys,
    /// The method that its servers inherit.
    pub forward: ForwardMethod,
    /// The listed servers that have their own check or method. The others are exported from their
    /// resolved form, which saves memory.
    pub servers: BTreeMap<ServerName, Keys>,
    pub pool: Option<PoolName>,
    /// Set if its pool selects members.
    pub selection: Option<Selection>,
}

impl WrittenService {
    /// Redacts the inline credentials of all checks.
    pub fn hide_secrets(&mut self) {
        self.keys.hide_secrets();
        self.servers.values_mut().for_each(Keys::hide_secrets);
        let checks = self.selection.iter_mut().flat_map(|selection| &mut selection.template.checks);
        checks.for_each(|check| check.redact());
    }
}

/// Makes members with certain labels servers of a service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Selection {
    /// A member needs all of these.
    pub labels: Labels,
    /// The settings of each selected server. Its name and address are placeholders.
    pub template: RealServer,
}

impl Selection {
    /// True if a node with these labels has all that the selection requires.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.labels.iter().all(|(name, value)| labels.get(name) == Some(value))
    }
}
