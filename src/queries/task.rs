//! Serves and sends the RPCs about a single machine: inspection queries and counter resets.

use super::{
    connections::PackedConnections,
    counters_io::{ZeroCounters, zero},
    lanes_task::{LaneWork, serve},
    open::OpenCount,
    open_io::open_connections,
    query::{MachineQuery, MachineResponse},
    responses::restrict,
};
use futures_util::{Stream, StreamExt, stream};
use lvs_base::{errors::with_sources, io::command_lock::CommandLock, tasks::blocking};
use lvs_cluster::{
    gossip::ClusterView,
    raft::RaftNode,
    rpc::{Method, RequestInbox, Rpc, RpcRequest, RpcResponse},
};
use lvs_diagnostics::{
    VerifyInput, evaluate_probes, examine, examine_tables, probe_results, probe_servers,
};
use lvs_events::{EventLog, ProgressByReceiver};
use lvs_host::ConditionBoard;
use lvs_kernel::{
    MAX_COPIED_CONNECTIONS,
    io::{Ipvs, connections_to},
};
use lvs_model::{NodeId, NodeName, VipName, state::ClusterState};
use lvs_probes::VipProber;
use lvs_reconcile::{ReconcileReport, group_entries::table_addresses};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Maximum members queried concurrently.
const MAX_CONCURRENT_CALLS: usize = 32;
/// Default RPC timeout.
const RPC_TIMEOUT: Duration = Duration::from_secs(10);
/// Events are in memory, so the timeout is short: a member that just died delays no caller for
/// long.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(2);

/// Kernels before Linux 6.13 take half a minute to list 100,000 connections, and they are read
/// twice.
const LISTING_TIMEOUT: Duration = Duration::from_secs(60);
/// Leaves time to send what was listed.
const CONNECTIONS_TIMEOUT: Duration = Duration::from_secs(90);
/// The member stops counting before this timeout.
const OPEN_CONNECTIONS_TIMEOUT: Duration = Duration::from_secs(3);

/// The local state needed to answer queries about this machine.
#[derive(Clone)]
pub struct Machine {
    pub me: NodeName,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub report: watch::Receiver<ReconcileReport>,
    pub withdrawn: watch::Receiver<bool>,
    pub events: EventLog,
    pub notify_progress: watch::Receiver<ProgressByReceiver>,
    pub vip_prober: VipProber,
    pub conditions: ConditionBoard,
    pub restart_lock: PathBuf,
}

impl Machine {
    async fn answer(&self, query: MachineQuery) -> Result<MachineResponse, String> {
        match query {
            MachineQuery::Verify => {
                let state = self.state.borrow().clone();
                let report = self.report.borrow().clone();
                let withdrawn = *self.withdrawn.borrow();
                let subject = VerifyInput {
                    me: &self.me,
                    state: &state,
                    view: &self.view,
                    report: &report,
                    withdrawn,
                };
                let tables = examine_tables(&self.me, &self.state, &self.report);
                let (mut examined, tables, probed) =
                    tokio::join!(examine(subject), tables, self.vip_prober.probe_all());
                examined.checks += 1 + probed.len();
                // The active director's evidence may have arrived during the probes.
                let view = self.view.borrow().clone();
                examined.findings.extend(evaluate_probes(&self.me, &state, &view, &probed));
                examined.findings.extend(tables);
                Ok(MachineResponse::Examined(examined))
            }
            MachineQuery::Events(_) => Ok(MachineResponse::Events(Vec::new(), Default::default())),
            MachineQuery::EventsAsJson(call) => {
                let json = self
                    .events
                    .since(call)
                    .into_iter()
                    .filter_map(|event| serde_json::to_string(&event).ok())
                    .chain(serde_json::to_string(&self.events.alarm_report()).ok());
                Ok(MachineResponse::EventsAsJson(
                    json.collect(),
                    self.notify_progress.borrow().clone(),
                ))
            }
            MachineQuery::Restarting => {
                let lock = self.restart_lock.clone();
                Ok(MachineResponse::Restarting(blocking(move || CommandLock::is_held(&lock)).await))
            }
            MachineQuery::Causes => {
                let state = self.state.borrow().clone();
                Ok(MachineResponse::Causes(lvs_diagnostics::read_causes(&self.me, &state).await))
            }
            MachineQuery::Probes => {
                Ok(MachineResponse::Probes(probe_results(self.vip_prober.probe_all().await)))
            }
            MachineQuery::ServerProbes => {
                let state = self.state.borrow().clone();
                let view = self.view.borrow().clone();
                Ok(MachineResponse::ServerProbes(probe_servers(&self.me, state, view).await))
            }
            MachineQuery::Connections => {
                let list =
                    connections_to(self.active_vips(), MAX_COPIED_CONNECTIONS, LISTING_TIMEOUT)
                        .await
                        .map_err(|error| with_sources(&error))?;
                if !list.completeness.is_complete() {
                    let listed = list.entries.len();
                    tracing::info!(listed, "the copy for a resync may lack some connections");
                }
                let packed = blocking(move || PackedConnections::pack(&list.entries)).await;
                packed.map(MachineResponse::Connections).map_err(|error| with_sources(&error))
            }
            MachineQuery::OpenConnections => {
                let count = OpenCount::new(&self.state.borrow(), self.me.clone());
                open_connections(count)
                    .await
                    .map(MachineResponse::OpenConnections)
                    .map_err(|error| with_sources(&error))
            }
            MachineQuery::Ipvs => Ipvs::default()
                .list()
                .await
                .map(MachineResponse::Ipvs)
                .map_err(|error| error.to_string()),
            MachineQuery::IpvsState(wanted) => {
                let state = Ipvs::default().runtime_state(wanted).await;
                state.map(MachineResponse::IpvsState).map_err(|error| with_sources(&error))
            }
        }
    }

