//! Resets the clients whose connections end with their destination.
//!
//! IPVS only forgets such a connection. The director resets a client that sends something, but one
//! that waits for a response would wait for ever. So the director prompts it to send.

use super::connections::quick_look;
use crate::{
    Connection, IpvsStep, ServiceKey,
    remnants::prompt::{Ends, PromptKind, prompt},
};
use lvs_base::tasks::blocking;
use lvs_model::Protocol;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::time::sleep;

/// Time for the kernel to sweep the entries of a removed destination. Until then it drops the
/// packets of those that use conntrack.
const SWEEP: Duration = Duration::from_millis(20);

/// Established TCP connections that are about to lose their destination.
pub struct Orphans(Vec<Connection>);

impl Orphans {
    /// Finds those that `steps` will end. Only destinations of weight 0 count: one that still gets
    /// new clients must not wait for the listing.
    pub async fn left_by(steps: &[&IpvsStep]) -> Self {
        let removed = |step: &&IpvsStep| {
            let IpvsStep::RemoveDest(service, dest, current) = step else { return None };
            let vip = match *service {
                ServiceKey::Address { protocol: Protocol::Tcp, address, port } => {
                    (port != 0).then_some(SocketAddr::new(address, port))
                }
                ServiceKey::Address { .. } => return None,
                ServiceKey::Mark { .. } => None,
            };
            (current.weight == 0).then_some((vip, dest.address))
        };
        // The VIP and port are unknown for a mark, and for a service on all ports.
        let removed: BTreeSet<(Option<SocketAddr>, IpAddr)> =
            steps.iter().filter_map(removed).collect();
        if removed.is_empty() {
            return Self(Vec::new());
        }
        let is_orphan = move |connection: &Connection| {
            let [_, vip, server] = connection.ends;
            (connection.protocol.as_str(), connection.state.as_str()) == ("TCP", "ESTABLISHED")
                && [Some(vip), None].iter().any(|vip| removed.contains(&(*vip, server.ip())))
        };
        Self(quick_look(is_orphan).await.entries)
    }

    /// Call this after the steps. A client that it misses is reset when it next sends something.
    pub async fn reset(self) {
        if self.0.is_empty() {
            return;
        }
        sleep(SWEEP).await;
        let ends = |Connection { ends: [client, vip, _], .. }| Ends { local: vip, peer: client };
        let connections: Vec<Ends> = self.0.into_iter().map(ends).collect();
        if let Err(error) = blocking(move || prompt(&connections, PromptKind::Ack)).await {
            tracing::debug!(%error, "cannot reset the clients of a removed server");
        }
    }
}
