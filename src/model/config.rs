//! Parsers for `agent.toml` and the cluster file. They are strict, and report all errors at once
//! with line and column.

mod account;
pub mod agent;
pub mod agent_file;
mod budget;
pub mod cluster;
mod credentials;
mod default_paths;
mod document;
mod excerpt;
mod files;
mod io;
mod keepalived;
pub mod mysql_port;
mod name_args;
mod pitfalls;
mod problem;
pub mod schema;
pub mod value;

pub use agent::{AgentConfig, EnrolConfig, MIN_ARP_LIMIT, ScriptsConfig, VrrpDelays};
pub use budget::{Budget, Share};
pub use document::{closest, decode_file};
pub use files::Files;
pub use io::{
    ADDRESS_FILE, LoadError, default_node_name, load_agent, parse_agent, read_agent,
    read_agent_from, read_bytes, read_text,
};
pub use pitfalls::pitfalls;
pub use problem::{FileProblem, Problems};

#[cfg(test)]
mod tests;
