//! JSON Schemas of the cluster file and agent.toml, for editors.
//!
//! A schema accepts every file that the parser accepts, in any spelling. It catches unknown keys and
//! values of the wrong type or range, and leaves rules that span keys to the parser. The tests
//! compare each table with the parser.

mod agent;
mod cluster;
mod kinds;

pub use agent::agent_schema;
pub use cluster::cluster_schema;

#[cfg(test)]
mod tests;
