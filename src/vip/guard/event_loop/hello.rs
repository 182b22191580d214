//! Handles the worker's `Hello`, which gives the guard its node identity.

use super::EventLoop;
use crate::guard::{
    clock_report::ClockMonitor,
    error::SessionError,
    identity::Identity,
    leases::{LeaseEvent, Leases},
    supervisor::WorkerEvent,
};
use lvs_base::{
    clock::{BootClock, Clock, unix_ms},
    errors::with_sources,
};
use lvs_transport::{
    datagram::{DatagramCipher, Kind},
    io::files::next_session,
    node_key::NodeKey,
};
use std::sync::Arc;

impl EventLoop {
    pub(super) async fn on_hello(&mut self, identity: Identity, node_key: &[u8]) {
        // The worker may see the node's address appear before the guard does. Sweep leftovers
        // before holding anything.
        if !self.executor.listen().await.unwrap_or(false) {
            return self.worker_event(WorkerEvent::ProtocolError);
        }
        if let Err(error) = self.start_session(&identity, node_key) {
            tracing::error!(error = %with_sources(&error), "cannot start a lease session for this node");
            return self.worker_event(WorkerEvent::ProtocolError);
        }
        self.greeted = true;
        self.last_sent = None;
        self.watch.last_sent = None;
        if self.identity.as_ref() == Some(&identity) {
            if self.stopping.is_none() && !self.withdrawn {
                self.lease_event(LeaseEvent::Resume);
            }
            return;
        }
        // The node or cluster changed, so earlier leases and promises do not apply.
        let remaining = self.leases.take().map(|leases| leases.places()).unwrap_or_default();
        self.executor.remove_remaining(&remaining).await;
        // A previous guard's promises predate this guard's start. This guard's own may be as recent
        // as now.
        let quiet_since = if self.identity.is_none() { self.started } else { BootClock.now() };
        tracing::info!(node = %identity.id, cluster = identity.cluster_id, timing = %identity.timing, "guard joined the lease protocol");
        self.leases = Some(Leases::new(identity.id, identity.timing, quiet_since, rand::random()));
        self.clocks = Some(ClockMonitor::new(identity.id));
        self.identity = Some(identity);
        if self.withdrawn {
            self.lease_event(LeaseEvent::RetireAll);
        }
    }

    /// Keeps the session if the identity is unchanged. A new one would add a round trip to the next
    /// renewal.
    fn start_session(&mut self, identity: &Identity, node_key: &[u8]) -> Result<(), SessionError> {
        let key = NodeKey::from_pkcs8(node_key)?;
        let public = key.public();
        if self.identity.as_ref() == Some(identity) && self.signing_key == Some(public) {
            return Ok(());
        }
        let unix_ms = unix_ms(BootClock.unix_now());
        let session = next_session(&self.options.data_dir, "guard", unix_ms)?;
        self.executor.socket.set_session(DatagramCipher::new(
            Kind::Lease,
            &identity.cluster_id,
            identity.id,
            session,
            Arc::new(key),
        ));
        self.signing_key = Some(public);
        Ok(())
    }
}
