//! Polls the subject of a track: a port, a file, an interface, a process, a host or a program.

use crate::{
    local::{
        io::{
            number_file::number,
            planted,
            process_exit::WatchedProcess,
            process_table::{Process, find, is_superseded},
        },
        processes::ProcessState,
    },
    observer::follow_up::denies_role,
    probes::io::{ping::echo, probe::probe},
    result::{ProbeOutcome, ProbeResult},
    script_runner::{
        io::client::ScriptRunner,
        messages::{ScriptEnd, ScriptSubject, evaluate_exit},
    },
    tracks::{caveat::TrackCaveat, tracker::TrackResult},
};
use futures_util::{FutureExt, StreamExt, future::join, stream::FuturesUnordered};
use lvs_base::io::{deadline::PeerDeadline, plain_file};
use lvs_kernel::io::changes::carrier_of;
use lvs_model::{
    Check, FileExpectation, ProbeAddress, Track, TrackKind,
    check::{process::ProcessCheck, steps::Transport},
    host_prefix,
    state::Target,
    verdict::{Cause, Reason},
};
use std::{
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    path::Path,
    time::Duration,
};
use tokio::{task::JoinHandle, time::Instant};

/// The time until a VIP that has responded is asked again.
const VIP_INTERVAL: Duration = Duration::from_secs(5);

/// Polls one track repeatedly.
#[derive(Debug)]
pub struct TrackPoller {
    scripts: ScriptRunner,
    /// A pending file read. A dead network file system thus blocks only one thread.
    pending_read: Option<JoinHandle<TrackResult>>,
    /// A pending process search, kept for the same reason.
    search: Option<JoinHandle<Option<Result<Process, ProcessState>>>>,
    /// The last process found, with its PID. It counts until it exits or is superseded.
    running: Option<(i32, WatchedProcess)>,
    vip_due: Instant,
    /// The last check of a port has passed.
    has_passed: bool,
}

impl TrackPoller {
    pub fn new(scripts: ScriptRunner) -> Self {
        Self {
            scripts,
            pending_read: None,
            search: None,
            running: None,
            vip_due: Instant::now(),
            has_passed: false,
        }
    }

    /// Polls once. Returns within the track's timeout, or slightly later for a script that times
    /// out. `vips` lists the addresses at which clients reach this machine's own programs.
    pub async fn poll(&mut self, track: &Track, vips: impl FnOnce() -> Vec<IpAddr>) -> TrackResult {
        match &track.kind {
            TrackKind::Script { script, args } => {
                let subject = ScriptSubject::Track(track.name.clone());
                evaluate(self.scripts.run(subject, script, args, track.timeout).await, track)
            }
            TrackKind::Command(command) => {
                let subject = ScriptSubject::Track(track.name.clone());
                evaluate(self.scripts.run_command(subject, command, track.timeout).await, track)
            }
            TrackKind::Ping(hosts) => ping_any(hosts, track.timeout).await,
            TrackKind::Check { address, check } => {
                let check = &Check { selects_role: track.selects_role, ..Check::clone(check) };
                let (mut result, silent) =
                    join(probe_port(*address, check), self.silent_vip(*address, check, vips)).await;
                if self.has_passed {
                    result.pass_if_full();
                }
                let ProbeResult { outcome, reason, .. } = result;
                self.has_passed = outcome == ProbeOutcome::Passed;
                let is_conclusive = || {
                    if track.selects_role {
                        denies_role(&reason, check)
                    } else {
                        reason.unconnected().is_some() || *reason.cause() == Cause::PortUnreachable
                    }
                };
                let certificate = reason.notes().certificate.map(TrackCaveat::Certificate);
                match (outcome, silent.map(TrackCaveat::SilentVip).or(certificate)) {
                    (ProbeOutcome::Passed, Some(caveat)) => TrackResult::PassedBut(caveat),
                    (ProbeOutcome::Failed, _) if !is_conclusive() => {
                        TrackResult::BadResponse(reason.to_string())
                    }
                    _ => track_result(outcome, &reason),
                }
            }
            TrackKind::File { path, expects } => {
                let path = path.clone();
                let expects = *expects;
                let reading = self
                    .pending_read
                    .take()
                    .unwrap_or_else(|| tokio::task::spawn_blocking(move || file(&path, expects)));
                self.wait(reading, track.timeout).await
            }
            TrackKind::Interface(interface) => Self::carrier(interface),
            TrackKind::Process(process) => self.process(process, track.timeout).await,
        }
    }

