//! Polls the subject of a track: a file, an interface, a process or a script.

use lvs_base::io::plain_file;
use crate::{own_processes::ProcessState, track::Look};
use lvs_dataplane::kernel::io::address::Addresses;
use lvs_model::{FileExpectation, Track, TrackKind, check::process::ProcessCheck};
use futures_util::FutureExt;
use std::{
    io::{self, ErrorKind, Read},
    path::Path,
    time::Duration,
};
use tokio::{task::JoinHandle, time::timeout};

use super::{
    processes::{Process, WatchedProcess, find},
    script::ScriptRunner,
};

/// Maximum size of a number file, including whitespace.
const MAX_NUMBER_BYTES: u64 = 64;

/// Polls one track repeatedly.
#[derive(Debug)]
pub struct Looker {
    scripts: ScriptRunner,
    addresses: Option<Addresses>,
    /// A pending file read. A dead network file system thus blocks only one thread.
    under_way: Option<JoinHandle<Look>>,
    /// A pending process search, kept for the same reason.
    search: Option<JoinHandle<Option<Result<Process, ProcessState>>>>,
    /// The last process found. No search runs while it is alive.
    running: Option<WatchedProcess>,
}

impl Looker {
    pub fn new(scripts: ScriptRunner) -> Self {
        Self { scripts, addresses: None, under_way: None, search: None, running: None }
    }

    /// Polls once. Returns within the track's timeout, or slightly later for a script that times
    /// out.
    pub async fn look(&mut self, track: &Track) -> Look {
        match &track.kind {
            TrackKind::Script { script, args } => self.scripts.track(&track.name, script, args, track.timeout).await,
            TrackKind::File { path, expects } => {
                let (path, expects) = (path.clone(), *expects);
                let reading = self.under_way.take().unwrap_or_else(|| tokio::task::spawn_blocking(move || file(&path, expects)));
                self.wait(reading, track.timeout).await
            }
            TrackKind::Interface(interface) => {
                let asked = timeout(track.timeout, self.carrier(interface)).await;
                asked.unwrap_or_else(|_| too_late(track.timeout))
            }
            TrackKind::Process(process) => self.process(process, track.timeout).await,
        }
    }

    async fn process(&mut self, process: &ProcessCheck, limit: Duration) -> Look {
        let runs = |running: &WatchedProcess| running.ended().now_or_never().is_none();
        if self.running.as_ref().is_some_and(runs) {
            return Look::Passed;
        }
        self.running = None;
        let process = process.clone();
        let begin = || tokio::task::spawn_blocking(move || find([process].into()).into_values().next());
        let mut search = self.search.take().unwrap_or_else(begin);
        match timeout(limit, &mut search).await {
            // A process that cannot be watched is searched for again next time.
            Ok(Ok(Some(Ok(found)))) => {
                self.running = found.watch().ok();
                Look::Passed
            }
            Ok(Ok(Some(Err(ProcessState::Runs(_))))) => Look::Passed,
            Ok(Ok(Some(Err(ProcessState::Missing(why) | ProcessState::Hidden(why))))) => Look::Failed(why),
            Ok(Ok(None)) => Look::NotAsked,
            Ok(Err(error)) => Look::Failed(error.to_string()),
            Err(_) => {
                self.search = Some(search);
                too_late(limit)
            }
        }
    }

    async fn wait(&mut self, mut reading: JoinHandle<Look>, limit: Duration) -> Look {
        match timeout(limit, &mut reading).await {
            Ok(Ok(look)) => look,
            Ok(Err(error)) => Look::Failed(error.to_string()),
            Err(_) => {
                self.under_way = Some(reading);
                too_late(limit)
            }
        }
    }

    async fn carrier(&mut self, interface: &str) -> Look {
        let addresses = match self.addresses.take() {
            Some(addresses) => addresses,
            None => match Addresses::open() {
                Ok(addresses) => addresses,
                Err(error) => return Look::Failed(error.to_string()),
            },
        };
        match self.addresses.insert(addresses).has_carrier(interface).await {
            Ok(Some(true)) => Look::Passed,
            Ok(Some(false)) => Look::Failed(format!("{interface} has no carrier")),
            Ok(None) => Look::Failed(format!("interface {interface} does not exist")),
            Err(error) => Look::Failed(error.to_string()),
        }
    }
}

fn too_late(limit: Duration) -> Look {
    Look::Failed(format!("timeout after {} ms", limit.as_millis()))
}

