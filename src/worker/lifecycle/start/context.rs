//! Holds the inputs that all subsystems share, and spawns their tasks.

use crate::lifecycle::threads::Threads;
use lvs_base::{
    io::task_thread::TaskThread,
    tasks::{TaskOutput, Tasks},
};
use lvs_cluster::{
    gossip::ClusterView,
    members::{ClusterMember, NodeIdentity},
    raft::RaftNode,
};
use lvs_config::AgentConfig;
use lvs_events::EventLog;
use lvs_health::ScriptRunner;
use lvs_host::{ConditionBoard, HostFacts};
use lvs_model::{NodeName, state::ClusterState};
use lvs_reconcile::ReconcileReport;
use lvs_vip::guard::GuardChannel;
use std::{
    mem::replace,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The resources that exist before a member's tasks.
pub struct MemberParts<'a> {
    /// agent.toml at the start. Settings that a reload can change must come from `loaded`.
    pub config: Arc<AgentConfig>,
    pub loaded: watch::Receiver<Arc<AgentConfig>>,
    pub identity: NodeIdentity,
    pub cluster: ClusterMember,
    pub guard: &'a GuardChannel,
    pub scripts: &'a ScriptRunner,
    pub withdrawn: &'a watch::Sender<bool>,
    pub conditions: &'a ConditionBoard,
    pub threads: &'a Threads,
    pub tasks: Tasks,
    pub shutdown: CancellationToken,
}

pub(super) struct Context<'a> {
    /// Its `loaded` has the present names of renamed VIP groups.
    pub parts: MemberParts<'a>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub report: watch::Receiver<ReconcileReport>,
    pub host: watch::Receiver<Arc<HostFacts>>,
    pub events: EventLog,
    /// Cancelled when the whole agent stops, or this node has left its cluster.
    pub ending: CancellationToken,
}

impl<'a> Context<'a> {
    pub fn new(
        mut parts: MemberParts<'a>,
        view: watch::Receiver<Arc<ClusterView>>,
        report: watch::Receiver<ReconcileReport>,
        host: watch::Receiver<Arc<HostFacts>>,
    ) -> Self {
        let (renamed, followed) = watch::channel(parts.loaded.borrow().clone());
        let written = replace(&mut parts.loaded, followed);
        let events = EventLog::open(&parts.config.data_dir, parts.cluster.raft().cluster_id());
        let ending = parts.guard.ending.child_token();
        let context = Self { parts, view, report, host, events, ending };
        let state = context.state();
        context.run("renames", |stop| lvs_director::follow_renames(written, state, renamed, stop));
        context
    }

    pub fn me(&self) -> NodeName {
        self.parts.config.node.clone()
    }

    pub fn raft(&self) -> &RaftNode {
        self.parts.cluster.raft()
    }

    pub fn state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.raft().state()
    }

    pub fn loaded(&self) -> watch::Receiver<Arc<AgentConfig>> {
        self.parts.loaded.clone()
    }

    /// The directory for files that do not survive a reboot.
    pub fn runtime_dir(&self) -> PathBuf {
        self.parts.config.socket.parent().map_or_else(PathBuf::new, Path::to_owned)
    }

    /// Spawns one task on the main thread, passing it a cancellation token.
    pub fn run<O: TaskOutput, F: Future<Output = O> + Send + 'static>(
        &self,
        name: &'static str,
        task: impl FnOnce(CancellationToken) -> F,
    ) {
        let MemberParts { tasks, shutdown, .. } = &self.parts;
        tasks.spawn(name, shutdown, task(shutdown.child_token()));
    }

    pub fn run_on<O: TaskOutput, F: Future<Output = O> + Send + 'static>(
        &self,
        thread: &TaskThread,
        name: &'static str,
        task: impl FnOnce(CancellationToken) -> F,
    ) {
        let _entered = thread.enter();
        self.run(name, task);
    }
}
