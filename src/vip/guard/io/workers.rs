//! Spawns successive workers on a dedicated thread, because loading a program can be slow and no
//! lease may wait for it.
//!
//! That thread is real-time too. A fork holds the allocator's locks, so the whole guard would stop
//! if a CPU quota or busy processes interrupted it.

use super::{
    privilege, runner,
    worker::{WorkerActivity, WorkerCommand, WorkerProcess},
};
use lvs_base::io::runner_channel::ROOT_RUNNER_FD;
use std::{
    io,
    sync::mpsc::{Receiver, Sender, channel},
    thread,
};
use tokio::{runtime::Handle, sync::oneshot};

/// A spawn request: whether the node is withdrawn, and where to send the process.
type SpawnRequest = (bool, oneshot::Sender<io::Result<WorkerProcess>>);

/// The guard's current worker. Dropping this kills it.
#[derive(Debug)]
pub struct Workers {
    /// Unbounded, but the guard requests a worker only after the last one exited.
    requests: Sender<SpawnRequest>,
    current: Current,
}

#[derive(Debug)]
enum Current {
    None,
    Starting(oneshot::Receiver<io::Result<WorkerProcess>>),
    Running(Box<WorkerProcess>),
}

impl Workers {
    /// Starts the spawner thread with the calling thread's capabilities and priority. The thread
    /// lives as long as this value, and workers die with the thread.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn new(command: WorkerCommand) -> io::Result<Self> {
        let (requests, receiver) = channel();
        let runtime = Handle::current();
        thread::Builder::new()
            .name("guard-workers".to_owned())
            .spawn(move || start_all(&command, &runtime, &receiver))?;
        Ok(Self { requests, current: Current::None })
    }

    /// Requests a new worker. [`Workers::next`] reports the result.
    pub fn start(&mut self, withdrawn: bool) {
        let (ready, spawned) = oneshot::channel();
        // If the thread is gone, `next` reports an error.
        let _ = self.requests.send((withdrawn, ready));
        self.current = Current::Starting(spawned);
    }

    pub fn running(&mut self) -> Option<&mut WorkerProcess> {
        match &mut self.current {
            Current::Running(worker) => Some(worker),
            Current::None | Current::Starting(_) => None,
        }
    }

    /// Waits for the current worker's next event; forever if there is none. Cancel-safe.
    pub async fn next(&mut self) -> WorkerActivity {
        let (now, activity) = match &mut self.current {
            Current::None => std::future::pending().await,
            Current::Starting(spawned) => match spawned
                .await
                .unwrap_or_else(|_| Err(io::Error::other("the spawner thread has exited")))
            {
                Ok(worker) => {
                    let pid = worker.pid();
                    (Current::Running(Box::new(worker)), WorkerActivity::Spawned(Ok(pid)))
                }
                Err(error) => (Current::None, WorkerActivity::Spawned(Err(error))),
            },
            Current::Running(worker) => match worker.next().await {
                exited @ WorkerActivity::Exited(_) => (Current::None, exited),
                activity => return activity,
            },
        };
        self.current = now;
        activity
    }
}

fn start_all(command: &WorkerCommand, runtime: &Handle, receiver: &Receiver<SpawnRequest>) {
    if privilege::is_real_time() {
        privilege::stop_inheriting_priority();
    }
    let _within = runtime.enter();
    let root_runner = command.inherited.iter().find(|(variable, _)| *variable == ROOT_RUNNER_FD);
    for (earlier, (withdrawn, ready)) in receiver.iter().enumerate() {
        if earlier > 0
            && let Some((_, socket)) = root_runner
        {
            runner::activate_root_after_edit(socket, &command.config_file);
        }
        // If the receiver is gone, dropping the value kills the worker.
        let _ = ready.send(WorkerProcess::start(command, withdrawn));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    async fn spawn_first(program: &str) -> (Workers, WorkerActivity) {
        let command = WorkerCommand {
            program: program.into(),
            args: Vec::new(),
            config_file: "".into(),
            inherited: Vec::new(),
        };
        let mut workers = Workers::new(command).unwrap();
        workers.start(false);
        assert!(workers.running().is_none());
        let activity = workers.next().await;
        (workers, activity)
    }

    #[tokio::test]
    async fn new_worker_can_start_after_exit() {
        let (mut workers, activity) = spawn_first("/bin/true").await;
        assert_matches!(activity, WorkerActivity::Spawned(Ok(Some(_))));
        assert!(workers.running().is_some());
        assert_matches!(workers.next().await, WorkerActivity::Exited(Ok(status)) if status.success());
        assert!(workers.running().is_none());
        workers.start(false);
        assert_matches!(workers.next().await, WorkerActivity::Spawned(Ok(_)));
    }

    #[tokio::test]
    async fn spawn_failure_is_reported() {
        let (mut workers, activity) = spawn_first("/no/such/program").await;
        assert_matches!(
            activity,
            WorkerActivity::Spawned(Err(error))
                if error.kind() == io::ErrorKind::NotFound
        );
        assert!(workers.running().is_none());
    }
}
