//! The worker's client of the script runner. Sends requests and routes each report to the waiting
//! caller.

use super::socket::{PacketError, SeqpacketSocket};
use crate::{
    result::ProbeOutcome,
    script_runner::messages::{
        COMMAND_WITH_ARGS, MAX_RUN_BYTES, Program, RUNNER_EXITED, RunId, SCRIPTS_DISABLED,
        ScriptEnd, ScriptReport, ScriptRequest, ScriptSubject, evaluate_exit,
    },
};
use lvs_base::{
    io::{
        deadline::PeerDeadline,
        inherit::{self, NotInherited},
        runner_channel::{
            MAX_REPORT_BYTES, ROOT_RUNNER_FD, RUNNER_FD, is_connected, is_packet_socket,
        },
    },
    tasks::Tasks,
};
use lvs_config::AgentConfig;
use lvs_model::{Event, GroupMove, ScriptName, ServerName, ServiceName, ShellCommand};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    os::fd::OwnedFd,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};
use tokio::{
    sync::{oneshot, watch},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// The runner kills a script at its timeout and reports at once. A report later than this means
/// that the runner hangs.
const GRACE: Duration = Duration::from_secs(5);
/// A runner also ends with a killed guard. The worker then follows, and has nothing to report.
const EXIT_NOTICE_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug, thiserror::Error)]
pub enum RunnerChannelError {
    #[error("{RUNNER_FD} is not a socket: the worker is started by `lvs-agent run`, not by hand")]
    NotASocket,
    #[error("cannot use the socket to the script runner")]
    Socket(#[source] io::Error),
}

/// The connections to the script runner and the root runner. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ScriptRunner {
    unprivileged: Option<Arc<RunnerSocket>>,
    root: Arc<OnceLock<Arc<RunnerSocket>>>,
    /// The socket for a root runner that systemd starts on demand.
    spare_root: Option<Arc<OwnedFd>>,
    /// The only commands that a check, and so the cluster file, can name.
    checks: watch::Sender<BTreeMap<ScriptName, ShellCommand>>,
}

#[derive(Debug)]
struct RunnerSocket {
    packets: SeqpacketSocket,
    worker_id: u64,
    waiting: Mutex<PendingReports>,
}

#[derive(Debug)]
enum PendingReports {
    /// Report senders by run number, one per run in flight.
    For {
        next: u64,
        reports: HashMap<u64, oneshot::Sender<ScriptReport>>,
    },
    RunnerGone,
}

impl ScriptRunner {
    /// A client for a node that runs no scripts.
    pub fn off() -> Self {
        Self::default()
    }

    /// Connects over the inherited sockets, if there are any. Call this once, before anything else
    /// opens files.
    ///
    /// # Errors
    /// An inherited descriptor is unusable.
    pub fn from_inherited(
        config: &AgentConfig,
        tasks: &Tasks,
        stop: &CancellationToken,
    ) -> Result<Self, RunnerChannelError> {
        let take = |variable| match inherit::take(variable) {
            Err(NotInherited::Unset) => Ok(None),
            Ok(fd) if is_packet_socket(&fd) => Ok(Some(fd)),
            Ok(_) | Err(NotInherited::NotOpen) => Err(RunnerChannelError::NotASocket),
        };
        Self::serve(take(RUNNER_FD)?, take(ROOT_RUNNER_FD)?, &config.commands, tasks, stop)
            .map_err(RunnerChannelError::Socket)
    }

    /// Makes the runners read the agent.toml with which this worker has started.
    pub fn reload_in_background(&self, tasks: &Tasks, stop: &CancellationToken) {
        for socket in self.unprivileged.iter().chain(self.root.get()) {
            let socket = socket.clone();
            let stopped = stop.clone();
            tasks.spawn("runner greeting", stop, async move {
                // The runner logs a failure.
                stopped.run_until_cancelled(socket.reload()).await;
                stopped.cancelled().await;
            });
        }
    }

