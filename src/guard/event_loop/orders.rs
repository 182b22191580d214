//! What the guard's loop does with what its worker says.

use super::EventLoop;
use crate::guard::{
    identity::Identity,
    leases::LeaseEvent,
    other_routers::OtherRouters,
    protocol::{ToGuard, ToWorker},
    supervisor::WorkerEvent,
};

impl EventLoop {
    pub(super) async fn worker_said(&mut self, frame: ToGuard) {
        match frame {
            ToGuard::Beat => (),
            ToGuard::Hello { id, cluster_id, timing, node_key } => {
                self.hello(Identity { id, cluster_id, timing }, &node_key.0).await;
            }
            ToGuard::PeerKeys { keyring, members } => {
                self.executor.socket.speakers(&keyring, &members);
                let listening = members.into_iter().map(|(node, (address, _))| (node, address)).collect();
                self.lease_event(LeaseEvent::Members(listening));
            }
            ToGuard::Membership(membership) => {
                // The answer only after the voter side has taken it in. Without an identity there is no voter side, which grants nothing.
                let id = membership.id;
                self.compare_clocks_with(&membership);
                self.lease_event(LeaseEvent::Membership(membership));
                self.tell(ToWorker::MembershipKnown(id));
            }
            ToGuard::Groups(orders) => {
                self.worker_event(WorkerEvent::Useful);
                self.watch_for(&orders);
                // An id that was no group's may be one's now.
                self.other_routers = OtherRouters::default();
                self.lease_event(LeaseEvent::Groups(orders));
            }
            ToGuard::Announce(groups) => self.announce_again(&groups),
            ToGuard::NotStarted(why) => self.not_started = why,
            ToGuard::Ready(ready) => self.lease_event(LeaseEvent::Ready(ready)),
            ToGuard::Fitness(fitness) => self.lease_event(LeaseEvent::Fitness(fitness)),
            ToGuard::SwitchOver { group, to } => self.switch_over(group, to),
            ToGuard::MayStop => self.retire_to_stop(),
            ToGuard::Leave => {
                tracing::info!("node leaves the cluster");
                (self.leaving, self.withdrawn) = (true, false);
                self.watch_for(&[]);
                self.lease_event(LeaseEvent::RetireAll);
            }
            ToGuard::Withdraw => {
                tracing::info!("node is withdrawn by an administrator");
                (self.leaving, self.withdrawn) = (true, true);
                self.lease_event(LeaseEvent::RetireAll);
            }
        }
    }
}
