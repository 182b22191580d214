//! `lvs-agent schema`: prints a JSON Schema for editors.

use super::output_text;
use crate::{
    CommandFailure, Exit,
    args::{SchemaArgs, SchemaKind},
};
use lvs_config::schema::{agent_schema, cluster_schema};

pub(super) fn run(args: &SchemaArgs) -> Result<Exit, CommandFailure> {
    let schema = match args.kind {
        SchemaKind::Cluster => cluster_schema(),
        SchemaKind::Agent => agent_schema(),
    };
    // On stdout the schema is the JSON document, and needs no wrapper.
    let is_json = args.json && args.output.is_some();
    output_text(&format!("{schema:#}\n"), args.output.as_deref(), is_json)?;
    Ok(Exit::Ok)
}
