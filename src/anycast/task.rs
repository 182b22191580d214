//! Puts this director's routes into the kernel, where the routing daemon finds them, and reports
//! them.

use super::{
    announcer::{AnnouncerInput, PeerDirector, RouteAnnouncer},
    daemon::DaemonAnswer,
    daemon_task::{self, PollRate},
    evidence::{RouteAssessment, RouteFacts, RouteHistory, is_reached},
    forwarding::ForwardingReport,
    mandate::{Mandates, RouteEligibility},
    problem::BgpProblem,
    sessions::Sessions,
    sockets_task::{self, SearchRate, SocketPoll},
    traffic::{Flows, PacketArrival},
    traffic_task::{self, Offers},
};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
    tasks::{send_if_changed, sleep_until_some},
};
use lvs_cluster::{
    directors::{Directors, Unable},
    gossip::ClusterView,
};
use lvs_config::AgentConfig;
use lvs_host::{ConditionBoard, HostFacts};
use lvs_kernel::io::{
    Arrivals, BgpAddresses, RouteChoice,
    address::{AddressError, Addresses},
    bgp_addresses, set_bgp_addresses,
};
use lvs_model::{
    Fault, NodeName, Penalties, Penalty, VipName,
    bgp::{Announcement, Evidence, Route},
    state::ClusterState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

/// The shortest interval for renewing the addresses.
const POLL: Duration = Duration::from_millis(500);
/// Each renewal wakes every netlink listener, so many addresses are renewed less often.
const RENEWAL_PER_ADDRESS: Duration = Duration::from_millis(20);
/// An announcement outlasts this many renewal intervals, which covers a restart of the worker.
const LIFETIME_IN_RENEWALS: u32 = 4;
/// The traffic has left once no packet has arrived for this long.
const QUIET_TIME: Duration = Duration::from_millis(500);
const QUIET_POLL: Duration = Duration::from_millis(100);
/// The longest time that a command waits for it.
pub const DRAIN_WAIT: Duration = Duration::from_secs(8);
/// Other directors normally take the traffic within a second. A guard gives its stopping worker
/// three.
pub const HANDOVER_TIME: Duration = Duration::from_secs(2);
/// Packets that arrive for longer than this do not follow the director's route.
const MAX_DRAIN_TIME: Duration = Duration::from_secs(60);

/// The worker's intention for its routes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    Serving,
    /// The worker stops: leave the traffic to other directors, if there are any.
    Stopping,
    /// An administrator takes the node out of service.
    Withdrawing,
    /// Nothing may remain in the kernel.
    Withdrawn,
}

/// This director's state for all BGP groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BgpReport {
    /// For gossip.
    pub announcements: BTreeMap<VipName, Announcement>,
    /// Reasons for a lower fitness.
    pub faults: Penalties,
    /// The groups whose addresses the kernel accepts.
    pub served: BTreeSet<VipName>,
    /// The phase for which all traffic that can leave has left.
    settled: Option<Phase>,
}

/// A handle with which the worker withdraws its routes.
#[derive(Clone, Debug, Default)]
pub struct BgpControl {
    phase: watch::Sender<Phase>,
    report: watch::Sender<BgpReport>,
    pub(super) forwarding: watch::Sender<ForwardingReport>,
}

impl BgpControl {
    pub fn reports(&self) -> watch::Receiver<BgpReport> {
        self.report.subscribe()
    }

    /// Leaves the traffic to other directors before the worker stops. The kernel keeps forwarding
    /// whatever arrives after `time_limit`.
    pub async fn stop(&self, time_limit: Duration) {
        if *self.phase.borrow() == Phase::Serving {
            self.enter(Phase::Stopping, time_limit).await;
        }
    }

    /// Withdraws all routes, even the last. Returns false if packets still arrive after a while.
    pub async fn withdraw(&self) -> bool {
        // The next holder of a routed group announces first.
        self.stop(HANDOVER_TIME).await;
        *self.phase.borrow() == Phase::Withdrawn || self.enter(Phase::Withdrawing, DRAIN_WAIT).await
    }

