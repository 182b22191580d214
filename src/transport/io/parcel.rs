//! Queues for bulk messages: gossip that is too long for datagrams and goes over TLS instead.
//!
//! Delivery is best effort. A message is dropped if a queue is full or sending times out, and
//! gossip sends the data again in a later round.

use lvs_model::NodeId;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, OnceLock},
};
use tokio::sync::mpsc;

/// Size limit. chitchat's longest message is 65,510 bytes.
pub const MAX_PARCEL_BYTES: usize = 65_535;
/// Capacity of each queue: at most 4 MiB.
const WAITING: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Parcel {
    /// The recipient or, on the receiving side, the sender as authenticated by TLS.
    pub member: NodeId,
    /// The sender's session.
    pub session: u64,
    pub body: Vec<u8>,
}

/// Gossip's ends of the two queues.
#[derive(Debug)]
pub struct Mailbox {
    pub out: mpsc::Sender<Parcel>,
    pub inbox: mpsc::Receiver<Delivery>,
}

impl Mailbox {
    /// Attaches new queues to `slot`. Also returns the receiver of outgoing messages.
    pub fn new(slot: &ParcelInbox) -> (Self, mpsc::Receiver<Parcel>) {
        let (out, sent) = mpsc::channel(WAITING);
        let (letters, inbox) = mpsc::channel(WAITING);
        // Only the first attachment receives messages.
        let _ = slot.inner.letters.set(letters);
        (Self { out, inbox }, sent)
    }
}

/// A received message. Its sender cannot queue another until this is dropped, so no member can fill
/// the inbox.
#[derive(Debug)]
pub struct Delivery {
    pub parcel: Parcel,
    _turn: InboxTurn,
}

/// The inbox for bulk messages. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct ParcelInbox {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    letters: OnceLock<mpsc::Sender<Delivery>>,
    waiting: Mutex<BTreeSet<NodeId>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotTaken {
    #[error("bulk message of {0} bytes is too long (at most {MAX_PARCEL_BYTES})")]
    TooLong(usize),
    /// The member's previous message is unread, or the queue is full.
    #[error("the bulk message queue is full")]
    Busy,
    /// Gossip has not started yet, or has stopped.
    #[error("gossip is not running on this node")]
    Nobody,
}

impl ParcelInbox {
    /// Queues a message without waiting.
    pub fn take(&self, parcel: Parcel) -> Result<(), NotTaken> {
        if parcel.body.len() > MAX_PARCEL_BYTES {
            return Err(NotTaken::TooLong(parcel.body.len()));
        }
        let letters = self.inner.letters.get().ok_or(NotTaken::Nobody)?;
        let turn = InboxTurn::take(&self.inner, parcel.member).ok_or(NotTaken::Busy)?;
        letters.try_send(Delivery { parcel, _turn: turn }).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => NotTaken::Busy,
            mpsc::error::TrySendError::Closed(_) => NotTaken::Nobody,
        })
    }
}

#[derive(Debug)]
struct InboxTurn {
    slot: Arc<Inner>,
    member: NodeId,
}

impl InboxTurn {
    fn take(slot: &Arc<Inner>, member: NodeId) -> Option<Self> {
        let mut waiting = slot.waiting.lock().expect("the lock is not poisoned");
        waiting.insert(member).then(|| Self { slot: slot.clone(), member })
    }
}

impl Drop for InboxTurn {
    fn drop(&mut self) {
        self.slot.waiting.lock().expect("the lock is not poisoned").remove(&self.member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(member: u64) -> Parcel {
        Parcel { member: NodeId(member), session: 1, body: vec![7] }
    }

    #[tokio::test]
    async fn inbox_is_bounded_per_member_and_in_total() {
        let slot = ParcelInbox::default();
        assert_eq!(slot.take(from(1)), Err(NotTaken::Nobody));
        let (mut mailbox, _sent) = Mailbox::new(&slot);
        assert_eq!(slot.take(from(1)), Ok(()));
        assert_eq!(slot.take(from(1)), Err(NotTaken::Busy));
        let others = (2..).take_while(|member| slot.take(from(*member)).is_ok()).count();
        assert_eq!(others, WAITING - 1);
        let delivery = mailbox.inbox.recv().await.unwrap();
        assert_eq!(slot.take(from(1)), Err(NotTaken::Busy), "the first is still being read");
        drop(delivery);
        assert_eq!(slot.take(from(1)), Ok(()));
        drop(mailbox);
        assert_eq!(slot.take(from(999)), Err(NotTaken::Nobody));
        let long = Parcel { body: vec![0; MAX_PARCEL_BYTES + 1], ..from(1) };
        assert_eq!(slot.take(long), Err(NotTaken::TooLong(MAX_PARCEL_BYTES + 1)));
    }
}
