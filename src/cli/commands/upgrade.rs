//! `lvs-agent upgrade`: shows or raises the compatibility level.

use super::{palette, print_json};
use crate::{CommandFailure, Exit, args::UpgradeCommand, render, terminal};
use lvs_api::{Client, ClientError, FinishResponse};

pub(super) async fn run(client: &Client, command: &UpgradeCommand) -> Result<Exit, CommandFailure> {
    match command {
        UpgradeCommand::Status(args) => {
            let status = client.upgrade_status().await.map_err(too_old)?;
            if args.json {
                print_json(&status)?
            } else {
                terminal::print(&render::upgrade(&status, palette()))?
            }
        }
        UpgradeCommand::Finish(args) => match client.finish_upgrade().await.map_err(too_old)? {
            response if args.json => print_json(&response)?,
            FinishResponse { level, changed: true } => {
                terminal::print(&format!(
                    "upgrade finished: the cluster is at compatibility level {level}, and older \
                     versions can no longer run in it\n"
                ))?;
            }
            FinishResponse { level, changed: false } => terminal::print(&format!(
                "the cluster is already at compatibility level {level}\n"
            ))?,
        },
    }
    Ok(Exit::Ok)
}

/// Explains the 404 of an agent that was started before this program was installed.
pub(super) fn too_old(error: ClientError) -> CommandFailure {
    match error {
        ClientError::Refused { code: 404, .. } => CommandFailure::new(
            Exit::Refused,
            "the running agent is too old for this command: run `lvs-agent restart` on its node, \
             or use an upgraded node",
        ),
        other => other.into(),
    }
}