    /// Stops accepting the addresses, for good.
    pub async fn end(&self) {
        self.enter(Phase::Withdrawn, POLL).await;
    }

    async fn enter(&self, phase: Phase, time_limit: Duration) -> bool {
        self.phase.send_replace(phase);
        let is_settled =
            |report: &BgpReport| report.announcements.is_empty() || report.settled == Some(phase);
        timeout(time_limit, self.reports().wait_for(is_settled)).await.is_ok()
    }
}

/// The inputs of both tasks.
#[derive(Clone)]
pub struct BgpInputs {
    pub config: watch::Receiver<Arc<AgentConfig>>,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// `None` until they are known. The kernel is left alone meanwhile.
    pub mandates: watch::Receiver<Option<Mandates>>,
    pub report: watch::Receiver<BgpReport>,
    pub host: watch::Receiver<Arc<HostFacts>>,
}

/// Groups whose routes are withdrawn, while their packets may still arrive.
struct RouteDrain {
    groups: BTreeSet<VipName>,
    /// `None` if they cannot be watched.
    arrivals: Option<Arrivals>,
    began: Instant,
    last_packet: Instant,
}

/// The channels to the tasks that gather evidence.
struct EvidenceChannels {
    pace: watch::Sender<PollRate>,
    answers: watch::Receiver<Option<DaemonAnswer>>,
    search: watch::Sender<SearchRate>,
    sockets: watch::Receiver<SocketPoll>,
    offers: watch::Sender<Offers>,
    flows: watch::Receiver<Flows>,
}

type RouteAnnouncements = BTreeMap<VipName, Announcement>;
type Assessments = BTreeMap<VipName, RouteAssessment>;

struct Task {
    inputs: BgpInputs,
    control: BgpControl,
    conditions: ConditionBoard,
    netlink: Addresses,
    sources: EvidenceChannels,
    announcers: BTreeMap<VipName, (RouteAnnouncer, RouteHistory)>,
    /// Outlasts the silence of a daemon that is stuck or cannot be asked.
    prefers_oldest: bool,
    sessions: Sessions,
    /// The addresses last written to the kernel, and the error if that failed.
    written: Option<(BgpAddresses, Option<BgpProblem>)>,
    renew_at: Instant,
    drain: Option<RouteDrain>,
}

/// Runs until `shutdown`, and leaves the kernel as it is.
pub async fn run(
    inputs: BgpInputs,
    control: BgpControl,
    conditions: ConditionBoard,
    shutdown: CancellationToken,
) -> Result<(), AddressError> {
    let (pace, paces) = watch::channel(PollRate::Never);
    let (answer, answers) = watch::channel(None);
    let offers = watch::Sender::default();
    let flow = watch::Sender::default();
    let offered = offers.subscribe();
    let flows = flow.subscribe();
    let (search, searches) = watch::channel(SearchRate::Never);
    let (polled, sockets) = watch::channel(SocketPoll::NotYet);
    let host = inputs.host.clone();
    let task = Task {
        sessions: Sessions::default(),
        inputs,
        control,
        conditions,
        netlink: Addresses::open()?,
        sources: EvidenceChannels { pace, answers, search, sockets, offers, flows },
        announcers: BTreeMap::new(),
        prefers_oldest: false,
        written: None,
        renew_at: Instant::now(),
        drain: None,
    };
    // The others have nothing to finish.
    tokio::select! {
        () = task.run(&shutdown) => {}
        () = daemon_task::run(paces, answer) => {}
        () = sockets_task::run(searches, polled) => {}
        () = traffic_task::run(offered, host, flow) => {}
    }
    Ok(())
}

