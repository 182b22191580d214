//! `lvs-agent join`: joins a cluster and waits until this node has the configuration.

mod lease_port;

use super::print_change;
use crate::{
    CommandFailure, Exit,
    args::{JoinArgs, TokenText},
    progress, terminal,
};
use lvs_api::{Client, ClientError, JoinClusterRequest, JoinClusterResponse, Status};
use lvs_config::read_bytes;
use lvs_transport::token::JoinToken;
use std::{fs::File, io::stdin, net::SocketAddr, path::Path, time::Duration};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

const POLL: Duration = Duration::from_millis(250);
/// A busy agent is polled less often: the pause is this multiple of its response time.
const PAUSE_PER_RESPONSE_TIME: u32 = 4;
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// Maximum size of a token file. A token has about 70 characters.
const MAX_TOKEN_FILE_BYTES: u64 = 4096;

pub(super) async fn run(client: &Client, args: &JoinArgs) -> Result<Exit, CommandFailure> {
    let token = read_token(args.token_file.as_deref(), args.token.as_ref())?;
    let request = JoinClusterRequest { seeds: args.seeds.clone(), token };
    let seeds: Vec<String> = args.seeds.iter().map(ToString::to_string).collect();
    let targets =
        if seeds.is_empty() { "the seeds in agent.toml".to_owned() } else { seeds.join(", ") };
    progress::step(&format!("contacting {targets}"));
    let existing =
        if args.if_needed { membership(&client.status().await?, &args.seeds)? } else { None };
    let changed = existing.is_none();
    let timeout = Duration::from_secs(args.timeout.into());
    let joined = match existing {
        Some(existing) => existing,
        None => get_admitted(client, &request, timeout).await?,
    };
    progress::step(&format!("admitted to cluster {} as {}", joined.cluster_id, joined.node));
    let (revision, status) = wait_for_rules(client, timeout).await?;
    if changed {
        lease_port::check(&status).await?;
    }
    let JoinClusterResponse { cluster_id, node } = joined;
    if args.json {
        print_change(
            &serde_json::json!({ "cluster_id": cluster_id, "node": node, "revision": revision }),
            changed,
        )?;
    } else {
        let verb = if changed { "joined" } else { "is already in" };
        terminal::print(&format!(
            "{node} {verb} cluster {cluster_id} (configuration revision {revision})\n"
        ))?;
    }
    Ok(Exit::Ok)
}

/// Returns the node's membership, if it has one. Fails if that is not the cluster of `seeds`.
fn membership(
    status: &Status,
    seeds: &[SocketAddr],
) -> Result<Option<JoinClusterResponse>, CommandFailure> {
    let Some(cluster) = &status.cluster else { return Ok(None) };
    let is_member = |seed: &SocketAddr| status.nodes.iter().any(|node| node.address == *seed);
    if status.nodes.is_empty() {
        // Its join is unfinished.
        return Ok(None);
    }
    if !seeds.is_empty() && !seeds.iter().any(is_member) {
        let line = format!(
            "this node is in cluster {}, which has none of the seeds as a member: check the seeds, \
             or run `lvs-agent leave` first",
            cluster.id
        );
        return Err(CommandFailure::new(Exit::Refused, line));
    }
    Ok(Some(JoinClusterResponse { cluster_id: cluster.id.clone(), node: status.this.clone() }))
}

/// Reads the join token, if any. A malformed token is rejected before any seed is contacted.
pub(super) fn read_token(
    file: Option<&Path>,
    given: Option<&TokenText>,
) -> Result<Option<Zeroizing<String>>, CommandFailure> {
    let invalid = |line: String| CommandFailure::new(Exit::Invalid, line);
    let token = match (file, given) {
        (None, None) => return Ok(None),
        (None, Some(token)) => token.0.parse(),
        (Some(path), _) => {
            let read = if path == Path::new("-") {
                read_bytes(stdin().lock(), MAX_TOKEN_FILE_BYTES)
            } else {
                File::open(path).and_then(|file| read_bytes(file, MAX_TOKEN_FILE_BYTES))
            };
            let content = Zeroizing::new(read.map_err(|error| {
                invalid(format!("cannot read the token from {}: {error}", path.display()))
            })?);
            JoinToken::from_file(&content)
        }
    };
    Ok(Some(token.map_err(|error| invalid(error.to_string()))?.text()))
}

/// Sends the join request. If the worker restarts meanwhile, as on an overloaded machine, finds out
/// whether the node was admitted, and otherwise repeats the request.
async fn get_admitted(
    client: &Client,
    request: &JoinClusterRequest,
    timeout: Duration,
) -> Result<JoinClusterResponse, CommandFailure> {
    let deadline = Instant::now() + timeout;
    loop {
        let interrupted = match client.join(request).await {
            Err(error @ ClientError::Protocol(_)) => error,
            result => return Ok(result?),
        };
        progress::step("lost the connection to the agent; waiting for it");
        loop {
            sleep(POLL).await;
            if Instant::now() >= deadline {
                return Err(interrupted.into());
            }
            let Some(status) = poll(client).await? else { continue };
            match &status.cluster {
                None => break,
                Some(_) if status.nodes.is_empty() => break,
                // Without a leader, this may be an untrusted member whose request was lost.
                Some(cluster) if !cluster.quorum => {}
                Some(cluster) => {
                    let cluster_id = cluster.id.clone();
                    let node = status.this;
                    return Ok(JoinClusterResponse { cluster_id, node });
                }
            }
        }
    }
}

