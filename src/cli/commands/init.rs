//! `lvs-agent init`: creates a cluster.

use super::print_json;
use crate::{CommandFailure, Exit, args::InitArgs, render, terminal};
use lvs_api::{Client, InitRequest};
use lvs_model::Level;

pub(super) async fn run(client: &Client, args: &InitArgs) -> Result<Exit, CommandFailure> {
    let response = client.init(&InitRequest { level: args.level.map(Level) }).await?;
    if args.json {
        print_json(&response)?;
    } else {
        terminal::print(&render::cluster_created(&response))?;
    }
    Ok(Exit::Ok)
}
