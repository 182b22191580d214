//! Puts this director's routes into the kernel, where the routing daemon finds them, and reports
//! them.

use super::{
    announcer::{Announcer, Peer, Situation},
    duty::{Duties, Standing},
    forwarding::ForwardingReport,
    problem::BgpProblem,
    sessions::{Sessions, Sockets},
};
use crate::{director::withdrawal::WITHDRAWN, monitors::condition_board::ConditionBoard};
use lvs_base::{
    errors::with_sources,
    tasks::{blocking, send_if_changed, sleep_until_some},
};
use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::kernel::io::{
    Arrivals, BgpAddresses,
    address::{AddressError, Addresses},
    bgp_addresses, set_bgp_addresses,
};
use lvs_model::{
    Degraded, Fitness, NodeName, VipName,
    bgp::{Announcement, Route},
    config::AgentConfig,
    state::ClusterState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{BufRead, BufReader},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

/// Interval for polling the sessions, and the shortest one for renewing the addresses.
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
    pub faults: Vec<(VipName, Degraded)>,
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
    pub config: Arc<AgentConfig>,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// `None` until they are known. The kernel is left alone meanwhile.
    pub duties: watch::Receiver<Option<Duties>>,
    pub report: watch::Receiver<BgpReport>,
}

/// Groups whose routes are withdrawn, while their packets may still arrive.
struct Drain {
    groups: BTreeSet<VipName>,
    /// `None` if they cannot be watched.
    arrivals: Option<Arrivals>,
    began: Instant,
    last_packet: Instant,
}

struct Task {
    inputs: BgpInputs,
    control: BgpControl,
    conditions: ConditionBoard,
    netlink: Addresses,
    announcers: BTreeMap<VipName, Announcer>,
    sessions: Sessions,
    poll_at: Instant,
    /// The addresses last written to the kernel, and the error if that failed.
    written: Option<(BgpAddresses, Option<BgpProblem>)>,
    renew_at: Instant,
    drain: Option<Drain>,
}

/// Runs until `shutdown`, and leaves the kernel as it is.
pub async fn run(
    inputs: BgpInputs,
    control: BgpControl,
    conditions: ConditionBoard,
    shutdown: CancellationToken,
) -> Result<(), AddressError> {
    let (mut phases, mut probes) = (control.phase.subscribe(), control.forwarding.subscribe());
    let mut task = Task {
        sessions: Sessions::new(inputs.config.bgp.as_ref().map_or(&[][..], |bgp| &bgp.neighbors)),
        inputs,
        control,
        conditions,
        netlink: Addresses::open()?,
        announcers: BTreeMap::new(),
        poll_at: Instant::now(),
        written: None,
        renew_at: Instant::now(),
        drain: None,
    };
    loop {
        let (duties, phase) =
            (task.inputs.duties.borrow_and_update().clone(), *phases.borrow_and_update());
        let forwarding = probes.borrow_and_update().clone();
        let has_groups = duties.as_ref().is_some_and(|duties| !duties.is_empty());
        if let Some(duties) = duties {
            task.update(duties, phase, &forwarding).await;
        }
        let drain_at = task.drain.as_ref().map(|_| Instant::now() + QUIET_POLL);
        let due = drain_at.into_iter().chain([task.poll_at, task.renew_at]).min();
        // All arms are cancel-safe. A closed watch means that the worker is ending.
        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            Ok(()) = task.inputs.duties.changed() => {}
            Ok(()) = task.inputs.view.changed(), if has_groups => {}
            Ok(()) = phases.changed() => {}
            Ok(()) = probes.changed() => {}
            () = sleep_until_some(due.filter(|_| has_groups)) => {}
        }
    }
}

