//! The worker's end of the socket pair to the guard.

use crate::guard::{
    problem::GuardProblem,
    protocol::{
        AddressDrift, ArpGrant, GroupSpec, HEARTBEAT_INTERVAL, MAX_FRAME_BYTES, Pkcs8, ToGuard,
        ToWorker,
    },
};
use lvs_base::{io::inherit, tasks::Tasks};
use lvs_config::AgentConfig;
use lvs_model::{
    Fitness, HoldBlockers, LeaseMembership, Mac, MembershipId, NodeId, Ownership, PublicKey,
    TimingProfile, VipName, state::security::KeyRing,
};
use lvs_transport::frame;
use rustix::net::{AddressFamily, sockopt::socket_domain};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    net::{IpAddr, SocketAddr},
    os::unix::net::UnixStream as StdUnixStream,
    sync::{Arc, Mutex, OnceLock},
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
const REQUESTS_QUEUED: usize = 256;
/// Queue depth for drift reports. Overflow is missing from events but is still logged.
const DRIFTS_QUEUED: usize = 64;
/// The guard normally responds within one loop turn. The timeout is long so that a slow machine
/// does not fail Raft storage.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Leaving and withdrawing wait for the handover of all VIPs.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The guard that started this process.
pub(super) static OWN_GUARD: OnceLock<GuardHandle> = OnceLock::new();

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
    /// The same for units, hooks and move scripts, which ignore a short release.
    pub tenures: watch::Receiver<Ownership>,
    /// Reasons why it cannot hold others.
    pub blockers: watch::Receiver<HoldBlockers>,
    /// Problems with interfaces, clocks, the fence and VRRP.
    pub problems: watch::Receiver<Vec<GuardProblem>>,
    /// Address changes by other programs that the guard has reverted.
    pub drifts: broadcast::Receiver<AddressDrift>,
    /// The reason why the kernel fence is unavailable, if it is.
    pub no_fence: watch::Receiver<Option<String>>,
    /// The interfaces on which other hosts have stopped responding.
    pub silent: watch::Receiver<BTreeSet<String>>,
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
    requests: mpsc::Sender<ToGuard>,
    waiters: Waiters,
}

/// Callers waiting for a response, in request order.
type Waiters = Arc<Mutex<VecDeque<(ExpectedReply, oneshot::Sender<ToWorker>)>>>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ExpectedReply {
    Membership(MembershipId),
    Release,
    ArpGrant,
}

impl GuardChannel {
    /// Takes the inherited socket and spawns its I/O and heartbeat on `tasks`. Call once, before
    /// anything else opens files.
    pub fn from_inherited(tasks: &Tasks) -> Result<Self, ChannelError> {
        let inherited = inherit::take(GUARD_FD)
            .ok()
            .filter(|fd| socket_domain(fd).ok() == Some(AddressFamily::UNIX));
        let stream = StdUnixStream::from(inherited.ok_or(ChannelError::NoGuard)?);
        let channel = Self::serve(stream, tasks).map_err(ChannelError::Socket)?;
        OWN_GUARD.get_or_init(|| channel.handle.clone());
        Ok(channel)
    }

