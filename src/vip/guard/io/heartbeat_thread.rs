//! Tells a worker that waits for CPU time or memory from one that hangs.

use crate::guard::protocol::HEARTBEAT_THREAD;
use std::{fs, time::Duration};

/// The unit of CPU times in /proc (USER_HZ).
const TICK: Duration = Duration::from_millis(10);
/// A thread that gets this much CPU time within a heartbeat timeout is not short of it.
const AMPLE: Duration = Duration::from_secs(2);

/// The state of the thread that sends the worker's heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatThread {
    /// It is ready to run, or waits for the disk, as in a page fault.
    has_work: bool,
    cpu_time: Duration,
}

impl HeartbeatThread {
    /// Reads the first thread if the worker has not started that one yet.
    pub fn read(pid: u32) -> Option<Self> {
        let name = format!(" ({HEARTBEAT_THREAD}) ");
        let stats: Vec<String> = fs::read_dir(format!("/proc/{pid}/task"))
            .ok()?
            .filter_map(|thread| fs::read(thread.ok()?.path().join("stat")).ok())
            .map(|stat| String::from_utf8_lossy(&stat).into_owned())
            .collect();
        Self::parse(stats.iter().find(|stat| stat.contains(&name)).or(stats.first())?)
    }

    /// The fields of proc_pid_stat(5) follow the name, which may contain anything.
    fn parse(stat: &str) -> Option<Self> {
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let user_ticks: u32 = fields.get(11)?.parse().ok()?;
        let system_ticks: u32 = fields.get(12)?.parse().ok()?;
        Some(Self {
            has_work: matches!(fields[0], "R" | "D"),
            cpu_time: TICK * user_ticks + TICK * system_ticks,
        })
    }

    /// Returns true if it has work, and has run since the look `before`, but only a little.
    pub fn is_kept_waiting(self, before: Option<Self>) -> bool {
        let used = before.map(|before| self.cpu_time.saturating_sub(before.cpu_time));
        self.has_work && used.is_none_or(|used| !used.is_zero() && used < AMPLE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thread(state: char, ticks: u32) -> HeartbeatThread {
        HeartbeatThread::parse(&format!("7 (a) b) {state} 1 7 7 0 -1 64 9 0 0 0 {ticks} 50 0 0"))
            .unwrap()
    }

    #[test]
    fn only_slow_progress_excuses_a_missing_heartbeat() {
        let before = Some(thread('R', 100));
        assert!(thread('R', 100).is_kept_waiting(None));
        assert!(thread('R', 103).is_kept_waiting(before));
        assert!(thread('D', 103).is_kept_waiting(before));
        assert!(!thread('R', 800).is_kept_waiting(before), "an endless loop");
        assert!(!thread('D', 100).is_kept_waiting(before), "a dead disk");
        assert!(!thread('S', 100).is_kept_waiting(None), "a deadlock");
        assert!(!thread('T', 100).is_kept_waiting(None), "a stopped process");
    }

    #[test]
    fn thread_is_found_by_its_name() {
        let has_work = || HeartbeatThread::read(std::process::id()).unwrap().has_work;
        let builder = std::thread::Builder::new().name(HEARTBEAT_THREAD.to_owned());
        // A thread that reads its own state is running, while the first one waits for the tests.
        assert!(builder.spawn(has_work).unwrap().join().unwrap());
    }
}