impl Task {
    async fn run(mut self, shutdown: &CancellationToken) {
        let mut phases = self.control.phase.subscribe();
        let mut probes = self.control.forwarding.subscribe();
        loop {
            let mandates = self.inputs.mandates.borrow_and_update().clone();
            let phase = *phases.borrow_and_update();
            let forwarding = probes.borrow_and_update().clone();
            let config = self.inputs.config.borrow().clone();
            self.sessions.set_neighbors(config.bgp.as_ref().map_or(&[], |bgp| &bgp.neighbors));
            let has_groups = mandates.as_ref().is_some_and(|mandates| !mandates.is_empty());
            if let Some(mandates) = mandates {
                self.update(mandates, phase, &forwarding).await;
            }
            let drain_at = self.drain.as_ref().map(|_| Instant::now() + QUIET_POLL);
            let due = drain_at.into_iter().chain([self.renew_at]).min();
            // All arms are cancel-safe. A closed watch means that the worker is ending.
            tokio::select! {
                () = shutdown.cancelled() => return,
                Ok(()) = self.inputs.mandates.changed() => {}
                Ok(()) = self.inputs.view.changed(), if has_groups => {}
                Ok(()) = self.sources.answers.changed() => {}
                Ok(()) = self.sources.sockets.changed() => self.record_sockets(),
                Ok(()) = self.sources.flows.changed() => {}
                Ok(()) = phases.changed() => {}
                Ok(()) = probes.changed() => {}
                () = sleep_until_some(due.filter(|_| has_groups)) => {}
            }
        }
    }

    async fn update(&mut self, mut mandates: Mandates, phase: Phase, probes: &ForwardingReport) {
        if matches!(phase, Phase::Withdrawing | Phase::Withdrawn) {
            for mandate in mandates.values_mut() {
                mandate.standing = RouteEligibility::Excluded(Unable::Withdrawn.to_string());
            }
        }
        let answer = if mandates.is_empty() { None } else { self.poll_daemon().await };
        self.adopt(&mandates);
        let view = self.inputs.view.borrow_and_update().clone();
        let (mut announcements, findings, can_leave) =
            self.decide(&mandates, phase, &view, answer.as_ref());
        self.follow_drain(&mandates, &mut announcements);
        for (own, finding) in announcements.values_mut().zip(findings.values()) {
            // Clients are served for as long as the daemon attracts them.
            own.is_draining |= own.route == Route::Withdrawn && !finding.mismatches.is_empty();
        }
        let (served, wanted) = match phase {
            Phase::Withdrawn => Default::default(),
            Phase::Serving | Phase::Stopping | Phase::Withdrawing => {
                served(&mandates, &announcements)
            }
        };
        let refused = self.write(wanted, &findings).await;
        let is_changing =
            |found: &RouteAssessment| !found.mismatches.is_empty() && !found.is_overdue;
        let pace = match findings.values().map(is_changing).max() {
            None => PollRate::Never,
            Some(false) => PollRate::Steady,
            Some(true) => PollRate::Eager,
        };
        send_if_changed(&self.sources.pace, pace);
        let search = match pace {
            PollRate::Never => SearchRate::Never,
            _ if self.sessions.may_lack_connection(answer.as_ref()) => SearchRate::Eager,
            PollRate::Steady | PollRate::Eager => SearchRate::Routine,
        };
        send_if_changed(&self.sources.search, search);
        let mut problems = self.daemon_problems(&mandates, refused.clone(), answer.as_ref());
        let mut faults: Vec<_> = probes.faults.clone().into_iter().collect();
        for (name, announcement) in &mut announcements {
            announcement.probes_pass = probes.passing.contains(name);
            announcement.has_session &= refused.is_none();
            // Only a lease must be moved. Routers drop an anycast director by themselves.
            let must_move = !announcement.has_session && mandates[name].group.needs_lease();
            if let Some(problem) = problems.first().filter(|_| must_move) {
                let reason = Fault::from(problem.clone()).message;
                faults.push((name.clone(), Penalty::NoBgpSession(reason)));
            }
        }
        problems.extend(route_problems(&announcements, &findings, probes));
        self.conditions.set("bgp", problems);
        let is_pending = |(name, own): (&VipName, &Announcement)| {
            own.is_draining || own.route != Route::Withdrawn && can_leave.contains(name)
        };
        let settled = (!announcements.iter().any(is_pending)).then_some(phase);
        send_if_changed(&self.control.report, BgpReport { announcements, faults, served, settled });
    }

