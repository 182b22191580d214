//! Starts and stops this machine's agent: as lvs-agent.service if possible, otherwise directly.

use super::failure::{failed, failure};
use lvs_api::{Client, CommandFailure, Exit, Status};
use lvs_base::io::systemctl::{self, UNIT, property};
use lvs_config::{AgentConfig, agent::DEFAULT_FILE};
use lvs_kernel::io::{
    process_control,
    process_control::{ListedProcess, signal_and_wait, spawn_detached},
};
use lvs_vip::guard::{self, TakeoverStage};
use rustix::process::Signal;
use std::{
    fs,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// The unit allows 15 s to stop and 30 s to start.
const SYSTEMCTL_LIMIT: Duration = Duration::from_secs(60);
const STOP_LIMIT: Duration = Duration::from_secs(15);
const START_LIMIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);

pub(super) struct LocalAgent {
    pub(super) config: AgentConfig,
    pub(super) client: Client,
    config_path: PathBuf,
    is_service: bool,
}

impl LocalAgent {
    pub(super) async fn find(config_path: &Path, config: AgentConfig) -> Self {
        let is_service = systemctl::has_systemd()
            && config_path == Path::new(DEFAULT_FILE)
            && unit_property("LoadState").await.as_deref() == Some("loaded");
        let client = Client::new(config.socket.clone());
        Self { config, client, config_path: config_path.to_owned(), is_service }
    }

    /// The running guard.
    pub(super) fn guard(&self) -> Option<ListedProcess> {
        ListedProcess::read(guard::lock_holder(&self.config.data_dir)?)
    }

    pub(super) async fn status(&self, limit: Duration) -> Option<Status> {
        timeout(limit, self.client.status()).await.ok()?.ok()
    }

    pub(super) fn set_stage(&self, stage: &TakeoverStage) -> Result<(), CommandFailure> {
        let directory = &self.config.data_dir;
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created
            .and_then(|()| stage.write(directory))
            .map_err(|error| failed(&format!("cannot write to {}", directory.display()), &error))
    }

    pub(super) fn clear_stage(&self) -> Result<(), CommandFailure> {
        TakeoverStage::remove(&self.config.data_dir)
            .map_err(|error| failed("cannot delete `takeover` in the data directory", &error))
    }

    /// Starts a new agent, and waits until it responds.
    pub(super) async fn restart(&self) -> Result<(), CommandFailure> {
        self.stop().await?;
        let mut child = None;
        if self.is_service {
            run_systemctl(&["start", UNIT]).await?;
        } else {
            let spawned = std::env::current_exe().and_then(|program| {
                let mut command = Command::new(program);
                command.arg("run").arg("--config").arg(&self.config_path).current_dir("/");
                command.env_remove("LVS_AGENT_TOKEN").env_remove("LVS_AGENT_SOCKET");
                spawn_detached(&mut command, Some(&self.log()))
            });
            child = Some(spawned.map_err(|error| failed("cannot start the agent", &error))?);
        }
        let deadline = Instant::now() + START_LIMIT;
        loop {
            let why = match self.status(START_LIMIT).await.map(|status| status.not_started) {
                Some(None) => return Ok(()),
                Some(Some(why)) => why,
                None if self.is_service => format!("see `journalctl -u {UNIT}`"),
                None => format!("see {}", self.log().display()),
            };
            let has_exited = child.as_mut().is_some_and(|one| !matches!(one.try_wait(), Ok(None)));
            if has_exited || Instant::now() >= deadline {
                let line = format!("the agent does not start: {why}");
                return Err(CommandFailure::new(Exit::NotStarted, line));
            }
            sleep(POLL).await;
        }
    }

    /// Stops the agent, which releases any VIPs. Also stops one that was started by hand.
    pub(super) async fn stop(&self) -> Result<(), CommandFailure> {
        if self.is_service {
            run_systemctl(&["stop", UNIT]).await?;
        }
        let guard: Vec<ListedProcess> = self.guard().into_iter().collect();
        if signal_and_wait(&guard, Signal::TERM, STOP_LIMIT).await.is_err() {
            self.kill().await?;
        }
        Ok(())
    }

    /// Ends the agent without its cleanup, so that its VIPs stay.
    pub(super) async fn kill(&self) -> Result<(), CommandFailure> {
        let Some(guard) = self.guard() else { return Ok(()) };
        let mut family = process_control::list()?;
        family.retain(|process| process.pid == guard.pid || process.parent == guard.pid);
        family.sort_by_key(|process| process.pid != guard.pid);
        signal_and_wait(&family, Signal::KILL, STOP_LIMIT)
            .await
            .map_err(|error| failed("cannot kill the agent", &error))
    }

    /// Ends only the worker. The guard keeps its VIPs and starts another.
    pub(super) async fn kill_worker(&self) -> Result<(), CommandFailure> {
        let Some(guard) = self.guard() else { return Ok(()) };
        let mut workers = process_control::list()?;
        workers.retain(|process| {
            process.parent == guard.pid
                && process.strings("cmdline").get(1).is_some_and(|command| command == "worker")
        });
        signal_and_wait(&workers, Signal::KILL, STOP_LIMIT)
            .await
            .map_err(|error| failed("cannot kill the agent's worker", &error))
    }

    pub(super) async fn starts_at_boot(&self) -> bool {
        self.is_service && unit_property("UnitFileState").await.as_deref() == Some("enabled")
    }

    /// Enables the service, and calls `prepare` for it. Returns warnings.
    pub(super) async fn start_at_boot(
        &self,
        prepare: impl FnOnce() -> Vec<String>,
    ) -> Result<Vec<String>, CommandFailure> {
        if !self.is_service {
            return Ok(vec![format!(
                "the agent runs without systemd and logs to {}: make `lvs-agent run` start at \
                 boot instead of keepalived",
                self.log().display()
            )]);
        }
        run_systemctl(&["enable", UNIT]).await?;
        Ok(prepare())
    }

    pub(super) async fn disable_at_boot(&self) -> Result<(), CommandFailure> {
        if self.starts_at_boot().await { run_systemctl(&["disable", UNIT]).await } else { Ok(()) }
    }

    fn log(&self) -> PathBuf {
        self.config.data_dir.join("agent.log")
    }
}

/// Polls the status until `lacks` finds nothing missing.
pub(super) async fn wait_for(
    agent: &LocalAgent,
    deadline: Instant,
    lacks: fn(&Status) -> Option<String>,
) -> Result<Status, CommandFailure> {
    loop {
        let status = agent.client.status().await?;
        let Some(missing) = lacks(&status) else { return Ok(status) };
        if Instant::now() >= deadline {
            return Err(CommandFailure::new(Exit::NoQuorum, format!("timed out: {missing}")));
        }
        sleep(POLL).await;
    }
}

pub(super) fn lacks_membership(status: &Status) -> Option<String> {
    let is_member = status.nodes.iter().any(|node| node.name == status.this);
    (!is_member).then(|| "the cluster's configuration has not arrived".to_owned())
}

async fn run_systemctl(argv: &[&str]) -> Result<(), CommandFailure> {
    systemctl::run_checked(argv, SYSTEMCTL_LIMIT).await.map(drop).map_err(failure)
}

async fn unit_property(name: &str) -> Option<String> {
    let shown = systemctl::run_checked(&["show", UNIT, "--property", name], SYSTEMCTL_LIMIT).await;
    property(&shown.ok()?, name).map(str::to_owned)
}
