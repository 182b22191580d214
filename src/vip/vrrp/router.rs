//! The VRRP state machine of RFC 9568 §6.4 (version 3) and RFC 3768 §6.4 (version 2).
//!
//! It is stricter than the RFCs when others must consider this Master dead. A Master that was
//! paused long enough for a takeover, or that cannot send while another Master exists, removes its
//! addresses and becomes Backup.

mod discard;
mod events;
mod intervals;
mod master_down_timer;

pub use events::{DiscardReason, RouterEffect, RouterEvent, RouterState};

use self::master_down_timer::MasterDownTimer;
use lvs_base::clock::BootInstant;
use lvs_model::vrrp_router::{Advertisement, OWNER, RESIGN_PRIORITY, RouterSettings, VrrpVersion};
use std::{net::IpAddr, time::Duration};

/// Number of master-down intervals without preemption after the kernel rejects the addresses,
/// sending fails, or a switchover. Otherwise a router with a high priority would keep taking the
/// addresses back.
const NO_PREEMPT_INTERVALS: u32 = 10;

/// The state, with its timers.
#[derive(Clone, Copy, Debug)]
enum Phase {
    Down,
    Backup(MasterDownTimer),
    Master {
        /// Time of the next advertisement (`Adver_Timer`).
        next: BootInstant,
        /// Time by which others may have taken over, unless it advertises again.
        until: BootInstant,
    },
}

/// The state machine of one virtual router.
///
/// ```text
///           Startup               master-down timer ends
///   Down ────────────▶ Backup ─────────────────────────────▶ Master ◀─╮ advertises
///    │                   ▲                                    │ ▲ ╰───╯ every interval
///    │                   ╰── better Master, pause, failure, ──╯ │
///    │                       StepBack or GiveWay                │
///    ╰────────── Startup as owner, or StartAsMaster ────────────╯
/// ```
///
/// `Shutdown` leads to `Down` from any state.
#[derive(Clone, Debug)]
pub struct Router {
    settings: RouterSettings,
    /// Source address of sent packets. Breaks ties between equal priorities.
    source: IpAddr,
    /// Effective priority, after tracks and fitness.
    priority: u8,
    /// The part of `priority` that is no reason to preempt.
    head_start: u8,
    /// The priority in the last advertisement.
    advertised: u8,
    phase: Phase,
    /// Earliest time to become Master again after the kernel rejected the addresses.
    not_before: BootInstant,
    /// No preemption before this time.
    no_preempt_until: BootInstant,
    /// A due preemption waits while this is set. Its timers keep running.
    defers_preemption: bool,
    /// The last other Master seen, and when it times out.
    other_master: Option<(IpAddr, BootInstant)>,
}

impl Router {
    /// Creates a router in [`RouterState::Down`] that sends from `source`.
    pub fn new(settings: RouterSettings, source: IpAddr) -> Self {
        Self {
            source,
            priority: settings.priority,
            head_start: 0,
            advertised: settings.priority,
            phase: Phase::Down,
            not_before: BootInstant::default(),
            no_preempt_until: BootInstant::default(),
            defers_preemption: false,
            other_master: None,
            settings,
        }
    }

    /// Handles one event and returns its effects in order. `now` must be monotonic.
    pub fn step(&mut self, event: RouterEvent, now: BootInstant) -> Vec<RouterEffect> {
        let mut effects = self.detect_pause(now);
        effects.extend(match event {
            RouterEvent::Startup { preempt_now } => self.start(preempt_now, now),
            RouterEvent::StartAsMaster if self.state() == RouterState::Down => {
                self.advertise(now + self.settings.interval, now)
            }
            RouterEvent::StartAsMaster => vec![],
            RouterEvent::Shutdown => self.resign("virtual router was shut down", Phase::Down),
            RouterEvent::Received { advertisement, source } => {
                self.receive(&advertisement, source, now)
            }
            RouterEvent::Tick => self.tick(now),
            RouterEvent::SetPriority(priority) => self.set_priority(priority),
            RouterEvent::SetSource(source) => self.set_source(source),
            RouterEvent::InstallFailed => self.on_install_failed(now),
            RouterEvent::StepBack => self.step_back(now),
            RouterEvent::GiveWay => self.give_way(now),
            RouterEvent::HandedOver => self.update_timer(MasterDownTimer::on_handover),
            RouterEvent::Outranked => self.update_timer(MasterDownTimer::on_better_offer),
            RouterEvent::ReturnAt(deadline) => self.update_timer(|timer| timer.end_at(deadline)),
            RouterEvent::SendFailed(to) => self.on_send_failed(&to, now),
        });
        effects
    }

    /// Time of the next [`RouterEvent::Tick`]. May be in the past after any event.
    pub fn deadline(&self) -> Option<BootInstant> {
        match self.phase {
            Phase::Down => None,
            Phase::Backup(timer) => {
                let due = timer.deadline(self.settings.version, self.priority).max(self.not_before);
                match self.other_master {
                    Some((_, alive_until)) if self.defers_preemption => Some(due.max(alive_until)),
                    Some(_) | None => Some(due),
                }
            }
            Phase::Master { next, .. } => Some(next),
        }
    }

