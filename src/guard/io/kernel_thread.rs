//! What the guard's threads that wait for the kernel have in common: how they are started, what they answer, and that the end of one is noticed.

use crate::{
    base::io::memory,
    guard::{leases::LeaseEvent, placement::Placement, protocol::AddressDrift, strays::Stray},
    kernel::io::changes::Change,
    model::VipName,
};
use std::{collections::BTreeSet, io, thread};
use tokio::sync::mpsc;

/// Answers that the loop has not taken yet; it takes one each turn. More than there can be: a group has two requests under way at most, and a thousand groups are
/// many. So no thread waits for the loop while the loop waits for it.
const ANSWERS: usize = 4096;
/// It asks the kernel for one thing after the other.
const STACK_BYTES: usize = 512 << 10;

/// What a thread tells the guard's loop.
#[derive(Debug)]
pub enum Done {
    /// The kernel has done what the leases wanted, or has refused it.
    Effect {
        /// The number of the request.
        number: u64,
        /// What the leases are told.
        event: LeaseEvent,
        /// These are not on an interface any more.
        gone: BTreeSet<Placement>,
        /// Addresses were there and have got a new lifetime, nothing else.
        is_routine: bool,
    },
    /// Addresses that somebody else had taken off are on again.
    PutBack(AddressDrift),
    /// What somebody else has put on an interface was taken off, or the kernel has refused that.
    Stray(Stray, Result<(), String>),
    /// Every interface and address.
    Listed(Result<Vec<Change>, String>),
    /// Why the kernel does not stop VIPs at the end of their leases; `None`: it does.
    Fence(Option<String>),
    /// Why the fence is renewed by nftables transactions; `None`: it is not.
    FenceFallback(Option<String>),
    /// The kernel keeps this node from answering for the addresses of this group.
    Closed(VipName),
    /// This thread has ended, which it must not.
    Died(&'static str),
}

/// Where the threads answer.
#[derive(Clone, Debug)]
pub struct Answers(mpsc::Sender<Done>);

impl Answers {
    /// The loop's end, and the threads'.
    pub fn channel() -> (Self, mpsc::Receiver<Done>) {
        let (sender, receiver) = mpsc::channel(ANSWERS);
        (Self(sender), receiver)
    }

    /// Tells the loop; waits while it has too much to take.
    pub fn give(&self, done: Done) {
        // Where there is no loop any more, the process is about to end.
        let _ = self.0.blocking_send(done);
    }
}

/// Tells of the end of its thread, a panic included.
struct Death(&'static str, Answers);

impl Drop for Death {
    fn drop(&mut self) {
        self.1.give(Done::Died(self.0));
    }
}

/// Starts a thread with the calling thread's rights and priority.
///
/// # Errors
/// There is none to be had.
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
    async fn the_loop_hears_of_a_thread_that_panics() {
        let (answers, mut done) = Answers::channel();
        start("test", answers, |_| panic!("on purpose")).unwrap();
        assert!(matches!(done.recv().await, Some(Done::Died("test"))));
    }
}
