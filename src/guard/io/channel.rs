//! The guard as the worker sees it: the other end of the socketpair.

use crate::{
    base::io::inherit,
    guard::{
        problem::GuardProblem,
        protocol::{AddressDrift, BEAT, GroupOrder, MAX_FRAME_BYTES, Pkcs8, ToGuard, ToWorker},
    },
    link::frame,
    model::{Fitness, NodeId, Obstacles, Ownership, PublicKey, TimingProfile, VipName},
    rules::security::KeyRing,
    tasks::Tasks,
    vip::{LeaseMembership, MembershipId},
};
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

/// The environment variable that tells the worker the number of its end of the socketpair.
pub const GUARD_FD: &str = "LVS_AGENT_GUARD_FD";

/// Orders not yet written. The guard reads at once; one that lets so many pile up is stuck.
const ORDERS_QUEUED: usize = 256;
/// Changes by other programs that nobody has written down yet. Of more than these some are missing in the events, and the log has all.
const DRIFTS_QUEUED: usize = 64;
/// The guard answers within a turn of its loop. Long, because a slow machine is no reason to give up Raft's storage.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Leaving and withdrawing wait for handing VIPs over.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);

/// Why there is no channel to a guard.
#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    /// Not started by a guard.
    #[error("{GUARD_FD} names no socket: the worker is started by `lvs-agent run`, not by hand")]
    NoGuard,
    /// The socket could not be used.
    #[error("cannot use the socket to the guard")]
    Socket(#[source] io::Error),
}

/// The guard is gone, or stuck. The worker must stop; the kernel kills it anyway when the guard's process ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the guard is gone or does not answer")]
pub struct GuardGone;

/// The worker's end.
#[derive(Debug)]
pub struct GuardChannel {
    /// For telling the guard.
    pub handle: GuardHandle,
    /// What this node holds, as the guard last said.
    pub ownership: watch::Receiver<Ownership>,
    /// What the kernel would not let it take, as the guard last said.
    pub obstacles: watch::Receiver<Obstacles>,
    /// What it sees on this node's interfaces, as it last said.
    pub remarks: watch::Receiver<Vec<GuardProblem>>,
    /// Changes of its addresses by other programs, as it puts them back.
    pub drifts: broadcast::Receiver<AddressDrift>,
    /// Why the kernel does not stop VIPs at the end of their leases, if it does not, as the guard last said.
    pub no_fence: watch::Receiver<Option<String>>,
    /// The last group that was switched over, and for how long nobody had it, as the guard saw it.
    pub switched_over: watch::Receiver<Option<(VipName, Duration)>>,
    /// Fires when the guard says stop, or is gone.
    pub stop: CancellationToken,
    /// Fires just before `stop` where the whole agent ends: the guard holds nothing any more. Not where the worker alone ends.
    pub ending: CancellationToken,
    /// Fires when the guard is to stop and still holds VIPs; see [`GuardHandle::may_stop`].
    pub about_to_stop: CancellationToken,
    /// Wakes when files that somebody else looks after are to be read now.
    pub reload: Arc<Notify>,
}

/// Tells the guard. Clones share one stream; orders arrive in the order in which they were given.
#[derive(Clone, Debug)]
pub struct GuardHandle {
    orders: mpsc::Sender<ToGuard>,
    awaited: Awaited,
}

/// Who waits for which answer, in the order of asking.
type Awaited = Arc<Mutex<VecDeque<(Question, oneshot::Sender<()>)>>>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Question {
    Membership(MembershipId),
    Release,
}

impl GuardChannel {
    /// Takes the end of the socketpair that this process inherited, and serves it by `tasks`, beats included. Call it once, before anything else opens files.
    pub fn from_inherited(tasks: &Tasks) -> Result<Self, ChannelError> {
        let inherited = inherit::take(GUARD_FD).ok().filter(|fd| socket_domain(fd).ok() == Some(AddressFamily::UNIX));
        let stream = StdUnixStream::from(inherited.ok_or(ChannelError::NoGuard)?);
        Self::serve(stream, tasks).map_err(ChannelError::Socket)
    }

    /// The same over any connected stream, for tests.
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
        // Both end when the guard closes its end, with this process at the latest.
        tasks.spawn("orders to the guard", &stop, write_orders(writer, orders_out, stop.clone()));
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
        tasks.spawn("answers of the guard", &stop, reading);
        let handle = GuardHandle { orders, awaited };
        Ok(Self { handle, ownership, obstacles, remarks, drifts, no_fence, switched_over, stop, ending, about_to_stop, reload })
    }
}

impl GuardHandle {
    /// Says who this node is: first of all, once it is in a cluster, at each start of the worker.
    pub fn hello(
        &self,
        id: NodeId,
        cluster_id: String,
        timing: TimingProfile,
        node_key: Zeroizing<Vec<u8>>,
    ) -> Result<(), GuardGone> {
        self.tell(ToGuard::Hello { id, cluster_id, timing, node_key: Pkcs8(node_key) })
    }

    /// Tells who may speak, and what datagrams are sealed with.
    pub fn speakers(&self, keyring: KeyRing, members: BTreeMap<NodeId, (SocketAddr, PublicKey)>) -> Result<(), GuardGone> {
        self.tell(ToGuard::PeerKeys { keyring, members })
    }

