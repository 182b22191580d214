//! Connections made without a request: to warm the pool, to repeat the hello, or to see a peer's
//! certificate.

use super::{CallError, Peers, PooledConnection, answer_of, exchange};
use lvs_transport::certificate::Certificate;
use lvs_model::NodeId;
use crate::rpc::question::{Ask, QuestionFrame};
use std::{net::SocketAddr, time::Duration};
use tokio::time::{Instant, timeout};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GreetingPurpose {
    /// Keeps one connection ready, so that a vote does not wait for a handshake.
    AtHand,
    /// Replaces the pooled connection, because a new hello reveals whether this node was removed.
    Anew,
    /// Sends a hello and closes. Slots for non-voters are few, and in an outage all of them
    /// connect.
    Short,
}

impl Peers {
    /// Connects to the node at `addr` and exchanges hellos.
    pub async fn greet(&self, to: NodeId, addr: SocketAddr, greeting: GreetingPurpose) -> Result<(), CallError> {
        let place = (Some(to), addr);
        let has_good = |kept: &Vec<PooledConnection>| kept.iter().any(PooledConnection::is_good);
        if greeting == GreetingPurpose::AtHand && self.idle().get(&place).is_some_and(has_good) {
            return Ok(());
        }
        let connected = self.connect_apart(place).await?;
        // Replace the older connections, because the peer has few slots.
        let kept = PooledConnection { stream: connected.stream, since: Instant::now() };
        match greeting {
            GreetingPurpose::AtHand | GreetingPurpose::Anew => drop(self.idle().insert(place, vec![kept])),
            GreetingPurpose::Short => {}
        }
        Ok(())
    }

    /// Number of idle connections to `to`.
    #[cfg(test)]
    pub fn kept(&self, to: NodeId, addr: SocketAddr) -> usize {
        self.idle().get(&(Some(to), addr)).map_or(0, Vec::len)
    }

    /// Calls node `id` over a new connection. Also returns the certificate that it presented.
    pub async fn call_back<Q: Ask>(
        &self,
        id: NodeId,
        addr: SocketAddr,
        asked: &Q,
        within: Duration,
    ) -> Result<(Q::Answer, Certificate), CallError> {
        self.call_at(Some(id), addr, asked, within).await
    }

    /// Returns the verified certificate of the node at `addr`.
    pub async fn certificate_at(&self, addr: SocketAddr, within: Duration) -> Result<Certificate, CallError> {
        let connected = timeout(within, self.connect((None, addr))).await.unwrap_or(Err(CallError::Late { addr, within }));
        Ok(connected?.certificate)
    }

    /// Like [`Peers::call_back`]. Without `id`, any node of the cluster may respond.
    pub async fn call_at<Q: Ask>(
        &self,
        id: Option<NodeId>,
        addr: SocketAddr,
        asked: &Q,
        within: Duration,
    ) -> Result<(Q::Answer, Certificate), CallError> {
        let question = QuestionFrame::of(asked).map_err(|source| CallError::TooLong { addr, source })?;
        let exchanged = async {
            let mut connected = self.connect((id, addr)).await?;
            let reply = self.check_reply(addr, exchange(&mut connected.stream, addr, &question).await?)?;
            Ok((reply, connected.certificate))
        };
        let (reply, certificate) = timeout(within, exchanged).await.unwrap_or(Err(CallError::Late { addr, within }))?;
        Ok((answer_of::<Q>(addr, reply)?, certificate))
    }
}
