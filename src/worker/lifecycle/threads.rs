//! The worker's threads. docs/internals/worker.md shows which task runs where.

use lvs_base::io::task_thread::TaskThread;
use lvs_vip::guard::protocol::HEARTBEAT_THREAD;
use std::io;

/// Scrapes and the web page yield to everything else.
const HTTP_NICE: i32 = 5;

/// Everything that is not listed here runs on the main thread: the life cycle, the admin API, and
/// the tasks that look for faults.
#[derive(Clone, Debug)]
pub struct Threads {
    /// Health checks, gossip, Raft, and the decisions that follow from them. It opens no file and
    /// lists no kernel table, which the scenario `deciding-thread` checks.
    pub decisions: TaskThread,
    /// Programs the kernel, and watches the servers on this machine. It never waits long for a disk.
    pub kernel: TaskThread,
    /// Keeps keys and certificates. It may hang for as long as the disk does.
    pub files: TaskThread,
}

impl Threads {
    pub fn start() -> io::Result<Self> {
        Ok(Self {
            decisions: TaskThread::start(HEARTBEAT_THREAD, 0)?,
            kernel: TaskThread::start("kernel", 0)?,
            files: TaskThread::start("files", 0)?,
        })
    }

    /// The thread of the `[http]` listener, which renders large responses.
    pub fn start_http() -> io::Result<TaskThread> {
        TaskThread::start("scrapes", HTTP_NICE)
    }

    /// Ends the process if `main` or the kernel's thread hangs, so that the guard starts a new
    /// worker. The guard itself notices a hang of the deciding thread, on which this must run.
    pub async fn watch(self, main: TaskThread) {
        let thread = tokio::select! {
            () = main.stuck() => "main",
            () = self.kernel.stuck() => "kernel",
        };
        tracing::error!(thread, "restarting the worker, because one of its threads hangs");
        lvs_base::io::write_behind::flush(std::time::Duration::from_secs(1));
        std::process::exit(1);
    }
}
