//! The worker's client of the script runner. Sends requests and routes each report to the waiting
//! caller.

use lvs_base::io::runner_channel::RUNNER_FD;
use super::{deadline::ProbeFault, packets::{PacketError, Packets}};
use lvs_base::io::runner_channel::is_packet_socket;
use lvs_base::{io::{inherit::{self, NotInherited}, runner_channel::MAX_REPORT_BYTES}, tasks::Tasks};
use crate::{hysteresis::Grade, script::{GONE, MAX_RUN_BYTES, OFF, RunId, ScriptEnd, ScriptReport, ScriptRun, ScriptSubject, judged, told_weight}, secrets::masked, track::Look};
use lvs_model::{Event, GroupMove, ScriptName, TrackName, Weight, check::secret::split_argument, state::Target};
use std::{
    collections::{BTreeSet, HashMap},
    io,
    net::SocketAddr,
    os::fd::OwnedFd,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{sync::oneshot, time::timeout};
use tokio_util::sync::CancellationToken;

/// The runner kills a script at its timeout and reports at once. A report later than this means
/// that the runner hangs.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum RunnerChannelError {
    #[error("{RUNNER_FD} is not a socket: the worker is started by `lvs-agent run`, not by hand")]
    NotASocket,
    #[error("cannot use the socket to the script runner")]
    Socket(#[source] io::Error),
}

/// The connection to the script runner. Clones share it.
#[derive(Clone, Debug)]
pub struct ScriptRunner(Option<Arc<RunnerSocket>>);

#[derive(Debug)]
struct RunnerSocket {
    packets: Packets,
    life: u64,
    waiting: Mutex<PendingReports>,
}

#[derive(Debug)]
enum PendingReports {
    /// Report senders by run number, one per run in flight.
    For { next: u64, reports: HashMap<u64, oneshot::Sender<ScriptReport>> },
    RunnerGone,
}

impl ScriptRunner {
    /// A client for a node that runs no scripts.
    pub const fn off() -> Self {
        Self(None)
    }

    /// Connects over the inherited socket, if there is one. Call this once, before anything else
    /// opens files.
    ///
    /// # Errors
    /// The inherited descriptor is unusable.
    pub fn from_inherited(tasks: &Tasks, stop: &CancellationToken) -> Result<Self, RunnerChannelError> {
        match inherit::take(RUNNER_FD) {
            Err(NotInherited::NotThere) => Ok(Self::off()),
            Err(NotInherited::Unusable) => Err(RunnerChannelError::NotASocket),
            Ok(fd) if is_packet_socket(&fd) => Self::serve(fd, tasks, stop).map_err(RunnerChannelError::Socket),
            Ok(_) => Err(RunnerChannelError::NotASocket),
        }
    }

    /// Connects over one end of a socket pair.
    ///
    /// # Errors
    /// The socket cannot be registered with the runtime.
    pub fn serve(fd: OwnedFd, tasks: &Tasks, stop: &CancellationToken) -> io::Result<Self> {
        let waiting = Mutex::new(PendingReports::For { next: 0, reports: HashMap::new() });
        let line = Arc::new(RunnerSocket { packets: Packets::new(fd)?, life: rand::random(), waiting });
        let (reading, stopped) = (line.clone(), stop.clone());
        tasks.spawn("script reports", stop, async move {
            read_reports(reading).await;
            // The runner is gone, and restarting the worker would not bring it back. Script checks
            // report "unable" from now on.
            stopped.cancelled().await;
        });
        Ok(Self(Some(line)))
    }

    /// Probes `target` with `script`. With `dynamic_weight` the exit code may be a weight. Returns
    /// within `limit` plus [`GRACE`].
    pub(super) async fn probe(
        &self,
        target: &Target,
        address: SocketAddr,
        script: &ScriptName,
        args: &[String],
        dynamic_weight: bool,
        limit: Duration,
    ) -> Result<(String, Option<Weight>), ProbeFault> {
        let Target { service, server } = target.clone();
        let (ended, line) = self.run(ScriptSubject::Server { address, service, server }, script, args, limit).await;
        if let Some(weight) = told_weight(&ended).filter(|_| dynamic_weight) {
            return Ok((format!("weight {}", weight.0), Some(weight)));
        }
        let secrets: Vec<&[u8]> = args.iter().filter_map(|arg| split_argument(arg).1).map(str::as_bytes).collect();
        match judged(ended, &String::from_utf8_lossy(&masked(line.as_bytes(), &secrets)), limit) {
            (Grade::Passed, what) => Ok((what.to_string(), None)),
            (grade @ (Grade::Failed | Grade::NotAsked | Grade::Unable), what) => Err(ProbeFault { grade, what }),
        }
    }

    /// Runs the script of a track. A script that cannot be run counts as failed. Returns within
    /// `limit` plus [`GRACE`].
    pub(super) async fn track(&self, track: &TrackName, script: &ScriptName, args: &[String], limit: Duration) -> Look {
        match self.judged(ScriptSubject::Track(track.clone()), script, args, limit).await {
            (Grade::Passed, _) => Look::Passed,
            (Grade::NotAsked, _) => Look::NotAsked,
            (Grade::Failed | Grade::Unable, why) => Look::Failed(why),
        }
    }

    /// Runs a notify script for an event. Returns shortly after `limit` at the latest.
    ///
    /// # Errors
    /// The script could not be run or failed.
    pub async fn tell(&self, script: &ScriptName, event: &Event, limit: Duration) -> Result<(), String> {
        // The names of all nodes would not fit into a request.
        let event = Event { seen_by: BTreeSet::new(), ..event.clone() };
        match self.judged(ScriptSubject::Event(event), script, &[], limit).await {
            (Grade::Passed, _) => Ok(()),
            (Grade::Failed | Grade::NotAsked | Grade::Unable, why) => Err(why),
        }
    }

    /// Runs a notify script for this node's new state in a VIP group. Returns shortly after `limit`
    /// at the latest.
    ///
    /// # Errors
    /// The script could not be run or failed.
    pub async fn tell_move(&self, script: &ScriptName, what: &GroupMove, limit: Duration) -> Result<(), String> {
        match self.judged(ScriptSubject::Move(what.clone()), script, &what.args(), limit).await {
            (Grade::Passed, _) => Ok(()),
            (Grade::Failed | Grade::NotAsked | Grade::Unable, why) => Err(why),
        }
    }

    async fn judged(&self, subject: ScriptSubject, script: &ScriptName, args: &[String], limit: Duration) -> (Grade, String) {
        let (ended, line) = self.run(subject, script, args, limit).await;
        let (grade, reason) = judged(ended, &line, limit);
        (grade, reason.to_string())
    }

    /// Runs a script and returns how it ended and its first output line.
    async fn run(&self, subject: ScriptSubject, script: &ScriptName, args: &[String], limit: Duration) -> (ScriptEnd, String) {
        let Some(line) = &self.0 else { return (ScriptEnd::Unable(OFF.to_owned()), String::new()) };
        let (script, args) = (script.clone(), args.to_vec());
        let order = |id| ScriptRun { id, script, args, timeout: limit, subject };
        let ScriptReport { ended, line, .. } = line.run(order, limit).await;
        (ended, line)
    }
}

impl RunnerSocket {
    async fn run(&self, order: impl FnOnce(RunId) -> ScriptRun, limit: Duration) -> ScriptReport {
        let without = |id, ended| ScriptReport { id, ended, line: String::new() };
        let Some(mut awaited) = self.register() else {
            return without(RunId { life: self.life, number: 0 }, ScriptEnd::Unable(GONE.to_owned()));
        };
        let id = RunId { life: self.life, number: awaited.number };
        let exchange = async {
            match self.packets.send(&order(id), MAX_RUN_BYTES).await {
                Ok(()) => (&mut awaited.report).await.unwrap_or_else(|_| without(id, ScriptEnd::Unable(GONE.to_owned()))),
                Err(PacketError::Socket(_)) => without(id, ScriptEnd::Unable(GONE.to_owned())),
                Err(error @ PacketError::Codec(_)) => without(id, ScriptEnd::Unable(error.to_string())),
            }
        };
        let hangs = || without(id, ScriptEnd::Unable("the script runner is not responding: restart the agent".to_owned()));
        timeout(limit + GRACE, exchange).await.unwrap_or_else(|_| hangs())
    }

    /// Registers a run, so that its report can be awaited. Returns `None` if the runner is gone.
    fn register(&self) -> Option<AwaitedReport<'_>> {
        match &mut *self.waiting.lock().expect("lock is not poisoned") {
            PendingReports::RunnerGone => None,
            PendingReports::For { next, reports } => {
                let (sender, report) = oneshot::channel();
                *next += 1;
                reports.insert(*next, sender);
                Some(AwaitedReport { line: self, number: *next, report })
            }
        }
    }

    fn deliver(&self, report: ScriptReport) {
        // A report for a previous worker.
        if report.id.life != self.life {
            return;
        }
        if let PendingReports::For { reports, .. } = &mut *self.waiting.lock().expect("lock is not poisoned")
            && let Some(asker) = reports.remove(&report.id.number)
        {
            // The caller may have given up meanwhile.
            let _ = asker.send(report);
        }
    }
}

