//! The worker's end of the socket pair to the guard.

use lvs_base::{io::inherit, tasks::Tasks};
use crate::guard::{problem::GuardProblem, protocol::{AddressDrift, BEAT, GroupOrder, MAX_FRAME_BYTES, Pkcs8, ToGuard, ToWorker}};
use lvs_transport::frame;
use lvs_model::{Fitness, NodeId, Obstacles, Ownership, PublicKey, TimingProfile, VipName, state::security::KeyRing, LeaseMembership, MembershipId};
use rustix::net::{AddressFamily, sockopt::socket_domain};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    net::SocketAddr,
    os::unix::net::UnixStream as StdUnixStream,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{Notify, broadcast, mpsc, oneshot, watch},
    time::MissedTickBehavior,
};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// Environment variable with the worker's file descriptor of the socket pair.
pub const GUARD_FD: &str = "LVS_AGENT_GUARD_FD";

/// Queue depth towards the guard. The guard reads promptly, so a full queue means that it is stuck.
const ORDERS_QUEUED: usize = 256;
/// Queue depth for drift reports. Overflow is missing from events but is still logged.
const DRIFTS_QUEUED: usize = 64;
/// The guard normally responds within one loop turn. The timeout is long so that a slow machine
/// does not fail Raft storage.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Leaving and withdrawing wait for the handover of all VIPs.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);

/// An error opening the channel to the guard.
#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    #[error("{GUARD_FD} is not a socket: the worker must be started by `lvs-agent run`")]
    NoGuard,
    #[error("cannot use the socket to the guard")]
    Socket(#[source] io::Error),
}

/// The guard has exited or is stuck. The worker must stop; the kernel kills it anyway when the
/// guard exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the guard has exited or is not responding")]
pub struct GuardGone;

/// The worker's end of the channel, with the guard's latest reported state.
#[derive(Debug)]
pub struct GuardChannel {
    pub handle: GuardHandle,
    /// The groups that this node holds.
    pub ownership: watch::Receiver<Ownership>,
    /// Reasons why it cannot hold others.
    pub obstacles: watch::Receiver<Obstacles>,
    /// Problems with interfaces, clocks, the fence and VRRP.
    pub remarks: watch::Receiver<Vec<GuardProblem>>,
    /// Address changes by other programs that the guard has reverted.
    pub drifts: broadcast::Receiver<AddressDrift>,
    /// The reason why the kernel fence is unavailable, if it is.
    pub no_fence: watch::Receiver<Option<String>>,
    /// The last switched-over group and its ARP gap.
    pub switched_over: watch::Receiver<Option<(VipName, Duration)>>,
    /// Fires when the guard requests a stop or exits.
    pub stop: CancellationToken,
    /// Fires just before `stop` if the whole agent is shutting down and the guard holds nothing.
    /// Does not fire if only the worker exits.
    pub ending: CancellationToken,
    /// Fires when the guard is shutting down and still holds VIPs; see [`GuardHandle::may_stop`].
    pub about_to_stop: CancellationToken,
    /// Notified when externally managed files should be reloaded.
    pub reload: Arc<Notify>,
}

/// Sends requests to the guard, in order. Clones share one stream.
#[derive(Clone, Debug)]
pub struct GuardHandle {
    orders: mpsc::Sender<ToGuard>,
    awaited: Awaited,
}

/// Callers waiting for a response, in request order.
type Awaited = Arc<Mutex<VecDeque<(Question, oneshot::Sender<()>)>>>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Question {
    Membership(MembershipId),
    Release,
}

impl GuardChannel {
    /// Takes the inherited socket and spawns its I/O and heartbeat on `tasks`. Call once, before
    /// anything else opens files.
    pub fn from_inherited(tasks: &Tasks) -> Result<Self, ChannelError> {
        let inherited = inherit::take(GUARD_FD).ok().filter(|fd| socket_domain(fd).ok() == Some(AddressFamily::UNIX));
        let stream = StdUnixStream::from(inherited.ok_or(ChannelError::NoGuard)?);
        Self::serve(stream, tasks).map_err(ChannelError::Socket)
    }