    /// Connects over the sockets of the runners that exist.
    ///
    /// # Errors
    /// A socket cannot be registered with the runtime.
    pub fn serve(
        unprivileged: Option<OwnedFd>,
        root: Option<OwnedFd>,
        checks: &BTreeMap<ScriptName, ShellCommand>,
        tasks: &Tasks,
        stop: &CancellationToken,
    ) -> io::Result<Self> {
        let connect =
            |fd: Option<OwnedFd>| fd.map(|fd| RunnerSocket::connect(fd, tasks, stop)).transpose();
        let (root, spare_root) = match root {
            Some(socket) if !is_connected(&socket) => (None, Some(Arc::new(socket))),
            root => (root, None),
        };
        Ok(Self {
            unprivileged: connect(unprivileged)?,
            root: Arc::new(connect(root)?.map_or_default(OnceLock::from)),
            spare_root,
            checks: watch::Sender::new(checks.clone()),
        })
    }

    /// True if the runners that `config` needs are running, or can still be started.
    pub fn can_serve(&self, config: &AgentConfig) -> bool {
        let has_root = self.root.get().is_some() || self.spare_root.is_some();
        (self.unprivileged.is_some() || !config.needs_script_runner())
            && (has_root || !config.needs_root_runner())
    }

    /// The socket that must be connected before a command can run as root, if there is one.
    pub fn spare_root(&self) -> Option<Arc<OwnedFd>> {
        self.spare_root.clone().filter(|_| self.root.get().is_none())
    }

    /// Starts to use [`Self::spare_root`], which has been connected.
    ///
    /// # Errors
    /// The socket cannot be registered with the runtime.
    pub fn attach_root(&self, tasks: &Tasks, stop: &CancellationToken) -> io::Result<()> {
        if let Some(spare) = self.spare_root() {
            let socket = RunnerSocket::connect(spare.try_clone()?, tasks, stop)?;
            self.root.get_or_init(|| socket);
        }
        Ok(())
    }

    /// Makes the runners read agent.toml again, which now contains `config`.
    ///
    /// # Errors
    /// The reason why a runner that `config` needs could not.
    pub async fn reload(&self, config: &AgentConfig) -> Result<(), String> {
        let runners = [
            (self.root.get(), config.needs_root_runner()),
            (self.unprivileged.as_ref(), config.needs_script_runner()),
        ];
        for (socket, is_needed) in runners {
            if let Some(socket) = socket
                && let ScriptEnd::Unable(why) = socket.reload().await
                && is_needed
            {
                return Err(why);
            }
        }
        self.checks.send_replace(config.commands.clone());
        Ok(())
    }

    /// Runs a hook's command for this node's new state in a VIP group.
    ///
    /// # Errors
    /// The command could not be run or failed.
    pub async fn run_move_hook(
        &self,
        command: &ShellCommand,
        what: &GroupMove,
        limit: Duration,
    ) -> Result<(), String> {
        self.run_action(ScriptSubject::MoveHook(what.clone()), command, limit).await
    }

    /// Runs a hook's command for a service or one of its servers.
    ///
    /// # Errors
    /// The command could not be run or failed.
    pub async fn run_pool_hook(
        &self,
        command: &ShellCommand,
        service: &ServiceName,
        server: Option<&ServerName>,
        limit: Duration,
    ) -> Result<(), String> {
        let subject = ScriptSubject::PoolHook { service: service.clone(), server: server.cloned() };
        self.run_action(subject, command, limit).await
    }

    /// Runs the command that starts or stops a unit.
    ///
    /// # Errors
    /// The command could not be run or failed.
    pub async fn control_unit(
        &self,
        command: &ShellCommand,
        limit: Duration,
    ) -> Result<(), String> {
        self.run_action(ScriptSubject::Unit, command, limit).await
    }

    /// Runs the command that shows a unit's state, and returns its output if it succeeds.
    /// Cancel-safe.
    pub async fn show_unit(&self, command: &ShellCommand, limit: Duration) -> Option<String> {
        let (ended, line) = self.run_command(ScriptSubject::Unit, command, limit).await;
        matches!(ended, ScriptEnd::Exited(0)).then_some(line)
    }

    async fn run_action(
        &self,
        subject: ScriptSubject,
        command: &ShellCommand,
        limit: Duration,
    ) -> Result<(), String> {
        let (ended, line) = self.run_command(subject, command, limit).await;
        let (outcome, reason) = evaluate_exit(ended, &line, limit);
        if outcome == ProbeOutcome::Passed { Ok(()) } else { Err(reason.to_string()) }
    }