    /// Repeats the check of a local UDP port at a VIP, and returns the VIP if that times out. A port
    /// that is closed there is not meant for its clients.
    async fn silent_vip(
        &mut self,
        own: SocketAddr,
        check: &Check,
        vips: impl FnOnce() -> Vec<IpAddr>,
    ) -> Option<IpAddr> {
        if check.kind.transport() != Some(Transport::Udp) || Instant::now() < self.vip_due {
            return None;
        }
        let vip = vips().into_iter().find(|vip| vip.is_ipv4() == own.is_ipv4())?;
        // A request from the VIP itself would get its reply from there in any case.
        let mut check = check.clone();
        check.source.bind =
            Some(ProbeAddress { address: own.ip(), prefix: host_prefix(&own.ip()) });
        let result = probe_port(SocketAddr::new(vip, own.port()), &check).await;
        if matches!(result.reason.causes()[..], [Cause::Timeout { .. }, ..]) {
            return Some(vip);
        }
        self.vip_due = Instant::now() + VIP_INTERVAL;
        None
    }

    async fn process(&mut self, process: &ProcessCheck, limit: Duration) -> TrackResult {
        self.running.take_if(|(_, running)| running.exited().now_or_never().is_some());
        let known = self.running.as_ref().map(|(pid, _)| *pid);
        if known.is_some() && !matches!(process, ProcessCheck::Pidfile(_)) {
            return TrackResult::Passed;
        }
        let process = process.clone();
        let look_up = move || match known {
            Some(pid) if !is_superseded(&process, pid) => Some(Err(ProcessState::Running(pid))),
            Some(_) | None => find([process].into()).into_values().next(),
        };
        let mut search = self.search.take().unwrap_or_else(|| tokio::task::spawn_blocking(look_up));
        match PeerDeadline::after(limit).wait(&mut search).await {
            // A process that cannot be watched is searched for again next time.
            Some(Ok(Some(Ok(found)))) => {
                self.running = Some(found.pid).zip(found.watch().ok());
                TrackResult::Passed
            }
            Some(Ok(Some(Err(ProcessState::Running(_))))) => TrackResult::Passed,
            Some(Ok(Some(Err(ProcessState::Missing(why) | ProcessState::Hidden(why))))) => {
                self.running = None;
                TrackResult::Failed(why)
            }
            Some(Ok(Some(Err(ProcessState::Ignored(why))))) => TrackResult::Failed(why.to_string()),
            Some(Ok(None)) => TrackResult::Skipped,
            Some(Err(error)) => TrackResult::Failed(error.to_string()),
            None => {
                self.search = Some(search);
                timed_out(limit)
            }
        }
    }

    async fn wait(&mut self, mut reading: JoinHandle<TrackResult>, limit: Duration) -> TrackResult {
        match PeerDeadline::after(limit).wait(&mut reading).await {
            Some(Ok(poll)) => poll,
            Some(Err(error)) => TrackResult::Failed(error.to_string()),
            None => {
                self.pending_read = Some(reading);
                timed_out(limit)
            }
        }
    }

    fn carrier(interface: &str) -> TrackResult {
        match carrier_of(interface) {
            Ok(Some(true)) => TrackResult::Passed,
            Ok(Some(false)) => TrackResult::Failed(format!("{interface} has no carrier")),
            Ok(None) => TrackResult::Failed(format!("interface {interface} does not exist")),
            Err(error) => TrackResult::Failed(error.to_string()),
        }
    }
}

fn evaluate((ended, line): (ScriptEnd, String), track: &Track) -> TrackResult {
    if let ScriptEnd::Refused(why) = ended {
        return TrackResult::Refused(why);
    }
    let cannot_run = ended.cannot_run();
    let (outcome, why) = evaluate_exit(ended, &line, track.timeout);
    let would_be_fault = track.weight.is_none() && !track.reverse && !track.selects_role;
    if cannot_run && would_be_fault {
        return TrackResult::CannotRun(format!("unable to run: {why}"));
    }
    let is_late = matches!(why.cause(), Cause::Timeout { .. });
    if track.selects_role && !track.reverse && (cannot_run || is_late) {
        return TrackResult::BadResponse(why.to_string());
    }
    track_result(outcome, &why)
}

fn track_result(outcome: ProbeOutcome, why: &Reason) -> TrackResult {
    match outcome {
        ProbeOutcome::Passed => TrackResult::Passed,
        ProbeOutcome::Skipped => TrackResult::Skipped,
        // A probe that cannot be run counts as failed, since no other checker can stand in.
        ProbeOutcome::Failed | ProbeOutcome::Unable => TrackResult::Failed(why.to_string()),
    }
}

