//! Wraps the VRRP state machine with signatures, sync groups and diagnosis of misconfigured peers.

use super::takeover_check::{DueProbe, PATIENCE, TakeoverCheck};
use crate::{
    guard::{effect::GuardEffect, problem::GuardProblem, protocol::GroupSpec, reception::Hearing},
    vrrp::{
        DiscardReason, ReplayMarks, Router, RouterEffect, RouterEvent, RouterState, Sequence,
        SignatureProblem, SignedMessage, WireError, checksum_form, destinations, sign, verify,
    },
};
use lvs_base::clock::BootInstant;
use lvs_model::{
    Fitness, Holding, VrrpInstance,
    vrrp_router::{
        Advertisement, OWNER, RESIGN_PRIORITY, RouterSettings, advertised, router_settings,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

/// Number of mismatched routers with the same VRID that are tracked.
const MAX_MISMATCHES: usize = 8;
/// A mismatch is forgotten this long after the last advertisement. VRRP allows intervals up to 255
/// s, but they are rare.
const MISMATCH_EXPIRY: Duration = Duration::from_secs(60);
const IGNORES_US: &str =
    "stays MASTER with a lower priority, so it does not receive this node's advertisements";
const UNHEARD: &str = "is MASTER, but its advertisements do not arrive here";
const UNLISTED: &str = "is not in `peers`, so it gets no advertisements and cannot preempt";
/// A lower-priority Master steps down within two advertisements if it receives ours. More claims
/// than this mean that it does not.
const MAX_CLAIMS: u32 = 3;
/// Retry interval while advertisements cannot be received.
const LISTEN_RETRY: Duration = Duration::from_secs(1);

/// Remedy for a router with different settings.
const OTHER_SETTINGS: &str = "change one of the ids, or use the same settings on both";
/// Remedy for a router that does not receive this node's advertisements.
const FIREWALLS: &str = "allow IP protocol 112 in both firewalls";
/// The same for signed advertisements, which it may receive but reject.
const FIREWALLS_AND_KEYS: &str =
    "allow IP protocol 112 in both firewalls, and sign with the same keys on both";

/// A received advertisement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReceivedAdvertisement {
    pub interface: String,
    pub source: IpAddr,
    /// True if it was multicast.
    pub is_multicast: bool,
    pub vrid: u8,
    /// The content and, if signed, the raw message; or the decoding error.
    pub decoded: Result<(Advertisement, Option<SignedMessage>), WireError>,
}

/// An input of a group's virtual router.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VrrpEvent {
    /// A deadline may have passed, or eligibility may have changed.
    Tick,
    Received(ReceivedAdvertisement),
    /// The kernel rejected the addresses.
    InstallFailed,
    /// The addresses were removed.
    Removed,
    /// Another group in the sync group is not MASTER and cannot become MASTER now.
    StepBack,
    /// An operator or a fitter director requested a switchover.
    GiveWay,
    /// Another director reports that it has resigned.
    HandedOver,
    /// A better BACKUP offers to take over from that director.
    Outranked,
    /// Another director, at `source`, responds that it is MASTER.
    Confirmed {
        source: IpAddr,
        priority: u8,
    },
    /// An advertisement could not be sent.
    SendFailed {
        to: Vec<IpAddr>,
        /// The kernel's error.
        why: String,
    },
}

/// The conditions for taking part in VRRP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Participation {
    /// This node's fitness, or `None` if it must not take part now.
    pub eligible: Option<Fitness>,
    /// Source address for advertisements, if the interface has one.
    pub source: Option<IpAddr>,
    /// True if advertisements can be received.
    pub can_receive: bool,
    /// Whether other hosts respond on the networks of the VIPs.
    pub hearing: Hearing,
    /// The end of this machine's start-up delay.
    pub not_before: BootInstant,
    /// A planned release may leave the addresses behind the fence for a moment.
    pub may_linger: bool,
    /// No worker could take over the connections of a living MASTER just now.
    pub awaits_worker: bool,
}

impl Participation {
    pub fn stopped() -> Self {
        Self {
            eligible: None,
            source: None,
            can_receive: false,
            hearing: Hearing::Good,
            not_before: BootInstant::default(),
            may_linger: false,
            awaits_worker: false,
        }
    }
}

