//! Tells a worker that waits for CPU time or memory from one that hangs.

use crate::guard::protocol::HEARTBEAT_THREAD;
use std::{fs, path::Path, time::Duration};

/// The unit of CPU times in /proc (USER_HZ).
const TICK: Duration = Duration::from_millis(10);
/// A thread that gets this much CPU time within a heartbeat timeout is not short of it.
const AMPLE: Duration = Duration::from_secs(2);

/// The state of the thread that sends the worker's heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatThread {
    /// It is ready to run, or waits for the disk, as in a page fault. Or it sleeps while another
    /// thread does so, which may hold the allocator's lock.
    has_work: bool,
    cpu_time: Duration,
}

/// A thread's files in /proc.
struct ThreadFiles {
    /// See proc_pid_stat(5).
    stat: String,
    /// Starts with the CPU time in nanoseconds. Empty or zero, depending on the kernel's options.
    schedstat: String,
}

impl ThreadFiles {
    fn read(directory: &Path) -> Option<Self> {
        Some(Self {
            stat: String::from_utf8_lossy_owned(fs::read(directory.join("stat")).ok()?),
            schedstat: fs::read_to_string(directory.join("schedstat")).unwrap_or_default(),
        })
    }

    /// A starved thread may run for less than a tick within a heartbeat timeout.
    fn exact_cpu_time(&self) -> Option<Duration> {
        let nanos: u64 = self.schedstat.split(' ').next()?.parse().ok()?;
        (nanos > 0).then(|| Duration::from_nanos(nanos))
    }
}

impl HeartbeatThread {
    pub fn read(pid: u32) -> Option<Self> {
        let threads: Vec<ThreadFiles> = fs::read_dir(format!("/proc/{pid}/task"))
            .ok()?
            .filter_map(|thread| ThreadFiles::read(&thread.ok()?.path()))
            .collect();
        Self::parse(&threads)
    }

    /// The first thread stands in for a heartbeat thread that has not started.
    fn parse(threads: &[ThreadFiles]) -> Option<Self> {
        // The fields follow the name, which may contain anything.
        let fields = |stat| Some(str::rsplit_once(stat, ") ")?.1.split(' '));
        let is_busy = |state| matches!(state, "R" | "D");
        let is_any_busy =
            threads.iter().filter_map(|thread| fields(thread.stat.as_str())?.next()).any(is_busy);
        let name = format!(" ({HEARTBEAT_THREAD}) ");
        let thread =
            threads.iter().find(|thread| thread.stat.contains(&name)).or(threads.first())?;
        let own: Vec<&str> = fields(thread.stat.as_str())?.collect();
        let user_ticks: u32 = own.get(11)?.parse().ok()?;
        let system_ticks: u32 = own.get(12)?.parse().ok()?;
        Some(Self {
            has_work: is_busy(own[0]) || own[0] == "S" && is_any_busy,
            cpu_time: thread.exact_cpu_time().unwrap_or(TICK * user_ticks + TICK * system_ticks),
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

    fn stat(name: &str, state: char, ticks: u32) -> ThreadFiles {
        let stat = format!("7 ({name}) {state} 1 7 7 0 -1 64 9 0 0 0 {ticks} 50 0 0");
        ThreadFiles { stat, schedstat: "0 0 0\n".to_owned() }
    }

    fn thread(state: char, ticks: u32) -> HeartbeatThread {
        HeartbeatThread::parse(&[stat("a) b", state, ticks)]).unwrap()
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
    fn another_busy_thread_excuses_only_a_thread_that_makes_progress() {
        let beside_busy = |state, ticks| {
            let stats = [stat("lvs-agent", 'R', 9000), stat(HEARTBEAT_THREAD, state, ticks)];
            HeartbeatThread::parse(&stats).unwrap()
        };
        let before = Some(beside_busy('S', 100));
        assert!(beside_busy('R', 103).is_kept_waiting(before));
        assert!(beside_busy('S', 103).is_kept_waiting(before));
        assert!(!beside_busy('S', 100).is_kept_waiting(before), "a deadlock");
        assert!(!beside_busy('t', 100).is_kept_waiting(None), "a stopped thread");
        assert!(HeartbeatThread::read(std::process::id()).is_some());
    }

    #[test]
    fn less_than_a_tick_is_progress() {
        let after = |nanos: u64| {
            let files = ThreadFiles { schedstat: format!("{nanos} 9 9\n"), ..stat("a", 'R', 100) };
            HeartbeatThread::parse(&[files]).unwrap()
        };
        let before = Some(after(1_500_000_000));
        assert!(after(1_502_000_000).is_kept_waiting(before));
        assert!(!after(1_500_000_000).is_kept_waiting(before));
    }
}
