//! chitchat's transport: encrypted UDP, with TLS for long messages.
//!
//! A message takes one datagram or is split into a few. Longer ones go over the members' TLS
//! connections, because many networks drop IP fragments.

use lvs_base::clock::{BootClock, BootInstant, Clock};
use crate::gossip::{pace::Pace, parts::{self, Assembly}, refusal::{Refusal, Refusals}, validation::{Heard, Validation, Voice}};
use lvs_transport::{datagram::{MAX_BODY_BYTES, MAX_DATAGRAM_BYTES, Opened, Rejected, Seal}, io::udp, parcel::{Delivery, Mailbox, Parcel}};
use chitchat::{
    ChitchatMessage, Serializable,
    transport::{Socket, Transport},
};
use std::{
    io::ErrorKind,
    net::{SocketAddr, UdpSocket},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::{Notify, mpsc},
};

/// Pause after `ENOMEM`, so that a lasting memory shortage does not cause a busy loop.
const REST: Duration = Duration::from_millis(20);

/// Counts of messages lost for reasons other than decryption.
#[derive(Debug, Default)]
pub struct Losses {
    /// Could not be sent.
    pub unsent: AtomicU64,
    /// Authentic but invalid.
    pub garbled: AtomicU64,
    /// Accepted after some claims about other nodes were removed.
    pub doubted: AtomicU64,
}

/// Opens chitchat's socket. Only authenticated and validated messages from members reach chitchat.
/// Session notices are answered here.
#[derive(Clone, Debug)]
pub struct SealedUdp {
    seal: Seal,
    validation: Arc<Mutex<Validation>>,
    /// Time between gossip rounds.
    interval: Duration,
    overtaken: Arc<Notify>,
    losses: Arc<Losses>,
    post: Arc<Post>,
}

/// The optional path for messages that are too long for datagrams.
#[derive(Debug, Default)]
struct Post {
    /// This agent's session.
    session: u64,
    out: Option<mpsc::Sender<Parcel>>,
    /// Moved into the socket when it is opened.
    inbox: Mutex<Option<mpsc::Receiver<Delivery>>>,
}

impl SealedUdp {
    /// `interval` is the time between gossip rounds.
    pub fn new(seal: Seal, validation: Validation, interval: Duration) -> Self {
        let (overtaken, losses, post) = Default::default();
        Self { seal, validation: Arc::new(Mutex::new(validation)), interval, overtaken, losses, post }
    }

    /// Enables bulk messages. `session` is this agent's session.
    #[must_use]
    pub fn with_mailbox(self, session: u64, Mailbox { out, inbox }: Mailbox) -> Self {
        let post = Post { session, out: Some(out), inbox: Mutex::new(Some(inbox)) };
        Self { post: Arc::new(post), ..self }
    }

    /// Locks the validator. Do not hold it across an await: it blocks receiving.
    pub fn validation(&self) -> MutexGuard<'_, Validation> {
        self.validation.lock().expect("the lock is not poisoned")
    }

    /// Resolves when a peer reports a higher version or heartbeat for this node than the node
    /// itself has. Cancel-safe.
    pub async fn overtaken(&self) {
        self.overtaken.notified().await;
    }

    pub fn losses(&self) -> &Losses {
        &self.losses
    }
}

#[async_trait::async_trait]
impl Transport for SealedUdp {
    async fn open(&self, listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        // Register for reads only; otherwise every sent datagram would wake this task.
        // SAFETY: the `AsyncFd` owns the socket, whose descriptor stays the same for its lifetime.
        let socket = unsafe { AsyncFd::register_with_interest(udp::bind(listen)?, Interest::READABLE) }?;
        // One extra byte, so that an oversized datagram is rejected instead of silently truncated.
        let buffer = vec![0; MAX_DATAGRAM_BYTES + 1].into_boxed_slice();
        let inbox = self.post.inbox.lock().expect("the lock is not poisoned").take();
        let (body, refusals, assembly, in_parts) = Default::default();
        let pace = Pace::new(self.interval);
        Ok(Box::new(SealedSocket { socket, transport: self.clone(), buffer, body, pace, refusals, assembly, in_parts, inbox }))
    }
}

