//! Applies the leases' effects to interfaces and the network. Work that can block in the kernel
//! runs on helper threads. At startup it waits for the node's address and removes leftovers of a
//! previous run.

use super::{
    arp_budget::ArpBudget,
    effect::GuardEffect,
    error::GuardError,
    groups::GroupEvent,
    interface_filter::Interest,
    io::{
        address_thread::{AddressRequest, start_addresses},
        announce::AddressAnnouncer,
        arp_watch::{ArpWatch, Sending},
        fence_thread::FenceThread,
        interface_listing::InterfaceListing,
        kernel_thread::{Completion, Completions, spawn},
        mailbox::Mailbox,
        outbox::Outbox,
        socket::LeaseSocket,
        vip_file::Placed,
        vrrp_sockets::VrrpSockets,
    },
    kernel_queue::KernelQueue,
    placement::Placement,
    problem::GuardProblem,
    unexpected_addresses::UnexpectedAddress,
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    errors::with_sources,
};
use lvs_kernel::{
    fence::Packets,
    io::{
        address::{AddressError, Addresses},
        fence,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
    net::IpAddr,
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

/// Poll interval while this node's address is missing.
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The kernel rounds an address lifetime up to a second and removes the address up to 250 ms later.
/// The fence must cover that time.
const REMOVAL_DELAY: Duration = Duration::from_secs(2);
/// Extra address lifetime beyond the lease when the fence is available. The guard cannot refresh an
/// address while another program holds `rtnl_lock`, and this lets it survive such a stall (see
/// `STALL_MARGIN`).
const EXTRA_LIFETIME: Duration = Duration::from_millis(2500);
/// Timeout for the few kernel requests that the guard waits for.
const KERNEL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum address refreshes per second. Each one wakes every netlink listener on the machine.
const MAX_REFRESHES_PER_SECOND: u32 = 16;

/// Kernel state that a previous guard may have left.
#[derive(Clone)]
pub(super) struct Leftovers {
    pub(super) addresses: Placed,
    pub(super) may_have_fence: bool,
}

/// Work to finish before anything is sent.
struct Startup {
    /// `None` skips the sweep.
    leftovers: Option<Leftovers>,
    /// Time of the next poll for the node's address. `None` until it is first found missing.
    next: Option<BootInstant>,
}

/// The guard's sockets and helper threads.
pub(super) struct Executor {
    addresses: Mailbox<KernelQueue<AddressRequest>>,
    fence: FenceThread,
    /// Completions from the helper threads.
    pub(super) completions: mpsc::Receiver<Completion>,
    completion_sender: Completions,
    /// Address requests not yet completed.
    pending: usize,
    /// Sequence number of the last request.
    last_request: u64,
    /// Requests up to this number belong to discarded leases.
    stale_up_to: u64,
    /// The request that last opened the fence for each VIP.
    opened: BTreeMap<IpAddr, u64>,
    /// See [`Executor::fence_error`].
    fence_error: Option<String>,
    /// Set while the fence is renewed by transactions.
    pub(super) fence_fallback: Option<GuardProblem>,
    pub(super) socket: LeaseSocket,
    /// Messages buffered until [`Executor::flush`].
    outbox: Outbox,
    pub(super) announcer: AddressAnnouncer,
    /// Watches for other owners of a VIP, and for any sign of reception.
    pub(super) arp: ArpWatch,
    pub(super) arp_budget: ArpBudget,
    pub(super) vrrp: VrrpSockets,
    /// `None` once the socket is bound and the sweep is done.
    startup: Option<Startup>,
}

impl Executor {
    /// Starts the threads, which inherit the calling thread's capabilities and priority.
    pub(super) fn start(
        socket: LeaseSocket,
        leftovers: Option<Leftovers>,
    ) -> Result<Self, GuardError> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(GuardError::Runtime)?;
        let addresses = {
            let _within = runtime.enter();
            Addresses::open().map_err(GuardError::Sweep)?
        };
        let (sender, completion) = Completions::channel();
        let addresses =
            start_addresses(runtime, addresses, sender.clone()).map_err(GuardError::Runtime)?;
        let fence =
            FenceThread::start(sender.clone(), addresses.clone()).map_err(GuardError::Runtime)?;
        Ok(Self {
            addresses,
            fence,
            completions: completion,
            completion_sender: sender,
            pending: 0,
            last_request: 0,
            stale_up_to: 0,
            opened: BTreeMap::new(),
            fence_error: None,
            fence_fallback: None,
            socket,
            outbox: Outbox::default(),
            announcer: AddressAnnouncer::default(),
            arp: ArpWatch::default(),
            arp_budget: ArpBudget::default(),
            vrrp: VrrpSockets::default(),
            startup: Some(Startup { leftovers, next: None }),
        })
    }

    /// Binds the lease socket and sweeps leftovers. Returns false if the node's address is missing;
    /// retry at [`Executor::deadline`].
    ///
    /// Binding comes first, so that a second agent on this machine fails before it removes the
    /// first one's VIPs. Nothing is sent before the sweep.
    pub(super) async fn listen(&mut self) -> Result<bool, GuardError> {
        let (listen, Some(startup)) = (self.socket.listen, &mut self.startup) else {
            return Ok(true);
        };
        match self.socket.bind() {
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {
                if startup.next.replace(BootClock.now() + ADDRESS_POLL_INTERVAL).is_none() {
                    tracing::warn!(
                        address = %listen.ip(),
                        "waiting for this node's address to appear on this machine"
                    );
                }
                return Ok(false);
            }
            bound => bound.map_err(|source| GuardError::Listen { listen, source })?,
        }
        if let Some(Leftovers { addresses, may_have_fence }) = startup.leftovers.clone() {
            self.wait_for(|answer| AddressRequest::Sweep(addresses, answer))
                .await?
                .map_err(GuardError::Sweep)?;
            if may_have_fence {
                // Blocking is harmless here: there are no leases or votes yet.
                fence::remove_stale_fence();
            }
        }
        self.startup = None;
        tracing::info!(%listen, "guard started");
        Ok(true)
    }

    /// Retries [`Executor::listen`] if it is due.
    pub(super) async fn listen_when_due(&mut self, now: BootInstant) -> Result<(), GuardError> {
        match self.deadline() {
            Some(deadline) if deadline <= now => self.listen().await.map(drop),
            Some(_) | None => Ok(()),
        }
    }

    /// Time of the next poll for the node's address.
    pub(super) fn deadline(&self) -> Option<BootInstant> {
        self.startup.as_ref().and_then(|startup| startup.next)
    }

    /// Describes what startup is waiting for, if anything.
    pub(super) fn waits_for(&self) -> Option<String> {
        self.startup.as_ref().map(|_| {
            format!("waiting for address {} to appear on this machine", self.socket.listen.ip())
        })
    }

    /// Applies or queues one effect, and returns any immediate result for the leases. Address
    /// changes complete later.
    ///
    /// Messages and fence changes are buffered until [`Executor::flush`]. An announcement flushes
    /// the messages first, because peers must not see it before them.
    pub(super) fn perform(&mut self, effect: GuardEffect) -> Option<GroupEvent> {
        match effect {
            GuardEffect::Send { to, message } => {
                self.outbox.push(to, &message);
                None
            }
            GuardEffect::Install {
                ref group,
                ref places,
                ref link,
                ref kept,
                ref stale,
                until,
                packets,
                ..
            } => {
                self.last_request += 1;
                self.announcer.set_macs(places, link.as_ref());
                self.announcer.cancel(stale);
                let extra_lifetime = self.extra_lifetime();
                let group = group.clone();
                let after = self.open_fence(places, kept, (until, extra_lifetime), packets);
                self.submit(
                    |queue, request| queue.install(group, after, request),
                    effect,
                    extra_lifetime,
                );
                None
            }
            GuardEffect::Extend { until } => {
                self.fence.renew(until);
                None
            }
            GuardEffect::Remove { ref group, ref places, .. } => {
                self.last_request += 1;
                // Fence the addresses until they are removed, even if other leases are renewed.
                places.iter().for_each(|(_, vip)| self.fence.close(*vip));
                self.announcer.cancel(places);
                let group = group.clone();
                self.pending -= self.submit(
                    |queue, request| queue.remove(Some(&group), request),
                    effect,
                    Duration::ZERO,
                );
                None
            }
            GuardEffect::Close { group, places } => {
                self.announcer.cancel(&places);
                let is_fenced = self.fence_error.is_none()
                    && places.iter().all(|(_, vip)| self.opened.contains_key(vip));
                if is_fenced {
                    self.fence.hand_over(group, places.into_iter().map(|(_, vip)| vip));
                }
                (!is_fenced).then_some(GroupEvent::Unfenced)
            }
            GuardEffect::Probe { group, urgency, vips } => {
                match self.arp.probe(&vips, urgency, &mut self.arp_budget) {
                    Sending::Sent => None,
                    Sending::HeldBack => Some(GroupEvent::ProbeHeldBack(group)),
                    Sending::Failed => Some(GroupEvent::ProbeFailed(group)),
                }
            }
            GuardEffect::Solicit { vips, as_holder } => self.solicit(vips, as_holder),
            GuardEffect::Advertise {
                group,
                interface,
                source,
                to,
                advertisement,
                trailer,
                checksum,
            } => {
                let unsent = self.vrrp.send(
                    interface,
                    source,
                    &to,
                    (&advertisement, trailer.as_ref(), checksum),
                );
                unsent.map(|(to, why)| GroupEvent::AdvertFailed { group, to, why })
            }
            GuardEffect::Announce { places, .. } => {
                self.outbox.send(&self.socket);
                self.announcer.announce_soon(&places, &mut self.arp_budget);
                None
            }
        }
    }

    fn solicit(
        &mut self,
        vips: BTreeMap<String, Vec<IpAddr>>,
        as_holder: bool,
    ) -> Option<GroupEvent> {
        let mut failed = BTreeSet::new();
        let mut held_back = BTreeSet::new();
        for (interface, vips) in vips {
            match self.arp.solicit(&interface, &vips, as_holder, &mut self.arp_budget) {
                Sending::Sent => continue,
                Sending::HeldBack => held_back.insert(interface),
                Sending::Failed => failed.insert(interface),
            };
        }
        let is_complete = failed.is_empty() && held_back.is_empty();
        (!is_complete).then_some(GroupEvent::Unsolicited { failed, held_back })
    }

    /// Records a thread's completion and returns the event for the leases, if any.
    ///
    /// # Errors
    /// Fails if a thread has exited.
    pub(super) fn complete(
        &mut self,
        completion: Completion,
    ) -> Result<Option<GroupEvent>, GuardError> {
        match completion {
            Completion::Effect { number, event, gone, .. } => {
                self.pending -= 1;
                if let GroupEvent::Installed { left, .. } = &event {
                    left.iter().for_each(|(_, vip)| self.fence.close(*vip));
                }
                // Another group may have reopened the fence for an address since.
                for (_, vip) in gone {
                    if self.opened.get(&vip).is_none_or(|opened| *opened <= number) {
                        self.opened.remove(&vip);
                        self.fence.forget(vip);
                    }
                }
                Ok((number > self.stale_up_to).then_some(event))
            }
            Completion::UnexpectedRemoved(..) => {
                self.pending -= 1;
                Ok(None)
            }
            Completion::Fence(trouble) => {
                self.fence_error = trouble;
                Ok(self.fence_error.is_some().then_some(GroupEvent::Unfenced))
            }
            Completion::FenceFallback(cause) => {
                self.fence_fallback = cause.map(|error| GuardProblem::FenceFallback { error });
                Ok(None)
            }
            Completion::Closed(group) => Ok(Some(GroupEvent::Closed(group))),
            Completion::Listed(_) | Completion::Restored(_) => Ok(None),
            Completion::Died(thread) => Err(GuardError::Thread(thread)),
        }
    }

    /// Returns true while address changes are queued or in progress.
    pub(super) fn is_busy(&self) -> bool {
        self.pending > 0
    }

    /// The reason why the kernel fence is unavailable, if it is.
    pub(super) fn fence_error(&self) -> Option<String> {
        self.fence_error.clone()
    }

    /// Sends pending messages, and updates the fence with lease ends and removed VIPs.
    pub(super) fn flush(&mut self) {
        self.outbox.send(&self.socket);
        self.fence.flush();
    }

    /// Removes the remaining addresses in a final attempt and waits for the result.
    pub(super) async fn remove_remaining(&mut self, places: &BTreeSet<Placement>) {
        self.stale_up_to = self.last_request;
        self.pending -= self.addresses.change(KernelQueue::cancel_installations);
        self.announcer.cancel(places);
        let places = places.clone();
        match self.wait_for(|answer| AddressRequest::RemoveRemaining(places, answer)).await {
            Ok(Ok(())) => self.fence.end().await,
            // Leave the fence in place until its elements expire.
            Ok(Err(error)) => {
                tracing::error!(
                    error = %with_sources(&error),
                    "cannot remove the VIP; it stays until its lifetime expires"
                )
            }
            Err(error) => {
                tracing::error!(
                    error = %with_sources(&error),
                    "cannot remove the VIP; it stays until its lifetime expires"
                )
            }
        }
    }

    /// Queues the removal of an address that another program added.
    pub(super) fn remove_unexpected(&mut self, unexpected: UnexpectedAddress) {
        self.pending += 1;
        self.addresses
            .change(|queue| queue.remove(None, AddressRequest::RemoveUnexpected(unexpected)));
    }

    /// Dumps interfaces and addresses on a thread of its own, where it delays no renewal.
    pub(super) fn list(&self, interest: Interest) -> std::io::Result<()> {
        let completions = self.completion_sender.clone();
        spawn("guard-tables", move || {
            let listed = InterfaceListing::read(interest).map(Box::new);
            completions.send(Completion::Listed(listed.map_err(|error| error.to_string())));
        })
    }

    fn submit<R>(
        &mut self,
        enqueue: impl FnOnce(&mut KernelQueue<AddressRequest>, AddressRequest) -> R,
        effect: GuardEffect,
        extra_lifetime: Duration,
    ) -> R {
        self.pending += 1;
        let request = AddressRequest::Effect { number: self.last_request, effect, extra_lifetime };
        self.addresses.change(|queue| enqueue(queue, request))
    }

    /// Runs a request ahead of the queue and waits for it. Use only when no leases are held,
    /// because they would expire.
    async fn wait_for(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<(), AddressError>>) -> AddressRequest,
    ) -> Result<Result<(), AddressError>, GuardError> {
        let (answer, answered) = oneshot::channel();
        self.addresses.change(|queue| queue.remove(None, request(answer)));
        match timeout(KERNEL_TIMEOUT, answered).await {
            Ok(answer) => answer.map_err(|_| GuardError::Thread("guard-addresses")),
            Err(_) => Err(GuardError::ThreadBlocked("guard-addresses")),
        }
    }

    /// Extra address lifetime beyond the lease. Grows with the number of addresses to limit the
    /// refresh rate.
    fn extra_lifetime(&self) -> Duration {
        let refreshes =
            u32::try_from(self.opened.len()).unwrap_or(u32::MAX) / MAX_REFRESHES_PER_SECOND;
        if self.fence_error.is_some() {
            Duration::ZERO
        } else {
            EXTRA_LIFETIME.max(Duration::from_secs(1) * refreshes)
        }
    }

    /// Opens the fence for addresses about to be added. Returns the fence change that the
    /// installation must wait for, or 0 if all are `kept` and so already open.
    fn open_fence(
        &mut self,
        places: &BTreeSet<Placement>,
        kept: &BTreeSet<Placement>,
        (until, extra_lifetime): (BootInstant, Duration),
        packets: Packets,
    ) -> u64 {
        let mut change = 0;
        let gone = until + extra_lifetime + REMOVAL_DELAY;
        for (_, vip) in places {
            self.opened.insert(*vip, self.last_request);
            change = self.fence.open(*vip, until, gone, packets);
        }
        if places.is_subset(kept) { 0 } else { change }
    }
}
