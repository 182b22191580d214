//! Finds, stops and starts keepalived, under systemd or started by hand.

use super::{
    failure::{failed, failure},
    trust::{RootFiles, is_roots, sees_same_file, untrusted},
};
use lvs_api::{CommandFailure, Exit};
use lvs_base::io::{
    root_only::Writers,
    systemctl::{self, property},
};
use lvs_import::{Import, ImportError, Options, Source};
use lvs_kernel::io::{
    process_control,
    process_control::{ListedProcess, signal_and_wait, spawn_detached},
};
use lvs_model::NodeName;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::{
    fs,
    net::IpAddr,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tokio::time::{Instant, sleep};

const NAME: &str = "keepalived";
const DEFAULT_CONFIGS: [&str; 2] =
    ["/etc/keepalived/keepalived.conf", "/usr/local/etc/keepalived/keepalived.conf"];
/// The short options of keepalived(8) that take a value.
const OPTIONS_WITH_VALUE: &str = "fipscrbuSAL";
const SIGNAL_LIMIT: Duration = Duration::from_secs(5);
const SYSTEMCTL_LIMIT: Duration = Duration::from_secs(60);
const START_LIMIT: Duration = Duration::from_secs(10);
/// keepalived first looks up its host name, which takes 10 s for each unreachable name server.
const LOOKUP_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);
/// Keeps systemd from restarting the killed keepalived, from cleaning up after it, and from killing
/// daemons that its notify scripts have started.
const KILL_OVERRIDE: &str = "[Service]\nRestart=no\nKillMode=process\nExecStop=\nExecStopPost=\n";

/// A running keepalived.
#[derive(Clone, Debug)]
pub(super) struct Keepalived {
    /// The parent of the VRRP and checker processes.
    pub(super) pid: u32,
    pub(super) config: PathBuf,
    pub(super) is_without_vrrp: bool,
    pub(super) launch: KeepalivedLaunch,
}

/// How keepalived was started.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct KeepalivedLaunch {
    pub(super) unit: Option<KeepalivedUnit>,
    program: PathBuf,
    argv: Vec<String>,
    directory: PathBuf,
    /// The file that its output went to.
    log: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct KeepalivedUnit {
    pub(super) name: String,
    was_enabled: bool,
}

/// The parent process of each keepalived in this network namespace.
pub(super) fn running() -> Result<Vec<ListedProcess>, CommandFailure> {
    let all = all_processes()?;
    let is_child = |process: &ListedProcess| all.iter().any(|other| other.pid == process.parent);
    Ok(all.iter().filter(|process| !is_child(process)).cloned().collect())
}

/// Any user can give a process any name, and `process_names` in keepalived.conf changes it too. So
/// only the program and the user count.
fn all_processes() -> Result<Vec<ListedProcess>, CommandFailure> {
    let is_keepalived = |process: &ListedProcess| {
        let program = program_of(process).unwrap_or_default();
        let name = program.file_name().unwrap_or_default().to_string_lossy();
        // A link may lead to a file such as keepalived-2.3.4.
        (name == NAME || name.starts_with(NAME) && process.name == NAME) && is_roots(process)
    };
    Ok(process_control::list()?.into_iter().filter(is_keepalived).collect())
}

/// Explains why a process named keepalived does not count.
fn impostor() -> Option<String> {
    let is_impostor = |process: &ListedProcess| process.name == NAME && !is_roots(process);
    let ListedProcess { pid, .. } = process_control::list().ok()?.into_iter().find(is_impostor)?;
    Some(format!(" (process {pid} has that name, but does not run as this machine's root)"))
}

/// The configuration file that these arguments name, which may be relative.
fn config_of(argv: &[String]) -> PathBuf {
    let default = DEFAULT_CONFIGS.into_iter().find(|path| Path::new(path).exists());
    let given = option(argv, 'f', "use-file").flatten();
    given.as_deref().or(default).unwrap_or(DEFAULT_CONFIGS[0]).into()
}

