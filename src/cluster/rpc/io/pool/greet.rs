//! Connections made without a request: to warm the pool, to repeat the hello, or to see a peer's
//! certificate.

use super::{CallError, Peers, PooledConnection, decode_response, exchange};
use crate::rpc::message::{Rpc, RpcRequest};
use lvs_model::NodeId;
use lvs_transport::certificate::Certificate;
use std::{net::SocketAddr, time::Duration};
use tokio::time::{Instant, timeout};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GreetingPurpose {
    /// Keeps one connection ready, so that a vote does not wait for a handshake.
    Warm,
    /// Replaces the pooled connection, because a new hello reveals whether this node was removed.
    Reconnect,
    /// Sends a hello and closes. Slots for non-voters are few, and in an outage all of them
    /// connect.
    HelloOnly,
}

impl Peers {
    /// Connects to the node at `addr` and exchanges hellos.
    pub async fn greet(
        &self,
        to: NodeId,
        addr: SocketAddr,
        greeting: GreetingPurpose,
    ) -> Result<(), CallError> {
        let key = (Some(to), addr);
        let has_good = |kept: &Vec<PooledConnection>| kept.iter().any(PooledConnection::is_usable);
        if greeting == GreetingPurpose::Warm && self.idle().get(&key).is_some_and(has_good) {
            return Ok(());
        }
        let connected = self.connect_detached(key).await?;
        // Replace the older connections, because the peer has few slots.
        let kept = PooledConnection { stream: connected.stream, since: Instant::now() };
        match greeting {
            GreetingPurpose::Warm | GreetingPurpose::Reconnect => {
                drop(self.idle().insert(key, vec![kept]))
            }
            GreetingPurpose::HelloOnly => {}
        }
        Ok(())
    }

    /// Number of idle connections to `to`.
    #[cfg(test)]
    pub fn idle_count(&self, to: NodeId, addr: SocketAddr) -> usize {
        self.idle().get(&(Some(to), addr)).map_or(0, Vec::len)
    }

    /// Calls node `id` over a new connection. Also returns the certificate that it presented.
    pub async fn call_back<Q: Rpc>(
        &self,
        id: NodeId,
        addr: SocketAddr,
        rpc: &Q,
        within: Duration,
    ) -> Result<(Q::Response, Certificate), CallError> {
        self.call_at(Some(id), addr, rpc, within).await
    }

    /// Returns the verified certificate of the node at `addr`.
    pub async fn certificate_at(
        &self,
        addr: SocketAddr,
        within: Duration,
    ) -> Result<Certificate, CallError> {
        let connected = timeout(within, self.connect((None, addr)))
            .await
            .unwrap_or(Err(CallError::Timeout { addr, within }));
        Ok(connected?.certificate)
    }

    /// Like [`Peers::call_back`]. Without `id`, any node of the cluster may respond.
    pub async fn call_at<Q: Rpc>(
        &self,
        id: Option<NodeId>,
        addr: SocketAddr,
        rpc: &Q,
        within: Duration,
    ) -> Result<(Q::Response, Certificate), CallError> {
        let request =
            RpcRequest::encode(rpc).map_err(|source| CallError::TooLong { addr, source })?;
        let exchanged = async {
            let mut connected = self.connect((id, addr)).await?;
            let reply =
                self.check_reply(addr, exchange(&mut connected.stream, addr, &request).await?)?;
            Ok((reply, connected.certificate))
        };
        let (reply, certificate) =
            timeout(within, exchanged).await.unwrap_or(Err(CallError::Timeout { addr, within }))?;
        Ok((decode_response::<Q>(addr, reply)?, certificate))
    }
}
