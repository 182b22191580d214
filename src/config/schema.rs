//! The keys of the cluster file and agent.toml, with their defaults and descriptions. The JSON
//! Schemas, the manual's reference and the man pages are all made from them: after a change, run
//! `scripts/fix --docs`.
//!
//! A schema accepts every file that the parser accepts, in any spelling. It catches unknown keys and
//! values of the wrong type or range, and leaves rules that span keys to the parser. The tests
//! compare each table with the parser.

mod agent;
mod check;
mod cluster;
mod commands;
mod json_schema;
mod key;
mod kinds;
mod notify;
mod sections;
mod service;
mod track;
mod vip;

pub use check::check_types;
pub use key::Key;
pub use sections::Section;

use crate::document::FileKind;
use sections::sections;
use serde_json::Value;
use std::sync::LazyLock;

pub(super) const AGENT_FILE: FileKind = FileKind {
    title: "agent.toml",
    other_file_hint: |key| {
        static CLUSTER_KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| names(&cluster::keys()));
        let hint = "it belongs in the cluster file, which `lvs-agent apply FILE` loads";
        CLUSTER_KEYS.contains(&key).then_some(hint)
    },
};

pub(super) const CLUSTER_FILE: FileKind = FileKind {
    title: "a cluster file",
    other_file_hint: |key| {
        static AGENT_KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| names(&agent::keys()));
        AGENT_KEYS.contains(&key).then_some("it belongs in each node's agent.toml")
    },
};

fn names(keys: &[Key]) -> Vec<&'static str> {
    keys.iter().map(|key| key.name).collect()
}

/// The JSON Schema of a cluster file, or of one of several that are applied together.
pub fn cluster_schema() -> Value {
    json_schema::document("lvs-agent cluster file", &cluster::keys())
}

/// The JSON Schema of agent.toml.
pub fn agent_schema() -> Value {
    json_schema::document("lvs-agent agent.toml", &agent::keys())
}

/// The reference of the cluster file. Its checks are in [`check_sections`].
pub fn cluster_sections() -> Vec<Section> {
    sections("Top level", "", "", &cluster::keys())
}

pub fn check_sections() -> Vec<Section> {
    sections("Common keys", "", "service.check.", &check::keys())
}

pub fn agent_sections() -> Vec<Section> {
    sections("Top level", "", "", &agent::keys())
}

#[cfg(test)]
mod tests;