/// The keepalived processes of one parent. Children come first: they clean up when it dies.
fn family(pid: u32) -> Result<Vec<ListedProcess>, CommandFailure> {
    let mut family = all_processes()?;
    family.retain(|process| process.pid == pid || process.parent == pid);
    family.sort_by_key(|process| process.pid == pid);
    Ok(family)
}

/// The path of the program, even if a package upgrade has replaced the file.
fn program_of(process: &ListedProcess) -> Option<PathBuf> {
    Some(process.link("exe")?.to_string_lossy().trim_end_matches(" (deleted)").into())
}

pub(super) fn short_host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    name.split('.').next().unwrap_or_default().to_owned()
}

impl Keepalived {
    pub(super) async fn find(pid: Option<u32>) -> Result<Self, CommandFailure> {
        let refused = |line: String| Err(CommandFailure::new(Exit::Refused, line));
        let mut found = running()?;
        found.retain(|process| pid.is_none_or(|pid| pid == process.pid));
        let process = match found.as_slice() {
            [process] if process.shares_namespace("pid") => process,
            [ListedProcess { pid, .. }] => {
                return refused(format!(
                    "keepalived (process {pid}) runs in a container, which would restart it: \
                     convert its file with `lvs-agent import keepalived` instead"
                ));
            }
            [] => {
                let which = pid.map_or_default(|pid| format!(" as parent process {pid}"));
                let impostor = impostor().unwrap_or_default();
                return refused(format!(
                    "keepalived is not running{which} in this network namespace{impostor}: start \
                     it, or convert its file with `lvs-agent import keepalived`"
                ));
            }
            several => {
                let pids: Vec<String> = several.iter().map(|one| one.pid.to_string()).collect();
                let pids = pids.join(", ");
                return refused(format!("several keepalived run ({pids}): choose one with --pid"));
            }
        };
        let argv = process.strings("cmdline");
        let config = config_of(&argv);
        // A daemon has changed to /, so its environment may be the only trace of its directory.
        let environment = process.strings("environ");
        let started_in = environment.iter().find_map(|entry| entry.strip_prefix("PWD="));
        let mut directories = process.link("cwd").into_iter().chain(started_in.map(PathBuf::from));
        let directory = directories.find(|one| one.join(&config).exists()).unwrap_or("/".into());
        let config = directory.join(config);
        if !sees_same_file(process, &config) {
            return refused(format!(
                "keepalived (process {}) has another {} than this machine, as in a container: \
                 convert its file with `lvs-agent import keepalived` instead",
                process.pid,
                config.display()
            ));
        }
        let launch = KeepalivedLaunch {
            unit: unit_of(process.pid).await,
            program: program_of(process).unwrap_or_else(|| NAME.into()),
            log: process.link("fd/2").filter(|path| path.is_file()),
            argv,
            directory,
        };
        launch.check_program()?;
        let is_without_vrrp = option(&launch.argv, 'C', "check").is_some();
        Ok(Self { pid: process.pid, config, is_without_vrrp, launch })
    }

    /// The VRRP and checker processes of the parent `pid`.
    pub(super) fn children(pid: u32) -> Result<Vec<ListedProcess>, CommandFailure> {
        Ok(family(pid)?.into_iter().filter(|process| process.pid != pid).collect())
    }

    /// Stops all its processes where they are. [`KeepalivedLaunch::resume`] reverts that.
    pub(super) async fn freeze(&self) -> Result<(), CommandFailure> {
        let mut family = family(self.pid)?;
        if family.is_empty() {
            return Err(failure("keepalived was stopped or restarted during the takeover"));
        }
        // The parent goes first, so that it starts no new child.
        family.reverse();
        signal_and_wait(&family, Signal::STOP, SIGNAL_LIMIT)
            .await
            .map_err(|error| failed("cannot freeze keepalived", &error))
    }

