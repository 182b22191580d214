//! The leader task: changes the membership one step at a time. On every node it also snapshots long
//! logs.

use super::{
    liveness::MemberLiveness,
    next_change::{MembershipChange, MembershipInput, STABLE_AFTER, next_change},
    progress::{
        ack_age, acking, caught_up, has_membership, is_settled, members, own_term_committed,
    },
    succession,
};
use crate::{
    io::BootClock,
    raft::{
        message::Proposed,
        node::RaftNode,
        types::{LogId, RaftMember, TypeConfig},
    },
};
use lvs_base::clock::{BootInstant, Clock};
use lvs_model::{Level, NodeId, NodeName, NodeRecord, state::Command};
use openraft::{
    ChangeMembers, Precondition, RaftMetrics, ServerState, async_runtime::WatchReceiver,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// The leader's poll interval, in addition to waking on Raft state changes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The leader's poll interval while the membership is stable.
const STABLE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The poll interval on other nodes, which only check the log size. Liveness changes wake them at
/// once.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for a membership change. The next poll, or the next leader, sees its outcome.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// A demoted voter stays a learner until it is removed separately.
const KEEP_AS_LEARNER: bool = true;
/// A log of this size triggers a snapshot, however few entries it has.
const LONG_LOG_BYTES: usize = 8 << 20;

/// Tracks how long the term and the membership have been unchanged (see docs/internals/lease.md on
/// voter changes).
#[derive(Default)]
struct Stability {
    /// The term that this node leads, and since when.
    leads: Option<(u64, BootInstant)>,
    /// The last membership entry, and when it was seen committed.
    settled: Option<(Option<LogId>, BootInstant)>,
}

impl Stability {
    fn update(&mut self, metrics: &RaftMetrics<TypeConfig>, now: BootInstant) {
        let leads = (metrics.state == ServerState::Leader).then_some(metrics.current_term);
        if self.leads.map(|(term, _)| term) != leads {
            self.leads = leads.map(|term| (term, now));
        }
        let settled = is_settled(metrics).then(|| *metrics.membership_config.log_id());
        if self.settled.as_ref().map(|(id, _)| *id) != settled {
            self.settled = settled.map(|id| (id, now));
        }
    }

    /// Time since the later of the two, or `None` unless this node leads with a committed
    /// membership.
    fn quiet_for(&self, now: BootInstant) -> Option<Duration> {
        let (_, leads) = self.leads?;
        let (_, settled) = self.settled?;
        Some(now.saturating_since(leads.max(settled)))
    }

    /// Polls often until the membership has been stable for a while, because a step may be waiting
    /// for that.
    fn poll_interval(&self, now: BootInstant) -> Duration {
        match self.leads {
            None => FOLLOWER_POLL_INTERVAL,
            Some(_)
                if self
                    .quiet_for(now)
                    .is_none_or(|quiet| quiet <= STABLE_AFTER + STABLE_POLL_INTERVAL) =>
            {
                POLL_INTERVAL
            }
            Some(_) => STABLE_POLL_INTERVAL,
        }
    }

    fn settled_for(&self, now: BootInstant) -> Duration {
        self.settled.map_or(Duration::ZERO, |(_, settled)| now.saturating_since(settled))
    }
}

/// Manages the membership while this node leads, and always publishes the members' liveness.
pub async fn run(
    node: RaftNode,
    liveness: watch::Sender<Arc<MemberLiveness>>,
    shutdown: CancellationToken,
) {
    let mut server = node.raft().server_metrics();
    let mut state = node.state();
    let mut live = node.live();
    let mut successor_wanted = node.proposer().successor_wanted.subscribe();
    let mut stability = Stability::default();
    loop {
        let interval = stability.poll_interval(BootClock.now());
        tokio::select! {
            // All arms are cancel-safe.
            () = shutdown.cancelled() => return,
            // openraft has stopped, which the fault watcher reports.
            changed = server.changed() => if changed.is_err() { return shutdown.cancelled().await },
            Ok(()) = state.changed() => {}
            Ok(()) = live.changed() => {}
            Ok(()) = successor_wanted.changed() => {}
            () = sleep(interval) => {}
        }
        keep_log_short(&node).await;
        tokio::select! {
            // A cancelled change may still be committed; the next leader sees it.
            () = shutdown.cancelled() => return,
            () = lead(&node, &mut stability, &liveness) => {}
        }
    }
}

async fn keep_log_short(node: &RaftNode) {
    if node.log().bytes() < LONG_LOG_BYTES {
        return;
    }
    let applied = node.published().borrow().applied;
    let covered = node.raft().metrics().borrow_watched().snapshot.map_or(0, |id| id.index);
    // The fault watcher reports a stopped Raft.
    if covered < applied {
        let _ = node.raft().trigger().snapshot().await;
    } else {
        let _ = node.raft().trigger().purge_log(covered).await;
    }
}

async fn lead(
    node: &RaftNode,
    stability: &mut Stability,
    liveness: &watch::Sender<Arc<MemberLiveness>>,
) {
    let metrics = node.raft().metrics().borrow_watched().clone();
    let now = BootClock.now();
    let led = stability.leads.map(|(term, _)| term);
    stability.update(&metrics, now);
    // A new leader restarts the liveness timers, because its gossip may have been partitioned
    // before.
    let is_new_leader = stability.leads.map(|(term, _)| term).is_some_and(|term| led != Some(term));
    let state = node.state().borrow().clone();
    let live: BTreeSet<NodeName> = node.live().borrow().clone();
    update_liveness(liveness, is_new_leader, state.nodes.keys(), &live, now);
    if stability.leads.is_some() && !state.may_lead(node.id()) && !state.nodes.is_empty() {
        // An earlier leader wrote this node's removal or demotion.
        return node.step_down().await;
    }
    if stability.leads.is_some() && state.level < Level::MIN && own_term_committed(&metrics) {
        raise_old_data(node).await;
    }
    let Some(quiet_for) = stability.quiet_for(now) else { return };
    let current_liveness = liveness.borrow().clone();
    let input = MembershipInput {
        me: node.id(),
        nodes: &state.nodes_with_confirmed_zones(),
        live: &live,
        unreachable_for: &current_liveness.unreachable_for(now),
        on_probation: &current_liveness.on_probation(now),
        caught_up: &caught_up(&metrics),
        acking: &acking(&metrics, node.timing()),
        has_membership: &has_membership(&metrics),
        members: &members(&metrics),
        settled: is_settled(&metrics),
        own_term_committed: own_term_committed(&metrics),
        quiet_for,
        settled_for: stability.settled_for(now),
        spacing: 2 * node.ttl(),
    };
    let wants_successor = node.proposer().successor_wanted.borrow().is_current(now)
        || succession::is_due_for_maintenance(&state, node.name(), &live);
    let change = wants_successor.then(|| succession::next_step(&input)).flatten();
    match change.or_else(|| next_change(&input)) {
        None => {}
        // Transferring leadership first avoids an election timeout.
        Some(MembershipChange::Demote(id)) if id == node.id() => node.hand_over().await,
        Some(change) => apply_change(node, &metrics, change).await,
    }
}

/// Brings the data of an older release to the lowest level that this one runs. If this node is no
/// director, the proposal asks for a successor instead. The next poll repeats a failed attempt.
async fn raise_old_data(node: &RaftNode) {
    let raise = Command::RaiseLevel(Level::MIN);
    if let Proposed::Done(_) = node.proposer().propose_here(raise, node.name()).await {
        tracing::info!(level = %Level::MIN, "raised the level of an older release's data");
    }
}

fn update_liveness<'a>(
    liveness: &watch::Sender<Arc<MemberLiveness>>,
    reset: bool,
    members: impl Iterator<Item = &'a NodeName>,
    live: &BTreeSet<NodeName>,
    now: BootInstant,
) {
    liveness.send_if_modified(|liveness| {
        let mut next = if reset { MemberLiveness::default() } else { liveness.as_ref().clone() };
        let differs = next.update(members, live, now);
        if differs {
            *liveness = Arc::new(next);
        }
        differs
    });
}