    /// Updates the sessions, and returns the daemon's last answer.
    async fn poll_daemon(&mut self) -> Option<DaemonAnswer> {
        if *self.sources.pace.borrow() == PollRate::Never {
            // The first renewal must already suit the daemon.
            self.sources.pace.send_replace(PollRate::Steady);
            self.sources.search.send_replace(SearchRate::Eager);
            let _ = timeout(POLL, self.sources.answers.wait_for(Option::is_some)).await.map(drop);
            // Without a report or a poll, a restart of the worker would withdraw the routes.
            if !matches!(*self.sources.answers.borrow(), Some(DaemonAnswer::Report(_))) {
                let polled = self.sources.sockets.wait_for(|polled| *polled != SocketPoll::NotYet);
                let _ = polled.await.map(drop);
                self.record_sockets();
            }
        }
        let answer = self.sources.answers.borrow_and_update().clone();
        self.sessions.confirm(answer.as_ref(), BootClock.now());
        if let Some(DaemonAnswer::Report(report)) = &answer {
            self.prefers_oldest = report.prefers_oldest;
        }
        answer
    }

    fn record_sockets(&mut self) {
        match &*self.sources.sockets.borrow_and_update() {
            SocketPoll::Found(sockets) => self.sessions.record(sockets.clone()),
            SocketPoll::NotYet | SocketPoll::Unreadable => self.sessions.forget_sockets(),
        }
    }

    /// Starts each new group with the route that the kernel has for it, so that neither a new
    /// worker nor a new name withdraws a route.
    fn adopt(&mut self, mandates: &Mandates) {
        self.announcers.retain(|name, _| mandates.contains_key(name));
        if self.announcers.len() == mandates.len() {
            return;
        }
        let present = bgp_addresses().unwrap_or_default();
        for (name, mandate) in mandates {
            let route = mandate.group.addresses.iter().find_map(|address| present.get(address));
            let announcer = RouteAnnouncer::new(route.copied().unwrap_or_default());
            self.announcers.entry(name.clone()).or_insert((announcer, RouteHistory::default()));
        }
    }

    /// Steps the announcers, weighs the evidence for their routes, and has those watched. Also
    /// returns the groups whose traffic another director can take.
    fn decide(
        &mut self,
        mandates: &Mandates,
        phase: Phase,
        view: &ClusterView,
        answer: Option<&DaemonAnswer>,
    ) -> (RouteAnnouncements, Assessments, BTreeSet<VipName>) {
        let config = self.inputs.config.borrow().clone();
        let me = &config.node;
        let state = self.inputs.state.borrow().clone();
        let mut announcements = RouteAnnouncements::new();
        let mut findings = Assessments::new();
        let mut can_leave = BTreeSet::new();
        let watched = sample(mandates);
        let mut offers =
            Offers { routers: self.sessions.established().clone(), ..Offers::default() };
        let mut flows = self.sources.flows.borrow_and_update().clone();
        for address in &watched {
            flows.addresses.entry(*address).or_insert((Route::Withdrawn, PacketArrival::Pending));
        }
        let unprobed = unprobed_groups(&state, mandates);
        for ((name, mandate), (announcer, witness)) in
            mandates.iter().zip(self.announcers.values_mut())
        {
            let peers = peers(me, &state, view, name);
            let addresses = &mandate.group.addresses;
            let has_session = self.sessions.can_announce(&mandate.group);
            let situation = AnnouncerInput {
                me,
                mandate,
                peers: &peers,
                has_session,
                is_reached: is_reached(&flows, addresses),
                is_stopping: phase == Phase::Stopping,
            };
            let before = announcer.route();
            let mut own = announcer.step(&situation, rand::random());
            let route = own.route;
            if route != before {
                tracing::info!(vip = %name, %route, why = own.why.as_deref(), "BGP route changed");
                own.is_draining = route == Route::Withdrawn;
            }
            let others = || peers.iter().map(|peer| peer.announcement);
            let facts = RouteFacts {
                addresses,
                route,
                has_session,
                report: answer.and_then(DaemonAnswer::report),
                neighbors: self.sessions.neighbors(),
                flows: &flows,
                others_receive: others().any(|other| other.evidence == Evidence::Received),
            };
            let finding = witness.step(&facts, BootClock.now());
            own.evidence = finding.evidence;
            // Older agents take every grant at its word.
            own.granted.retain(|_| finding.evidence.counts());
            let rivals = others().filter(|other| other.route == Route::Announced).count();
            for address in addresses.intersection(&watched).filter(|_| route != Route::Withdrawn) {
                offers.routes.insert(*address, route);
                let is_probed = has_session && !unprobed.contains(name);
                offers.probed.extend(is_probed.then_some((*address, rivals)));
            }
            if mandate.has_lease != Some(true) && peers.iter().any(PeerDirector::is_able) {
                can_leave.insert(name.clone());
            }
            announcements.insert(name.clone(), own);
            findings.insert(name.clone(), finding);
        }
        send_if_changed(&self.sources.offers, offers);
        (announcements, findings, can_leave)
    }

