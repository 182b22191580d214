//! Kills everything that a script has started, including processes that have left its process
//! group.
//!
//! A script is a subreaper (prctl(2)), so while it lives, even daemons are its descendants.

use lvs_kernel::io::processes::process_ids;
use rustix::process::{Pid, Signal, kill_process};
use std::{cell::RefCell, collections::HashSet, fs, io};

/// Maximum passes over the process table. Each stops the processes forked during the previous one.
const MAX_PASSES: usize = 32;

thread_local! {
    /// The scripts that have timed out and wait for [`kill_trees`].
    static TIMED_OUT: RefCell<Vec<Pid>> = const { RefCell::new(Vec::new()) };
}

/// Kills a script, which must not have been reaped, with its descendants. Scripts that time out
/// together share the passes over the process table, since the runner does nothing else meanwhile.
pub(super) async fn kill_tree(script: Pid) {
    TIMED_OUT.with_borrow_mut(|scripts| scripts.push(script));
    let _batch = KillBatch;
    tokio::task::yield_now().await;
}

/// Kills the waiting scripts on drop, so that a cancelled [`kill_tree`] leaves no stale PID behind.
struct KillBatch;

impl Drop for KillBatch {
    fn drop(&mut self) {
        let scripts = TIMED_OUT.take();
        if !scripts.is_empty() {
            kill_trees(&scripts);
        }
    }
}

fn kill_trees(scripts: &[Pid]) {
    // All are stopped first: a stopped process cannot fork, and keeps its children.
    let mut stopped: HashSet<Pid> = scripts.iter().copied().collect();
    scripts.iter().for_each(|script| signal(*script, Signal::STOP));
    // If the table cannot be read in time, those found so far must still end.
    let _ = stop_descendants(&mut stopped);
    stopped.into_iter().for_each(|process| signal(process, Signal::KILL));
}

/// Reads the whole process table, since not all kernels have `/proc/PID/task/*/children`.
fn stop_descendants(stopped: &mut HashSet<Pid>) -> io::Result<()> {
    for _ in 0..MAX_PASSES {
        let before = stopped.len();
        for pid in process_ids()? {
            let Some((process, parent)) = with_parent(pid?) else { continue };
            if stopped.contains(&parent) && stopped.insert(process) {
                signal(process, Signal::STOP);
            }
        }
        if stopped.len() == before {
            break;
        }
    }
    Ok(())
}

/// Ignores errors: the process may have exited meanwhile.
fn signal(process: Pid, signal: Signal) {
    let _ = kill_process(process, signal);
}

fn with_parent(pid: i32) -> Option<(Pid, Pid)> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The state and the parent follow the name, which may contain anything (proc_pid_stat(5)).
    let fields = std::str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    let parent = fields.split_whitespace().nth(1)?.parse().ok()?;
    Pid::from_raw(pid).zip(Pid::from_raw(parent))
}