/// A run whose report is awaited. Dropping it unregisters the run.
struct AwaitedReport<'a> {
    line: &'a RunnerSocket,
    number: u64,
    report: oneshot::Receiver<ScriptReport>,
}

impl Drop for AwaitedReport<'_> {
    fn drop(&mut self) {
        if let PendingReports::For { reports, .. } = &mut *self.line.waiting.lock().expect("lock is not poisoned") {
            reports.remove(&self.number);
        }
    }
}

async fn read_reports(line: Arc<RunnerSocket>) {
    loop {
        match line.packets.receive::<ScriptReport>(MAX_REPORT_BYTES).await {
            Ok(Some(report)) => line.deliver(report),
            Err(error @ PacketError::Codec(_)) => tracing::warn!(%error, "invalid message from the script runner"),
            Ok(None) => break tracing::error!("script runner exited, script checks are unavailable on this node: restart the agent"),
            Err(PacketError::Socket(error)) => {
                break tracing::error!(%error, "cannot read from the script runner, script checks are unavailable on this node: restart the agent");
            }
        }
    }
    // Dropping the senders wakes all waiting callers.
    *line.waiting.lock().expect("lock is not poisoned") = PendingReports::RunnerGone;
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::runner_channel;

    fn runner() -> (ScriptRunner, Packets) {
        let (worker, runner) = runner_channel::pair().unwrap();
        (ScriptRunner::serve(worker, &Tasks::default(), &CancellationToken::new()).unwrap(), Packets::new(runner).unwrap())
    }

    fn asked(scripts: &ScriptRunner, script: &str) -> tokio::task::JoinHandle<Result<String, ProbeFault>> {
        let (scripts, script) = (scripts.clone(), script.parse().unwrap());
        tokio::spawn(async move {
            let target = Target { service: "sql".parse().unwrap(), server: "r1".parse().unwrap() };
            scripts
                .probe(&target, "10.0.0.21:3306".parse().unwrap(), &script, &[], false, Duration::from_secs(1))
                .await
                .map(|(what, _)| what)
        })
    }

    async fn order(runner: &Packets) -> ScriptRun {
        runner.receive(MAX_RUN_BYTES).await.unwrap().unwrap()
    }

    async fn report(runner: &Packets, id: RunId, code: i32, line: &str) {
        let report = ScriptReport { id, ended: ScriptEnd::Exited(code), line: line.to_owned() };
        runner.send(&report, MAX_REPORT_BYTES).await.unwrap();
    }

    fn unable(why: &str) -> Result<String, ProbeFault> {
        Err(ProbeFault { grade: Grade::Unable, what: why.into() })
    }

    #[tokio::test]
    async fn reports_are_routed_by_id_and_worker() {
        let (scripts, runner) = runner();
        let first = asked(&scripts, "a");
        let a = order(&runner).await;
        let second = asked(&scripts, "b");
        let b = order(&runner).await;
        let (address, service, server) = ("10.0.0.21:3306".parse().unwrap(), "sql".parse().unwrap(), "r1".parse().unwrap());
        assert_eq!((a.script.as_str(), a.subject), ("a", ScriptSubject::Server { address, service, server }));
        report(&runner, RunId { life: a.id.life.wrapping_add(1), ..a.id }, 9, "a former worker's").await;
        report(&runner, b.id, 0, "").await;
        report(&runner, a.id, 2, "no").await;
        assert_eq!(second.await.unwrap(), Ok("exit 0".to_owned()));
        assert_eq!(first.await.unwrap(), Err(ProbeFault::failed("exit 2: no")));
    }

    #[tokio::test]
    async fn runner_exit_fails_pending_and_later_runs() {
        let (scripts, runner) = runner();
        let waiting = asked(&scripts, "a");
        order(&runner).await;
        drop(runner);
        assert_eq!(waiting.await.unwrap(), unable(GONE));
        assert_eq!(asked(&scripts, "a").await.unwrap(), unable(GONE));
    }

    #[tokio::test(start_paused = true)]
    async fn hung_runner_times_out() {
        let (scripts, _runner) = runner();
        assert_eq!(asked(&scripts, "a").await.unwrap(), unable("the script runner is not responding: restart the agent"));
        let Some(line) = &scripts.0 else { panic!("the client is connected") };
        assert!(matches!(&*line.waiting.lock().unwrap(), PendingReports::For { reports, .. } if reports.is_empty()));
    }

    #[tokio::test]
    async fn script_checks_are_off_without_a_runner() {
        assert_eq!(asked(&ScriptRunner::off(), "a").await.unwrap(), unable(OFF));
    }
}