    /// Runs a notify script for an event. Returns shortly after `limit` at the latest.
    ///
    /// # Errors
    /// The script could not be run or failed.
    pub async fn notify_event(
        &self,
        script: &ScriptName,
        event: &Event,
        limit: Duration,
    ) -> Result<(), String> {
        // The names of all nodes would not fit into a request.
        let event = Event { seen_by: BTreeSet::new(), ..event.clone() };
        match self.run_and_evaluate(ScriptSubject::Event(event), script, &[], limit).await {
            (ProbeOutcome::Passed, _) => Ok(()),
            (ProbeOutcome::Failed | ProbeOutcome::Skipped | ProbeOutcome::Unable, why) => Err(why),
        }
    }

    /// Runs a notify script for this node's new state in a VIP group. Returns shortly after `limit`
    /// at the latest.
    ///
    /// # Errors
    /// The script could not be run or failed.
    pub async fn notify_move(
        &self,
        script: &ScriptName,
        what: &GroupMove,
        limit: Duration,
    ) -> Result<(), String> {
        match self
            .run_and_evaluate(ScriptSubject::Move(what.clone()), script, &what.args(), limit)
            .await
        {
            (ProbeOutcome::Passed, _) => Ok(()),
            (ProbeOutcome::Failed | ProbeOutcome::Skipped | ProbeOutcome::Unable, why) => Err(why),
        }
    }

    /// Runs a script and returns its outcome with the reason.
    pub(crate) async fn run_and_evaluate(
        &self,
        subject: ScriptSubject,
        script: &ScriptName,
        args: &[String],
        limit: Duration,
    ) -> (ProbeOutcome, String) {
        let (ended, line) = self.run(subject, script, args, limit).await;
        let (outcome, reason) = evaluate_exit(ended, &line, limit);
        (outcome, reason.to_string())
    }

    /// Runs a script and returns how it ended and its first output line. Returns within `limit`
    /// plus [`GRACE`].
    pub(crate) async fn run(
        &self,
        subject: ScriptSubject,
        script: &ScriptName,
        args: &[String],
        limit: Duration,
    ) -> (ScriptEnd, String) {
        let Some(socket) = &self.unprivileged else {
            return (ScriptEnd::Unable(SCRIPTS_DISABLED.to_owned()), String::new());
        };
        let program = Program::Script(script.clone());
        let args = args.to_vec();
        let request = |id| ScriptRequest { id, program, args, timeout: limit, subject };
        let ScriptReport { ended, line, .. } = socket.run(request, limit).await;
        (ended, line)
    }

    /// Like [`Self::run`], but a `[[command]]` of that name takes precedence over a file.
    pub(crate) async fn run_check(
        &self,
        subject: ScriptSubject,
        script: &ScriptName,
        args: &[String],
        limit: Duration,
    ) -> (ScriptEnd, String) {
        let command = self.checks.borrow().get(script).cloned();
        match &command {
            Some(command) if args.is_empty() => self.run_command(subject, command, limit).await,
            Some(_) => (ScriptEnd::Unable(COMMAND_WITH_ARGS.to_owned()), String::new()),
            None => self.run(subject, script, args, limit).await,
        }
    }

    /// Like [`Self::run`], for a command line of agent.toml.
    pub(crate) async fn run_command(
        &self,
        subject: ScriptSubject,
        command: &ShellCommand,
        limit: Duration,
    ) -> (ScriptEnd, String) {
        let socket =
            if command.needs_root_runner() { self.root.get() } else { self.unprivileged.as_ref() };
        let Some(socket) = socket else {
            let why = format!(
                "no runner for commands of {} was started: restart the agent",
                command.user
            );
            return (ScriptEnd::Unable(why), String::new());
        };
        let program = Program::Command(command.id());
        let request = |id| ScriptRequest { id, program, args: Vec::new(), timeout: limit, subject };
        let ScriptReport { ended, line, .. } = socket.run(request, limit).await;
        (ended, line)
    }
}

impl RunnerSocket {
    fn connect(fd: OwnedFd, tasks: &Tasks, stop: &CancellationToken) -> io::Result<Arc<Self>> {
        let waiting = Mutex::new(PendingReports::For { next: 0, reports: HashMap::new() });
        let socket = Arc::new(Self {
            packets: SeqpacketSocket::new(fd)?,
            worker_id: rand::random(),
            waiting,
        });
        let reader = socket.clone();
        let stopped = stop.clone();
        tasks.spawn("script reports", stop, async move {
            read_reports(reader).await;
            // The runner is gone, and restarting the worker would not bring it back. Script checks
            // report "unable" from now on.
            stopped.cancelled().await;
        });
        Ok(socket)
    }

