//! Starts Raft: opens the log, starts openraft and spawns the surrounding tasks.

use super::{Inner, OpenRaft, PEER_SERVER, RaftNode};
use crate::{
    raft::{
        RaftView,
        fault::{RaftFault, RaftStartError},
        heartbeat_task,
        io::{
            disk::LogOwner, log_store::LogStore, raft_client::RaftNetwork,
            state_machine::StateMachine,
        },
        membership_observer::MembershipObserver,
        recipients::Recipients,
        timing::RaftTiming,
        view_task, voter_lookup,
        voters::{Liveness, leader_task},
    },
    rpc::{BootstrapPeer, Directory, Peers, RpcHandler, RpcServer, serve},
};
use lvs_base::tasks::Tasks;
use lvs_model::{NodeId, NodeName, TimingProfile, state::ClusterState};
use lvs_transport::tls::Credentials;
use openraft::Raft;
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Mutex, atomic::AtomicBool},
};
use tokio::{
    net::TcpListener,
    sync::{Notify, watch},
};
use tokio_util::sync::CancellationToken;

#[derive(Clone)]
pub struct RaftSettings {
    pub data_dir: PathBuf,
    pub cluster_id: String,
    pub me: NodeId,
    pub name: NodeName,
    pub timing: TimingProfile,
    /// The members at the time this node joined.
    pub bootstrap_peers: Vec<BootstrapPeer>,
    /// Updated in place by certificate renewal.
    pub credentials: Credentials,
}

impl RaftNode {
    /// Starts Raft. On return, [`RaftNode::state`] includes everything known to be committed at the
    /// last stop.
    ///
    /// `live` lists the nodes that gossip considers reachable. Cancelling `shutdown` hands over
    /// leadership and closes the log, after which [`RaftNode::stopped`] resolves.
    pub async fn start(
        settings: RaftSettings,
        membership_observer: Arc<dyn MembershipObserver>,
        live: watch::Receiver<BTreeSet<NodeName>>,
        shutdown: CancellationToken,
    ) -> Result<Self, RaftStartError> {
        let RaftSettings { data_dir, cluster_id, me, name, timing, bootstrap_peers, credentials } =
            settings;
        let stamp = LogOwner::new(&cluster_id, me.0);
        let (log, snapshot) = LogStore::open(&data_dir, &stamp, membership_observer).await?;
        let (timing, ttl) = (RaftTiming::for_profile(timing), timing.ttl());
        let (machine, published) = StateMachine::new(log.clone(), snapshot);
        let (events, priority_state, applied) =
            (machine.events(), machine.priority_state(), machine.positioned_state());
        let directory = Directory::new(&cluster_id, published.clone(), &bootstrap_peers);
        let peers = Peers::for_member(me, directory.clone(), credentials);
        let recipients = Recipients::default();
        let network =
            RaftNetwork::new(peers.clone(), Some(directory.clone()), timing, recipients.clone());
        let quorum_flag = network.quorum_flag();
        let raft = open_raft(&cluster_id, me, timing, network, log.clone(), machine);
        let raft =
            raft.await.map_err(|why| RaftStartError::Raft { data_dir: data_dir.clone(), why })?;
        let (view_sender, view) = watch::channel(RaftView::default());
        let (state_sender, state) = watch::channel(published.borrow().state.clone());
        let (liveness_sender, liveness) = watch::channel(Arc::default());
        let (fault_sender, fault) = watch::channel(None);
        let node = Self {
            inner: Arc::new(Inner {
                me,
                name,
                directory,
                timing,
                ttl,
                raft,
                log,
                peers,
                leader_contact: Default::default(),
                reported_voters: Default::default(),
                unknown_sender: Notify::new(),
                leaving: AtomicBool::new(false),
                live,
                published,
                events: Mutex::new(Some(events)),
                state,
                priority_state,
                applied,
                conflict: Default::default(),
                acknowledged: Default::default(),
                view,
                liveness,
                fault,
                shutdown,
                stop_serving: CancellationToken::new(),
                tasks: Tasks::default(),
                stopped: CancellationToken::new(),
            }),
        };
        node.spawn_tasks(view_sender, state_sender, liveness_sender, fault_sender);
        let (shutdown, stop_serving) = (&node.inner.shutdown, node.inner.stop_serving.clone());
        node.inner.tasks.spawn(
            "raft heartbeats",
            shutdown,
            heartbeat_task::run(node.clone(), (recipients, quorum_flag), stop_serving),
        );
        Ok(node)
    }

    fn spawn_tasks(
        &self,
        view: watch::Sender<RaftView>,
        state: watch::Sender<Arc<ClusterState>>,
        liveness: watch::Sender<Arc<Liveness>>,
        fault: watch::Sender<Option<RaftFault>>,
    ) {
        let Inner { tasks, shutdown, stop_serving, .. } = self.inner.as_ref();
        // Tasks that run until serving stops may end any time after `shutdown`.
        tasks.spawn(
            "raft view",
            shutdown,
            view_task::run(self.clone(), view, state, stop_serving.clone()),
        );
        tasks.spawn(
            "raft fault watch",
            shutdown,
            view_task::watch_faults(self.clone(), fault, shutdown.clone()),
        );
        tasks.spawn(
            "raft leader",
            shutdown,
            leader_task::run(self.clone(), liveness, shutdown.clone()),
        );
        tasks.spawn(
            "raft voter lookup",
            shutdown,
            voter_lookup::run(self.clone(), shutdown.clone()),
        );
        tokio::spawn(self.clone().stop_on_shutdown());
    }

    /// Serves RPCs on `listener` until leadership has been handed over during shutdown.
    pub fn serve(
        &self,
        listener: TcpListener,
        credentials: Credentials,
        handler: Arc<dyn RpcHandler>,
    ) {
        let Inner { tasks, shutdown, stop_serving, directory, me, .. } = self.inner.as_ref();
        let server = RpcServer { me: *me, directory: directory.clone(), credentials, handler };
        tasks.spawn(PEER_SERVER, shutdown, serve(listener, server, stop_serving.clone()));
    }
}

/// Starts openraft on an open log. On return it has applied everything up to the stored commit
/// index.
pub(super) async fn open_raft(
    cluster_id: &str,
    me: NodeId,
    timing: RaftTiming,
    network: RaftNetwork,
    log: LogStore,
    machine: StateMachine,
) -> Result<OpenRaft, String> {
    let config = timing.config(cluster_id).validate().map_err(|error| error.to_string())?;
    Raft::new(me.0, Arc::new(config), network, log, machine)
        .await
        .map_err(|error| error.to_string())
}
