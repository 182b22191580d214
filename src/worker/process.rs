//! Runs the worker process: signals, the admin API, and cluster membership.
//!
//! The worker serves the admin API for its whole lifetime. While the node belongs to a cluster, it
//! also runs one `Member`.
//!
//! ```text
//!            init, join, recover             started
//!  Outside ───────────────────────▶ starting ───────▶ Running
//!     ▲                              │    ▲              │
//!     │                        error ▼    │ retry        │
//!     │                            NotStarted            │
//!     └─────────────────────── leave ────────────────────┘
//! ```

use crate::{
    admin::{Agent, WorkerState, authorisation},
    faults_task::{LASTING_SOURCES, WorkerFaults},
    lifecycle::{
        enrol_task::Enrolment,
        member::{Member, Stage},
        member_error::MemberError,
        remote_task::RemoteApi,
        requests::{self, PendingEntry, WorkerRequest},
        running::{Ended, Running},
        start_retry::{Next, NotStarted, Reread, StartRetry},
        threads::Threads,
        volume_task::Damage,
    },
    reload::{LoadedSettings, Reloader, SettingsSource},
};
use lvs_base::{
    build_info,
    errors::with_sources,
    io::{follow::restart_on_change, memory, task_thread::TaskThread},
    tasks::{TaskFault, Tasks},
};
use lvs_cluster::{
    gossip::BuildInfo,
    members::{NodeIdentity, Past},
    raft::{RaftFault, StoreError},
};
use lvs_config::AgentConfig;
use lvs_health::{RunnerChannelError, ScriptRunner};
use lvs_host::ConditionBoard;
use lvs_kernel::io::address::is_local_address;
use lvs_model::Level;
use lvs_vip::guard::{ChannelError, GuardChannel, OtherBuild, guard_version, is_withdrawn};
use std::{sync::Arc, time::Duration};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{Notify, mpsc, watch},
};
use tokio_util::sync::CancellationToken;

/// The longest time that admin requests wait for the first start of the member.
const FIRST_START_WAIT: Duration = Duration::from_secs(2);
/// Capacity of the API request queue. The API runs one change at a time, besides `recover`.
const REQUEST_QUEUE: usize = 1;
/// Each `status` makes a request to the reloader too.
const RELOAD_QUEUE: usize = 4;

