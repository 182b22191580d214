//! Runs real scripts as an unprivileged user. Switching users needs root. The clock is stopped, so
//! a script times out only when its test advances the clock.

use super::{
    catalog::KnownCommand,
    directory::tests::{Scratch, checker},
    *,
};
use crate::{
    local::io::test_support::wait_until,
    script_runner::{messages::RunId, slots::MAX_PER_OWNER},
};
use lvs_base::io::{
    runner_channel,
    test_clock::{self, StoppedClock},
};
use lvs_model::{Environment, GroupMove, MoveState, MoveSubject, RunAs, ScriptUser, ShellCommand};
use std::{assert_matches, collections::BTreeMap, fs, path::Path};
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(20);

struct Harness {
    scratch: Scratch,
    worker: SeqpacketSocket,
    runner: JoinHandle<()>,
    worker_id: u64,
    requests: u64,
    _clock: StoppedClock,
}

/// Starts a runner with these scripts.
fn harness(scripts: &[(&str, &str)]) -> Harness {
    assert!(rustix::process::geteuid().is_root(), "only root can run a script as another user");
    let scratch = Scratch::new();
    scripts.iter().for_each(|(name, text)| scratch.write(name, &format!("#!/bin/sh\n{text}\n")));
    let (worker, runner) = runner_channel::pair().unwrap();
    let commands = [background(), starts_daemon(scratch.path("out"))];
    let catalog = Catalog {
        scripts: Some((checker(), scratch.directory())),
        commands: commands.map(|command| KnownCommand::look_up(command).unwrap()).into(),
        ..Catalog::default()
    };
    let runner = tokio::spawn(serve(runner, catalog));
    Harness {
        scratch,
        worker: SeqpacketSocket::new(worker).unwrap(),
        runner,
        worker_id: 1,
        requests: 0,
        _clock: test_clock::stop(),
    }
}

impl Harness {
    async fn request(&mut self, script: &str, args: &[&str], timeout: Duration) -> RunId {
        let subject = ScriptSubject::Server {
            secret_args: Vec::new(),
            address: "10.0.0.21:3306".parse().unwrap(),
            service: "sql".parse().unwrap(),
            server: "r1".parse().unwrap(),
        };
        self.request_for(subject, script, args, timeout).await
    }

    async fn request_for(
        &mut self,
        subject: ScriptSubject,
        script: &str,
        args: &[&str],
        timeout: Duration,
    ) -> RunId {
        self.requests += 1;
        let id = RunId { life: self.worker_id, number: self.requests };
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let program = Program::Script(script.parse().unwrap());
        let request = ScriptRequest { id, program, args, timeout, subject };
        self.worker.send(&request, MAX_RUN_BYTES).await.unwrap();
        id
    }

    async fn report(&self) -> ScriptReport {
        let report = self.worker.receive(MAX_REPORT_BYTES);
        timeout(Duration::from_secs(30), report).await.unwrap().unwrap().unwrap()
    }

    async fn run(&mut self, script: &str, args: &[&str]) -> (ScriptEnd, String) {
        let id = self.request(script, args, TIMEOUT).await;
        self.end_after(id, Duration::ZERO).await
    }

    /// Lets `time` pass, and returns the end and first line of a run.
    async fn end_after(&self, id: RunId, time: Duration) -> (ScriptEnd, String) {
        test_clock::pass(time).await;
        let report = self.report().await;
        assert_eq!(report.id, id);
        (report.ended, report.line)
    }

    /// A directory that scripts may write to, for output longer than one line.
    fn output_dir(&self) -> String {
        let folder = self.scratch.path("out");
        fs::create_dir(&folder).unwrap();
        std::os::unix::fs::chown(&folder, Some(checker().uid.as_raw()), None).unwrap();
        folder.to_str().unwrap().to_owned()
    }
}