/// A MASTER that may be deaf must not draw clients from a working one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Restraint {
    None,
    /// No host has responded for a long time. It has the lowest priority and announces nothing.
    Alone,
    /// It receives again, and keeps to that until a working MASTER has had time to advertise.
    Until(BootInstant),
}

/// The virtual router of one group.
#[derive(Clone, Debug)]
pub struct VirtualRouter {
    router: Router,
    source: IpAddr,
    /// The effective priority, as last computed.
    priority: u8,
    /// Skip the Backup state, because this machine has the addresses already.
    pub starts_as_master: bool,
    /// The end of a hold that a fault of the interface or its network cut short.
    pub interrupted_hold: Option<BootInstant>,
    /// As Backup: the current Master.
    master: Option<IpAddr>,
    /// The addresses in the last advertisement of another Master.
    master_addresses: Vec<IpAddr>,
    /// `peers` omits this director, so the other routers may neither send to it nor accept its
    /// advertisements. A sole director need not be listed.
    is_unlisted: bool,
    mismatches: BTreeMap<IpAddr, RouterMismatch>,
    /// Time from which the whole sync group can be MASTER. `None` if a member is down.
    all_ready: Option<BootInstant>,
    /// A `StepBack` event is already queued.
    step_back_queued: bool,
    /// Set while it is BACKUP, unless there is nothing to probe.
    check: Option<TakeoverCheck>,
    /// Another router was the last known MASTER. Unlike `master`, this outlasts the state Down.
    has_followed: bool,
    /// The MASTER counts as alive until then: it has confirmed that, or could not be heard.
    confirmed_until: BootInstant,
    restraint: Restraint,
    /// See [`Participation::not_before`].
    not_before: BootInstant,
    /// A probe for the VIPs is due.
    pub(super) due_probe: Option<DueProbe>,
    /// Retry time while it is eligible but cannot start.
    listen_retry_at: Option<BootInstant>,
    /// Set if the last advertisement could not be sent.
    send_failure: Option<SendFailure>,
    /// As Master: another Master with a lower priority.
    rival: Option<Rival>,
    /// Number of times that such a Master appeared.
    rivals: u32,
    /// A lower-priority Master seen before this time is not counted again.
    rivals_until: BootInstant,
    /// Sequence number of the last signed advertisement.
    last_sequence: Option<Sequence>,
    /// Sequence numbers of other routers.
    marks: ReplayMarks,
}

/// A failure to send an advertisement.
#[derive(Clone, Debug)]
struct SendFailure {
    why: String,
    at: BootInstant,
}

/// Another Master with a lower priority.
#[derive(Clone, Copy, Debug)]
struct Rival {
    source: IpAddr,
    /// Number of advertisements received from it.
    claims: u32,
    /// It is considered gone at this time.
    until: BootInstant,
}

/// Another router with the same VRID and incompatible settings.
#[derive(Clone, Copy, Debug)]
struct RouterMismatch {
    why: &'static str,
    remedy: &'static str,
    last_seen: BootInstant,
}

impl VirtualRouter {
    /// Returns `None` for a leased group, or for invalid settings, which the cluster file parser
    /// rejects.
    pub fn from_spec(spec: &GroupSpec) -> Option<Self> {
        let instance = spec.group.vrrp.as_ref()?;
        let settings = settings_of(instance, spec)?;
        // The real source is set before startup.
        let source = if settings.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let router = Router::new(settings, source);
        Some(Self {
            router,
            source,
            priority: 0,
            starts_as_master: false,
            interrupted_hold: None,
            master: None,
            master_addresses: Vec::new(),
            is_unlisted: false,
            mismatches: BTreeMap::new(),
            all_ready: Self::initial_ready_at(instance),
            step_back_queued: false,
            check: None,
            has_followed: false,
            confirmed_until: BootInstant::default(),
            restraint: Restraint::None,
            not_before: BootInstant::default(),
            due_probe: None,
            listen_retry_at: None,
            send_failure: None,
            rival: None,
            rivals: 0,
            rivals_until: BootInstant::default(),
            last_sequence: None,
            marks: ReplayMarks::default(),
        })
    }