impl Task {
    async fn update(&mut self, mut duties: Duties, phase: Phase, probes: &ForwardingReport) {
        if matches!(phase, Phase::Withdrawing | Phase::Withdrawn) {
            for duty in duties.values_mut() {
                duty.standing = Standing::Excluded(WITHDRAWN.to_owned());
            }
        }
        if !duties.is_empty() && Instant::now() >= self.poll_at {
            self.sessions.record(blocking(read_sockets).await);
            self.poll_at = Instant::now() + POLL;
        }
        self.adopt(&duties).await;
        let view = self.inputs.view.borrow_and_update().clone();
        let (mut announcements, can_leave) = self.decide(&duties, phase, &view);
        self.follow_drain(&duties, &mut announcements);
        let (served, wanted) = match phase {
            Phase::Withdrawn => Default::default(),
            Phase::Serving | Phase::Stopping | Phase::Withdrawing => {
                served(&duties, &announcements)
            }
        };
        let refused = self.write(wanted).await;
        let problems = self.post_problems(&duties, refused.clone());
        let mut faults: Vec<_> = probes.faults.clone().into_iter().collect();
        for (name, announcement) in &mut announcements {
            announcement.probes_pass = probes.passing.contains(name);
            announcement.has_session &= refused.is_none();
            // Only a lease must be moved. Routers drop an anycast director by themselves.
            let must_move = !announcement.has_session && duties[name].group.needs_lease();
            if let Some(problem) = problems.first().filter(|_| must_move) {
                let reason = problem.to_string();
                faults.push((name.clone(), Degraded { fitness: Fitness::LAST_RESORT, reason }));
            }
        }
        let is_pending = |(name, own): (&VipName, &Announcement)| {
            own.is_draining || own.route != Route::Withdrawn && can_leave.contains(name)
        };
        let settled = (!announcements.iter().any(is_pending)).then_some(phase);
        send_if_changed(&self.control.report, BgpReport { announcements, faults, served, settled });
    }

    /// Starts each new group with the route that the kernel has for it, so that neither a new
    /// worker nor a new name withdraws a route.
    async fn adopt(&mut self, duties: &Duties) {
        self.announcers.retain(|name, _| duties.contains_key(name));
        if self.announcers.len() == duties.len() {
            return;
        }
        let present = bgp_addresses(&self.netlink).await.unwrap_or_default();
        for (name, duty) in duties {
            let route = duty.group.addresses.iter().find_map(|address| present.get(address));
            let announcer = Announcer::new(route.copied().unwrap_or_default());
            self.announcers.entry(name.clone()).or_insert(announcer);
        }
    }

    /// Steps the announcers. Also returns the groups whose traffic another director can take.
    fn decide(
        &mut self,
        duties: &Duties,
        phase: Phase,
        view: &ClusterView,
    ) -> (BTreeMap<VipName, Announcement>, BTreeSet<VipName>) {
        let (me, state) = (&self.inputs.config.node, self.inputs.state.borrow().clone());
        let (mut announcements, mut can_leave) = (BTreeMap::new(), BTreeSet::new());
        for ((name, duty), announcer) in duties.iter().zip(self.announcers.values_mut()) {
            let peers = peers(me, &state, view, name);
            let situation = Situation {
                me,
                duty,
                peers: &peers,
                has_session: self.sessions.can_announce(&duty.group),
                is_stopping: phase == Phase::Stopping,
            };
            let before = announcer.route();
            let mut announcement = announcer.step(&situation, rand::random());
            if announcement.route != before {
                let (route, why) = (announcement.route, announcement.why.as_deref());
                tracing::info!(vip = %name, %route, why, "BGP route changed");
                announcement.is_draining = route == Route::Withdrawn;
            }
            let is_able =
                |peer: &Peer<'_>| peer.announcement.is_eligible && peer.announcement.has_session;
            if duty.has_lease != Some(true) && peers.iter().any(is_able) {
                can_leave.insert(name.clone());
            }
            announcements.insert(name.clone(), announcement);
        }
        (announcements, can_leave)
    }