struct SealedSocket {
    socket: AsyncFd<UdpSocket>,
    transport: SealedUdp,
    buffer: Box<[u8]>,
    body: Vec<u8>,
    pace: Pace,
    refusals: Refusals,
    assembly: Assembly,
    /// Number of multi-part messages sent.
    in_parts: u32,
    inbox: Option<mpsc::Receiver<Delivery>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sent {
    /// Sent, or dropped as the network might have dropped it.
    Gone,
    /// Too large for datagrams, or for the interface's MTU.
    TooWide,
}

impl SealedSocket {
    fn lost_if(&self, sent: std::io::Result<usize>, to: SocketAddr) -> Sent {
        let Err(error) = sent else { return Sent::Gone };
        self.transport.losses.unsent.fetch_add(1, Ordering::Relaxed);
        tracing::debug!(%to, %error, "gossip datagram not sent");
        if error.raw_os_error() == Some(rustix::io::Errno::MSGSIZE.raw_os_error()) { Sent::TooWide } else { Sent::Gone }
    }

    /// Sends without waiting. A full buffer counts as packet loss.
    fn send_sealed(&self, to: SocketAddr, body: &[u8]) -> Sent {
        match self.transport.seal.seal(to, body) {
            Ok(datagram) => self.lost_if(self.socket.get_ref().send_to(&datagram, to), to),
            Err(error) => {
                tracing::debug!(%to, %error, "gossip datagram not sent");
                Sent::Gone
            }
        }
    }

    /// Sends a message as one datagram or in parts.
    fn send_by_datagrams(&mut self, to: SocketAddr, body: &[u8]) -> Sent {
        if body.len() <= MAX_BODY_BYTES {
            return self.send_sealed(to, body);
        }
        let Some(parts) = parts::split(self.in_parts, body) else { return Sent::TooWide };
        self.in_parts = self.in_parts.wrapping_add(1);
        for part in parts {
            if self.send_sealed(to, &part) == Sent::TooWide {
                return Sent::TooWide;
            }
        }
        Sent::Gone
    }

    /// Queues a bulk message, or drops it if there is no queue or no space.
    fn post(&self, to: SocketAddr, body: Vec<u8>) {
        let Post { session, out, .. } = &*self.transport.post;
        let member = self.transport.validation().member_at(to);
        let parcel = member.map(|member| Parcel { member, session: *session, body });
        if parcel.zip(out.as_ref()).is_none_or(|(parcel, out)| out.try_send(parcel).is_err()) {
            self.transport.losses.unsent.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(%to, "dropped gossip that is too long for datagrams: the bulk queue is unavailable");
        }
    }

    /// Validates a bulk message, whose sender TLS has authenticated. Old sessions are rejected, as
    /// for datagrams.
    fn unpack(&mut self, Parcel { member, session, body }: &Parcel, now: BootInstant) -> Option<(SocketAddr, ChitchatMessage)> {
        let from = self.transport.validation().address_of(*member)?;
        if self.transport.seal.session_of(*member).is_none_or(|latest| *session < latest) {
            tracing::debug!(node = %member, "dropped gossip from an old session");
            return None;
        }
        let by = Voice { node: *member, session: *session, now };
        let heard = self.hear(by, body);
        Some((from, self.weigh(by, from, heard)?))
    }

    /// Reassembles and validates a datagram's body. Returns `None` while parts are missing.
    fn read(&mut self, by: Voice, body: &[u8]) -> Result<Option<Heard>, Refusal> {
        if !parts::is_part(body) {
            return self.hear(by, body).map(Some);
        }
        let whole = self.assembly.add(by, body)?;
        whole.map(|whole| self.hear(by, &whole)).transpose()
    }