/// Returns true if this PID exists and is not a zombie.
fn is_alive(pid: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

/// Waits until a script has written a whole line to a file, and returns it.
async fn written(folder: &str, name: &str) -> String {
    let read = || fs::read_to_string(Path::new(folder).join(name)).unwrap_or_default();
    wait_until(name, || read().ends_with('\n')).await;
    read().trim().to_owned()
}

fn file_names(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn exit_code_and_first_line_are_reported() {
    let mut harness = harness(&[
        ("good", "echo fine"),
        ("bad", "echo >&2; echo \"no $1 here\" >&2; echo more; exit 3"),
        ("killed", "kill -SEGV $$"),
    ]);
    assert_eq!(harness.run("good", &[]).await, (ScriptEnd::Exited(0), "fine".to_owned()));
    assert_eq!(
        harness.run("bad", &["a b"]).await,
        (ScriptEnd::Exited(3), "no a b here".to_owned())
    );
    assert_eq!(harness.run("killed", &[]).await.0, ScriptEnd::Killed(11));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn script_gets_no_privileges_environment_or_descriptors() {
    let text = "exec >$1/said; env; pwd; umask; echo groups=$(id -G); grep -E '^(Uid|Gid|Groups|CapEff|CapPrm|CapAmb):' /proc/self/status; \
                echo session=$(($(cut -d' ' -f6 /proc/$$/stat) - $$)); ls -l /proc/$$/fd; ulimit -c";
    let mut harness = harness(&[("look", text)]);
    // Descriptors that the runner inherited must not reach scripts.
    let (leak, _other) = rustix::net::socketpair(
        rustix::net::AddressFamily::UNIX,
        rustix::net::SocketType::STREAM,
        rustix::net::SocketFlags::empty(),
        None,
    )
    .unwrap();
    let folder = harness.output_dir();
    assert_eq!(harness.run("look", &[&folder]).await, (ScriptEnd::Exited(0), String::new()));
    let output = fs::read_to_string(Path::new(&folder).join("said")).unwrap();
    let environment: BTreeMap<&str, &str> =
        output.lines().filter_map(|line| line.split_once('=')).collect();
    for (name, value) in [
        ("LVS_ADDRESS", "10.0.0.21"),
        ("LVS_PORT", "3306"),
        ("LVS_SERVICE", "sql"),
        ("LVS_SERVER", "r1"),
        ("groups", "54322"),
        ("session", "0"),
    ] {
        assert_eq!(environment.get(name), Some(&value), "{output}");
    }
    // Only the variables that a shell sets itself.
    let ours =
        ["LVS_ADDRESS", "LVS_PORT", "LVS_SERVICE", "LVS_SERVER", "PATH", "groups", "session"];
    let others: Vec<_> = environment.keys().filter(|name| !ours.contains(name)).collect();
    assert!(others.iter().all(|name| ["PWD", "OLDPWD", "SHLVL", "_"].contains(name)), "{others:?}");
    for line in [
        "/",
        "Uid:\t54321\t54321\t54321\t54321",
        "Gid:\t54322\t54322\t54322\t54322",
        "CapEff:\t0000000000000000",
        "CapPrm:\t0000000000000000",
        "CapAmb:\t0000000000000000",
    ] {
        assert!(output.lines().any(|output| output == line), "{line} is not in:\n{output}");
    }
    assert!(!output.contains("socket:"), "{output}");
    drop(leak);
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn hung_script_is_killed_with_its_children() {
    let hang =
        "sleep 1000 & echo $! >$1/child; echo hanging; trap '' TERM; echo $$ >$1/self; sleep 1000";
    let mut harness = harness(&[("hang", hang), ("good", "exit 0")]);
    let folder = harness.output_dir();
    let id = harness.request("hang", &[&folder], TIMEOUT).await;
    let pids = [written(&folder, "child").await, written(&folder, "self").await];
    let moment = Duration::from_millis(1);
    test_clock::pass(TIMEOUT - moment).await;
    // An early report of the timeout would arrive before this one.
    assert_eq!(harness.run("good", &[]).await.0, ScriptEnd::Exited(0));
    assert!(pids.iter().all(|pid| is_alive(pid)));
    assert_eq!(harness.end_after(id, moment).await, (ScriptEnd::TimedOut, "hanging".to_owned()));
    wait_until("the processes to exit", || !pids.iter().any(|pid| is_alive(pid))).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn leftover_children_are_killed_without_delay() {
    let mut harness = harness(&[("leave", "sleep 1000 & echo $!; exit 0")]);
    let (ended, child) = harness.run("leave", &[]).await;
    assert_eq!(ended, ScriptEnd::Exited(0));
    assert!(child.parse::<u32>().is_ok(), "{child}");
    wait_until("the process to exit", || !is_alive(&child)).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn excess_output_is_discarded() {
    let mut harness = harness(&[
        ("much", "echo first; head -c 5000000 /dev/zero; exit 1"),
        ("endless", "yes & yes | head -n 100000; echo >$1/started; wait"),
    ]);
    assert_eq!(harness.run("much", &[]).await, (ScriptEnd::Exited(1), "first".to_owned()));
    let folder = harness.output_dir();
    let id = harness.request("endless", &[&folder], TIMEOUT).await;
    written(&folder, "started").await;
    assert_eq!(harness.end_after(id, TIMEOUT).await, (ScriptEnd::TimedOut, "y".to_owned()));
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn unrunnable_script_reports_why() {
    let mut harness = harness(&[("interpreter", "")]);
    harness.scratch.write("interpreter", "#!/no/such/program\n");
    for (script, args, expected) in [
        ("missing", &[][..], "put the script there"),
        ("interpreter", &[], "the interpreter in the #! line of"),
        ("interpreter", &["a\nb"], "invalid script request"),
    ] {
        match harness.run(script, args).await {
            (ScriptEnd::Unable(why), line) => {
                assert!(why.contains(expected) && line.is_empty(), "{why}")
            }
            other => panic!("{script}: {other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn timeout_kills_daemons_and_other_groups() {
    let stay = "sh -c 'echo $$ >$0/$$; exec sleep 1000' $1";
    let mut harness =
        harness(&[("escape", &format!("(setsid {stay} &); setsid {stay} & timeout 1000 {stay}"))]);
    let folder = harness.output_dir();
    let id = harness.request("escape", &[&folder], TIMEOUT).await;
    wait_until("the processes to start", || file_names(&folder).len() == 3).await;
    assert_eq!(harness.end_after(id, TIMEOUT).await.0, ScriptEnd::TimedOut);
    let pids = file_names(&folder);
    wait_until("the processes to exit", || !pids.iter().any(|pid| is_alive(pid))).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn slots_are_limited_and_scripts_die_with_the_runner() {
    let mut harness = harness(&[("wait", "echo $$ >$1/$$; exec sleep 1000"), ("good", "exit 0")]);
    let folder = harness.output_dir();
    for _ in 0..MAX_PER_OWNER {
        harness.request("wait", &[&folder], Duration::from_secs(600)).await;
    }
    wait_until("all scripts to start", || file_names(&folder).len() == MAX_PER_OWNER).await;
    let (ended, _) = harness.run("good", &[]).await;
    assert_eq!(
        ended,
        ScriptEnd::NotNow("too many scripts of this service are running on this node".to_owned())
    );
    let address = "10.0.0.21:80".parse().unwrap();
    let service = "web".parse().unwrap();
    let server = "r1".parse().unwrap();
    harness
        .request_for(
            ScriptSubject::Server { address, service, server, secret_args: Vec::new() },
            "good",
            &[],
            TIMEOUT,
        )
        .await;
    assert_eq!(harness.report().await.ended, ScriptEnd::Exited(0), "another service's script runs");
    let pids = file_names(&folder);
    assert!(pids.iter().all(|pid| is_alive(pid)));
    harness.runner.abort();
    wait_until("the processes to exit", || !pids.iter().any(|pid| is_alive(pid))).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn new_worker_kills_old_vip_notify_scripts() {
    let mut harness = harness(&[("wait", "echo $$ >$1/$2; exec sleep 1000"), ("good", "exit 0")]);
    let folder = harness.output_dir();
    let long = Duration::from_secs(600);
    let subject = MoveSubject::Vip("web".parse().unwrap());
    let state = MoveState::Master;
    let subject = ScriptSubject::Move(GroupMove {
        subject,
        state,
        priority: 100,
        epoch: Some(5),
        since_unix_ms: 1,
        rivals: 0,
        overtaken_unix_ms: 0,
    });
    let notify_id = harness.request_for(subject, "wait", &[&folder, "move"], long).await;
    harness.request("wait", &[&folder, "check"], long).await;
    let is_running =
        |who: &str| is_alive(&fs::read_to_string(Path::new(&folder).join(who)).unwrap_or_default());
    wait_until("both scripts to start", || is_running("move") && is_running("check")).await;
    harness.request("good", &[], long).await;
    assert_eq!(harness.report().await.ended, ScriptEnd::Exited(0));
    assert!(is_running("move"), "the same worker");
    harness.worker_id = 2;
    harness.request("good", &[], long).await;
    let reports = [harness.report().await, harness.report().await];
    assert!(
        reports.iter().any(|report| report.id == notify_id && report.ended == ScriptEnd::TimedOut),
        "{reports:?}"
    );
    wait_until("the process to exit", || !is_running("move")).await;
    assert!(is_running("check"));
}

const BACKGROUND: &str = "sleep 1000 & echo $! $(id -u)";

fn background() -> ShellCommand {
    ShellCommand { line: BACKGROUND.to_owned(), user: RunAs::Root, environment: Environment::Agent }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn only_hooks_leave_daemons_and_commands_take_no_args() {
    let harness = harness(&[]);
    let run = async |subject, args: &[&str]| {
        let request = ScriptRequest {
            id: RunId { life: 1, number: 1 },
            program: Program::Command(background().id()),
            args: args.iter().map(|arg| (*arg).to_owned()).collect(),
            timeout: TIMEOUT,
            subject,
        };
        harness.worker.send(&request, MAX_RUN_BYTES).await.unwrap();
        harness.report().await
    };
    let hook = || ScriptSubject::PoolHook { service: "sql".parse().unwrap(), server: None };
    let of_hook = run(hook(), &[]).await.line;
    let of_track = run(ScriptSubject::Track("t".parse().unwrap()), &[]).await.line;
    let [daemon, leftover] = [&of_hook, &of_track].map(|line| line.strip_suffix(" 0").unwrap());
    wait_until("the track's process to end", || !is_alive(leftover)).await;
    assert!(is_alive(daemon));
    let daemon = Pid::from_raw(daemon.parse().unwrap()).unwrap();
    rustix::process::kill_process(daemon, rustix::process::Signal::KILL).unwrap();
    assert_matches!(run(hook(), &["x"]).await.ended, ScriptEnd::Unable(_));
}

/// Starts a daemon, and then outlasts any timeout.
fn starts_daemon(folder: impl AsRef<Path>) -> ShellCommand {
    let folder = folder.as_ref().display();
    ShellCommand {
        line: format!(
            "cd {folder}; setsid sh -c 'echo $$ >daemon; exec sleep 1000' & \
             echo $$ $(id -un) $(id -gn) >ids; sleep 1000"
        ),
        user: RunAs::User(ScriptUser::Name("nobody".to_owned())),
        environment: Environment::Keepalived { group: Some("daemon".to_owned()) },
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn daemon_outlives_a_timed_out_track_like_keepalived() {
    let harness = harness(&[]);
    let folder = harness.output_dir();
    fs::set_permissions(&folder, std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
    let request = ScriptRequest {
        id: RunId { life: 1, number: 1 },
        program: Program::Command(starts_daemon(&folder).id()),
        args: Vec::new(),
        timeout: TIMEOUT,
        subject: ScriptSubject::Track("t".parse().unwrap()),
    };
    harness.worker.send(&request, MAX_RUN_BYTES).await.unwrap();
    let daemon = &written(&folder, "daemon").await;
    let ids = written(&folder, "ids").await;
    assert_eq!(harness.end_after(request.id, TIMEOUT).await.0, ScriptEnd::TimedOut);
    let ids: Vec<&str> = ids.split_whitespace().collect();
    let [script, "nobody", "daemon"] = ids[..] else { panic!("{ids:?}") };
    wait_until("the script to end", || !is_alive(script)).await;
    assert!(is_alive(daemon));
    let daemon = Pid::from_raw(daemon.parse().unwrap()).unwrap();
    rustix::process::kill_process(daemon, rustix::process::Signal::KILL).unwrap();
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn scripts_run_and_time_out_without_pidfd() {
    crate::local::io::process_exit::tests::refuse_pidfd_open(rustix::io::Errno::NOSYS);
    let mut harness = harness(&[
        ("bad", "echo $$ >$1/bad; sleep 0.05; echo no; exit 3"),
        ("hangs", "echo >$1/hangs; sleep 1000"),
    ]);
    let folder = harness.output_dir();
    let id = harness.request("bad", &[&folder], TIMEOUT).await;
    let pid = written(&folder, "bad").await;
    wait_until("the script to exit", || !is_alive(&pid)).await;
    assert_eq!(harness.end_after(id, TIMEOUT / 2).await, (ScriptEnd::Exited(3), "no".to_owned()));
    let id = harness.request("hangs", &[&folder], TIMEOUT).await;
    written(&folder, "hangs").await;
    assert_eq!(harness.end_after(id, TIMEOUT).await.0, ScriptEnd::TimedOut);
}
