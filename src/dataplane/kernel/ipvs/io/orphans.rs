//! Resets the clients whose connections end with their destination.
//!
//! IPVS only forgets such a connection. The director resets a client that sends something, but one
//! that waits for a response would wait for ever. So the director prompts it to send.
//!
//! A sorry server on the director itself needs no IPVS entry to get its packets. Its sockets are
//! aborted, or keep-alive clients would stay on its page.

use super::connections::quick_look;
use crate::kernel::{
    Connection, IpvsStep, ServiceKey,
    remnants::{
        abort_sockets_at,
        prompt::{Ends, prompt},
    },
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
pub struct Orphans {
    forwarded: Vec<Connection>,
    /// The services that lose a destination on a loopback address.
    local: BTreeSet<SocketAddr>,
}

impl Orphans {
    /// Finds those that `steps` will end. Only destinations of weight 0 count: one that still gets
    /// new clients must not wait for the listing.
    pub async fn of(steps: &[&IpvsStep]) -> Self {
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
        let local = steps.iter().filter_map(|step| loses_loopback_server(step)).collect();
        if removed.is_empty() {
            return Self { forwarded: Vec::new(), local };
        }
        let is_orphan = move |connection: &Connection| {
            let [_, vip, server] = connection.ends;
            (connection.protocol.as_str(), connection.state.as_str()) == ("TCP", "ESTABLISHED")
                && [Some(vip), None].iter().any(|vip| removed.contains(&(*vip, server.ip())))
        };
        Self { forwarded: quick_look(is_orphan).await.entries, local }
    }

    /// Call this after the steps. A client that it misses is reset when it next sends something.
    pub async fn reset(self) {
        if !self.local.is_empty() {
            abort_sockets_at(self.local).await;
        }
        if self.forwarded.is_empty() {
            return;
        }
        sleep(SWEEP).await;
        let ends = |Connection { ends: [client, vip, _], .. }| Ends { local: vip, peer: client };
        let connections: Vec<Ends> = self.forwarded.into_iter().map(ends).collect();
        if let Err(error) = blocking(move || prompt(&connections)).await {
            tracing::debug!(%error, "cannot reset the clients of a removed server");
        }
    }
}

fn loses_loopback_server(step: &IpvsStep) -> Option<SocketAddr> {
    let IpvsStep::RemoveDest(service, dest, _) = step else { return None };
    let ServiceKey::Address { protocol: Protocol::Tcp, address, port } = *service else {
        return None;
    };
    dest.address.is_loopback().then_some(SocketAddr::new(address, port))
}
