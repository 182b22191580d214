//! The runner processes, which run this node's scripts and command lines on the worker's request.
//!
//! The script runner is separate because only it needs the capabilities to switch users and to kill
//! their processes. It has one socket to the worker, no network access and no keys. The root runner
//! keeps all privileges, for the commands that agent.toml gives to root, and those that run
//! outside the sandbox as they did under keepalived.

pub(crate) mod account;
mod catalog;
mod child;
mod descendants;
mod directory;
mod error;
#[cfg(test)]
mod tests;
mod unit_claim;

use super::socket::{PacketError, SeqpacketSocket};
use crate::script_runner::{
    messages::{
        MAX_RUN_BYTES, Program, RunId, ScriptEnd, ScriptReport, ScriptRequest, ScriptSubject,
        evaluate_exit,
    },
    slots::{Owner, Slots},
};
use catalog::Catalog;
pub use catalog::{check_commands, check_new_track_scripts, refused_commands};
use child::Script;
pub use error::RunnerError;
use futures_util::{FutureExt, future::join_all};
use lvs_base::{
    errors::with_sources,
    io::{
        memory,
        privilege::{SCRIPT_RUNNER, drop_privileges, lower_limits, missing},
        runner_channel::{MAX_REPORT_BYTES, RunnerReady, is_packet_socket},
    },
};
use lvs_config::{AgentConfig, load_agent};
use lvs_model::{CommandId, Resource};
use rustix::process::Pid;
use std::{cell::OnceCell, collections::BTreeSet, io, path::Path, sync::Arc, time::Duration};
use tokio::{
    signal::unix::{SignalKind, signal},
    task::{JoinError, JoinSet},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use unit_claim::UnitClaim;

/// A report that is not read within this time is dropped, since the worker is gone or hangs.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A runner reloads before its worker, whose tracks and hooks must not fail in between.
const RELOAD_OVERLAP: Duration = Duration::from_secs(30);

/// Runs the scripts of `config`, read from `file`, until the guard exits. Call this on the main
/// thread before starting any other: scripts are killed when the calling thread exits.
///
/// # Errors
/// Setup failed. The error has also been sent to the guard.
pub fn run(config: &AgentConfig, file: &Path) -> Result<(), RunnerError> {
    serve_stdin(&config.data_dir, || prepare(config), || Catalog::unprivileged(&reread(file)?))
}

/// Like [`run`], for the commands that `config` gives to root.
///
/// # Errors
/// Setup failed. The error has also been sent to the guard.
pub fn run_as_root(config: &AgentConfig, file: &Path) -> Result<(), RunnerError> {
    let prepare = || {
        if !rustix::process::geteuid().is_root() {
            return Err(RunnerError::NotRoot);
        }
        // systemd starts a runner only on demand, whereas a guard may start a spare one.
        let is_on_demand = rustix::process::getppid().is_some_and(Pid::is_init);
        if is_on_demand && !config.needs_root_runner() {
            return Err(RunnerError::NoRootCommands(file.to_owned()));
        }
        Catalog::root(config, file)
    };
    serve_stdin(&config.data_dir, prepare, || {
        let config = reread(file)?;
        let catalog = Catalog::root(&config, file)?;
        // A hook may not be due before the next failover. This must not delay any request.
        let warn = move || {
            for (command, why) in refused_commands(&config) {
                tracing::error!(command, %why, "a command will not run as root");
            }
        };
        std::thread::Builder::new().spawn(warn).map_err(RunnerError::Runtime)?;
        Ok(catalog)
    })
}

fn reread(file: &Path) -> Result<AgentConfig, RunnerError> {
    let config = load_agent(file)?;
    lvs_base::log_filter::set(&config.log);
    Ok(config)
}

fn serve_stdin(
    data_dir: &Path,
    prepare: impl FnOnce() -> Result<Catalog, RunnerError>,
    reload: impl Fn() -> Result<Catalog, RunnerError>,
) -> Result<(), RunnerError> {
    let socket = rustix::io::fcntl_dupfd_cloexec(io::stdin(), 3)
        .map_err(|errno| RunnerError::Runtime(errno.into()))?;
    if !is_packet_socket(&socket) {
        return Err(RunnerError::NoGuard);
    }
    memory::drop_program_pages();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(RunnerError::Runtime)?;
    let unit_claim = OnceCell::new();
    let claim_units = |catalog: &Catalog| {
        if !catalog.resources.is_empty() {
            unit_claim.get_or_init(|| UnitClaim::take(data_dir).ok());
        }
    };
    let prepared = prepare().inspect(claim_units);
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate()).map_err(RunnerError::Runtime)?;
        // `killall -HUP lvs-agent` must not end a runner.
        let _hang_up = signal(SignalKind::hangup()).map_err(RunnerError::Runtime)?;
        let packets = SeqpacketSocket::new(socket).map_err(RunnerError::Runtime)?;
        let greeting: RunnerReady =
            prepared.as_ref().map(drop).map_err(|error| with_sources(error));
        // The first packet never blocks.
        packets
            .send(&greeting, MAX_REPORT_BYTES)
            .await
            .map_err(|error| RunnerError::Runtime(io::Error::other(error)))?;
        let catalog = prepared?;
        let (user, directory) = catalog
            .scripts
            .as_ref()
            .map(|(user, directory)| (&user.name, directory.to_string()))
            .unzip();
        if !catalog.is_empty() {
            tracing::info!(
                user,
                directory,
                commands = catalog.commands.len(),
                "script runner started"
            );
        }
        let mut runner = ScriptServer::new(packets, catalog);
        tokio::select! {
            () = runner.serve(|| reload().inspect(claim_units)) => {}
            // Sent when the guard exits.
            _ = terminate.recv() => {}
        }
        runner.finish(unit_claim.get().and_then(Option::as_ref)).await;
        Ok(())
    })
}