    /// Serves the channel over any connected stream.
    pub fn serve(stream: StdUnixStream, tasks: &Tasks) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        let (reader, writer) = UnixStream::from_std(stream)?.into_split();
        let (requests, requests_out) = mpsc::channel(REQUESTS_QUEUED);
        let (ownership_in, ownership) = watch::channel(Ownership::new());
        let (tenures_in, tenures) = watch::channel(Ownership::new());
        let (blockers_in, blockers) = watch::channel(HoldBlockers::new());
        let (problems_in, problems) = watch::channel(Vec::new());
        let (drifts_in, drifts) = broadcast::channel(DRIFTS_QUEUED);
        let (no_fence_in, no_fence) = watch::channel(None);
        let (silent_in, silent) = watch::channel(BTreeSet::new());
        let (switched_over_in, switched_over) = watch::channel(None);
        let stop = CancellationToken::new();
        let waiters = Waiters::default();
        let reload = Arc::new(Notify::new());
        let ending = CancellationToken::new();
        let about_to_stop = CancellationToken::new();
        // Both tasks end when the guard closes its end, or with this process.
        tasks.spawn(
            "guard channel writer",
            &stop,
            write_requests(writer, requests_out, stop.clone()),
        );
        let outputs = Outputs {
            ownership: ownership_in,
            tenures: tenures_in,
            blockers: blockers_in,
            problems: problems_in,
            drifts: drifts_in,
            no_fence: no_fence_in,
            silent: silent_in,
            switched_over: switched_over_in,
            ending: ending.clone(),
            about_to_stop: about_to_stop.clone(),
        };
        let reading =
            read_responses(reader, outputs, Arc::clone(&waiters), stop.clone(), reload.clone());
        tasks.spawn("guard channel reader", &stop, reading);
        let handle = GuardHandle { requests, waiters };
        Ok(Self {
            handle,
            ownership,
            tenures,
            blockers,
            problems,
            drifts,
            no_fence,
            silent,
            switched_over,
            stop,
            ending,
            about_to_stop,
            reload,
        })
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
        self.send(ToGuard::Hello { id, cluster_id, timing, node_key: Pkcs8(node_key) })
    }

    /// Sends the gossip keys and the members' addresses and public keys.
    pub fn peer_keys(
        &self,
        keyring: KeyRing,
        members: BTreeMap<NodeId, (SocketAddr, PublicKey)>,
    ) -> Result<(), GuardGone> {
        self.send(ToGuard::PeerKeys { keyring, members })
    }

    /// Sends the effective membership and waits until the voter has it. Raft storage calls this
    /// *before* it reports an entry, truncation or snapshot as stored, and reports nothing on
    /// failure (docs/internals/lease.md, "Known before stored").
    pub async fn membership_known(&self, membership: LeaseMembership) -> Result<(), GuardGone> {
        let expected = ExpectedReply::Membership(membership.id);
        self.call(expected, ToGuard::Membership(membership), RESPONSE_TIMEOUT).await.map(drop)
    }

    /// Sends the other directors that are known to run.
    pub fn living_directors(&self, living: BTreeSet<NodeId>) -> Result<(), GuardGone> {
        self.send(ToGuard::LivingDirectors(living))
    }

    /// Makes the guard start these groups as VRRP MASTER. Call before [`Self::groups`].
    pub fn adopt(&self, groups: BTreeSet<VipName>) -> Result<(), GuardGone> {
        self.send(ToGuard::Adopt(groups))
    }

    /// Sends all VIP groups with their candidates.
    pub fn groups(&self, groups: Vec<GroupSpec>) -> Result<(), GuardGone> {
        self.send(ToGuard::Groups(groups))
    }

    /// Reports whether this director's kernel has the configuration. A new worker must send nothing
    /// until it knows: the guard keeps the previous value, and false releases the VIPs.
    pub fn ready(&self, ready: bool) -> Result<(), GuardGone> {
        self.send(ToGuard::Ready(ready))
    }

    /// Reports this director's fitness per group. Groups that are not listed are fully fit.
    pub fn fitness(&self, fitness: BTreeMap<VipName, Fitness>) -> Result<(), GuardGone> {
        self.send(ToGuard::Fitness(fitness))
    }

    /// Re-announces those of the groups that are held.
    pub fn announce(&self, groups: BTreeSet<VipName>) -> Result<(), GuardGone> {
        self.send(ToGuard::Announce(groups))
    }

    /// See [`ToGuard::DuplicateHosts`].
    pub fn duplicate_hosts(
        &self,
        duplicate_hosts: BTreeSet<(IpAddr, Mac)>,
    ) -> Result<(), GuardGone> {
        self.send(ToGuard::DuplicateHosts(duplicate_hosts))
    }

    /// Hands a held group to another director, if that one can take it.
    pub fn switch_over(&self, group: VipName, to: NodeId) -> Result<(), GuardGone> {
        self.send(ToGuard::SwitchOver { group, to })
    }

    /// Reports why this node cannot start as a member, or `None` once it has started.
    pub fn not_started(&self, why: Option<String>) -> Result<(), GuardGone> {
        self.send(ToGuard::NotStarted(why))
    }

    /// Starts the change to another timing profile.
    pub fn timing(&self, timing: TimingProfile) -> Result<(), GuardGone> {
        self.send(ToGuard::Timing(timing))
    }

    /// Sends the guard's part of agent.toml.
    pub fn settings(&self, config: &AgentConfig) -> Result<(), GuardGone> {
        let log = config.log.clone();
        self.send(ToGuard::Settings {
            log,
            unit_stop_time: config.unit_stop_time(),
            arp_limit: config.arp_limit,
        })
    }

    /// Lets a stopping guard give its VIPs up.
    pub fn may_stop(&self) -> Result<(), GuardGone> {
        self.send(ToGuard::MayStop)
    }

    /// Leaves the cluster. Returns once the guard holds nothing.
    pub async fn leave(&self) -> Result<(), GuardGone> {
        self.call(ExpectedReply::Release, ToGuard::Leave, RELEASE_TIMEOUT).await.map(drop)
    }

    /// Withdraws the node from service. Returns once the guard holds nothing.
    pub async fn withdraw(&self) -> Result<(), GuardGone> {
        self.call(ExpectedReply::Release, ToGuard::Withdraw, RELEASE_TIMEOUT).await.map(drop)
    }

    /// Takes up to `wanted` frames from the ARP budget of the interface with this index.
    pub(super) async fn arp_frames(
        &self,
        interface: u32,
        wanted: usize,
        new_vips: usize,
    ) -> Result<ArpGrant, GuardGone> {
        let request = ToGuard::ArpFrames {
            interface,
            wanted: wanted.try_into().unwrap_or(u16::MAX),
            new_vips,
        };
        let response = self.call(ExpectedReply::ArpGrant, request, RESPONSE_TIMEOUT).await?;
        let ToWorker::ArpGranted(grant) = response else { return Err(GuardGone) };
        Ok(grant)
    }

    fn send(&self, request: ToGuard) -> Result<(), GuardGone> {
        self.requests.try_send(request).map_err(|_| GuardGone)
    }

    async fn call(
        &self,
        expected: ExpectedReply,
        request: ToGuard,
        limit: Duration,
    ) -> Result<ToWorker, GuardGone> {
        let (answer, wake_waiter) = oneshot::channel();
        {
            // Send under the lock, so that the queue order matches the wire order.
            let mut waiters = self.waiters.lock().expect("lock is never poisoned");
            self.send(request)?;
            waiters.push_back((expected, answer));
        }
        tokio::time::timeout(limit, wake_waiter)
            .await
            .map_err(|_| GuardGone)?
            .map_err(|_| GuardGone)
    }
}

