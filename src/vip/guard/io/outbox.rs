//! Buffers lease messages so that those for the same guard share a datagram.

use super::socket::{LeaseSocket, MAX_LIST_BYTES};
use crate::lease::LeaseMessage;
use lvs_model::codec::ListBatcher;
use std::net::SocketAddr;

/// Number of per-peer buffers kept. Exceeds a holder's voters and candidates.
const MAX_BUFFERS: usize = 64;

/// Ordered messages per peer. Buffers are reused, because each renewal goes to the same peers.
#[derive(Debug, Default)]
pub struct Outbox {
    messages: Vec<(SocketAddr, ListBatcher<LeaseMessage>)>,
}

impl Outbox {
    /// Buffers a message until [`Outbox::send`].
    pub fn push(&mut self, to: SocketAddr, message: &LeaseMessage) {
        let known = self.messages.iter().position(|(receiver, _)| *receiver == to);
        let at = known.unwrap_or_else(|| {
            self.messages.push((to, ListBatcher::new(MAX_LIST_BYTES)));
            self.messages.len() - 1
        });
        if let Err(error) = self.messages[at].1.push(message) {
            tracing::error!(%error, "cannot encode a lease message");
        }
    }

    /// Sends all buffered messages. Call before anything slow, or anything that peers must not see
    /// first.
    pub fn send(&mut self, socket: &LeaseSocket) {
        for (to, lists) in &mut self.messages {
            lists.drain(|body| socket.send(*to, body));
        }
        self.messages.truncate(MAX_BUFFERS);
    }
}
