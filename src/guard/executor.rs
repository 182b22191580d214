//! Does what the leases want done to interfaces and to the network; what the kernel may keep waiting, by threads of their own, whose answers come back to the
//! loop. Before that, it waits for this node's address, and takes off what an earlier run has left.

use super::{
    effect::Effect,
    error::GuardError,
    io::{
        address_thread::{Request, start_addresses},
        announce::Announcer,
        arp_watch::ArpWatch,
        fence_thread::FenceThread,
        kernel_thread::{Answers, Done},
        mailbox::Mailbox,
        outbox::Outbox,
        socket::LeaseSocket,
        vip_file::Placed,
        vrrp_links::VrrpLinks,
    },
    kernel_queue::KernelQueue,
    leases::LeaseEvent,
    placement::Placement,
    problem::GuardProblem,
    strays::Stray,
};
use crate::{
    base::errors::with_sources,
    clock::{BootClock, BootInstant, Clock},
    kernel::{
        fence::Packets,
        io::{
            address::{AddressError, Addresses},
            fence,
        },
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

/// How often this node's address is looked for while it is not there.
const LOOK: Duration = Duration::from_millis(500);
/// The kernel rounds an address's lifetime up to a second, and takes it off up to a quarter of a second later. Until it has, the fence guards it.
const REMOVAL_DELAY: Duration = Duration::from_secs(2);
/// Where the fence stops an address at the end of its lease, the kernel keeps it for so long beyond: while something else has the kernel's `rtnl_lock`, the guard
/// cannot refresh it (`PATIENCE` in src/guard/group_state.rs).
const SPARE: Duration = Duration::from_millis(2500);
/// Where the guard waits for the kernel, it waits no longer.
const LONGEST_WAIT: Duration = Duration::from_secs(5);
/// So many addresses are refreshed in a second at most: each is a change that everybody hears of who listens for addresses.
const MOST_REFRESHES: u32 = 16;

/// What there is to do before anything is sent.
struct Beginning {
    /// What an earlier run may have left.
    noted: Placed,
    /// When the address is looked for again; `None`: it has not been missed yet.
    next: Option<BootInstant>,
}

/// The guard's sockets, and its threads.
pub(super) struct Executor {
    addresses: Mailbox<KernelQueue<Request>>,
    fence: FenceThread,
    /// What the threads have done.
    pub(super) done: mpsc::Receiver<Done>,
    /// Requests that concern addresses and have not been answered.
    under_way: usize,
    /// The number of the last request for the leases.
    asked: u64,
    /// Requests up to this one were for leases that are no more.
    void: u64,
    /// Which request has last had the fence opened for a VIP.
    opened: BTreeMap<IpAddr, u64>,
    /// See [`Executor::has_no_fence`].
    no_fence: Option<String>,
    /// Set while the fence is renewed by transactions.
    pub(super) fence_fallback: Option<GuardProblem>,
    /// Lease messages come in here too.
    pub(super) socket: LeaseSocket,
    /// What waits for [`Executor::settle`].
    outbox: Outbox,
    pub(super) announcer: Announcer,
    /// Who else has a VIP, or wants it, while no majority of the voters answers.
    pub(super) arp: ArpWatch,
    /// Other routers, and this node as one of them.
    pub(super) vrrp: VrrpLinks,
    /// `None` once the guard listens and has swept.
    beginning: Option<Beginning>,
}

impl Executor {
    /// Starts the threads, which have the calling thread's rights and priority.
    pub(super) fn start(socket: LeaseSocket, noted: Placed) -> Result<Self, GuardError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(GuardError::Runtime)?;
        let addresses = {
            let _within = runtime.enter();
            Addresses::open().map_err(GuardError::Sweep)?
        };
        let (answers, done) = Answers::channel();
        let addresses = start_addresses(runtime, addresses, answers.clone()).map_err(GuardError::Runtime)?;
        let fence = FenceThread::start(answers, addresses.clone()).map_err(GuardError::Runtime)?;
        Ok(Self {
            addresses,
            fence,
            done,
            under_way: 0,
            asked: 0,
            void: 0,
            opened: BTreeMap::new(),
            no_fence: None,
            fence_fallback: None,
            socket,
            outbox: Outbox::default(),
            announcer: Announcer::default(),
            arp: ArpWatch::default(),
            vrrp: VrrpLinks::default(),
            beginning: Some(Beginning { noted, next: None }),
        })
    }

    /// Whether the guard listens now. Where this node's address is not there yet, it is looked for again at [`Executor::deadline`].
    ///
    /// It listens before it sweeps, so that a second agent on this machine does not take off the first one's VIPs; it sends nothing before it has swept.
    pub(super) async fn listen(&mut self) -> Result<bool, GuardError> {
        let (listen, Some(beginning)) = (self.socket.listen, &mut self.beginning) else { return Ok(true) };
        match self.socket.bind() {
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {
                if beginning.next.replace(BootClock.now() + LOOK).is_none() {
                    tracing::warn!(address = %listen.ip(), "waiting for this node's address to appear on this machine");
                }
                return Ok(false);
            }
            bound => bound.map_err(|source| GuardError::Listen { listen, source })?,
        }
        let noted = beginning.noted.clone();
        let has_noted = !noted.is_empty();
        self.wait_for(|answer| Request::Sweep(noted, answer)).await?.map_err(GuardError::Sweep)?;
        if has_noted {
            // Nothing is held or voted on yet that this could keep waiting.
            fence::remove_left();
        }
        self.beginning = None;
        tracing::info!(%listen, "guard started");
        Ok(true)
    }

    /// At [`Executor::deadline`], the same.
    pub(super) async fn listen_when_due(&mut self, now: BootInstant) -> Result<(), GuardError> {
        match self.deadline() {
            Some(deadline) if deadline <= now => self.listen().await.map(drop),
            Some(_) | None => Ok(()),
        }
    }

    /// When the address is to be looked for.
    pub(super) fn deadline(&self) -> Option<BootInstant> {
        self.beginning.as_ref().and_then(|beginning| beginning.next)
    }

    /// What the guard waits for, for people.
    pub(super) fn waits_for(&self) -> Option<String> {
        self.beginning.as_ref().map(|_| format!("waiting for address {} to appear on this machine", self.socket.listen.ip()))
    }

    /// Does one act, or has it done: what becomes of an address comes back as [`Done::Effect`]. Returns what the leases want to know at once. Messages and changes
    /// of the fence wait for [`Executor::settle`]; messages no longer than until an announcement, which others must not see before them.
    pub(super) fn perform(&mut self, act: Effect) -> Option<LeaseEvent> {
        match act {
            Effect::Send { to, message } => {
                self.outbox.put(to, &message);
                None
            }
            Effect::Install { ref group, ref places, ref link, ref kept, ref stale, until, packets, .. } => {
                self.asked += 1;
                self.announcer.places_are(places, link.as_ref());
                self.announcer.waiting.forget(stale);
                let spare = self.spare();
                let (group, after) = (group.clone(), self.open(places, kept, (until, spare), packets));
                self.ask(|queue, request| queue.install(group, after, request), act, spare);
                None
            }
            Effect::Extend { until } => {
                self.fence.renew(until);
                None
            }
            Effect::Remove { ref group, ref places, .. } => {
                self.asked += 1;
                // Until they are off, the fence stops them, whatever becomes of other leases.
                places.iter().for_each(|(_, vip)| self.fence.close(*vip));
                self.announcer.waiting.forget(places);
                let group = group.clone();
                self.under_way -= self.ask(|queue, request| queue.remove(Some(&group), request), act, Duration::ZERO);
                None
            }
            Effect::Close { group, places } => {
                self.announcer.waiting.forget(&places);
                let is_fenced = self.no_fence.is_none() && places.iter().all(|(_, vip)| self.opened.contains_key(vip));
                if is_fenced {
                    self.fence.hand_over(group, places.into_iter().map(|(_, vip)| vip));
                }
                (!is_fenced).then_some(LeaseEvent::Unfenced)
            }
            Effect::Probe { group, vips } => {
                let seeing = vips.iter().filter(|(interface, vips)| self.arp.probe(interface, vips)).count();
                (seeing == 0 || seeing < vips.len()).then_some(LeaseEvent::CannotLook(group))
            }
            Effect::Advertise { group, interface, source, to, advertisement, trailer, checksum } => {
                let unsent = self.vrrp.send(interface, source, &to, (&advertisement, trailer.as_ref(), checksum));
                unsent.map(|(to, why)| LeaseEvent::Unsent { group, to, why })
            }
            Effect::Announce { places, .. } => {
                self.outbox.send(&self.socket);
                self.announcer.put(&places);
                None
            }
        }
    }

    /// Takes note of what a thread has done; what the leases are told of it.
    ///
    /// # Errors
    /// A thread has ended.
    pub(super) fn take(&mut self, done: Done) -> Result<Option<LeaseEvent>, GuardError> {
        match done {
            Done::Effect { number, event, gone, .. } => {
                self.under_way -= 1;
                if let LeaseEvent::Installed { left, .. } = &event {
                    left.iter().for_each(|(_, vip)| self.fence.close(*vip));
                }
                // Another group of this node may have had the fence opened for one of them since.
                for (_, vip) in gone {
                    if self.opened.get(&vip).is_none_or(|opened| *opened <= number) {
                        self.opened.remove(&vip);
                        self.fence.forget(vip);
                    }
                }
                Ok(Some(event).filter(|_| number > self.void))
            }
            Done::Stray(..) => {
                self.under_way -= 1;
                Ok(None)
            }
            Done::Fence(trouble) => {
                self.no_fence = trouble;
                Ok(self.no_fence.is_some().then_some(LeaseEvent::Unfenced))
            }
            Done::FenceFallback(cause) => {
                self.fence_fallback = cause.map(|error| GuardProblem::FenceFallback { error });
                Ok(None)
            }
            Done::Closed(group) => Ok(Some(LeaseEvent::Closed(group))),
            Done::Listed(_) | Done::PutBack(_) => Ok(None),
            Done::Died(thread) => Err(GuardError::Thread(thread)),
        }
    }

    /// Whether addresses are being put on or taken off, or wait for that.
    pub(super) fn is_busy(&self) -> bool {
        self.under_way > 0
    }

    /// Why the kernel does not stop VIPs at the end of their leases, in one line.
    pub(super) fn has_no_fence(&self) -> Option<String> {
        self.no_fence.clone()
    }

    /// Sends pending messages, and updates the fence with lease ends and removed VIPs.
    pub(super) fn settle(&mut self) {
        self.outbox.send(&self.socket);
        self.fence.settle();
    }

    /// Takes off what is left when nobody will try again, and waits until that is done.
    pub(super) async fn take_off_in_the_end(&mut self, places: &BTreeSet<Placement>) {
        self.void = self.asked;
        self.under_way -= self.addresses.change(KernelQueue::forget_installations);
        let places = places.clone();
        match self.wait_for(|answer| Request::TakeOff(places, answer)).await {
            Ok(Ok(())) => self.fence.end().await,
            // The fence stands until its elements have run out.
            Ok(Err(error)) => tracing::error!(error = %with_sources(&error), "vip is left to the end of its lifetime"),
            Err(error) => tracing::error!(error = %with_sources(&error), "vip is left to the end of its lifetime"),
        }
    }

    /// Has what somebody else has put there taken off.
    pub(super) fn take_off_stray(&mut self, stray: Stray) {
        self.under_way += 1;
        self.addresses.change(|queue| queue.remove(None, Request::Stray(stray)));
    }

    /// Has all interfaces and addresses listed.
    pub(super) fn list(&self) {
        self.addresses.change(|queue| queue.ask(Request::List));
    }

    fn ask<R>(&mut self, how: impl FnOnce(&mut KernelQueue<Request>, Request) -> R, effect: Effect, spare: Duration) -> R {
        self.under_way += 1;
        let request = Request::Effect { number: self.asked, effect, spare };
        self.addresses.change(|queue| how(queue, request))
    }

    /// Has something done before everything that waits, and waits for it. Only where there are no leases: they would run out.
    async fn wait_for(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<(), AddressError>>) -> Request,
    ) -> Result<Result<(), AddressError>, GuardError> {
        let (answer, answered) = oneshot::channel();
        self.addresses.change(|queue| queue.remove(None, request(answer)));
        match timeout(LONGEST_WAIT, answered).await {
            Ok(answer) => answer.map_err(|_| GuardError::Thread("guard-addresses")),
            Err(_) => Err(GuardError::Waits("guard-addresses")),
        }
    }

    /// For how long beyond its lease the kernel is to keep an address, if it is not told more. The more there are, the longer, so that they are refreshed less often.
    fn spare(&self) -> Duration {
        let refreshes = u32::try_from(self.opened.len()).unwrap_or(u32::MAX) / MOST_REFRESHES;
        if self.no_fence.is_some() { Duration::ZERO } else { SPARE.max(Duration::from_secs(1) * refreshes) }
    }

    /// Before an address is put on, so that it is not there and stopped. Returns the change of the fence that the installation has to wait for. Those that are `kept`
    /// are open already.
    fn open(
        &mut self,
        places: &BTreeSet<Placement>,
        kept: &BTreeSet<Placement>,
        (until, spare): (BootInstant, Duration),
        packets: Packets,
    ) -> u64 {
        let mut change = 0;
        let gone = until + spare + REMOVAL_DELAY;
        for (_, vip) in places {
            self.opened.insert(*vip, self.asked);
            change = self.fence.open(*vip, until, gone, packets);
        }
        if places.is_subset(kept) { 0 } else { change }
    }
}
