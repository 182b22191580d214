//! Serves and sends the RPCs about a single machine: inspection queries, VIP handovers and counter
//! resets.

use super::{
    handover::{Handovers, message::Handover, table_addresses},
    own_counters_task::{ZeroCounters, zero},
    own_vips_task::{MoveVip, OwnVips, VipMoved},
};
use lvs_base::{errors::with_sources, clock::{BootClock, Clock, unix_ms}, tasks::blocking};
use lvs_events::{EventLog, HandedOver};
use lvs_cluster::{gossip::ClusterView, rpc::{AnswerFrame, Ask, Topic, VisitInbox}, raft::RaftNode};
use lvs_dataplane::{kernel::io::{Ipvs, connections_to}, reconcile::ReconcileReport};
use lvs_model::{Event, EventKind, NodeId, NodeName, state::ClusterState};
use crate::{condition_board::ConditionBoard, verify::{Answer, OpenCount, PackedConnections, Question, Subject, examine, examine_tables, io::{causes, open_connections}, judge_probes}, vip_probe::VipProber};
use futures_util::{StreamExt, stream};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Semaphore, watch},
    task::JoinSet,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// Maximum concurrent queries, since each may read a large IPVS table. VIP handovers do not wait
/// for them.
const AT_ONCE: usize = 2;
/// Maximum requests running or waiting for their turn. Further ones stay in the inbox.
const TAKEN_IN: usize = 16;
/// Maximum members queried concurrently.
const ASKED_AT_ONCE: usize = 32;
/// Default RPC timeout.
const WITHIN: Duration = Duration::from_secs(10);
/// The slowest timing profile gives a successor 10 s to offer itself.
const MOVED_WITHIN: Duration = Duration::from_secs(15);
/// Events are in memory, so the timeout is short: a member that just died delays no caller for
/// long.
const EVENTS_WITHIN: Duration = Duration::from_secs(2);

/// Kernels before Linux 6.13 take half a minute to list 100,000 connections, and they are read
/// twice.
const CONNECTIONS_WITHIN: Duration = Duration::from_secs(90);
/// The member stops counting before this timeout.
const OPEN_CONNECTIONS_WITHIN: Duration = Duration::from_secs(3);

/// The local state needed to answer queries about this machine.
#[derive(Clone)]
pub struct Machine {
    pub me: NodeName,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub report: watch::Receiver<ReconcileReport>,
    pub withdrawn: watch::Receiver<bool>,
    pub events: EventLog,
    pub handed_over: watch::Receiver<HandedOver>,
    pub vips: OwnVips,
    pub vip_prober: VipProber,
    pub handovers: Handovers,
    pub conditions: ConditionBoard,
}

impl Machine {
    async fn answer(&self, question: Question) -> Result<Answer, String> {
        match question {
            Question::Verify => {
                let (state, view) = (self.state.borrow().clone(), self.view.borrow().clone());
                let (report, withdrawn) = (self.report.borrow().clone(), *self.withdrawn.borrow());
                let subject = Subject { me: &self.me, state: &state, view: &view, report: &report, withdrawn };
                let tables = examine_tables(&self.me, &self.state, &self.report);
                let (mut examined, tables, probed) = tokio::join!(examine(subject), tables, self.vip_prober.probe_all());
                examined.checks += 1 + probed.len();
                // The active director's evidence may have arrived during the probes.
                let view = self.view.borrow().clone();
                examined.findings.extend(judge_probes(&self.me, &state, &view, &probed));
                examined.findings.extend(tables);
                Ok(Answer::Examined(examined))
            }
            Question::Events(query) => {
                let known = self.events.since(query).into_iter().filter(|event| event.kind.is_of_first_level());
                Ok(Answer::Events(known.collect(), self.handed_over.borrow().clone()))
            }
            Question::EventsAsJson(query) => {
                let json = self.events.since(query).into_iter().filter_map(|event| serde_json::to_string(&event).ok());
                Ok(Answer::EventsAsJson(json.collect(), self.handed_over.borrow().clone()))
            }
            Question::Causes => {
                let state = self.state.borrow().clone();
                Ok(Answer::Causes(causes(&self.me, &state).await))
            }
            Question::Connections => {
                // The caller waits no longer than this, and other queries need the slot.
                let listed = timeout(CONNECTIONS_WITHIN, connections_to(self.held_vips(), CONNECTIONS_WITHIN)).await;
                let connections = listed.map_err(|_| "timed out listing the kernel's connections".to_owned())?;
                let connections = connections.map_err(|error| with_sources(&error))?;
                let packed = blocking(move || PackedConnections::of(&connections)).await;
                packed.map(Answer::Connections).map_err(|error| with_sources(&error))
            }
            Question::OpenConnections => {
                let count = OpenCount::of(&self.state.borrow().rules.vips);
                open_connections(count).await.map(Answer::OpenConnections).map_err(|error| with_sources(&error))
            }
            Question::Ipvs => Ipvs::default().list().await.map(Answer::Ipvs).map_err(|error| error.to_string()),
            Question::IpvsState(wanted) => {
                let state = Ipvs::default().beside_services(wanted).await;
                state.map(Answer::IpvsState).map_err(|error| with_sources(&error))
            }
        }
    }

    fn held_vips(&self) -> BTreeSet<IpAddr> {
        let (state, view) = (self.state.borrow(), self.view.borrow());
        table_addresses(&state, &state.rules.vips.keys().filter(|group| view.holds(&self.me, group)).cloned().collect())
    }

