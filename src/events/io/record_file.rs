//! Stores a node's event record in two files, one JSON event per line. They are written in the
//! background, so a crash or a power cut loses only the latest.

use crate::{
    AlarmLedger, AlarmReport, EventQuery, SeenAlarms,
    record::{HALF_BYTES, Record, RecordWrite},
};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
    io::{durable, write_behind, write_failures},
    repeats::LogThrottles,
};
use lvs_model::{Event, EventKind};
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::watch;

/// The newer half.
const NEWER: &str = "events.jsonl";
/// The older half.
const OLDER: &str = "events.old.jsonl";
/// The files of the record, in the data directory.
pub const EVENT_FILES: [&str; 2] = [NEWER, OLDER];
/// A larger file cannot be ours, and is not read.
const MAX_BYTES: u64 = 2 * HALF_BYTES as u64;

/// The time that queued events get to reach the files before those are read or deleted.
const FLUSH_TIME: Duration = Duration::from_secs(2);

/// A shared handle to this node's event record.
#[derive(Clone)]
pub struct EventLog(Arc<Inner>);

struct Inner {
    data_dir: PathBuf,
    /// The first line of each file, which names the cluster.
    header: String,
    state: Mutex<RecordState>,
    /// Locked only by the thread that writes.
    output: Mutex<OutputFile>,
    /// Number of events added since startup.
    count: watch::Sender<u64>,
}

#[derive(Default)]
struct RecordState {
    record: Record,
    counts: EventCounts,
    alarms: AlarmReport,
}

#[derive(Default)]
struct OutputFile {
    /// The newer half, open for writing.
    file: Option<File>,
    failing: LogThrottles<()>,
}

/// The number of events recorded since the log was opened.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EventCounts {
    pub by_kind: BTreeMap<EventKind, u64>,
    /// This node's takeovers, by VIP group.
    pub takeovers: BTreeMap<String, u64>,
}

impl EventLog {
    /// Loads this cluster's events from disk. Unreadable files are logged and skipped, so that they
    /// never stop a node from starting.
    pub fn open(data_dir: &Path, cluster_id: &str) -> Self {
        let header = format!("{{\"cluster\":\"{cluster_id}\"}}\n");
        write_behind::flush(FLUSH_TIME);
        let [older, newer] = [OLDER, NEWER].map(|name| read(&data_dir.join(name), &header));
        let state =
            RecordState { record: Record::from_halves(older, newer), ..RecordState::default() };
        Self(Arc::new(Inner {
            data_dir: data_dir.to_owned(),
            header,
            state: Mutex::new(state),
            output: Mutex::default(),
            count: watch::channel(0).0,
        }))
    }

    /// Records an event unless it is a duplicate.
    pub fn add(&self, event: Event) {
        let mut state = self.state();
        let RecordState { record, counts, .. } = &mut *state;
        let kind = event.kind;
        let subject = event.subject.clone();
        let shortfall = (kind == EventKind::ServiceShort).then(|| event.text.clone());
        let Some(operation) = record.add(event) else { return };
        // Only here is the event known to be new: each start replays the latest log entries.
        if let Some(why) = shortfall {
            tracing::warn!(service = subject, why, "a service is below its quorum");
        }
        *counts.by_kind.entry(kind).or_default() += 1;
        if kind == EventKind::VipTaken {
            *counts.takeovers.entry(subject).or_default() += 1;
        }
        // Queued under the lock, so that the files keep the order of the record. An event that does
        // not fit into the queue is kept only in memory.
        let log = self.clone();
        write_behind::submit(move || log.save(&operation));
        drop(state);
        self.0.count.send_modify(|count| *count += 1);
    }

    /// Returns the matching events in time order.
    pub fn since(&self, query: EventQuery) -> Vec<Event> {
        self.state().record.since(query)
    }

    pub fn counts(&self) -> EventCounts {
        self.state().counts.clone()
    }

    /// The report that accompanies this node's events. It is kept in memory.
    pub fn alarm_report(&self) -> AlarmReport {
        self.state().alarms.clone()
    }

    pub fn report_seen(&self, seen: SeenAlarms) {
        let before = std::mem::replace(&mut self.state().alarms.seen, seen.clone());
        self.0.count.send_if_modified(|_| before != seen);
    }

    pub fn report_ledgers(&self, ledgers: BTreeMap<String, AlarmLedger>) {
        self.state().alarms.ledgers = ledgers;
    }

    /// Returns a watch that changes whenever an event is added or this node's alarms change.
    pub fn count(&self) -> watch::Receiver<u64> {
        self.0.count.subscribe()
    }