    async fn reload(&self) -> ScriptEnd {
        let request = |id| ScriptRequest {
            id,
            program: Program::Reload,
            args: Vec::new(),
            timeout: GRACE,
            subject: ScriptSubject::Unit,
        };
        self.run(request, GRACE).await.ended
    }

    async fn run(
        &self,
        request: impl FnOnce(RunId) -> ScriptRequest,
        limit: Duration,
    ) -> ScriptReport {
        let empty_report = |id, ended| ScriptReport { id, ended, line: String::new() };
        let Some(mut awaited) = self.register() else {
            return empty_report(
                RunId { life: self.worker_id, number: 0 },
                ScriptEnd::Unable(RUNNER_EXITED.to_owned()),
            );
        };
        let id = RunId { life: self.worker_id, number: awaited.number };
        let exchange = async {
            match self.packets.send(&request(id), MAX_RUN_BYTES).await {
                Ok(()) => (&mut awaited.report).await.unwrap_or_else(|_| {
                    empty_report(id, ScriptEnd::Unable(RUNNER_EXITED.to_owned()))
                }),
                Err(PacketError::Socket(_)) => {
                    empty_report(id, ScriptEnd::Unable(RUNNER_EXITED.to_owned()))
                }
                Err(error @ PacketError::Codec(_)) => {
                    empty_report(id, ScriptEnd::Unable(error.to_string()))
                }
            }
        };
        let hangs = || {
            empty_report(
                id,
                ScriptEnd::Unable(
                    "the script runner is not responding: restart the agent".to_owned(),
                ),
            )
        };
        PeerDeadline::after(limit + GRACE).wait(exchange).await.unwrap_or_else(hangs)
    }

    /// Registers a run, so that its report can be awaited. Returns `None` if the runner is gone.
    fn register(&self) -> Option<AwaitedReport<'_>> {
        match &mut *self.waiting.lock().expect("lock is not poisoned") {
            PendingReports::RunnerGone => None,
            PendingReports::For { next, reports } => {
                let (sender, report) = oneshot::channel();
                *next += 1;
                reports.insert(*next, sender);
                Some(AwaitedReport { socket: self, number: *next, report })
            }
        }
    }

    fn deliver(&self, report: ScriptReport) {
        // A report for a previous worker.
        if report.id.life != self.worker_id {
            return;
        }
        if let PendingReports::For { reports, .. } =
            &mut *self.waiting.lock().expect("lock is not poisoned")
            && let Some(waiter) = reports.remove(&report.id.number)
        {
            // The caller may have given up meanwhile.
            let _ = waiter.send(report);
        }
    }
}

/// A run whose report is awaited. Dropping it unregisters the run.
struct AwaitedReport<'a> {
    socket: &'a RunnerSocket,
    number: u64,
    report: oneshot::Receiver<ScriptReport>,
}

impl Drop for AwaitedReport<'_> {
    fn drop(&mut self) {
        if let PendingReports::For { reports, .. } =
            &mut *self.socket.waiting.lock().expect("lock is not poisoned")
        {
            reports.remove(&self.number);
        }
    }
}