    pub fn state(&self) -> RouterState {
        match self.phase {
            Phase::Down => RouterState::Down,
            Phase::Backup(_) => RouterState::Backup,
            Phase::Master { .. } => RouterState::Master,
        }
    }

    pub fn settings(&self) -> &RouterSettings {
        &self.settings
    }

    /// Applies new settings and keeps the state. Their priority applies until the next
    /// [`RouterEvent::SetPriority`].
    pub fn set_settings(&mut self, settings: RouterSettings) {
        if let Phase::Master { next, .. } = &mut self.phase
            && self.settings != settings
        {
            // Advertise now: the others may already use a shorter interval.
            *next = BootInstant::default();
        }
        self.priority = settings.priority;
        self.settings = settings;
    }

    pub fn set_head_start(&mut self, head_start: u8) {
        self.head_start = head_start;
    }

    /// Returns true if this router outranks a Master of this priority by more than its head start.
    pub fn outranks(&self, priority: u8) -> bool {
        priority < self.priority.saturating_sub(self.head_start)
    }

    pub fn defer_preemption(&mut self, defers: bool) {
        self.defers_preemption = defers;
    }

    /// Returns true for a Master that has been silent for so long that others may have taken over.
    pub fn has_lapsed(&self, now: BootInstant) -> bool {
        matches!(self.phase, Phase::Master { until, .. } if now >= until)
    }

    /// Runs before every event.
    fn detect_pause(&mut self, now: BootInstant) -> Vec<RouterEffect> {
        if !self.has_lapsed(now) {
            return vec![];
        }
        self.phase = Phase::Backup(MasterDownTimer::new(self.settings.interval, now));
        vec![RouterEffect::Remove {
            why: "missed the advertisement deadline; another router may be master",
        }]
    }

    /// RFC 3768 §6.4.1, RFC 9568 §6.4.1.
    fn start(&mut self, preempt_now: bool, now: BootInstant) -> Vec<RouterEffect> {
        match self.phase {
            Phase::Down if self.settings.is_owner() => {
                self.advertise(now + self.settings.interval, now)
            }
            Phase::Down => {
                let timer = MasterDownTimer::new(self.settings.interval, now);
                self.phase =
                    Phase::Backup(if preempt_now { timer.without_preempt_delay() } else { timer });
                vec![]
            }
            Phase::Backup(_) | Phase::Master { .. } => vec![],
        }
    }

    fn receive(
        &mut self,
        received: &Advertisement,
        source: IpAddr,
        now: BootInstant,
    ) -> Vec<RouterEffect> {
        let discard = discard::discard_reason(&self.settings, self.source, received, source);
        if discard.is_none() {
            self.other_master = (received.priority != RESIGN_PRIORITY)
                .then(|| (source, now + received.interval * 3));
        }
        match (self.phase, discard) {
            (Phase::Down, _) => vec![],
            (Phase::Backup(_) | Phase::Master { .. }, Some(why)) => {
                vec![RouterEffect::Discard { why }]
            }
            (Phase::Backup(timer), None) => {
                self.phase = Phase::Backup(self.receive_as_backup(timer, received, now));
                vec![]
            }
            (Phase::Master { next, .. }, None) => {
                self.receive_as_master(next, received, source, now)
            }
        }
    }

    /// Handles an advertisement as Backup (RFC 3768 §6.4.2, RFC 9568 §6.4.2).
    fn receive_as_backup(
        &self,
        mut timer: MasterDownTimer,
        received: &Advertisement,
        now: BootInstant,
    ) -> MasterDownTimer {
        let is_owner = self.settings.is_owner();
        if received.priority == RESIGN_PRIORITY {
            timer.on_resignation(now);
        } else if !self.outranks(received.priority)
            || now < self.no_preempt_until
            || !(self.settings.preempts || is_owner)
        {
            timer.reset(received.interval, now);
        } else {
            let delay = if is_owner { Duration::ZERO } else { self.settings.preempt_delay };
            timer.on_lower_priority(received.interval, delay, now);
        }
        timer
    }

    /// Handles an advertisement as Master (RFC 3768 §6.4.3, RFC 9568 §6.4.3). `next` is the
    /// advertisement timer.
    fn receive_as_master(
        &mut self,
        next: BootInstant,
        received: &Advertisement,
        source: IpAddr,
        now: BootInstant,
    ) -> Vec<RouterEffect> {
        if received.priority == RESIGN_PRIORITY {
            return self.advertise(now + self.settings.interval, now);
        }
        if (received.priority, source) > (self.priority, self.source) {
            self.phase = Phase::Backup(MasterDownTimer::new(received.interval, now));
            return vec![RouterEffect::Remove {
                why: "a router with a higher priority or address is master",
            }];
        }
        let mut effects = match self.settings.version {
            VrrpVersion::V2(_) => vec![],
            // A responding advertisement does not reset the timer.
            VrrpVersion::V3 => self.advertise(next, now),
        };
        effects.push(RouterEffect::Announce);
        effects
    }

