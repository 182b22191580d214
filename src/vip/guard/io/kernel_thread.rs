//! Common code of the guard's helper threads: spawning, completions and detection of their exit.

use super::interface_listing::InterfaceListing;
use crate::guard::{
    groups::GroupEvent, placement::Placement, protocol::AddressDrift,
    unexpected_addresses::UnexpectedAddress,
};
use lvs_base::io::memory;
use lvs_model::VipName;
use std::{collections::BTreeSet, io, thread};
use tokio::sync::mpsc;

/// Completion queue depth. A group has at most two requests pending and a thousand groups are many,
/// so a thread never blocks on the loop while the loop waits for it.
const COMPLETIONS_QUEUED: usize = 4096;
/// These threads only issue one kernel request after another.
const STACK_BYTES: usize = 512 << 10;

/// A message from a helper thread to the event loop.
#[derive(Debug)]
pub enum Completion {
    /// A lease effect succeeded or failed.
    Effect {
        /// The request's sequence number.
        number: u64,
        /// The event for the leases.
        event: GroupEvent,
        /// Addresses that are no longer installed.
        gone: BTreeSet<Placement>,
        /// True if only lifetimes were refreshed.
        is_routine: bool,
    },
    /// Addresses that another program removed were restored.
    Restored(AddressDrift),
    /// The result of removing an address that another program added.
    UnexpectedRemoved(UnexpectedAddress, Result<(), String>),
    /// A dump of interfaces and addresses.
    Listed(Result<Box<InterfaceListing>, String>),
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
pub struct Completions(mpsc::Sender<Completion>);

impl Completions {
    pub fn channel() -> (Self, mpsc::Receiver<Completion>) {
        let (sender, receiver) = mpsc::channel(COMPLETIONS_QUEUED);
        (Self(sender), receiver)
    }

    /// Blocks while the queue is full.
    pub fn send(&self, done: Completion) {
        // Without a receiver the process is exiting.
        let _ = self.0.blocking_send(done);
    }
}

/// Reports its thread's exit on drop, including a panic.
struct ExitNotice(&'static str, Completions);

impl Drop for ExitNotice {
    fn drop(&mut self) {
        self.1.send(Completion::Died(self.0));
    }
}

/// Starts a thread with the calling thread's capabilities and priority.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn start(
    name: &'static str,
    completions: Completions,
    work: impl FnOnce(&Completions) + Send + 'static,
) -> io::Result<()> {
    let run = move || {
        let notice = ExitNotice(name, completions);
        memory::prefault_thread();
        work(&notice.1);
    };
    spawn(name, run)
}

/// Like [`start`], for a thread that ends after one job.
pub fn spawn(name: &'static str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(run).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[tokio::test]
    async fn thread_panic_is_reported() {
        let (completions, mut done) = Completions::channel();
        start("test", completions, |_| panic!("on purpose")).unwrap();
        assert_matches!(done.recv().await, Some(Completion::Died("test")));
    }
}