    fn state(&self) -> MutexGuard<'_, RecordState> {
        self.0.state.lock().expect("no holder of this lock panics")
    }

    fn save(&self, operation: &RecordWrite) {
        let mut output = self.0.output.lock().expect("no holder of this lock panics");
        let OutputFile { file, failing } = &mut *output;
        if let Err(error) = self.write(file, operation) {
            write_failures::record(&self.0.data_dir.join(NEWER), &error);
            // Reopen the file for the next event.
            *file = None;
            if let Some(times) = failing.due(&(), &error.to_string(), BootClock.now()) {
                let path = self.0.data_dir.join(NEWER);
                tracing::warn!(
                    error = %with_sources(&error),
                    path = %path.display(),
                    times,
                    "cannot write events to disk; they are kept only until the next restart"
                );
            }
        }
    }

    fn write(&self, file: &mut Option<File>, operation: &RecordWrite) -> io::Result<()> {
        let path = self.0.data_dir.join(NEWER);
        let line = match operation {
            RecordWrite::Append(line) => line,
            RecordWrite::Rotate(line) => {
                *file = None;
                durable::ignore_not_found(fs::rename(&path, self.0.data_dir.join(OLDER)))?;
                line
            }
        };
        let file = match file {
            Some(file) => file,
            None => file.insert(self.open_newer(&path)?),
        };
        file.write_all(line.as_bytes())
    }

    fn open_newer(&self, path: &Path) -> io::Result<File> {
        let is_ours =
            fs::read(path).is_ok_and(|content| content.starts_with(self.0.header.as_bytes()));
        if !is_ours {
            durable::ignore_not_found(fs::remove_file(path))?;
            // The older half must belong to the same cluster.
            let older = self.0.data_dir.join(OLDER);
            if !fs::read(&older).is_ok_and(|content| content.starts_with(self.0.header.as_bytes()))
            {
                durable::ignore_not_found(fs::remove_file(older))?;
            }
        }
        let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
        // Start a new line, in case the last write was torn.
        file.write_all(if is_ours { b"\n" } else { self.0.header.as_bytes() })?;
        Ok(file)
    }
}

/// Reads the events of a file that starts with `header`. Skips invalid lines, since the last may be
/// torn.
fn read(path: &Path, header: &str) -> Vec<Event> {
    let text = match durable::read(path, MAX_BYTES) {
        Ok(None) => return Vec::new(),
        Ok(Some(bytes)) => String::from_utf8_lossy_owned(bytes),
        Err(error) => {
            tracing::warn!(
                error = %with_sources(&error),
                "cannot read past events; continuing without them"
            );
            return Vec::new();
        }
    };
    let Some(lines) = text.strip_prefix(header) else { return Vec::new() };
    lines.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Deletes the record when the node leaves its cluster.
///
/// # Errors
/// A file cannot be removed.
pub fn delete_event_log(data_dir: &Path) -> Result<(), durable::FileIoError> {
    write_behind::flush(FLUSH_TIME);
    EVENT_FILES.into_iter().try_for_each(|name| durable::remove(&data_dir.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;

    const ALL: EventQuery = EventQuery::ALL;

    fn event(n: u64) -> Event {
        Event::new(
            n.to_string(),
            n,
            &"d1".parse().unwrap(),
            EventKind::VipTaken,
            "web",
            &"because ".repeat(100),
        )
    }

    #[test]
    fn restart_keeps_all_but_a_torn_line() {
        let dir = Scratch::new();
        let log = EventLog::open(dir.path(), "blue");
        log.add(event(1));
        log.add(event(2));
        drop(log);
        let path = dir.path().join(NEWER);
        let content = fs::read(&path).unwrap();
        fs::write(&path, &content[..content.len() - 9]).unwrap();
        let log = EventLog::open(dir.path(), "blue");
        assert_eq!(log.since(ALL), [event(1)]);
        log.add(event(3));
        assert_eq!(EventLog::open(dir.path(), "blue").since(ALL), [event(1), event(3)]);
    }

    #[test]
    fn another_clusters_events_are_ignored() {
        let dir = Scratch::new();
        EventLog::open(dir.path(), "blue").add(event(1));
        let log = EventLog::open(dir.path(), "red");
        assert_eq!(log.since(ALL), []);
        log.add(event(2));
        assert_eq!(EventLog::open(dir.path(), "red").since(ALL), [event(2)]);
        delete_event_log(dir.path()).unwrap();
        assert_eq!(EventLog::open(dir.path(), "red").since(ALL), []);
    }

    #[test]
    fn disk_matches_memory_after_rotation() {
        let dir = Scratch::new();
        let log = EventLog::open(dir.path(), "blue");
        (1..3000).for_each(|n| log.add(event(n)));
        let kept = log.since(ALL);
        assert!(kept.len() > 500 && kept.len() < 2999);
        assert_eq!(EventLog::open(dir.path(), "blue").since(ALL), kept);
    }

    #[test]
    fn events_stay_in_memory_without_a_disk() {
        let dir = Scratch::new();
        let log = EventLog::open(&dir.path().join("nothing here"), "blue");
        log.add(event(1));
        assert_eq!((log.since(ALL), *log.count().borrow()), (vec![event(1)], 1));
    }
}
