//! Common code of the guard's helper threads: spawning, completions and detection of their exit.

use lvs_base::io::memory;
use crate::guard::{leases::LeaseEvent, placement::Placement, protocol::AddressDrift, strays::Stray};
use lvs_dataplane::kernel::io::changes::Change;
use lvs_model::VipName;
use std::{collections::BTreeSet, io, thread};
use tokio::sync::mpsc;

/// Completion queue depth. A group has at most two requests pending and a thousand groups are many,
/// so a thread never blocks on the loop while the loop waits for it.
const ANSWERS: usize = 4096;
/// These threads only issue one kernel request after another.
const STACK_BYTES: usize = 512 << 10;

/// A message from a helper thread to the event loop.
#[derive(Debug)]
pub enum Done {
    /// A lease effect succeeded or failed.
    Effect {
        /// The request's sequence number.
        number: u64,
        /// The event for the leases.
        event: LeaseEvent,
        /// Addresses that are no longer installed.
        gone: BTreeSet<Placement>,
        /// True if only lifetimes were refreshed.
        is_routine: bool,
    },
    /// Addresses that another program removed were restored.
    PutBack(AddressDrift),
    /// The result of removing an address that another program added.
    Stray(Stray, Result<(), String>),
    /// A dump of all interfaces and addresses.
    Listed(Result<Vec<Change>, String>),
    /// The reason why the fence is unavailable, or `None` once it works.
    Fence(Option<String>),
    /// The reason why the fence is renewed by nftables transactions, or `None` if it is not.
    FenceFallback(Option<String>),
    /// The fence is closed for this group's handover.
    Closed(VipName),
    /// The named thread exited, which is fatal.
    Died(&'static str),
}

/// The threads' end of the completion queue.
#[derive(Clone, Debug)]
pub struct Answers(mpsc::Sender<Done>);

impl Answers {
    pub fn channel() -> (Self, mpsc::Receiver<Done>) {
        let (sender, receiver) = mpsc::channel(ANSWERS);
        (Self(sender), receiver)
    }

    /// Blocks while the queue is full.
    pub fn give(&self, done: Done) {
        // Without a receiver the process is exiting.
        let _ = self.0.blocking_send(done);
    }
}

/// Reports its thread's exit on drop, including a panic.
struct Death(&'static str, Answers);

impl Drop for Death {
    fn drop(&mut self) {
        self.1.give(Done::Died(self.0));
    }
}

/// Starts a thread with the calling thread's capabilities and priority.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn start(name: &'static str, answers: Answers, work: impl FnOnce(&Answers) + Send + 'static) -> io::Result<()> {
    let run = move || {
        let death = Death(name, answers);
        memory::make_room();
        work(&death.1);
    };
    thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(run).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn thread_panic_is_reported() {
        let (answers, mut done) = Answers::channel();
        start("test", answers, |_| panic!("on purpose")).unwrap();
        assert!(matches!(done.recv().await, Some(Done::Died("test"))));
    }
}
