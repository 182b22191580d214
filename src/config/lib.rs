//! Parsers for `agent.toml` and the cluster file. They are strict, and report all errors at once
//! with line and column. [`diff`] compares two configurations in their exported form.

mod account;
pub mod agent;
pub mod agent_file;
mod budget;
mod changed_keys;
pub mod cluster;
mod credentials;
mod default_paths;
mod diff;
mod document;
mod excerpt;
mod files;
mod io;
mod keepalived;
pub mod mysql_port;
mod pitfalls;
mod problem;
pub mod schema;
mod undone_edits;
pub mod value;

pub use agent::{AgentConfig, EnrolConfig, MIN_ARP_LIMIT, ScriptsConfig, VrrpDelays};
pub use budget::{Budget, Share};
pub use diff::diff;
pub use document::{closest, decode_file};
pub use files::Files;
pub use io::{
    LoadError, default_node_name, load_agent, parse_agent, read_agent, read_agent_from, read_bytes,
    read_text,
};
pub use pitfalls::pitfalls;
pub use problem::{FileProblem, Problems};
pub use undone_edits::undone_edits;

// Exporting these from the model would add proptest to every build of the lab.
#[cfg(test)]
#[path = "../model/state/strategies.rs"]
mod strategies;
#[cfg(test)]
#[path = "../model/test_effort.rs"]
mod test_effort;
#[cfg(test)]
mod tests;