    /// Decrypts a datagram and returns the message for chitchat, if it completes one.
    fn open(&mut self, from: SocketAddr, datagram: &mut [u8], now: BootInstant) -> Option<ChitchatMessage> {
        let seal = self.transport.seal.clone();
        match seal.open(from, datagram, now) {
            Ok(Opened::Body { header, body }) => {
                let by = Voice { node: header.sender, session: header.session, now };
                let heard = self.read(by, body).transpose()?;
                self.weigh(by, from, heard)
            }
            Ok(Opened::Answer(answer)) => {
                let _ = self.lost_if(self.socket.get_ref().send_to(&answer, from), from);
                None
            }
            Ok(Opened::Nothing) => None,
            Err(why) => {
                log_refused(&seal, why, from, now);
                None
            }
        }
    }

    /// Validates a member's complete message.
    fn hear(&self, by: Voice, body: &[u8]) -> Result<Heard, Refusal> {
        let mut validation = self.transport.validation();
        let heard = validation.hear(by, body);
        if validation.is_overtaken() {
            self.transport.overtaken.notify_one();
        }
        heard
    }

    /// Counts and logs validation errors, and returns the accepted message. Warns once a minute per
    /// reason.
    fn weigh(&mut self, by: Voice, from: SocketAddr, heard: Result<Heard, Refusal>) -> Option<ChitchatMessage> {
        let losses = &self.transport.losses;
        match heard {
            Ok(Heard { message, doubts }) => {
                losses.doubted.fetch_add(u64::from(!doubts.is_empty()), Ordering::Relaxed);
                for why in doubts {
                    match self.refusals.count(why, by.now) {
                        Some(count) => {
                            tracing::warn!(node = %by.node, %from, %why, count, "ignored part of a member's gossip")
                        }
                        None => tracing::debug!(node = %by.node, %from, %why, "ignored part of a member's gossip"),
                    }
                }
                Some(message)
            }
            Err(why) => {
                losses.garbled.fetch_add(1, Ordering::Relaxed);
                match self.refusals.count(why, by.now) {
                    Some(count) => {
                        tracing::warn!(node = %by.node, %from, %why, count, "rejected a member's gossip: a correct agent of this version would not send it")
                    }
                    None => tracing::debug!(node = %by.node, %from, %why, "rejected a member's gossip"),
                }
                None
            }
        }
    }
}

/// Warns once a minute per reason.
fn log_refused(seal: &Seal, why: Rejected, from: SocketAddr, now: BootInstant) {
    match seal.line_due(why, now) {
        Some(count) => tracing::warn!(%why, %from, count, "gossip datagram refused"),
        None => tracing::debug!(%why, %from, "gossip datagram refused"),
    }
}

#[async_trait::async_trait]
impl Socket for SealedSocket {
    /// Never fails: one unreachable peer must not stop gossip with the others.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let mut body = std::mem::take(&mut self.body);
        body.clear();
        message.serialize(&mut body);
        if !self.pace.is_needed(to, &body, BootClock.now()) {
            self.body = body;
        } else if self.send_by_datagrams(to, &body) == Sent::TooWide {
            self.post(to, body);
        } else {
            self.body = body;
        }
        Ok(())
    }

    /// Cancel-safe: there is no await between receiving a message and returning it.
    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let received = tokio::select! {
                received = self.socket.async_io(Interest::READABLE, |socket| socket.recv_from(&mut self.buffer)) => received,
                delivery = next(&mut self.inbox) => match self.unpack(&delivery.parcel, BootClock.now()) {
                    Some(heard) => return Ok(heard),
                    None => continue,
                },
            };
            let (length, from) = match received {
                Ok(received) => received,
                Err(error) if matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) => continue,
                Err(error) if error.kind() == ErrorKind::OutOfMemory => {
                    tokio::time::sleep(REST).await;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let now = BootClock.now();
            let mut datagram = std::mem::take(&mut self.buffer);
            let message = self.open(from, &mut datagram[..length], now);
            self.buffer = datagram;
            if let Some(message) = message {
                return Ok((from, message));
            }
        }
    }
}

/// The next bulk message. Pends forever if the queue is closed or absent.
async fn next(inbox: &mut Option<mpsc::Receiver<Delivery>>) -> Delivery {
    if let Some(parcels) = inbox {
        match parcels.recv().await {
            Some(delivery) => return delivery,
            None => *inbox = None,
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests;