    /// The addresses whose traffic reaches this director: it holds or announces their group.
    fn active_vips(&self) -> BTreeSet<IpAddr> {
        let state = self.state.borrow();
        let view = self.view.borrow();
        let is_active = |group: &&VipName| view.is_active(&self.me, group);
        table_addresses(&state, &state.rules.vips.keys().filter(is_active).cloned().collect())
    }

    /// Queries each of these members, which may include this node, about its machine.
    pub async fn query(
        &self,
        raft: &RaftNode,
        nodes: BTreeMap<NodeName, NodeId>,
        query: MachineQuery,
    ) -> Vec<(NodeName, Result<MachineResponse, String>)> {
        self.responses(raft, nodes, query).collect().await
    }

    /// Like [`Self::query`], but yields each response as it arrives.
    pub fn responses(
        &self,
        raft: &RaftNode,
        nodes: BTreeMap<NodeName, NodeId>,
        query: MachineQuery,
    ) -> impl Stream<Item = (NodeName, Result<MachineResponse, String>)> {
        let time_limit = match query {
            MachineQuery::Verify
            | MachineQuery::Causes
            | MachineQuery::Probes
            | MachineQuery::ServerProbes
            | MachineQuery::Ipvs
            | MachineQuery::IpvsState(_) => RPC_TIMEOUT,
            MachineQuery::Events(_) | MachineQuery::EventsAsJson(_) | MachineQuery::Restarting => {
                EVENTS_TIMEOUT
            }
            MachineQuery::Connections => CONNECTIONS_TIMEOUT,
            MachineQuery::OpenConnections => OPEN_CONNECTIONS_TIMEOUT,
        };
        let calls = nodes.into_iter().map(move |(node, id)| async move {
            let answer = if node == self.me {
                self.answer(query).await
            } else {
                let answer = call(raft, id, &query, time_limit).await;
                restrict(&self.state.borrow(), &node, answer)
            };
            (node, answer)
        });
        stream::iter(calls).buffer_unordered(MAX_CONCURRENT_CALLS)
    }

    /// Resets the IPVS counters on these members, which may include this node.
    pub async fn zero_counters(
        &self,
        raft: &RaftNode,
        nodes: BTreeMap<NodeName, NodeId>,
        request: &ZeroCounters,
    ) -> Vec<(NodeName, Result<(), String>)> {
        let calls = nodes.into_iter().map(|(node, id)| async move {
            let done = if node == self.me {
                zero(request).await
            } else {
                call(raft, id, request, RPC_TIMEOUT).await
            };
            (node, done)
        });
        stream::iter(calls).buffer_unordered(MAX_CONCURRENT_CALLS).collect().await
    }
}

/// Calls another member, with a timeout.
pub async fn call<T, Q: Rpc<Response = Result<T, String>>>(
    raft: &RaftNode,
    id: NodeId,
    request: &Q,
    time_limit: Duration,
) -> Result<T, String> {
    let addr = raft.directory().address_of(id).ok_or("address unknown")?;
    raft.peers()
        .call(Some(id), addr, request, time_limit)
        .await
        .map_err(|error| error.to_string())?
}

/// Serves requests until `shutdown`. Those that move a VIP group or its connections arrive in the
/// same inbox, and go to `answer_move`.
pub async fn run<F>(
    machine: Machine,
    inbox: RequestInbox,
    answer_move: impl Fn(RpcRequest) -> F + Clone + Send + 'static,
    shutdown: CancellationToken,
) where
    F: Future<Output = Result<RpcResponse, RpcResponse>> + Send + 'static,
{
    serve(inbox, |work| handle(machine.clone(), work, answer_move.clone()), shutdown).await;
}

async fn handle<F>(
    machine: Machine,
    work: LaneWork,
    answer_move: impl FnOnce(RpcRequest) -> F,
) -> RpcResponse
where
    F: Future<Output = Result<RpcResponse, RpcResponse>>,
{
    let response = async {
        Ok(match work {
            LaneWork::Query(query) => {
                RpcResponse::encode::<MachineQuery>(&machine.answer(query).await)
            }
            LaneWork::Command(request) => match request.method {
                Method::ZeroCounters => {
                    RpcResponse::encode::<ZeroCounters>(&zero(&request.decode()?).await)
                }
                _ => answer_move(request).await?,
            },
        })
    };
    response.await.unwrap_or_else(|refusal| refusal)
}