    /// Serves the channel over any connected stream.
    pub fn serve(stream: StdUnixStream, tasks: &Tasks) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        let (reader, writer) = UnixStream::from_std(stream)?.into_split();
        let (orders, orders_out) = mpsc::channel(ORDERS_QUEUED);
        let (ownership_in, ownership) = watch::channel(Ownership::new());
        let (obstacles_in, obstacles) = watch::channel(Obstacles::new());
        let (remarks_in, remarks) = watch::channel(Vec::new());
        let (drifts_in, drifts) = broadcast::channel(DRIFTS_QUEUED);
        let (no_fence_in, no_fence) = watch::channel(None);
        let (switched_over_in, switched_over) = watch::channel(None);
        let (stop, awaited, reload) = (CancellationToken::new(), Awaited::default(), Arc::new(Notify::new()));
        let (ending, about_to_stop) = (CancellationToken::new(), CancellationToken::new());
        // Both tasks end when the guard closes its end, or with this process.
        tasks.spawn("guard channel writer", &stop, write_orders(writer, orders_out, stop.clone()));
        let told = Told {
            ownership: ownership_in,
            obstacles: obstacles_in,
            remarks: remarks_in,
            drifts: drifts_in,
            no_fence: no_fence_in,
            switched_over: switched_over_in,
            ending: ending.clone(),
            about_to_stop: about_to_stop.clone(),
        };
        let reading = read_answers(reader, told, Arc::clone(&awaited), stop.clone(), reload.clone());
        tasks.spawn("guard channel reader", &stop, reading);
        let handle = GuardHandle { orders, awaited };
        Ok(Self { handle, ownership, obstacles, remarks, drifts, no_fence, switched_over, stop, ending, about_to_stop, reload })
    }
}

impl GuardHandle {
    /// Sends this node's identity. Every worker in a cluster sends this first.
    pub fn hello(
        &self,
        id: NodeId,
        cluster_id: String,
        timing: TimingProfile,
        node_key: Zeroizing<Vec<u8>>,
    ) -> Result<(), GuardGone> {
        self.tell(ToGuard::Hello { id, cluster_id, timing, node_key: Pkcs8(node_key) })
    }

    /// Sends the gossip keys and the members' addresses and public keys.
    pub fn speakers(&self, keyring: KeyRing, members: BTreeMap<NodeId, (SocketAddr, PublicKey)>) -> Result<(), GuardGone> {
        self.tell(ToGuard::PeerKeys { keyring, members })
    }

    /// Sends the effective membership and waits until the voter has it. Raft storage calls this
    /// *before* it reports an entry, truncation or snapshot as stored, and reports nothing on
    /// failure (docs/internals/lease.md, "Known before stored").
    pub async fn membership_known(&self, membership: LeaseMembership) -> Result<(), GuardGone> {
        let question = Question::Membership(membership.id);
        self.ask(question, ToGuard::Membership(membership), ANSWER_LIMIT).await
    }

    /// Sends all VIP groups with their candidates.
    pub fn groups(&self, groups: Vec<GroupOrder>) -> Result<(), GuardGone> {
        self.tell(ToGuard::Groups(groups))
    }

    /// Reports whether this director's kernel has the configuration. A new worker must send nothing
    /// until it knows: the guard keeps the previous value, and false releases the VIPs.
    pub fn ready(&self, ready: bool) -> Result<(), GuardGone> {
        self.tell(ToGuard::Ready(ready))
    }

    /// Reports this director's fitness per group. Groups that are not listed are fully fit.
    pub fn fitness(&self, fitness: BTreeMap<VipName, Fitness>) -> Result<(), GuardGone> {
        self.tell(ToGuard::Fitness(fitness))
    }

    /// Re-announces those of the groups that are held.
    pub fn announce(&self, groups: BTreeSet<VipName>) -> Result<(), GuardGone> {
        self.tell(ToGuard::Announce(groups))
    }

    /// Hands a held group to another director, if that one can take it.
    pub fn switch_over(&self, group: VipName, to: NodeId) -> Result<(), GuardGone> {
        self.tell(ToGuard::SwitchOver { group, to })
    }

    /// Reports why this node cannot start as a member, or `None` once it has started.
    pub fn not_started(&self, why: Option<String>) -> Result<(), GuardGone> {
        self.tell(ToGuard::NotStarted(why))
    }

    /// Lets a stopping guard give its VIPs up.
    pub fn may_stop(&self) -> Result<(), GuardGone> {
        self.tell(ToGuard::MayStop)
    }

    /// Leaves the cluster. Returns once the guard holds nothing.
    pub async fn leave(&self) -> Result<(), GuardGone> {
        self.ask(Question::Release, ToGuard::Leave, RELEASE_LIMIT).await
    }

