//! Arguments and help of `schema`.

use clap::{Args as ClapArgs, ValueEnum};
use std::path::PathBuf;

/// Arguments of `schema`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct SchemaArgs {
    /// The kind of file to describe.
    #[arg(value_name = "KIND", value_enum, ignore_case = true, default_value_t)]
    pub kind: SchemaKind,
    /// Write to this file instead of stdout.
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// With --output, report the result as JSON. The schema itself is always JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum SchemaKind {
    /// The cluster file.
    #[default]
    #[value(alias = "cluster.toml")]
    Cluster,
    /// agent.toml.
    #[value(alias = "agent.toml")]
    Agent,
}

pub(super) const SCHEMA_HELP: &str = "\
Prints a JSON Schema of the cluster file or of agent.toml. With it, an editor completes and \
explains keys, and marks unknown keys and wrong values. It needs no agent.

Examples:
  lvs-agent schema > cluster.schema.json
  lvs-agent schema agent --output agent.schema.json

Editors that use Taplo find the schema through a first line such as `#:schema \
./cluster.schema.json`. A schema cannot express rules that span several keys, so `lvs-agent \
validate` has the last word.";