    /// Starts watching the groups that have just been withdrawn, and marks all that still get
    /// packets.
    fn follow_drain(
        &mut self,
        mandates: &Mandates,
        announcements: &mut BTreeMap<VipName, Announcement>,
    ) {
        let now = Instant::now();
        let watched = self.drain.as_ref().map_or_default(|drain| drain.groups.clone());
        let draining = announcements.iter().filter(|(name, own)| {
            own.is_draining || own.route == Route::Withdrawn && watched.contains(*name)
        });
        let groups: BTreeSet<VipName> = draining.map(|(name, _)| name.clone()).collect();
        if groups != watched {
            self.drain = (!groups.is_empty()).then(|| {
                let vips = groups.iter().flat_map(|name| &mandates[name].group.addresses).copied();
                let arrivals = Arrivals::watch(vips)
                    .inspect_err(|error| tracing::warn!(%error, "cannot watch the traffic leave"));
                RouteDrain { groups, arrivals: arrivals.ok(), began: now, last_packet: now }
            });
        }
        self.drain.take_if(|drain| {
            if drain.arrivals.as_ref().is_some_and(|arrivals| !arrivals.take().is_empty()) {
                drain.last_packet = now;
            }
            now >= (drain.last_packet + QUIET_TIME).min(drain.began + MAX_DRAIN_TIME)
        });
        for (name, own) in announcements {
            own.is_draining = self.drain.as_ref().is_some_and(|drain| drain.groups.contains(name));
        }
    }

    /// Updates the kernel if the addresses have changed or are due for renewal. Returns the
    /// problem of the last attempt.
    async fn write(&mut self, wanted: BgpAddresses, findings: &Assessments) -> Option<BgpProblem> {
        let now = Instant::now();
        let is_current = self.written.as_ref().is_some_and(|(written, _)| *written == wanted);
        if !is_current || now >= self.renew_at {
            let count = u32::try_from(wanted.len()).unwrap_or(u32::MAX);
            let interval = POLL.max(RENEWAL_PER_ADDRESS.saturating_mul(count));
            let wrong = findings.values().flat_map(|found| &found.mismatches).copied().collect();
            let choice =
                if self.prefers_oldest { RouteChoice::Oldest(&wrong) } else { RouteChoice::ByRank };
            let lifetime = interval * LIFETIME_IN_RENEWALS;
            let result = set_bgp_addresses(&self.netlink, &wanted, lifetime, choice).await;
            let problem = result.err().map(|error| BgpProblem::Kernel(with_sources(&error)));
            self.written = Some((wanted, problem));
            self.renew_at = now + interval;
        }
        self.written.as_ref().and_then(|(_, problem)| problem.clone())
    }

