//! One line of a plan, which compares two configurations.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One line of a plan.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "change", rename_all = "kebab-case")]
pub enum Difference {
    /// Only in the new configuration.
    Add {
        /// For example `service http`.
        what: String,
        /// Its properties in one line.
        details: String,
    },
    /// Only in the old configuration.
    Remove {
        /// For example `server http/r1`.
        what: String,
    },
    /// In both, but different.
    Change {
        what: String,
        /// All its old properties in one line.
        from: String,
        /// All its new properties in one line.
        to: String,
        /// The keys that change. Empty for a single setting, and after the first 2,000 items.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keys: Vec<KeyChange>,
    },
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Difference::Add { what, details } => write!(f, "+ {what}: {details}"),
            Difference::Remove { what } => write!(f, "- {what}"),
            Difference::Change { what, from, to, keys } if keys.is_empty() => {
                write!(f, "~ {what}: {from} -> {to}")
            }
            Difference::Change { what, keys, .. } => {
                let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
                write!(f, "~ {what}: {}", keys.join(", "))
            }
        }
    }
}

/// A key of the cluster file whose value changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyChange {
    /// For example `weight` or `check.path`.
    pub key: String,
    /// The old value in TOML syntax; absent for the default.
    pub from: Option<String>,
    /// The new value in TOML syntax; absent for the default.
    pub to: Option<String>,
}

impl fmt::Display for KeyChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, to] = [&self.from, &self.to].map(|value| value.as_deref().unwrap_or("(unset)"));
        if from == to {
            write!(f, "{} (a redacted value changes)", self.key)
        } else {
            write!(f, "{} {from} -> {to}", self.key)
        }
    }
}
