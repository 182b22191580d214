//! `lvs-agent withdraw`: goes through the agent if it is running, or else cleans up from the
//! records in the data directory.

use super::{print_json, traffic_guard};
use crate::{CommandFailure, Exit, args::WithdrawArgs, progress, terminal};
use lvs_api::{Client, ClientError, WithdrawResponse};
use lvs_base::errors::with_sources;

use lvs_vip::guard::{self, DataDirLock, LockError};
use std::{path::Path, time::Duration};
use tokio::time::{Instant, sleep};

/// Time to wait for a worker while the guard is running. The guard restarts it within 5 s.
const WORKER_TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(250);

pub(super) async fn run(
    client: &Client,
    data_dir: &Path,
    args: &WithdrawArgs,
) -> Result<Exit, CommandFailure> {
    progress::step("taking this node out of service and reverting the agent's changes");
    let deadline = Instant::now() + WORKER_TIMEOUT;
    let (agent, changes) = loop {
        let change = |client: Client| async move { client.withdraw().await };
        match traffic_guard::send(client, args.guard, change).await? {
            Ok(response) => break (Some(response.clone()), response.changes),
            // A worker that dies after it has accepted the connection breaks the protocol.
            Err(ClientError::NotReachable { .. } | ClientError::Protocol(_)) => {}
            Err(error) => return Err(error.into()),
        }
        match clean_up_locally(data_dir).await? {
            LocalCleanup::Done(changes) => break (None, changes),
            LocalCleanup::GuardRuns(guard) if Instant::now() >= deadline => {
                return Err(no_worker(&guard));
            }
            LocalCleanup::GuardRuns(_) => {
                progress::step("the guard is running; waiting for its worker")
            }
        }
        sleep(POLL).await;
    };
    if args.json {
        let node = agent.as_ref().map(|agent| &agent.node);
        let withdrawn = agent.as_ref().is_some_and(|agent| agent.withdrawn);
        let warnings = agent.as_ref().map_or_default(|agent| &agent.warnings[..]);
        let running = agent.is_some();
        print_json(&serde_json::json!({
            "changed": agent.as_ref().map_or(changes > 0, |agent| agent.changed),
            "node": node,
            "withdrawn": withdrawn,
            "agent_runs": running,
            "changes": changes,
            "warnings": warnings,
        }))?;
    } else {
        terminal::print(&format!("{}\n", summary(agent.as_ref(), changes)))?;
    }
    agent
        .iter()
        .flat_map(|agent| &agent.warnings)
        .for_each(|line| terminal::warn(&format!("warning: {line}\n")));
    Ok(Exit::Ok)
}

fn summary(agent: Option<&WithdrawResponse>, changes: usize) -> String {
    match (agent, changes) {
        (Some(WithdrawResponse { node, withdrawn: true, .. }), _) => format!(
            "{node} is withdrawn and its kernel settings are restored. It is still a member; \
             `systemctl restart lvs-agent` or a reboot returns it to service"
        ),
        (Some(_), 0) => "nothing to withdraw: this node is not in a cluster".to_owned(),
        (Some(_), _) => {
            "this node is not in a cluster; reverted leftover kernel changes".to_owned()
        }
        (None, 0) => {
            "nothing to withdraw: the agent is not running and left no kernel changes".to_owned()
        }
        (None, _) => "the agent is not running; reverted its leftover kernel changes".to_owned(),
    }
}

/// The result of cleaning up without an agent.
enum LocalCleanup {
    /// The number of changes reverted.
    Done(usize),
    /// A guard holds the data directory's lock.
    GuardRuns(LockError),
}

/// Reverts the agent's changes while holding its lock, so that no agent starts meanwhile.
async fn clean_up_locally(data_dir: &Path) -> Result<LocalCleanup, CommandFailure> {
    let failed =
        |error: &dyn std::error::Error| CommandFailure::new(Exit::Failed, with_sources(error));
    if !data_dir.is_dir() {
        return Ok(LocalCleanup::Done(0));
    }
    let _lock = match DataDirLock::take(data_dir) {
        Ok(lock) => lock,
        Err(taken @ LockError::Taken { .. }) => return Ok(LocalCleanup::GuardRuns(taken)),
        Err(error) => return Err(failed(&error)),
    };
    let swept = guard::sweep_leftovers(data_dir).await.map_err(|error| failed(&error))?;
    let reverted = lvs_reconcile::restore_kernel(data_dir).await.map_err(|error| failed(&error))?;
    Ok(LocalCleanup::Done(swept + reverted))
}

fn no_worker(guard: &LockError) -> CommandFailure {
    let seconds = WORKER_TIMEOUT.as_secs();
    let line = format!(
        "the guard is running, but its worker did not respond within {seconds} s: run `systemctl \
         stop lvs-agent`, then `lvs-agent withdraw` again ({guard})"
    );
    CommandFailure::new(Exit::NotReachable, line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(test: &str) -> std::path::PathBuf {
        let dir =
            std::env::temp_dir().join(format!("lvs-agent-withdraw-{test}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        dir
    }

    #[tokio::test]
    async fn missing_data_dir_is_not_created() {
        let dir = dir("never").join("data");
        assert!(matches!(clean_up_locally(&dir).await, Ok(LocalCleanup::Done(0))));
        assert!(!dir.exists());
        std::fs::remove_dir_all(dir.parent().unwrap()).unwrap();
    }

    #[tokio::test]
    async fn running_guard_blocks_local_cleanup() {
        let dir = dir("raced");
        let _guard = DataDirLock::take(&dir).unwrap();
        let Ok(LocalCleanup::GuardRuns(guard)) = clean_up_locally(&dir).await else {
            panic!("raced")
        };
        let summary = no_worker(&guard);
        assert!(
            summary.exit == Exit::NotReachable
                && summary.lines[0].contains(&std::process::id().to_string()),
            "{summary:?}"
        );
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn summary_describes_each_outcome() {
        let agent = |withdrawn| WithdrawResponse {
            changed: withdrawn,
            node: "r1".parse().unwrap(),
            withdrawn,
            changes: 0,
            warnings: Vec::new(),
        };
        assert!(summary(Some(&agent(true)), 4).starts_with("r1 is withdrawn"));
        for nothing in [summary(Some(&agent(false)), 0), summary(None, 0)] {
            assert!(nothing.starts_with("nothing to withdraw"), "{nothing}");
        }
        assert!(summary(None, 3).starts_with("the agent is not running; reverted"));
    }
}
