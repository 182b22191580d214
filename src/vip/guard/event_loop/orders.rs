//! Handles messages from the worker.

use super::EventLoop;
use crate::guard::{
    identity::Identity,
    leases::LeaseEvent,
    other_routers::OtherRouters,
    protocol::{ToGuard, ToWorker},
    supervisor::WorkerEvent,
};

impl EventLoop {
    pub(super) async fn on_worker_message(&mut self, frame: ToGuard) {
        match frame {
            ToGuard::Beat => (),
            ToGuard::Hello { id, cluster_id, timing, node_key } => {
                self.on_hello(Identity { id, cluster_id, timing }, &node_key.0).await;
            }
            ToGuard::PeerKeys { keyring, members } => {
                self.executor.socket.set_peer_keys(&keyring, &members);
                let listening =
                    members.into_iter().map(|(node, (address, _))| (node, address)).collect();
                self.lease_event(LeaseEvent::Members(listening));
            }
            ToGuard::Membership(membership) => {
                // Acknowledge only after the voter has the membership. Without an identity there is
                // no voter, so nothing is granted.
                let id = membership.id;
                self.set_clock_voters(&membership);
                self.lease_event(LeaseEvent::Membership(membership));
                self.send(ToWorker::MembershipKnown(id));
            }
            ToGuard::Groups(specs) => {
                self.worker_event(WorkerEvent::Configured);
                self.monitor_groups(&specs);
                // A foreign VRID may now belong to a group.
                self.other_routers = OtherRouters::default();
                self.lease_event(LeaseEvent::Groups(specs));
            }
            ToGuard::Announce(groups) => self.announce_again(&groups),
            ToGuard::NotStarted(why) => self.not_started = why,
            ToGuard::Ready(ready) => self.lease_event(LeaseEvent::Ready(ready)),
            ToGuard::Fitness(fitness) => self.lease_event(LeaseEvent::Fitness(fitness)),
            ToGuard::SwitchOver { group, to } => self.switch_over(group, to),
            ToGuard::MayStop => self.retire_to_stop(),
            ToGuard::Leave => {
                tracing::info!("leaving the cluster; releasing all VIPs");
                (self.leaving, self.withdrawn) = (true, false);
                self.monitor_groups(&[]);
                self.lease_event(LeaseEvent::RetireAll);
            }
            ToGuard::Withdraw => {
                tracing::info!("node withdrawn by an operator; releasing all VIPs");
                (self.leaving, self.withdrawn) = (true, true);
                self.lease_event(LeaseEvent::RetireAll);
            }
        }
    }
}