    async fn let_go(&self, order: MoveVip) -> Result<VipMoved, String> {
        let state = self.state.borrow().clone();
        let rules = state.rules.vips.get(&order.group);
        self.vips.hand_over(order, state.timing, rules).await
    }

    /// Makes a member, or this node, hand over a VIP group.
    pub async fn hand_over(&self, raft: &RaftNode, (node, id): (&NodeName, NodeId), order: MoveVip) -> Result<VipMoved, String> {
        let moved =
            if *node == self.me { self.let_go(order.clone()).await? } else { ask(raft, id, &order, MOVED_WITHIN).await? };
        self.write_down(node, &order);
        Ok(moved)
    }

    /// Records why a group moved. The new holder knows only whom it took over from.
    fn write_down(&self, from: &NodeName, MoveVip { group, to, by_hand }: &MoveVip) {
        let state = self.state.borrow().clone();
        let what = match state.node_by_id(*to) {
            Some(node) if node.name == *from => format!("released by {from} to the next VRRP router"),
            Some(node) => format!("moved from {from} to {}", node.name),
            None => format!("moved from {from} to {to}"),
        };
        let is_by_vrrp = state.rules.vips.get(group).is_some_and(|group| group.vrrp.is_some());
        let why = match by_hand {
            true => format!(" by an administrator on {}", self.me),
            false if is_by_vrrp => ", which has a higher fitness".to_owned(),
            false => ", its preferred director".to_owned(),
        };
        let unix_ms = unix_ms(BootClock.unix_now());
        let (id, text) = (format!("vip/{group}/moved/{}/{unix_ms}", self.me), format!("{what}{why}"));
        self.events.add(Event::new(id, unix_ms, &self.me, EventKind::VipMoved, group.as_str(), &text));
    }

    /// Queries each of these members, which may include this node, about its machine.
    pub async fn ask(
        &self,
        raft: &RaftNode,
        of: BTreeMap<NodeName, NodeId>,
        question: Question,
    ) -> Vec<(NodeName, Result<Answer, String>)> {
        let within = match question {
            Question::Verify | Question::Causes | Question::Ipvs | Question::IpvsState(_) => WITHIN,
            Question::Events(_) | Question::EventsAsJson(_) => EVENTS_WITHIN,
            Question::Connections => CONNECTIONS_WITHIN,
            Question::OpenConnections => OPEN_CONNECTIONS_WITHIN,
        };
        let asked = of.into_iter().map(|(node, id)| async move {
            let answer = if node == self.me { self.answer(question).await } else { ask(raft, id, &question, within).await };
            (node, answer)
        });
        stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).collect().await
    }

    /// Resets the IPVS counters on these members, which may include this node.
    pub async fn zero_counters(
        &self,
        raft: &RaftNode,
        of: BTreeMap<NodeName, NodeId>,
        order: &ZeroCounters,
    ) -> Vec<(NodeName, Result<(), String>)> {
        let asked = of.into_iter().map(|(node, id)| async move {
            let done = if node == self.me { zero(order).await } else { ask(raft, id, order, WITHIN).await };
            (node, done)
        });
        stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).collect().await
    }
}

/// Calls another member, with a timeout.
async fn ask<T, Q: Ask<Answer = Result<T, String>>>(
    raft: &RaftNode,
    id: NodeId,
    asked: &Q,
    within: Duration,
) -> Result<T, String> {
    let addr = raft.directory().address_of(id).ok_or("address unknown")?;
    raft.peers().call(Some(id), addr, asked, within).await.map_err(|error| error.to_string())?
}

/// Serves requests until `shutdown`.
pub async fn run(machine: Machine, inbox: VisitInbox, shutdown: CancellationToken) {
    let (mut visits, mut under_way) = (inbox.open(), JoinSet::new());
    let looking = Arc::new(Semaphore::new(AT_ONCE));
    loop {
        // Cancel-safe: an untaken request stays queued, and so does a task's result.
        let visit = tokio::select! {
            () = shutdown.cancelled() => return,
            Some(_) = under_way.join_next() => continue,
            visit = visits.recv(), if under_way.len() < TAKEN_IN => visit,
        };
        let Some(visit) = visit else { return shutdown.cancelled().await };
        let (machine, looking) = (machine.clone(), looking.clone());
        under_way.spawn(async move {
            let answer = if visit.question.topic == Topic::SwitchOver {
                match visit.question.read::<MoveVip>() {
                    Ok(order) => AnswerFrame::to::<MoveVip>(&machine.let_go(order).await),
                    Err(reply) => reply,
                }
            } else if visit.question.topic == Topic::Handover {
                match visit.question.read::<Handover>() {
                    Ok(request) => AnswerFrame::to::<Handover>(&machine.handovers.answer(request).await),
                    Err(reply) => reply,
                }
            } else if visit.question.topic == Topic::ZeroCounters {
                match visit.question.read::<ZeroCounters>() {
                    Ok(order) => AnswerFrame::to::<ZeroCounters>(&zero(&order).await),
                    Err(reply) => reply,
                }
            } else {
                let _turn = looking.acquire().await.expect("the semaphore is never closed");
                match visit.question.read::<Question>() {
                    Ok(question) => AnswerFrame::to::<Question>(&machine.answer(question).await),
                    Err(reply) => reply,
                }
            };
            // The caller may have disconnected.
            let _ = visit.answer.send(answer);
        });
    }
}