async fn read_reports(line: Arc<RunnerSocket>) {
    let error = loop {
        match line.packets.receive::<ScriptReport>(MAX_REPORT_BYTES).await {
            Ok(Some(report)) => line.deliver(report),
            Err(error @ PacketError::Codec(_)) => {
                tracing::warn!(%error, "invalid message from the script runner")
            }
            Ok(None) => break None,
            Err(PacketError::Socket(error)) => break Some(error),
        }
    };
    // Dropping the senders wakes all waiting callers.
    *line.waiting.lock().expect("lock is not poisoned") = PendingReports::RunnerGone;
    sleep(EXIT_NOTICE_DELAY).await;
    tracing::error!(
        error = error.map(tracing::field::display),
        "script runner exited, script checks are unavailable on this node: restart the agent"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::{runner_channel, test_clock};
    use lvs_model::{Environment, RunAs};
    use std::assert_matches;
    use tokio::task::JoinHandle;

    fn runner() -> (ScriptRunner, SeqpacketSocket) {
        let (worker, runner) = runner_channel::pair().unwrap();
        (
            ScriptRunner::serve(
                Some(worker),
                None,
                &BTreeMap::new(),
                &Tasks::default(),
                &CancellationToken::new(),
            )
            .unwrap(),
            SeqpacketSocket::new(runner).unwrap(),
        )
    }

    fn spawn_probe(scripts: &ScriptRunner, script: &str) -> JoinHandle<(ProbeOutcome, String)> {
        let scripts = scripts.clone();
        let script = script.parse().unwrap();
        tokio::spawn(async move {
            scripts.run_and_evaluate(subject(), &script, &[], Duration::from_secs(1)).await
        })
    }

    fn subject() -> ScriptSubject {
        ScriptSubject::Server {
            secret_args: Vec::new(),
            address: "10.0.0.21:3306".parse().unwrap(),
            service: "sql".parse().unwrap(),
            server: "r1".parse().unwrap(),
        }
    }

    async fn request(runner: &SeqpacketSocket) -> ScriptRequest {
        runner.receive(MAX_RUN_BYTES).await.unwrap().unwrap()
    }

    async fn report(runner: &SeqpacketSocket, id: RunId, code: i32, line: &str) {
        let report = ScriptReport { id, ended: ScriptEnd::Exited(code), line: line.to_owned() };
        runner.send(&report, MAX_REPORT_BYTES).await.unwrap();
    }

    fn unable(why: &str) -> (ProbeOutcome, String) {
        (ProbeOutcome::Unable, why.to_owned())
    }

    #[tokio::test(start_paused = true)]
    async fn reports_are_routed_by_id_and_worker() {
        let _clock = test_clock::stop();
        let (scripts, runner) = runner();
        let first = spawn_probe(&scripts, "a");
        let a = request(&runner).await;
        let second = spawn_probe(&scripts, "b");
        let b = request(&runner).await;
        assert_eq!((a.program, a.subject), (Program::Script("a".parse().unwrap()), subject()));
        report(&runner, RunId { life: a.id.life.wrapping_add(1), ..a.id }, 9, "a former worker's")
            .await;
        report(&runner, b.id, 0, "").await;
        report(&runner, a.id, 2, "no").await;
        assert_eq!(second.await.unwrap(), (ProbeOutcome::Passed, "exit 0".to_owned()));
        assert_eq!(first.await.unwrap(), (ProbeOutcome::Failed, "exit 2: no".to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn runner_exit_fails_pending_and_later_runs() {
        let _clock = test_clock::stop();
        let (scripts, runner) = runner();
        let waiting = spawn_probe(&scripts, "a");
        request(&runner).await;
        drop(runner);
        assert_eq!(waiting.await.unwrap(), unable(RUNNER_EXITED));
        assert_eq!(spawn_probe(&scripts, "a").await.unwrap(), unable(RUNNER_EXITED));
    }

    #[tokio::test(start_paused = true)]
    async fn hung_runner_times_out() {
        let (scripts, _runner) = runner();
        assert_eq!(
            spawn_probe(&scripts, "a").await.unwrap(),
            unable("the script runner is not responding: restart the agent")
        );
        let Some(line) = &scripts.unprivileged else { panic!("the client is connected") };
        assert_matches!(&*line.waiting.lock().unwrap(), PendingReports::For { reports, .. } if reports.is_empty());
    }

    #[tokio::test]
    async fn check_cannot_pass_arguments_to_a_command() {
        let name: ScriptName = "dig".parse().unwrap();
        let command = ShellCommand {
            line: "eval \"$1\"".to_owned(),
            user: RunAs::Root,
            environment: Environment::Agent,
        };
        let checks = watch::Sender::new([(name.clone(), command)].into());
        let scripts = ScriptRunner { checks, ..ScriptRunner::off() };
        let (ended, _) = scripts.run_check(subject(), &name, &["id".to_owned()], GRACE).await;
        assert_eq!(ended, ScriptEnd::Unable(COMMAND_WITH_ARGS.to_owned()));
    }

    #[tokio::test]
    async fn script_checks_are_off_without_a_runner() {
        assert_eq!(spawn_probe(&ScriptRunner::off(), "a").await.unwrap(), unable(SCRIPTS_DISABLED));
    }
}
