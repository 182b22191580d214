//! Wraps the VRRP state machine with signatures, sync groups and diagnosis of misconfigured peers.

use crate::{
    guard::protocol::GroupSpec,
    vrrp::{
        DiscardReason, ReplayMarks, Router, RouterEvent, RouterState, Sequence, SignatureProblem,
        SignedMessage, WireError, verify,
    },
};
use lvs_base::clock::BootInstant;
use lvs_model::{
    Fitness, VrrpInstance,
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
}

/// The virtual router of one group.
#[derive(Clone, Debug)]
pub struct VirtualRouter {
    pub(super) router: Router,
    pub(super) source: IpAddr,
    /// The effective priority, as last computed.
    pub(super) priority: u8,
    /// As Master: time by which others may have taken over.
    pub(super) until: Option<BootInstant>,
    /// Advertise priority 0 once the addresses are removed.
    pub(super) resign_pending: bool,
    /// As Backup: the current Master.
    pub(super) master: Option<IpAddr>,
    pub(super) mismatches: BTreeMap<IpAddr, Mismatch>,
    /// Time from which the whole sync group can be MASTER. `None` if a member is down.
    pub(super) all_ready: Option<BootInstant>,
    /// A `StepBack` event is already queued.
    pub(super) step_back_queued: bool,
    /// Retry time while it is eligible but cannot receive advertisements.
    pub(super) listen_retry_at: Option<BootInstant>,
    /// Set if the last advertisement could not be sent.
    pub(super) send_failure: Option<SendFailure>,
    /// As Master: another Master with a lower priority.
    rival: Option<Rival>,
    /// Number of times that such a Master appeared.
    pub(super) rivals: u32,
    /// A lower-priority Master seen before this time is not counted again.
    rivals_until: BootInstant,
    /// Sequence number of the last signed advertisement.
    pub(super) last_sequence: Option<Sequence>,
    /// Sequence numbers of other routers.
    marks: ReplayMarks,
}

/// A failure to send an advertisement.
#[derive(Clone, Debug)]
pub(super) struct SendFailure {
    pub(super) why: String,
    pub(super) at: BootInstant,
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
pub(super) struct Mismatch {
    pub(super) why: &'static str,
    pub(super) remedy: &'static str,
    last_seen: BootInstant,
}

impl VirtualRouter {
    /// Returns `None` for a leased group, or for invalid settings, which the cluster file parser
    /// rejects.
    pub fn from_spec(spec: &GroupSpec) -> Option<Self> {
        let instance = spec.group.vrrp.as_ref()?;
        let settings = settings_of(instance, spec)?;
        // The real source is set before startup.
        let source = if settings.addresses()[0].is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let router = Router::new(settings, source);
        Some(Self {
            router,
            source,
            priority: 0,
            until: None,
            resign_pending: false,
            master: None,
            mismatches: BTreeMap::new(),
            all_ready: Self::initial_ready_at(instance),
            step_back_queued: false,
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
            self.router.set_settings(settings);
        }
    }

    /// A group outside a sync group is always ready.
    fn initial_ready_at(instance: &VrrpInstance) -> Option<BootInstant> {
        instance.sync.is_none().then(BootInstant::default)
    }

    /// Returns true if it is MASTER, or may become MASTER when its own timer ends.
    pub(super) fn may_be_master(&self, now: BootInstant) -> bool {
        self.router.state() == RouterState::Master || self.all_ready.is_some_and(|at| now >= at)
    }

    /// Returns the events that precede every step: source, priority, and startup or shutdown.
    pub(super) fn prepare(
        &mut self,
        participation: Participation,
        spec: &GroupSpec,
        now: BootInstant,
    ) -> Vec<RouterEvent> {
        self.listen_retry_at = None;
        let is_ipv4 = self.router.settings().addresses()[0].is_ipv4();
        let (Some(source), Some(fitness)) = (
            participation.source.filter(|source| source.is_ipv4() == is_ipv4),
            participation.eligible,
        ) else {
            return vec![RouterEvent::Shutdown];
        };
        (self.source, self.priority) = (source, spec.priority.effective(fitness));
        if !participation.can_receive && self.router.state() != RouterState::Master {
            // Without receiving, it would declare every Master down.
            self.listen_retry_at = Some(now + LISTEN_RETRY);
            return vec![RouterEvent::Shutdown];
        }
        vec![
            RouterEvent::SetSource(source),
            RouterEvent::SetPriority(self.priority),
            RouterEvent::Startup { preempt_now: false },
        ]
    }

    /// Verifies a received advertisement. Returns `None` if it is valid or signing is not
    /// configured.
    pub(super) fn verify_signature(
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
    pub(super) fn record_sender(
        &mut self,
        source: IpAddr,
        advertisement: &Advertisement,
        problem: Option<SignatureProblem>,
        discarded: Option<DiscardReason>,
        spec: &GroupSpec,
        now: BootInstant,
    ) {
        let from_spec = |addresses: &[IpAddr]| addresses.iter().copied().collect::<BTreeSet<_>>();
        let has_others =
            from_spec(&advertisement.addresses) != from_spec(self.router.settings().addresses());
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
            (None, _) if self.ignores_us(source, advertisement, now) => Some((
                "stays MASTER with a lower priority, so it does not receive this node's advertisements",
                if is_signed { FIREWALLS_AND_KEYS } else { FIREWALLS },
            )),
            (None, problem) => problem.map(describe_signature_problem),
        };
        match found {
            Some((why, remedy)) => self.record_mismatch(source, why, remedy, now),
            None => drop(self.mismatches.remove(&source)),
        }
        if discarded.is_none()
            && problem.is_none_or(|problem| problem == SignatureProblem::Tolerated)
        {
            self.master = Some(source).filter(|_| advertisement.priority != RESIGN_PRIORITY);
        }
    }

    /// Records a malformed advertisement with this router's VRID.
    pub(super) fn record_malformed(&mut self, source: IpAddr, why: WireError, now: BootInstant) {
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
            self.mismatches.insert(source, Mismatch { why, remedy, last_seen: now });
        }
    }

    /// Counts a lower-priority Master, once per appearance.
    pub(super) fn count_rival(&mut self, received: &Advertisement, now: BootInstant) {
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
    pub(super) fn expire(&mut self, now: BootInstant) {
        let state = self.router.state();
        // A router that is down is rarely stepped, so its entries would never expire.
        self.mismatches.retain(|_, mismatch| {
            state != RouterState::Down && now < mismatch.last_seen + MISMATCH_EXPIRY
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
        WireError::NoAddress => "advertises no address",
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