async fn write_requests(
    mut writer: OwnedWriteHalf,
    mut requests: mpsc::Receiver<ToGuard>,
    stop: CancellationToken,
) {
    let mut beat = tokio::time::interval(HEARTBEAT_INTERVAL);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // Both arms are cancel-safe.
        let frame = tokio::select! {
            request = requests.recv() => match request {
                Some(request) => request,
                None => return,
            },
            _ = beat.tick() => ToGuard::Beat,
        };
        if let Err(error) = frame::write_frame(&mut writer, &frame, MAX_FRAME_BYTES).await {
            tracing::warn!(%error, "cannot write to the guard");
            return stop.cancel();
        }
    }
}

/// Destinations for the guard's reports.
struct Outputs {
    ownership: watch::Sender<Ownership>,
    tenures: watch::Sender<Ownership>,
    blockers: watch::Sender<HoldBlockers>,
    problems: watch::Sender<Vec<GuardProblem>>,
    drifts: broadcast::Sender<AddressDrift>,
    no_fence: watch::Sender<Option<String>>,
    silent: watch::Sender<BTreeSet<String>>,
    switched_over: watch::Sender<Option<(VipName, Duration)>>,
    ending: CancellationToken,
    about_to_stop: CancellationToken,
}

async fn read_responses(
    mut reader: OwnedReadHalf,
    outputs: Outputs,
    waiters: Waiters,
    stop: CancellationToken,
    reload: Arc<Notify>,
) {
    loop {
        match frame::read_frame(&mut reader, MAX_FRAME_BYTES).await {
            Ok(Some(response @ ToWorker::MembershipKnown(id))) => {
                wake_waiter(&waiters, ExpectedReply::Membership(id), response)
            }
            Ok(Some(response @ ToWorker::Released)) => {
                wake_waiter(&waiters, ExpectedReply::Release, response)
            }
            Ok(Some(response @ ToWorker::ArpGranted(_))) => {
                wake_waiter(&waiters, ExpectedReply::ArpGrant, response)
            }
            Ok(Some(ToWorker::Ownership(report))) => {
                outputs.no_fence.send_replace(report.fence_error);
                outputs.silent.send_replace(report.silent);
                outputs.blockers.send_replace(report.blockers);
                // Last, so that a task woken by them sees the matching blockers.
                outputs.ownership.send_replace(report.ownership);
                outputs.tenures.send_replace(report.tenures);
            }
            Ok(Some(ToWorker::Problems(problems))) => {
                outputs.problems.send_replace(problems);
            }
            // There is no receiver outside a cluster.
            Ok(Some(ToWorker::Drift(drift))) => drop(outputs.drifts.send(drift)),
            Ok(Some(ToWorker::SwitchedOver { group, gap })) => {
                outputs.switched_over.send_replace(Some((group, gap)));
            }
            Ok(Some(ToWorker::Stop)) => {
                // First, so that stopped tasks can see the reason.
                outputs.ending.cancel();
                stop.cancel();
            }
            Ok(Some(ToWorker::AboutToStop)) => outputs.about_to_stop.cancel(),
            Ok(Some(ToWorker::Reload)) => reload.notify_one(),
            Ok(None) => break tracing::warn!("the guard has exited"),
            Err(error) => break tracing::warn!(%error, "cannot read from the guard"),
        }
    }
    // Fail all waiting callers now.
    waiters.lock().expect("lock is never poisoned").clear();
    stop.cancel();
}

/// Wakes the first caller waiting for this response. Earlier entries were abandoned by their
/// callers.
fn wake_waiter(waiters: &Waiters, expected: ExpectedReply, response: ToWorker) {
    let mut waiters = waiters.lock().expect("lock is never poisoned");
    if let Some(at) = waiters.iter().position(|(waiting_for, _)| *waiting_for == expected)
        && let Some((_, answer)) = waiters.remove(at)
    {
        // The caller may have timed out.
        let _ = answer.send(response);
    }
}

#[cfg(test)]
mod tests;