/// Looks up the users, then drops all privileges that the runner does not need.
fn prepare(config: &AgentConfig) -> Result<Catalog, RunnerError> {
    let catalog = Catalog::unprivileged(config)?;
    if let Some((capability, without)) = missing(&SCRIPT_RUNNER)? {
        return Err(RunnerError::Missing { capability, without });
    }
    lower_limits();
    drop_privileges(&SCRIPT_RUNNER, &[])?;
    Ok(catalog)
}

struct ScriptServer {
    packets: Arc<SeqpacketSocket>,
    catalog: Arc<Catalog>,
    /// The catalog before the last reload, and the time until which it may be used.
    previous: Option<(Arc<Catalog>, Instant)>,
    /// The start commands of the units that have not been stopped since.
    started_units: BTreeSet<CommandId>,
    /// Cancelled when the agent is gone.
    ending: CancellationToken,
    /// Each task ends within its timeout, unless the script is stuck in the kernel.
    running: JoinSet<Owner>,
    slots: Slots,
    /// Owners whose slot exhaustion has been logged since they were last idle.
    full: BTreeSet<Owner>,
    /// The ID of the current worker, and a token that is cancelled when another worker takes over.
    worker: (u64, CancellationToken),
}

impl ScriptServer {
    fn new(packets: SeqpacketSocket, catalog: Catalog) -> Self {
        Self {
            packets: packets.into(),
            catalog: catalog.into(),
            previous: None,
            started_units: BTreeSet::new(),
            ending: CancellationToken::new(),
            running: JoinSet::new(),
            slots: Slots::default(),
            full: BTreeSet::new(),
            worker: (0, CancellationToken::new()),
        }
    }