    /// Tells the effective membership and waits until the voter side knows it. Raft's storage calls this *before* it reports the entry,
    /// truncation or snapshot as stored, and reports nothing if it fails (docs/lease.md, "Known before stored").
    pub async fn membership_known(&self, membership: LeaseMembership) -> Result<(), GuardGone> {
        let question = Question::Membership(membership.id);
        self.ask(question, ToGuard::Membership(membership), ANSWER_LIMIT).await
    }

    /// Tells all VIP groups with their candidates.
    pub fn groups(&self, groups: Vec<GroupOrder>) -> Result<(), GuardGone> {
        self.tell(ToGuard::Groups(groups))
    }

    /// Tells whether the rules are in this director's kernel. A worker that has just started says nothing until it knows: the guard goes on
    /// with its predecessor's word, and "no" gives the VIPs away.
    pub fn ready(&self, ready: bool) -> Result<(), GuardGone> {
        self.tell(ToGuard::Ready(ready))
    }

    /// Tells how fit this director is for each group; one that is not named is [`Fitness::WELL`].
    pub fn fitness(&self, fitness: BTreeMap<VipName, Fitness>) -> Result<(), GuardGone> {
        self.tell(ToGuard::Fitness(fitness))
    }

    /// Has those of the groups that are held announced once more.
    pub fn announce(&self, groups: BTreeSet<VipName>) -> Result<(), GuardGone> {
        self.tell(ToGuard::Announce(groups))
    }

    /// Has a group that is held here go to another director, if that one can take it.
    pub fn switch_over(&self, group: VipName, to: NodeId) -> Result<(), GuardGone> {
        self.tell(ToGuard::SwitchOver { group, to })
    }

    /// Tells why this node's member cannot start, or that it has.
    pub fn not_started(&self, why: Option<String>) -> Result<(), GuardGone> {
        self.tell(ToGuard::NotStarted(why))
    }

    /// Lets a stopping guard give its VIPs up.
    pub fn may_stop(&self) -> Result<(), GuardGone> {
        self.tell(ToGuard::MayStop)
    }

    /// The node leaves the cluster. Returns once the guard holds nothing any more.
    pub async fn leave(&self) -> Result<(), GuardGone> {
        self.ask(Question::Release, ToGuard::Leave, RELEASE_LIMIT).await
    }

    /// An administrator takes the node out of service. Returns once the guard holds nothing any more.
    pub async fn withdraw(&self) -> Result<(), GuardGone> {
        self.ask(Question::Release, ToGuard::Withdraw, RELEASE_LIMIT).await
    }

    fn tell(&self, order: ToGuard) -> Result<(), GuardGone> {
        self.orders.try_send(order).map_err(|_| GuardGone)
    }

    async fn ask(&self, question: Question, order: ToGuard, limit: Duration) -> Result<(), GuardGone> {
        let (answer, answered) = oneshot::channel();
        {
            // Both under the lock, so that answers come in the order of the queue.
            let mut awaited = self.awaited.lock().expect("no holder of this lock panics");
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
        // Both are cancel-safe: an order or a tick that is not taken now is taken next time.
        let frame = tokio::select! {
            order = orders.recv() => match order {
                Some(order) => order,
                None => return,
            },
            _ = beat.tick() => ToGuard::Beat,
        };
        if let Err(error) = frame::write_frame(&mut writer, &frame, MAX_FRAME_BYTES).await {
            tracing::error!(%error, "cannot speak to the guard");
            return stop.cancel();
        }
    }
}

/// Where what the guard says goes.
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
                // Last, so that whoever waits for it finds the obstacles that go with it.
                told.ownership.send_replace(held);
            }
            Ok(Some(ToWorker::Remarks(remarks))) => {
                told.remarks.send_replace(remarks);
            }
            // Outside of a cluster nobody writes them down.
            Ok(Some(ToWorker::PutBack(drift))) => drop(told.drifts.send(drift)),
            Ok(Some(ToWorker::SwitchedOver { group, nobody_had_it })) => {
                told.switched_over.send_replace(Some((group, nobody_had_it)));
            }
            Ok(Some(ToWorker::Stop)) => {
                // First, so that whoever is stopped finds out why.
                told.ending.cancel();
                stop.cancel();
            }
            Ok(Some(ToWorker::AboutToStop)) => told.about_to_stop.cancel(),
            Ok(Some(ToWorker::Reload)) => reload.notify_one(),
            Ok(None) => break tracing::error!("the guard is gone"),
            Err(error) => break tracing::error!(%error, "cannot hear the guard"),
        }
    }
    // Whoever waits gets an error at once.
    awaited.lock().expect("no holder of this lock panics").clear();
    stop.cancel();
}

/// Wakes who asked first. Questions before it were given up by their askers.
fn answered(awaited: &Awaited, question: Question) {
    let mut awaited = awaited.lock().expect("no holder of this lock panics");
    if let Some(at) = awaited.iter().position(|(asked, _)| *asked == question)
        && let Some((_, answer)) = awaited.remove(at)
    {
        // The asker may have given up.
        let _ = answer.send(());
    }
}

#[cfg(test)]
mod tests;
