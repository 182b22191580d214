//! `lvs-agent verify`: checks the network setup of the nodes.

use super::{palette, print_json};
use crate::{CommandFailure, Exit, args::VerifyArgs, render, terminal};
use lvs_api::Client;

pub(super) async fn run(client: &Client, args: &VerifyArgs) -> Result<Exit, CommandFailure> {
    let verification = client.verify(args.node.clone()).await?;
    if args.json {
        print_json(&verification)?;
    } else {
        terminal::print(&render::verification(&verification, palette()))?;
    }
    Ok(if verification.problems.is_empty() { Exit::Ok } else { Exit::Failed })
}