/// A fatal worker error. The guard restarts the worker.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The guard's protocol version is incompatible.
    #[error(transparent)]
    OtherBuild(#[from] OtherBuild),
    /// The channel to the guard is unavailable.
    #[error(transparent)]
    Channel(#[from] ChannelError),
    /// Scripts are configured, but the channel to the script runner is unavailable.
    #[error(transparent)]
    Runner(#[from] RunnerChannelError),
    /// The API socket cannot be bound.
    #[error(transparent)]
    Api(#[from] lvs_api::BindError),
    #[error("cannot install signal handlers")]
    Signals(#[source] std::io::Error),
    #[error("cannot start a thread")]
    Thread(#[source] std::io::Error),
    /// A process-wide task ended.
    #[error(transparent)]
    Task(#[from] TaskFault),
    /// The member cannot start, and retrying in this process would not help.
    #[error(transparent)]
    NotStarted(#[from] NotStarted),
    /// The running member failed.
    #[error(transparent)]
    Member(#[from] MemberError),
}

impl AgentError {
    /// True if the guard died or stalled. The worker is then restarted without anyone's help.
    pub fn is_guard_lost(&self) -> bool {
        match self {
            Self::Member(MemberError::Guard(_)) => true,
            Self::Member(MemberError::Raft(RaftFault::Store(error))) => {
                matches!(**error, StoreError::GuardUnavailable { .. })
            }
            _ => false,
        }
    }
}

/// Runs the worker until the guard or a signal stops it. `config` was read from `file`.
pub async fn run(config: AgentConfig, file: SettingsSource) -> Result<(), AgentError> {
    let guard_version = guard_version()?;
    // Bind first: once the guard receives a message from this worker, it reports the node as ready.
    let listener =
        lvs_api::AdminListener::bind(&config.socket).inspect_err(|_| file.keep_edit())?;
    // A mistake in a setting for monitoring must not keep a director down.
    let readers = listener.readers();
    if let Err(error) = readers.admit(config.socket_group.as_deref()) {
        tracing::error!(%error, "`socket_group` has no effect, so only root can use the socket");
    }
    let tasks = Tasks::default();
    let threads = Threads::start().map_err(AgentError::Thread)?;
    let (mut guard, scripts) = connect(&config, &file, &tasks, &threads)?;
    let stop = guard.stop.clone();
    stop_on_signals(&tasks, stop.clone())?;
    release_memory_periodically(&tasks, stop.clone());
    // Signals go to the reloader, which then wakes the tasks that wait on `guard.reload`.
    let signalled = std::mem::take(&mut guard.reload);
    reload_on_signals(&tasks, signalled.clone(), stop.clone())?;
    guard.handle.settings(&config).map_err(MemberError::from)?;
    let config = Arc::new(config);
    // It outlives the member, whose tasks take a closed channel for a fault.
    let loaded = watch::Sender::new(config.clone());
    let (reloads, reloads_rx) = mpsc::channel(RELOAD_QUEUE);
    let (stage, stage_rx) = watch::channel(Stage::Outside);
    let (withdrawn, withdrawn_rx) = watch::channel(is_withdrawn());
    let (requests_tx, requests_rx) = mpsc::channel(REQUEST_QUEUE);
    let no_fence = guard.no_fence.clone();
    let build = build_info(&guard_version);
    let (report_http, http_problem) = watch::channel(None);
    let board = ConditionBoard::new(config.node.clone());
    let faults = WorkerFaults {
        board: board.clone(),
        guard_version: guard_version.clone(),
        http_problem,
        withdrawn: withdrawn_rx,
    };
    tasks.spawn("faults", &stop, faults.run(stop.clone()));
    let worker_state = WorkerState {
        reloads,
        guard_version,
        stage: stage_rx.clone(),
        no_fence,
        board: board.clone(),
    };
    let agent = Arc::new(Agent::new(config.clone(), worker_state, requests_tx));
    let mut first_stage = stage_rx.clone();
    let serve = lvs_api::serve(listener, agent.clone(), stop.clone());
    let serving = tasks.spawn("admin api", &stop, async move {
        // Until the member has tried to start, every answer would be "not in a cluster".
        let _ = tokio::time::timeout(FIRST_START_WAIT, first_stage.changed()).await;
        serve.await
    });
    tasks.spawn(
        "http",
        &stop,
        serve_http(loaded.subscribe(), agent.clone(), report_http, stop.clone()),
    );
    let settings = LoadedSettings {
        file: file.clone(),
        loaded: loaded.clone(),
        has_bgp_groups: config.bgp.is_some(),
        guard: guard.handle.clone(),
        scripts: scripts.clone(),
        readers,
        tasks: tasks.clone(),
        stop: stop.clone(),
    };
    let reloader = Reloader::new(settings, agent.clone(), stage_rx.clone(), guard.reload.clone());
    tasks.spawn("reload", &stop, reloader.run(reloads_rx, signalled));
    let remote = RemoteApi {
        admin: agent,
        authoriser: Arc::new(authorisation::ClusterAuthoriser::new(stage_rx)),
    };
    tracing::info!(
        node = %config.node,
        roles = %config.roles,
        version = build_info::version(),
        "worker started"
    );
    let worker = Worker {
        config,
        loaded: loaded.subscribe(),
        build,
        guard,
        scripts,
        threads,
        remote,
        withdrawn,
        board,
        requests: requests_rx,
        has_left: false,
        stop: stop.clone(),
    };
    // A node that cannot start takes any edit that needs no new guard.
    let address = worker.config.address;
    let reread = move || {
        let edited = file.read().ok().filter(|edited| edited.config.address == address)?;
        file.keep(&edited);
        Some(Arc::unwrap_or_clone(edited.config))
    };
    let running_worker = worker.run_until_stopped(stage, Box::new(reread));
    tokio::pin!(running_worker);
    // Cancel-safe: the lifecycle future is awaited again below, and a fault is not consumed.
    let ended = tokio::select! {
        ended = &mut running_worker => ended,
        fault = tasks.failed() => {
            stop.cancel();
            running_worker.await.and(Err(fault.into()))
        }
    };
    stop.cancel();
    // The server enforces its own deadlines on requests in flight.
    let _ = serving.await;
    ended
}

/// Serves `[http]` whenever agent.toml has that table.
async fn serve_http(
    mut loaded: watch::Receiver<Arc<AgentConfig>>,
    agent: Arc<Agent>,
    problem: watch::Sender<Option<String>>,
    stop: CancellationToken,
) -> std::io::Result<()> {
    if loaded.wait_for(|config| config.http.is_some()).await.is_err() {
        return Ok(());
    }
    let thread = Threads::start_http()?;
    let serving = async move {
        agent.start_counting().await;
        let serve = move |config: Arc<AgentConfig>, stop: CancellationToken| {
            let agent = agent.clone();
            let problem = problem.clone();
            async move {
                let Some(http) = config.http.clone() else { return stop.cancelled().await };
                lvs_web::serve(http, config.node.clone(), agent, problem, stop).await;
            }
        };
        restart_on_change(loaded, |config| config.http.clone(), stop, serve).await;
    };
    thread.run(serving).await;
    Ok(())
}

/// Serves the channels to the guard and to the script runner on the deciding thread.
fn connect(
    config: &AgentConfig,
    file: &SettingsSource,
    tasks: &Tasks,
    threads: &Threads,
) -> Result<(GuardChannel, ScriptRunner), AgentError> {
    let watching = threads.clone().watch(TaskThread::current());
    let _entered = threads.decisions.enter();
    let guard = GuardChannel::from_inherited(tasks)?;
    let scripts = ScriptRunner::from_inherited(config, tasks, &guard.stop)?;
    // Otherwise the runners keep the commands of the previous worker, as this one does.
    if file.read().is_ok_and(|on_disk| *on_disk.config == *config) {
        scripts.reload_in_background(tasks, &guard.stop);
    }
    tasks.spawn("thread watch", &guard.stop, watching);
    Ok((guard, scripts))
}

/// The resources of one worker process.
struct Worker {
    config: Arc<AgentConfig>,
    loaded: watch::Receiver<Arc<AgentConfig>>,
    build: BuildInfo,
    guard: GuardChannel,
    scripts: ScriptRunner,
    threads: Threads,
    remote: RemoteApi,
    /// True while an administrator has withdrawn this node. Reset by a guard restart or by `leave`.
    withdrawn: watch::Sender<bool>,
    board: ConditionBoard,
    requests: mpsc::Receiver<WorkerRequest>,
    /// Set by `leave`, which ends enrolment in this process. [`Past`] limits it in later ones.
    has_left: bool,
    stop: CancellationToken,
}

impl Worker {
    /// Alternates between being outside a cluster and being a member. If the member cannot start,
    /// retries while the API reports the reason.
    async fn run_until_stopped(
        mut self,
        stage: watch::Sender<Stage>,
        reread: Reread,
    ) -> Result<(), AgentError> {
        let config = self.config.clone();
        let stop = self.stop.clone();
        let mut waiting = StartRetry::new(&config, &reread, &stage, &stop);
        let mut damage = Damage::default();
        loop {
            let mut pending_entry = None;
            let (member, running) = match self.start(&stage, &mut pending_entry).await {
                Ok(Some(started)) => started,
                Ok(None) => return Ok(()),
                Err(why) => {
                    if let Some(pending_entry) = pending_entry {
                        pending_entry.cannot_start(&with_sources(&why));
                    }
                    if why.is_data_damaged() && damage.give_up(&config).await {
                        tracing::warn!("moved this node's damaged data aside: enrolling again");
                        self.guard.handle.leave().await.map_err(MemberError::from)?;
                        return Ok(());
                    }
                    match waiting
                        .wait(why, &self.guard, &mut self.requests, &self.withdrawn)
                        .await?
                    {
                        Next::Retry => continue,
                        Next::Exit => return Ok(()),
                    }
                }
            };
            let raft = member.raft().clone();
            waiting.started(member, &self.guard).map_err(MemberError::from)?;
            if let Some(pending_entry) = pending_entry {
                pending_entry.reply_when_applied(raft);
            }
            let ended = running.until_ended(&mut self.requests, &self.stop).await;
            self.board.retain(&LASTING_SOURCES);
            stage.send_replace(Stage::Outside);
            match ended? {
                Ended::Stopped => return Ok(()),
                Ended::Left { reply, answer } => {
                    tracing::info!(node = %self.config.node, "left the cluster");
                    self.withdrawn.send_replace(false);
                    self.has_left = true;
                    // The API caller may have timed out; the node has left regardless.
                    let _ = reply.send(answer);
                }
            }
        }
    }

    /// Waits until the node enters a cluster, with the settings of the last reload.
    async fn wait_for_cluster(
        &mut self,
        stage: &watch::Sender<Stage>,
    ) -> Option<(NodeIdentity, Option<PendingEntry>)> {
        loop {
            let config = self.loaded.borrow_and_update().clone();
            let stop = self.stop.child_token();
            stage.send_replace(Stage::Outside);
            let show = |why: &str| stage.send_if_modified(|stage| stage.wait_for_cluster(why));
            let enrolment = if self.has_left { None } else { Enrolment::new(&config, &show) };
            let serving = requests::serve_outside(&config, &mut self.requests, enrolment, &stop);
            tokio::pin!(serving);
            // It is awaited in either arm, since a join that has begun must finish.
            tokio::select! {
                entered = &mut serving => return entered,
                Ok(()) = self.loaded.changed() => stop.cancel(),
            }
            if let Some(entered) = serving.await {
                return Some(entered);
            }
        }
    }

    /// Tries once to start the member. Returns `None` if stopped while outside a cluster. A pending
    /// `init` or `join` reply is left in `pending_entry`.
    async fn start(
        &mut self,
        stage: &watch::Sender<Stage>,
        pending_entry: &mut Option<PendingEntry>,
    ) -> Result<Option<(Arc<Member>, Running)>, NotStarted> {
        let config = self.config.clone();
        let identity = match NodeIdentity::load(&config.data_dir)? {
            Some(identity) => identity,
            None => match self.wait_for_cluster(stage).await {
                Some((identity, by)) => {
                    *pending_entry = by;
                    identity
                }
                None => return Ok(None),
            },
        };
        if let Err(error) = Past::clear(&config.data_dir) {
            tracing::warn!(error = with_sources(&error), "cannot remove an outdated mark");
        }
        if !is_local_address(config.address.ip()) {
            return Err(NotStarted::Address(config.address.ip()));
        }
        tracing::debug!(
            node = %config.node,
            id = %identity.node_id,
            cluster = identity.cluster_id,
            "starting as a cluster member"
        );
        let identity_and_build = (identity, self.build.clone());
        Ok(Some(
            Member::start(
                self.loaded.clone(),
                identity_and_build,
                &mut self.guard,
                &self.scripts,
                &self.threads,
                &self.remote,
                (&self.withdrawn, &self.board),
            )
            .await?,
        ))
    }
}

/// A guard of another version does not report its supported levels, so it pins the node to the
/// level of the previous release.
fn build_info(guard_version: &str) -> BuildInfo {
    let old_guard = (guard_version != build_info::version()).then(|| guard_version.to_owned());
    let max_level = if old_guard.is_some() { Level::MIN } else { Level::MAX };
    BuildInfo {
        commit: build_info::commit().map(str::to_owned),
        max_level,
        old_guard,
        reports_restarts: true,
    }
}

fn stop_on_signals(tasks: &Tasks, stop: CancellationToken) -> Result<(), AgentError> {
    let mut terminate = signal(SignalKind::terminate()).map_err(AgentError::Signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(AgentError::Signals)?;
    tasks.spawn("stop signals", &stop.clone(), async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = stop.cancelled() => {}
        }
        stop.cancel();
    });
    Ok(())
}

/// Reading a large kernel table leaves megabytes of free memory between lasting allocations.
fn release_memory_periodically(tasks: &Tasks, stop: CancellationToken) {
    const INTERVAL: Duration = Duration::from_secs(10);
    tasks.spawn("free memory", &stop.clone(), async move {
        while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            memory::release_free_pages();
        }
    });
}

/// Handles a SIGHUP sent directly to the worker like one that the guard forwards.
fn reload_on_signals(
    tasks: &Tasks,
    reload: Arc<Notify>,
    stop: CancellationToken,
) -> Result<(), AgentError> {
    let mut hang_up = signal(SignalKind::hangup()).map_err(AgentError::Signals)?;
    tasks.spawn("reload signals", &stop.clone(), async move {
        // Cancel-safe: a stopping worker has no use for a pending signal.
        while let Some(Some(())) = stop.run_until_cancelled(hang_up.recv()).await {
            reload.notify_one();
        }
    });
    Ok(())
}
