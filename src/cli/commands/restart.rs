//! `lvs-agent restart`: waits until it is safe, then restarts the worker, which moves no VIPs, and
//! then the guard, which hands its VIPs over first.

mod compatibility;
mod decide;
mod denied_checks;
mod preflight;
mod service;
mod turn;

use super::{print_change, traffic_guard};
use crate::{Args, CommandFailure, Exit, args::RestartArgs, progress, terminal};
use decide::{RestartSafety, check_guard_channel, not_ready, restart_safety, rollback_advice};
use lvs_api::{Client, ClientError, MemberPlanRequest, Status, TrafficEffect, Version};
use lvs_cluster::members::NodeIdentity;
use lvs_vip::guard;
use std::{path::Path, time::Duration};
use tokio::time::{Instant, sleep};
use turn::RestartTurn;

const POLL: Duration = Duration::from_millis(250);
/// HTTP status of any internal fault, and also from a worker that is already stopping.
pub(super) const INTERNAL_ERROR: u16 = 500;
/// The time in which a stopping worker is gone, or killed by its guard.
const WORKER_STOP_TIME: Duration = Duration::from_secs(3);
/// Longer than the guard's longest delay before it starts the next worker.
const WORKER_START_TIME: Duration = Duration::from_secs(6);

pub(super) async fn run(
    client: &Client,
    data_dir: &Path,
    global: &Args,
    args: &RestartArgs,
) -> Result<Exit, CommandFailure> {
    let (agent, before) = wait_for_worker(client, data_dir).await?;
    let this = Version::current();
    // Both apply with `--force` too, which clusters with one director need for every restart.
    compatibility::check(&agent, &before)
        .map_err(|reason| CommandFailure::new(Exit::Refused, reason))?;
    denied_checks::require_none(client, global, &agent, &before).await?;
    let mut restart = Restart {
        client,
        global,
        args,
        agent,
        before,
        steps: Vec::new(),
        has_restarted_guard: false,
        replaced: false,
        traffic: None,
        turn: RestartTurn::new(data_dir),
    };
    restart.require_startable()?;
    let by_systemd = service::manages_guard(data_dir).await;
    let spares_guard = restart.can_spare_guard(&this).await;
    if restart.before.cluster.is_some() {
        if spares_guard {
            // The guard keeps its VIPs and its vote on leases, so no successor is needed.
            restart.turn.announce();
        } else {
            restart.wait_until_safe().await?;
        }
        match check_guard_channel(&this, &restart.agent) {
            Ok(()) => restart.replace_worker().await?,
            Err(reason) => {
                progress::step(&format!("cannot restart the worker separately: {reason}"))
            }
        }
    }
    let spares_guard = spares_guard && restart.replaced;
    match by_systemd {
        _ if spares_guard => {}
        Ok(()) => {
            restart.warn_of_outage().await;
            if restart.replaced {
                restart.wait_until_safe().await?;
            }
            restart.restart_guard().await?;
        }
        Err(reason) if restart.replaced => {
            progress::step(&format!("not restarting the guard: {reason}"))
        }
        Err(reason) => {
            let line = format!(
                "nothing was restarted, because systemd does not manage this agent ({reason}): \
                 restart it the way it was started"
            );
            return Err(CommandFailure::new(Exit::Failed, line));
        }
    }
    restart.report(spares_guard).await?;
    Ok(Exit::Ok)
}

/// Returns the worker's version and status. An interrupted `restart` may have left the agent
/// between two workers, so this waits briefly for the next one to start as a member.
pub(super) async fn wait_for_worker(
    client: &Client,
    data_dir: &Path,
) -> Result<(Version, Status), ClientError> {
    let started = Instant::now();
    let has_guard = guard::lock_holder(data_dir).is_some();
    let is_member = matches!(NodeIdentity::load(data_dir), Ok(Some(_)));
    loop {
        let seen = async { Ok((client.version().await?, client.status().await?)) }.await;
        let is_starting = match &seen {
            Ok((_, status)) => is_member && status.cluster.is_none(),
            Err(error) => is_transient(error),
        };
        if !(has_guard && is_starting) || started.elapsed() >= WORKER_START_TIME {
            return seen;
        }
        sleep(POLL).await;
    }
}

/// A restart in progress.
struct Restart<'a> {
    client: &'a Client,
    global: &'a Args,
    args: &'a RestartArgs,
    /// The agent's version before the restart.
    agent: Version,
    /// Its status before the restart.
    before: Status,
    /// Completed steps and their durations.
    steps: Vec<(&'static str, Duration)>,
    has_restarted_guard: bool,
    /// True once the worker has been restarted.
    replaced: bool,
    /// The effect of a forced restart on clients.
    traffic: Option<TrafficEffect>,
    turn: RestartTurn,
}

