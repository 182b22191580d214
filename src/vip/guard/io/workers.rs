//! Spawns successive workers on a dedicated thread, because loading a program can be slow and no
//! lease may wait for it.

use super::worker::{WorkerCommand, WorkerDid, WorkerProcess};
use std::{
    io,
    sync::mpsc::{Receiver, Sender, channel},
    thread,
};
use tokio::{runtime::Handle, sync::oneshot};

/// A spawn request: whether the node is withdrawn, and where to send the process.
type Order = (bool, oneshot::Sender<io::Result<WorkerProcess>>);

/// The guard's current worker. Dropping this kills it.
#[derive(Debug)]
pub struct Workers {
    /// Unbounded, but the guard requests a worker only after the last one exited.
    orders: Sender<Order>,
    present: Present,
}

#[derive(Debug)]
enum Present {
    Nobody,
    Starting(oneshot::Receiver<io::Result<WorkerProcess>>),
    Running(WorkerProcess),
}

impl Workers {
    /// Starts the spawner thread with the calling thread's capabilities. The thread lives as long
    /// as this value, and workers die with the thread.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn new(command: WorkerCommand) -> io::Result<Self> {
        let (orders, ordered) = channel();
        let runtime = Handle::current();
        thread::Builder::new().name("guard-workers".to_owned()).spawn(move || start_all(&command, &runtime, &ordered))?;
        Ok(Self { orders, present: Present::Nobody })
    }

    /// Requests a new worker. [`Workers::next`] reports the result.
    pub fn start(&mut self, withdrawn: bool) {
        let (ready, coming) = oneshot::channel();
        // If the thread is gone, `next` reports an error.
        let _ = self.orders.send((withdrawn, ready));
        self.present = Present::Starting(coming);
    }

    pub fn running(&mut self) -> Option<&mut WorkerProcess> {
        match &mut self.present {
            Present::Running(worker) => Some(worker),
            Present::Nobody | Present::Starting(_) => None,
        }
    }

    /// Waits for the current worker's next event; forever if there is none. Cancel-safe.
    pub async fn next(&mut self) -> WorkerDid {
        let (now, did) = match &mut self.present {
            Present::Nobody => std::future::pending().await,
            Present::Starting(coming) => match coming.await.unwrap_or_else(|_| Err(io::Error::other("the spawner thread has exited"))) {
                Ok(worker) => {
                    let pid = worker.pid();
                    (Present::Running(worker), WorkerDid::Start(Ok(pid)))
                }
                Err(error) => (Present::Nobody, WorkerDid::Start(Err(error))),
            },
            Present::Running(worker) => match worker.next().await {
                exited @ WorkerDid::Exited(_) => (Present::Nobody, exited),
                did => return did,
            },
        };
        self.present = now;
        did
    }
}

fn start_all(command: &WorkerCommand, runtime: &Handle, ordered: &Receiver<Order>) {
    let _within = runtime.enter();
    while let Ok((withdrawn, ready)) = ordered.recv() {
        // If the receiver is gone, dropping the value kills the worker.
        let _ = ready.send(WorkerProcess::start(command, withdrawn));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn first_words(program: &str) -> (Workers, WorkerDid) {
        let command = WorkerCommand { program: program.into(), args: Vec::new(), runner: None };
        let mut workers = Workers::new(command).unwrap();
        workers.start(false);
        assert!(workers.running().is_none());
        let did = workers.next().await;
        (workers, did)
    }

    #[tokio::test]
    async fn new_worker_can_start_after_exit() {
        let (mut workers, did) = first_words("/bin/true").await;
        assert!(matches!(did, WorkerDid::Start(Ok(Some(_)))));
        assert!(workers.running().is_some());
        assert!(matches!(workers.next().await, WorkerDid::Exited(Ok(status)) if status.success()));
        assert!(workers.running().is_none());
        workers.start(false);
        assert!(matches!(workers.next().await, WorkerDid::Start(Ok(_))));
    }

    #[tokio::test]
    async fn spawn_failure_is_reported() {
        let (mut workers, did) = first_words("/no/such/program").await;
        assert!(matches!(did, WorkerDid::Start(Err(error)) if error.kind() == io::ErrorKind::NotFound));
        assert!(workers.running().is_none());
    }
}
