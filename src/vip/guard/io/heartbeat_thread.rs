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
    /// It is ready to run, or waits for the disk, as in a page fault. Or it sleeps while another
    /// thread does so, which may hold the allocator's lock.
    has_work: bool,
    cpu_time: Duration,
}

impl HeartbeatThread {
    pub fn read(pid: u32) -> Option<Self> {
        let stats: Vec<String> = fs::read_dir(format!("/proc/{pid}/task"))
            .ok()?
            .filter_map(|thread| fs::read(thread.ok()?.path().join("stat")).ok())
            .map(String::from_utf8_lossy_owned)
            .collect();
        Self::parse(&stats)
    }

    /// Takes the proc_pid_stat(5) of each thread. The first stands in for one that has not started.
    fn parse(stats: &[String]) -> Option<Self> {
        // The fields follow the name, which may contain anything.
        let fields = |stat| Some(str::rsplit_once(stat, ") ")?.1.split(' '));
        let is_busy = |state| matches!(state, "R" | "D");
        let is_any_busy = stats.iter().filter_map(|stat| fields(stat)?.next()).any(is_busy);
        let name = format!(" ({HEARTBEAT_THREAD}) ");
        let stat = stats.iter().find(|stat| stat.contains(&name)).or(stats.first())?;
        let own: Vec<&str> = fields(stat)?.collect();
        let user_ticks: u32 = own.get(11)?.parse().ok()?;
        let system_ticks: u32 = own.get(12)?.parse().ok()?;
        Some(Self {
            has_work: is_busy(own[0]) || own[0] == "S" && is_any_busy,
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

    fn stat(name: &str, state: char, ticks: u32) -> String {
        format!("7 ({name}) {state} 1 7 7 0 -1 64 9 0 0 0 {ticks} 50 0 0")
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
}