/// Runs a health check that connects to a port.
async fn probe_port(address: SocketAddr, check: &Check) -> ProbeResult {
    // Only scripts and files use the runner and the target's names.
    let name = "local";
    let target = Target {
        service: name.parse().expect("a valid name"),
        server: name.parse().expect("a valid name"),
    };
    Box::pin(probe(&ScriptRunner::off(), &target, address, check)).await
}

/// Pings the hosts concurrently, and passes on the first reply.
async fn ping_any(hosts: &[IpAddr], limit: Duration) -> TrackResult {
    let mut pings: FuturesUnordered<_> =
        hosts.iter().map(|host| echo(*host, limit).map(move |result| (host, result))).collect();
    let mut failures = Vec::new();
    while let Some((host, result)) = pings.next().await {
        match result {
            Ok(()) => return TrackResult::Passed,
            Err(why) => failures.push(format!("{host}: {why}")),
        }
    }
    failures.sort();
    TrackResult::Failed(failures.join("; "))
}

fn timed_out(limit: Duration) -> TrackResult {
    TrackResult::Failed(format!("timeout after {} ms", limit.as_millis()))
}

pub(crate) fn file(path: &Path, expects: FileExpectation) -> TrackResult {
    let shown = path.display();
    match (expects, planted::check(path)) {
        (_, Err(error)) if error.kind() != ErrorKind::NotFound => {
            TrackResult::Failed(format!("cannot access {shown}: {error}"))
        }
        (FileExpectation::Present, Ok(())) | (FileExpectation::Absent, Err(_)) => {
            TrackResult::Passed
        }
        (FileExpectation::Present, Err(_)) => {
            TrackResult::Failed(format!("{shown} does not exist"))
        }
        (FileExpectation::Absent, Ok(())) => TrackResult::Failed(format!("{shown} exists")),
        (FileExpectation::Number, Err(_)) => TrackResult::Number(0),
        (FileExpectation::Number, Ok(())) => match plain_file::open(path).and_then(number) {
            Ok(Some(number)) => TrackResult::Number(number),
            Ok(None) => TrackResult::Failed(format!("{shown} does not contain an integer")),
            Err(error) => TrackResult::Failed(format!("cannot read {shown}: {error}")),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script_runner::messages::SCRIPTS_DISABLED;
    use lvs_base::io::{test_address::free_addr, test_clock};
    use std::assert_matches;

    fn track(kind: TrackKind) -> Track {
        let second = Duration::from_secs(1);
        let name = "t".parse().unwrap();
        let vips = Default::default();
        Track {
            name,
            kind,
            interval: second,
            timeout: second,
            fall: 1,
            rise: 1,
            weight: None,
            reverse: false,
            selects_role: false,
            vips,
        }
    }

    async fn poll(kind: TrackKind) -> TrackResult {
        let _clock = test_clock::stop();
        TrackPoller::new(ScriptRunner::off()).poll(&track(kind), Vec::new).await
    }

    #[tokio::test(start_paused = true)]
    async fn file_presence_and_number_are_read() {
        let dir = std::env::temp_dir().join(format!("lvs-track-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let there = dir.join("there");
        let absent = dir.join("absent");
        let file = |path: &Path, expects| TrackKind::File { path: path.to_owned(), expects };
        for (text, found) in [
            ("7\n", TrackResult::Number(7)),
            (" -12 ", TrackResult::Number(-12)),
            ("", TrackResult::Failed(format!("{} does not contain an integer", there.display()))),
            (
                "7.5",
                TrackResult::Failed(format!("{} does not contain an integer", there.display())),
            ),
            (
                &format!("1{}", " ".repeat(64)),
                TrackResult::Failed(format!("{} does not contain an integer", there.display())),
            ),
        ] {
            std::fs::write(&there, text).unwrap();
            assert_eq!(poll(file(&there, FileExpectation::Number)).await, found, "{text:?}");
        }
        assert_eq!(poll(file(&absent, FileExpectation::Number)).await, TrackResult::Number(0));
        assert_eq!(poll(file(&there, FileExpectation::Present)).await, TrackResult::Passed);
        assert_eq!(poll(file(&absent, FileExpectation::Absent)).await, TrackResult::Passed);
        assert_eq!(
            poll(file(&absent, FileExpectation::Present)).await,
            TrackResult::Failed(format!("{} does not exist", absent.display()))
        );
        assert_eq!(
            poll(file(&there, FileExpectation::Absent)).await,
            TrackResult::Failed(format!("{} exists", there.display()))
        );
        assert_eq!(
            poll(file(&dir, FileExpectation::Number)).await,
            TrackResult::Failed(format!("cannot read {}: not a regular file", dir.display()))
        );
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn pidfile_track_follows_a_reload() {
        let scratch = lvs_base::io::scratch::Scratch::new();
        let path = scratch.path().join("pid");
        let track = track(TrackKind::Process(ProcessCheck::Pidfile(path.display().to_string())));
        let mut poller = TrackPoller::new(ScriptRunner::off());
        let own = std::process::id().to_string();
        for (text, passes) in [(&own[..], true), ("", true), ("2147483647", false), ("", false)] {
            std::fs::write(&path, text).unwrap();
            let result = poller.poll(&track, Vec::new).await;
            assert_eq!(result == TrackResult::Passed, passes, "{text:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn process_track_fails_after_exit() {
        let path = std::env::temp_dir().join(format!("lvs-track-{}.pid", std::process::id()));
        let mut child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
        std::fs::write(&path, child.id().to_string()).unwrap();
        let track = track(TrackKind::Process(ProcessCheck::Pidfile(path.display().to_string())));
        let mut poller = TrackPoller::new(ScriptRunner::off());
        for _ in 0..2 {
            assert_eq!(poller.poll(&track, Vec::new).await, TrackResult::Passed);
        }
        child.kill().unwrap();
        child.wait().unwrap();
        let ended = TrackResult::Failed(format!(
            "process {} from {} has exited",
            child.id(),
            path.display()
        ));
        let noticed = async {
            while poller.poll(&track, Vec::new).await != ended {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), noticed).await.unwrap();
        std::fs::remove_file(&path).unwrap();
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "needs root"]
    async fn ping_passes_if_any_host_responds() {
        let hosts = ["::1", "127.0.0.1"].map(|host| host.parse().unwrap());
        assert_eq!(poll(TrackKind::Ping(hosts.into())).await, TrackResult::Passed);
    }

    #[tokio::test(start_paused = true)]
    async fn port_track_follows_its_listener() {
        let listener = std::net::TcpListener::bind(free_addr()).unwrap();
        let address = listener.local_addr().unwrap();
        let kind =
            TrackKind::Check { address, check: Check::new(lvs_model::CheckKind::Tcp).into() };
        assert_eq!(poll(kind.clone()).await, TrackResult::Passed);
        // A child of another test may inherit the socket for a moment, so closing is not enough.
        rustix::net::shutdown(&listener, rustix::net::Shutdown::Both).unwrap();
        assert_matches!(poll(kind).await, TrackResult::Failed(why) if why.contains("refused"));
    }

    #[tokio::test(start_paused = true)]
    async fn missing_interface_fails() {
        let found = poll(TrackKind::Interface("no-such-if".to_owned())).await;
        assert_eq!(found, TrackResult::Failed("interface no-such-if does not exist".to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn script_that_cannot_run_is_no_fault() {
        let found =
            poll(TrackKind::Script { script: "a".parse().unwrap(), args: Vec::new() }).await;
        assert_eq!(found, TrackResult::CannotRun(format!("unable to run: {SCRIPTS_DISABLED}")));
        let unweighted = track(TrackKind::Interface("eth0".to_owned()));
        let weighted = Track { weight: Some(-50), ..unweighted.clone() };
        let not_found = || (ScriptEnd::Exited(127), String::new());
        assert_matches!(evaluate(not_found(), &unweighted), TrackResult::CannotRun(_));
        assert_matches!(evaluate(not_found(), &weighted), TrackResult::Failed(_));
    }

    #[test]
    #[ignore = "needs root"]
    fn planted_file_changes_no_track() {
        use std::os::unix::fs::{PermissionsExt, chown};
        let scratch = lvs_base::io::scratch::Scratch::new();
        let path = scratch.path().join("drain");
        std::fs::set_permissions(scratch.path(), PermissionsExt::from_mode(0o1777)).unwrap();
        let kinds = [FileExpectation::Absent, FileExpectation::Present, FileExpectation::Number];
        let before = kinds.map(|expects| file(&path, expects));
        std::fs::write(&path, "-1").unwrap();
        chown(&path, Some(4000), None).unwrap();
        assert_eq!(kinds.map(|expects| file(&path, expects)), before);
    }
}