    /// Serves requests until the other end is closed.
    async fn serve(&mut self, reload: impl Fn() -> Result<Catalog, RunnerError>) {
        loop {
            // Both arms are cancel-safe.
            tokio::select! {
                request = self.packets.receive::<ScriptRequest>(MAX_RUN_BYTES) => match request {
                    Ok(Some(request)) => {
                        if request.id.life != self.worker.0 {
                            self.replace_worker(&request, &reload);
                        }
                        if request.program == Program::Reload {
                            self.replace_catalog(request.id, reload()).await;
                        } else {
                            self.dispatch(request);
                        }
                    }
                    Err(error @ PacketError::Codec(_)) => {
                        tracing::warn!(
                            error = %with_sources(&error),
                            "invalid request from the worker"
                        );
                    }
                    Ok(None) => return,
                    Err(error @ PacketError::Socket(_)) => {
                        tracing::warn!(
                            error = %with_sources(&error),
                            "cannot read from the worker"
                        );
                        return;
                    }
                },
                Some(ended) = self.running.join_next() => self.release(ended),
            }
        }
    }

    /// A worker begins with a reload, unless agent.toml has an edit that it has not loaded.
    fn replace_worker(
        &mut self,
        first: &ScriptRequest,
        reload: impl Fn() -> Result<Catalog, RunnerError>,
    ) {
        self.worker.1.cancel();
        self.worker = (first.id.life, CancellationToken::new());
        if first.program != Program::Reload {
            return;
        }
        match reload() {
            Ok(catalog) => self.catalog = catalog.into(),
            Err(error) => tracing::error!(
                error = %with_sources(&error),
                "new and edited commands will not run: cannot reload agent.toml"
            ),
        }
    }

    /// Running scripts go on.
    async fn replace_catalog(&mut self, id: RunId, reloaded: Result<Catalog, RunnerError>) {
        let ended = match reloaded {
            Ok(catalog) => {
                let previous = std::mem::replace(&mut self.catalog, catalog.into());
                self.previous = Some((previous, Instant::now() + RELOAD_OVERLAP));
                ScriptEnd::Exited(0)
            }
            Err(error) => ScriptEnd::Unable(with_sources(&error)),
        };
        send_report(&self.packets, ScriptReport { id, ended, line: String::new() }).await;
    }

    fn catalog_for(&self, program: &Program) -> Arc<Catalog> {
        match &self.previous {
            Some((previous, until)) if Instant::now() < *until && !self.catalog.knows(program) => {
                previous.clone()
            }
            Some(_) | None => self.catalog.clone(),
        }
    }

    fn dispatch(&mut self, request: ScriptRequest) {
        let packets = self.packets.clone();
        let id = request.id;
        while let Some(ended) = self.running.try_join_next() {
            self.release(ended);
        }
        let owner = Owner::from(&request.subject);
        if !self.slots.try_acquire(&owner) {
            if self.full.insert(owner.clone()) {
                tracing::warn!(
                    %owner,
                    "too many scripts running, skipping further ones: they hang or their \
                     interval is too short"
                );
            }
            let ended = ScriptEnd::NotNow(
                "too many scripts of this service are running on this node".to_owned(),
            );
            // Never block here on a worker that floods requests without reading reports.
            let _ = packets
                .send(&ScriptReport { id, ended, line: String::new() }, MAX_REPORT_BYTES)
                .now_or_never();
            return;
        }
        self.follow_units(&request);
        let catalog = self.catalog_for(&request.program);
        let replaced = self.worker.1.clone();
        let ending = self.ending.clone();
        self.running.spawn(async move {
            let is_action = request.subject.is_action();
            // Dropping the run kills its script.
            tokio::select! {
                () = run_one(&packets, &catalog, request, &replaced, &ending) => {}
                () = ending.cancelled(), if !is_action => {}
            }
            owner
        });
    }

    fn follow_units(&mut self, request: &ScriptRequest) {
        let (Program::Command(id), ScriptSubject::Unit) = (&request.program, &request.subject)
        else {
            return;
        };
        for unit in self.catalog.resources.iter().flat_map(|resource| &resource.units) {
            let start = unit.start().id();
            if *id == start {
                self.started_units.insert(start);
            } else if *id == unit.stop().id() {
                self.started_units.remove(&start);
            }
        }
    }