    /// Starts watching the groups that have just been withdrawn, and marks all that still get
    /// packets.
    fn follow_drain(
        &mut self,
        duties: &Duties,
        announcements: &mut BTreeMap<VipName, Announcement>,
    ) {
        let now = Instant::now();
        let watched = self.drain.as_ref().map(|drain| drain.groups.clone()).unwrap_or_default();
        let draining = announcements.iter().filter(|(name, own)| {
            own.is_draining || own.route == Route::Withdrawn && watched.contains(*name)
        });
        let groups: BTreeSet<VipName> = draining.map(|(name, _)| name.clone()).collect();
        if groups != watched {
            self.drain = (!groups.is_empty()).then(|| {
                let vips = groups.iter().flat_map(|name| &duties[name].group.addresses).copied();
                let arrivals = Arrivals::watch(vips)
                    .inspect_err(|error| tracing::warn!(%error, "cannot watch the traffic leave"));
                Drain { groups, arrivals: arrivals.ok(), began: now, last_packet: now }
            });
        }
        self.drain.take_if(|drain| {
            if drain.arrivals.as_ref().is_some_and(Arrivals::take) {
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
    async fn write(&mut self, wanted: BgpAddresses) -> Option<BgpProblem> {
        let now = Instant::now();
        let is_current = self.written.as_ref().is_some_and(|(written, _)| *written == wanted);
        if !is_current || now >= self.renew_at {
            let count = u32::try_from(wanted.len()).unwrap_or(u32::MAX);
            let interval = POLL.max(RENEWAL_PER_ADDRESS.saturating_mul(count));
            let result =
                set_bgp_addresses(&self.netlink, &wanted, interval * LIFETIME_IN_RENEWALS).await;
            let problem = result.err().map(|error| BgpProblem::Kernel(with_sources(&error)));
            (self.written, self.renew_at) = (Some((wanted, problem)), now + interval);
        }
        self.written.as_ref().and_then(|(_, problem)| problem.clone())
    }

    /// Posts the current problems, and returns them, worst first. A director that is out of service
    /// needs no session.
    fn post_problems(&self, duties: &Duties, refused: Option<BgpProblem>) -> Vec<BgpProblem> {
        let active = duties.values().filter(|duty| !matches!(duty.standing, Standing::Excluded(_)));
        let vips = active.clone().flat_map(|duty| &duty.group.addresses);
        let sessions = self.sessions.problem().filter(|_| active.clone().next().is_some());
        let problems = [refused, sessions, self.sessions.missing_family(vips)];
        let problems: Vec<BgpProblem> = problems.into_iter().flatten().collect();
        self.conditions.set("bgp", problems.iter().cloned());
        problems
    }
}

/// The groups whose packets this director accepts, and their addresses.
fn served(
    duties: &Duties,
    announcements: &BTreeMap<VipName, Announcement>,
) -> (BTreeSet<VipName>, BgpAddresses) {
    let (mut groups, mut addresses) = (BTreeSet::new(), BgpAddresses::new());
    for ((name, duty), own) in duties.iter().zip(announcements.values()) {
        if own.is_draining || !matches!(duty.standing, Standing::Excluded(_)) {
            groups.insert(name.clone());
            addresses.extend(duty.group.addresses.iter().map(|address| (*address, own.route)));
        }
    }
    (groups, addresses)
}

fn peers<'a>(
    me: &'a NodeName,
    state: &ClusterState,
    view: &'a ClusterView,
    group: &VipName,
) -> Vec<Peer<'a>> {
    let directors = view.others(me).filter(|(node, _)| state.is_director(node));
    let peers = directors.filter_map(|(node, peer)| {
        let fitness = peer.degraded.get(group).map_or(Fitness::FULL, |degraded| degraded.fitness);
        Some(Peer { node, announcement: peer.announcements.get(group)?, fitness })
    });
    peers.collect()
}

/// A kernel without IPv6 lacks the second file.
fn read_sockets() -> Sockets {
    let mut sockets = Sockets::default();
    for file in ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter().flat_map(File::open) {
        BufReader::new(file).lines().map_while(Result::ok).for_each(|line| sockets.add_line(&line));
    }
    sockets
}