    /// Ends it without its cleanup.
    pub(super) async fn kill(&self) -> Result<(), CommandFailure> {
        let kill = async {
            signal_and_wait(&family(self.pid)?, Signal::KILL, SIGNAL_LIMIT)
                .await
                .map_err(|error| failed("cannot kill keepalived", &error))
        };
        let Some(KeepalivedUnit { name, .. }) = &self.launch.unit else { return kill.await };
        let directory = PathBuf::from(format!("/run/systemd/system/{name}.d"));
        let file = directory.join("zz-lvs-agent-takeover.conf");
        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(&file, KILL_OVERRIDE))
            .map_err(|error| failed(&format!("cannot write {}", file.display()), &error))?;
        let stopped = async {
            run_systemctl(&["daemon-reload"]).await?;
            kill.await?;
            run_systemctl(&["stop", name]).await
        };
        let stopped = stopped.await;
        // These fail if the unit is not marked as failed, or has other overrides.
        run_systemctl(&["reset-failed", name]).await.ok();
        fs::remove_file(&file).and_then(|()| fs::remove_dir(&directory)).ok();
        stopped.and(run_systemctl(&["daemon-reload"]).await)
    }

    pub(super) async fn disable_at_boot(&self) -> Result<(), CommandFailure> {
        self.launch.set_at_boot("disable").await
    }
}

impl KeepalivedLaunch {
    /// Imports the configuration that this reads, if only root can change it.
    pub(super) fn import(
        &self,
        node: &NodeName,
        address: Option<IpAddr>,
    ) -> Result<Import, CommandFailure> {
        self.read_config(Some(node), address)?.map_err(|error| {
            let failure = failed("cannot import keepalived's configuration", &error);
            CommandFailure { exit: Exit::Invalid, ..failure }
        })
    }

    /// The outer error is an exposed file.
    fn read_config(
        &self,
        node: Option<&NodeName>,
        address: Option<IpAddr>,
    ) -> Result<Result<Import, ImportError>, CommandFailure> {
        let config_id = option(&self.argv, 'i', "config-id").flatten();
        let source = Source {
            node: node.cloned(),
            address,
            config_id: Some(config_id.unwrap_or_else(short_host_name)),
            path: self.directory.join(config_of(&self.argv)),
        };
        let files = RootFiles::default();
        let import = lvs_import::keepalived(&[source], &Options::default(), &files);
        files.finish().map(|()| import)
    }

    /// Refuses to start a program, or a configuration, that another user can change.
    pub(super) fn check(&self) -> Result<(), CommandFailure> {
        self.check_program()?;
        self.read_config(None, None).map(drop)
    }

    fn check_program(&self) -> Result<(), CommandFailure> {
        let checked = Writers::SystemGroups.check_file(&self.program);
        checked.map_err(|exposure| untrusted("keepalived's program", &exposure))
    }

    /// The keepalived that this would start, if it is running.
    pub(super) fn process(&self) -> Result<Option<ListedProcess>, CommandFailure> {
        let found = running()?;
        let same = found.iter().find(|process| process.strings("cmdline") == self.argv);
        // The arguments of a unit may have been edited since.
        Ok(same.or(found.first().filter(|_| self.unit.is_some() && found.len() == 1)).cloned())
    }

    /// That keepalived and its children.
    fn family(&self) -> Result<Vec<ListedProcess>, CommandFailure> {
        self.process()?.map_or(Ok(Vec::new()), |parent| family(parent.pid))
    }

    /// Continues a frozen keepalived.
    pub(super) fn resume(&self) -> Result<(), CommandFailure> {
        let family = self.family()?;
        let resumed = family.iter().try_for_each(|process| process.signal(Signal::CONT));
        resumed.map_err(|error| failed("cannot resume keepalived", &error))
    }