pub(super) fn file(path: &Path, expects: FileExpectation) -> Look {
    let shown = path.display();
    match (expects, std::fs::metadata(path)) {
        (_, Err(error)) if error.kind() != ErrorKind::NotFound => Look::Failed(format!("cannot access {shown}: {error}")),
        (FileExpectation::Present, Ok(_)) | (FileExpectation::Absent, Err(_)) => Look::Passed,
        (FileExpectation::Present, Err(_)) => Look::Failed(format!("{shown} does not exist")),
        (FileExpectation::Absent, Ok(_)) => Look::Failed(format!("{shown} exists")),
        (FileExpectation::Number, Err(_)) => Look::Number(0),
        (FileExpectation::Number, Ok(_)) => match number(path) {
            Ok(Some(number)) => Look::Number(number),
            Ok(None) => Look::Failed(format!("{shown} does not contain an integer")),
            Err(error) => Look::Failed(format!("cannot read {shown}: {error}")),
        },
    }
}

fn number(path: &Path) -> io::Result<Option<i64>> {
    let mut bytes = Vec::new();
    plain_file::open(path)?.take(MAX_NUMBER_BYTES + 1).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.trim().parse().ok().filter(|_| bytes.len() as u64 <= MAX_NUMBER_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn track(kind: TrackKind) -> Track {
        let second = Duration::from_secs(1);
        let (name, vips) = ("t".parse().unwrap(), Default::default());
        Track { name, kind, interval: second, timeout: second, fall: 1, rise: 1, weight: None, reverse: false, vips }
    }

    async fn look(kind: TrackKind) -> Look {
        Looker::new(ScriptRunner::off()).look(&track(kind)).await
    }

    #[tokio::test]
    async fn file_presence_and_number_are_read() {
        let dir = std::env::temp_dir().join(format!("lvs-track-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let (there, absent) = (dir.join("there"), dir.join("absent"));
        let file = |path: &Path, expects| TrackKind::File { path: path.to_owned(), expects };
        for (text, found) in [
            ("7\n", Look::Number(7)),
            (" -12 ", Look::Number(-12)),
            ("", Look::Failed(format!("{} does not contain an integer", there.display()))),
            ("7.5", Look::Failed(format!("{} does not contain an integer", there.display()))),
            (&format!("1{}", " ".repeat(64)), Look::Failed(format!("{} does not contain an integer", there.display()))),
        ] {
            std::fs::write(&there, text).unwrap();
            assert_eq!(look(file(&there, FileExpectation::Number)).await, found, "{text:?}");
        }
        assert_eq!(look(file(&absent, FileExpectation::Number)).await, Look::Number(0));
        assert_eq!(look(file(&there, FileExpectation::Present)).await, Look::Passed);
        assert_eq!(look(file(&absent, FileExpectation::Absent)).await, Look::Passed);
        assert_eq!(
            look(file(&absent, FileExpectation::Present)).await,
            Look::Failed(format!("{} does not exist", absent.display()))
        );
        assert_eq!(look(file(&there, FileExpectation::Absent)).await, Look::Failed(format!("{} exists", there.display())));
        assert_eq!(
            look(file(&dir, FileExpectation::Number)).await,
            Look::Failed(format!("cannot read {}: not a regular file", dir.display()))
        );
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[tokio::test]
    async fn process_track_fails_after_exit() {
        let path = std::env::temp_dir().join(format!("lvs-track-{}.pid", std::process::id()));
        let mut child = std::process::Command::new("sleep").arg("600").spawn().unwrap();
        std::fs::write(&path, child.id().to_string()).unwrap();
        let track = track(TrackKind::Process(ProcessCheck::Pidfile(path.display().to_string())));
        let mut looker = Looker::new(ScriptRunner::off());
        for _ in 0..2 {
            assert_eq!(looker.look(&track).await, Look::Passed);
        }
        child.kill().unwrap();
        child.wait().unwrap();
        let ended = Look::Failed(format!("process {} from {} has exited", child.id(), path.display()));
        let noticed = async {
            while looker.look(&track).await != ended {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(20), noticed).await.unwrap();
        std::fs::remove_file(&path).unwrap();
    }

    #[tokio::test]
    async fn missing_interface_fails() {
        let found = look(TrackKind::Interface("no-such-if".to_owned())).await;
        assert_eq!(found, Look::Failed("interface no-such-if does not exist".to_owned()));
    }

    #[tokio::test]
    async fn script_track_fails_without_a_runner() {
        let found = look(TrackKind::Script { script: "a".parse().unwrap(), args: Vec::new() }).await;
        assert_eq!(found, Look::Failed(crate::script::OFF.to_owned()));
    }
}
