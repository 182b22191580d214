//! `lvs-agent keys rotate` and `ca rotate`: start a rotation and show its progress.

use super::{member_status, print_change};
use crate::{CommandFailure, Exit, args::RotateArgs, progress, terminal};
use lvs_api::{Client, ClientError, IdentityStatus, status::SecurityStatus};
use lvs_model::state::join_abbreviated;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RotationSubject {
    /// The gossip key.
    Key,
    /// The CA.
    Authority,
}

pub(super) async fn run(
    client: &Client,
    subject: RotationSubject,
    args: &RotateArgs,
) -> Result<Exit, CommandFailure> {
    let before = security(client).await?;
    let expiring = if subject == RotationSubject::Authority {
        client.identities().await.unwrap_or_default()
    } else {
        Vec::new()
    };
    match subject {
        RotationSubject::Key => client.rotate_keys().await?,
        RotationSubject::Authority => client.rotate_authority().await?,
    }
    let after =
        if args.no_wait { None } else { Some(watch(client, subject, &before, args).await?) };
    if args.json {
        print_change(&after.unwrap_or(security(client).await?), true)?;
        return Ok(Exit::Ok);
    }
    let name = subject.name();
    match after {
        None => terminal::print(&format!(
            "started rotating the {name}: `lvs-agent status` shows the progress\n"
        ))?,
        Some(after) => terminal::print(&format!(
            "rotated the {name}: {} is in use\n",
            subject.current(&after)
        ))?,
    }
    if subject == RotationSubject::Authority {
        terminal::print("earlier backups lack the new CA: make another with `lvs-agent backup`\n")?;
    }
    print_expiring(&expiring)?;
    Ok(Exit::Ok)
}

/// Names the nodes that a CA rotation would lock out, and asks first if there is a terminal.
pub(super) async fn confirm_lockout(client: &Client, yes: bool) -> Result<(), CommandFailure> {
    let status = member_status(client).await?;
    let has_own_ca = status.cluster.is_some_and(|cluster| cluster.security.authority.is_some());
    let down: Vec<_> =
        status.nodes.iter().filter(|node| !node.reachable).map(|node| &node.name).collect();
    if down.is_empty() || !has_own_ca {
        return Ok(());
    }
    terminal::warn(&format!(
        "warning: this locks out {} (unreachable): to return, each needs `lvs-agent join SEED \
         --token T` with a new token\n",
        join_abbreviated(&down)
    ));
    if !yes && terminal::can_prompt() && !terminal::confirm("Rotate the CA anyway?", "pass --yes")?
    {
        return Err(CommandFailure::new(Exit::Failed, "the CA was not rotated"));
    }
    Ok(())
}

async fn security(client: &Client) -> Result<SecurityStatus, CommandFailure> {
    let cluster = member_status(client).await?.cluster;
    Ok(cluster.map(|cluster| cluster.security).expect("a member has a cluster status"))
}

/// Warns if the CA behind a new token or identity is about to be replaced.
pub(super) async fn warn_if_ca_ends(client: &Client, made: &str) {
    if security(client).await.is_ok_and(|security| security.authority_is_ending) {
        terminal::warn(&format!(
            "warning: this {made} stops working once the CA has been replaced, which is under way: \
             see `lvs-agent status`\n"
        ));
    }
}

/// Lists the remote identities that expire with the old CA.
fn print_expiring(expiring: &[IdentityStatus]) -> Result<(), CommandFailure> {
    let names: Vec<String> = expiring.iter().map(|known| known.name.to_string()).collect();
    if names.is_empty() {
        Ok(())
    } else {
        terminal::print(&format!(
            "these remote identities expire with the old CA and need new certificates (`identity \
             create`): {}\n",
            names.join(", ")
        ))
    }
}

async fn watch(
    client: &Client,
    subject: RotationSubject,
    before: &SecurityStatus,
    args: &RotateArgs,
) -> Result<SecurityStatus, CommandFailure> {
    let deadline = Instant::now() + Duration::from_secs(args.timeout.into());
    loop {
        let last = match client.status().await {
            Ok(status) => {
                let now = status.cluster.map_or_default(|cluster| cluster.security);
                match subject.stage(before, &now) {
                    None => return Ok(now),
                    Some(stage) => stage,
                }
            }
            // The agent may be restarting or busy.
            Err(
                error @ (ClientError::NotReachable { .. }
                | ClientError::ServerNotReachable { .. }
                | ClientError::Timeout(_)),
            ) => error.to_string(),
            // A CA rotation invalidates a remote administrator's own certificate and trusted CA.
            Err(error) => {
                return Err(stopped_waiting(
                    subject,
                    &CommandFailure::from(error).lines.join("; "),
                ));
            }
        };
        progress::step(&last);
        if Instant::now() >= deadline {
            return Err(stopped_waiting(
                subject,
                &format!("not finished within {} s: {last}", args.timeout),
            ));
        }
        sleep(POLL).await;
    }
}

fn stopped_waiting(subject: RotationSubject, reason: &str) -> CommandFailure {
    let line = format!(
        "the {} rotation continues in the background (see `lvs-agent status`), but this command \
         stopped waiting: {reason}",
        subject.name()
    );
    CommandFailure::new(Exit::NoQuorum, line)
}

impl RotationSubject {
    fn name(self) -> &'static str {
        match self {
            RotationSubject::Key => "gossip key",
            RotationSubject::Authority => "CA",
        }
    }

    /// Returns the key or CA in use.
    fn current(self, security: &SecurityStatus) -> String {
        let current = match self {
            RotationSubject::Key => security.key.map(|key| key.to_string()),
            RotationSubject::Authority => security.authority.map(|ca| ca.to_string()),
        };
        current.unwrap_or_else(|| "none".to_owned())
    }

    /// Returns the other accepted keys or CAs.
    fn others(self, security: &SecurityStatus) -> Vec<String> {
        match self {
            RotationSubject::Key => security.other_keys.iter().map(ToString::to_string).collect(),
            RotationSubject::Authority => {
                security.other_authorities.iter().map(ToString::to_string).collect()
            }
        }
    }

    /// Describes the progress, or returns `None` once the rotation is finished.
    fn stage(self, before: &SecurityStatus, now: &SecurityStatus) -> Option<String> {
        let previous = self.current(before);
        let current = self.current(now);
        let others = self.others(now);
        let text = match (previous == current, others.is_empty()) {
            (true, true) => format!("waiting for the new {} to reach this node", self.name()),
            (true, false) => format!("distributing {} to all nodes", others.join(", ")),
            (false, false) => {
                format!("{current} is in use, {} is still accepted", others.join(", "))
            }
            (false, true) => return None,
        };
        Some(now.rotating.as_ref().map_or(text.clone(), |rotating| format!("{text} ({rotating})")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::KeyId;

    #[test]
    fn rotation_ends_when_only_the_new_key_remains() {
        let ring = |key, others: &[u16]| SecurityStatus {
            key: Some(KeyId(key)),
            other_keys: others.iter().copied().map(KeyId).collect(),
            ..SecurityStatus::default()
        };
        let before = ring(1, &[]);
        let stage = |now| RotationSubject::Key.stage(&before, &now);
        assert_eq!(
            stage(ring(1, &[])).unwrap(),
            "waiting for the new gossip key to reach this node"
        );
        assert_eq!(stage(ring(1, &[2])).unwrap(), "distributing k2 to all nodes");
        assert_eq!(stage(ring(2, &[1])).unwrap(), "k2 is in use, k1 is still accepted");
        assert_eq!(stage(ring(2, &[])), None);
    }
}