    /// Withdraws the node from service. Returns once the guard holds nothing.
    pub async fn withdraw(&self) -> Result<(), GuardGone> {
        self.ask(Question::Release, ToGuard::Withdraw, RELEASE_LIMIT).await
    }

    fn tell(&self, order: ToGuard) -> Result<(), GuardGone> {
        self.orders.try_send(order).map_err(|_| GuardGone)
    }

    async fn ask(&self, question: Question, order: ToGuard, limit: Duration) -> Result<(), GuardGone> {
        let (answer, answered) = oneshot::channel();
        {
            // Send under the lock, so that the queue order matches the wire order.
            let mut awaited = self.awaited.lock().expect("lock is never poisoned");
            self.tell(order)?;
            awaited.push_back((question, answer));
        }
        tokio::time::timeout(limit, answered).await.map_err(|_| GuardGone)?.map_err(|_| GuardGone)
    }
}

async fn write_orders(mut writer: OwnedWriteHalf, mut orders: mpsc::Receiver<ToGuard>, stop: CancellationToken) {
    let mut beat = tokio::time::interval(BEAT);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // Both arms are cancel-safe.
        let frame = tokio::select! {
            order = orders.recv() => match order {
                Some(order) => order,
                None => return,
            },
            _ = beat.tick() => ToGuard::Beat,
        };
        if let Err(error) = frame::write_frame(&mut writer, &frame, MAX_FRAME_BYTES).await {
            tracing::error!(%error, "cannot write to the guard");
            return stop.cancel();
        }
    }
}

/// Destinations for the guard's reports.
struct Told {
    ownership: watch::Sender<Ownership>,
    obstacles: watch::Sender<Obstacles>,
    remarks: watch::Sender<Vec<GuardProblem>>,
    drifts: broadcast::Sender<AddressDrift>,
    no_fence: watch::Sender<Option<String>>,
    switched_over: watch::Sender<Option<(VipName, Duration)>>,
    ending: CancellationToken,
    about_to_stop: CancellationToken,
}

async fn read_answers(mut reader: OwnedReadHalf, told: Told, awaited: Awaited, stop: CancellationToken, reload: Arc<Notify>) {
    loop {
        match frame::read_frame(&mut reader, MAX_FRAME_BYTES).await {
            Ok(Some(ToWorker::MembershipKnown(id))) => answered(&awaited, Question::Membership(id)),
            Ok(Some(ToWorker::Released)) => answered(&awaited, Question::Release),
            Ok(Some(ToWorker::Ownership(held, in_the_way, why))) => {
                told.no_fence.send_replace(why);
                told.obstacles.send_replace(in_the_way);
                // Last, so that a task woken by it sees the matching blockers.
                told.ownership.send_replace(held);
            }
            Ok(Some(ToWorker::Remarks(remarks))) => {
                told.remarks.send_replace(remarks);
            }
            // There is no receiver outside a cluster.
            Ok(Some(ToWorker::PutBack(drift))) => drop(told.drifts.send(drift)),
            Ok(Some(ToWorker::SwitchedOver { group, nobody_had_it })) => {
                told.switched_over.send_replace(Some((group, nobody_had_it)));
            }
            Ok(Some(ToWorker::Stop)) => {
                // First, so that stopped tasks can see the reason.
                told.ending.cancel();
                stop.cancel();
            }
            Ok(Some(ToWorker::AboutToStop)) => told.about_to_stop.cancel(),
            Ok(Some(ToWorker::Reload)) => reload.notify_one(),
            Ok(None) => break tracing::error!("the guard has exited"),
            Err(error) => break tracing::error!(%error, "cannot read from the guard"),
        }
    }
    // Fail all waiting callers now.
    awaited.lock().expect("lock is never poisoned").clear();
    stop.cancel();
}

/// Wakes the first caller waiting for this response. Earlier entries were abandoned by their
/// callers.
fn answered(awaited: &Awaited, question: Question) {
    let mut awaited = awaited.lock().expect("lock is never poisoned");
    if let Some(at) = awaited.iter().position(|(asked, _)| *asked == question)
        && let Some((_, answer)) = awaited.remove(at)
    {
        // The caller may have timed out.
        let _ = answer.send(());
    }
}

#[cfg(test)]
mod tests;