    fn tick(&mut self, now: BootInstant) -> Vec<RouterEffect> {
        let is_due = self.deadline().is_some_and(|deadline| now >= deadline);
        if is_due { self.advertise(now + self.settings.interval, now) } else { vec![] }
    }

    /// Becomes or stays Master, with the next advertisement at `next`. Sends first, so that a
    /// lower-priority Master removes the addresses before they are announced here.
    fn advertise(&mut self, next: BootInstant, now: BootInstant) -> Vec<RouterEffect> {
        let fresh = self.state() != RouterState::Master;
        let until = now + intervals::max_master_down(self.settings.version, self.settings.interval);
        self.phase = Phase::Master { next, until };
        self.advertised = self.priority;
        vec![RouterEffect::Send { priority: self.priority }, RouterEffect::Hold { until, fresh }]
    }

    /// Enters `phase`. A Master removes the addresses before it advertises priority 0.
    fn resign(&mut self, why: &'static str, phase: Phase) -> Vec<RouterEffect> {
        match std::mem::replace(&mut self.phase, phase) {
            Phase::Master { .. } => {
                vec![RouterEffect::Remove { why }, RouterEffect::Send { priority: RESIGN_PRIORITY }]
            }
            Phase::Down | Phase::Backup(_) => vec![],
        }
    }

    fn on_install_failed(&mut self, now: BootInstant) -> Vec<RouterEffect> {
        match self.phase {
            Phase::Master { .. } => {
                let interval = self.settings.interval;
                let master_down =
                    intervals::master_down(self.settings.version, self.priority, interval);
                self.not_before = now + master_down;
                self.no_preempt_until = now + master_down * NO_PREEMPT_INTERVALS;
                self.resign(
                    "the kernel rejected the addresses",
                    Phase::Backup(MasterDownTimer::new(interval, now)),
                )
            }
            Phase::Down | Phase::Backup(_) => vec![],
        }
    }

    fn step_back(&mut self, now: BootInstant) -> Vec<RouterEffect> {
        match self.phase {
            Phase::Master { .. } => {
                let timer = MasterDownTimer::new(self.settings.interval, now);
                self.resign(
                    "another VIP group in the sync group cannot be master here",
                    Phase::Backup(timer),
                )
            }
            Phase::Down | Phase::Backup(_) => vec![],
        }
    }

    /// Resigns in favour of the next router, whatever its priority. If there is none, this one
    /// becomes Master again.
    fn give_way(&mut self, now: BootInstant) -> Vec<RouterEffect> {
        match self.phase {
            Phase::Master { .. } => {
                let interval = self.settings.interval;
                self.no_preempt_until = now
                    + intervals::master_down(self.settings.version, self.priority, interval)
                        * NO_PREEMPT_INTERVALS;
                self.resign(
                    "switchover to another router",
                    Phase::Backup(MasterDownTimer::new(interval, now)),
                )
            }
            Phase::Down | Phase::Backup(_) => vec![],
        }
    }

    fn update_timer(&mut self, update: impl FnOnce(&mut MasterDownTimer)) -> Vec<RouterEffect> {
        if let Phase::Backup(timer) = &mut self.phase {
            update(timer);
        }
        vec![]
    }

    /// Handles a send failure. A Master that cannot receive this one's advertisements will not
    /// yield, so this one does. Without another Master it stays.
    fn on_send_failed(&mut self, to: &[IpAddr], now: BootInstant) -> Vec<RouterEffect> {
        let other = self.other_master.filter(|(_, until)| now < *until).map(|(other, _)| other);
        let is_cut_off =
            other.is_some_and(|other| to.iter().any(|to| to.is_multicast() || *to == other));
        match self.phase {
            Phase::Master { .. } if is_cut_off => {
                let interval = self.settings.interval;
                self.no_preempt_until = now
                    + intervals::master_down(self.settings.version, self.priority, interval)
                        * NO_PREEMPT_INTERVALS;
                self.phase = Phase::Backup(MasterDownTimer::new(interval, now));
                vec![RouterEffect::Remove {
                    why: "cannot send advertisements, and another router is master",
                }]
            }
            Phase::Master { .. } | Phase::Down | Phase::Backup(_) => vec![],
        }
    }

    fn set_priority(&mut self, priority: u8) -> Vec<RouterEffect> {
        if !self.settings.is_owner() {
            self.priority = priority.clamp(1, OWNER - 1);
        }
        if let Phase::Master { next, .. } = &mut self.phase
            && self.priority > self.advertised
        {
            // Advertise now: a Backup may be about to preempt the lower priority.
            *next = BootInstant::default();
        }
        vec![]
    }

    fn set_source(&mut self, source: IpAddr) -> Vec<RouterEffect> {
        self.source = source;
        vec![]
    }
}

#[cfg(test)]
mod tests;