impl Restart<'_> {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.args.timeout.into())
    }

    fn record_step(&mut self, step: &'static str, started: Instant) {
        self.steps.push((step, started.elapsed()));
    }

    /// True if the only reason to restart is an edit of agent.toml that needs no new guard.
    async fn can_spare_guard(&self, program: &Version) -> bool {
        let Status { this, nodes, guard_version, .. } = &self.before;
        let is_withdrawn = nodes.iter().any(|node| node.name == *this && node.withdrawn);
        let is_same_build = self.agent.version == program.version
            && self.agent.commit == program.commit
            && guard_version.as_ref() == Some(&program.version);
        if self.args.force || is_withdrawn || !is_same_build {
            return false;
        }
        let plan = self.client.plan_reload().await;
        plan.is_ok_and(|plan| plan.edited && plan.needs_restart.is_empty())
    }

    /// Checks that the cluster can spare this node, and that it is this command's turn.
    async fn safety(&mut self, watched: Duration) -> Result<RestartSafety, ClientError> {
        let wait_for = |what: &str| Ok(RestartSafety::NotYet(vec![what.to_owned()]));
        let status = self.client.status().await?;
        if status.cluster.is_none() {
            return wait_for("the new worker of this node");
        }
        self.turn.watch(&status);
        let safety = restart_safety(&status, watched);
        if safety != RestartSafety::Safe || self.turn.is_taken() {
            // This node may be waiting for one that needs a restart itself.
            self.turn.step_back();
            return Ok(safety);
        }
        if !self.turn.announce() {
            return wait_for("another `lvs-agent restart` on this node");
        }
        let others = self.client.other_restarts().await?;
        // A silent node may have stopped since the first status.
        let status = self.client.status().await?;
        match restart_safety(&status, watched) {
            RestartSafety::Safe => match self.turn.take(&others, &status, Instant::now()) {
                Some(awaited) => wait_for(&awaited),
                None => Ok(RestartSafety::Safe),
            },
            unsafe_now => Ok(unsafe_now),
        }
    }

    async fn wait_until_safe(&mut self) -> Result<(), CommandFailure> {
        let started = Instant::now();
        loop {
            if self.args.force {
                self.turn.announce();
                break;
            }
            let last = match self.safety(started.elapsed()).await {
                Ok(RestartSafety::Safe) => break,
                Ok(RestartSafety::NotYet(waits)) => waits.join("; "),
                Ok(RestartSafety::Never(reason)) => {
                    let line = format!(
                        "{}: {reason}; use --force to restart anyway",
                        self.abort_summary()
                    );
                    return Err(CommandFailure::new(Exit::Refused, line));
                }
                Err(error) if is_transient(&error) => error.to_string(),
                Err(error) => return Err(error.into()),
            };
            if started.elapsed() >= self.timeout() {
                let line = format!(
                    "{}: after {} s, still waiting for {last}; use --force to skip the wait",
                    self.abort_summary(),
                    self.args.timeout
                );
                return Err(CommandFailure::new(Exit::NoQuorum, line));
            }
            progress::step(&format!("waiting for {last}"));
            sleep(POLL).await;
        }
        self.record_step("waited until the restart was safe", started);
        // The file may have changed during the wait.
        self.note_worker().await;
        self.require_startable()
    }

    /// Applies with `--force` too, which clusters with one director need for every restart.
    fn require_startable(&self) -> Result<(), CommandFailure> {
        let obstacles = preflight::obstacles(self.global, self.agent.pid, &self.before);
        if obstacles.is_empty() {
            return Ok(());
        }
        let headline = format!(
            "{}, because a new agent could not start: correct agent.toml, and run this again",
            self.abort_summary()
        );
        Err(CommandFailure { exit: Exit::Refused, lines: [vec![headline], obstacles].concat() })
    }

    /// Warns of the VIPs that `--force` takes down. Without it, the wait has ruled that out.
    async fn warn_of_outage(&mut self) {
        if self.args.force {
            let stop = Some(self.before.this.clone());
            let change = MemberPlanRequest { stop, ..MemberPlanRequest::default() };
            self.traffic = traffic_guard::preview(self.client, change).await;
            traffic_guard::warn(self.traffic.as_ref().filter(|_| !self.args.json));
        }
    }

    fn abort_summary(&self) -> &'static str {
        if self.replaced {
            "the worker was restarted, but not the guard"
        } else {
            "nothing was restarted"
        }
    }

    /// Notes the current worker's PID, to recognise its successor.
    async fn note_worker(&mut self) {
        let current = self.client.version().await;
        self.agent.pid = current.map_or(self.agent.pid, |now| now.pid);
    }

    async fn replace_worker(&mut self) -> Result<(), CommandFailure> {
        self.note_worker().await;
        let started = Instant::now();
        progress::step("restarting the worker; the guard keeps its VIPs");
        match self.client.restart_worker().await {
            // A worker that is stopping or gone is replaced as well.
            Ok(()) | Err(ClientError::NotReachable { .. } | ClientError::Protocol(_)) => {}
            Err(error @ ClientError::Refused { code: INTERNAL_ERROR, .. }) => {
                if !self.worker_exits().await {
                    let line = format!("nothing was restarted, because the agent failed: {error}");
                    return Err(CommandFailure::new(Exit::Failed, line));
                }
            }
            Err(error) => return Err(error.into()),
        }
        self.replaced = true;
        self.wait_until_back(started).await.map_err(|last| {
            CommandFailure::new(
                Exit::Failed,
                rollback_advice(&self.agent, &last, self.args.timeout),
            )
        })?;
        self.record_step("worker restarted", started);
        let running = self.client.version().await?.version;
        let this = Version::current().version;
        if running != this {
            let line = format!(
                "the new worker is lvs-agent {running}, but this binary is {this}: the service \
                 runs a different binary, so the guard was not restarted"
            );
            return Err(CommandFailure::new(Exit::Failed, line));
        }
        Ok(())
    }

    /// Returns false if the same worker still responds after [`WORKER_STOP_TIME`].
    async fn worker_exits(&self) -> bool {
        let started = Instant::now();
        while started.elapsed() < WORKER_STOP_TIME {
            match self.client.version().await {
                Ok(now) if now.pid != self.agent.pid => return true,
                Err(ClientError::NotReachable { .. } | ClientError::Protocol(_)) => return true,
                Ok(_) | Err(_) => sleep(POLL).await,
            }
        }
        false
    }

    async fn restart_guard(&mut self) -> Result<(), CommandFailure> {
        self.note_worker().await;
        let started = Instant::now();
        progress::step("restarting the service; it hands its VIPs over first");
        let failed = |reason: String| {
            let line = format!(
                "the agent did not come back: {reason}; see `systemctl status lvs-agent` and \
                 `journalctl -u lvs-agent`"
            );
            CommandFailure::new(Exit::Failed, line)
        };
        service::restart().await.map_err(failed)?;
        self.wait_until_back(started)
            .await
            .map_err(|last| failed(format!("after {} s, {last}", self.args.timeout)))?;
        self.record_step("guard and worker restarted", started);
        self.has_restarted_guard = true;
        Ok(())
    }

    /// Waits until a new worker responds and has caught up with its predecessor.
    ///
    /// # Errors
    /// The last unmet condition.
    async fn wait_until_back(&mut self, started: Instant) -> Result<(), String> {
        loop {
            let last = match self.check_ready(started.elapsed()).await {
                Ok(None) => return Ok(()),
                Ok(Some(unmet)) => unmet,
                Err(error) => error.to_string(),
            };
            if started.elapsed() >= self.timeout() {
                return Err(last);
            }
            progress::step(&format!("waiting: {last}"));
            sleep(POLL).await;
        }
    }

    async fn check_ready(&self, waited: Duration) -> Result<Option<String>, ClientError> {
        let responding = self.client.version().await?;
        if responding.pid == self.agent.pid {
            return Ok(Some("the old worker is still responding".to_owned()));
        }
        Ok(not_ready(&self.before, &self.client.status().await?, waited))
    }

    async fn report(&self, spares_guard: bool) -> Result<(), CommandFailure> {
        let now = self.client.version().await?.version;
        let status = self.client.status().await?;
        let guard = status.guard_version.unwrap_or_else(|| "unknown".to_owned());
        let node = &status.this;
        let previous = &self.agent.version;
        let all = self.has_restarted_guard;
        if self.args.json {
            let steps = self.steps.iter().map(|(step, took)| {
                serde_json::json!({
                    "step": step,
                    "ms": u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
                })
            });
            return print_change(
                &serde_json::json!({
                    "node": node, "former_version": previous, "version": now, "guard_version": guard,
                    "restarted": if all { "all" } else { "worker" }, "steps": steps.collect::<Vec<_>>(),
                    "traffic": self.traffic,
                }),
                true,
            );
        }
        let mut text = if all {
            format!("{node} now runs lvs-agent {now} in guard and worker (was {previous})\n")
        } else if spares_guard {
            format!("no VIP has moved: the edit of agent.toml needed only a new worker on {node}\n")
        } else {
            format!(
                "the worker now runs lvs-agent {now}; the guard still runs {guard}: restart it the \
                 way it was started\n"
            )
        };
        for (step, took) in &self.steps {
            text.push_str(&format!("  {:6.1} s  {step}\n", took.as_secs_f64()));
        }
        terminal::print(&text)
    }
}

/// Returns true for errors from an agent that is busy or between workers.
fn is_transient(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NotReachable { .. } | ClientError::Timeout(_) | ClientError::Protocol(_)
    )
}
