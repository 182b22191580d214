//! Handles the worker's `Hello`, which gives the guard its node identity.

use super::EventLoop;
use lvs_base::{errors::with_sources, clock::{BootClock, Clock, unix_ms}};
use crate::guard::{clock_report::Clocks, error::CannotSpeak, identity::Identity, leases::{LeaseEvent, Leases}, supervisor::WorkerEvent};
use lvs_transport::{datagram::{Kind, Seal}, io::files::next_session, node_key::NodeKey};
use std::sync::Arc;

impl EventLoop {
    pub(super) async fn hello(&mut self, identity: Identity, node_key: &[u8]) {
        // The worker may see the node's address appear before the guard does. Sweep leftovers
        // before holding anything.
        if !self.executor.listen().await.unwrap_or(false) {
            return self.worker_event(WorkerEvent::Broke);
        }
        if let Err(error) = self.speak_as(&identity, node_key) {
            tracing::error!(error = %with_sources(&error), "cannot start a lease session for this node");
            return self.worker_event(WorkerEvent::Broke);
        }
        self.greeted = true;
        self.told = None;
        self.watch.told = None;
        if self.identity.as_ref() == Some(&identity) {
            if self.stopping.is_none() && !self.withdrawn {
                self.lease_event(LeaseEvent::Return);
            }
            return;
        }
        // The node or cluster changed, so earlier leases and promises do not apply.
        let left = self.leases.take().map(|leases| leases.places()).unwrap_or_default();
        self.executor.take_off_in_the_end(&left).await;
        // A previous guard's promises predate this guard's start. This guard's own may be as recent
        // as now.
        let forgotten = if self.identity.is_none() { self.started } else { BootClock.now() };
        tracing::info!(node = %identity.id, cluster = identity.cluster_id, timing = %identity.timing, "guard joined the lease protocol");
        self.leases = Some(Leases::new(identity.id, identity.timing, forgotten, rand::random()));
        self.clocks = Some(Clocks::new(identity.id));
        self.identity = Some(identity);
        if self.withdrawn {
            self.lease_event(LeaseEvent::RetireAll);
        }
    }

    /// Keeps the session if the identity is unchanged. A new one would add a round trip to the next
    /// renewal.
    fn speak_as(&mut self, identity: &Identity, node_key: &[u8]) -> Result<(), CannotSpeak> {
        let key = NodeKey::from_pkcs8(node_key)?;
        let public = key.public();
        if self.identity.as_ref() == Some(identity) && self.signs_as == Some(public) {
            return Ok(());
        }
        let unix_ms = unix_ms(BootClock.unix_now());
        let session = next_session(&self.options.data_dir, "guard", unix_ms)?;
        self.executor.socket.speak_with(Seal::new(Kind::Lease, &identity.cluster_id, identity.id, session, Arc::new(key)));
        self.signs_as = Some(public);
        Ok(())
    }
}