async fn apply_change(node: &RaftNode, seen: &RaftMetrics<TypeConfig>, change: MembershipChange) {
    if let MembershipChange::Promote(learner) = change {
        await_fresh_ack(node, learner).await;
    }
    let step = describe(&change, seen);
    tracing::info!(step, term = seen.current_term, "changing the raft membership");
    // Apply the change only under the leader and the membership for which it was planned.
    let preconditions = [
        Precondition::CommittedLeaderId { committed_leader_id: seen.vote.leader_id },
        Precondition::LastMembershipLogId {
            last_membership_log_id: *seen.membership_config.log_id(),
        },
    ];
    match timeout(
        CHANGE_TIMEOUT,
        node.raft().change_membership_if(to_openraft(&change), KEEP_AS_LEARNER, preconditions),
    )
    .await
    {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => tracing::warn!(step, %error, "membership change failed"),
        Err(_) => tracing::warn!(step, "membership change was not committed in time"),
    }
}

/// A learner gets few heartbeats. If the new quorum needs it and its last acknowledgement is older
/// than the leader's lease, openraft takes the quorum for lost and stops replicating for a while.
async fn await_fresh_ack(node: &RaftNode, learner: NodeId) {
    let timing = node.timing();
    let is_fresh = || {
        let age = ack_age(&node.raft().metrics().borrow_watched(), learner);
        age.is_some_and(|age| age <= timing.election_min)
    };
    let fresh = async {
        while !is_fresh() {
            sleep(timing.pause).await;
        }
    };
    let _ = timeout(timing.contact_timeout(false), fresh).await;
}

