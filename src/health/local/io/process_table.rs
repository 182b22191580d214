//! Finds local processes by name or pidfile.

use super::process_exit::{ProcessHandle, WatchedProcess};
use crate::{
    local::processes::{IgnoredProcess, ProcessState},
    probes::io::check_files::{self, FileContent},
    script_runner::io::server::account::user_name,
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    io::local_users::{Planted, ProcessOwner},
};
use lvs_kernel::io::processes::{process_name, process_names};
use lvs_model::check::process::ProcessCheck;
use rustix::{io::Errno, process::Pid};
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    fs::{self, Metadata},
    io::{self, ErrorKind, Read},
    os::unix::fs::MetadataExt,
    time::Duration,
};

/// Bytes read from a pidfile. Only the first word is used.
const PIDFILE_BYTES: u64 = 64;
/// The unit of start times in /proc (`USER_HZ`).
const TICK_MS: u64 = 10;
/// Covers the coarse times of files and processes.
const AGE_TOLERANCE: Duration = Duration::from_secs(1);

/// A running process.
#[derive(Debug)]
pub struct Process {
    pub pid: i32,
    handle: ProcessHandle,
}

impl Process {
    /// Returns `None` if the process has exited.
    fn open(number: i32) -> io::Result<Option<Self>> {
        let Some(pid) = Pid::from_raw(number) else { return Ok(None) };
        let handle = match ProcessHandle::open(pid) {
            Ok(handle) => handle,
            // `EINVAL` and `ENOENT` mean that the number is a thread ID.
            Err(Errno::SRCH | Errno::INVAL | Errno::NOENT) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        // A zombie keeps its PID until it is reaped.
        Ok((!handle.has_ended(pid)).then_some(Self { pid: number, handle }))
    }

    /// The user who runs it, unless it is a service or /proc hides it.
    fn user(&self) -> Option<u32> {
        match ProcessOwner::read(self.pid.unsigned_abs())? {
            ProcessOwner::Service => None,
            ProcessOwner::User(uid) => Some(uid),
        }
    }

    fn age(&self) -> Option<Duration> {
        let stat = fs::read(format!("/proc/{}/stat", self.pid)).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let ticks: u64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
        let start = BootInstant::from_boot(Duration::from_millis(ticks.saturating_mul(TICK_MS)));
        Some(BootClock.now().saturating_since(start))
    }

    /// Returns true if this is a user's process that has got the number in another's old pidfile.
    /// A step of the clock distorts the file's age, so services are not judged by it.
    fn reuses_pid_of(&self, pidfile: &Metadata) -> bool {
        let file_age = pidfile.modified().ok().and_then(|written| written.elapsed().ok());
        self.user().is_some_and(|uid| uid != pidfile.uid())
            && self.age().is_none_or(|age| Some(age + AGE_TOLERANCE) < file_age)
    }

    /// # Errors
    /// See [`ProcessHandle::watch`].
    pub fn watch(self) -> io::Result<WatchedProcess> {
        self.handle.watch()
    }
}

/// Looks up each process once. This may read the name of every process, so call it on a blocking
/// thread.
pub fn find(
    wanted: BTreeSet<ProcessCheck>,
) -> BTreeMap<ProcessCheck, Result<Process, ProcessState>> {
    let running = LazyCell::new(process_names);
    let found = wanted.into_iter().map(|process| {
        let found = match &process {
            ProcessCheck::Name(name) => by_name(&running, name, None),
            ProcessCheck::NameWithUser { name, user } => by_name(&running, name, Some(user)),
            ProcessCheck::Pidfile(path) => by_pidfile(path),
        };
        (process, found)
    });
    found.collect()
}

/// Returns true if a pidfile now names another process than `pid`, which may live on for its old
/// connections after a reload. A file that is being rewritten names none. This may block.
pub fn is_superseded(process: &ProcessCheck, pid: i32) -> bool {
    let ProcessCheck::Pidfile(path) = process else { return false };
    matches!(read_pidfile(path), Ok((Some(number), _)) if number != pid)
}

/// Returns the reason if the process seems to run, but does not count.
pub fn ignored_process(process: &ProcessCheck) -> Option<IgnoredProcess> {
    match find([process.clone()].into()).remove(process)? {
        Err(ProcessState::Ignored(why)) => Some(why),
        Ok(_) | Err(_) => None,
    }
}

/// If /proc hides other users' processes, a missing process proves nothing.
fn no_process(name: &str) -> ProcessState {
    match fs::read("/proc/1/comm") {
        Ok(_) => ProcessState::Missing(format!("no process named {name}")),
        Err(_) => ProcessState::Hidden(format!(
            "cannot find {name}: other processes are hidden from the agent (ProtectProc= in its \
             systemd unit, or hidepid= on /proc)"
        )),
    }
}

/// Finds a process of a service, or of the account `allowed`.
fn by_name(
    running: &io::Result<Vec<(i32, String)>>,
    name: &str,
    allowed: Option<&str>,
) -> Result<Process, ProcessState> {
    let running = running
        .as_ref()
        .map_err(|error| ProcessState::Hidden(format!("cannot list processes: {error}")))?;
    let mut ignored = None;
    for &(number, _) in running.iter().filter(|(_, listed)| listed == name) {
        let opened = Process::open(number).map_err(|error| watch_error(number, &error))?;
        // The PID may have been reused meanwhile.
        let Some(process) = opened.filter(|_| process_name(number).is_ok_and(|now| now == name))
        else {
            continue;
        };
        match ProcessOwner::read(number.unsigned_abs()) {
            Some(ProcessOwner::Service) => return Ok(process),
            Some(ProcessOwner::User(uid)) => {
                let user = user_name(uid);
                if allowed.is_some_and(|allowed| allowed == user || allowed.parse() == Ok(uid)) {
                    return Ok(process);
                }
                ignored
                    .get_or_insert_with(|| IgnoredProcess::OfUser { name: name.to_owned(), user });
            }
            None => {}
        }
    }
    Err(ignored.map_or_else(|| no_process(name), ProcessState::Ignored))
}

fn by_pidfile(path: &str) -> Result<Process, ProcessState> {
    let (number, file) = read_pidfile(path).map_err(|error| match error.kind() {
        _ if Planted::cause_of(&error).is_some() => {
            ProcessState::Ignored(IgnoredProcess::PlantedPidfile(error.to_string()))
        }
        ErrorKind::NotFound => ProcessState::Missing(format!("{path} does not exist")),
        _ => ProcessState::Hidden(format!("cannot read {path}: {error}")),
    })?;
    let number =
        number.ok_or_else(|| ProcessState::Missing(format!("{path} does not contain a PID")))?;
    let process = Process::open(number).map_err(|error| watch_error(number, &error))?;
    if process.as_ref().is_some_and(|process| process.reuses_pid_of(&file)) {
        let why = IgnoredProcess::NewerThanPidfile { pid: number, pidfile: path.to_owned() };
        return Err(ProcessState::Ignored(why));
    }
    process.ok_or_else(|| ProcessState::Missing(format!("process {number} from {path} has exited")))
}

fn read_pidfile(path: &str) -> io::Result<(Option<i32>, Metadata)> {
    let file = check_files::open(path, FileContent::Number)?;
    let mut bytes = Vec::new();
    (&file).take(PIDFILE_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let number = text.split_whitespace().next().and_then(|number| number.parse().ok());
    Ok((number.filter(|number| *number > 0), file.metadata()?))
}

fn watch_error(number: i32, error: &io::Error) -> ProcessState {
    ProcessState::Hidden(format!("cannot watch process {number}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::io::test_support::HUNG;
    use lvs_base::io::scratch::Scratch;
    use std::{
        os::unix::{
            fs::{chown, symlink},
            process::CommandExt,
        },
        process::Command,
        time::UNIX_EPOCH,
    };

    fn find_one(process: ProcessCheck) -> Result<Process, ProcessState> {
        find([process].into()).pop_first().unwrap().1
    }

    #[tokio::test]
    async fn pidfile_process_is_found_until_it_exits() {
        let path = std::env::temp_dir().join(format!("lvs-process-{}.pid", std::process::id()));
        let pidfile = ProcessCheck::Pidfile(path.display().to_string());
        let missing = |why: &str| ProcessState::Missing(why.to_owned());
        assert_eq!(
            find_one(pidfile.clone()).unwrap_err(),
            missing(&format!("{} does not exist", path.display()))
        );
        fs::write(&path, "soon\n").unwrap();
        assert_eq!(
            find_one(pidfile.clone()).unwrap_err(),
            missing(&format!("{} does not contain a PID", path.display()))
        );

        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        fs::write(&path, format!(" {}\nmore", child.id())).unwrap();
        let found = find_one(pidfile.clone()).unwrap();
        assert_eq!(found.pid, i32::try_from(child.id()).unwrap());
        let watched = found.watch().unwrap();
        assert!(tokio::time::timeout(Duration::from_millis(20), watched.exited()).await.is_err());
        child.kill().unwrap();
        tokio::time::timeout(HUNG, watched.exited()).await.unwrap();
        // Not reaped yet, so it is a zombie.
        let ended = missing(&format!("process {} from {} has exited", child.id(), path.display()));
        assert_eq!(find_one(pidfile.clone()).unwrap_err(), ended);
        child.wait().unwrap();
        assert_eq!(find_one(pidfile).unwrap_err(), ended);
        fs::remove_file(&path).unwrap();
    }

    #[test]
    fn process_is_found_by_name() {
        let own = process_name(i32::try_from(std::process::id()).unwrap()).unwrap();
        assert!(find_one(ProcessCheck::Name(own)).is_ok());
        let absent = find_one(ProcessCheck::Name("no such one".to_owned())).unwrap_err();
        assert_eq!(absent, ProcessState::Missing("no process named no such one".to_owned()));
    }

    #[test]
    #[ignore = "needs root"]
    fn users_process_counts_only_by_pidfile_or_user() {
        let scratch = Scratch::new();
        let name = format!("shop{}", std::process::id());
        let program = scratch.path().join(&name);
        let path = scratch.path().join("pid");
        symlink("/bin/sleep", &program).unwrap();
        let mut child = Command::new(program).arg("600").uid(4000).gid(4000).spawn().unwrap();
        // True if the tests themselves run in a system unit.
        let is_service = ProcessOwner::read(child.id()) == Some(ProcessOwner::Service);
        let by_file = || find_one(ProcessCheck::Pidfile(path.display().to_string())).is_ok();
        fs::write(&path, child.id().to_string()).unwrap();
        assert!(by_file(), "root has started it");
        fs::File::open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
        assert_eq!(by_file(), is_service, "the file is about an earlier process");
        chown(&path, Some(4000), None).unwrap();
        assert!(by_file(), "the file is its own");
        let with_user = |user: &str| ProcessCheck::named(name.clone(), Some(user.to_owned()));
        assert!(find_one(with_user("4000")).is_ok());
        assert_eq!(ignored_process(&with_user("4001")).is_none(), is_service);
        assert_eq!(find_one(ProcessCheck::Name(name)).is_ok(), is_service);
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