    /// Applies a changed configuration that still uses VRRP.
    pub fn set_spec(&mut self, spec: &GroupSpec) {
        let Some(instance) = &spec.group.vrrp else { return };
        self.all_ready = Self::initial_ready_at(instance);
        if let Some(settings) = settings_of(instance, spec) {
            // They were found under the former id.
            if settings.vrid != self.router.settings().vrid {
                self.mismatches.clear();
            }
            self.router.set_settings(settings);
        }
    }

    /// Handles one event and returns the protocol's effects. `unix` is for signatures.
    pub fn step(
        &mut self,
        event: VrrpEvent,
        participation: Participation,
        spec: &GroupSpec,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<RouterEffect> {
        self.update_restraint(participation.hearing, now);
        self.router.defer_preemption(participation.awaits_worker);
        let mut effects = self.end_lapsed_hold(spec, now);
        let mut events = self.prepare(participation, spec, now);
        let due = self.timer_ends();
        self.due_probe = self.check.as_mut().and_then(|check| check.take_probe(due, now));
        let received = match event {
            VrrpEvent::Tick => {
                events.extend(self.may_be_master(now).then_some(RouterEvent::Tick));
                None
            }
            VrrpEvent::Received(ReceivedAdvertisement { source, decoded: Err(why), .. }) => {
                self.record_malformed(source, why, now);
                None
            }
            VrrpEvent::Received(ReceivedAdvertisement {
                source,
                decoded: Ok((advertisement, signed)),
                ..
            }) => {
                let problem = self.verify_signature(signed.as_ref(), source, spec, unix);
                if problem.is_none_or(|problem| problem == SignatureProblem::Tolerated) {
                    events.push(RouterEvent::Received {
                        advertisement: advertisement.clone(),
                        source,
                    });
                }
                Some((source, advertisement, problem))
            }
            VrrpEvent::InstallFailed => {
                events.push(RouterEvent::InstallFailed);
                None
            }
            VrrpEvent::StepBack => {
                self.step_back_queued = false;
                // Adopted groups start one after another, so the rest may have caught up.
                let is_alone = self.all_ready.is_none_or(|at| now < at);
                events.extend(is_alone.then_some(RouterEvent::StepBack));
                None
            }
            VrrpEvent::GiveWay => {
                events.push(RouterEvent::GiveWay);
                None
            }
            VrrpEvent::HandedOver => {
                self.confirmed_until = BootInstant::default();
                events.push(RouterEvent::HandedOver);
                None
            }
            VrrpEvent::Outranked => {
                events.push(RouterEvent::Outranked);
                None
            }
            VrrpEvent::Confirmed { source, priority } => {
                self.on_confirmed(source, priority, now);
                None
            }
            VrrpEvent::SendFailed { to, why } => {
                self.send_failure = Some(SendFailure { why, at: now });
                events.push(RouterEvent::SendFailed(to));
                None
            }
            VrrpEvent::Removed => None,
        };
        let was_down = self.router.state() == RouterState::Down;
        for event in events {
            let may_be_outranked = self.router.state() == RouterState::Master
                && matches!(event, RouterEvent::Received { .. });
            effects.extend(self.router.step(event, now));
            if may_be_outranked && self.router.state() == RouterState::Backup {
                effects.extend(self.last_advertisement(spec));
            }
        }
        self.await_former_master(was_down, now);
        if self.router.state() != RouterState::Down
            && let Some(until) = self.interrupted_hold.take()
        {
            // Before that time, the BACKUPs are still waiting.
            effects.extend(self.return_early(now < until, spec, now));
        }
        if let Some((source, advertisement, problem)) = received {
            let discarded = effects.iter().find_map(|effect| match effect {
                RouterEffect::Discard { why } => Some(*why),
                RouterEffect::Send { .. }
                | RouterEffect::Hold { .. }
                | RouterEffect::Announce
                | RouterEffect::Remove { .. } => None,
            });
            self.record_sender(source, &advertisement, problem, discarded, spec, now);
            if effects.contains(&RouterEffect::Announce) {
                self.count_rival(&advertisement, now);
            }
        }
        if self.router.state() != RouterState::Backup {
            self.master = None;
        }
        self.update_check(spec, now);
        self.expire(now);
        effects
    }

    /// Tells a better MASTER outside the cluster that it had a rival, as keepalived does with
    /// `higher_prio_send_advert`. Directors learn that by gossip. From a virtual MAC, the packet
    /// would draw the VIP's traffic back to this port.
    fn last_advertisement(&self, spec: &GroupSpec) -> Option<RouterEffect> {
        let is_sole_director = spec.candidates.len() <= 1;
        (is_sole_director && spec.group.virtual_mac().is_none())
            .then_some(RouterEffect::Send { priority: self.priority })
    }

    /// Builds and signs an advertisement.
    pub fn advertise(
        &mut self,
        priority: u8,
        spec: &GroupSpec,
        unix: Duration,
    ) -> Option<GuardEffect> {
        let instance = spec.group.vrrp.as_ref()?;
        // A BACKUP that does not preempt would wait behind a deaf MASTER for ever.
        let is_on_silent_network =
            || spec.group.placements().any(|(on, _)| on == spec.group.interface);
        if self.restraint == Restraint::Alone && is_on_silent_network() {
            return None;
        }
        let advertisement = self.router.settings().advertisement(priority);
        let trailer = instance.hmac.as_ref().and_then(|hmac| {
            sign(&advertisement, self.source, hmac, &mut self.last_sequence, unix)
        });
        Some(GuardEffect::Advertise {
            group: spec.group.name.clone(),
            interface: spec.group.interface.clone(),
            source: self.source,
            to: destinations(instance, self.source),
            advertisement,
            trailer,
            checksum: checksum_form(&instance.protocol),
        })
    }

    /// Forgets the last send failure. If the next send fails too, it is reported again.
    pub fn clear_send_failure(&mut self) {
        self.send_failure = None;
    }

    pub fn deadline(&self) -> Option<BootInstant> {
        match self.router.state() {
            RouterState::Down => self.listen_retry_at,
            RouterState::Backup => {
                let due = self.timer_ends()?;
                Some(self.check.map_or(due, |check| check.deadline(due)))
            }
            RouterState::Master => self.router.deadline(),
        }
    }

    /// Returns true while it probes for the VIPs, before it takes over.
    pub fn is_probing(&self) -> bool {
        self.check.is_some_and(|check| check.is_probing())
    }

    /// This node was paused. A BACKUP waits for an advertisement, at least until `until`.
    pub fn listen(&mut self, until: BootInstant, now: BootInstant) {
        if self.router.state() == RouterState::Backup {
            let heard_by = until.max(now + self.router.settings().interval * 2);
            self.confirmed_until = self.confirmed_until.max(heard_by);
            self.check.iter_mut().for_each(|check| check.restart(now));
        }
    }

    /// Records a frame of another host on a network of the VIPs.
    pub fn heard(&mut self, now: BootInstant) {
        self.check.iter_mut().for_each(|check| check.heard(now));
    }

    /// Records another host's answer for a VIP.
    pub fn answered(&mut self, now: BootInstant) {
        self.check.iter_mut().for_each(|check| check.answered(now));
        // An unlisted router has no other sign of a living MASTER.
        if self.is_unlisted
            && let Some(check) = self.check.as_mut().filter(|check| check.is_probing())
        {
            self.confirmed_until = check.confirm(now);
            if check.is_master_unheard(now) {
                self.record_mismatch(self.source, UNLISTED, "add it on all routers", now);
            }
        }
    }

    /// The probe that was just requested has not been sent.
    pub fn probe_held_back(&mut self) {
        self.check.iter_mut().for_each(TakeoverCheck::held_back);
    }

    /// The priority to confirm to a BACKUP that asks, if this router is a working MASTER.
    pub fn priority_as_master(&self) -> Option<u8> {
        let works = self.may_announce() && self.send_failure.is_none();
        // An unlisted router would not hear a BACKUP that preempts it.
        let priority = if self.is_unlisted { OWNER } else { self.priority };
        (works && self.router.state() == RouterState::Master).then_some(priority)
    }

    /// Returns true if this router is MASTER, or waits for its MASTER to advertise `address`.
    pub fn may_take(&self, address: IpAddr) -> bool {
        match self.router.state() {
            RouterState::Master => true,
            // A new router is down until it has a source address.
            RouterState::Backup | RouterState::Down => {
                self.router.settings().addresses().contains(&address)
                    && !self.master_addresses.contains(&address)
            }
        }
    }

    /// The priority to offer after a handover, if this router is a BACKUP that can take over.
    pub fn priority_as_backup(&self) -> Option<u8> {
        (self.may_announce() && self.router.state() == RouterState::Backup).then_some(self.priority)
    }

    pub fn may_announce(&self) -> bool {
        self.restraint == Restraint::None
    }

    pub fn router(&self) -> &Router {
        &self.router
    }

    pub fn source(&self) -> IpAddr {
        self.source
    }

    pub fn is_ipv4(&self) -> bool {
        self.source.is_ipv4()
    }

    /// Returns true while the router needs advertisements.
    pub fn is_listening(&self) -> bool {
        self.router.state() != RouterState::Down || self.listen_retry_at.is_some()
    }

    /// Sets the time from which the whole sync group can be MASTER (`None` if a member is down).
    /// Returns true if this router must step back.
    pub fn set_sync_ready_at(&mut self, at: Option<BootInstant>, now: BootInstant) -> bool {
        self.all_ready = at;
        let is_alone = self.router.state() == RouterState::Master && at.is_none_or(|at| now < at);
        is_alone && !std::mem::replace(&mut self.step_back_queued, true)
    }

    /// Returns true if an advertisement is for this router.
    pub fn accepts(&self, received: &ReceivedAdvertisement, spec: &GroupSpec) -> bool {
        let Some(VrrpInstance { vrid, peers, .. }) = &spec.group.vrrp else { return false };
        let is_expected_sender =
            if peers.is_empty() { received.is_multicast } else { peers.contains(&received.source) };
        let is_here = received.interface == spec.group.interface
            && received.source.is_ipv4() == self.is_ipv4();
        is_here && is_expected_sender && received.vrid == *vrid
    }

    /// The state to report to the worker. `held_since` is set while the addresses are installed.
    pub fn holding(&self, held_since: Option<u64>, install_failed: bool) -> Holding {
        let Self { priority, master, rivals, .. } = *self;
        match held_since {
            Some(since_unix_ms) => Holding::Master { since_unix_ms, priority, rivals },
            None if self.router.state() == RouterState::Backup && !install_failed => {
                Holding::Backup { priority, master }
            }
            None => Holding::NotHeld,
        }
    }

    /// The problem to report if advertisements cannot be sent.
    pub fn send_problem(&self, spec: &GroupSpec) -> Option<GuardProblem> {
        Some(GuardProblem::VrrpUnsent {
            error: self.send_failure.as_ref()?.why.clone(),
            group: spec.group.name.clone(),
            interface: spec.group.interface.clone(),
        })
    }

    /// The problems to report about other routers with this VRID.
    pub fn mismatches(&self, spec: &GroupSpec) -> impl Iterator<Item = GuardProblem> {
        let vrid = spec.group.vrrp.as_ref().map_or(0, |instance| instance.vrid);
        self.mismatches.iter().map(move |(source, mismatch)| GuardProblem::VrrpMismatch {
            group: spec.group.name.clone(),
            interface: spec.group.interface.clone(),
            vrid,
            router: *source,
            mismatch: mismatch.why.to_owned(),
            remedy: mismatch.remedy.to_owned(),
        })
    }

    /// A group outside a sync group is always ready.
    fn initial_ready_at(instance: &VrrpInstance) -> Option<BootInstant> {
        instance.sync.is_none().then(BootInstant::default)
    }

    /// As BACKUP: the time at which its own timer, those of its sync group and the start-up delay
    /// have all ended.
    fn timer_ends(&self) -> Option<BootInstant> {
        Some(
            self.router
                .deadline()?
                .max(self.all_ready?)
                .max(self.not_before.max(self.confirmed_until)),
        )
    }

    /// Returns true if it is MASTER, or may become MASTER now.
    fn may_be_master(&self, now: BootInstant) -> bool {
        let cleared_at = |due| self.check.map_or(Some(due), |check| check.cleared_at(due));
        self.router.state() == RouterState::Master
            || self.timer_ends().and_then(cleared_at).is_some_and(|at| now >= at)
    }

    /// A confirmation may come over another network, so it counts only while the VIP is answered.
    fn on_confirmed(&mut self, source: IpAddr, priority: u8, now: BootInstant) {
        self.check.iter_mut().for_each(TakeoverCheck::master_runs);
        let Some(check) = self.check.as_mut().filter(|check| check.is_answered()) else { return };
        let is_unheard = check.is_master_unheard(now);
        if !self.router.outranks(priority) || !self.router.settings().preempts {
            self.confirmed_until = check.confirm(now);
            self.master = Some(source);
        }
        // Advertisements that arrive and are rejected have a more exact reason.
        if is_unheard && self.mismatches.get(&source).is_none_or(|known| known.why == UNHEARD) {
            self.record_mismatch(source, UNHEARD, FIREWALLS, now);
        }
    }

    /// A fault of the network takes all routers down together. Afterwards the former MASTER gets a
    /// head start, because connections that end on it survive only there.
    fn await_former_master(&mut self, was_down: bool, now: BootInstant) {
        match self.router.state() {
            RouterState::Master => self.has_followed = false,
            RouterState::Backup if was_down && self.has_followed => {
                self.confirmed_until = now + PATIENCE.max(self.router.settings().interval * 4);
            }
            RouterState::Backup | RouterState::Down => {}
        }
    }

    /// The others may have been paused too, or be down.
    fn end_lapsed_hold(&mut self, spec: &GroupSpec, now: BootInstant) -> Vec<RouterEffect> {
        if self.router.has_lapsed(now) { self.return_early(true, spec, now) } else { Vec::new() }
    }

    /// Lets a former MASTER return once nobody answers for the VIP. Unless those probes suffice, it
    /// also waits until an advertisement is overdue.
    fn return_early(
        &mut self,
        probes_suffice: bool,
        spec: &GroupSpec,
        now: BootInstant,
    ) -> Vec<RouterEffect> {
        let interval = self.router.settings().interval;
        self.check = spec.needs_reception().then(|| TakeoverCheck::after_lapse(interval, now));
        let earliest =
            if probes_suffice && self.check.is_some() { now } else { now + interval * 3 / 2 };
        self.router.step(RouterEvent::ReturnAt(earliest), now)
    }

    /// Starts the check when the router becomes BACKUP, and drops it afterwards.
    fn update_check(&mut self, spec: &GroupSpec, now: BootInstant) {
        let applies = self.router.state() == RouterState::Backup
            && self.restraint == Restraint::None
            && spec.needs_reception();
        let interval = self.router.settings().interval;
        self.check = applies.then(|| self.check.unwrap_or(TakeoverCheck::new(interval, now)));
        self.due_probe = self.due_probe.filter(|_| self.is_probing());
    }

    fn update_restraint(&mut self, hearing: Hearing, now: BootInstant) {
        let before = self.restraint;
        self.restraint = match (hearing, before) {
            (Hearing::Alone, _) => Restraint::Alone,
            _ if self.router.state() != RouterState::Master => Restraint::None,
            (_, Restraint::Alone) => Restraint::Until(now + self.router.settings().interval * 3),
            (_, Restraint::Until(until)) if now < until => before,
            (_, Restraint::Until(_) | Restraint::None) => Restraint::None,
        };
    }

    /// Returns the events that precede every step: source, priority, and startup or shutdown.
    fn prepare(
        &mut self,
        participation: Participation,
        spec: &GroupSpec,
        now: BootInstant,
    ) -> Vec<RouterEvent> {
        self.listen_retry_at = None;
        self.not_before = participation.not_before;
        let is_ipv4 = self.router.settings().is_ipv4();
        let (Some(source), Some(fitness)) = (
            participation.source.filter(|source| source.is_ipv4() == is_ipv4),
            participation.eligible.filter(|_| participation.hearing != Hearing::Deaf),
        ) else {
            return vec![RouterEvent::Shutdown];
        };
        let is_restrained = self.restraint != Restraint::None && !spec.priority.is_owner();
        self.priority = if is_restrained { 1 } else { spec.priority.effective(fitness) };
        // The priorities of degraded directors tell only their fitness.
        let has_head_start = fitness == Fitness::FULL && !spec.priority.is_owner();
        self.router.set_head_start(if has_head_start { spec.head_start } else { 0 });
        self.source = source;
        self.is_unlisted = spec.candidates.len() > 1
            && spec.group.vrrp.as_ref().is_some_and(|instance| {
                !instance.peers.is_empty() && !instance.peers.contains(&source)
            });
        let is_master = self.starts_as_master || self.router.state() == RouterState::Master;
        if !participation.can_receive && !is_master {
            // Without receiving, it would declare every Master down.
            self.listen_retry_at = Some(now + LISTEN_RETRY);
            return vec![RouterEvent::Shutdown];
        }
        if spec.priority.is_owner() && !is_master && now < self.not_before {
            // An owner has no timer that could wait.
            self.listen_retry_at = Some(self.not_before);
            return vec![RouterEvent::Shutdown];
        }
        vec![
            RouterEvent::SetSource(source),
            RouterEvent::SetPriority(self.priority),
            if self.starts_as_master {
                RouterEvent::StartAsMaster
            } else {
                RouterEvent::Startup { preempt_now: false }
            },
        ]
    }

    /// Verifies a received advertisement. Returns `None` if it is valid or signing is not
    /// configured.
    fn verify_signature(
        &mut self,
        signed: Option<&SignedMessage>,
        source: IpAddr,
        spec: &GroupSpec,
        unix: Duration,
    ) -> Option<SignatureProblem> {
        let hmac = spec.group.vrrp.as_ref()?.hmac.as_ref()?;
        verify(signed, source, hmac, &mut self.marks, unix)
    }

    /// Records the sender as Master or as mismatched. `problem` and `discarded` are the reasons for
    /// ignoring it, if any.
    fn record_sender(
        &mut self,
        source: IpAddr,
        advertisement: &Advertisement,
        problem: Option<SignatureProblem>,
        discarded: Option<DiscardReason>,
        spec: &GroupSpec,
        now: BootInstant,
    ) {
        let as_set = |addresses: &[IpAddr]| addresses.iter().copied().collect::<BTreeSet<_>>();
        let has_others =
            as_set(&advertisement.addresses) != as_set(self.router.settings().addresses());
        let is_signed = spec.group.vrrp.as_ref().is_some_and(|instance| instance.hmac.is_some());
        let found = match (discarded, problem) {
            (Some(DiscardReason::Version), _) => {
                Some(("uses a different VRRP version", OTHER_SETTINGS))
            }
            (Some(DiscardReason::Authentication), _) => {
                Some(("has a different password, or none", OTHER_SETTINGS))
            }
            (Some(DiscardReason::Interval), _) => Some((
                "uses a different advertisement interval, which version 2 does not allow",
                OTHER_SETTINGS,
            )),
            (Some(DiscardReason::OwnAddress), _) => {
                Some(("sends from this node's own address", OTHER_SETTINGS))
            }
            (Some(DiscardReason::OtherAddresses), _) => Some((
                "advertises none of its addresses, so it is ignored",
                "change one of the ids, or use the same addresses on both",
            )),
            // It belongs to a different virtual router.
            (Some(DiscardReason::Vrid | DiscardReason::Family), _) => return,
            (None, Some(problem)) if problem != SignatureProblem::Tolerated => {
                Some(describe_signature_problem(problem))
            }
            (None, _) if has_others => Some(("advertises different addresses", OTHER_SETTINGS)),
            (None, _) if advertisement.priority == OWNER && self.router.settings().is_owner() => {
                Some((
                    "also has priority 255, which only one router may have",
                    "lower one of the priorities",
                ))
            }
            (None, _) if self.ignores_us(source, advertisement, now) => {
                Some((IGNORES_US, if is_signed { FIREWALLS_AND_KEYS } else { FIREWALLS }))
            }
            (None, problem) => problem.map(describe_signature_problem),
        };
        match found {
            Some((why, remedy)) => self.record_mismatch(source, why, remedy, now),
            None => drop(self.mismatches.remove(&source)),
        }
        if discarded.is_none()
            && problem.is_none_or(|problem| problem == SignatureProblem::Tolerated)
        {
            self.master = (advertisement.priority != RESIGN_PRIORITY).then_some(source);
            self.has_followed = self.master.is_some();
            self.master_addresses.clone_from(&advertisement.addresses);
            self.check = Some(TakeoverCheck::after_advertisement(advertisement.interval, now));
            self.confirmed_until = BootInstant::default();
            self.mismatches.retain(|_, mismatch| ![UNHEARD, UNLISTED].contains(&mismatch.why));
        }
    }

    /// Records a malformed advertisement with this router's VRID.
    fn record_malformed(&mut self, source: IpAddr, why: WireError, now: BootInstant) {
        self.record_mismatch(source, describe_wire_error(why), OTHER_SETTINGS, now);
    }

    fn record_mismatch(
        &mut self,
        source: IpAddr,
        why: &'static str,
        remedy: &'static str,
        now: BootInstant,
    ) {
        if self.mismatches.len() < MAX_MISMATCHES || self.mismatches.contains_key(&source) {
            self.mismatches.insert(source, RouterMismatch { why, remedy, last_seen: now });
        }
    }

    /// Counts a lower-priority Master, once per appearance.
    fn count_rival(&mut self, received: &Advertisement, now: BootInstant) {
        self.rivals = self.rivals.saturating_add(u32::from(now >= self.rivals_until));
        self.rivals_until = now + received.interval * 3;
    }

    /// Returns true if a lower-priority Master keeps advertising despite this router's
    /// advertisements.
    fn ignores_us(&mut self, source: IpAddr, received: &Advertisement, now: BootInstant) -> bool {
        if self.router.state() != RouterState::Master || received.priority == RESIGN_PRIORITY {
            return false;
        }
        let before = self.rival.filter(|rival| now < rival.until);
        if before.is_some_and(|rival| rival.source != source) {
            return false;
        }
        let claims = before.map_or(0, |rival| rival.claims).saturating_add(1);
        self.rival = Some(Rival { source, claims, until: now + received.interval * 3 });
        claims > MAX_CLAIMS
    }

    /// Expires old mismatches and send failures.
    fn expire(&mut self, now: BootInstant) {
        let state = self.router.state();
        // A rival that has fallen silent has heard this node.
        let has_rival = self.rival.is_some_and(|rival| now < rival.until);
        // A router that is down is rarely stepped, so its entries would never expire.
        self.mismatches.retain(|_, mismatch| {
            state != RouterState::Down
                && now < mismatch.last_seen + MISMATCH_EXPIRY
                && (has_rival || mismatch.why != IGNORES_US)
        });
        self.send_failure.take_if(|send_failure| match state {
            RouterState::Master => false,
            RouterState::Backup => now >= send_failure.at + MISMATCH_EXPIRY,
            RouterState::Down => true,
        });
    }
}

/// Returns `None` for invalid settings. Only the owner's priority is fixed here; others are set on
/// every step.
fn settings_of(instance: &VrrpInstance, spec: &GroupSpec) -> Option<RouterSettings> {
    let settings = router_settings(instance, advertised(&spec.group)).ok()?;
    if spec.priority.is_owner() { settings.with_priority(OWNER).ok() } else { Some(settings) }
}

/// Describes a router with malformed advertisements. Omits values that the sender controls, since
/// each would make a new log line.
fn describe_wire_error(why: WireError) -> &'static str {
    match why {
        WireError::HopLimit(_) => {
            "sends with a TTL or hop limit other than 255, as if from another network"
        }
        WireError::Short { .. } => "sends packets too short for VRRP, as CARP does",
        WireError::Version(_) => "uses an unsupported VRRP version",
        WireError::Authentication(_) => "uses an unsupported authentication type",
        WireError::Checksum => "sends wrong checksums",
        WireError::Interval => "advertises an interval of 0",
        WireError::Type(_) | WireError::Vrid | WireError::Families => {
            "sends invalid advertisements"
        }
    }
}

/// Describes a router with a signature problem, and the remedy.
fn describe_signature_problem(problem: SignatureProblem) -> (&'static str, &'static str) {
    match problem {
        SignatureProblem::Tolerated => (
            "does not sign its advertisements, which `mode = \"permissive\"` tolerates",
            "give it the keys before switching to `enforce`",
        ),
        SignatureProblem::Missing => {
            ("does not sign its advertisements", "give it the keys, or a different id")
        }
        SignatureProblem::Scheme => ("uses an unsupported signature scheme", OTHER_SETTINGS),
        SignatureProblem::KeyId => {
            ("signs with a key id that is not in `keys`", "use the same keys on both")
        }
        SignatureProblem::Wrong => (
            "signs with a different key, or runs keepalived older than 2.4.2",
            "use the same keys on both, or upgrade keepalived",
        ),
        SignatureProblem::Time => {
            ("signs with a timestamp outside `time_window`", "synchronise both clocks")
        }
        SignatureProblem::Replayed => (
            "sends replayed advertisements, or its clock went back",
            "correct its clock, or look for a host that replays its advertisements",
        ),
    }
}