/// Names come from Raft's membership, because the state no longer has a node that has left.
fn describe(change: &MembershipChange, seen: &RaftMetrics<TypeConfig>) -> String {
    let membership = seen.membership_config.membership();
    let name = |id: &NodeId| membership.get_node(&id.0).map_or("a node", |node| node.name.as_str());
    match change {
        MembershipChange::Complete => "finish the previous leader's change".to_owned(),
        MembershipChange::RemoveVoter(id) | MembershipChange::Demote(id) => {
            format!("make {} a non-voter", name(id))
        }
        MembershipChange::Promote(id) => format!("make {} a voter", name(id)),
        MembershipChange::AddLearner(record) => format!("add {} as a non-voter", record.name),
        MembershipChange::SetAddress(record) => format!("move {} to {}", record.name, record.addr),
        MembershipChange::RemoveLearner(id) => format!("remove {}", name(id)),
    }
}

fn to_openraft(change: &MembershipChange) -> ChangeMembers<u64, RaftMember> {
    let one = |id: &NodeId| BTreeSet::from([id.0]);
    let with = |record: &NodeRecord| {
        BTreeMap::from([(record.id.0, RaftMember { name: record.name.clone(), addr: record.addr })])
    };
    match change {
        // An empty addition makes openraft move from the joint configuration to the new set.
        MembershipChange::Complete => ChangeMembers::AddVoterIds(BTreeSet::new()),
        MembershipChange::RemoveVoter(id) | MembershipChange::Demote(id) => {
            ChangeMembers::RemoveVoters(one(id))
        }
        MembershipChange::Promote(id) => ChangeMembers::AddVoterIds(one(id)),
        MembershipChange::AddLearner(record) => ChangeMembers::AddNodes(with(record)),
        MembershipChange::SetAddress(record) => ChangeMembers::SetNodes(with(record)),
        MembershipChange::RemoveLearner(id) => ChangeMembers::RemoveNodes(one(id)),
    }
}