    /// Starts keepalived, and waits until it has started its own processes.
    pub(super) async fn start(&self) -> Result<(), CommandFailure> {
        self.check()?;
        let _child = match &self.unit {
            Some(unit) => run_systemctl(&["start", &unit.name]).await.map(|()| None)?,
            None => {
                let mut command = Command::new(&self.program);
                command.arg0(self.argv.first().map_or(NAME, String::as_str));
                command.args(self.argv.iter().skip(1)).current_dir(&self.directory);
                command.env("PWD", &self.directory).env_remove("LVS_AGENT_TOKEN");
                // Another user could have replaced the log with a link to any file.
                let log = self.log.as_deref().filter(|log| Writers::Root.check_file(log).is_ok());
                let child = spawn_detached(&mut command, log);
                Some(child.map_err(|error| failed("cannot start keepalived", &error))?)
            }
        };
        let started = Instant::now();
        loop {
            let limit = match self.family().unwrap_or_default().len() {
                0 => START_LIMIT,
                1 => LOOKUP_LIMIT,
                _ => return Ok(()),
            };
            if started.elapsed() >= limit {
                return Err(failure("keepalived does not start: see its log, or `keepalived -t`"));
            }
            sleep(POLL).await;
        }
    }

    pub(super) async fn enable_at_boot(&self) -> Result<(), CommandFailure> {
        self.set_at_boot("enable").await
    }

    async fn set_at_boot(&self, verb: &str) -> Result<(), CommandFailure> {
        match self.unit.as_ref().filter(|unit| unit.was_enabled) {
            Some(unit) => run_systemctl(&[verb, &unit.name]).await,
            None => Ok(()),
        }
    }
}

async fn run_systemctl(argv: &[&str]) -> Result<(), CommandFailure> {
    systemctl::run_checked(argv, SYSTEMCTL_LIMIT).await.map(drop).map_err(failure)
}

/// The service whose main process is `pid`.
async fn unit_of(pid: u32) -> Option<KeepalivedUnit> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let name = groups.split(['/', '\n']).rfind(|part| part.ends_with(".service"))?;
    let query = ["show", name, "--property=MainPID,UnitFileState"];
    let shown = systemctl::run_checked(&query, SYSTEMCTL_LIMIT).await.ok()?;
    let was_enabled = property(&shown, "UnitFileState") == Some("enabled");
    (property(&shown, "MainPID")? == pid.to_string())
        .then(|| KeepalivedUnit { name: name.to_owned(), was_enabled })
}

/// Finds the last use of an option as getopt_long(3) would. The inner value is its argument.
fn option(argv: &[String], short: char, long: &str) -> Option<Option<String>> {
    let takes_value = |letter: char| OPTIONS_WITH_VALUE.contains(letter);
    let mut words = argv.iter().skip(1);
    let mut found = None;
    while let Some(word) = words.next() {
        if let Some(given) = word.strip_prefix("--") {
            let (name, value) =
                given.split_once('=').map_or((given, None), |(name, value)| (name, Some(value)));
            // A long option may be abbreviated.
            if name.len() >= 3 && long.starts_with(name) {
                let next = || takes_value(short).then(|| words.next().cloned()).flatten();
                found = Some(value.map(str::to_owned).or_else(next));
            }
        } else if let Some(letters) = word.strip_prefix('-') {
            let (flags, rest) =
                letters.split_at(letters.find(takes_value).unwrap_or(letters.len()));
            found = flags.contains(short).then_some(None).or(found);
            let Some((letter, attached)) = rest.split_at_checked(1) else { continue };
            let value =
                if attached.is_empty() { words.next().cloned() } else { Some(attached.to_owned()) };
            found = letter.starts_with(short).then_some(value).or(found);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn argv(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn every_spelling_of_an_option_is_found() {
        for line in [
            "keepalived -f a.conf",
            "keepalived -fa.conf -n",
            "keepalived -nlf a.conf",
            "keepalived -f b.conf -p -f --use-file=a.conf",
            "keepalived --dont-fork --use a.conf -p/run/f.pid",
        ] {
            assert_eq!(option(&argv(line), 'f', "use-file"), Some(Some("a.conf".into())), "{line}");
        }
        let is_checker = |line| option(&argv(line), 'C', "check").is_some();
        let lines = ["k -nC", "k --check", "k -f C.conf", "k -fC.conf", "k --checkers_pid=x"];
        assert_eq!(lines.map(is_checker), [true, true, false, false, false]);
    }
}