/// Returns `None` if the worker is restarting or too busy to respond.
async fn poll(client: &Client) -> Result<Option<Status>, ClientError> {
    match client.status().await {
        Ok(status) => Ok(Some(status)),
        Err(
            ClientError::NotReachable { .. }
            | ClientError::Protocol(_)
            | ClientError::Timeout(_)
            | ClientError::Refused { code: 503 | 504, .. },
        ) => Ok(None),
        Err(error) => Err(error),
    }
}

async fn wait_for_rules(
    client: &Client,
    timeout: Duration,
) -> Result<(u64, Status), CommandFailure> {
    let deadline = Instant::now() + timeout;
    loop {
        let begun = Instant::now();
        let status = poll(client).await?;
        let stage =
            status.as_ref().map_or(JoinProgress::WaitingForAgent, JoinProgress::from_status);
        match (&stage, status) {
            (JoinProgress::Done { revision }, Some(status)) => return Ok((*revision, status)),
            (waiting, _) => progress::step(&waiting.to_string()),
        }
        if Instant::now() >= deadline {
            let line = format!(
                "the node has joined but is not ready after {} s ({stage}); it keeps trying, see \
                 `lvs-agent status`",
                timeout.as_secs()
            );
            return Err(CommandFailure::new(Exit::NoQuorum, line));
        }
        sleep((begun.elapsed() * PAUSE_PER_RESPONSE_TIME).clamp(POLL, LONGEST_PAUSE)).await;
    }
}

/// The progress of a joining node.
#[derive(Clone, PartialEq, Eq, Debug)]
enum JoinProgress {
    /// The agent does not respond.
    WaitingForAgent,
    /// Its Raft log is still empty.
    WaitingForLog,
    /// It has the cluster's state, but not the entry that admits it.
    WaitingForOwnEntry,
    /// It has the configuration but has not applied it to the kernel.
    WaitingForRules {
        have: u64,
        want: u64,
    },
    Done {
        revision: u64,
    },
}

impl JoinProgress {
    fn from_status(status: &Status) -> Self {
        let Some(cluster) = &status.cluster else { return JoinProgress::WaitingForLog };
        match status.nodes.iter().find(|node| node.name == status.this) {
            None => JoinProgress::WaitingForOwnEntry,
            Some(node) if node.revision < cluster.revision => {
                JoinProgress::WaitingForRules { have: node.revision, want: cluster.revision }
            }
            Some(_) => JoinProgress::Done { revision: cluster.revision },
        }
    }
}

impl std::fmt::Display for JoinProgress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            JoinProgress::WaitingForAgent => f.write_str("waiting for the agent"),
            JoinProgress::WaitingForLog => f.write_str("waiting for the Raft log"),
            JoinProgress::WaitingForOwnEntry => f.write_str(
                "waiting for the leader to connect; `lvs-agent doctor` checks the firewall",
            ),
            JoinProgress::WaitingForRules { have, want } => {
                write!(f, "applying the configuration (revision {have} of {want})")
            }
            JoinProgress::Done { revision } => write!(f, "done at revision {revision}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::status::sample;

    #[test]
    fn member_of_another_cluster_is_refused() {
        let is_member = |status: &Status, seed: &str| {
            let found = membership(status, &[seed.parse().unwrap()]);
            found.map(|found| found.is_some()).map_err(|failure| failure.exit)
        };
        let member = sample::status();
        let outside = Status::not_in_cluster("d9".parse().unwrap());
        assert_eq!(is_member(&member, "10.0.0.12:7400"), Ok(true));
        assert_eq!(is_member(&member, "10.9.0.12:7400"), Err(Exit::Refused));
        assert_eq!(is_member(&outside, "10.0.0.12:7400"), Ok(false));
    }

    #[test]
    fn join_is_done_once_the_configuration_is_applied() {
        let mut status = sample::status();
        assert_eq!(JoinProgress::from_status(&status), JoinProgress::Done { revision: 7 });
        status.nodes[0].revision = 5;
        assert_eq!(
            JoinProgress::from_status(&status),
            JoinProgress::WaitingForRules { have: 5, want: 7 }
        );
        status.nodes.remove(0);
        assert_eq!(JoinProgress::from_status(&status), JoinProgress::WaitingForOwnEntry);
        status.cluster = None;
        assert_eq!(JoinProgress::from_status(&status), JoinProgress::WaitingForLog);
    }
}
