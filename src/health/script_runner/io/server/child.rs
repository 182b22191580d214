//! One script process. Starts it as the script user without the runner's descriptors, reads its
//! first line and kills its process group.

use super::{account::Account, descendants::kill_tree};
use crate::{
    local::io::process_exit::{ProcessHandle, WatchedProcess},
    script_runner::messages::{FirstLine, ScriptEnd, ScriptSubject},
};
use lvs_base::io::deadline::PeerDeadline;
use rustix::{
    fs::{Mode, OFlags, open},
    process::{Pid, Signal, kill_process_group},
    thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid},
};
use std::{
    ffi::CStr,
    io::{self, ErrorKind},
    os::unix::process::{CommandExt, ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use tokio::{io::AsyncReadExt, net::unix::pipe, time::timeout};

/// The process's OOM killer adjustment (proc(5)).
const OOM_SCORE: &CStr = c"/proc/self/oom_score_adj";
const CHUNK_BYTES: usize = 4 << 10;
/// Maximum bytes drained from the pipe after the script has exited: the default pipe capacity.
const DRAIN_BYTES: usize = 64 << 10;
/// keepalived's time between SIGTERM and SIGKILL for a script that has timed out.
const KILL_DELAY: Duration = Duration::from_secs(2);
/// keepalived's default, which keeps the files that its scripts create private.
const KEEPALIVED_UMASK: Mode = Mode::from_raw_mode(0o177);

/// A program to start.
#[derive(Debug)]
pub struct Launch<'a> {
    pub file: PathBuf,
    pub args: Vec<String>,
    /// `None` keeps the runner's own user, root.
    pub user: Option<&'a Account>,
    pub search_path: String,
    pub is_like_keepalived: bool,
}

/// A running script. Dropping it kills its process group.
#[derive(Debug)]
pub struct Script {
    group: ProcessGroup,
    leader: WatchedProcess,
    output: Option<pipe::Receiver>,
    line: FirstLine,
    /// Its other processes survive if it exits in time, since it may have started a daemon.
    leaves_daemons: bool,
    /// A timeout signals only its process group, which spares the daemons that it has started.
    is_like_keepalived: bool,
}

/// A session and process group leader. It is reaped only after the group has been killed, so that
/// its ID cannot have been reused by then.
#[derive(Debug)]
struct ProcessGroup {
    leader: Child,
    pgid: Pid,
    reaped: bool,
}

impl ProcessGroup {
    fn kill(&self) {
        self.signal(Signal::KILL);
    }

    fn signal(&self, signal: Signal) {
        match kill_process_group(self.pgid, signal) {
            // `ESRCH`: the group is empty.
            Ok(()) | Err(rustix::io::Errno::SRCH) => {}
            Err(error) => {
                tracing::error!(%error, group = self.pgid.as_raw_pid(), "cannot kill a script")
            }
        }
    }

    /// Kills the group immediately, because its exit cannot be watched.
    fn abort(mut self, why: io::Error) -> ScriptEnd {
        self.kill();
        let _ = self.leader.wait();
        self.reaped = true;
        resource_error("a pidfd")(why)
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if !self.reaped {
            self.kill();
        }
    }
}

impl Script {
    /// Starts a program. Call this on the runner's main thread, whose exit kills the script.
    ///
    /// # Errors
    /// The script could not be started.
    pub fn start(launch: Launch<'_>, subject: &ScriptSubject) -> Result<Self, ScriptEnd> {
        let Launch { file, mut args, user, search_path, is_like_keepalived } = launch;
        let secrets = subject.take_secrets(&mut args);
        let mut command = Command::new(&file);
        command.args(args).stdin(Stdio::null()).current_dir("/");
        command.env_clear().env("PATH", search_path);
        let output = if is_like_keepalived {
            // A daemon that inherited a pipe would die of SIGPIPE once the agent has restarted.
            command.stdout(Stdio::null()).stderr(Stdio::null());
            command.envs(std::env::var_os("LANG").map(|language| ("LANG", language)));
            None
        } else {
            Some(capture_output(&mut command).map_err(resource_error("a pipe"))?)
        };
        command.envs(subject.variables()).envs(secrets);
        let runner = rustix::process::getpid();
        let oom_protected = is_oom_protected();
        let user_ids = user.map(|user| (user.uid, user.gid));
        // SAFETY: only system calls run between fork and exec, on values created before the fork.
        unsafe {
            command
                .pre_exec(move || become_user(runner, oom_protected, user_ids, is_like_keepalived))
        };
        let leader = command
            .spawn()
            .map_err(|error| cannot_run(&file, user.map_or("root", |user| &user.name), &error))?;
        // `command` holds the write end of the pipe, which would prevent EOF.
        drop(command);
        let pgid = Pid::from_child(&leader);
        let group = ProcessGroup { leader, pgid, reaped: false };
        match ProcessHandle::open(pgid).map_err(io::Error::from).and_then(ProcessHandle::watch) {
            Ok(leader) => Ok(Self {
                group,
                leader,
                output,
                line: FirstLine::default(),
                leaves_daemons: is_like_keepalived || subject.is_action(),
                is_like_keepalived,
            }),
            Err(error) => Err(group.abort(error)),
        }
    }

    pub fn is_like_keepalived(&self) -> bool {
        self.is_like_keepalived
    }

    /// Sends SIGTERM to its process group. Call this only before [`Script::wait`] has returned.
    pub fn terminate(&self) {
        self.group.signal(Signal::TERM);
    }

    /// Waits for the script to exit, or kills it after `limit`, then kills the rest of its group.
    /// Returns how it ended and its first line. Call [`Script::wait_reaped`] afterwards.
    pub async fn wait(&mut self, limit: Duration) -> (ScriptEnd, String) {
        let deadline = PeerDeadline::after(limit);
        let mut chunk = [0; CHUNK_BYTES];
        let in_time = loop {
            let read = async {
                match &mut self.output {
                    Some(output) => output.read(&mut chunk).await,
                    None => std::future::pending().await,
                }
            };
            // All arms are cancel-safe. Output comes last, so that endless output cannot hide an
            // exit.
            tokio::select! {
                biased;
                () = self.leader.exited() => break true,
                () = deadline.passed() => break false,
                read = read => match read {
                    Ok(length) if length > 0 => self.line.feed(&chunk[..length]),
                    Ok(_) | Err(_) => self.output = None,
                },
            }
        };
        if !in_time && self.is_like_keepalived {
            self.terminate();
            return (ScriptEnd::TimedOut, String::new());
        }
        if !in_time {
            kill_tree(self.group.pgid).await;
        }
        let leaves_daemons = in_time && self.leaves_daemons;
        if !leaves_daemons {
            // Also kills processes left behind by a script that exited normally.
            self.group.kill();
        }
        self.drain_output();
        if let Some(mut output) = self.output.take().filter(|_| leaves_daemons) {
            // Closing the pipe would kill a daemon that still writes to it.
            tokio::spawn(async move { tokio::io::copy(&mut output, &mut tokio::io::sink()).await });
        }
        let ended = if in_time { self.reap() } else { ScriptEnd::TimedOut };
        (ended, self.line.text())
    }

    /// Waits until the process is reaped. One in uninterruptible sleep may take long, and keeps its
    /// slot until then.
    pub async fn wait_reaped(mut self) {
        if !self.group.reaped {
            if timeout(KILL_DELAY, self.leader.exited()).await.is_err() {
                self.group.kill();
                self.leader.exited().await;
            }
            self.reap();
        }
    }

    /// Drains the pipe without blocking: another process may hold it open forever.
    fn drain_output(&mut self) {
        let Some(output) = &self.output else { return };
        let mut chunk = [0; CHUNK_BYTES];
        for _ in 0..DRAIN_BYTES / CHUNK_BYTES {
            // `try_read` would find nothing until the runtime has polled the pipe.
            match rustix::io::read(output, &mut chunk[..]) {
                Ok(length) if length > 0 => self.line.feed(&chunk[..length]),
                Ok(_) | Err(_) => return,
            }
        }
    }

    /// Call only after the process has exited. Its group cannot be killed afterwards.
    fn reap(&mut self) -> ScriptEnd {
        self.group.reaped = true;
        match self.group.leader.wait() {
            Ok(status) => status.code().map_or_else(
                || ScriptEnd::Killed(status.signal().unwrap_or_default()),
                ScriptEnd::Exited,
            ),
            Err(error) => resource_error("the exit status")(error),
        }
    }
}

/// Sends both output streams of `command` to a pipe, and returns its other end.
fn capture_output(command: &mut Command) -> io::Result<pipe::Receiver> {
    let (output, write_end) = io::pipe()?;
    command.stderr(write_end.try_clone()?).stdout(write_end);
    pipe::Receiver::from_owned_fd(output.into())
}

/// Runs in the child between fork and exec, so it may only make system calls.
fn become_user(
    runner: Pid,
    oom_protected: bool,
    user_ids: Option<(rustix::process::Uid, rustix::process::Gid)>,
    is_like_keepalived: bool,
) -> io::Result<()> {
    rustix::process::setsid()?;
    if is_like_keepalived {
        rustix::process::umask(KEEPALIVED_UMASK);
    } else {
        // Any PID enables it. It persists across exec.
        rustix::process::set_child_subreaper(Some(runner))?;
    }
    if oom_protected {
        // Reset the OOM score while still root. Best effort.
        let _ = open(OOM_SCORE, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())
            .and_then(|file| rustix::io::write(file, b"0"));
    }
    if let Some((uid, gid)) = user_ids {
        set_thread_groups(&[])?;
        set_thread_res_gid(gid, gid, gid)?;
        set_thread_res_uid(uid, uid, uid)?;
    }
    // Must follow the change of user, which clears it.
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    if rustix::process::getppid() != Some(runner) {
        return Err(ErrorKind::BrokenPipe.into());
    }
    // Close inherited descriptors on exec.
    // SAFETY: only sets close-on-exec, which std's own descriptors already have. Old kernels may
    // reject the call.
    unsafe { libc::syscall(libc::SYS_close_range, 3_u32, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) };
    Ok(())
}

/// Returns true if this process is protected from the OOM killer, as the unit sets up for the
/// guard. Scripts must not inherit that.
fn is_oom_protected() -> bool {
    let text = OOM_SCORE.to_str().ok().and_then(|path| std::fs::read_to_string(path).ok());
    text.and_then(|text| text.trim().parse::<i32>().ok()).is_some_and(|score| score < 0)
}

/// Returns true if the error is a transient resource shortage.
fn is_transient(error: &io::Error) -> bool {
    let lacks = [libc::EAGAIN, libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::ETXTBSY];
    error.raw_os_error().is_some_and(|code| lacks.contains(&code))
}

/// Maps a failure to obtain `what` to the end of a run.
fn resource_error(what: &'static str) -> impl Fn(io::Error) -> ScriptEnd {
    move |error| {
        let why = format!("cannot get {what} for a script: {error}");
        if is_transient(&error) { ScriptEnd::NotNow(why) } else { ScriptEnd::Unable(why) }
    }
}

fn cannot_run(file: &Path, user: &str, error: &io::Error) -> ScriptEnd {
    let file = file.display();
    match error.raw_os_error() {
        _ if is_transient(error) => ScriptEnd::NotNow(format!("cannot start {file}: {error}")),
        Some(libc::ENOENT) => {
            ScriptEnd::Unable(format!("the interpreter in the #! line of {file} does not exist"))
        }
        Some(libc::EACCES) => ScriptEnd::Unable(format!(
            "{file} cannot be run by {user}: give that user access to it, its interpreter and their \
             directories"
        )),
        Some(_) | None => ScriptEnd::Unable(format!("cannot start {file} as {user}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn output_is_kept_if_the_exit_is_seen_first() {
        let launch = Launch {
            file: "/bin/echo".into(),
            args: vec!["no".to_owned()],
            user: None,
            search_path: String::new(),
            is_like_keepalived: false,
        };
        let mut script = Script::start(launch, &ScriptSubject::Unit).unwrap();
        assert_eq!(script.reap(), ScriptEnd::Exited(0));
        script.drain_output();
        assert_eq!(script.line.text(), "no");
    }
}