    /// The problems of the kernel and the daemon, worst first. A director that is out of service
    /// needs no session.
    fn daemon_problems(
        &self,
        mandates: &Mandates,
        refused: Option<BgpProblem>,
        answer: Option<&DaemonAnswer>,
    ) -> Vec<BgpProblem> {
        let active = mandates.values().filter(|mandate| !mandate.standing.is_out_of_service());
        let mut problems = Vec::from_iter(refused);
        if active.clone().next().is_some() {
            problems.extend(self.sessions.problems(answer, BootClock.now()));
        }
        problems.extend(
            self.sessions.missing_family(active.flat_map(|mandate| &mandate.group.addresses)),
        );
        problems
    }
}

fn route_problems(
    announcements: &RouteAnnouncements,
    findings: &Assessments,
    probes: &ForwardingReport,
) -> Vec<BgpProblem> {
    let mut missing = BTreeSet::new();
    let mut stale = BTreeSet::new();
    let mut unused = BTreeSet::new();
    for (own, finding) in announcements.values().zip(findings.values()) {
        let kind = if own.route == Route::Withdrawn { &mut stale } else { &mut missing };
        kind.extend(finding.mismatches.iter().copied().filter(|_| finding.is_overdue));
        unused.extend(finding.unused.iter().copied());
    }
    let problems = [
        (!missing.is_empty()).then_some(BgpProblem::NotExported(missing)),
        (!stale.is_empty()).then_some(BgpProblem::StillExported(stale)),
        (!unused.is_empty()).then_some(BgpProblem::Unused(unused)),
        (!probes.blocked.is_empty()).then(|| BgpProblem::ProbesBlocked(probes.blocked.clone())),
    ];
    problems.into_iter().flatten().collect()
}

/// The addresses whose packets are watched. Each group gives one in turn, alternately its first and
/// its last, which covers both families.
fn sample(mandates: &Mandates) -> BTreeSet<IpAddr> {
    let mut groups: Vec<_> =
        mandates.values().map(|mandate| mandate.group.addresses.iter()).collect();
    let mut sample = Vec::new();
    for turn in 0..Arrivals::MAX_ADDRESSES {
        groups.retain_mut(|rest| {
            let next = if turn % 2 == 0 { rest.next() } else { rest.next_back() };
            sample.extend(next.copied());
            next.is_some() && sample.len() < Arrivals::MAX_ADDRESSES
        });
    }
    sample.into_iter().take(Arrivals::MAX_ADDRESSES).collect()
}

/// The groups whose services all have `vip_probe = false`.
fn unprobed_groups<'a>(state: &'a ClusterState, mandates: &Mandates) -> BTreeSet<&'a VipName> {
    let mut is_unprobed = BTreeMap::new();
    for service in state.rules.services.values().filter(|it| mandates.contains_key(&it.vip)) {
        *is_unprobed.entry(&service.vip).or_insert(true) &= service.no_vip_probe;
    }
    is_unprobed.into_iter().filter_map(|(name, is)| is.then_some(name)).collect()
}

/// The groups whose packets this director accepts, and their addresses.
fn served(
    mandates: &Mandates,
    announcements: &BTreeMap<VipName, Announcement>,
) -> (BTreeSet<VipName>, BgpAddresses) {
    let mut groups = BTreeSet::new();
    let mut addresses = BgpAddresses::new();
    for ((name, mandate), own) in mandates.iter().zip(announcements.values()) {
        if own.is_draining || own.route != Route::Withdrawn || !mandate.standing.is_out_of_service()
        {
            groups.insert(name.clone());
            addresses.extend(mandate.group.addresses.iter().map(|address| (*address, own.route)));
        }
    }
    (groups, addresses)
}

fn peers<'a>(
    me: &'a NodeName,
    state: &ClusterState,
    view: &'a ClusterView,
    group: &VipName,
) -> Vec<PeerDirector<'a>> {
    let directors = view.others(me).filter(|(node, _)| state.is_director(node));
    let peers = directors.filter_map(|(node, peer)| {
        let fitness = Directors::new(state, view).fitness(node, group);
        Some(PeerDirector { node, announcement: peer.announcements.get(group)?, fitness })
    });
    peers.collect()
}