    /// Ends checks and tracks, and lets hooks finish. Units that still run are stopped: the agent
    /// was killed, so their VIPs are moving to another director. There is no `claim` without units,
    /// or if the disk refused it.
    async fn finish(mut self, claim: Option<&UnitClaim>) {
        self.ending.cancel();
        join_all(self.catalog.resources.iter().map(|of| self.stop_units(of, claim))).await;
        // A hook that is still running must not make this runner look like a successor.
        claim.into_iter().for_each(UnitClaim::release);
        while self.running.join_next().await.is_some() {}
    }

    async fn stop_units(&self, resource: &Resource, claim: Option<&UnitClaim>) {
        let units = resource.units.iter().rev();
        for unit in units.filter(|unit| self.started_units.contains(&unit.start().id())) {
            if claim.is_some_and(UnitClaim::yields_to_successor) {
                return tracing::info!(%unit, "the agent is back; leaving its units to it");
            }
            let request = ScriptRequest {
                id: RunId { life: 0, number: 0 },
                program: Program::Command(unit.stop().id()),
                args: Vec::new(),
                timeout: resource.timeout,
                subject: ScriptSubject::Unit,
            };
            let ended = match start(&self.catalog, &request).await {
                Ok(mut script) => script.wait(request.timeout).await.0,
                Err(ended) => ended,
            };
            let (_, result) = evaluate_exit(ended, "", request.timeout);
            tracing::warn!(%unit, %result, "the agent is gone; stopped its unit");
        }
    }

    fn release(&mut self, ended: Result<Owner, JoinError>) {
        // Tasks are aborted only when the set is dropped, so an error is a panic.
        let owner = ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        self.slots.release(&owner);
        if self.slots.is_idle(&owner) {
            self.full.remove(&owner);
        }
    }
}

/// Runs one script. `replaced` is cancelled when a new worker sends its first request, and
/// `ending` when the agent is gone.
async fn run_one(
    packets: &SeqpacketSocket,
    catalog: &Catalog,
    request: ScriptRequest,
    replaced: &CancellationToken,
    ending: &CancellationToken,
) {
    let id = request.id;
    // A dead worker's VIP notify script must not finish after its successor's, since the last one
    // to run wins.
    let is_move = matches!(request.subject, ScriptSubject::Move(_) | ScriptSubject::MoveHook(_));
    match start(catalog, &request).await {
        Err(ended) => send_report(packets, ScriptReport { id, ended, line: String::new() }).await,
        Ok(mut script) => {
            let is_like_keepalived = script.is_like_keepalived();
            // All arms are cancel-safe: `Script` keeps the output read so far.
            let (ended, line) = tokio::select! {
                ended = script.wait(request.timeout) => ended,
                () = replaced.cancelled(), if is_move && !is_like_keepalived => {
                    script.wait(Duration::ZERO).await
                }
                // It may never exit by itself, and the next agent starts it again.
                () = ending.cancelled(), if is_like_keepalived && !request.subject.is_stop() => {
                    script.terminate();
                    script.wait(request.timeout).await
                }
            };
            tracing::debug!(
                program = ?request.program,
                subject = ?request.subject,
                ?ended,
                "script ended"
            );
            send_report(packets, ScriptReport { id, ended, line }).await;
            script.wait_reaped().await;
        }
    }
}

async fn start(catalog: &Catalog, request: &ScriptRequest) -> Result<Script, ScriptEnd> {
    if !request.is_valid() {
        return Err(ScriptEnd::Unable("invalid script request".to_owned()));
    }
    Script::start(catalog.prepare(request).await?, &request.subject)
}

async fn send_report(packets: &SeqpacketSocket, report: ScriptReport) {
    match timeout(REPORT_TIMEOUT, packets.send(&report, MAX_REPORT_BYTES)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(error = %with_sources(&error), "cannot send a report"),
        Err(_elapsed) => tracing::debug!("timeout sending a report"),
    }
}

/// Serves requests without dropping privileges, for tests.
#[cfg(test)]
async fn serve(socket: std::os::fd::OwnedFd, catalog: Catalog) {
    let mut runner = ScriptServer::new(SeqpacketSocket::new(socket).expect("a socket"), catalog);
    runner.serve(|| Err(RunnerError::NoGuard)).await;
    runner.finish(None).await;
}
