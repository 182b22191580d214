//! Distributes the members' keys, addresses and reachability to gossip, the guard and Raft.

use super::{projections, pulses::Pulses, wait::debounced};
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::send_if_changed,
};
use lvs_cluster::{
    gossip::{ClusterView, GossipPeers},
    members::gossip_seeds,
    raft::RaftView,
};
use lvs_config::AgentConfig;
use lvs_model::{
    NodeId, NodeName,
    state::{ClusterState, security::PeerKeys},
};
use lvs_vip::guard::{GuardGone, GuardHandle};
use std::{collections::BTreeSet, mem, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// Gossip has found the other members by then, unless they are down.
const FIRST_CONTACT: Duration = Duration::from_secs(3);

pub struct PeersTask {
    pub config: watch::Receiver<Arc<AgentConfig>>,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub raft_view: watch::Receiver<RaftView>,
    pub guard: GuardHandle,
    /// Authorised peers and their keys, for gossip.
    pub peer_keys: watch::Sender<Arc<GossipPeers>>,
    /// Seed addresses, for gossip.
    pub seeds: watch::Sender<BTreeSet<SocketAddr>>,
    /// Reachable nodes, for Raft.
    pub live: watch::Sender<BTreeSet<NodeName>>,
}

impl PeersTask {
    /// Runs until `shutdown`, or until the sender of an input is dropped.
    pub async fn run(mut self, shutdown: CancellationToken) -> Result<(), GuardGone> {
        let mut previous = None;
        let mut sent_to_guard = None;
        let mut voters = BTreeSet::new();
        let mut pulses = Pulses::default();
        let mut sent_living = None;
        let started = Instant::now();
        let mut config = self.config.borrow().clone();
        loop {
            let former_config = mem::replace(&mut config, self.config.borrow_and_update().clone());
            let state = self.state.borrow_and_update().clone();
            let former_voters = mem::replace(&mut voters, self.raft_view.borrow().voters.clone());
            let is_same_state = previous
                .replace(state.clone())
                .is_some_and(|previous| Arc::ptr_eq(&previous, &state));
            if !is_same_state || voters != former_voters || config.seeds != former_config.seeds {
                let peer_keys = Arc::new(projections::peer_keys(&state));
                self.send_to_guard(&peer_keys.keys, &voters, &mut sent_to_guard)?;
                send_if_changed(&self.peer_keys, peer_keys);
                let seeds = gossip_seeds(&state, &config.node, &config.seeds);
                send_if_changed(&self.seeds, seeds);
            }
            let view = self.view.borrow_and_update().clone();
            send_if_changed(&self.live, view.live());
            // A worker that has just started knows less than its guard.
            let is_informed = view.nodes.len() > 1 || started.elapsed() >= FIRST_CONTACT;
            if is_informed && state.is_director(&config.node) {
                let living = pulses.living(&config.node, &state, &view, BootClock.now());
                if sent_living.replace(living.clone()).as_ref() != Some(&living) {
                    self.guard.living_directors(living)?;
                }
            }
            let change = debounced(state.verdicts.len(), async {
                tokio::select! {
                    changed = self.config.changed() => changed,
                    changed = self.state.changed() => changed,
                    changed = self.view.changed() => changed,
                    seen = self.raft_view.wait_for(|raft| raft.voters != voters) => seen.map(drop),
                }
            });
            if !matches!(shutdown.run_until_cancelled(change).await, Some(Ok(()))) {
                return Ok(());
            }
        }
    }

    /// Sends nothing until there is a key, since no datagram could be authenticated anyway.
    ///
    /// The guard keeps the key of a removed node until that has lost its vote, because a lease may
    /// need its grant until then.
    fn send_to_guard(
        &self,
        keys: &PeerKeys,
        voters: &BTreeSet<NodeId>,
        sent: &mut Option<PeerKeys>,
    ) -> Result<(), GuardGone> {
        let mut keys = keys.clone();
        let known = sent.iter().flat_map(|sent| &sent.members);
        for (id, peer) in known.filter(|(id, _)| voters.contains(id)) {
            keys.members.entry(*id).or_insert(*peer);
        }
        // The other fields concern only gossip.
        let is_same =
            |sent: &PeerKeys| sent.keyring == keys.keyring && sent.members == keys.members;
        if !keys.keyring.keys.is_empty() && !sent.as_ref().is_some_and(is_same) {
            self.guard.peer_keys(keys.keyring.clone(), projections::guards(&keys))?;
            *sent = Some(keys);
        }
        Ok(())
    }
}
